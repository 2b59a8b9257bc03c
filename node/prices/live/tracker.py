"""Turns one contract's live ticks into snapshots.

It shares its rules with the file reader (`node.recordings.tick_rules` and `trades`), but sees only the day so far.
"""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Sequence
from datetime import date
from statistics import median_low
from typing import Final, NamedTuple

from node.exchange.markets.snapshot_orders import LOTS_MAX, TRADES_MAX
from node.exchange.types import MONEY_SCALE, PRICE_TICKS_MAX
from node.prices.live.hours import real_hours, trading_day, within
from node.prices.live.ticks import LiveTick
from node.recordings import trades
from node.recordings.model import LEVELS_MAX, Level, Snapshot, Trade
from node.recordings.rows import HUGE
from node.recordings.tick_days import LATE_TRADES_NS, OPENING_NS
from node.recordings.tick_rules import is_closing_row, is_exact_turnover, is_near_book
from qaexchange.bodies.admin.live import LiveDay, LiveSnapshot

WAITING_MAX: Final = 200  # ticks of a contract; the volume of older ones goes into the next
MERGE_AFTER_S: Final = 0.25  # a tick that has waited this long is sent together with the next
BACKWARD_MAX: Final = 3  # after so many ticks in a row that go back, the one before them was wrong
SIZES_KEPT: Final = 100  # best quotes whose median size fills the levels that the source does not show
SKEW_NS: Final = LATE_TRADES_NS  # how far the source's clock may differ from the exchange's


class Unusable(Exception):
    """A tick is wrong in a way that its user should hear of."""


class Pending(NamedTuple):
    day: int
    now: Snapshot  # `volume` and `turnover` are the feed's running totals
    tick: LiveTick
    queued_at: float  # on the monotonic clock


def _combined(found: list[Trade]) -> list[Trade]:
    """If there are too many trades for a snapshot, add up those with one price and direction. The first and the last
    stay as they are, because they may be the auction and are the last price.
    """
    if len(found) <= TRADES_MAX:
        return found
    totals: Counter[tuple[int, int]] = Counter()
    for price, lots, direction in found[1:-1]:
        totals[price, direction] += lots
    return [found[0], *((price, lots, direction) for (price, direction), lots in totals.items()), found[-1]]


