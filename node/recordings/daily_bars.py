"""Cleans daily bars as data frames, one product at a time. Years of all months are too many rows to take one by one."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import polars as pl

from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, day_number, moment
from node.exchange.types import MONEY_SCALE
from node.recordings import contracts, settlement_prices
from node.recordings.contracts import Symbol
from node.recordings.day_rows import FILE, FINER, HALVED, NO_INTEREST, NO_PRICE, OWN_MONTH, REPEATS, TURNOVER, clash
from node.recordings.errors import RecordingError
from node.recordings.model import DAILY, Bar, Contract, Day
from node.recordings.odd_bars import PRICES
from node.recordings.options import ReadOptions
from node.recordings.report import Report
from node.recordings.rows import DAY_PRICES
from node.recordings.tables import LINE, Table

_KEY: Final = ("contract", "day")
_ON_A_WEEKEND: Final = "dated on a weekend"
PART_OF_A_DAY: Final = "the shorter bars lack part of a day, so a backtest takes its daily bar from the daily file"
WHOLE_SHARE: Final = 0.99  # of a daily bar's volume; vendors' shorter bars often add up to a little less
_OPTIONAL: Final = ("turnover", "open_interest", *DAY_PRICES)


class DailyBars(NamedTuple):
    """The daily bars of one product, in the order of contract and day.

    `rows` has `contract`, which is an index into `contracts`, `trading_day`, and the fields of `Bar` and `DAY_PRICES`.
    """

    symbol: Symbol  # of any of the contracts, which share their hours
    contracts: Sequence[Contract]
    rows: pl.DataFrame

    def days(self, options: ReadOptions) -> Iterator[tuple[Day, int]]:
        """Yield each row's summary and turnover."""
        calendars = {day: contracts.calendar(self.symbol, day, options) for day in self.rows["trading_day"].unique()}
        for row in self.rows.iter_rows(named=True):
            contract, start_ns, turnover = self.contracts[row.pop("contract")], row.pop("start_ns"), row.pop("turnover")
            day = Day(
                contract=contract,
                calendar=calendars[row["trading_day"]],
                period=DAILY,
                rows=1,
                first_ns=start_ns,
                last_ns=start_ns,
                **row,
            )
            yield day, int(turnover)

    def fuller_than(self, parts: Mapping[tuple[int, str], Day], options: ReadOptions) -> Iterator[tuple[Day, Bar]]:
        """Yield each of `parts` that lacks some of its day's volume, with the bar of that whole day."""
        for day, turnover in self.days(options):
            part = parts.get((day.trading_day, day.contract.instrument_id))
            if part is None or not 0 < part.volume < WHOLE_SHARE * day.volume:
                continue
            if day.low <= part.low and part.high <= day.high:  # or else one is an index or an adjusted series
                interest = day.open_interest or part.open_interest
                yield part, Bar(day.first_ns, day.open, day.high, day.low, day.close, day.volume, turnover, interest)


@dataclass(frozen=True, kw_only=True)
class Context:
    """What the reader has learnt from all files. Contracts are named by their ids with the decade."""

    tables: Sequence[Table]
    options: ReadOptions
    report: Report
    symbols: Mapping[str, Symbol]
    contracts: Mapping[str, Contract]
    spellings: Mapping[str, Collection[str]]  # by `Symbol.instrument_id`
    finer: Collection[tuple[int, str]]  # the trading days and contracts that have ticks or shorter bars
    odd: Collection[tuple[int, str]]  # the files and contracts that have an odd volume


