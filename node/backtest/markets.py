"""Converts files of ticks or bars, or a generated market, to the recording that a backtest plays."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from copy import copy
from dataclasses import dataclass, field, replace
from datetime import date, datetime
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from node.backtest import bar_store, cache, tick_mains
from node.backtest.bar_writer import BarWriter
from node.backtest.generated import Generated
from node.backtest.tape import Columns, Tape, columns_of
from node.exchange.commands import ListInstrument, ListMedianInstrument, PlaySnapshot, SetSchedule
from node.host.config import default
from node.host.config.loader import find_config, load_config
from node.host.errors import OperatorError
from node.prices.playback import files
from node.prices.playback.contracts import Configured, schedule_of, terms_of
from node.prices.playback.files import Manifest, Moment
from node.prices.playback.packing import Packer
from node.recordings import contracts, frames
from node.recordings import files as source_files
from node.recordings.bar_days import TRADING_TIME
from node.recordings.model import Bar, Day, Level, Snapshot, Trade, play_warnings
from node.recordings.options import ReadOptions
from node.recordings.reader import Recording, open_recording, without_gc
from node.recordings.report import Report
from node.terms.decimals import TermError
from node.terms.products import shipped
from qaexchange.strategy.records import PERIODS, StrategyError

INDEX: Final = "index"
GENERATED_DAYS_MAX: Final = 250
NAMES_SHOWN: Final = 10
LAST_DAY: Final = 9999_12_31
_NO_VOLUME: Final = "the bars have no volume, so there is nothing to play"
_FEES: Final = tuple(f"{kind}_{part}" for kind in ("open", "close", "close_today") for part in ("rate", "amount"))

Past = list[tuple[Recording, Day]]
Progress = Callable[[str, int, int], None]  # the current step, the work done, and the total work


@dataclass(frozen=True, kw_only=True)
class Data:
    """The market of a backtest: the files in `play`, or else a generated market."""

    play: Any = ()  # one or a list of: files and folders of ticks or bars, frames, or dicts from a code to a frame
    history: Any = ()  # earlier days, for warming up
    start: int | str | date = 0  # the first trading day, such as 20240131; earlier days of `play` become history
    end: int | str | date = 0  # the last trading day
    options: ReadOptions = field(default_factory=ReadOptions)
    generate: Sequence[str] = ("m",)  # product codes
    days: int = 3
    seed: int = 1
    config: Path | None = None  # for margins and fees; default: ./cluster.toml, or else the shipped one

    def __post_init__(self) -> None:
        for name in ("play", "history", "generate"):
            if isinstance(value := getattr(self, name), str | Path | Mapping) or frames.is_frame(value):
                object.__setattr__(self, name, [value])


def _span(data: Data) -> Iterator[int]:
    """Yield `start` and `end` as YYYYMMDD, or 0 for one that is not given."""
    for name, value in (("start", data.start), ("end", data.end)):
        try:
            yield int(f"{datetime.fromisoformat(str(value)):%Y%m%d}") if value else 0
        except ValueError:
            raise OperatorError(f"{name} is {value!r}; it must be a date like '2024-01-31'") from None


class Index(msgspec.Struct):
    """The table of contents of a converted market."""

    name: str = ""
    products: dict[str, str] = {}  # of the played contracts
    bars: bar_store.BarIndex = msgspec.field(default_factory=bar_store.BarIndex)  # the contracts without ticks
    manifest: str = ""  # of all contracts as snapshots, if any has ticks
    history: list[tuple[str, str]] = []  # instrument id, and the file with one day's `bars.COLUMNS`
    periods: dict[str, int] = {}  # of each contract's longest recorded bars, in seconds; 0: it has only ticks
    tapes: list[str] = []  # the file with each part's `tape.Columns`, if there is only one contract
    snapshots: int = 0
    generated: bool = False
    report: Report = msgspec.field(default_factory=Report)
    warnings: list[str] = []
    first_day: int = 0  # of the played files; `bars` may have earlier days of history
    negative_days: dict[str, list[int]] = {}  # by contract: the days with bars that were left out for negative prices
    mains: list[str] = []  # on ticks, the main contracts that the history has chosen


class Choice(NamedTuple):
    """The days and terms with which a market's bars are played."""

    start: int = 0
    end: int = 0
    configured: Configured = ()


class _Snapshot(PlaySnapshot, frozen=True, gc=False, tag=PlaySnapshot.__struct_config__.tag):
    """A snapshot with tuples for lists. The garbage collector soon ignores those, which saves time."""

    bids: tuple[Level, ...]  # type: ignore[assignment]
    asks: tuple[Level, ...]  # type: ignore[assignment]
    trades: tuple[Trade, ...]  # type: ignore[assignment]


