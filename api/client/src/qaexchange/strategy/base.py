"""`Strategy`, the class that users extend."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal

from qaexchange.requests import Direction, Offset
from qaexchange.strategy.records import Bar, Book, Contract, DayPrices, Fill, Funds, Order, Tick, time_of

if TYPE_CHECKING:
    from qaexchange.strategy.trader import Trader


class Strategy:
    """A trading strategy. Override the callbacks that you need; they are called one at a time.

    Class attributes that hold a number, text or a bool are parameters, which `--set` and `--sweep` change.
    The order calls return at once, and their results arrive in `on_order` and `on_fill`.
    A product code stands for its main contract. When that changes, the position, target and stops move to the new one.
    The id of a present or former main contract stands for its product, unless `instruments` names that month.
    """

    instruments: Sequence[str] = ()  # contracts or product codes; default: all that are played. Full ids once started
    period: str = "1m"  # of the bars: 1m, 5m, 15m, 30m, 60m or 1d

    if TYPE_CHECKING:
        _trader: Trader

    # Callbacks

    def on_start(self) -> None:
        """Prepare, before the first tick. `history` already works, and ends before the first bar of `on_bar`."""

    def on_tick(self, tick: Tick) -> None:
        """React to a change of a contract's best prices, volume or open interest in continuous trading.

        A tick that triggers a stop comes after the fills of that stop's order.
        """

    def on_bar(self, bar: Bar) -> None:
        """React to a finished bar. It comes just before the contract's next tick, so the market is open."""

    def on_all_bars(self, bars: dict[str, Bar]) -> None:
        """React to the finished bars of all contracts for one period. The keys are the names in `instruments` as you
        wrote them. A contract without trades is missing, and some markets may not have opened again yet.
        """

    def on_order(self, order: Order) -> None:
        """React to a change of an order, including its rejection."""

    def on_fill(self, fill: Fill) -> None:
        """React to a trade. `position` already includes it."""

    def on_stop(self) -> None:
        """Clean up, after the last tick or Ctrl-C."""

    # Orders

    def target(self, instrument_id: str, lots: int | None) -> None:
        """Trade until the net position is `lots`; a short position is negative. None stops trying.

        Each tick sends one immediate-or-cancel order at the opposite best price, which closes before it opens.
        After a rejection, the next attempt for the same target waits a minute. The target ends when a stop triggers, or
        when it would undo a fill of your own order, such as a take profit or an added lot.
        """
        self._trader.target(self._trader.resolve(instrument_id), lots)

    def submit(
        self,
        instrument_id: str,
        direction: Direction,
        offset: Offset,
        volume: int,
        price: float | None = None,
        **terms: Any,
    ) -> Order:
        """Submit a limit order. Without a price, it takes up to five levels of the book, and the rest is cancelled.
        `terms` are further fields of `NewOrder`, such as `time_condition="IOC"`.
        """
        return self._trader.submit(self._trader.resolve(instrument_id), direction, offset, volume, price, terms)

    def submit_stop(self, instrument_id: str, direction: Direction, offset: Offset, volume: int, price: float) -> Order:
        """Buy once the last price has risen to `price`, or sell once it has fallen to it. `modify` and `cancel` work on
        the returned stop at once.

        The stop waits in this process, also overnight. When it triggers, it ends the contract's `target`. A closing
        stop closes at most the lots that you hold, of any day, and cancels the orders that reserve them. A live run
        saves its closing stops, and restores them before its next `on_start`.
        """
        return self._trader.submit_stop(self._trader.resolve(instrument_id), direction, offset, volume, price)

    def modify(self, order: Order, price: float | None = None, volume: int | None = None) -> None:
        """Change the price or total volume of an order. Nothing happens if it ends before the request arrives."""
        self._trader.modify(order, price, volume)

    def cancel(self, order: Order) -> None:
        """Cancel an order. Nothing happens if it ends before the request arrives."""
        self._trader.cancel(order)

    def cancel_all(self, instrument_id: str | None = None) -> None:
        """Cancel all of `orders`, or those of one contract, or those in all months of a product."""
        for order in self._trader.orders_to_cancel(instrument_id):
            self._trader.cancel(order)

    # Queries

    def orders(self, instrument_id: str | None = None) -> list[Order]:
        """List the pending and live orders, oldest first, and then the waiting stops."""
        return self._trader.orders(instrument_id and self._trader.resolve(instrument_id))

    def position(self, instrument_id: str) -> int:
        """Return the long lots minus the short lots. For a product, a roll in progress counts as done."""
        return self._trader.position(self._trader.resolve(instrument_id))

    def history(
        self,
        instrument_id: str,
        count: int,
        period: str | None = None,
        *,
        adjust: Literal["difference", "ratio", "raw"] | None = None,
    ) -> list[Bar]:
        """Return up to `count` of the newest finished bars, oldest first.

        A product has the bars of today's main contract. With `adjust`, each day has the bars of its own main contract,
        and the gap at each roll is removed by a "difference" or a "ratio", or stays "raw".
        """
        if self._trader.history_end_ns:
            return self._trader.warm_up(self._trader.resolve(instrument_id), count, period, adjust)
        return self._trader.history(self._trader.resolve(instrument_id), count, period, adjust)

    def book(self, instrument_id: str, depth: int = 5) -> Book:
        """Return the order book, including your own orders."""
        return self._trader.book(self._trader.resolve(instrument_id), depth)

    def contract(self, instrument_id: str) -> Contract:
        """Return a contract's tick size, multiplier and largest order."""
        return self._trader.watch(self._trader.resolve(instrument_id)).contract

    def main_contract(self, instrument_id: str) -> str:
        """Return the id of the month that a product or a series stands for now. All methods accept it."""
        return self._trader.watch(self._trader.resolve(instrument_id)).month

    def day_prices(self, instrument_id: str) -> DayPrices:
        """Return today's opening price and price limits, and the previous close and settlement price."""
        watch = self._trader.watch(self._trader.resolve(instrument_id))
        return self._trader.host.day_prices(watch.contract.instrument_id)

    def funds(self) -> Funds:
        """Return the account's balance, available money and margin."""
        return self._trader.host.funds()

    def now(self) -> datetime:
        """Return the market's time in Shanghai."""
        return time_of(self._trader.host.now_ns())

    def log(self, text: object) -> None:
        """Print a line with the market's time."""
        self._trader.log(text)
