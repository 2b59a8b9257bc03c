"""Rolls in progress. The strategy acts first, then the old month is closed, and then the new one is opened."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from qaexchange.requests import Direction
from qaexchange.strategy.host import NEVER, Change, Request, Trigger, Watch
from qaexchange.strategy.products import Product, evening_ns
from qaexchange.strategy.records import SECOND_NS, Fill, Order, Tick, time_of

if TYPE_CHECKING:
    from qaexchange.strategy.trader import Trader

CANCEL_AGAIN_NS: Final = 5 * SECOND_NS


@dataclass
class Move:
    """A position on its way to a new month. The `carry` of each month is what it has yet to trade."""

    product: Product
    old: Watch
    new: Watch
    begun: bool = False  # the strategy has had its turn
    day_end_ns: int = 0  # of the trading day on which the new lots were opened
    is_delayed: bool = False  # see `DelayedRolls`
    gap: float | None = None  # the new month's price minus the old one's
    guards: dict[Trigger, Trigger] = field(default_factory=dict)  # by the stop's trigger in the new month
    reached: set[Trigger] = field(default_factory=set)  # the guards that `checked_tick` has reached
    checked_tick: Tick = field(init=False)  # of the old month
    exits: list[Order] = field(default_factory=list)  # the product's closing orders that went to the old month

    def __post_init__(self) -> None:
        self.checked_tick = self.old.tick  # it is from before the roll

    def measure_gap(self) -> None:
        """Measure the gap only once, because it can change when the new month gets its first price."""
        if self.gap is None:
            self.gap = self.product.gap_since(self.old.contract.instrument_id)


def overlap(lots: int, other: int) -> int:
    """Return the lots that two signed amounts have in common."""
    return min(lots, other, key=abs) if lots * other > 0 else 0


def _day_end_ns(time_ns: int) -> int:
    day = (time_of(time_ns) + timedelta(hours=6)).date()
    return evening_ns(day + timedelta(7 - day.weekday() if day.weekday() > 4 else 0))


class Rolling:
    """Orders the two trades of each roll, and sends the strategy's exits to the month that holds the lots."""

    def __init__(self, trader: Trader) -> None:
        self._trader = trader
        self.moves: dict[Watch, Move] = {}  # by both months
        # Closing orders that wait for the new lots: when each expires, and its request with the later ones.
        self.held: dict[Order, tuple[int, list[Request]]] = {}
        self.resent: set[Order] = set()  # those from after the last close. They wait for the lots without a time limit
        self.fills: dict[Fill, tuple[str, int]] = {}  # the fills of rolls, with the old month and the lots that roll
        self.unseen: Fill | None = None  # the last fill that `carry` includes, until a template has seen it
        self._cancel_due_ns: dict[Order, int] = {}
        self.is_own_order: Callable[[str], bool] = lambda _: True  # a live run may share its account
        self.by_side = False  # a vn.py template rolls its own side, and a native strategy the net position
        self.lots_after: dict[tuple[str, str], int] = {}  # of a live run; see `StopKeeper.count`

    def add(self, product: Product, old: Watch) -> None:
        new = product.main
        earlier = self.moves.pop(old, None)
        if earlier and not old.carry and earlier.old is not new:  # the last roll is still waiting
            move = Move(product, earlier.old, new, is_delayed=True, exits=earlier.exits)
        else:
            move = Move(product, old, new)
        if old.triggers:  # they are about to shift by the gap
            move.measure_gap()
        self.moves[move.old] = move
        self.moves[new] = move

    def reopen(self, product: Product, lots: int) -> None:
        """Open the lots that an earlier run's roll has closed and not yet opened again."""
        trader = self._trader
        product.main.carry += lots
        if product.main not in self.moves:
            _, old_month = product.rolls[-2]
            trader.add_former(product, old_month)
            self.add(product, trader.watches[old_month])
        trader.log(f"finishing the last run's roll, which has yet to open {lots:+} in {product.main.month}")

    def cancel_orders(self, old: Watch) -> None:
        """Cancel the strategy's orders in a former main contract. Other orders stay, unless they reserve lots that
        the roll must close.
        """
        trader = self._trader
        name = old.contract.instrument_id
        for order in trader.orders(name):
            if order.status in ("Pending", "Waiting") or self.is_own_order(order.order_id):
                trader.cancel(order)
        if not old.carry:
            return
        direction: Direction = "BUY" if old.carry > 0 else "SELL"
        for order in reversed(trader.closing_orders(name, direction)):
            if sum(lots for _, lots in trader.closing(name, direction, abs(old.carry))) == abs(old.carry):
                return
            trader.log(
                f"cancelling order {order.order_id}, because it reserves lots that the roll of {name} must close"
            )
            trader.cancel(order)

    def repeat_cancels(self) -> None:
        """Cancel again the orders in old months that have outlived a cancel, which the exchange may have rejected.

        They reserve lots that a roll, a stop or an exit needs.
        """
        trader = self._trader
        now_ns = trader.host.now_ns()
        old_months = {move.old.contract.instrument_id for move in self.moves.values()}
        orders = [order for order in trader.orders(None) if order.instrument_id in old_months]
        cancelled = filter(trader.is_being_cancelled, orders)
        self._cancel_due_ns = {order: self._cancel_due_ns.get(order, now_ns + CANCEL_AGAIN_NS) for order in cancelled}
        for order, due_ns in self._cancel_due_ns.items():
            if now_ns >= due_ns:
                self._cancel_due_ns[order] = now_ns + CANCEL_AGAIN_NS
                trader.cancel(order)

    def allowed(self, watch: Watch, missing: int, *, has_target: bool) -> int:
        """Return the part of `missing` that may trade now. The new month's turn starts the closing trade."""
        move = self.moves[watch]
        if watch is move.new:
            if move.old.carry and (not watch.carry or self._trader.host.quote(watch, watch.carry > 0)):
                move.begun = True
                self._trader.pursue(move.old)
            return 0 if move.old.carry else missing
        if has_target or not missing:
            return missing
        if not watch.position and not any(self._trader.host.lots(watch.contract.instrument_id, missing < 0)):
            watch.carry = 0
        if self._trader.delayed_rolls.due_guards(watch):
            return 0
        is_due = move.begun or not move.new.carry or not move.new.key
        direction: Direction = "BUY" if missing > 0 else "SELL"
        if is_due and self.closable(watch, direction, 1):
            return missing
        return 0

    def closed(self, watch: Watch) -> None:
        """Open the new month as soon as the old one is closed. Its next tick may be a day away."""
        move = self.moves.get(watch)
        if move is None or watch is not move.old or not move.begun or watch.carry:
            return
        for stop in move.new.triggers.values():  # one that the market has reached acts first
            price = self._trader.host.quote(move.new, stop.sign > 0)
            if price is None or (price - stop.price) * stop.sign >= 0:
                return
        self._trader.pursue(move.new)

    def closable(self, old: Watch, direction: Direction, volume: int) -> int:
        """Return the part of `volume` that one order can close in the old month now."""
        if self.by_side:  # the account's other lots are not the template's
            free_lots = abs(old.carry) - self._lots_in_own_orders(old, direction)
            volume = min(volume, free_lots)
        parts = self._trader.closing(old.contract.instrument_id, direction, volume)
        if not parts:
            return 0
        _, oldest_lots = parts[0]
        return oldest_lots

    def _lots_in_own_orders(self, old: Watch, direction: Direction) -> int:
        """Return the lots that the strategy's own orders have yet to close in the old month."""
        trader = self._trader
        lots = 0
        for order in trader.closing_orders(old.contract.instrument_id, direction):
            is_own = order.status == "Pending" or order is old.order or order in trader.submitted
            if is_own:
                lots += order.volume - order.filled_volume
        return lots

    def awaited(self, watch: Watch, direction: str) -> Move | None:
        """Return the roll that has yet to bring lots which an order in this direction would close."""
        move = self.moves.get(watch)
        return move if move and watch is move.new and overlap(watch.carry, 1 if direction == "SELL" else -1) else None

    def route(self, watch: Watch, direction: Direction, volume: int, price: float | None) -> tuple[Watch, float | None]:
        """Return the month and the price for a closing order: those of the old month if it can trade at once."""
        move = self.awaited(watch, direction)
        if move and self.closable(move.old, direction, volume) == volume:
            if price is None:
                return move.old, None
            old, new = (self._trader.host.quote(one, direction == "BUY") for one in (move.old, watch))
            if old and new and (price >= new if direction == "BUY" else price <= new):
                return move.old, old
        return watch, price

    def note_exit(self, new: Watch, order: Order) -> None:
        """Remember a closing order of the product that went to the old month."""
        move = self.moves[new]
        move.exits = [earlier for earlier in move.exits if earlier.alive]
        move.exits.append(order)

    def send(self, request: Request) -> None:
        order, host = request.order, self._trader.host
        if order in self.held:
            self.held[order][1].append(request)
            return
        watch = self._trader.watches[order.instrument_id]
        if (move := self.moves.get(watch)) and request.new is not None and order.offset != "OPEN":
            lots = host.lots(order.instrument_id, order.direction == "SELL")
            if self.awaited(watch, order.direction) and sum(lots) < order.volume:
                never_expires = order.price is None or order in self.resent
                self.held[order] = NEVER if never_expires else _day_end_ns(host.now_ns()), [request]
                return
            if host.now_ns() < move.day_end_ns and not lots[0]:
                order.offset, request.new = "CLOSETODAY", replace(request.new, offset="CLOSETODAY")
        host.send(request)

    def filled(self, watch: Watch, fill: Fill, lots: int) -> None:
        """Note a fill, before it counts towards the month's `carry`."""
        move = self.moves[watch]
        self.unseen = fill
        order = watch.rolling_order
        if order is not None and order.order_id == fill.order_id and (part := overlap(lots, watch.carry)):
            self.fills[fill] = move.old.contract.instrument_id, abs(part)
            move.is_delayed = False
        if watch is move.new and watch.carry:
            move.day_end_ns = _day_end_ns(fill.time_ns)
        elif watch is move.old and (order is None or order.order_id != fill.order_id):
            closed = overlap(lots, watch.carry)  # by an exit or a liquidation, so these lots do not roll
            is_product_exit = any(exit_order.order_id == fill.order_id for exit_order in move.exits)
            is_by_month_name = watch.named and not is_product_exit
            if closed and (is_by_month_name or not self.is_own_order(fill.order_id)):  # it takes the other lots first
                closed = overlap(lots, watch.carry + self._still_held(watch, fill))
            watch.carry -= closed
            move.new.carry -= overlap(-closed, move.new.carry)

    def _still_held(self, watch: Watch, fill: Fill) -> int:
        """Return the signed lots that can still roll after a fill that was not the product's."""
        if not self.by_side:
            return overlap(watch.position, -watch.carry)
        if fill.offset == "OPEN":
            return -watch.carry
        held = self.lots_after[fill.trade_id, fill.order_id]
        return max(-held, min(held, -watch.carry))

    def release(self, changes: Sequence[Change]) -> list[Change]:
        """Send the orders whose lots have arrived or will not, and forget the rolls of earlier days.

        Return the changes of the waiting orders that were cancelled or have expired.
        """
        now_ns, ended = self._trader.host.now_ns(), []
        for watch, move in self.moves.items():
            if watch is move.new and any(one.order is watch.order and one.status == "Rejected" for one in changes):
                watch.carry = 0
        for order in list(self.held):
            expiry_ns, requests = self.held.pop(order)
            if any(one == Request(order) for one in requests):
                ended.append(Change(order, "Cancelled", order.volume, 0, order.price, "by_client"))
            elif now_ns >= expiry_ns:
                ended.append(Change(order, "Expired", order.volume, 0, order.price, "day_end"))
            else:
                for request in requests:
                    self.send(request)
        for watch, move in list(self.moves.items()):
            if not (move.old.carry or move.new.carry) and now_ns >= move.day_end_ns:
                del self.moves[watch]
        return ended
