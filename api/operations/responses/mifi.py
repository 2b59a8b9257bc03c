"""Converts candlestick bars to MIFI, the market data format of the QUANTAXIS trading framework."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

import trio

from api.base.schemas.trading import PERIODS, day_number
from api.operations.responses.objects import day
from api.operations.responses.qifi import local_time
from qaexchange.bodies.mifi import Mifi, MifiBar

BARS_AT_ONCE: Final = 500  # bars rendered before yielding to other tasks


async def document(instrument_id: str, period: str, rows: Sequence[Mapping[str, Any]]) -> Mifi:
    """Convert candlestick bars from the history table `klines` to MIFI, the market data format of QUANTAXIS."""
    exchange, _, code = instrument_id.partition(".")
    daily = period == "1d"
    kind = "day" if daily else period.replace("m", "min")
    history: dict[str, MifiBar] = {}
    bar = MifiBar(code, kind)
    for count, row in enumerate(rows, 1):
        start = local_time(row["timestamp"]).partition(".")[0]
        date, _, time = start.partition(" ")
        trading_day = day(day_number(row["trading_day"])) or date
        bar = history[trading_day if daily else start] = MifiBar(
            code,
            kind,
            trading_day if daily else date,
            start,
            f"{trading_day} {time}",
            row["open"],
            row["high"],
            row["low"],
            row["close"],
            row["volume"],
            row["open_interest"] or 0,  # imported bars may lack these two
            row["turnover"] or Decimal(0),
        )
        if not count % BARS_AT_ONCE:
            await trio.lowlevel.checkpoint()
    return Mifi(instrument_id, Decimal(PERIODS[period]) / 60, exchange, history, {}, "", bar, False)
