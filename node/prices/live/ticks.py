"""A tick as a source of live prices reports it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date
from typing import Any, Final

import msgspec

from node.exchange.trading_day.calendar import SECOND_NS, Calendar, day_number, moment
from node.recordings.contracts import identify
from node.recordings.model import EVENING_NS, LEVELS_MAX
from node.recordings.night_dates import DAWN_NS
from node.recordings.rows import HUGE

_PRICES: Final = {
    "last": "LastPrice", "turnover": "Turnover", "open": "OpenPrice", "high": "HighestPrice", "low": "LowestPrice",
    "pre_settlement": "PreSettlementPrice", "lower_limit": "LowerLimitPrice", "upper_limit": "UpperLimitPrice",
    "settlement": "SettlementPrice",
}  # fmt: skip
_BOOK: Final = {
    side: [(f"{side}Price{n}", f"{side}Volume{n}") for n in range(1, LEVELS_MAX + 1)] for side in ("Bid", "Ask")
}
_WEEKDAYS: Final = Calendar("", "", [], [], [])


class LiveTick(msgspec.Struct, frozen=True):
    """One contract's state at one time. Prices are in yuan; one that is 0, None, NaN or CTP's largest float is
    missing.

    `volume`, `turnover`, `open`, `high` and `low` cover the trading day so far. `bids` and `asks` are (price, lots),
    best first.
    """

    contract: str  # such as rb2705 or SHFE.rb2705
    time_ns: int  # since 1970
    last: float
    volume: int
    bids: Sequence[tuple[float, int]]
    asks: Sequence[tuple[float, int]]
    turnover: float = 0
    open_interest: int = 0
    open: float = 0
    high: float = 0
    low: float = 0
    pre_settlement: float = 0
    lower_limit: float = 0
    upper_limit: float = 0
    settlement: float = 0

    def __post_init__(self) -> None:
        msgspec.structs.force_setattr(self, "time_ns", int(self.time_ns))
        for name in (*_PRICES, "open_interest"):
            if getattr(self, name) is None:
                msgspec.structs.force_setattr(self, name, 0)

    @classmethod
    def from_ctp(cls, fields: Mapping[str, Any]) -> LiveTick:
        """Convert the fields of a `CThostFtdcDepthMarketDataField`, as numbers or as text. Raises ValueError."""
        bids, asks = (
            [(_number(fields.get(price)), lots) for price, size in levels if (lots := _lots(fields.get(size)))]
            for levels in _BOOK.values()
        )
        prices = {name: _number(fields.get(title)) for name, title in _PRICES.items()}
        if prices["settlement"] and _is_provisional(fields):
            prices["settlement"] = 0.0
        volume, open_interest = _lots(fields.get("Volume")), _lots(fields.get("OpenInterest"))
        code, time_ns = fields["InstrumentID"], _time_ns(fields)
        return cls(code, time_ns, volume=volume, bids=bids, asks=asks, open_interest=open_interest, **prices)


def _is_provisional(fields: Mapping[str, Any]) -> bool:
    """Return True for a row before the close that has no closing price. CZCE's can have the night's average as their
    settlement price.
    """
    is_before_close = not "15:00:00" <= fields["UpdateTime"] < "18:00:00"
    return is_before_close and "ClosePrice" in fields and not 0 < _number(fields["ClosePrice"]) < HUGE


def _number(value: Any) -> float:
    try:
        return float(value)
    except TypeError, ValueError:  # such as N/A
        return 0.0


def _lots(value: Any) -> int:
    if type(value) is int:  # as CTP sends it; this is called for every level of every tick
        return value if 0 < value < 2**53 else 0
    return round(number) if 0 < (number := _number(value)) < 2**53 else 0


def _time_ns(fields: Mapping[str, Any]) -> int:
    """Date a tick by the rules of `node.recordings.times`. At night DCE's ActionDay is the trading day, and CZCE's
    TradingDay is the calendar day.
    """
    hour, minute, second = map(int, fields["UpdateTime"].split(":"))
    clock_ns = (hour * 3_600 + minute * 60 + second) * SECOND_NS + _lots(fields.get("UpdateMillisec")) * 10**6
    action_day, stated = fields.get("ActionDay"), fields.get("TradingDay")
    day = date.fromisoformat(action_day or stated or "")
    number = day_number(day.year * 10_000 + day.month * 100 + day.day)
    if not DAWN_NS <= clock_ns < EVENING_NS and (not action_day or action_day == stated):
        symbol = identify(fields["InstrumentID"])
        exchange = symbol.exchange if symbol else ""
        if exchange == "DCE" or not (action_day or exchange == "CZCE"):
            number = _WEEKDAYS.night_before(number) + (clock_ns < DAWN_NS)
    return moment(number, 0) + clock_ns