class DailyRows:
    """Collects the rows of the files with daily bars."""

    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}  # of the contracts
        self._chunks: list[pl.DataFrame] = []

    def add(self, file: int, chunk: pl.DataFrame) -> None:
        numbers = {name: self._numbers.setdefault(name, len(self._numbers)) for name in chunk["contract"].unique()}
        stated_day = (pl.col("time_ns") - moment(0, 0)) // (DAY_SECONDS * SECOND_NS)
        self._chunks.append(
            chunk.select(
                pl.col("contract").replace_strict(numbers, return_dtype=pl.Int32),
                pl.col("day").cast(pl.Int32),
                pl.lit(file, pl.Int32).alias(FILE),
                LINE,
                *PRICES,
                "volume",
                *(name for name in _OPTIONAL if name in chunk.columns),
                weekday=((stated_day + 3) % 7).cast(pl.Int8),  # Monday is 0
            )
        )

    def cleaned(self, context: Context) -> Iterator[DailyBars]:
        """Yield the bars of each product, and report the rows that are left out. Raises RecordingError."""
        for product, rows in self._products(context):
            if (bars := product.bars(rows)).rows.height:
                yield bars
        self._chunks = []

    def superseded(self, context: Context) -> list[DailyBars]:
        """Return the bars that `cleaned` is going to leave out because their days have ticks or shorter bars."""
        if not context.finer:
            return []
        unreported = replace(context, report=Report())
        return [bars for product, rows in self._products(unreported) if (bars := product.superseded(rows))]

    def _products(self, context: Context) -> Iterator[tuple[_Product, pl.DataFrame]]:
        if not self._chunks:
            return
        rows = pl.concat(self._chunks, how="diagonal", rechunk=False)
        products: dict[tuple[str, str], list[str]] = {}
        for name in sorted(self._numbers):
            products.setdefault((context.symbols[name].exchange, context.contracts[name].product), []).append(name)
        for names in products.values():
            places = {self._numbers[name]: place for place, name in enumerate(names)}
            own = rows.filter(pl.col("contract").is_in(list(places)))
            own = own.with_columns(pl.col("contract").replace_strict(places, return_dtype=pl.Int32))
            own = own.with_columns(pl.lit(None, pl.Int64).alias(name) for name in _OPTIONAL if name not in own.columns)
            yield _Product(context, names), own


