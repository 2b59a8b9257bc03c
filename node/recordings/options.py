"""Options with which a user supplies what a market data file does not say, such as its contract or time zone."""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal
from typing import Literal

Stamp = Literal["begin", "end"]


@dataclass(frozen=True, kw_only=True)
class ReadOptions:
    """Options for reading files of ticks and bars. Each field corresponds to the command-line option of the same
    name.
    """

    instrument: str = ""  # the contract to read, or the contract of a file that names none
    day: int = 0  # the trading day (YYYYMMDD) to read, or the trading day of a file without dates
    columns: str = ""  # the fields of all columns in order, or TITLE=FIELD pairs; separated by commas
    zone: str = ""  # the time zone of times without an offset; default: Shanghai
    shift: Decimal = Decimal(0)  # seconds to add to every time
    date_format: str = ""  # for `strptime`
    night_date: Literal["calendar", "trading"] | None = None  # what the date of a night session's row means
    stamped: Stamp | None = None  # whether a bar's time is its beginning or its end
    period: int = 0  # the length of the bars in seconds
    volume: Literal["total", "new"] | None = None  # whether a tick's volume counts from the start of the day
    counted: Literal["once", "twice"] | None = None  # twice: volume and open interest count buyer and seller
    tick: Decimal | None = None
    multiplier: int = 0
    lot: Decimal = Decimal(1)  # the size in the file that equals one lot
    sessions: str = ""  # a calendar of the product table, or "none" for trading around the clock
    decimal_mark: Literal[".", ","] | None = None
    round: bool = False  # round prices to the tick size, as an index or an adjusted series needs
