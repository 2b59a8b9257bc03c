"""The prices of the two months at a roll. Their gap shifts the stops, and adjusts the history."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from qaexchange.strategy.host import Host, Roll
from qaexchange.strategy.records import Bar, DayPrices


class RollPrices(NamedTuple):
    old: float
    new: float
    is_final: bool = False  # otherwise the new month's first trade may change them


@dataclass
class LiveHistory:
    """The part of a host that prices a roll. `klines` takes the arguments of the client's method."""

    klines: Callable[..., list[Bar]]
    day_prices: Callable[[str], DayPrices]

    def bars(self, instrument_id: str, period: str, count: int, start_ns: int) -> list[Bar]:
        return self.klines(instrument_id, period=period, start_ns=start_ns, limit=count)

    def bars_before(self, instrument_id: str, period: str, count: int, end_ns: int) -> list[Bar]:
        return self.klines(instrument_id, period=period, end_ns=end_ns - 1, limit=count)


def read_prices(host: Host | LiveHistory, old: str, roll: Roll) -> RollPrices:
    """Return the closes of the old and the new contract before a roll. Data with only the main contracts has no
    close of the new one on that day, so its first price counts. A series has the same id on both sides.
    """
    roll_ns, new = roll
    before, after = (host.bars_before(name, "1d", 1, roll_ns) for name in (old, new))
    if not before:
        return RollPrices(1, 1)
    price: float | None
    is_final = True
    if after and old != new and after[0].start_ns >= before[0].start_ns:
        price = after[0].close
    elif first := host.bars(new, "1d", 1, roll_ns):
        price = first[0].open
    else:
        today = host.day_prices(new)
        price = today.open or today.pre_close or (after[0].close if after else None)
        is_final = False
    return RollPrices(before[0].close, price, is_final) if price else RollPrices(1, 1)
