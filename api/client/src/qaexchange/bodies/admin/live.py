"""The messages between a source of live prices and the exchange. `qaexchange.live.LiveMarket` sends and reads them."""

from __future__ import annotations

from datetime import date
from typing import Annotated

import msgspec
from msgspec import Meta

Count = Annotated[int, Meta(ge=0, le=2**53)]
Levels = Annotated[list[tuple[Count, Count]], Meta(max_length=10)]


class LiveDay(msgspec.Struct):
    """The totals of a contract's trading day. Prices are in ticks, and the turnover is in ticks times lots."""

    volume: Count
    turnover: Count
    open: Count  # the day's first price, in ticks
    high: Count  # the day's highest price, in ticks
    low: Count  # the day's lowest price, in ticks


class LiveSnapshot(msgspec.Struct, omit_defaults=True):
    """One contract's book, and its trades since the previous snapshot. Prices are in ticks, and 0 is unknown."""

    instrument_id: Annotated[str, Meta(max_length=64)]  # the contract, such as SHFE.cu2701
    bids: Levels  # (price, lots), best first
    asks: Levels  # (price, lots), best first
    # (price, lots, 1 if the taker bought or -1 if it sold), since the previous snapshot
    trades: Annotated[list[tuple[Count, Count, Annotated[int, Meta(ge=-1, le=1)]]], Meta(max_length=16)]
    open_interest: Count = 0
    depth: Count = 1  # the levels that the source can show
    filler_lots: Count = 0  # the size of the made-up levels behind them
    pre_settlement: Count = 0  # the previous settlement price, in ticks
    lower_limit: Count = 0  # the day's lower price limit, in ticks
    upper_limit: Count = 0  # the day's upper price limit, in ticks
    tick_units: Count = 0  # the tick in 0.0001 yuan; if it is given, the contract must have it
    earlier: LiveDay | None = None  # the day before these trades, from a source that has not played all of it


class LiveStatus(msgspec.Struct, kw_only=True):
    """The exchange's answer to a source of live prices."""

    trading_day: str | None
    time_ns: int
    log_index: int  # the next request's `after_index`
    skipped: dict[str, str]  # the contracts whose snapshot was not played, with the reason; empty if it is just closed
    holidays: dict[str, list[date]] = {}  # the weekday holidays within a month of today, by exchange, such as SHFE
