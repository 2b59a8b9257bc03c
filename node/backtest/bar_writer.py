"""Writes a `bar_store`. Its content depends only on the files, so that any dates and fees can be played from it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import groupby, pairwise
from typing import Any, BinaryIO, Final

import msgspec
import polars as pl
import pyarrow as pa

from node.backtest import bar_mains
from node.backtest.bar_store import DAY, ROW, BarIndex, Run, StoredContract, StoredDay
from node.exchange.commands import SetCalendar
from node.exchange.trading_day.calendar import HOUR_SECONDS, SECOND_NS, day_number, moment
from node.recordings import contracts
from node.recordings.daily_bars import DailyBars
from node.recordings.model import DAILY, Bar, Contract, Day
from node.recordings.options import ReadOptions
from node.recordings.reader import Recording
from node.recordings.series import SeriesDays

Hours = list[tuple[int, int]]
_HOUR_NS: Final = HOUR_SECONDS * SECOND_NS
_OVER_HOUR: Final = 16  # a daily bar is finished then, unless its contract trades around the clock


def _rescaled(record: Any, factor: float) -> Any:
    prices = "open", "high", "low", "close", "turnover", "pre_settlement", "settlement"
    return msgspec.structs.replace(
        record, **{name: round(getattr(record, name) * factor) for name in prices if hasattr(record, name)}
    )


def _packed(rows: pl.DataFrame) -> memoryview:
    """Return the bytes of a frame of whole numbers, row by row."""
    values = rows.select(pl.concat_arr(pl.all().cast(pl.Int64))).to_series().rechunk().to_arrow().flatten()
    return memoryview(values.buffers()[1].slice(values.offset * 8, len(values) * 8)).cast("B")


class BarWriter:
    """Takes days in any order."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._contracts: dict[str, Contract] = {}
        self._first: dict[str, tuple[int, int]] = {}  # each contract's first day, and the price that it starts from
        self._openings: dict[tuple[str, int], tuple[int, int]] = {}  # the open interest and volume of a day's first bar
        self._days = defaultdict[str, bytearray](bytearray)
        self._hours: dict[tuple[str, int], Hours] = {}  # by calendar and day
        self._whole_days = defaultdict[str, dict[int, Bar]](dict)
        self.has_volume = False

    def add(self, recording: Recording, day: Day, contract: Contract) -> None:
        """Add a day to a contract. Ticks, which can only be history, become minute bars."""
        bars, ends = recording.recorded_bars(day) if day.period else (recording.bars(day), {})
        if whole := recording.whole_days.get((day.trading_day, day.contract.instrument_id)):
            whole = _rescaled(whole, day.contract.tick_units / contract.tick_units)
            self._whole_days[contract.instrument_id][day.trading_day] = whole
        if day.contract.tick_units != contract.tick_units:  # history from before a change of the tick size
            factor = day.contract.tick_units / contract.tick_units
            day, bars = _rescaled(day, factor), [_rescaled(bar, factor) for bar in bars]
        period, hours, offset = day.period or 60, self._trading_hours(day.calendar, day.trading_day), self._file.tell()
        over_ns = moment(day_number(day.trading_day), 0) + (_OVER_HOUR if hours else 24) * _HOUR_NS
        traded = [bar for bar in bars if bar.volume]
        for bar in traded:
            opens_ns, ends_ns = bar.start_ns, ends.get(bar.start_ns) or bar.start_ns + period * SECOND_NS
            if hours and period > 60:
                inside = [(max(a, opens_ns), min(b, ends_ns)) for a, b in hours if a < ends_ns and opens_ns < b]
                inside = hours if period == DAILY else inside or [(opens_ns, ends_ns)]
                opens_ns, ends_ns = inside[0][0], inside[-1][1]
            self._file.write(ROW.pack(opens_ns, ends_ns, *msgspec.structs.astuple(bar)))
        self.has_volume |= bool(traded)
        self._note_first(contract, day.trading_day, day.pre_settlement or day.open)
        if bars:
            self._openings[contract.instrument_id, day.trading_day] = bars[0].open_interest, bars[0].volume
        self._days[contract.instrument_id] += DAY.pack(
            day.trading_day, offset, len(traded), period, over_ns, day.pre_settlement, day.lower_limit, day.upper_limit,
            day.settlement, day.close, day.volume, day.open_interest,
        )  # fmt: skip

    def add_daily(self, bars: DailyBars, options: ReadOptions) -> None:
        """Do what `add` does for each of a product's daily bars, as one frame."""
        times = []
        for day, midnight in bars.rows.select("trading_day", "start_ns").unique().iter_rows():
            if hours := self._trading_hours(contracts.calendar(bars.symbol, day, options), day):
                times.append((day, hours[0][0], hours[-1][1], midnight + _OVER_HOUR * _HOUR_NS))
            else:
                times.append((day, midnight, midnight + 24 * _HOUR_NS, midnight + 24 * _HOUR_NS))
        schema = {"trading_day": pl.Int32, "opens_ns": pl.Int64, "ends_ns": pl.Int64, "over_ns": pl.Int64}
        traded = (pl.col("volume") > 0).cast(pl.Int64)
        rows = bars.rows.join(pl.DataFrame(times, schema, orient="row"), "trading_day", maintain_order="left")
        rows = rows.with_columns(
            offset=(traded.cum_sum() - traded) * ROW.size + self._file.tell(),
            rows=traded,
            period=DAILY,
            turnover=pl.Series(rows["turnover"].to_arrow().view(pa.int64())),  # the bits of the float
        )
        fields = (
            "opens_ns",
            "ends_ns",
            "start_ns",
            "open",
            "high",
            "low",
            "close",
            "volume",
            "turnover",
            "open_interest",
        )
        if (played := rows.filter(rows=1)).height:
            self._file.write(_packed(played.select(fields)))
            self.has_volume = True
        days, start = _packed(rows.select(StoredDay._fields)), 0
        firsts = rows.group_by("contract", maintain_order=True).agg(
            pl.len(), pl.col("trading_day", "pre_settlement", "open").first()
        )
        for place, count, day, pre_settlement, price in firsts.iter_rows():
            self._note_first(bars.contracts[place], day, pre_settlement or price)
            self._days[bars.contracts[place].instrument_id] += days[start : start + count * DAY.size]
            start += count * DAY.size

    def _note_first(self, contract: Contract, day: int, price: int) -> None:
        name = contract.instrument_id
        self._contracts[name] = contract
        self._first[name] = min(self._first.get(name, (day, price)), (day, price))

    def _trading_hours(self, calendar: SetCalendar | None, day: int) -> Hours:
        if calendar is None:
            return []
        if (key := (calendar.calendar_id, day)) not in self._hours:
            self._hours[key] = contracts.hours(calendar, day).trading
        return self._hours[key]

    def _column(self, name: str, field: str) -> list[int]:
        return memoryview(self._days[name]).cast("q")[StoredDay._fields.index(field) :: len(StoredDay._fields)].tolist()

    def finish(self, other_days: Iterable[int], later_days: Mapping[str, int], series: SeriesDays) -> BarIndex:
        """Write the contracts. If not all of the files was added, `other_days` has more days to play, and `later_days`
        the last day of each contract.

        A month expires on its last day, unless all files end there. The calendar of past years is not known.
        """
        all_days, last_days = set(other_days), {}
        for name in self._days:
            if (days := self._column(name, "trading_day")) != sorted(days):
                self._days[name] = bytearray().join(DAY.pack(*day) for day in sorted(DAY.iter_unpack(self._days[name])))
            all_days.update(days)
            last_days[name] = max(days)
        last_days |= later_days
        index, end_day = BarIndex(sorted(all_days)), max(last_days.values())
        places = {day: place for place, day in enumerate(index.days)}
        products = defaultdict[str, list[tuple[tuple[int, int] | None, str]]](list)
        for name, (first_day, price) in sorted(self._first.items(), key=lambda item: (item[1][0], item[0])):
            month = contracts.delivery_month(name, first_day)
            index.contracts[name] = stored = StoredContract(
                self._contracts[name],
                self._runs(name, places),
                offset=self._file.tell(),
                days=len(self._days[name]) // DAY.size,
                listing_day=first_day,
                expiry_day=last_days[name] if month and last_days[name] < end_day else 0,
                first_price_ticks=price or 1,
                whole_days=self._whole_days[name],
            )
            self._file.write(self._days[name])
            products[stored.product_key].append((month, name))
        for product, found in products.items():
            by_delivery = sorted(one for one in found if one[0]) or found
            if product in series.alone:  # its history may be a series that names no months
                by_delivery = [one for one in found if not one[0]] + [one for one in by_delivery if one[0]]
            months = [index.contracts[name] for _, name in by_delivery]
            sequence = self._add_mains(index, months, series.months.get(product, {}))
            if sequence and product in series.alone:
                index.series[product] = self._add_series(months, sequence, places)
        index.size = self._file.tell()
        return index

    def _runs(self, name: str, places: Mapping[int, int]) -> list[Run]:
        days, periods = self._column(name, "trading_day"), self._column(name, "period")
        gaps = [places[day] - number for number, day in enumerate(days)]
        runs, done = [], 0
        for (gap, period), group in groupby(zip(gaps, periods, strict=True)):
            count = len(list(group))
            runs.append((gap + done, gap + done + count, period))
            done += count
        return runs

    def _add_mains(self, index: BarIndex, months: list[StoredContract], named: Mapping[int, str]) -> dict[int, int]:
        """Add a product's main contracts. Return each day's index into `months`, if the files state it."""
        product = months[0].product_key
        days = defaultdict[int, bar_mains.Activity](dict)
        for place, month in enumerate(months):
            name = month.contract.instrument_id
            figures = zip(self._column(name, "open_interest"), self._column(name, "volume"), strict=True)
            for day, activity in zip(self._column(name, "trading_day"), figures, strict=True):
                days[day][place] = activity
        first_day = min(days)
        opening = {
            place: self._openings.get((months[place].contract.instrument_id, first_day), whole_day)
            for place, whole_day in days[first_day].items()
        }
        sequence = bar_mains.follow(months, days, opening, named)
        if not sequence:
            index.mains[product] = bar_mains.choose(months, days, opening)
            return sequence
        mains = index.mains[product] = [(0, months[sequence[min(sequence)]].contract.instrument_id)]
        for (last_day, old), (day, new) in pairwise(sequence.items()):
            if new != old:
                mains.append((last_day, months[new].contract.instrument_id))
                if old not in days[day] and months[old].expiry_day != last_day:
                    months[old].pauses.append(last_day)
        return sequence

    def _add_series(
        self, months: list[StoredContract], sequence: Mapping[int, int], places: Mapping[int, int]
    ) -> StoredContract:
        """Write a series, which takes each of its days from the month that `sequence` names."""
        name = months[0].product_key
        tables = [{day[0]: day for day in DAY.iter_unpack(self._days[one.contract.instrument_id])} for one in months]
        self._days[name] = bytearray().join(DAY.pack(*tables[place][day]) for day, place in sequence.items())
        visits = [(next(days), months[place].contract) for place, days in groupby(sequence, sequence.__getitem__)]
        last_day = max(sequence)
        last_month = months[sequence[last_day]]
        series = StoredContract(
            msgspec.structs.replace(last_month.contract, instrument_id=name),
            self._runs(name, places),
            offset=self._file.tell(),
            days=len(sequence),
            listing_day=min(sequence),
            expiry_day=last_day if last_month.expiry_day else 0,
            months=visits,
            whole_days={day: bar for day, place in sequence.items() if (bar := months[place].whole_days.get(day))},
        )
        self._file.write(self._days[name])
        return series
