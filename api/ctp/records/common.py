"""Dates, contract names and ids, as CTP writes them."""

from __future__ import annotations

import time
from functools import lru_cache
from typing import Final

from api.ctp.interface.layout import Row

# Programs fail on any other exchange code, so the front hides all other contracts.
EXCHANGES: Final = {
    "SHFE": "上海期货交易所",
    "INE": "上海国际能源交易中心",
    "DCE": "大连商品交易所",
    "CZCE": "郑州商品交易所",
    "CFFEX": "中国金融期货交易所",
    "GFEX": "广州期货交易所",
}
_DIGITS: Final = {exchange: str(place) for place, exchange in enumerate(EXCHANGES)}
DATED_LOTS: Final = ("SHFE", "INE")  # these tell today's lots from older ones
SHANGHAI_S: Final = 8 * 3600
LONG_AGO, FAR_AHEAD = "20000101", "20991231"  # in place of dates that the exchange lacks; programs fail on a blank one


def moment(time_ns: int) -> tuple[str, str]:
    """Return the date and the time of day in Shanghai.

    >>> moment(1_800_000_000 * 10**9)
    ('20270115', '16:00:00')
    """
    return _second(time_ns // 10**9)


@lru_cache(maxsize=64)
def _second(time_s: int) -> tuple[str, str]:
    when = time.gmtime(time_s + SHANGHAI_S)
    return time.strftime("%Y%m%d", when), time.strftime("%H:%M:%S", when)


def compact(day: str | None) -> str:
    """Return a date such as 2027-01-15 as 20270115."""
    return (day or "").replace("-", "")


def is_visible(instrument_id: str) -> bool:
    return instrument_id.partition(".")[0] in EXCHANGES


def names(instrument_id: str) -> Row:
    exchange, _, code = instrument_id.partition(".")
    return {"ExchangeID": exchange, "InstrumentID": code, "ExchangeInstID": code}


def padded(text_id: str) -> str:
    """Return the number of an order as CTP shows it.

    >>> padded("O0000000042")
    '          42'
    """
    return f"{int(text_id[1:]):>12}"


def trade_number(exchange: str, trade_id: str) -> str:
    """Return a TradeID, whose last digit stands for the exchange.

    Each exchange counts its trades from 1, and vn.py drops a trade whose TradeID it has seen on any of them.

    >>> trade_number("DCE", "T0000000042")
    '         422'
    """
    return (trade_id.lstrip("T0") + _DIGITS[exchange]).rjust(12)
