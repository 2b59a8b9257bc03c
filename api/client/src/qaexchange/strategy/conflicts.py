"""Two runs in one account give up their targets in a contract once they have undone each other three times in a row.

A target pursues the account's position, so two different targets would trade against each other without end. Both runs
count from the account's trades, and therefore give up at the same one. Manual orders, stops and explicit orders do not
count: a target buys those lots back.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from qaexchange.models import Trade
from qaexchange.strategy.host import Watch
from qaexchange.strategy.marks import Mark
from qaexchange.strategy.records import MINUTE_NS
from qaexchange.strategy.trader import Trader

REVERSALS_MAX: Final = 3
PAUSE_NS: Final = 10 * MINUTE_NS  # a longer time between two reversals starts a new count


@dataclass
class _Streak:
    """The latest trades of targets in one contract."""

    last: Trade | None = None
    run: str | None = None  # whose target made that trade; None if that was not looked up
    reversals: int = 0
    reversed_ns: int = 0  # the time of the last reversal


class Conflicts:
    """Watches the trades of one run's account. `mark_of` asks the exchange for the mark of an order."""

    def __init__(self, trader: Trader, own_run: str, mark_of: Callable[[str], Mark | None]) -> None:
        self._trader = trader
        self._own_run = own_run
        self._mark_of = mark_of
        self._streaks = defaultdict[str, _Streak](_Streak)

    def check(self, trades: Iterable[Trade]) -> None:
        """Count new trades, oldest first, before the trader answers them."""
        for trade in trades:
            watch = self._trader.watches.get(trade.instrument_id)
            if watch is None or trade.busted:
                continue
            if watch.target is None:  # there is nothing to undo, as when two runs take turns
                self._streaks[trade.instrument_id] = _Streak(trade)
            elif self._count(watch, trade) >= REVERSALS_MAX:
                self._give_up(watch)

    def _count(self, watch: Watch, trade: Trade) -> int:
        """Add a trade to its contract's streak, and return the reversals so far."""
        streak = self._streaks[trade.instrument_id]
        last = streak.last
        if last is not None and last.order_id == trade.order_id:
            return streak.reversals
        run = self._run_of(watch, trade)
        if run is None:
            return streak.reversals
        if trade.trade_time_ns - streak.reversed_ns > PAUSE_NS:
            streak.reversals = 0
        if last is not None and trade.direction != last.direction:
            undone_run = streak.run or self._run_of(watch, last)
            if undone_run not in (None, run):
                streak.reversals += 1
                streak.reversed_ns = trade.trade_time_ns
        streak.last = trade
        streak.run = run
        return streak.reversals

    def _run_of(self, watch: Watch, trade: Trade) -> str | None:
        """Return the run whose target made a trade, or None for any other trade."""
        if watch.order is not None and watch.order.order_id == trade.order_id:
            return self._own_run
        mark = self._mark_of(trade.order_id)
        if mark is None or not mark.for_target:
            return None
        return mark.run

    def _give_up(self, watch: Watch) -> None:
        watch.target = None
        watch.ignores_targets = True
        self._trader.log(
            f"warning: this run and another keep undoing each other's targets in {watch.contract.instrument_id}, "
            "so this run ignores its targets there from now on. Stops and explicit orders go on. "
            "Check the position, and restart each run in its own account with --account"
        )
