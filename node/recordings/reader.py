"""Opens files of ticks and bars as one recording: a list of trading days, each of one contract."""

from __future__ import annotations

import gc
import sys
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from decimal import Decimal
from functools import cached_property
from itertools import chain, groupby, islice
from math import gcd
from operator import itemgetter
from pathlib import Path
from typing import Any, Final, Self

import msgspec
import polars as pl

from node.exchange.trading_day.calendar import day_number, day_of
from node.exchange.types import MONEY_SCALE
from node.recordings import bar_days, bar_paths, contracts, daily_bars, files, odd_bars, settlement_prices, tick_days
from node.recordings.bar_days import BarDay, Stamping
from node.recordings.contracts import Symbol
from node.recordings.daily_bars import DailyBars, DailyRows
from node.recordings.day_rows import FILE, FINER, HALVED, OUTSIDE, OWN_MONTH, DayRows
from node.recordings.errors import RecordingError, quoted
from node.recordings.model import DAILY, Bar, Contract, Day, Snapshot, period_name
from node.recordings.odd_bars import OddBars
from node.recordings.options import ReadOptions
from node.recordings.report import FileSummary, Report
from node.recordings.rows import TRADED_PRICES, VOLUMES, RowReader
from node.recordings.series import IN_SERIES, SeriesDays
from node.recordings.spool import Piece, Spool
from node.recordings.tables import LINE, ArrowTable, Table, TextTable
from node.recordings.tick_sizes import TickSizes, change_days
from node.recordings.tick_snapshots import Ticks

SAMPLE_DAYS: Final = 50  # days of a file that show how its bars are stamped
BATCH_ROWS: Final = 20_000  # shorter days are summarized together, up to this many rows
BATCH_DAYS: Final = 500
IGNORED_SHOWN: Final = 100  # titles of one file
DAY_ROWS_MAX: Final = 5_000_000  # of one contract
OUTSIDE_SHARE_MAX: Final = 0.5  # if more of the rows are outside trading hours, the times are probably in another zone
OUTSIDE_ROWS_MIN: Final = 100  # a file with fewer rows may well consist of a few stale quotes
TWO_MONTHS: Final = "the series changes to this month within a trading day, so the month gets that whole day"

Progress = Callable[[str, int, int], None]  # the current step, the work done, and the total work
Key = tuple[int, str]  # trading day, instrument id
Samples = dict[tuple[str, int], list[tuple[int, int]]]  # contract and day since 1970 -> the bars' times and volumes
_BARS: Final = msgspec.msgpack.Decoder(tuple[list[Bar], dict[int, int]])
_NO_ROWS: Final = pl.DataFrame()


def open_recording(
    paths: Iterable[Path | str | files.Source],
    options: ReadOptions | None = None,
    progress: Progress | None = None,
    *,
    split_series: bool = False,
) -> Recording:
    """Read ticks or bars from files, directories and zip files. Blocks. Close the returned Recording, or use it in a
    `with` statement. With `split_series`, a continuous series that names each row's month is read as those months.

    Raises RecordingError if a file cannot be used, or if an option is needed to interpret it.
    """
    recording = Recording(options or ReadOptions(), split_series=split_series)
    try:
        recording.load(files.find(paths), progress or (lambda *_: None))
    except BaseException:
        recording.close()
        raise
    return recording


