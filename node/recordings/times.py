"""Converts the date and time columns of a file to nanoseconds since 1970, and finds each row's trading day."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta
from typing import Final
from zoneinfo import ZoneInfo

import polars as pl

from api.operations.tables.dates import DATE, AmbiguousDate, Dates
from node.exchange.trading_day.calendar import DAY_SECONDS, HOUR_SECONDS, SECOND_NS, SHANGHAI_SECONDS, day_number
from node.recordings.errors import RecordingError, quoted
from node.recordings.model import EVENING_NS
from node.recordings.night_dates import DAWN_NS, NightDates
from node.recordings.numbers import cleaned, cleaned_column
from node.recordings.options import ReadOptions
from node.recordings.report import Report
from node.recordings.tables import LINE, Table

HOUR_NS: Final = HOUR_SECONDS * SECOND_NS
DAY_NS: Final = DAY_SECONDS * SECOND_NS
SHANGHAI_NS: Final = SHANGHAI_SECONDS * SECOND_NS
LATE_BAR_NS: Final = 10**7  # older versions of Wind stamp each bar about 5 ms late
YEARS: Final = range(1980, 2200)
_EPOCH: Final = date(1970, 1, 1)
_EXCEL_EPOCH_DAYS: Final = 25_569  # the number that spreadsheets give 1970-01-01
_STAMP: Final = (
    r"^(?P<date>.*?)(?:\b-|[T_ ,]*)(?P<half>上午|下午)? ?(?P<hour>\d{1,2}):(?P<minute>\d\d)(?::(?P<second>\d\d))?"
    r"(?:[.,: ](?P<fraction>\d{1,9}))? ?(?P<meridiem>[AaPp][Mm])? ?"
    r"(?P<zone>Z|UTC|(?P<sign>[+-])(?P<zone_hours>\d\d):?(?P<zone_minutes>\d\d)?)?$"
)
_PLAIN_CLOCK: Final = r"^([01][0-9]|2[0-4]):[0-5][0-9]:[0-5][0-9]$"
_PLAIN_DATE: Final = r"^(19[89]|2[01][0-9])[0-9]-[01][0-9]-[0-3][0-9]$"
_GROUPED_DATE: Final = re.compile(r"^(19|20)[,. '’](\d{3})[,. '’](\d{3})(?:[.,]0+)?$")  # 20,181,009 from a spreadsheet
_COMPACT: Final = r"^((?:19|20)\d{6})[ T_]?(\d\d)(\d\d)(\d\d)?\.?(\d*)$"  # 20181010090000500
_SINCE_EPOCH: Final = r"^1\d{9}(\d{3}){0,3}(\.\d+)?$|^1(\.\d+)?[eE]\+?(0?9|12|15|18)$"
_NIGHT: Final = (pl.col("clock") >= EVENING_NS) | (pl.col("clock") < DAWN_NS)


def _previous_weekday(day: pl.Expr) -> pl.Expr:
    return day - pl.when((day + 3) % 7 == 0).then(3).otherwise(1)


def _moved_back(rows: pl.DataFrame, nights: pl.Expr) -> pl.DataFrame:
    """Replace the trading day of some night session rows with their calendar day."""
    calendar_day = _previous_weekday(pl.col("day")) + (pl.col("clock") < DAWN_NS)
    return rows.with_columns(day=pl.when(nights).then(calendar_day).otherwise("day"))


def trading_day(time_ns: pl.Expr, has_sessions: pl.Expr) -> pl.Expr:
    """Return the trading day of each timestamp, as days since 1970. A night session belongs to the next weekday.

    Holidays can be ignored, because there is no night session before a holiday.
    """
    day = (time_ns + SHANGHAI_NS + pl.when(has_sessions).then(DAY_NS - EVENING_NS).otherwise(0)) // DAY_NS
    weekday = (day + 3) % 7
    return day + pl.when(weekday > 4).then(7 - weekday).otherwise(0)


class Times:
    """Parses the dates and times of one file. Their format is detected from the first rows."""

    def __init__(self, table: Table, options: ReadOptions, report: Report) -> None:
        """Prepare to parse a file's times in the time zone given by `--zone`. Raises RecordingError if that zone is
        unknown.
        """
        self._table, self._options, self._report = table, options, report
        self._field = next((field for field in ("time", "date", "trading_day") if field in table.columns.places), "")
        self._clock_digits = 0  # of a time of day that is written as a number, such as 93000 or 0930
        self._night_date = options.night_date
        self._evidence = NightDates()
        self._guess = ""  # how the night rows so far were read, if the file does not say
        self._stated = {True: NightDates(), False: NightDates()}  # likewise for a column of trading days: CZCE, others
        self._stated_guesses: dict[bool, str] = {}
        self._dates: Dates | None = None
        self._offset_ns, self._zone = _zone(options.zone)
        self._shift_ns = int(options.shift * SECOND_NS)

    def parse(self, chunk: pl.DataFrame) -> pl.Series:
        """Parse the timestamps in a batch of market data rows as nanoseconds since 1970. The batch must have a
        `contract` column. Raises RecordingError.
        """
        if not self._field:
            return self._on_stated_day(chunk)
        rows = chunk.with_columns(stamp=chunk[self._field])
        if rows["stamp"].str.contains(_PLAIN_CLOCK).all(ignore_nulls=False):
            return self._in_zone(self._with_date(_with_plain_clock(rows)))
        if self._table.columns.has_bars and rows["stamp"].str.contains(_PLAIN_DATE).all(ignore_nulls=False):
            dated = rows.with_columns(clock=pl.lit(0, pl.Int64), offset=pl.lit(None, pl.Int64), date_text="stamp")
            return self._in_zone(self._with_date(dated))
        rows = rows.with_columns(cleaned_column(rows["stamp"]))
        self._check(rows, pl.col("stamp").is_null(), self._field, "the time is missing")
        if not self._options.date_format and rows["stamp"].str.contains(_SINCE_EPOCH).all():
            return self._since_epoch(rows) + self._shift_ns
        rows = self._with_clock(rows.with_columns(stamp=self._with_colons(rows["stamp"])))
        return self._in_zone(self._with_date(rows))

    def _on_stated_day(self, chunk: pl.DataFrame) -> pl.Series:
        """Return the times of daily bars whose date is in the file's title or name. Raises RecordingError."""
        repeated = chunk.filter(~pl.col("contract").is_first_distinct())
        if repeated.height:
            problem = (
                f"{repeated['contract'][0]} has several rows, but no column has their times; "
                "give --columns TITLE=time, where TITLE is that column's title"
            )
            raise RecordingError(problem, self._table.name, repeated[LINE][0])
        self._report.note("the rows have no date, so they get that of the file's title or name", self._table.name)
        midnight_ns = day_number(self._table.columns.day) * DAY_NS - SHANGHAI_NS
        return pl.repeat(midnight_ns, chunk.height, dtype=pl.Int64, eager=True)

    def _check(self, rows: pl.DataFrame, wrong: pl.Expr, field: str, problem: str) -> None:
        if rows.select(wrong.any()).item():
            found = rows.filter(wrong)
            cell = found[field][0]
            shown = f"{problem}, found {quoted(cell)}" if cell and cell.strip() else problem
            raise RecordingError(shown, self._table.name, found[LINE][0], self._table.columns.label(field))

    def _since_epoch(self, rows: pl.DataFrame) -> pl.Series:
        """Parse Unix timestamps that are given in seconds, milliseconds, microseconds or nanoseconds."""
        stamp = pl.col("stamp")
        self._check(rows, stamp.str.contains(r"^1(\.\d{1,6})?E"), self._field, "a spreadsheet has rounded the time")
        number = stamp.cast(pl.Float64)
        scale = pl.lit(10, pl.Int64).pow(18 - number.log10().floor().cast(pl.Int64))
        exact = stamp.str.replace(r"\.0+$", "").cast(pl.Int64, strict=False) * scale
        return rows.select(exact.fill_null((number * scale / 1_000).round().cast(pl.Int64) * 1_000)).to_series()

    def _with_colons(self, stamps: pl.Series) -> pl.Series:
        """Rewrite times that are plain numbers, such as 93000, in the form 09:30:00."""
        if stamps.str.contains(":", literal=True).all():
            return stamps
        stamps = stamps.str.replace(r"^(\d+)\.0+$", "${1}")
        separate = self._field == "time" and (
            {"date", "trading_day"} & set(self._table.columns.places) or self._options.day
        )
        dated = stamps.str.contains(r"^(19|20)\d\d(0\d|1[012])[0-3]\d$").all()
        if separate and not dated and stamps.str.contains(r"^\d{1,9}$").all():
            longest = max(stamps.str.len_chars())
            self._clock_digits = max(self._clock_digits, 4 if longest <= 4 else 6 if longest <= 6 else 9)
            digits = stamps.str.zfill(self._clock_digits).str.pad_end(9, "0")
            return digits.str.replace(r"^(..)(..)(..)(...)$", "${1}:${2}:${3}.${4}")
        if stamps.str.contains(r"^(\d{5}|0)\.\d+$").any():  # a spreadsheet's days since 1900
            days = stamps.cast(pl.Float64, strict=False)
            moments = ((days - _EXCEL_EPOCH_DAYS) * DAY_SECONDS * 1_000).round().cast(pl.Int64).cast(pl.Datetime("ms"))
            written = moments.dt.to_string("%H:%M:%S%.3f" if (days < 1).all() else "%Y-%m-%d %H:%M:%S%.3f")
            return written.fill_null(stamps)
        written = stamps.str.replace(_COMPACT, "${1} ${2}:${3}:${4}.${5}")
        return written.str.replace(r":?\.$", "")

    def _with_clock(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Parse each row's time of day, and add the columns `clock` (ns since midnight), `offset` (from UTC, if stated)
        and `date_text` (the unparsed date).
        """
        rows = rows.with_columns(parts=pl.col("stamp").str.extract_groups(_STAMP))

        def text(name: str) -> pl.Expr:
            return pl.col("parts").struct.field(name)

        def number(name: str) -> pl.Expr:
            return text(name).cast(pl.Int64).fill_null(0)

        timed = text("hour").is_not_null()
        invalid = (number("hour") > 24) | (number("minute") > 59) | (number("second") > 59)
        problem = "expected a time like 09:30:00.5"
        if not self._table.columns.has_bars:
            invalid |= ~timed
            if not rows.select(timed.any()).item():
                problem += " (if another column has it, give --columns TITLE=time)"
        self._check(rows, invalid, self._field, problem)
        half = pl.coalesce(text("meridiem").str.to_lowercase(), text("half"))
        hour = (
            pl.when(half.is_null())
            .then(number("hour"))
            .otherwise(number("hour") % 12 + 12 * half.is_in(["pm", "下午"]))
        )
        fraction = text("fraction").str.pad_end(9, "0").cast(pl.Int64).fill_null(0)
        fraction = pl.when(fraction > 0).then(fraction).otherwise(_milliseconds(rows))
        if self._table.columns.has_bars:
            fraction = pl.when(fraction > LATE_BAR_NS).then(fraction).otherwise(0)
        offset = (number("zone_hours") * 60 + number("zone_minutes")) * 60 * SECOND_NS
        return rows.with_columns(
            clock=(hour * 3_600 + number("minute") * 60 + number("second")) * SECOND_NS + fraction,
            offset=pl.when(text("sign") == "-").then(-offset).when(text("zone").is_not_null()).then(offset),
            date_text=pl.when(timed).then(text("date")).otherwise("stamp"),
        )

    def _with_date(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Add the column `day`: the calendar date of each row, as days since 1970."""
        places = self._table.columns.places
        if (rows["date_text"] != "").any():
            dated = self._days(rows, rows["date_text"], self._field)
        elif "date" in places and self._field == "time" and cleaned_column(rows["date"]).count():
            dated = self._days(rows, rows["date"], "date")
        elif "trading_day" in places and self._field != "trading_day":
            dated = self._days(rows, rows["trading_day"], "trading_day")
            if not self._night_date:
                return self._from_trading_days(rows.with_columns(day=dated))
        elif self._options.day:
            dated, self._night_date = (
                pl.repeat(day_number(self._options.day), rows.height, dtype=pl.Int64, eager=True),
                self._night_date or "trading",
            )
        else:
            problem = "the rows have no date; give their trading day with --day, or --columns TITLE=date"
            raise RecordingError(problem, self._table.name, rows[LINE][0], self._table.columns.label(self._field))
        rows = rows.with_columns(day=dated)
        day = pl.col("day")
        if not (rows["clock"] > 0).any():  # daily bars
            return rows
        night = _NIGHT
        of_dce = pl.lit(False)  # DCE puts the trading day in ActionDay, so its rows say nothing about the others
        in_shanghai = (self._offset_ns, self._zone) == (SHANGHAI_NS, "") or self._zone == "Asia/Shanghai"
        if "trading_day" in places and not self._night_date and in_shanghai:
            stated = self._days(rows, rows["trading_day"], "trading_day")
            local = pl.col("offset").fill_null(SHANGHAI_NS) == SHANGHAI_NS
            of_dce = night & local & pl.col("contract").str.starts_with("DCE.") & (day == stated)
        if (self._night_date or self._guess_night_date(rows.filter(~of_dce))) == "calendar":
            night = of_dce
        return _moved_back(rows, night)

    def _from_trading_days(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Date rows that have only a trading day. At night, CZCE's feed writes the calendar day into that field."""
        if not (rows["clock"] > 0).any():  # daily bars
            return rows
        nights = _NIGHT
        for of_czce, evidence in self._stated.items():
            chosen = pl.col("contract").str.starts_with("CZCE.") == of_czce
            if not (own := rows.filter(chosen)).height:
                continue
            evidence.add(own)
            if of_czce in self._stated_guesses or own.select(_NIGHT.any()).item():
                reading = evidence.reading_of_trading_days(doubted=of_czce)
                if reading is None or reading != self._stated_guesses.setdefault(of_czce, reading):
                    raise self._unclear_nights("trading_day")
                if reading == "calendar":
                    self._report.note("the trading day of CZCE's night rows is their calendar day", self._table.name)
                    nights &= ~chosen
        return _moved_back(rows, nights)

    def _unclear_nights(self, field: str) -> RecordingError:
        return RecordingError(
            "cannot tell whether night session rows are dated by calendar day or by their trading day; "
            "give --night-date calendar or --night-date trading",
            self._table.name,
            column=self._table.columns.label(field),
        )

    def _guess_night_date(self, rows: pl.DataFrame) -> str:
        """Return what the dates of night session rows mean. Raises RecordingError if the evidence conflicts."""
        self._evidence.add(rows)
        if rows["clock"].is_between(DAWN_NS, EVENING_NS, closed="left").all() and not self._guess:
            return "calendar"
        reading = self._evidence.reading()
        if reading is None or reading != (self._guess or reading):
            raise self._unclear_nights("date" if "date" in self._table.columns.places else self._field)
        if reading == "trading":
            self._report.note("night session rows are dated by their trading day", self._table.name)
        self._guess = reading
        return reading

    def _days(self, rows: pl.DataFrame, texts: pl.Series, field: str) -> pl.Series:
        """Parse a column of dates as days since 1970. Each distinct date is parsed only once."""
        runs = texts.rle().struct.field("value")
        if not self._options.date_format and runs.str.contains(_PLAIN_DATE).all(ignore_nulls=False):
            days = texts.str.to_date("%Y-%m-%d", strict=False)
            if not days.has_nulls():
                return days.cast(pl.Int64)
        spellings = runs.unique(maintain_order=True).to_frame("text").with_columns(bare=cleaned(pl.col("text")))
        bare = [_GROUPED_DATE.sub(r"\1\2\3", text or "") for text in spellings["bare"]]
        bare = [re.sub(r"^(\d{8}|\d{5})\.0+$", r"\1", text) for text in bare]
        self._dates = self._dates or Dates(match["date"] for text in bare if (match := DATE.fullmatch(text)))
        numbers = []
        for text, spelled in zip(spellings["text"], bare, strict=True):
            try:
                numbers.append((self._date(spelled, self._dates) - _EPOCH).days)
            except ValueError as error:
                self._check(rows, pl.lit(texts.eq_missing(text)), field, str(error))
        if len(numbers) == 1:
            return pl.Series(numbers).new_from_index(0, len(texts))
        return texts.replace_strict(spellings["text"], numbers, return_dtype=pl.Int64)

    def _date(self, text: str, dates: Dates) -> date:
        """Parse one date. Raises ValueError."""
        expected = "expected a date like 2024-01-31 (or give --date-format)"
        try:
            if layout := self._options.date_format:
                expected = f"expected a date in the format {layout}"
                found = datetime.strptime(text, layout).date()
            elif re.fullmatch(r"[2-6]\d{4}", text):
                found = _EPOCH + timedelta(int(text) - _EXCEL_EPOCH_DAYS)
            elif match := DATE.fullmatch(text):
                found = dates.read(match["date"])
            else:
                raise ValueError(expected)
        except AmbiguousDate:
            ambiguous = "cannot tell whether the day or the month comes first; give --date-format %d/%m/%Y or %m/%d/%Y"
            raise ValueError(ambiguous) from None
        except ValueError, re.error:
            raise ValueError(expected) from None
        if found.year not in YEARS:
            raise ValueError(f"expected a year from {YEARS[0]} to {YEARS[-1]}")
        return found

    def _in_zone(self, rows: pl.DataFrame) -> pl.Series:
        local = pl.col("day") * DAY_NS + pl.col("clock")
        zoned = local - self._offset_ns
        if self._zone:
            moment = local.cast(pl.Datetime("ns")).dt.replace_time_zone(
                self._zone, ambiguous="earliest", non_existent="null"
            )
            zoned = moment.dt.epoch("ns")
        rows = rows.with_columns(time_ns=pl.coalesce(local - pl.col("offset"), zoned))
        self._check(rows, pl.col("time_ns").is_null(), self._field, f"this time does not exist in {self._zone}")
        return rows["time_ns"] + self._shift_ns


def _milliseconds(rows: pl.DataFrame) -> pl.Expr:
    """Return the column of milliseconds in nanoseconds, or 0 if there is none."""
    return pl.col("millisecond").fill_null(0).cast(pl.Int64) * 10**6 if "millisecond" in rows.columns else pl.lit(0)


def _with_plain_clock(rows: pl.DataFrame) -> pl.DataFrame:
    """Add the columns of `Times._with_clock` for CTP's times, such as 09:30:00, without the slow general pattern."""
    hour, minute, second = (pl.col("stamp").str.slice(start, 2).cast(pl.Int64) for start in (0, 3, 6))
    clock = (hour * 3_600 + minute * 60 + second) * SECOND_NS + _milliseconds(rows)
    return rows.with_columns(clock=clock, offset=pl.lit(None, pl.Int64), date_text=pl.lit(""))


def _zone(name: str) -> tuple[int, str]:
    """Parse `--zone` as (UTC offset in ns, "") for a fixed offset, or as (0, name) for a named time zone. Raises
    RecordingError.
    """
    if not name:
        return SHANGHAI_NS, ""
    if match := re.fullmatch(r"(?:UTC|GMT)?(?:([+-])(0?\d|1[0-4])(?::?([0-5]\d))?)?", name, re.IGNORECASE):
        minutes = int(match[2] or 0) * 60 + int(match[3] or 0)
        return (-1 if match[1] == "-" else 1) * minutes * 60 * SECOND_NS, ""
    try:
        return 0, ZoneInfo(name).key
    except KeyError, ValueError, OSError:
        raise RecordingError(f"--zone {quoted(name)}: expected a name like America/Chicago, UTC or +08:00") from None
