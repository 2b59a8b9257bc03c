"""Request bodies that import bars and ticks. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from api.base.schemas.trading import Body, Day, Direction, Id, Lots, Nanoseconds, Period, Units
from node.exchange.markets.history_import import BARS_MAX, LEVELS_MAX, TICKS_MAX, TRADES_MAX


class PastBar(Body, frozen=True, kw_only=True):
    """A historical candlestick bar to import.

    `start_ns` must be a multiple of the bar interval, or midnight in Shanghai for a daily bar.
    """

    trading_day: Day  # The bar's trading day. An evening belongs to the next one.
    start_ns: Nanoseconds  # The bar's start, in nanoseconds since 1970.
    open: Units  # The first price.
    high: Units  # The highest price.
    low: Units  # The lowest price.
    close: Units  # The last price.
    volume: Lots  # Lots traded.
    turnover: Units | None = None  # Value traded in yuan, if it is known.
    open_interest: Lots = 0  # Open lots at the bar's end.


class ImportBars(Body, frozen=True, kw_only=True):
    """A request to import the candlestick bars of whole trading days, oldest first.

    Set `simulated` if they were not recorded from a real market.
    """

    instrument_id: Id
    period: Period  # The length of the given bars. Longer ones are built from them.
    # The bars of whole trading days, oldest first.
    bars: Annotated[list[PastBar], Meta(min_length=1, max_length=BARS_MAX)]
    simulated: bool = False


class PastLevel(Body, frozen=True, kw_only=True):
    price: Units  # The price, a multiple of the contract's tick.
    volume: Lots  # The number of lots.


class PastTrade(PastLevel, frozen=True, kw_only=True):
    """A past trade to import. `direction` is the taker's side."""

    direction: Direction  # The taker's side.


class PastTick(Body, frozen=True, kw_only=True):
    """A historical tick to import: the order book, the trades since the previous tick, and the day's statistics."""

    time_ns: Nanoseconds  # The tick's time, in nanoseconds since 1970.
    bids: Annotated[tuple[PastLevel, ...], Meta(max_length=LEVELS_MAX)] = ()  # Buy orders, highest price first.
    asks: Annotated[tuple[PastLevel, ...], Meta(max_length=LEVELS_MAX)] = ()  # Sell orders, lowest price first.
    trades: Annotated[tuple[PastTrade, ...], Meta(max_length=TRADES_MAX)] = ()  # The trades since the previous tick.
    last_price: Units | None = None  # The latest traded price.
    high: Units | None = None  # The day's highest price so far.
    low: Units | None = None  # The day's lowest price so far.
    volume: Lots = 0  # The day's lots so far.
    turnover: Units | None = None  # The day's value traded so far, in yuan.
    open_interest: Lots = 0  # Open lots.
    auction: bool = False  # The trades are the result of a call auction.


class ImportTicks(Body, frozen=True, kw_only=True):
    """Ticks to append to one past trading day, oldest first.

    If a day takes several requests, split it only at multiples of three seconds.
    """

    instrument_id: Id
    trading_day: Day  # The ticks' trading day. An evening belongs to the next one.
    ticks: Annotated[list[PastTick], Meta(min_length=1, max_length=TICKS_MAX)]  # The ticks, oldest first.
    simulated: bool = False


class RemoveImport(Body, frozen=True, kw_only=True):
    """A request to remove an instrument's imported history. The range of trading days includes both ends, and a missing
    end means no bound.
    """

    instrument_id: Id
    first_day: Day | None = None  # The first trading day to remove; by default the earliest.
    last_day: Day | None = None  # The last trading day to remove; by default the latest.
