"""Keeps a live run's stops working while the strategy is busy or waits for the history.

A stop is *overdue* if it was reached by a tick that the strategy has skipped. It then trades at the current price.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from qaexchange import models
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.host import Watch
from qaexchange.strategy.live_records import strategy_tick
from qaexchange.strategy.records import Fill, Order, Tick
from qaexchange.strategy.stops import has_reached
from qaexchange.strategy.trader import Trader

STOPS_WAIT_S: Final = 1.0  # for a bar, whose callback may move them as in a backtest
CHECK_S: Final = 0.25  # between the checks of `poll`
SKIPPED_MAX: Final = 100_000  # ticks that are kept for the stops while the run is busy


class _Postponed(Strategy):
    """Collects fills, orders and held ticks while the strategy is inside a callback."""

    def __init__(self) -> None:
        self.events: deque[Fill | Order | Tick] = deque()

    def on_tick(self, tick: Tick) -> None:
        self.events.append(tick)

    def on_fill(self, fill: Fill) -> None:
        self.events.append(fill)

    def on_order(self, order: Order) -> None:
        if order in self.events:  # it is updated in place
            self.events.remove(order)
        self.events.append(order)


class StopGuard:
    """`seen` has the log index and time of the last tick that the trader got of each contract. `refresh` reports the
    account's orders and fills to the trader, and `execute` sends the trader's requests.
    """

    def __init__(
        self,
        trader: Trader,
        seen: Mapping[str, tuple[int, int]],
        *,
        read_tick: Callable[[str], models.Tick],
        is_open: Callable[[models.Tick], bool],
        refresh: Callable[[], None],
        execute: Callable[[], None],
    ) -> None:
        self._trader = trader
        self._seen = seen
        self._read_tick = read_tick
        self._is_open = is_open
        self._refresh = refresh
        self._execute = execute
        self.is_on = False  # slow queries check the stops meanwhile
        self.skipped = deque[models.Tick](maxlen=SKIPPED_MAX)  # the socket's thread adds to it
        self._postponed = _Postponed()
        self._postpones = True
        self._has_overdue_stops = False
        self._next_poll_at = 0.0
        self._advanced_at = 0.0  # the real time at which the current ticks arrived

    def note_ticks(self) -> None:
        self._advanced_at = time.monotonic()

    def is_due(self) -> bool:
        """Return True if the stops have waited long enough for the strategy."""
        return self.is_on and time.monotonic() >= self._advanced_at + STOPS_WAIT_S

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Trigger no stop during the block's queries, which price the stops in a new month."""
        was_on = self.is_on
        self.is_on = False
        try:
            yield
        finally:
            self.is_on = was_on

    @contextmanager
    def reporting_at_once(self) -> Iterator[None]:
        """Postpone no fill or order during the block's queries."""
        self._postpones = False
        try:
            yield
        finally:
            self._postpones = True

    def poll(self) -> None:
        """Check the stops now and then, during a callback that computes for a long time."""
        if self.is_due() and time.monotonic() >= self._next_poll_at:
            self.check_in_callback()
            self._next_poll_at = time.monotonic() + CHECK_S

    def check(self) -> None:
        """Trigger the stops that the market has reached, and report fills, which may need new stops."""
        trader = self._trader
        trader.requests = 0
        self.mark_overdue()
        self.deliver_postponed()
        if trader.placed:
            self._refresh()
        self._send_remainders()
        self._fire([watch for watch in trader.watches.values() if trader.triggers(watch)])

    def _send_remainders(self) -> None:
        trader = self._trader
        for watch in filter(trader.has_remainders, list(trader.watches.values())):
            tick = self._read_tick(watch.contract.instrument_id)
            if self._is_open(tick):
                watch.tick = strategy_tick(tick)
                trader.send_remainders(watch)

    def _fire(self, watches: Sequence[Watch]) -> None:
        """Trigger the stops of some contracts at their current prices, and send the orders."""
        trader = self._trader
        for watch in watches:
            tick = self._read_tick(watch.contract.instrument_id)
            current = strategy_tick(tick)
            if any(has_reached(current, stop) for stop in trader.triggers(watch)) and self._is_open(tick):
                watch.tick = current
                signs = trader.fire_stops(watch)
                for trigger in trader.triggers(watch):
                    if trigger.sign in signs:
                        trigger.overdue_index = 0
        self._execute()

    def mark_overdue(self) -> None:
        """Show the skipped ticks to the stops. Call this before the strategy learns of newer prices or fills, because
        the stops that it then places must not see those ticks.
        """
        trader = self._trader
        while self.skipped:
            skipped = self.skipped.popleft()
            seen_index, _ = self._seen[skipped.instrument_id]
            triggers = trader.triggers(trader.watches[skipped.instrument_id])
            if not triggers or skipped.log_index <= seen_index or not skipped.volume:  # an auction's book is crossed
                continue
            tick = strategy_tick(skipped)
            for trigger in triggers:
                quote = tick.ask_price if trigger.sign > 0 else tick.bid_price
                if quote is not None and has_reached(tick, trigger):
                    trigger.overdue_index = trigger.overdue_index or skipped.log_index
                    self._has_overdue_stops = True

    def fire_overdue(self, waiting: Sequence[models.Tick] = ()) -> None:
        """Fire the overdue stops. Their orders outdate the `waiting` ticks, so the other stops see those first."""
        if self._has_overdue_stops:
            trader = self._trader
            watches = trader.watches.values()
            overdue = [watch for watch in watches if any(trigger.overdue_index for trigger in trader.triggers(watch))]
            self._has_overdue_stops = bool(overdue)  # their market may be closed
            self.skipped.extend(tick for tick in waiting if trader.watches[tick.instrument_id] in overdue)
            self.mark_overdue()
            self._fire(overdue)

    def check_in_callback(self) -> None:
        """Like `check`, but the strategy hears of the results after its current callback."""
        trader = self._trader
        if not any(watch.triggers or trader.has_remainders(watch) for watch in trader.watches.values()):
            self.skipped.clear()
            return
        strategy = trader.strategy
        if self._postpones:
            trader.strategy = self._postponed
        try:
            self.check()
        finally:
            trader.strategy = strategy

    def deliver_postponed(self) -> None:
        strategy = self._trader.strategy
        while self._postponed.events and strategy is not self._postponed:
            event = self._postponed.events.popleft()
            if isinstance(event, Fill):
                strategy.on_fill(event)
            elif isinstance(event, Tick):
                strategy.on_tick(event)
            else:
                strategy.on_order(event)
