"""Ends the restored stops that a run no longer needs.

Suppose that a strategy is long 2 lots and has a stop at 3,000 when its run ends. The next run finds those lots in the
account, and restores the stop. Its `on_start` knows nothing of that, and places a stop for 2 lots at 3,000 as it always
does. Together they would try to sell 4 lots, so the restored stop ends. Had the new stop been for 1 lot at 2,950, the
restored one would shrink to the other lot.

Two rules decide that:

1. A new stop replaces one restored stop with the same side, lots and price. If this run has opened or is opening lots
   on that side, the new stop may be for those, so this rule does not apply.
2. Restored stops cover only the lots that new stops leave uncovered, and end when there are no lots. Pending entries
   count as held, because a strategy may send an entry together with its stop.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable

from qaexchange import models
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.records import Order
from qaexchange.strategy.stop_file import SavedStop
from qaexchange.strategy.stop_owner import Side, StopOwner, describe, side_of, sign_of
from qaexchange.strategy.trader import Trader


class StopTrimmer:
    """The restored stops of one run. `held` returns the account's lots on a side."""

    def __init__(self, host: LiveHost, trader: Trader, owner: StopOwner, held: Callable[[Side], int]) -> None:
        self._host = host
        self._trader = trader
        self._owner = owner
        self._held = held
        self.restored: list[Order] = []
        self._entries: list[Order] = []  # the strategy's opening orders at the last call of `trim`
        self._added_to: set[Order] = set()  # the restored stops on whose side this run has opened lots
        self._known: set[object] = set()  # the keys of the new stops at the last call of `trim`
        self._replaced = Counter[str]()  # by rule 1; a stop that is cancelled and placed again replaces no second one
        self._announced: set[tuple[Order, bool]] = set()  # a restored stop, and whether the new one was identical

    # Pending entries

    def needed_lots(self, side: Side) -> int:
        """Return the lots that the strategy holds or is opening."""
        return self._owner.own_lots(side, self._held(side)) + self.pending_lots(side)

    def pending_lots(self, side: Side) -> int:
        ordered = sum(order.volume - order.filled_volume for order in self._opening_orders(side))
        return ordered + self._owner.opening_lots(side) + self._lots_to_target(side)

    def _opening_orders(self, side: Side) -> list[Order]:
        """Return the strategy's live entries, except the order of a target or a roll."""
        name, _ = side
        pursuing = self._trader.watches[name].order
        orders = [order for order in self._trader.orders(name) if self._host.owns(order) and order is not pursuing]
        return [order for order in orders if order.offset == "OPEN" and side_of(order) == side]

    def _lots_to_target(self, side: Side) -> int:
        name, _ = side
        target = self._trader.watches[name].target or 0
        return max(0, sign_of(side) * target - self._held(side))

    def _live_entries(self, side: Side) -> list[Order]:
        """Return the strategy's live entries, including a target's. A roll adds no lots, so its order is none."""
        name, _ = side
        entries = self._opening_orders(side)
        pursuing = self._trader.watches[name].order
        if pursuing and pursuing.offset == "OPEN" and self._lots_to_target(side):
            entries.append(pursuing)
        return entries

    def _is_opening(self, side: Side) -> bool:
        """An earlier run's entry counts only when it fills, because a stop that came with it has been restored."""
        has_sent_entry = any(order not in self._host.inherited for order in self._live_entries(side))
        return bool(has_sent_entry or self._owner.opening_lots(side) or self._lots_to_target(side))

    def note_trade(self, trade: models.Trade) -> None:
        """Exempt a side's restored stops from rule 1 when one of the strategy's entries fills."""
        if trade.offset == "OPEN" and any(order.order_id == trade.order_id for order in self._entries):
            self._added_to.update(stop for stop in self.restored if side_of(stop) == side_of(trade))

    # Trimming

    def trim(self) -> None:
        """Apply both rules. The run calls this before each request, so it sees every entry before that fills."""
        if not self.restored:
            return
        for stop in self.restored:
            if stop.reason == "by_client":
                self.log_drop(stop, "the strategy has cancelled it")
        self.restored = [stop for stop in self.restored if stop.alive]
        self._entries = []
        known: set[object] = set()
        for side in dict.fromkeys(map(side_of, self.restored)):
            self._entries += self._live_entries(side)
            self.drop_if_flat(side)
            _, new = self._stops(side)
            known.update(new)
            fresh = [stop for key, stop in new.items() if key not in self._known and not stop.is_firing]
            if fresh and not self._is_opening(side):
                fresh = self._replace_identical(side, fresh)
            if new:
                self._drop_excess(side)
            if fresh:
                self._announce(side, fresh)
        self._known = known

    def _stops(self, side: Side) -> tuple[dict[Order, SavedStop], dict[object, SavedStop]]:
        """Return a side's restored stops and its new ones."""
        name, _ = side
        stops = self._owner.closing_stops(self._trader.watches[name])
        stops = {key: stop for key, stop in stops.items() if side_of(stop) == side}
        restored = {stop: stops[stop] for stop in self.restored if stop in stops}
        new = {key: stop for key, stop in stops.items() if key not in restored}
        return restored, new

    def drop_if_flat(self, side: Side) -> None:
        restored, _ = self._stops(side)
        if not restored or self.needed_lots(side):
            return
        for stop, saved in restored.items():
            if not saved.is_firing:  # that one is about to end as filled
                self._owner.remove(stop, "no_position")
                self.log_drop(stop, "the position is flat")

    def _replace_identical(self, side: Side, fresh: Iterable[SavedStop]) -> list[SavedStop]:
        """Apply rule 1 to the stops that were just placed, and return those that have replaced nothing."""
        restored, new = self._stops(side)
        spare = Counter(map(describe, new.values())) - self._replaced
        candidates: dict[str, list[Order]] = {}
        for stop, saved in restored.items():
            if not saved.is_firing and stop not in self._added_to:
                candidates.setdefault(describe(saved), []).append(stop)
        unmatched = []
        for placed in fresh:
            terms = describe(placed)
            if not (spare[terms] and candidates.get(terms)):
                unmatched.append(placed)
                continue
            spare[terms] -= 1
            self._replaced[terms] += 1
            stop = candidates[terms].pop()
            self._owner.remove(stop, "replaced")
            self.log_drop(stop, "the strategy has placed the same stop again")
        return unmatched

    def _drop_excess(self, side: Side) -> None:
        restored, new = self._stops(side)
        stops = [*restored.values(), *new.values()]
        excess = sum(stop.volume for stop in stops) - self.needed_lots(side)
        if excess <= 0 or any(stop.is_firing for stop in stops):
            return
        new_prices = {stop.price for stop in new.values()}

        def distance(stop: Order) -> float:
            return min(abs(restored[stop].price - price) for price in new_prices)

        for stop in sorted(restored, key=distance):  # a new stop most likely replaces the nearest one
            if excess >= restored[stop].volume:
                self._owner.remove(stop, "replaced")
                self.log_drop(stop, "new stops cover its lots")
            elif excess > 0:
                stop.volume -= excess
                self._trader.log(f"reduced the saved stop to {describe(stop)}: new stops cover the other lots")
            excess -= restored[stop].volume

    def _announce(self, side: Side, fresh: list[SavedStop]) -> None:
        """Say once that a restored stop stays beside a new one, and once more if a new one is identical."""
        restored, _ = self._stops(side)
        fresh_terms = set(map(describe, fresh))
        for stop in restored:
            is_identical = describe(stop) in fresh_terms
            if (stop, is_identical) in self._announced:
                continue
            self._announced.add((stop, is_identical))
            other = describe(stop if is_identical else fresh[0])
            line = f"keeping both the saved stop {describe(stop)} and the new stop {other}"
            is_for_new_lots = stop in self._added_to or (not is_identical and self._is_opening(side))
            if not is_for_new_lots:
                line = (
                    f"warning: {line}. If they are for the same lots, both will try to close them; "
                    "in that case, call cancel_all before the strategy places its stops again"
                )
            self._trader.log(line)

    def log_drop(self, stop: Order, reason: str) -> None:
        self._trader.log(f"dropped the saved stop {describe(stop)}: {reason}")