def with_lists(one: PlaySnapshot) -> PlaySnapshot:
    """Return a market's snapshot as the exchange needs it. Compiled code rejects a tuple in place of a list."""
    bids, asks, trades = list(one.bids), list(one.asks), list(one.trades)
    return PlaySnapshot(one.instrument_id, 0, bids, asks, trades, one.open_interest, one.depth, one.filler_lots)


_PART: Final[Any] = list[tuple[int, tuple[_Snapshot, ...]]]
_MOMENT: Final[Any] = msgspec.msgpack.Decoder(tuple[int, tuple[_Snapshot, ...]])


class Market:
    """A converted market. Only one part of it is in memory at a time."""

    def __init__(self, folder: Path, choice: Choice | None = None) -> None:
        self.folder, self.choice = folder, choice or Choice()
        self.index = msgspec.msgpack.decode(self._read(INDEX), type=Index)
        self._terms: dict[str, ListInstrument | ListMedianInstrument] = {}
        self.series: list[str] = []  # the ids of those that `with_series` has put in place of their months
        if self.index.bars.contracts:
            self._choose_days()

    def _choose_days(self) -> None:
        index, last_day = self.index, self.index.bars.days[-1]
        start, end = max(self.choice.start, index.first_day), self.choice.end or LAST_DAY
        index.bars, played = bar_store.between(index.bars, start, end)
        if not index.bars.days:
            raise _no_day(index.first_day, last_day)
        stored = index.bars.contracts
        index.products = index.products or {name: stored[name].contract.product for name in played}
        index.periods = {name: one.runs[-1][2] for name, one in stored.items()} | played | index.periods

    def with_series(self, names: Sequence[str]) -> Market:
        """Return the market as a strategy with these instruments sees it. A series that names its months is one
        contract, unless the strategy names one of those months.
        """
        index, bars = self.index, self.index.bars
        if not bars.series:
            return self
        named = {full for name in names for full in self._contracts_named(name)}
        series_of = {
            month.instrument_id: name
            for name, series in bars.series.items()
            if named.isdisjoint(month.instrument_id for _, month in series.months)
            for _, month in series.months
        }
        products: dict[str, str] = {}
        periods: dict[str, int] = {}
        for full, product in index.products.items():
            name = series_of.get(full, full)
            products[name] = product
            periods[name] = max(periods.get(name, 0), index.periods[full])
        seen = copy(self)
        seen.series = [name for name in products if name in bars.series]
        bars = msgspec.structs.replace(bars, contracts=bars.contracts | {one: bars.series[one] for one in seen.series})
        seen.index = msgspec.structs.replace(index, products=products, periods=index.periods | periods, bars=bars)
        return seen

    def terms(self, name: str) -> ListInstrument | ListMedianInstrument:
        """Return the margins, fees and days of a contract that has only bars. Raises OperatorError."""
        if name not in self._terms:
            stored = self.index.bars.contracts[name]
            try:
                terms = terms_of(stored.contract, stored.first_price_ticks, self.choice.configured)
            except TermError as error:
                raise OperatorError(f"{name} cannot be listed: {error}") from None
            days = {"listing_day": stored.listing_day, "expiry_day": stored.expiry_day}
            self._terms[name] = msgspec.structs.replace(terms, **days)
        return self._terms[name]

    def schedule(self, name: str) -> SetSchedule | None:
        stored = self.index.bars.contracts[name]
        return schedule_of(stored.contract, stored.listing_day, self.choice.configured)

    @cached_property
    def manifest(self) -> Manifest:
        return files.decode(self._read(self.index.manifest), Manifest)

    def _read(self, name: str) -> bytes:
        try:
            data = (self.folder / name).read_bytes()
        except OSError:
            data = b""
        if not data or name not in (INDEX, files.digest_of(data)):
            raise OperatorError(f"the cached market is damaged; delete {self.folder} and try again")
        return data

    def part(self, place: int) -> list[Moment]:
        parts = self.manifest.parts
        return files.decode(self._read(parts[place].digest), _PART) if place < len(parts) else []

    def tape(self, place: int) -> Tape | None:
        if place >= len(self.index.tapes):
            return None
        columns = Columns.unpack(self._read(self.index.tapes[place]))
        return Tape(columns, range(len(columns.times)), _MOMENT.decode)

    def history(self) -> Iterator[tuple[str, list[int]]]:
        return ((name, files.decode(self._read(digest), list[int])) for name, digest in self.index.history)

    def period_of(self, instruments: Iterable[str]) -> int:
        """Return the length of the contracts' longest recorded bars in seconds, or 0 if they have only ticks."""
        return max(self.index.periods[name] for name in instruments)

    def period_for(self, period: str, instruments: Iterable[str]) -> str:
        """Return `period`, or the next longer one if the contracts' recorded bars cannot be merged to it."""
        recorded = self.period_of(instruments) or 1
        fitting = (name for name, length in PERIODS.items() if length >= PERIODS[period] and length % recorded == 0)
        return next(fitting, "1d")

    def resolve(self, names: Sequence[str]) -> dict[str, str]:
        """Map each code to an instrument id, which for a product is any of its months. No name means all contracts."""
        return {name: self.months(name)[0] for name in names or self.index.products}

    def traded(self, names: Sequence[str]) -> list[str]:
        """Return all contracts for which the codes may stand. No name means all contracts."""
        return [full for name in names or self.index.products for full in self.months(name)]

    def months(self, name: str) -> list[str]:
        """Return the contract with a code, or the months of a product. Raises StrategyError."""
        listed = self.index.products
        if name in listed:
            return [name]
        found = [
            full
            for full, product in listed.items()
            if name.lower() in (product.lower(), f"{full.partition('.')[0]}.{product}".lower())
        ]
        found = found or self._contracts_named(name)
        if not found:
            shown = sorted(listed if len(listed) <= NAMES_SHOWN else set(listed.values()))
            choices = ", ".join(shown[:NAMES_SHOWN]) + (", …" if len(shown) > NAMES_SHOWN else "")
            raise StrategyError(f"{name!r} is not in the data; choose with --trade from {choices}")
        return found

    def _contracts_named(self, name: str) -> list[str]:
        """Return the contracts with a code, which may be spelled as in a vendor's files, such as rb888.SHFE."""
        found = []
        for full in self.index.products:
            exchange, _, code = full.lower().partition(".")
            stored = self.index.bars.contracts.get(full)
            longer = contracts.with_decade(full, stored.listing_day) if stored else full
            if name.lower().removeprefix(f"{exchange}.") in (code, longer.lower().partition(".")[2]):
                found.append(full)
        symbol = contracts.identify(name)
        if found or symbol is None or symbol.instrument_id not in self.index.products:
            return found
        # `identify` drops the decade of a CZCE code, which may be that of another contract.
        decade_lost = (
            symbol.exchange == "CZCE" and not contracts.is_series(symbol.instrument_id) and re.search(r"\d{4}", name)
        )
        return [] if decade_lost else [symbol.instrument_id]


