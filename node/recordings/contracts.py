"""Identifies contracts by the symbols that data vendors use, and looks up their tick sizes, multipliers and past
trading sessions.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Final, NamedTuple

import msgspec

from node.exchange.commands import SetCalendar
from node.exchange.trading_day.calendar import Calendar, day_number, moment
from node.exchange.types import MONEY_SCALE, Phase
from node.recordings.errors import RecordingError, quoted
from node.recordings.model import Contract
from node.recordings.options import ReadOptions
from node.terms.products import Product, shipped

SINGLE_COUNTING_DAY: Final = 2020_01_01  # before it, the commodity exchanges counted both sides of a trade
_EXCHANGES: Final = {
    name: exchange
    for exchange, names in {
        "SHFE": "SHFE XSGE SHF",
        "DCE": "DCE XDCE",
        "CZCE": "CZCE XZCE ZCE CZC",
        "CFFEX": "CFFEX CCFX CFX CFE",
        "INE": "INE XINE",
        "GFEX": "GFEX GFE",
    }.items()
    for name in names.split()
}
_CODE: Final = re.compile(r"(?P<product>[A-Za-z]+?)(?:(?P<month>\d{3,4})|88|888|99|L8|L9|0|HOT|\d\d)?")
_MONTH: Final = re.compile(r"[A-Za-z](\d\d?)(0[1-9]|1[012])$")
_OPTION: Final = re.compile(r"\d{3}-?[CP]-?\d", re.IGNORECASE)
_INSTRUMENT_ID: Final = re.compile(r"[A-Z]{2,8}\.[A-Za-z0-9]{1,32}")
_CONTINUOUS_MONTHS: Final = ("888", "889", "8888", "9999")
_COMPUTED: Final = re.compile(r"^KQ\.i@|[A-Z](888|889|8888|99|L9)\b", re.IGNORECASE)
_ORDERS, _MATCH, _TRADING = int(Phase.AUCTION_ORDER), int(Phase.AUCTION_MATCH), int(Phase.CONTINUOUS)
_EARLY_OPENING: Final = [(33_000, 33_240, _ORDERS), (33_240, 33_300, _MATCH), (33_300, 41_400, _TRADING)]  # 09:15
# Calendar -> (the last trading day, the end of the night session until then in seconds), oldest first.
_LONGER_NIGHTS: Final = {"DCE.23": ((2015_05_08, 95_400), (2019_03_29, 84_600)), "CZCE.23": ((2019_12_11, 84_600),)}


class Symbol(NamedTuple):
    """The futures contract that a data vendor's symbol refers to."""

    instrument_id: str  # EXCHANGE.product for a continuous series
    product: Product | None  # None if the product table does not have it

    @property
    def exchange(self) -> str:
        return self.instrument_id.partition(".")[0]


class Hours(NamedTuple):
    """The time ranges (in ns) within a trading day in which a contract can have valid market data."""

    trading: list[tuple[int, int]]  # continuous trading, as (start, end)
    auctions: list[tuple[int, int]]  # from the matching of an auction to the start of trading


@functools.cache
def _products() -> dict[str, Product]:
    return {product.product.lower(): product for product in shipped().products.values()}


def identify(text: str, exchange: str = "") -> Symbol | None:
    """Return the contract that a data vendor's symbol refers to, or None if its product is not in the built-in product
    table.

    >>> symbols = "RB2409", "rb2401.SHFE", "MA1805.XZCE", "KQ.m@CZCE.CF", "CFFEX.IF.HOT"
    >>> [identify(one).instrument_id for one in symbols]
    ['SHFE.rb2409', 'SHFE.rb2401', 'CZCE.MA805', 'CZCE.CF', 'CFFEX.IF']
    """
    parts = text.rpartition("@")[2].split(".")
    named = {_EXCHANGES[part.upper()] for part in (*parts, exchange) if part.upper() in _EXCHANGES}
    code = _CODE.fullmatch("".join(part for part in parts if part.upper() not in _EXCHANGES))
    product = _products().get(code["product"].lower()) if code else None
    if code is None or product is None or named - {product.exchange}:
        return None
    month = "" if code["month"] in _CONTINUOUS_MONTHS else code["month"] or ""
    return Symbol(f"{product.exchange}.{product.product}{month[-3:] if product.exchange == 'CZCE' else month}", product)


def delivery_month(instrument_id: str, trading_day: int) -> tuple[int, int] | None:
    """Return the year and month in a contract's code, or None if it has none. A trading day supplies the decade.

    >>> delivery_month("CZCE.SR001", 2019_06_03), delivery_month("SHFE.rb2405", 2024_01_02)
    ((2020, 1), (2024, 5))
    """
    if not (found := _MONTH.search(instrument_id)):
        return None
    span = 10 ** len(found[1])
    earliest = trading_day // 10_000 - span // 2
    return earliest + (int(found[1]) - earliest) % span, int(found[2])


def is_series(instrument_id: str) -> bool:
    """Return True for the id of a continuous series, which joins the months of a product.

    >>> is_series("DCE.i"), is_series("DCE.i2405"), is_series("SIM.GOOG")
    (True, False, False)
    """
    return not instrument_id[-1].isdigit() and identify(instrument_id) is not None


def has_computed_prices(code: str) -> bool:
    """Return True if a vendor's symbol is that of an adjusted series or an index.

    >>> [has_computed_prices(code) for code in ("RB889", "RB8888.XSGE", "KQ.i@SHFE.rb", "RB88", "RB9999.XSGE")]
    [True, True, True, False, False]
    """
    return _COMPUTED.search(code) is not None


