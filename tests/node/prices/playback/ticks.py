"""Writes small CTP tick files for the tests of playbacks."""

from __future__ import annotations

import random
from datetime import datetime, timedelta
from pathlib import Path

HEADER = (
    "TradingDay,InstrumentID,LastPrice,PreSettlementPrice,OpenPrice,HighestPrice,LowestPrice,Volume,Turnover,"
    "OpenInterest,SettlementPrice,UpperLimitPrice,LowerLimitPrice,UpdateTime,UpdateMillisec,BidPrice1,BidVolume1,"
    "AskPrice1,AskVolume1,ActionDay"
)
RUBBER = "SHFE.ru2105"
TICK, MULTIPLIER = 5, 10


def day_rows(
    day: str, night: str, previous: int, settlement: int, *, code: str = "ru2105", count: int = 40
) -> list[str]:
    """Return one trading day: the auction, `count` snapshots at the start of the night, and as many before the close.

    The limits are 875 below and 880 above the previous settlement price, which no round rate gives.
    """
    rng = random.Random(f"{day}{code}")
    opening, closing = (datetime.strptime(text, "%Y%m%d %H:%M") for text in (f"{night} 21:00", f"{day} 15:00"))
    half = timedelta(milliseconds=500)
    times = [opening - timedelta(minutes=1) + half]
    times += [opening + half * (n + 1) for n in range(count)] + [closing - half * (count - n) for n in range(count)]
    bid, volume, turnover, prices, rows = previous, 0, 0, [], []
    for place, time in enumerate(times):
        lots = rng.randint(1, 12)
        prices.append(bid + rng.choice((0, TICK)))
        volume, turnover = volume + lots, turnover + lots * prices[-1] * MULTIPLIER
        bid += rng.choice((-TICK, 0, 0, 0, TICK)) if place else 0
        fields = (
            day, code, prices[-1], previous, prices[0], max(prices), min(prices), volume, turnover, 1_000 + place,
            settlement if time == times[-1] else "", previous + 880, previous - 875, f"{time:%H:%M:%S}",
            time.microsecond // 1_000, bid, rng.randint(5, 20), bid + TICK, rng.randint(5, 20), f"{time:%Y%m%d}",
        )  # fmt: skip
        rows.append(",".join(map(str, fields)))
    return rows


def write(path: Path, *days: list[str]) -> Path:
    path.write_text("\n".join([HEADER, *(row for day in days for row in day)]) + "\n")
    return path


def one_day(directory: Path, count: int = 40) -> Path:
    """Write Wednesday 2021-03-10 with its night. It settles at 14,015."""
    return write(directory / "rubber.csv", day_rows("20210310", "20210309", 14_000, 14_015, count=count))