def open_market(data: Data, progress: Progress = lambda *_: None) -> Market:
    """Return the market from the cache, converting it first if an input has changed. Raises OperatorError."""
    path = find_config(data.config)
    configured = _configured(path if data.config or path.exists() else default.path())
    if data.play:
        data = replace(data, play=list(frames.sources(data.play)), history=list(frames.sources(data.history)))
        start, end = _span(data)
        choice = Choice(start, end, _with_real_fees(configured))
        return Market(_converted(data, choice, progress), choice)
    if data.history or data.start or data.end or data.options != ReadOptions():
        raise OperatorError("--history, --start, --end and the options for reading files need --play")
    if not 1 <= data.days <= GENERATED_DAYS_MAX:
        raise OperatorError(f"days is {data.days}; it must be from 1 to {GENERATED_DAYS_MAX}")
    inputs = data.generate, data.days, data.seed, configured
    return Market(cache.folder(inputs, lambda new: _generate(data, configured, progress, Writer(new, configured))))


def _configured(path: Path) -> Configured:
    """Return the contracts of a configuration. A loop of backtests parses an unchanged file only once."""
    try:
        text = path.read_bytes()
    except OSError:
        text = b""  # loading names the problem
    return _parsed(path, text)


@lru_cache(4)
def _parsed(path: Path, _text: bytes) -> Configured:
    config = load_config(path)
    return [*config.instruments, *config.contracts]


def _with_real_fees(configured: Configured) -> Configured:
    """Replace the example fees of the shipped `cluster.toml` with the product table's, unless the user has changed
    that product.
    """
    examples = _configured(default.path())
    table, no_fees = shipped().products, dict.fromkeys(_FEES)
    return [
        msgspec.structs.replace(one, **no_fees) if one in examples and f"{one.exchange}.{one.product}" in table else one
        for one in configured
    ]


