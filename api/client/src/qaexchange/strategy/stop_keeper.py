"""A run that takes over a position takes over its closing stops, even after `kill -9`.

`stop_trimmer` decides how long a restored stop stays.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from qaexchange import models
from qaexchange.strategy import idle_runs
from qaexchange.strategy.host import Watch
from qaexchange.strategy.live_host import LiveHost
from qaexchange.strategy.products import product_key
from qaexchange.strategy.records import Order, is_expiry
from qaexchange.strategy.rolling import overlap
from qaexchange.strategy.stop_file import Saved, SavedStop, StopFile
from qaexchange.strategy.stop_owner import (
    Side,
    StopOwner,
    change_of,
    describe,
    emptied_sides,
    lots_by_side,
    side_of,
    sign_of,
)
from qaexchange.strategy.stop_trimmer import StopTrimmer
from qaexchange.strategy.trader import Trader


class StopKeeper:
    """Saves and restores the closing stops of a live run."""

    def __init__(self, host: LiveHost, trader: Trader, file: StopFile) -> None:
        self._host = host
        self._trader = trader
        self._file = file
        self._owner = StopOwner(trader, trader.stops)
        self._has_restored = False  # an earlier save would erase the stops of the last run
        self._trimmer = StopTrimmer(host, trader, self._owner, self._held)
        self._lots = Counter[Side]()  # the account's, up to the last trade that the run has read

    # Saving

    def save(self, *, after_error: bool = False) -> None:
        if not self._has_restored:
            return
        if not after_error:  # the callback may have changed only some of them
            self._owner.save_variables()
        self.trim()
        rolling = {product.main: product.key for product in self._trader.products.values() if product.traded}
        stops = []
        for watch in self._trader.watches.values():
            for stop in self._owner.closing_stops(watch).values():
                stop.product = rolling.get(watch, "")
                stops.append(stop)
        if after_error and len(stops) < len(self._file.content.stops):
            return  # a callback may have failed between `cancel_all` and its new stop
        marks = self._host.marks
        named = self._named_months_in_roll()
        saved = Saved(
            stops=stops,
            bookmark=self._host.reader.bookmark,
            has_orders=self._host.has_orders,
            lots=self._file.content.lots if after_error else self._owner.lots_by_month(),  # that may send a request
            name=marks.name,
            parameters=marks.parameters,
            copy=marks.copy,
            inherited_ids=sorted(marks.inherited_ids),
            former_mark=marks.former,
            rolling=self._owner.rolling_positions(),
            instruments=marks.instruments,
            mains=self._mains_to_save(),
            staying={old.month: old.position + old.carry for old in named},
            for_product=self._orders_to_save(named),
            cancelling=[order.order_id for old in named for order in self._cancelling_orders(old)],
        )
        self._file.write(saved)

    def _mains_to_save(self) -> dict[str, str]:
        """Return the month of each product in use whose rolls the next run cannot tell from its `instruments`."""
        mains = {}
        for key, product in self._trader.products.items():
            watch = next((old for old in product.former if old.carry), product.main)
            is_in_use = watch.position or watch.carry or self._host.has_orders
            if product.traded and is_in_use and (watch.named or not product.code):
                mains[key] = watch.contract.instrument_id
        return mains

    def _named_months_in_roll(self) -> list[Watch]:
        former = (old for product in self._trader.products.values() for old in product.former)
        return [old for old in former if old.named and old.carry]

    def _orders_to_save(self, months: Sequence[Watch]) -> dict[str, bool]:
        """Return `Saved.for_product`. A save precedes each request, so only the first order without an id counts."""
        if not months:
            return {}
        trader = self._trader
        product_orders = [order for old in months for order in trader.named_months.product_orders(old)]
        by_id: dict[str, bool] = {}
        for order in trader.orders(None):
            is_sent = order.status != "Waiting" and order not in trader.named_months.held
            if is_sent and trader.watches[order.instrument_id] in months:
                by_id.setdefault(order.order_id, order in product_orders)
        return by_id

    def _cancelling_orders(self, old: Watch) -> list[Order]:
        trader = self._trader
        cancelling = filter(trader.is_being_cancelled, trader.placed.values())
        return [order for order in cancelling if order.instrument_id == old.month]

    # Restoring

    def follow_products(self) -> None:
        """Watch the products that the last run has traded, and the former main contracts that still hold lots."""
        trader = self._trader
        saved_months = self._saved_months()
        for key in (*saved_months, *self._file.content.rolling):
            trader.watch(key)
        stop_months = {stop.instrument_id for stop in self._file.content.stops if stop.product}
        for key, product in trader.products.items():
            for _, month in product.rolls[:-1]:
                is_named = month in trader.watches and trader.watches[month].named
                has_lots = self._lots[month, "SELL"] or self._lots[month, "BUY"]
                is_saved = month == saved_months.get(key) or month in stop_months  # stops can move ahead of their lots
                if is_saved or (has_lots and not is_named):
                    trader.add_former(product, month)
        for name, watch in trader.watches.items():
            watch.position = self._lots[name, "SELL"] - self._lots[name, "BUY"]

    def _saved_months(self) -> dict[str, str]:
        saved = self._file.content
        return {stop.product: stop.instrument_id for stop in saved.stops if stop.product} | saved.mains

    def _resume_rolls(self) -> None:
        """Let the products roll without waiting for the strategy's first order, which may never come."""
        saved_months = self._saved_months()
        for key, product in self._trader.products.items():
            if key in saved_months or key in self._file.content.rolling or (product.code and not product.main.named):
                self._trader.traded(key, resumed=self._file.content.staying)
            for old in product.former:
                staying = overlap(self._staying_lots(old), -old.carry)
                old.carry += staying
                product.main.carry -= staying
                self._resume_exits(old)
        self._resume_cancels()

    def _resume_cancels(self) -> None:
        """Repeat the last run's cancels in named months, such as those with which its roll began."""
        trader = self._trader
        for order_id in self._file.content.cancelling:
            order = trader.placed.get(order_id)
            if order and not trader.is_being_cancelled(order):
                trader.cancel(order)

    def _resume_exits(self, old: Watch) -> None:
        """Cancel the product's orders in a named month, and count them until they end. The month's own ones stay."""
        move = self._trader.rolling.moves.get(old)
        for order in self._host.inherited:
            if move and order.instrument_id == old.month and self._is_for_product(order.order_id):
                self._trader.rolling.note_exit(move.new, order)
                self._trader.cancel(order)

    def _is_for_product(self, order_id: str) -> bool:
        """Return True if the last run has placed an order in a named month for the product."""
        by_id = self._file.content.for_product
        if order_id in by_id:
            return by_id[order_id]
        return bool(order_id) and by_id.get("", False) and self._host.reader.is_own_order(order_id)

    def _staying_lots(self, old: Watch) -> int:
        """Return a named month's own lots. Replay the trades since the save, as `Rolling.filled` counts them."""
        saved = self._file.content
        if old.month not in saved.staying:
            return 0
        later = self._host.reader.trades_after(saved.bookmark, complete=True)
        trades = [trade for trade in later if trade.instrument_id == old.month]
        changes = [trade.volume if trade.direction == "BUY" else -trade.volume for trade in trades]
        position = old.position - sum(changes)
        product_lots = position - saved.staying[old.month]
        for trade, change in zip(trades, changes, strict=True):
            position += change
            if self._is_for_product(trade.order_id):
                product_lots -= overlap(-change, product_lots)
            elif overlap(-change, product_lots):  # it takes the month's own lots first
                product_lots = overlap(product_lots, position)
        return position - product_lots

    def restore(self, owner: StopOwner | None = None) -> None:
        """Place the saved stops whose lots are still held, and print what became of each."""
        if owner is not None:
            self._owner = owner
            self._trimmer = StopTrimmer(self._host, self._trader, owner, self._held)
        saved = self._file.content
        self._resume_rolls()
        for key, expected in saved.rolling.items():
            self._finish_roll(key, expected)
        if saved.stops or saved.has_orders:
            trades = self._host.reader.trades_after(saved.bookmark, complete=False)
            with self._host.unguarded():
                self._restore_all(saved.stops, trades)
            self._warn_of_missed(trades)
        self._warn_of_idle_runs()
        self._has_restored = True
        self.save()

    def _restore_all(self, stops: Sequence[SavedStop], trades: Sequence[models.Trade]) -> None:
        emptied = emptied_sides(self._lots, trades)
        expired = {side_of(trade) for trade in trades if is_expiry(trade.trade_id)}
        fired = self._fired_lots(stops, trades)
        for saved in stops:
            stop = Order(saved.instrument_id, saved.direction, saved.offset, saved.volume, saved.price)
            stop.status = "Waiting"
            side = side_of(stop)
            traded = min(stop.volume, fired[side]) if saved.is_firing else 0
            fired[side] -= traded
            if traded == stop.volume:
                self._trimmer.log_drop(stop, "it has traded")
            elif stop.instrument_id not in self._trader.watches and self._lots[side]:
                self._trimmer.log_drop(stop, "this run does not follow that month, so check your position")
            elif stop.instrument_id not in self._trader.watches or (
                side in emptied and not self._trimmer.pending_lots(side)
            ):
                self._trimmer.log_drop(
                    stop, "its contract has expired" if side in expired else "its position was closed"
                )
            else:
                stop.volume -= traded
                self._place(stop, saved)

    def _fired_lots(self, stops: Sequence[SavedStop], trades: Sequence[models.Trade]) -> Counter[Side]:
        """Count the lots that triggered stops have closed between the last save and the end of their run."""
        triggered = [stop for stop in stops if stop.is_firing]
        by_product: dict[Side, Side] = {}  # the side of a trade -> that of its stop
        for stop in triggered:
            if stop.product:  # during a roll, it trades in the old month
                by_product |= {(month, stop.direction): side_of(stop) for month in self._main_months(stop.product)}
        by_month = {side_of(stop): side_of(stop) for stop in triggered}
        firing = by_product | by_month
        closes = [trade for trade in trades if trade.offset != "OPEN" and side_of(trade) in firing]
        fired = Counter[Side]()
        for trade, mark in self._host.reader.own_trades(closes):
            stop_sides = firing
            if trade.instrument_id in self._file.content.staying:  # it holds two positions
                stop_sides = by_product if self._is_for_product(trade.order_id) else by_month
            if not mark.for_target and side_of(trade) in stop_sides:
                fired[stop_sides[side_of(trade)]] += trade.volume
        return fired

    def _main_months(self, product: str) -> set[str]:
        """Return a product's present and former main contracts."""
        return {month for _, month in self._host.rolls(product)}

    def _place(self, stop: Order, saved: SavedStop) -> None:
        trader = self._trader
        watch = trader.watches[stop.instrument_id]
        product = trader.products.get(product_key(watch.contract))
        if product is not None:
            trader.traded(saved.product or stop.instrument_id)  # starts a roll that is due
            has_own_lots = not watch.carry or watch.month in self._file.content.staying
            stays = watch.named and has_own_lots and not saved.product
            if product.traded and watch in product.former and not stays:
                stop.price = round(saved.price + product.gap_since(stop.instrument_id), 4)
                stop.instrument_id = product.main.contract.instrument_id
        needed = self._trimmer.needed_lots(side_of(stop))
        if not needed:
            self._trimmer.log_drop(stop, "the position is flat")
            return
        self._owner.add(stop, saved)
        self._trimmer.restored.append(stop)
        limit = "; it closes at most the lots that are held" if stop.volume > needed else ""
        trader.log(f"restored the stop {describe(stop)}{limit}")

    def _warn_of_missed(self, trades: Sequence[models.Trade]) -> None:
        """Name the lots that were opened after the last save, because many strategies place their stops at a fill."""
        openings = [trade for trade in trades if trade.offset == "OPEN"]
        missed = Counter[tuple[str, str]]()
        for trade, _ in self._host.reader.own_trades(openings):
            missed[trade.instrument_id, trade.direction] += trade.volume
        for (name, direction), lots in missed.items():
            self._trader.log(
                f"warning: an earlier run has opened {direction} {lots} {name}, but ended before it had handled "
                "that fill. The strategy gets no callback for it, so check that those lots have a stop"
            )

    def _finish_roll(self, key: str, expected: int) -> None:
        """Open the lots that the last run's roll has closed, unless somebody else has traded since."""
        product = self._trader.products[key]
        rolled = product.main, *product.former
        staying = {name for name, watch in self._trader.watches.items() if watch.named and watch not in rolled}
        months = self._main_months(key) - staying
        held = sum(self._lots[month, "SELL"] - self._lots[month, "BUY"] for month in months)
        reader = self._host.reader
        later = reader.trades_after(self._file.content.bookmark, complete=True)
        trades = [trade for trade in later if trade.instrument_id in months]
        own = list(reader.own_trades(trades))
        for trade, mark in own:
            if not mark.for_target:
                expected += trade.volume if trade.direction == "BUY" else -trade.volume
        missing = overlap(expected - held, expected)
        if missing and len(own) == len(trades) and len(product.rolls) > 1:
            self._trader.rolling.reopen(product, missing)
        elif held != expected:
            self._trader.log(
                f"warning: the position in {key} is {held} instead of {expected}. The last run ended during a "
                "roll, so the cause is that roll or a later trade, such as a manual close. Closed lots stay closed"
            )

    def _warn_of_idle_runs(self) -> None:
        for path, saved in self._file.siblings():
            held = idle_runs.saved_lots(saved) & self._lots
            if not held:
                continue
            for side in emptied_sides(self._lots, self._host.reader.trades_after(saved.bookmark, complete=False)):
                del held[side]
            if held:
                self._trader.log(idle_runs.warning(path, saved, held, self._shared_lots(held), self._host.marks))

    def _shared_lots(self, idle_lots: Mapping[Side, int]) -> Counter[Side]:
        """Return those of an idle run's lots that this run counts in its own position too."""
        shared = Counter[Side]()
        for side, lots in idle_lots.items():
            total = self._lots[side]
            shared[side] = self._owner.counted_lots(side, total) + lots - total
        return +shared

    # Following the position

    def set_positions(self, positions: Iterable[models.Position]) -> None:
        self._lots = lots_by_side(positions)

    def count(self, trades: Iterable[models.Trade]) -> dict[tuple[str, str], int]:
        """Follow new trades one by one, because a position may be closed and opened again between two reads.

        Return the lots that each trade has left on its side, by trade id and order id.
        """
        lots_after = {}
        for trade in trades:
            side, change = change_of(trade)
            self._lots[side] += change
            lots_after[trade.trade_id, trade.order_id] = self._lots[side]
            self._trimmer.note_trade(trade)
            if is_expiry(trade.trade_id):  # a roll may open those lots again
                continue
            if self._trimmer.restored and side[0] in self._trader.watches and not self._held(side):
                self._trimmer.drop_if_flat(side)
        return lots_after

    def _held(self, side: Side) -> int:
        """Return the account's lots, with those that a roll has yet to bring."""
        name, _ = side
        watch = self._trader.watches[name]
        return self._lots[side] + max(0, sign_of(side) * (watch.carry + watch.expired))

    def trim(self) -> None:
        self._trimmer.trim()
