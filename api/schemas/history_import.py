"""Request bodies that import bars and ticks. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from api.schemas.trading import Body, Day, Direction, Id, Lots, Nanoseconds, Period, Units
from node.exchange.markets.history_import import BARS_MAX, LEVELS_MAX, TICKS_MAX, TRADES_MAX


class PastBar(Body, frozen=True, kw_only=True):
    """A historical candlestick bar to import.

    `start_ns` must be a multiple of the bar interval, or midnight in Shanghai for a daily bar.
    """

    trading_day: Day
    start_ns: Nanoseconds
    open: Units
    high: Units
    low: Units
    close: Units
    volume: Lots
    turnover: Units | None = None
    open_interest: Lots = 0


class ImportBars(Body, frozen=True, kw_only=True):
    """A request to import the candlestick bars of whole trading days, oldest first.

    Set `simulated` if they were not recorded from a real market.
    """

    instrument_id: Id
    period: Period
    bars: Annotated[list[PastBar], Meta(min_length=1, max_length=BARS_MAX)]
    simulated: bool = False


class PastLevel(Body, frozen=True, kw_only=True):
    price: Units
    volume: Lots


class PastTrade(PastLevel, frozen=True, kw_only=True):
    """A past trade to import. `direction` is the taker's side."""

    direction: Direction


class PastTick(Body, frozen=True, kw_only=True):
    """A historical tick to import: the order book, the trades since the previous tick, and the day's statistics."""

    time_ns: Nanoseconds
    bids: Annotated[tuple[PastLevel, ...], Meta(max_length=LEVELS_MAX)] = ()
    asks: Annotated[tuple[PastLevel, ...], Meta(max_length=LEVELS_MAX)] = ()
    trades: Annotated[tuple[PastTrade, ...], Meta(max_length=TRADES_MAX)] = ()
    last_price: Units | None = None
    high: Units | None = None
    low: Units | None = None
    volume: Lots = 0
    turnover: Units | None = None
    open_interest: Lots = 0
    auction: bool = False


class ImportTicks(Body, frozen=True, kw_only=True):
    """Ticks to append to one past trading day, oldest first.

    If a day takes several requests, split it only at multiples of three seconds.
    """

    instrument_id: Id
    trading_day: Day
    ticks: Annotated[list[PastTick], Meta(min_length=1, max_length=TICKS_MAX)]
    simulated: bool = False


class RemoveImport(Body, frozen=True, kw_only=True):
    """A request to remove an instrument's imported history. The range of trading days includes both ends, and a missing
    end means no bound.
    """

    instrument_id: Id
    first_day: Day | None = None
    last_day: Day | None = None
