"""A product that a strategy trades through its main contract, and the joined history of its main contracts."""

from __future__ import annotations

from bisect import bisect_left
from datetime import date, datetime, time
from itertools import pairwise
from typing import Final

from qaexchange.strategy.host import Host, Roll, Watch
from qaexchange.strategy.records import SECOND_NS, SHANGHAI, Bar, Contract
from qaexchange.strategy.roll_prices import RollPrices, read_prices

ADJUSTMENTS: Final = ("difference", "ratio", "raw")


def product_key(contract: Contract) -> str:
    return f"{contract.instrument_id.partition('.')[0]}.{contract.product}"


def evening_ns(day: date) -> int:
    """Return the time that parts a trading day's bars from those of the next one."""
    return int(datetime.combine(day, time(18), SHANGHAI).timestamp()) * SECOND_NS


class Product:
    """`rolls` lists the main contracts so far, and `main` is the last of them."""

    def __init__(self, host: Host, key: str, rolls: list[Roll], main: Watch) -> None:
        self._host, self.key, self.rolls, self.main = host, key, rolls, main
        self.code = ""  # as the strategy's `instruments` name it
        self.former: list[Watch] = []  # earlier main contracts that may still hold lots
        self.traded = False  # until then, a roll leaves the account's positions alone
        self.showed_gap = False  # a series' history without `adjust` has spanned a roll
        self.known_prices: dict[tuple[str, Roll], RollPrices] = {}  # a live run reads them before it rolls
        self._past: dict[tuple[str, str], tuple[int, list[Bar]]] = {}  # the bars asked for, and those before the roll

    def roll(self, rolls: list[Roll], main: Watch) -> None:
        self.rolls, self.main = rolls, main
        self._past.clear()

    def prices_at(self, place: int) -> tuple[float, float]:
        """Return the prices of the old and the new contract at a roll."""
        _, old = self.rolls[place - 1]
        roll = self.rolls[place]
        prices = self.known_prices.get((old, roll)) or read_prices(self._host, old, roll)
        return prices.old, prices.new

    def unpriced(self, rolls: list[Roll]) -> list[tuple[str, Roll]]:
        """Return the rolls whose prices are needed to follow `rolls` and are not known, each with its old month."""
        months = {
            watch.contract.instrument_id for watch in (self.main, *self.former) if watch is self.main or watch.carry
        }
        needed = []
        for (_, old), roll in reversed(list(pairwise(rolls))):
            if months:
                needed.append((old, roll))
            months.discard(old)
        return [key for key in needed if key not in self.known_prices]

    def forget_provisional_prices(self) -> None:
        self.known_prices = {key: prices for key, prices in self.known_prices.items() if prices.is_final}

    def gap_since(self, month: str) -> float:
        """Return the sum of the price gaps at the rolls since a month was last the main contract."""
        gap = 0.0
        for place in range(len(self.rolls) - 1, 0, -1):
            before, after = self.prices_at(place)
            gap += after - before
            if self.rolls[place - 1][1] == month:
                break
        return gap

    def history(self, count: int, period: str, adjust: str) -> list[Bar]:
        """Return the bars of each day's main contract, with the earlier ones adjusted to today's."""
        roll_ns, name = self.rolls[-1]
        bars = self._host.bars(name, period, count)
        if bars and bars[0].start_ns < roll_ns:
            bars = [bar for bar in bars if bar.start_ns >= roll_ns]
        if missing := count - len(bars):
            if self._past.get((period, adjust), (0,))[0] < missing:
                self._past[period, adjust] = missing, self._before_roll(missing, period, adjust)
            return self._past[period, adjust][1][-missing:] + bars
        return bars

    def note_gaps(self, bars: list[Bar]) -> None:
        """Remember if a roll lies between unadjusted bars that the strategy gets."""
        if not self.showed_gap and bars and bars[0].start_ns < self.rolls[-1][0]:
            roll_ns, _ = self.rolls[bisect_left(self.rolls, (bars[0].start_ns + 1,))]
            self.showed_gap = roll_ns <= bars[-1].start_ns

    def _before_roll(self, count: int, period: str, adjust: str) -> list[Bar]:
        bars: list[Bar] = []
        shift, factor = 0.0, 1.0
        for place in range(len(self.rolls) - 1, 0, -1):
            if len(bars) >= count:
                break
            old, new = self.prices_at(place)
            if adjust == "difference":
                shift += new - old
            elif adjust == "ratio":
                factor *= new / old
            start_ns, name = self.rolls[place - 1]
            earlier = self._host.bars_before(name, period, count - len(bars), self.rolls[place][0])
            bars[:0] = (self._adjusted(bar, shift, factor) for bar in earlier if bar.start_ns >= start_ns)
        return bars

    def _adjusted(self, bar: Bar, shift: float, factor: float) -> Bar:
        first, high, low, close = (round(one * factor + shift, 6) for one in (bar.open, bar.high, bar.low, bar.close))
        turnover = bar.turnover and bar.turnover * factor + shift * bar.volume * self.main.contract.volume_multiple
        return Bar(bar.instrument_id, bar.start_ns, first, high, low, close, bar.volume, turnover, bar.open_interest)