def is_month(code: str) -> bool:
    """Return True if a vendor's symbol is that of a single month."""
    symbol = identify(code)
    return symbol is not None and symbol.instrument_id[-1].isdigit()


def is_option(code: str) -> bool:
    return bool(_OPTION.search(code))


def with_decade(instrument_id: str, trading_day: int) -> str:
    """Return an id with two digits for the year. CZCE writes one, so its codes repeat every ten years.

    >>> with_decade("CZCE.SR405", 2014_03_04), with_decade("CZCE.SR", 2014_03_04)
    ('CZCE.SR1405', 'CZCE.SR')
    """
    month = delivery_month(instrument_id, trading_day) if instrument_id.startswith("CZCE.") else None
    return instrument_id if month is None else f"{instrument_id.rstrip('0123456789')}{month[0] % 100:02}{month[1]:02}"


def more_exact(code: str, second: str) -> str:
    """Choose between two columns that may name a row's contract. The first wins, unless it names only the product, or
    the second names an option on it.

    >>> more_exact("IF", "IF2403"), more_exact("rb2405", "RB88"), more_exact("m2405", "m2405-C-3000")
    ('IF2403', 'rb2405', 'm2405-C-3000')
    """
    if not code or _OPTION.search(second):
        return second
    first, other = identify(code), identify(second)
    bare = first is not None and not re.search(r"\d|@|HOT", code)
    return second if bare and other is not None and other.instrument_id[-1].isdigit() else code


def of_option(options: ReadOptions) -> Symbol | None:
    """Return the contract that `--instrument` names, or None without that option. Raises RecordingError."""
    if options.sessions not in ("", "none", *shipped().calendars):
        raise RecordingError(
            f"--sessions {quoted(options.sessions)}: expected 'none' or one of {', '.join(shipped().calendars)}"
        )
    if not options.instrument:
        return None
    if known := identify(options.instrument):
        return known
    if not (_INSTRUMENT_ID.fullmatch(options.instrument) and options.tick and options.multiplier):
        raise RecordingError(
            f"--instrument {quoted(options.instrument)}: this contract is not in the built-in product table; "
            "write it as EXCHANGE.code, and give --tick and --multiplier"
        )
    return Symbol(options.instrument, None)


def terms(symbol: Symbol, options: ReadOptions) -> list[Contract]:
    """Return the possible tick sizes and multipliers of a contract: the current ones first, then the former ones if its
    tick size has changed.
    """
    product = symbol.product
    if product is None:
        assert options.tick is not None
        name = re.sub(r"\d+$", "", code := symbol.instrument_id.partition(".")[2]) or code
        return [Contract(symbol.instrument_id, name, _units(options.tick), options.multiplier)]
    former, sizes = product.former, [product, product.former]
    if former and former.months and (month := delivery_month(symbol.instrument_id, former.months[1] * 100)):
        sizes = [former if former.months[0] <= month[0] * 100 + month[1] <= former.months[1] else product]
    return [
        Contract(
            symbol.instrument_id,
            product.product,
            _units(options.tick or one.price_tick),
            options.multiplier or one.volume_multiple,
        )
        for one in sizes
        if one is not None
    ]


def _units(tick: Decimal) -> int:
    units = tick * MONEY_SCALE
    if not 0 < units <= 10**12 or units != int(units):
        raise RecordingError(f"--tick {tick}: expected a positive multiple of 0.0001")
    return int(units)


def counted_twice(symbol: Symbol, trading_day: int) -> bool:
    """Return True if, on that day, the contract's exchange reported volume by counting both the buyer and the seller of
    each trade.
    """
    return symbol.product is not None and symbol.exchange != "CFFEX" and trading_day < SINGLE_COUNTING_DAY


def calendar(symbol: Symbol, trading_day: int, options: ReadOptions) -> SetCalendar | None:
    """Return a contract's sessions on a trading day, or None if it trades around the clock."""
    calendars = shipped().calendars
    if options.sessions or symbol.product is None:
        return calendars.get(options.sessions)
    if symbol.product.product in ("rb", "hc", "bu") and trading_day <= 2016_05_03:
        return calendars["SHFE.01"]
    today = calendars.get(symbol.product.calendar)
    if today is None:
        return None
    if today.calendar_id == "CFFEX.index" and trading_day <= 2015_12_31:
        return msgspec.structs.replace(today, day=[*_EARLY_OPENING, *calendars["CFFEX.bond"].day[3:]])
    if today.calendar_id == "CFFEX.bond" and trading_day <= 2020_07_17:
        return msgspec.structs.replace(today, day=[*_EARLY_OPENING, *today.day[3:]])
    for last_day, end in _LONGER_NIGHTS.get(today.calendar_id, ()):
        if trading_day <= last_day:
            *auction, (start, _, phase) = today.night
            return msgspec.structs.replace(today, night=[*auction, (start, end, phase)])
    return today


def hours(sessions: SetCalendar, trading_day: int) -> Hours:
    """Return the trading hours and auctions of a trading day, in time order."""
    number = day_number(trading_day)
    evening = Calendar("", "", [], [], []).night_before(number)
    phases: Sequence[tuple[int, int, int]] = [
        (moment(day, start), moment(day, end), phase)
        for day, pattern in ((evening, sessions.night), (number, sessions.day))
        for start, end, phase in pattern
    ]
    return Hours(*([(start, end) for start, end, phase in phases if phase == wanted] for wanted in (_TRADING, _MATCH)))