def _converted(data: Data, choice: Choice, progress: Progress) -> Path:
    """Return the folder of the converted files. Only ticks are converted again for other dates or fees."""
    stamps = [list(map(_stamp, source_files.find(paths))) for paths in (data.play, data.history)]
    for_bars, for_ticks = (stamps, data.options), (stamps, data.options, choice)
    if known := cache.find(for_bars) or cache.find(for_ticks):
        return known
    with ExitStack() as stack:
        recording = stack.enter_context(open_recording(data.play, data.options, progress, split_series=True))
        has_ticks = any(not day.period for day in recording.intraday_days)

        def convert(folder: Path) -> None:
            writer = Writer(folder, choice.configured)
            title, *others = (path.resolve().name if isinstance(path, Path) else path.name for path in data.play)
            name = f"{title} and {len(others)} more" if others else title
            writer.index.report = recording.report
            writer.index.negative_days = {one: sorted(days) for one, days in recording.negative_days.items()}
            (_read if has_ticks else _read_bars)(data, recording, name, stack, progress, writer)

        return cache.folder(for_ticks if has_ticks else for_bars, convert)


def _no_day(first: int, last: int) -> OperatorError:
    return OperatorError(f"no day lies between --start and --end; the files have {first} to {last}")


def _stamp(source: source_files.Source) -> object:
    if source.content:
        return source.stem, files.digest_of(source.content)
    return source.path.resolve(), source.stem, source.member, source.size, source.path.stat().st_mtime_ns


class Writer:
    """Writes a market to a folder."""

    def __init__(self, folder: Path, configured: Configured = ()) -> None:
        self.folder = folder
        self._packer = Packer(self._save, configured)
        self.index = Index()

    def _save(self, data: bytes) -> str:
        (self.folder / (digest := files.digest_of(data))).write_bytes(data)
        return digest

    def add_history(self, name: str, period: int, day: int, bars: Iterable[Bar]) -> None:
        rows = [value for bar in bars if bar.volume for value in (period, day, *msgspec.structs.astuple(bar))]
        self.index.history.append((name, self._save(files.encode(rows))))

    def finish(
        self, name: str, days: Sequence[Day], snapshots: Callable[[Day], list[Snapshot]], progress: Progress
    ) -> None:
        def counted(day: Day) -> list[Snapshot]:
            self.index.snapshots += len(rows := snapshots(day))
            return rows

        self._packer.add_days(days, counted, None, lambda done: progress("Converting", done, len(days)))
        self.index.manifest = self._packer.finish(name, recorded_time=True)
        manifest = files.decode((self.folder / self.index.manifest).read_bytes(), Manifest)
        if len({day.contract for day in days}) == 1:
            for part in manifest.parts:
                self._add_tape(part.digest, days[0].contract.tick_units)
        listed = {terms.instrument_id for terms in manifest.instruments}
        self.save_index(manifest.name, [day for day in days if day.contract.instrument_id in listed])

    def save_index(self, name: str, days: Sequence[Day]) -> None:
        index = self.index
        index.name = "".join(letter if letter.isprintable() else "?" for letter in name)
        index.products = {day.contract.instrument_id: day.contract.product for day in days}
        index.periods |= {day.contract.instrument_id: day.period for day in sorted(days, key=lambda day: day.period)}
        (self.folder / INDEX).write_bytes(msgspec.msgpack.encode(index))

    def _add_tape(self, digest: str, tick_units: int) -> None:
        with without_gc():
            columns = columns_of(files.decode((self.folder / digest).read_bytes(), _PART), tick_units)
        self.index.tapes.append(self._save(columns.pack()))


def _generate(data: Data, configured: Configured, progress: Progress, writer: Writer) -> None:
    made = [Generated(product, configured, data.days, data.seed, data.generate) for product in data.generate]
    sources = {one.contract.instrument_id: one for one in sorted(made, key=lambda one: one.contract.instrument_id)}
    for name, source in sources.items():
        for period, day, bars in source.history():
            writer.add_history(name, period, day, bars)
    writer.index.generated = True
    days = sorted((day for source in sources.values() for day in source.days), key=lambda day: day.trading_day)
    name = f"generated market, seed {data.seed}"
    writer.finish(name, days, lambda day: sources[day.contract.instrument_id].snapshots(day), progress)