class _Product:
    """Cleans the rows of one product. Their column `contract` is an index into `names`."""

    def __init__(self, context: Context, names: list[str]) -> None:
        self._context, self._names = context, names
        self._symbol = context.symbols[names[0]]
        self._contracts = [context.contracts[name] for name in names]
        places = {name: place for place, name in enumerate(names)}
        self._finer = [(places[name], day_number(day)) for day, name in context.finer if name in places]
        self._odd = _among([(places[name], file) for file, name in context.odd if name in places], ("contract", FILE))

    def bars(self, rows: pl.DataFrame) -> DailyBars:
        if self._finer:
            rows = self._keep(rows, ~_among(self._finer, _KEY), FINER)
        rows = self._keep(rows, pl.all_horizontal(pl.col(PRICES).is_not_null()), NO_PRICE)
        rows = rows.with_columns(odd=self._odd).sort(_KEY, maintain_order=True)
        if rows.select(_pair(_KEY).n_unique()).item() < rows.height:
            rows = self._one_per_day(rows)
        rows = settlement_prices.without_far_prices(rows)
        self._count_repairs(rows, pl.col(settlement_prices.WAS_FAR), settlement_prices.IGNORED)
        return DailyBars(self._symbol, self._contracts, self._in_ticks(self._with_counting(rows)))

    def superseded(self, rows: pl.DataFrame) -> DailyBars | None:
        rows = rows.filter(_among(self._finer, _KEY)).drop_nulls(PRICES)
        if not rows.height:
            return None
        rows = rows.with_columns(odd=self._odd).sort(*_KEY, "volume").filter(_pair(_KEY).is_last_distinct())
        return DailyBars(self._symbol, self._contracts, self._in_ticks(self._with_counting(rows)))

    def _keep(self, rows: pl.DataFrame, wanted: pl.Expr, reason: str) -> pl.DataFrame:
        if not (others := rows.filter(~wanted)).height:
            return rows
        file, line = others.select(FILE, LINE).sort(FILE, LINE).row(0)
        self._context.report.leave_out(reason, others.height, self._context.tables[file].name, line)
        return rows.filter(wanted)

    def _count_repairs(self, rows: pl.DataFrame, is_repaired: pl.Expr, reason: str) -> None:
        if (repaired := rows.filter(is_repaired)).height:
            file, line = repaired.select(FILE, LINE).sort(FILE, LINE).row(0)
            self._context.report.repair(reason, repaired.height, self._context.tables[file].name, line)

    def _one_per_day(self, rows: pl.DataFrame) -> pl.DataFrame:
        tables = self._context.tables
        series = pl.col(FILE).is_in([file for file, table in enumerate(tables) if table.columns.names_main_contracts])
        weekend, saturday = pl.col("weekday") > 4, pl.col("weekday") == 5
        for second, reason in ((series, OWN_MONTH), (weekend, _ON_A_WEEKEND), (saturday, _ON_A_WEEKEND)):
            rows = self._keep(rows, ~second | second.all().over(_KEY), reason)
        differs = pl.any_horizontal(pl.col(PRICES) != pl.col(PRICES).first().over(_KEY))
        if (wrong := rows.filter(differs)).height:
            row = wrong.row(0, named=True)
            first = rows.filter(contract=row["contract"], day=row["day"]).row(0, named=True)
            spellings = self._context.spellings[self._context.symbols[self._names[row["contract"]]].instrument_id]
            problem, table = clash(tables[first[FILE]].name, first[LINE], spellings), tables[row[FILE]]
            raise RecordingError(problem, table.name, row[LINE], table.columns.label("time"))
        rows = rows.with_columns(pl.col(DAY_PRICES).drop_nulls().last().over(_KEY), pl.col("odd").any().over(_KEY))
        return self._keep(rows, _pair(_KEY).is_first_distinct(), REPEATS)

    def _with_counting(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Add `counted`, which is 2 where volume, turnover and open interest count both sides of each trade."""
        twice = pl.lit(self._context.options.counted == "twice")
        if not self._context.options.counted and contracts.counted_twice(self._symbol, 0):
            twice = ~pl.col("odd") & (pl.col("day") < day_number(contracts.SINGLE_COUNTING_DAY))
        rows = rows.with_columns(counted=twice.cast(pl.Int64) + 1)
        for place in rows.filter(counted=2)["contract"].unique(maintain_order=True):
            self._context.report.note(HALVED, self._contracts[place].instrument_id)
        return rows

    def _in_ticks(self, rows: pl.DataFrame) -> pl.DataFrame:
        units = pl.Series([one.tick_units for one in self._contracts]).gather(rows["contract"])
        multiples = pl.Series([one.volume_multiple for one in self._contracts]).gather(rows["contract"])
        files = [file for file, table in enumerate(self._context.tables) if "open_interest" in table.columns.places]
        self._count_repairs(rows, pl.col(FILE).is_in(files) & (pl.col("open_interest").fill_null(-1) < 0), NO_INTEREST)
        rows = rows.with_columns(pl.col(PRICES) // units, pl.col("volume", "open_interest") // pl.col("counted"))
        money, value = pl.col("turnover").fill_null(0), pl.col("counted") * units * multiples / MONEY_SCALE
        in_yuan, in_wan = (money / value).round(), (money * 10_000 / value).round()  # daily files often count in 万元
        low, high, volume = pl.col("low"), pl.col("high"), pl.col("volume").cast(pl.Float64)
        fits_yuan = in_yuan.is_between((low - 1) * volume, (high + 1) * volume)
        fits_wan = in_wan.is_between(low * volume, high * volume)
        self._count_repairs(rows, (money != 0) & ~fits_yuan & ~fits_wan, TURNOVER)
        date = pl.col("day").cast(pl.Date).dt
        return rows.select(
            "contract",
            *PRICES,
            "volume",
            pl.col("open_interest").fill_null(0).clip(0),
            ((pl.col(DAY_PRICES) + units // 2) // units).fill_null(0),
            trading_day=date.year() * 10_000 + date.month().cast(pl.Int32) * 100 + date.day(),
            start_ns=pl.col("day").cast(pl.Int64) * (DAY_SECONDS * SECOND_NS) + moment(0, 0),
            turnover=pl.when(fits_yuan | (money == 0))
            .then(in_yuan)
            .when(fits_wan)
            .then(in_wan)
            .otherwise(pl.col("close") * volume),
        )


def _pair(columns: tuple[str, str]) -> pl.Expr:
    return pl.col(columns[0]).cast(pl.Int64) * 2**32 + pl.col(columns[1])


def _among(pairs: list[tuple[int, int]], columns: tuple[str, str]) -> pl.Expr:
    return _pair(columns).is_in([first * 2**32 + second for first, second in pairs])
