"""Hides which recording is played, for a graded round (`--blind`).

The data is changed before it is packed, so the real names, dates and price levels never reach a node, and no view of
the exchange can show them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import count
from typing import Final

from msgspec.structs import replace

from node.exchange.commands import ListInstrument
from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, day_number, day_of
from node.recordings.model import Bar, Day, Snapshot

NAME: Final = "hidden recording"
FIRST_MONDAY: Final = day_number(2050_01_03)
LIMIT_PERCENT_MIN: Final = 2  # commodities and indexes have wider price limits, even from the previous close


class Disguise:
    """Renames a recording's contracts, and moves its dates by whole weeks and its prices by whole ticks.

    Each product's first price is rounded up to 1, 2 or 5 times a power of ten ticks, and its months keep their
    differences. Price limits are left out, because they are a known share of the real price, and so is the open
    interest, which identifies the day.
    The same files always get the same disguise, so that `up --play` can continue their exchange.
    """

    def __init__(self, days: Sequence[Day], *, listed: Collection[str] = (), after_day: int = 0) -> None:
        """Choose names that are not `listed`, and dates later than the week of `after_day` (YYYYMMDD)."""
        weeks_ahead = max(0, (day_number(after_day) - FIRST_MONDAY) // 7 + 2) if after_day else 0
        self._days = 7 * (weeks_ahead - (day_number(days[0].trading_day) - FIRST_MONDAY) // 7)
        self._ns = self._days * DAY_SECONDS * SECOND_NS
        self._names: dict[str, str] = {}
        self._shifts: dict[str, int] = {}
        products: dict[tuple[str, str], dict[str, Day]] = {}
        self._prices_before: dict[tuple[str, int], int] = {}
        closes: dict[str, int] = {}
        for day in days:
            name = day.contract.instrument_id
            self._prices_before[name, day.trading_day] = day.pre_settlement or closes.get(name) or day.open
            closes[name] = day.close
            products.setdefault((name.partition(".")[0], day.contract.product), {}).setdefault(name, day)
        used = {_product_of(name) for name in listed}
        codes = (code for code in map(_code, count()) if code not in used)
        for ((exchange, _), months), code in zip(products.items(), codes, strict=False):
            price = next((price for day in months.values() if (price := day.pre_settlement or day.open)), 0)
            shift = round_up(price) - price
            for month, name in enumerate(sorted(months), 1):
                self._names[name], self._shifts[name] = f"{exchange}.{code}{month}", shift

    def _mover(self, day: Day) -> Callable[[int], int]:
        shift = self._shifts[day.contract.instrument_id]
        return lambda price: price and price + shift  # 0 means that the price is not known

    def recording(
        self, days: Sequence[Day], snapshots: Callable[[Day], list[Snapshot]]
    ) -> tuple[list[Day], Callable[[Day], list[Snapshot]]]:
        """Return the disguised days, and a function that reads the disguised snapshots of one of them."""
        disguised = [self.day(day) for day in days]
        real = {(one.contract, one.trading_day): day for one, day in zip(disguised, days, strict=True)}

        def read(one: Day) -> list[Snapshot]:
            day = real[one.contract, one.trading_day]
            return self.snapshots(day, snapshots(day))

        return disguised, read

    def day(self, day: Day) -> Day:
        """Disguise a day's summary. It keeps its product until `terms`, because that decides margins and fees."""
        move = self._mover(day)
        prices = "pre_settlement", "settlement", "open", "high", "low", "close"
        return replace(
            day,
            contract=replace(day.contract, instrument_id=self._names[day.contract.instrument_id]),
            trading_day=day_of(day_number(day.trading_day) + self._days),
            first_ns=day.first_ns + self._ns,
            last_ns=day.last_ns + self._ns,
            upper_limit=0,
            lower_limit=0,
            open_interest=0,
            **{name: move(getattr(day, name)) for name in prices},
        )

    def snapshots(self, day: Day, rows: Sequence[Snapshot]) -> list[Snapshot]:
        """Disguise the snapshots of `day`, which is a day as the files have it."""
        move, shift = self._mover(day), self._shifts[day.contract.instrument_id]
        before = self._prices_before.get((day.contract.instrument_id, day.trading_day), 0)  # 0 for imported history
        return [
            Snapshot(
                row.time_ns + self._ns,
                [(price + shift, lots) for price, lots in row.bids],
                [(price + shift, lots) for price, lots in row.asks],
                [(price + shift, lots, direction) for price, lots, direction in row.trades],
                0,
                row.auction,
                move(row.last),
                move(row.high),
                move(row.low),
                row.volume,
                row.turnover and row.turnover + shift * row.volume,
            )
            for row in (_locked(day, before, rows) if before and (day.period or not day.quoted) else rows)
        ]

    def bars(self, day: Day, bars: Sequence[Bar]) -> list[Bar]:
        """Disguise the bars of `day`, which is a day as the files have it."""
        shift = self._shifts[day.contract.instrument_id]
        return [
            Bar(
                bar.start_ns + self._ns,
                bar.open + shift,
                bar.high + shift,
                bar.low + shift,
                bar.close + shift,
                bar.volume,
                bar.turnover and bar.turnover + shift * bar.volume,
            )
            for bar in bars
        ]

    @staticmethod
    def terms(terms: ListInstrument) -> ListInstrument:
        """Remove the real product and its name from the terms of a renamed contract."""
        return replace(terms, name=terms.instrument_id.partition(".")[2], product=_product_of(terms.instrument_id))


def _locked(day: Day, before: int, rows: Sequence[Snapshot]) -> Iterator[Snapshot]:
    """Yield the snapshots, without the offers of a made-up book at the upper limit and its bids at the lower one.

    If the files name no limits, any high or low of the day may be one, once it is far enough from the price `before`
    the day. Deciding by what happens later would give that away.
    """
    for row in rows:
        far = abs(row.last - before) * 100 >= LIMIT_PERCENT_MIN * before
        up = row.last == (day.upper_limit or (far and row.last > before and row.high))
        down = row.last == (day.lower_limit or (far and row.last < before and row.low))
        yield replace(row, bids=[] if down else row.bids, asks=[] if up else row.asks)


def round_up(price: int) -> int:
    """Round a price up to 1, 2 or 5 times a power of ten.

    >>> round_up(2_000), round_up(2_001), round_up(7_400)
    (2000, 5000, 10000)
    """
    unit: int = 10 ** (len(str(price)) - 1)
    return next(step * unit for step in (0, 1, 2, 5, 10) if step * unit >= price)


def _code(number: int) -> str:
    """Return a product code that no exchange uses.

    >>> _code(0), _code(27)
    ('xa', 'xbb')
    """
    rest, letter = divmod(number, 26)
    return (_code(rest) if rest else "x") + chr(ord("a") + letter)


def _product_of(instrument_id: str) -> str:
    return instrument_id.partition(".")[2].rstrip("0123456789")
