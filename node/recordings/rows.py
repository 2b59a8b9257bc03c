"""Converts the text of one market data file to typed rows, each with its contract, time and trading day."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import compress
from typing import Final

import polars as pl

from node.exchange.trading_day.calendar import day_number, day_of
from node.exchange.types import MONEY_SCALE
from node.recordings import contracts, naming
from node.recordings.columns import CODE_PARTS, FIELDS, SECOND_CODE, TEXT_FIELDS
from node.recordings.contracts import Symbol
from node.recordings.errors import RecordingError
from node.recordings.numbers import Numbers, cleaned
from node.recordings.options import ReadOptions
from node.recordings.report import Report
from node.recordings.series import IN_SERIES, PRODUCT
from node.recordings.tables import LINE, Table
from node.recordings.times import Times, trading_day

BOOK_PRICES: Final = tuple(field for field in FIELDS if re.fullmatch(r"(bid|ask)\d", field))
TRADED_PRICES: Final = ("last", "open", "high", "low", "close", *BOOK_PRICES)  # must be multiples of the tick size
DAY_PRICES: Final = ("pre_settlement", "upper_limit", "lower_limit", "settlement")  # rounded to the tick size
VOLUMES: Final = ("total_volume", "volume", "new_volume")
SIZES: Final = (
    *VOLUMES,
    "open_interest",
    *(field for field in FIELDS if re.fullmatch(r"..._volume\d", field) and field != "new_volume"),
)
PRICE_MAX: Final = 10**10
LOTS_MAX: Final = 10**12
HUGE: Final = 1e100  # CTP writes the largest float for a missing price
BELOW_ZERO: Final = "a price is below zero, as in a series that was adjusted by differences"
NO_MONTH: Final = "the series names no month"
COMPUTED: Final = "the symbol is that of an adjusted series or an index, so these are not the months' real prices"
NO_VOLUME: Final = "the volume was missing, and became 0, so an import skips the bar"
_NEGATIVE: Final = "negative"  # a column
_NO_VOLUME: Final = "no_volume"  # a column
_MAIN_SERIES: Final = re.compile(r"[A-Z]+(0|88|99|L8|L9)")  # a file name such as IF0


class RowReader:
    """Converts one market data file to typed rows. Prices are in money units or null, sizes are in lots, and `day` is
    in days since 1970.
    """

    def __init__(
        self, table: Table, stem: str, options: ReadOptions, report: Report, *, split_series: bool = False
    ) -> None:
        """Prepare to read a file. If its content names no contract, the file name `stem` is tried as the contract's
        code.
        """
        self._table, self._options, self._report = table, options, report
        self._wanted = contracts.of_option(options)
        self._split_series = split_series and (self._wanted is None or self._wanted.instrument_id[-1].isdigit())
        self._stem = stem
        self._last_code: str | None = None  # of the previous chunk
        self._times = Times(table, options, report)
        self._numbers: Numbers | None = None
        self.symbols: dict[str, Symbol] = {}  # by instrument id
        self.spellings: dict[str, set[str]] = {}  # instrument id -> its codes in the file
        self.unknown: dict[str, int] = {}  # symbols that are not in the product table -> their first line
        self.negative_days: dict[str, set[int]] = {}  # by instrument id; a series that names its months has one
        self.count = 0  # rows so far, including those that were left out

    def chunks(self) -> Iterator[pl.DataFrame]:
        """Yield a market data file's rows for the requested contracts and days, in batches. Raises RecordingError."""
        fields = [field for field in self._table.columns.places if field not in TEXT_FIELDS]
        for chunk in self._table.chunks():
            self.count += chunk.height
            chunk = self._with_contracts(chunk)
            if not chunk.height:
                continue
            numbers = self._numbers = self._numbers or Numbers(self._table, chunk, fields, self._options)
            floats = _without_empty_depth(chunk.with_columns(numbers.parse(chunk, field) for field in fields))
            filled = [field for field in fields if field in floats.columns]
            floats = floats.with_columns(self._is_negative(floats).alias(_NEGATIVE))
            priced = pl.any_horizontal(pl.col(field).is_not_null() for field in filled if field in TRADED_PRICES)
            floats = floats.with_columns(self._lacks_volume().alias(_NO_VOLUME))
            typed = self._keep(self._typed(floats, filled), priced | pl.col(_NEGATIVE), "no price")  # as TqSdk pads
            if not typed.height:
                continue
            typed = typed.with_columns(time_ns=self._times.parse(typed))
            timed = [name for name, one in self.symbols.items() if contracts.calendar(one, 2100_01_01, self._options)]
            typed = typed.with_columns(day=trading_day(pl.col("time_ns"), pl.col("contract").is_in(timed)))
            if self._options.day:
                typed = self._keep(typed, pl.col("day") == day_number(self._options.day), "other trading days")
            typed = self._without_negative(typed)
            if (repaired := typed.filter(_NO_VOLUME)).height:
                self._report.repair(NO_VOLUME, repaired.height, self._table.name, repaired[LINE][0])
            yield typed.select("contract", "day", LINE, "time_ns", IN_SERIES, *filled)

    def _lacks_volume(self) -> pl.Expr:
        if not self._table.columns.has_bars:
            return pl.lit(False)
        return ~(pl.col("volume").abs() < HUGE).fill_null(False)

    def _is_negative(self, floats: pl.DataFrame) -> pl.Expr:
        """Return the condition for bars that go below zero. A single value, such as -1, marks a missing price."""
        if not self._table.columns.has_bars:
            return pl.lit(False)
        below = pl.col("low").is_between(-HUGE, 0, closed="none").fill_null(False)
        return below if floats.filter(below)["low"].n_unique() > 1 else pl.lit(False)

    def _without_negative(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Leave out the bars with negative prices, and remember their days."""
        if not rows[_NEGATIVE].any():
            return rows
        name = pl.when(IN_SERIES).then(PRODUCT).otherwise("contract")
        for contract, day in rows.filter(_NEGATIVE).select(name, "day").unique().iter_rows():
            self.negative_days.setdefault(contract, set()).add(day_of(day))
        return self._keep(rows, ~pl.col(_NEGATIVE), BELOW_ZERO)

    def _keep(self, rows: pl.DataFrame, wanted: pl.Expr, reason: str) -> pl.DataFrame:
        if (others := rows.filter(~wanted)).height:
            self._report.leave_out(reason, others.height, self._table.name, others[LINE][0])
        return rows.filter(wanted) if others.height else rows

    def _with_contracts(self, chunk: pl.DataFrame) -> pl.DataFrame:
        """Add a `contract` column to a batch of market data rows, and drop the rows of contracts that are unknown or
        were not requested.
        """
        if "instrument" in chunk.columns:
            texts = _codes(chunk)
            if self._table.columns.groups_contracts:
                texts = texts.forward_fill().fill_null(self._last_code or "")
                self._last_code = texts[-1]
        else:
            texts = pl.repeat(None, chunk.height, dtype=pl.String, eager=True)
        chunk = chunk.with_columns(self._has_underlying_month(chunk).alias(IN_SERIES))
        if "main_contract" in chunk.columns and self._split_series:
            chunk, texts = self._with_months(chunk, texts)
        elif any(part in chunk.columns for part in CODE_PARTS):
            chunk, texts = self._with_joined_codes(chunk, texts)
        if self._wanted is not None or not self._table.columns.has_bars:
            chunk = chunk.with_columns(pl.lit(False).alias(IN_SERIES))
        if 0 < texts.null_count() < len(texts):
            line = chunk.filter(texts.is_null())[LINE][0]
            raise RecordingError(
                "this row has no contract code", self._table.name, line, self._table.columns.label("instrument")
            )
        chunk = chunk.with_columns(contract=texts.fill_null(self._table.columns.instrument))
        names = {}
        firsts = chunk.select("contract", LINE, "^exchange$").filter(pl.col("contract").is_first_distinct())
        for row in firsts.iter_rows(named=True):
            symbol = self._symbol(row["contract"], (row.get("exchange") or "").strip(), row[LINE])
            names[row["contract"]] = "" if symbol is None else symbol.instrument_id
            if symbol is not None:
                self.symbols[symbol.instrument_id] = symbol
                self.spellings.setdefault(symbol.instrument_id, set()).add(row["contract"] or self._stem)
        contract = pl.col("contract")
        chunk = chunk.with_columns(contract=contract.replace_strict(names))
        if self._wanted is not None:
            chunk = self._keep(chunk, contract == self._wanted.instrument_id, "other contracts")
        else:
            chunk = self._keep(chunk, contract != "", "symbols that are not in the product table")
        return chunk

    def _has_underlying_month(self, chunk: pl.DataFrame) -> pl.Expr:
        """Return the condition for the rows of a TqSdk series, whose month is in the column `underlying_symbol`."""
        if not (self._split_series and self._table.columns.names_underlying):
            return pl.lit(False)
        condition = _names_month(chunk, "instrument")
        if SECOND_CODE in chunk.columns:
            condition &= ~_names_month(chunk, SECOND_CODE)
        return condition

    def _with_months(self, chunk: pl.DataFrame, codes: pl.Series) -> tuple[pl.DataFrame, pl.Series]:
        """Return the rows and their codes, with each row's month in place of a continuous series. If a series names
        the month of only some rows, leave out the others.
        """
        rows = chunk.with_columns(code=codes, main=cleaned(pl.col("main_contract")))
        own = pl.col("code").fill_null(self._table.columns.instrument or self._stem)
        months = [code for code in rows.select(own.unique()).to_series() if contracts.is_month(code)]
        named = [code for code in rows["main"].drop_nulls().unique() if contracts.is_month(code)]
        rows = rows.with_columns(main=pl.when(~own.is_in(months), pl.col("main").is_in(named)).then("main"))
        has_month = pl.col("main").is_not_null()
        rows = self._keep(rows, has_month | ~has_month.any().over(own), NO_MONTH)
        for code in rows.filter(has_month).select(own.unique(maintain_order=True)).to_series():
            if contracts.has_computed_prices(code):
                self._report.note(COMPUTED, code)
        rows = rows.with_columns(pl.col(IN_SERIES) | has_month)
        return rows.drop("code", "main"), rows["main"].fill_null(rows["code"])

    def _with_joined_codes(self, chunk: pl.DataFrame, codes: pl.Series) -> tuple[pl.DataFrame, pl.Series]:
        """Return the rows and their codes, with the months that the columns for the product and the month name.

        Rows with only a product's code remain its series, if no day has two months. A vendor's series, such as RB88,
        takes no months here, because a column of names may show today's month in every row.
        """
        if self._wanted is not None and not contracts.is_month(self._wanted.instrument_id):
            return chunk, codes
        default = self._table.columns.instrument
        if not default and self._wanted is None and (by_file := self._in_file_name()):
            default = self._stem if self._stem.isalpha() else by_file.instrument_id
        parts = {part: cleaned(pl.col(part)) if part in chunk.columns else pl.lit("") for part in CODE_PARTS}
        cells = chunk.select(own=codes.fill_null(default), **parts).fill_null("")
        joined = []
        for own, product, month in cells.unique().iter_rows():
            is_known = contracts.identify(own) is not None
            is_product = is_known and own.isalpha() and self._split_series
            is_unknown = not is_known and not contracts.is_option(own)
            code = naming.month_code(own, product, month) if is_product or is_unknown else None
            if code is not None:
                joined.append((own, product, month, code, is_product))
        if not joined:
            return chunk, codes
        schema = dict(cells.schema) | {"joined": pl.String(), IN_SERIES: pl.Boolean()}
        rows = cells.join(pl.DataFrame(joined, schema, orient="row"), cells.columns, "left", maintain_order="left")
        unjoined = rows.select(pl.concat_str(CODE_PARTS)).to_series()  # such as an option, which is then left out
        in_series = rows[IN_SERIES].fill_null(False) | chunk[IN_SERIES]
        return chunk.with_columns(in_series), rows["joined"].fill_null(codes).fill_null(unjoined)

    def _named_by_file(self) -> Symbol:
        """Return the contract of rows that name none. Raises RecordingError."""
        symbol = self._in_file_name()
        if symbol is None:
            remedy = "name the file after it, as in rb2410.csv, or give it with --instrument"
            raise RecordingError(f"the file does not name its contract; {remedy}", self._table.name)
        if self._wanted is None and self._stem.isalpha():
            self._report.note("the file's name is taken for a product, and its bars for a series", self._table.name)
        return symbol

    def _in_file_name(self) -> Symbol | None:
        """Return the contract that the file's name or else `--instrument` names."""
        wanted, stem = self._wanted, self._stem
        coded = re.search(r"\d{3}|\.", stem) or (wanted is None and _MAIN_SERIES.fullmatch(stem))
        if symbol := (contracts.identify(stem) if coded else None) or wanted:
            return symbol
        if self._table.columns.has_bars and stem.isalpha():
            return contracts.identify(stem)
        return naming.leading_contract(stem)

    def _symbol(self, text: str, exchange: str, line: int) -> Symbol | None:
        wanted = self._wanted
        if not text:
            return self._named_by_file()
        parts = re.split(r"[.#]", text.lower())
        if wanted is not None and wanted.product is None and wanted.instrument_id.partition(".")[2].lower() in parts:
            return wanted
        symbol = contracts.identify(text, exchange)
        if symbol is None:
            self.unknown.setdefault(text, line)
        return symbol

    def _typed(self, floats: pl.DataFrame, fields: list[str]) -> pl.DataFrame:
        """Convert a batch's price columns to money units (0.0001 each) and its size columns to lots. Raises
        RecordingError.
        """
        floats = floats.with_columns(pl.when(pl.col(field).abs() < HUGE).then(field) for field in fields)
        converted: list[pl.Expr] = []
        checks: list[tuple[str, pl.Expr, str]] = []  # a field, the condition for a wrong value, and the problem
        for field in fields:
            value = pl.col(field)
            if field in TRADED_PRICES or field in DAY_PRICES:
                checks.append((field, value > PRICE_MAX, f"the price {{}} is above the limit of {PRICE_MAX:,}"))
                converted.append(pl.when(value > 0).then((value * MONEY_SCALE).round().cast(pl.Int64)))
            elif field in SIZES:
                lots = value / float(self._options.lot)
                checks.append((field, lots.abs() > LOTS_MAX, f"{{}} is above the limit of {LOTS_MAX:,} lots"))
                fraction = (lots - lots.round()).abs() > 1e-3
                checks.append((field, fraction, "{} is not a whole number of lots; give the size of a lot with --lot"))
                if field != "open_interest":  # some files give open interest as a change, which may be negative
                    checks.append((field, value < 0, "expected a size of 0 or more, found {}"))
                    lots = lots.fill_null(0)
                converted.append(lots.round().cast(pl.Int64))
            elif field == "millisecond":
                checks.append((field, ~value.is_between(0, 999), "expected milliseconds from 0 to 999, found {}"))
            elif field == "turnover":
                converted.append(value / float(self._options.lot))
        failed = floats.select(wrong.any().alias(str(index)) for index, (_, wrong, _) in enumerate(checks)).row(0)
        for field, wrong, problem in compress(checks, failed):
            line, cell = floats.filter(wrong).select(LINE, field).row(0)
            label = self._table.columns.label(field)
            raise RecordingError(problem.format(f"{cell:.15g}"), self._table.name, line, label)
        return floats.with_columns(converted)


def _without_empty_depth(floats: pl.DataFrame) -> pl.DataFrame:
    """Drop the columns behind the best quotes if they have no price. They are most of the columns of a CTP dump."""
    deep = [name for name in floats.columns if name[-1] in "2345"]
    if any(floats[name].is_between(0, HUGE, closed="none").any() for name in deep if name in BOOK_PRICES):
        return floats
    return floats.drop(deep)


def _names_month(chunk: pl.DataFrame, column: str) -> pl.Expr:
    codes = cleaned(pl.col(column)).fill_null("")
    return codes.is_in([code for code in chunk.select(codes.unique()).to_series() if contracts.is_month(code)])


def _codes(chunk: pl.DataFrame) -> pl.Series:
    """Return the contract code of each row as the file spells it, or null if the row has none."""
    names = [name for name in ("instrument", SECOND_CODE) if name in chunk.columns]
    spellings = chunk.select(names).unique()
    bare = spellings.select(cleaned(pl.col(name)).fill_null("") for name in names).iter_rows()
    codes = pl.Series(
        "code", [contracts.more_exact(code, "".join(second)) or None for code, *second in bare], pl.String
    )
    if len(codes) == 1:
        return codes.new_from_index(0, chunk.height)
    return chunk.join(spellings.with_columns(codes), names, "left", nulls_equal=True, maintain_order="left")["code"]