def _read_bars(
    data: Data, recording: Recording, name: str, stack: ExitStack, progress: Progress, writer: Writer
) -> None:
    """Convert all days of files that have only bars."""
    past: Past = []
    if data.history:
        past = _history(data, recording, {day.contract.instrument_id: day for day in recording.days}, stack, progress)
    days, daily = recording.intraday_days, recording.daily_bars
    with (writer.folder / bar_store.FILE).open("wb") as file:
        store = BarWriter(file)
        for done, bars in enumerate(daily):
            progress("Converting", done, len(daily))
            store.add_daily(bars, data.options)
        _add_days(store, recording, [(recording, day) for day in days], progress)
        if not store.has_volume:
            raise OperatorError(_NO_VOLUME)
        _add_days(store, recording, past, progress)
        writer.index.bars = store.finish((), {}, recording.series)
    firsts = [day.trading_day for day in days[:1]] + [min(bars.rows["trading_day"].unique()) for bars in daily]
    writer.index.first_day = min(firsts)
    writer.save_index(name, [])


def _read(data: Data, recording: Recording, name: str, stack: ExitStack, progress: Progress, writer: Writer) -> None:
    """Convert the chosen days of files that have ticks, and perhaps bars too."""
    start, end = _span(data)
    days = [day for day in recording.days if start <= day.trading_day <= (end or LAST_DAY)]
    if not days:
        raise _no_day(recording.days[0].trading_day, recording.days[-1].trading_day)
    played = {day.contract.instrument_id: day for day in days}
    past = _history(data, recording, played, stack, progress) if data.history else []
    past += [(recording, day) for day in recording.days if day.trading_day < days[0].trading_day]
    with_ticks = {day.contract.instrument_id for day in days if not day.period}
    if not with_ticks and not any(day.volume for day in days):
        raise OperatorError(_NO_VOLUME)
    if len(with_ticks) < len(played):
        both = [*past, *((recording, day) for day in days)]
        last_days = {day.contract.instrument_id: day.trading_day for day in recording.days}
        with (writer.folder / bar_store.FILE).open("wb") as file:
            store = BarWriter(file)
            _add_days(
                store, recording, [one for one in both if one[1].contract.instrument_id not in with_ticks], progress
            )
            writer.index.bars = store.finish((day.trading_day for day in days), last_days, recording.series)
        writer.index.first_day = days[0].trading_day
    if not with_ticks:
        writer.save_index(name, days)
        return
    for source, day in past:
        if day.contract.instrument_id in played:
            period = next((one for one in PERIODS.values() if one % (day.period or 1) == 0), PERIODS["1d"])
            writer.add_history(day.contract.instrument_id, period, day.trading_day, source.bars(day, period))
    writer.index.warnings = play_warnings(days)
    if TRADING_TIME in recording.report.notes:
        writer.index.warnings.append(
            "The files' bars are counted in trading time, so the strategy's bars, which follow the clock, differ "
            "from them. Export bars of 15 minutes or less."
        )
    writer.index.mains = tick_mains.after_history([day for _, day in past], days)
    writer.finish(name, days, recording.snapshots, progress)


def _history(data: Data, recording: Recording, played: dict[str, Day], stack: ExitStack, progress: Progress) -> Past:
    """Return the days of `data.history` that precede the played files, for the played products."""
    given, first, series = data.options, recording.days[0].trading_day, recording.series.alone
    only = next(iter(played)) if len(played) == 1 else ""
    if only.rstrip("0123456789") in series:  # its history has other months
        only = ""
    options = ReadOptions(instrument=only, zone=given.zone, stamped=given.stamped)
    if only:
        options = replace(options, tick=given.tick, multiplier=given.multiplier, sessions=given.sessions)
    earlier = stack.enter_context(open_recording(data.history, options, progress, split_series=True))
    products, past = {day.contract.product for day in played.values()}, []
    for day in earlier.days:
        name = day.contract.instrument_id
        decades = {contracts.with_decade(name, one.trading_day) for one in (day, played.get(name, day))}
        if day.trading_day < first and day.contract.product in products and len(decades) == 1:
            past.append((earlier, day))
    names = {day.contract.instrument_id for _, day in past}
    if not any(name in played or name.rstrip("0123456789") in series for name in names):
        raise OperatorError(
            f"the --history files have no data for {', '.join(list(played)[:3])} "
            f"before {first}, where the --play files begin"
        )
    return past


def _add_days(store: BarWriter, played: Recording, days: Past, progress: Progress) -> None:
    """Store days with the tick sizes that their contracts have in the played files."""
    known = {day.contract.instrument_id: day.contract for day in played.intraday_days}
    known |= {contract.instrument_id: contract for bars in played.daily_bars for contract in bars.contracts}
    for done, (source, day) in enumerate(days):
        store.add(source, day, known.get(day.contract.instrument_id, day.contract))
        if done % 100 == 0:
            progress("Converting", done, len(days))
