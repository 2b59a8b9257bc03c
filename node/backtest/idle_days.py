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
        self._bars = {daily_bar.day.trading_day: daily_bar for daily_bar in feed.daily_bars()}
        for day in special_days:
            self._bars.pop(day, None)

    def can_begin(self, day: int) -> bool:
        """Return True if nothing is left to do after yesterday's settlement, and the lots are all on one side."""
        account = self._host.account
        watch = self.feed.watch
        if day not in self._bars:
            return False
        if self._fills.requests or self.feed.waiting or account.live or account.liquidating:
            return False
        if watch.carry or watch.target is not None or self._host.trader.rolling.moves:
            return False
        for position in account.positions.values():
            has_both_sides = position.long.volume and position.short.volume
            if position.messages or has_both_sides:
                return False
        return True

    def play(self, days: Sequence[int], place: int, stop: int) -> int:
        """Play `days` from `place` to before `stop`, and return the place of the first one that is not idle.

        The strategy may have had the bars at that day's open already. Its requests are then still to be executed.
        """
        host = self._host
        machine = host.machine
        trader = host.trader
        account = host.account
        fills = self._fills
        feed = self.feed
        instrument = feed.instrument
        watch = feed.watch
        due_bars = feed.due
        on_bar = trader.strategy.on_bar

        lots = abs(watch.position)
        margin_rate = instrument.margin_long if watch.position > 0 else instrument.margin_short
        profit_per_tick = watch.position * instrument.tick_value
        balance = account.pre_balance
        margin = account.margin
        balance_at_price_zero = balance - profit_per_tick * instrument.last_ticks
        feed_place = feed.place
        last_idle_day: DailyBar | None = None

        while place < stop:
            today = self._bars.get(days[place])
            if today is None:
                break
            day = today.day
            row = today.row
            opens_ns = row[OPENS]
            machine.trading_day = day.trading_day
            machine.time_ns = opens_ns
            trader.requests = 0
            feed.row = row
            feed.place = feed_place + 1
            feed.series.clear()  # the strategy may read its history

            while due_bars and due_bars[0][0] <= opens_ns:
                _, finished_bar = due_bars.popleft()
                watch.bar_start_ns = finished_bar.start_ns + 1
                on_bar(finished_bar)
            if fills.requests:
                break
            if watch.triggers and fills.reaches(feed, row[LOW], row[HIGH]):
                break

            closing_equity = balance_at_price_zero + profit_per_tick * day.close
            new_balance = balance_at_price_zero + profit_per_tick * today.settlement_ticks
            new_margin = margin_rate.of(today.settlement_ticks * lots, lots)
            if closing_equity <= margin or new_balance <= new_margin:
                break

            statement = AccountSettled(
                account_id=account.account_id,
                trading_day=day.trading_day,
                pre_balance=balance,
                deposit=0,
                withdraw=0,
                close_profit=0,
                position_profit=new_balance - balance,
                commission=0,
                balance=new_balance,
                margin=new_margin,
                available=new_balance - new_margin,
            )
            machine.time_ns = row[ENDS]
            host.add_statement(statement, closing_equity, new_margin)
            self._volumes[feed.month] += day.volume
            due_bars.append((day.over_ns, today.bar))
            balance = new_balance
            margin = new_margin
            last_idle_day = today
            feed_place += 1
            place += 1

        feed.place = feed_place
        feed.series.clear()
        if last_idle_day is not None:
            feed.end_skipped_day(last_idle_day.row)
            mark_to_market.mark(machine, account, mark_to_market.Budget(0), [])
        machine.trading_day = days[place]
        return place