@contextmanager
def without_gc() -> Iterator[None]:
    """Pause the garbage collector, which would scan new snapshots again and again. They hold no cycles."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


class Recording:
    """The market data read from a set of files. Rows of the same contract and trading day are merged, even if they come
    from different files.
    """

    def __init__(self, options: ReadOptions, *, split_series: bool = False) -> None:
        self.intraday_days: list[Day] = []  # those of `days` that have ticks, or bars shorter than a day
        self.daily_bars: list[DailyBars] = []  # the others, by product
        self.whole_days: dict[Key, Bar] = {}  # a daily file's bars of the days that intraday bars cover only in part
        self.report = Report()
        self.series = SeriesDays()  # with `split_series`
        self.negative_days = defaultdict[str, set[int]](set)  # of the bars that were left out for that, by contract
        self._options = options
        self._split_series = split_series
        self._spool = Spool()
        self._tables: list[Table] = []
        self._stampings: dict[int, Stamping] = {}  # for the files of bars, by their index in `_tables`
        self._pieces: dict[Key, list[tuple[int, Piece, int]]] = defaultdict(list)  # file, place, number of rows
        self._ticks: dict[Key, tuple[Ticks, Piece]] = {}  # the days of ticks, with their cleaned rows
        self._bars: dict[Key, Piece] = {}  # the days of intraday bars, likewise
        self._latest_days: dict[str, Day] = {}  # of intraday bars, by instrument id
        self._options_error: RecordingError | None = None  # for a file of options, in case no other file has rows
        self._daily_rows = DailyRows()
        self._turnovers: dict[Key, int] = {}  # of the daily bars in `days`
        self._odd_bars: list[OddBars] = []
        self._spellings: dict[str, set[str]] = defaultdict(set)  # instrument id -> its codes in the files
        # Until the days are summarized, every id has its decade (`contracts.with_decade`).
        self._symbols: dict[str, Symbol] = {}
        self._contracts: dict[str, Contract] = {}
        self._halved: set[str] = set()
        self._tick_sizes: dict[str, TickSizes] = {}
        # (file, contract) pairs with an odd volume, which therefore cannot count both sides of a trade
        self._odd: set[tuple[int, str]] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._spool.close()

    @cached_property
    def days(self) -> list[Day]:
        """The summaries of all days, sorted by trading day and instrument id."""
        days = list(self.intraday_days)
        with without_gc():
            for day, turnover in chain.from_iterable(bars.days(self._options) for bars in self.daily_bars):
                days.append(day)
                if turnover:
                    self._turnovers[day.trading_day, day.contract.instrument_id] = turnover
            return sorted(days, key=lambda day: (day.trading_day, day.contract.instrument_id))

    def snapshots(self, day: Day) -> list[Snapshot]:
        """Return the market snapshots of one contract and trading day. If the files contain only bars, the snapshots
        are synthesized from them.
        """
        key = day.trading_day, day.contract.instrument_id
        if not day.period:
            ticks, piece = self._ticks[key]
            with without_gc():
                return ticks.snapshots(self._spool.read(piece))
        bars, ends = self.recorded_bars(day)
        return bar_paths.snapshots_of(bars, day.period, _trading(day), self._open_interest_before(day), ends)

    def recorded_bars(self, day: Day) -> tuple[list[Bar], dict[int, int]]:
        """Return the bars of a day that has bars. If they are counted in trading time, also map each start to its
        end.
        """
        key = day.trading_day, day.contract.instrument_id
        if day.period != DAILY:
            return self._spool.read_value(self._bars[key], _BARS)
        turnover = self._turnovers.get(key, 0)
        return [Bar(day.first_ns, day.open, day.high, day.low, day.close, day.volume, turnover, day.open_interest)], {}

    def merged_snapshots(self, day: Day, period: int) -> list[Snapshot]:
        """Return the snapshots that the day would have if the files held bars of `period` seconds."""
        return bar_paths.snapshots_of(self.bars(day, period), period, _trading(day), self._open_interest_before(day))

    def _open_interest_before(self, day: Day) -> int:
        place = bisect_left(self.days, day.trading_day, key=lambda one: one.trading_day)
        earlier = (self.days[index] for index in reversed(range(place)))
        return next((one.open_interest for one in earlier if one.contract == day.contract), 0)

    def bars(self, day: Day, period: int = 60) -> list[Bar]:
        """Return one contract's bars of `period` seconds for a trading day, omitting those without volume. Raises
        RecordingError if the files contain bars that cannot be merged to that length.
        """
        if not day.period:
            return bar_paths.bars_of(self.snapshots(day), period, day.trading_day)
        if period % day.period:
            lengths = f"{period_name(day.period)} bars cannot be merged into {period_name(period)} bars"
            raise RecordingError(f"{day.contract.instrument_id}: {lengths}")
        return bar_paths.merged(self.recorded_bars(day)[0], period, day.trading_day)

    def load(self, sources: list[files.Source], progress: Progress) -> None:
        """Read the market data files and summarize each contract's trading days. Raises RecordingError."""
        total, done = sum(source.size for source in sources), 0
        for source in sources:
            try:
                self._read(source, lambda at, done=done: progress("Reading", done + at, total))  # type: ignore[misc]
            except files.READ_ERRORS as error:
                raise files.unreadable(source.name, error) from None
            done += source.size
        odd_bars.check(self._odd_bars)
        self._name_contracts()
        self._finish_series()
        context = daily_bars.Context(
            tables=self._tables,
            options=self._options,
            report=self.report,
            symbols=self._symbols,
            contracts=self._contracts,
            spellings=self._spellings,
            finer=self._pieces,
            odd=self._odd,
        )
        superseded = self._daily_rows.superseded(context)
        self.daily_bars = list(self._daily_rows.cleaned(context))
        done, total = 0, len(self._pieces)
        for keys in self._batches():
            self._summarize(keys)
            done += len(keys)
            progress("Checking", done, total)
        self._find_whole_days(superseded)
        self._check_result(sources)

    def _find_whole_days(self, superseded: list[DailyBars]) -> None:
        parts = {(day.trading_day, day.contract.instrument_id): day for day in self.intraday_days if day.period}
        for bars in superseded:
            for part, bar in bars.fuller_than(parts, self._options):
                self.whole_days[part.trading_day, part.contract.instrument_id] = bar
                self.report.note(daily_bars.PART_OF_A_DAY, part.contract.instrument_id)

    def _name_contracts(self) -> None:
        """Give each contract its exchange's id. If several decades share one, the earlier contracts keep the decade."""
        newest = {self._symbols[name].instrument_id: name for name in sorted(self._tick_sizes)}
        for name, sizes in self._tick_sizes.items():
            self._contracts[name] = contract = sizes.contract
            if newest[contract.instrument_id] != name:
                self._contracts[name] = msgspec.structs.replace(contract, instrument_id=name)
                self.report.note("the code has four digits, because a later contract has the same three", name)

    def _finish_series(self) -> None:
        """Give each day of a series to one month, and name the months as the recording does."""
        for day, month, main in self.series.finish():
            if pieces := self._pieces.pop((day, month), None):
                self._pieces[day, main] += pieces
                self.report.note(TWO_MONTHS, self._contracts[main].instrument_id)
        for months in self.series.months.values():
            months.update({day: self._contracts[name].instrument_id for day, name in months.items()})

    def _batches(self) -> Iterator[list[Key]]:
        """Yield the days in order: long ones alone, and short ones together."""
        keys: list[Key] = []
        total = 0
        for key in sorted(self._pieces, key=lambda key: (key[0], self._contracts[key[1]].instrument_id)):
            count = sum(count for _, _, count in self._pieces[key])
            if keys and (total + count > BATCH_ROWS or len(keys) == BATCH_DAYS):
                yield keys
                keys, total = [], 0
            keys.append(key)
            total += count
        yield keys

    def _summarize(self, keys: list[Key]) -> None:
        """Add the summaries of some days to `days`, and their findings to the report, day by day."""
        sources = [self._rows(key, Report()) for key in keys]
        cleaned = iter(tick_days.clean([source for source in sources if not source.day.period]))
        for source in sources:
            key = source.day.trading_day, source.day.contract.instrument_id
            if source.day.period:
                if day := (bars := BarDay(source, self._stampings)).summary():
                    self._bars[key] = self._spool.add_value((bars.bars, bars.ends))
                    self.intraday_days.append(self._without_far_settlement(day, source))
            elif found := next(cleaned):
                ticks, rows = found
                self._ticks[key] = ticks, self._spool.add(rows)
                self.intraday_days.append(ticks.day)
            self.report.add(source.report)

    def _without_far_settlement(self, day: Day, source: DayRows) -> Day:
        earlier = self._latest_days.get(day.contract.instrument_id)
        self._latest_days[day.contract.instrument_id] = day
        if earlier is None or not settlement_prices.has_far_pre_settlement(day, earlier):
            return day
        row = source.records[0]
        source.report.repair(settlement_prices.IGNORED, len(source.records), self._tables[row[FILE]].name, row[LINE])
        return msgspec.structs.replace(day, pre_settlement=0)

    def _read(self, source: files.Source, progress: Callable[[int], None]) -> None:
        index, options = len(self._tables), self._options
        with files.opened(source) as file:
            table = (
                ArrowTable(source.name, file, options)
                if file.encoding in ("parquet", "feather")
                else TextTable(source.name, file, options, self.report)
            )
            self._tables.append(table)
            reader, start = (
                RowReader(table, source.stem, options, self.report, split_series=self._split_series),
                file.stored.tell() if source.member else 0,
            )
            has_bars, duration = table.columns.has_bars, 0
            samples: Samples = {}
            waiting: list[Piece] = []  # chunks of bars, until their length is known
            if has_bars:
                self._odd_bars.append(OddBars(table, self.report))
            self._note_ignored_columns(table)
            for chunk in reader.chunks():
                chunk = self._with_decades(chunk, reader.symbols)
                chunk = self._rounded(chunk, table) if options.round else chunk
                chunk = self._repaired(chunk) if has_bars else chunk
                self._examine(index, chunk)
                if self._split_series:
                    self.series.add(chunk)
                chunk = chunk.drop(IN_SERIES)
                if not has_bars:
                    self._add(index, chunk)
                elif chunk.height:
                    duration = int(chunk["duration"][0] or 0) if "duration" in chunk.columns else 0
                    _add_samples(samples, chunk)
                    waiting.append(self._spool.add(chunk))
                progress(min(max(file.stored.tell() - start, 0), source.size))
        for name, spellings in reader.spellings.items():
            self._spellings[name] |= spellings
        for name, days in reader.negative_days.items():
            self.negative_days[name] |= days
        if reader.unknown and not options.instrument:
            self._note_unknown(table, reader.unknown, any_known=bool(reader.symbols))
        layout = "ticks" if {"bid1", "ask1"} & set(table.columns.places) else "trades"
        if has_bars:
            layout = self._describe_bars(index, samples, duration) if samples else "bars"
        for piece in waiting:
            self._add(index, self._spool.read(piece))
        form = "Excel" if source.sheet else table.format
        self.report.files.append(
            FileSummary(source.name, f"{table.columns.origin} {layout}".strip(), form, reader.count)
        )

    def _note_ignored_columns(self, table: Table) -> None:
        if titles := table.columns.ignored:
            names = ", ".join(map(quoted, titles[:IGNORED_SHOWN]))
            more = f" and {len(titles) - IGNORED_SHOWN:,} more" if titles[IGNORED_SHOWN:] else ""
            self.report.note(f"ignored columns: {names}{more}; to read one, give --columns TITLE=FIELD", table.name)

    def _repaired(self, chunk: pl.DataFrame) -> pl.DataFrame:
        """Repair the odd rows among a file's bars. Prices are rounded only where the tick size has never changed."""
        ticks = {}
        for name in chunk["contract"].unique():
            sizes = {one.tick_units for one in contracts.terms(self._symbols[name], self._options)}
            ticks[name] = sizes.pop() if len(sizes) == 1 else 1
        odd = self._odd_bars[-1]
        chunk = odd.widened(chunk)
        return odd.on_ticks(chunk, ticks) if chunk.height else chunk

    def _with_decades(self, chunk: pl.DataFrame, symbols: dict[str, Symbol]) -> pl.DataFrame:
        self._symbols |= symbols
        if not chunk.height or all(symbol.exchange != "CZCE" for symbol in symbols.values()):
            return chunk
        keys = chunk.select(pl.format("{} {}", "contract", pl.col("day").cast(pl.Date).dt.year())).to_series()
        names = {}
        for key in keys.unique():
            name, year = key.split()
            names[key] = contracts.with_decade(name, int(year) * 10_000)
            self._symbols[names[key]] = symbols[name]
        return chunk.with_columns(contract=keys.replace_strict(names))

    def _add(self, file: int, chunk: pl.DataFrame) -> None:
        stamping = self._stampings.get(file)
        if stamping is not None and stamping.period == DAILY:
            self._daily_rows.add(file, chunk)
            return
        for key, piece, count in self._store(chunk, has_bars=stamping is not None):
            self._pieces[key].append((file, piece, count))

    def _store(self, chunk: pl.DataFrame, *, has_bars: bool) -> Iterator[tuple[Key, Piece, int]]:
        """Write the rows of each contract and day to the spool, and yield their place and number."""
        if has_bars:
            titles = chunk.columns[2:]
            grouped = chunk.sort(pl.col(LINE).first().over("contract", "day"), LINE)
            for (name, day), group in groupby(grouped.iter_rows(), itemgetter(0, 1)):
                records = [row[2:] for row in group]
                yield (day_of(day), sys.intern(name)), self._spool.add_value((titles, records)), len(records)
        else:
            for (name, day), rows in chunk.partition_by("contract", "day", as_dict=True, include_key=False).items():
                yield (day_of(day), name), self._spool.add(rows), rows.height

    def _records(self, file: int, piece: Piece) -> list[dict[str, Any]]:
        titles, rows = self._spool.read_value(piece)
        return [dict(zip(titles, row, strict=True), file=file) for row in rows]

    def _note_unknown(self, table: Table, unknown: dict[str, int], *, any_known: bool) -> None:
        futures = [text for text in unknown if not contracts.is_option(text)]
        if not any_known:
            text = next(iter(futures or unknown))
            remedy = f"give --instrument EXCHANGE.{text[:32]}, --tick and --multiplier"
            problem = f"the contract {quoted(text)} is not in the built-in product table; {remedy}"
            error = RecordingError(problem, table.name, unknown[text], table.columns.label("instrument"))
            if futures:
                raise error
            self._options_error = self._options_error or error
        for text in islice(futures, 1_000):
            self.report.note("not in the product table; read it with --instrument, --tick and --multiplier", text[:40])

    def _rounded(self, chunk: pl.DataFrame, table: Table) -> pl.DataFrame:
        ticks = {
            name: contracts.terms(self._symbols[name], self._options)[0].tick_units
            for name in chunk["contract"].unique()
        }
        tick = pl.col("contract").replace_strict(ticks, return_dtype=pl.Int64)
        prices = [pl.col(field) for field in TRADED_PRICES if field in chunk.columns]
        if (
            table.columns.has_bars
            and (odd := chunk.filter(pl.any_horizontal(price % tick != 0 for price in prices))).height
        ):
            self.report.repair(odd_bars.ROUNDED, odd.height, table.name, odd[LINE][0])
        return chunk.with_columns(((price + tick // 2) // tick).clip(1) * tick for price in prices)

    def _examine(self, index: int, chunk: pl.DataFrame) -> None:
        """Check that the prices in a batch of market data rows are multiples of the tick size. Raises RecordingError.

        Also record whether any volume is odd, which proves that the file does not count each trade twice (once for the
        buyer and once for the seller).
        """
        prices = [pl.col(field).drop_nulls().unique() for field in TRADED_PRICES if field in chunk.columns]
        odd = [(pl.col(field) % 2 == 1).any() for field in VOLUMES if field in chunk.columns]
        era = pl.lit(change_days()).search_sorted(pl.col("day")).alias("era")  # its days follow the same rules
        days = chunk.with_columns(era).group_by("contract", "era", maintain_order=True)
        days = days.agg(pl.max("day"), *prices, *odd).drop("era")
        divisors: dict[str, dict[int, int]] = defaultdict(dict)
        for name, day, *found in days.iter_rows():
            divisors[name][day] = gcd(*chain.from_iterable(found[: len(prices)]))
            if any(found[len(prices) :]) and day < day_number(contracts.SINGLE_COUNTING_DAY):
                self._odd.add((index, name))
        for name, by_day in divisors.items():
            if name not in self._tick_sizes:
                self._tick_sizes[name] = TickSizes(self._symbols[name], self._options)
            if not self._tick_sizes[name].narrow(by_day):
                misfit = self._tick_sizes[name].misfit(chunk.filter(contract=name))
                table = self._tables[index]
                price, tick = (Decimal(units) / MONEY_SCALE for units in (misfit.price_units, misfit.tick_units))
                problem = (
                    f"{price} is not a multiple of {self._symbols[name].instrument_id}'s tick size {tick}; "
                    "if the tick size was different then, give --tick; for an index or an adjusted series, give --round"
                )
                raise RecordingError(problem, table.name, misfit.line, table.columns.label(misfit.field))

    def _describe_bars(self, index: int, samples: Samples, duration: int) -> str:
        """Detect the length of a file's bars and whether its timestamps mark their start or end. Return a description
        for the report.
        """
        table, options = self._tables[index], self._options
        sample, volumes = [], []
        for (name, number), bars in samples.items():
            day, rows = day_of(number), sorted(bars, key=itemgetter(0))
            calendar = contracts.calendar(self._symbols[name], day, options)
            hours = None if calendar is None else contracts.hours(calendar, day)
            sample.append((hours, [time_ns for time_ns, _ in rows]))
            volumes.append([volume for _, volume in rows])
        label = table.columns.label
        column = label("time") or label("date") or label("trading_day")
        period = (
            options.period
            or (duration if 0 < duration <= DAILY else 0)
            or bar_days.find_period(sample, table.name, column)
        )
        if period == DAILY:
            self._stampings[index] = Stamping(DAILY, "begin")
            return "daily bars"
        stamped = options.stamped or table.columns.stamped or bar_days.find_stamp(sample, period, table.name, column)
        running = (
            table.columns.total_volume
            and (options.volume or bar_days.find_volume(volumes, table.name, label("volume"))) == "total"
        )
        if running:
            self.report.note("the volume of the bars is the day's running total", table.name)
        self._stampings[index] = Stamping(period, stamped, running)
        return f"{period_name(period)} bars, stamped at the {'end' if stamped == 'end' else 'beginning'}"

    def _rows(self, key: Key, report: Report) -> DayRows:
        """Take one contract's rows for a trading day. If the files have that day at several resolutions, such as ticks
        and bars, only the finest is used.
        """
        trading_day, name = key
        symbol, options = self._symbols[name], self._options
        contract, pieces = self._contracts[name], self._pieces.pop(key)
        periods = {file: self._stampings[file].period if file in self._stampings else 0 for file, _, _ in pieces}
        period = min(periods.values())
        series = {file for file in periods if period and self._tables[file].columns.names_main_contracts}
        if all(file in series for file in periods if periods[file] == period):
            series.clear()
        if sum(count for _, _, count in pieces) > DAY_ROWS_MAX:
            raise RecordingError(f"{name} has more than {DAY_ROWS_MAX:,} rows on {trading_day}, which is the limit")
        frames, records = [], []
        for file, piece, count in pieces:
            if periods[file] != period or file in series:
                reason, line = FINER if periods[file] != period else OWN_MONTH, self._records(file, piece)[0][LINE]
                report.leave_out(reason, count, self._tables[file].name, line)
            elif period:
                records += self._records(file, piece)
            else:
                frames.append(self._spool.read(piece).hstack([pl.Series(FILE, [file]).new_from_index(0, count)]))
        even = not any((file, name) in self._odd for file in periods)
        twice = options.counted == "twice" if options.counted else even and contracts.counted_twice(symbol, trading_day)
        if twice and name not in self._halved:
            self._halved.add(name)
            report.note(HALVED, contract.instrument_id)
        calendar = contracts.calendar(symbol, trading_day, options)
        day = Day(contract=contract, trading_day=trading_day, calendar=calendar, period=period)
        rows = pl.concat(frames, how="diagonal") if frames else _NO_ROWS
        return DayRows(
            day, rows, 1 + twice, self._tables, options, report, records, self._spellings[symbol.instrument_id]
        )

    def _check_result(self, sources: list[files.Source]) -> None:
        """Raise RecordingError if the files have no usable row, or if most rows are outside trading hours, which
        suggests a wrong time zone.
        """
        kept = sum(day.rows for day in self.intraday_days) + sum(bars.rows.height for bars in self.daily_bars)
        outside = next((one for one in self.report.left_out if one.reason == OUTSIDE), None)
        if outside and (not kept or outside.rows > max(OUTSIDE_ROWS_MIN, OUTSIDE_SHARE_MAX * (kept + outside.rows))):
            raise RecordingError(
                f"{outside.rows:,} of {outside.rows + kept:,} rows are outside the contract's trading hours in "
                "Shanghai; give the file's time zone with --zone, or other hours with --sessions",
                outside.file,
                outside.line,
            )
        if self._options_error and not self._symbols:
            raise self._options_error
        if not kept:
            reasons = "; ".join(f"{one.reason}: {one.rows:,}" for one in self.report.left_out)
            name = sources[0].name if len(sources) == 1 else ""
            raise RecordingError(f"every row was skipped ({reasons})" if reasons else "there are no rows", name)


def _add_samples(samples: Samples, chunk: pl.DataFrame) -> None:
    """Add the rows of a file's first SAMPLE_DAYS days."""
    keys = chunk.select("contract", "day")
    if len(samples) < SAMPLE_DAYS:
        for key in keys.unique(maintain_order=True).head(SAMPLE_DAYS).iter_rows():
            if len(samples) < SAMPLE_DAYS:
                samples.setdefault(key, [])
    rows = chunk.join(
        pl.DataFrame(list(samples), keys.schema, orient="row"), keys.columns, "semi", maintain_order="left"
    )
    for name, day, time_ns, volume in rows.select("contract", "day", "time_ns", "volume").iter_rows():
        samples[name, day].append((time_ns, volume))


def _trading(day: Day) -> list[tuple[int, int]]:
    return [] if day.calendar is None else contracts.hours(day.calendar, day.trading_day).trading
