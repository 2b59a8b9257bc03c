"""Converts recorded market data to the compressed files from which nodes play it back. It holds one trading day in
memory at a time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import groupby
from statistics import median_low
from typing import Final, NamedTuple

from msgspec.structs import replace

from node.exchange.codec import encode_command
from node.exchange.commands import Command, ListInstrument, PlaySnapshot, SetSchedule
from node.exchange.contracts.instruments import Instrument, Venue
from node.exchange.levels.rules import NEWEST
from node.exchange.markets.playback import INSTRUMENTS_MAX, NAME_MAX
from node.exchange.trading_day.calendar import SECOND_NS, day_number, day_of, is_weekday
from node.host.errors import OperatorError
from node.prices.playback import files
from node.prices.playback.contracts import Configured, month_of, schedule_of, terms_of
from node.prices.playback.disguise import NAME, Disguise
from node.prices.playback.files import DayPrices, Manifest, Moment, Part, PlannedDay
from node.prices.playback.schedule import limit_rates
from node.recordings.model import Day, Snapshot
from node.terms.decimals import TermError
from node.terms.listings import state_day

SNAPSHOTS_PER_PART: Final = 4_000  # the leader decodes a part in a few milliseconds
HISTORY_BYTES_PER_FILE: Final = 200_000


class Target(NamedTuple):
    """The instrument under which a recorded contract is played back, and the offset in ticks that is added to its
    prices.
    """

    instrument_id: str
    shift: int = 0


class Packer:
    """Converts recorded market data to compressed files for playback, and passes each file's content to `save`."""

    def __init__(
        self, save: Callable[[bytes], object], configured: Configured = (), disguise: Disguise | None = None
    ) -> None:
        self._disguise = disguise
        self._save = save
        self._configured = configured
        self._terms: dict[str, ListInstrument] = {}
        self._first_interest: dict[str, int] = {}  # each contract's first open interest
        self._schedules: list[SetSchedule] = []
        self._days: list[PlannedDay] = []
        self._parts: list[Part] = []
        self._history: list[str] = []

    def add_days(
        self,
        days: Sequence[Day],
        snapshots: Callable[[Day], list[Snapshot]],
        targets: Mapping[str, Target] | None = None,
        progress: Callable[[int], None] = lambda _: None,
    ) -> None:
        """Write the market snapshots of `days`, which must be sorted by trading day, to playback files. Raises
        OperatorError.

        `targets` maps a recorded instrument id to the instrument under which it is played. `progress` is called with
        the number of days read so far.
        """
        if self._disguise is not None:
            days, snapshots = self._disguise.recording(days, snapshots)
        done = 0
        contracts = {day.contract.instrument_id for day in days}
        if len(contracts) > INSTRUMENTS_MAX:
            raise OperatorError(
                f"the files have {len(contracts)} contracts, but at most {INSTRUMENTS_MAX} can be played together"
            )
        by_date = {(day.contract.instrument_id, day.trading_day): day for day in days}
        for trading_day, together in groupby(days, key=lambda day: _weekday_from(day.trading_day)):
            moments: dict[int, list[PlaySnapshot]] = {}
            prices: dict[str, DayPrices] = {}
            calendars = {}
            for day in together:
                name = day.contract.instrument_id
                target = (targets or {}).get(name, Target(name))
                found = snapshots(day)
                done += 1
                progress(done)
                seen = [one[0] for row in found for one in (*row.bids, *row.asks, *row.trades)]
                if not seen:
                    continue
                if day.calendar is not None:
                    calendars[day.calendar.calendar_id] = day.calendar
                following = by_date.get((name, _weekday_from(day_of(day_number(day.trading_day) + 1))))
                if name in prices:  # a weekend belongs to Monday
                    seen += prices[name].low, prices[name].high
                prices[name] = DayPrices(
                    target.instrument_id,
                    "" if day.calendar is None else day.calendar.calendar_id,
                    min(seen),
                    max(seen),
                    day.lower_limit,
                    day.upper_limit,
                    day.settlement or (0 if following is None else following.pre_settlement),
                )
                if target.instrument_id not in self._terms:
                    self._list(day, day.pre_settlement or day.open or seen[0], prices[name], trading_day)
                    interests = (row.open_interest for row in found if row.open_interest)
                    self._first_interest[target.instrument_id] = next(interests, 0)
                for row, snapshot in zip(found, commands_of(found, day.depth, target), strict=True):
                    moments.setdefault(row.time_ns, []).append(snapshot)
            played_ns = self._parts[-1].last_ns if self._parts else 0
            ordered = sorted(moment for moment in moments.items() if moment[0] > played_ns)
            if ordered:
                start_ns = max(played_ns, (ordered[0][0] - 1) // SECOND_NS * SECOND_NS)
                self._days.append(
                    PlannedDay(trading_day, start_ns, ordered[-1][0], list(calendars.values()), list(prices.values()))
                )
                self._add_parts(ordered)
        if self._disguise is None:  # delivery dates would identify the contracts
            for last in {day.contract.instrument_id: day for day in days}.values():
                self._add_life(last, days[-1].trading_day)

    def _add_life(self, last: Day, end_day: int) -> None:
        """Give a contract its schedule, and its expiry if the recording goes past that. `last` is its last day."""
        if (name := last.contract.instrument_id) not in self._terms:
            return
        if plan := schedule_of(last.contract, last.trading_day, self._configured):
            self._schedules.append(plan)
        if month := month_of(last.contract, last.trading_day, self._configured):
            expiry_day = max(state_day(month.last_day), _weekday_from(last.trading_day))  # past holidays are unknown
            if expiry_day < end_day:
                self._terms[name] = replace(self._terms[name], expiry_day=expiry_day)

    def _list(self, day: Day, pre_settlement: int, prices: DayPrices, trading_day: int) -> None:
        try:
            terms = terms_of(day.contract, pre_settlement, self._configured)
        except TermError as error:
            raise OperatorError(f"{day.contract.instrument_id} cannot be listed: {error}") from None
        if self._disguise is not None:
            terms = self._disguise.terms(terms)
        down, up = limit_rates(Instrument(terms, Venue(terms.instrument_id.partition(".")[0]), NEWEST), prices)
        self._terms[prices.instrument_id] = replace(
            terms,
            instrument_id=prices.instrument_id,
            calendar=prices.calendar_id,
            listing_day=trading_day if self._days else 0,
            limit_down_rate=down,
            limit_up_rate=up,
        )

    def _add_parts(self, moments: list[Moment]) -> None:
        first = count = 0
        for index, (time_ns, snapshots) in enumerate(moments, 1):
            count += len(snapshots)
            if count >= SNAPSHOTS_PER_PART or index == len(moments):
                self._parts.append(Part(self._write(files.encode(moments[first:index])), time_ns))
                first, count = index, 0

    def add_history(self, imports: Iterable[Command]) -> None:
        """Add to the recording the commands that import earlier bars or ticks. The leader submits them before it plays
        the first market snapshot.
        """
        batch: list[bytes] = []
        size = 0
        for command in imports:
            batch.append(encode_command(command))
            size += len(batch[-1])
            if size >= HISTORY_BYTES_PER_FILE:
                self._history.append(self._write(files.encode(batch)))
                batch, size = [], 0
        if batch:
            self._history.append(self._write(files.encode(batch)))

    def _in_listing_order(self) -> list[ListInstrument]:
        """Return the terms with each product's main contract first, because the exchange starts with that month.

        That is the month whose first open interest is the largest, among those of the product's first day.
        """
        products: dict[str, list[ListInstrument]] = {}
        for terms in self._terms.values():
            products.setdefault(_product_of(terms), []).append(terms)

        def rank(terms: ListInstrument) -> tuple[int, int]:
            return -terms.listing_day, self._first_interest[terms.instrument_id]

        for months in products.values():
            months.insert(0, months.pop(months.index(max(months, key=rank))))
        return [products[_product_of(terms)].pop(0) for terms in self._terms.values()]

    def finish(self, name: str, *, recorded_time: bool) -> str:
        """Write the recording's manifest and return its SHA-256, which identifies the recording. Raises
        OperatorError.
        """
        if not self._parts:
            raise OperatorError(f"{name} has no quotes or trades to play; `qaexchange market inspect` shows why")
        terms = self._in_listing_order()
        if not recorded_time:  # the exchange keeps its own dates, so the recording's sessions and limits do not apply
            terms = [
                replace(one, calendar="", listing_day=0, expiry_day=0, limit_up_rate=0, limit_down_rate=0)
                for one in terms
            ]
        if self._disguise is not None:
            name = NAME
        title = "".join(letter if letter.isprintable() else "?" for letter in name)[:NAME_MAX]
        schedules = self._schedules if recorded_time else []
        manifest = Manifest(
            files.FORMAT, title, recorded_time, terms, self._days, self._parts, self._history, schedules
        )
        return self._write(files.encode(manifest))

    def _write(self, data: bytes) -> str:
        if len(data) > files.FILE_BYTES_MAX:
            raise OperatorError("the recording has too many days and contracts to play at once; play fewer files")
        self._save(data)
        return files.digest_of(data)


def commands_of(snapshots: Sequence[Snapshot], depth: int, target: Target) -> list[PlaySnapshot]:
    """Convert one contract's market snapshots for a day to PlaySnapshot commands. Price levels beyond the recorded
    depth are filled with the day's median volume at the best bid and ask.
    """
    sizes = [side[0][1] for row in snapshots for side in (row.bids, row.asks) if side]
    filler, shift = median_low(sizes) if sizes else 0, target.shift
    return [
        PlaySnapshot(
            target.instrument_id,
            0,
            [(price + shift, lots) for price, lots in row.bids if price + shift > 0],
            [(price + shift, lots) for price, lots in row.asks if price + shift > 0],
            [(price + shift, lots, direction) for price, lots, direction in row.trades],
            row.open_interest,
            depth,
            filler,
        )
        for row in snapshots
    ]


def _product_of(terms: ListInstrument) -> str:
    return f"{terms.instrument_id.partition('.')[0]}.{terms.product}"


def _weekday_from(day: int) -> int:
    """Return a date (YYYYMMDD) if it is a weekday, or else the following Monday."""
    number = day_number(day)
    while not is_weekday(number):
        number += 1
    return day_of(number)
