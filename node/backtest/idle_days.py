"""A shortcut for one contract's daily bars: the days on which the account only holds its position.

Such a day's statement follows from its prices, so the exchange settles only the last one of a run of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from node.backtest.bar_feed import BarFeed, DailyBar
from node.backtest.bar_fills import BarFills
from node.backtest.bar_store import ENDS, HIGH, LOW, OPENS
from node.backtest.host import BacktestHost
from node.exchange.events import AccountSettled
from node.exchange.trading_day import mark_to_market


class IdleDays:
    """Plays the idle days of one feed. `special_days` are those on which a contract may roll or expire."""

    def __init__(
        self, host: BacktestHost, fills: BarFills, feed: BarFeed, volumes: Counter[str], special_days: Collection[int]
    ) -> None:
        self.feed = feed
        self._host = host
        self._fills = fills
        self._volumes = volumes  # the market's, by month
        self._bars = {one.day.trading_day: one for one in feed.daily_bars()}
        for day in special_days:
            self._bars.pop(day, None)

    def can_begin(self, day: int) -> bool:
        """Return True if nothing is left to do after yesterday's settlement, and the lots are all on one side."""
        account, trader, watch = self._host.account, self._host.trader, self.feed.watch
        if day not in self._bars or self._fills.requests or self.feed.waiting or account.live or account.liquidating:
            return False
        if watch.carry or watch.target is not None or trader.rolling.moves:
            return False
        return not any(one.messages or (one.long.volume and one.short.volume) for one in account.positions.values())

    def play(self, days: Sequence[int], place: int, stop: int) -> int:
        """Play `days` from `place` to before `stop`, and return the place of the first one that is not idle.

        The strategy may have had the bars at that day's open already. Its requests are then still to be executed.
        """
        host, fills, feed = self._host, self._fills, self.feed
        machine, trader, account = host.machine, host.trader, host.account
        instrument, watch, due, on_bar = feed.instrument, feed.watch, feed.due, trader.strategy.on_bar
        lots = abs(watch.position)
        margin_of = (instrument.margin_long if watch.position > 0 else instrument.margin_short).of
        slope = watch.position * instrument.tick_value
        balance, margin = account.pre_balance, account.margin
        base = balance - slope * instrument.last_ticks
        begun = feed.place
        last: DailyBar | None = None
        while place < stop and (today := self._bars.get(days[place])):
            day, row, settlement = today.day, today.row, today.settlement_ticks
            machine.trading_day = day.trading_day
            machine.time_ns = opens_ns = row[OPENS]
            trader.requests = 0
            feed.row = row
            feed.place = begun + 1
            feed.series.clear()  # the strategy may read its history
            while due and due[0][0] <= opens_ns:
                finished = due.popleft()[1]
                watch.bar_start_ns = finished.start_ns + 1
                on_bar(finished)
            if fills.requests or (watch.triggers and fills.reaches(feed, row[LOW], row[HIGH])):
                break
            equity = base + slope * day.close
            new_balance = base + slope * settlement
            new_margin = margin_of(settlement * lots, lots)
            if equity <= margin or new_balance <= new_margin:
                break
            profit, available = new_balance - balance, new_balance - new_margin
            statement = AccountSettled(
                account.account_id, day.trading_day, balance, 0, 0, 0, profit, 0, new_balance, new_margin, available
            )
            machine.time_ns = row[ENDS]
            host.add_statement(statement, equity, new_margin)
            self._volumes[feed.month] += day.volume
            due.append((day.over_ns, today.bar))
            balance, margin, last = new_balance, new_margin, today
            begun += 1
            place += 1
        feed.place = begun
        feed.series.clear()
        if last is not None:
            feed.end_skipped_day(last.row)
            mark_to_market.mark(machine, account, mark_to_market.Budget(0), [])
        machine.trading_day = days[place]
        return place