class Tracker:
    """`accept` queues a tick. `take` converts queued ones, and `played` makes the result the base of the next."""

    def __init__(self, instrument_id: str, price_tick: float, multiplier: int, *, any_time: bool) -> None:
        self.instrument_id = instrument_id
        self.waiting: deque[Pending] = deque(maxlen=WAITING_MAX)
        self.settlement = (0, 0)  # a trading day and its price, until it has been sent
        self.price_tick, self.multiplier, self._any_time = price_tick, multiplier, any_time
        self.holidays: frozenset[date] = frozenset()  # those that the exchange knows
        self._newest: Pending | None = None
        self._played: Pending | None = None
        self._opening: Pending | None = None  # a day's first tick with trades, if it is that of the opening
        self._reached = self._reaching = (0, 0)  # the high and low of the played trades, and with the latest snapshot's
        self._near_ticks = self._traded_ticks = 0  # of the day, to judge its turnover
        self._backward = 0
        self._depth = 1
        self._sizes: deque[int] = deque(maxlen=SIZES_KEPT)

    def accept(self, tick: LiveTick, now_ns: int) -> bool:
        """Queue a tick or its settlement price, and return False if it has neither. Raises Unusable."""
        day = trading_day(tick.time_ns)
        hours = None if self._any_time else real_hours(self.instrument_id, day, self.holidays)
        is_settled = False
        if not self._any_time and tick.time_ns > now_ns + SKEW_NS:  # a stale tick that was given today's date
            return False
        if hours is not None:
            is_closing = hours.trading and is_closing_row(tick.time_ns, hours.trading[-1][1])
            if is_closing and (price := self._rounded(tick.settlement)):
                self.settlement, is_settled = (day, price), True
            spans = hours.trading + hours.auctions
            in_hours = any(start <= tick.time_ns < end + LATE_TRADES_NS for start, end in spans)
            if not (in_hours and within(spans, now_ns, SKEW_NS)):
                return is_settled
        now = self._in_ticks(tick)
        if (now.bids and now.asks and now.bids[0][0] >= now.asks[0][0]) or (now.volume and not now.last):
            return is_settled
        newest = self._newest
        if newest is not None and (
            now.time_ns < newest.now.time_ns or (day == newest.day and now.volume < newest.now.volume)
        ):
            self._backward += 1
            if self._backward < BACKWARD_MAX:
                return is_settled
        self._newest, self._backward = Pending(day, now, tick, time.monotonic()), 0
        self.waiting.append(self._newest)
        if newest is not None and newest.day == day and newest.now.volume:
            self._judge_turnover(newest.now, now)
        else:
            self._near_ticks = self._traded_ticks = 0
            self._opening = self._newest if self._is_opening(self._newest) else None
        self._sizes.extend(side[0][1] for side in (now.bids, now.asks) if side)
        self._depth = LEVELS_MAX if max(len(now.bids), len(now.asks)) > 1 else self._depth
        return True

    def take(self) -> tuple[Pending, LiveSnapshot]:
        """Remove the oldest tick from the queue, and return it with its snapshot. If it is late, return a later tick,
        whose snapshot has the trades of all before it.
        """
        pending, late_at = self.waiting.popleft(), time.monotonic() - MERGE_AFTER_S
        inferred, day = self._trades(pending)
        while self.waiting and pending.queued_at <= late_at and self.waiting[0].day == pending.day:
            reaching = self._reaching
            merged = _combined(inferred + self._between(pending.now, self.waiting[0]))
            if len(merged) > TRADES_MAX:
                self._reaching = reaching
                break
            pending, inferred = self.waiting.popleft(), merged
        return pending, self._snapshot(pending, inferred, day)

    def _snapshot(self, pending: Pending, inferred: list[Trade], day: LiveDay | None) -> LiveSnapshot:
        now, tick = pending.now, pending.tick
        return LiveSnapshot(
            self.instrument_id,
            now.bids,
            now.asks,
            inferred,
            now.open_interest,
            self._depth,
            median_low(self._sizes) if self._sizes else 0,
            self._rounded(tick.pre_settlement),
            self._rounded(tick.lower_limit),
            self._rounded(tick.upper_limit),
            round(self.price_tick * MONEY_SCALE),
            day,
        )

    def played(self, pending: Pending) -> None:
        self._played, self._reached = pending, self._reaching

    def _trades(self, pending: Pending) -> tuple[list[Trade], LiveDay | None]:
        """Return a tick's trades. If the day's earlier trades were not followed, also return their totals."""
        now, opening = pending.now, self._opening
        if self._played is not None and self._played.day == pending.day:
            before, self._reaching = self._played.now, self._reached
        elif self._is_opening(pending):
            before, self._reaching = Snapshot(0, [], [], []), (0, 0)
        else:  # the day's earlier trades are past; one lot sets the last price
            self._reaching = now.high, now.low
            if not now.volume:
                return [], None
            return trades.infer(Snapshot(0, [], [], []), now, 1, None, ()), self._earlier(pending)
        if opening is not None and opening.day == pending.day and not before.volume and opening.now.volume < now.volume:
            return self._between(before, opening) + self._between(opening.now, pending), None  # the auction is first
        return self._between(before, pending), None

    def _between(self, before: Snapshot, pending: Pending) -> list[Trade]:
        now = pending.now
        if not 0 < now.volume - before.volume <= LOTS_MAX:
            return []
        money = now.turnover - before.turnover if now.turnover and self._has_exact_turnover(now) else None
        first = 0 if before.volume else self._rounded(pending.tick.open)
        inferred, high, low = trades.between(before, now, money, first, *self._reaching)
        self._reaching = high, low
        return inferred

    def _judge_turnover(self, before: Snapshot, now: Snapshot) -> None:
        if (lots := now.volume - before.volume) > 0:
            prices = [side[0][0] for side in (before.bids, before.asks, now.bids, now.asks) if side]
            prices += [before.last, now.last]
            self._near_ticks += is_near_book((now.turnover - before.turnover) / lots, min(prices), max(prices))
            self._traded_ticks += 1

    def _has_exact_turnover(self, now: Snapshot) -> bool:
        if self.instrument_id.startswith("CZCE."):  # it passes for exact while the price stays near the day's average
            return False
        if not self._traded_ticks:
            return bool(now.high and now.low)  # `infer` then ignores a turnover that does not fit them
        return is_exact_turnover(self._near_ticks / self._traded_ticks)

    def _earlier(self, pending: Pending) -> LiveDay | None:
        """Return the totals of a tick's day without its last lot, or None if that is the only one."""
        now = pending.now
        first = self._rounded(pending.tick.open) or now.last
        low, high = min(now.low or now.last, now.last, first), max(now.high, now.last, first)
        totals = now.turnover, now.turnover * self.multiplier  # older fronts leave the multiplier out of CZCE's
        turnover = next((one for one in totals if low <= one / now.volume <= high), now.last * now.volume)
        if now.volume == 1:
            return None
        return LiveDay(now.volume - 1, min(turnover - now.last, 2**53), first, high, low)

    def _is_opening(self, pending: Pending) -> bool:
        hours = real_hours(self.instrument_id, pending.day, self.holidays)
        return bool(hours and hours.trading and pending.now.time_ns < hours.trading[0][0] + OPENING_NS)

    def _in_ticks(self, tick: LiveTick) -> Snapshot:
        if not (0 <= tick.volume < 2**53 and 0 <= tick.open_interest <= LOTS_MAX):
            raise Unusable(f"its volume {tick.volume} or its open interest {tick.open_interest} is out of range")
        turnover = float(tick.turnover) / self.price_tick / self.multiplier
        return Snapshot(
            tick.time_ns,
            self._side(tick.bids, -1),
            self._side(tick.asks, 1),
            [],
            int(tick.open_interest),
            last=self._exact(tick.last),
            high=self._exact(tick.high),
            low=self._exact(tick.low),
            volume=int(tick.volume),
            turnover=round(turnover) if 0 < turnover < HUGE else 0,
        )

    def _side(self, levels: Sequence[tuple[float, int]], sign: int) -> list[Level]:
        """Return the levels down to the first that is empty or out of order."""
        side: list[Level] = []
        for price, lots in levels[:LEVELS_MAX]:
            if not (1 <= lots <= LOTS_MAX and (ticks := self._exact(price))) or (
                side and sign * ticks <= sign * side[-1][0]
            ):
                break
            side.append((ticks, int(lots)))
        return side

    def _rounded(self, price: float) -> int:
        ticks = float(price) / self.price_tick
        return round(ticks) if 0 < ticks <= PRICE_TICKS_MAX else 0

    def _exact(self, price: float) -> int:
        if (ticks := self._rounded(price)) and abs(float(price) / self.price_tick - ticks) > 0.01:
            raise Unusable(f"its price {price} is not a multiple of the contract's tick, {self.price_tick:g}")
        return ticks
