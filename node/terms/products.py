"""The built-in product table (`products.toml`): contract sizes, margins, fees, sessions, months and holidays."""

from __future__ import annotations

import functools
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from importlib.resources import files
from typing import Annotated, Any, Final, Literal, NamedTuple

import msgspec

from node.exchange.commands import SetCalendar
from node.exchange.types import Phase
from node.terms.contract_months import Cycle, LastDayRule, Months
from node.terms.decimals import Exact
from node.terms.schedules import OrderFeeTable, ScheduleTable

PRODUCT_PATTERN: Final = r"^[A-Za-z0-9]{1,16}$"
EXCHANGE_PATTERN: Final = r"^[A-Z]{2,8}$"
_TIME: Final = re.compile(r"([0-3][0-9]):([0-5][0-9])")

MarginRuleName = Literal["larger_side", "sum"]
ClassName = Literal["index_future", "commodity_future", "bond_future"]
PhaseName = Literal["pre_open", "auction_order", "auction_no_cancel", "auction_match", "continuous", "break"]
Pattern = tuple[tuple[str, str, PhaseName], ...]  # (begin, end, phase), "HH:MM"


class FormerContract(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A product's contract size and tick before the exchange changed them."""

    volume_multiple: int
    price_tick: Exact
    until: date | None = None  # its last trading day; None: not known
    recordings_only: bool = False  # new instruments never get it
    months: tuple[int, int] | None = None  # the first and last delivery month that had it (YYYYMM); None: all
    earlier_tick: Exact | None = None  # a still older tick size, which only recordings get
    earlier_until: date | None = None  # its last trading day


class Listing(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The terms with which `[products]` in `cluster.toml` lists an actively traded product."""

    price: Exact  # of the main contract
    day: date  # of that price
    limit_rate: Exact | None = None  # None: not known
    volume_max: int


class Product(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The specification of one exchange's futures product. Each margin and fee is the sum of a rate (a fraction of
    turnover) and an amount (money per lot).

    A margin without a reliable source is omitted, and must be set when an instrument is listed.
    """

    exchange: Annotated[str, msgspec.Meta(pattern=EXCHANGE_PATTERN)]
    product: Annotated[str, msgspec.Meta(pattern=PRODUCT_PATTERN)]
    name: str
    volume_multiple: int
    price_tick: Exact
    former: FormerContract | None = None
    instrument_class: ClassName = "commodity_future"
    margin_long_rate: Exact | None = None
    margin_long_amount: Exact | None = None
    margin_short_rate: Exact | None = None
    margin_short_amount: Exact | None = None
    open_rate: Exact = Exact(0)
    open_amount: Exact = Exact(0)
    close_rate: Exact = Exact(0)
    close_amount: Exact = Exact(0)
    close_today_rate: Exact = Exact(0)
    close_today_amount: Exact = Exact(0)
    margin_rule: MarginRuleName = "larger_side"
    calendar: str = ""  # id; empty: around the clock
    months: str = ""  # name of a cycle; empty: not known
    last_trading_day: LastDayRule | None = None
    sector: str = ""
    main_months: Months | None = None  # those that usually become the main contract; None: all
    listing: Listing | None = None


class Member(NamedTuple):
    """A product's place in a family of products that the generated market moves together."""

    family: str
    correlation: float  # with the family's common factor


class _CalendarTable(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    id: str
    exchange: Annotated[str, msgspec.Meta(pattern=EXCHANGE_PATTERN)]
    day: str  # name of a pattern
    night: str = ""


class _File(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    patterns: dict[str, Pattern]
    calendars: tuple[_CalendarTable, ...]
    products: tuple[Product, ...]
    cycles: dict[str, Cycle] = {}
    holidays: tuple[date, ...] = ()
    schedules: tuple[ScheduleTable, ...] = ()
    order_fees: tuple[OrderFeeTable, ...] = ()
    families: dict[str, dict[str, Exact]] = {}


@dataclass(frozen=True, slots=True)
class ProductTable:
    """The built-in table of futures products, keyed by EXCHANGE.product. It also holds their trading calendars (by id,
    without holidays), their rules for contract months (by name), and the holidays.
    """

    products: Mapping[str, Product]
    calendars: Mapping[str, SetCalendar]
    cycles: Mapping[str, Cycle]
    holidays: tuple[date, ...]
    schedules: Mapping[str, ScheduleTable] = field(default_factory=dict)  # by EXCHANGE.product
    families: Mapping[str, Member] = field(default_factory=dict)  # likewise

    def calendars_of(self, exchange: str) -> list[str]:
        return [calendar.calendar_id for calendar in self.calendars.values() if calendar.exchange == exchange]


@functools.cache
def shipped() -> ProductTable:
    """Return the built-in table of futures products, read from `products.toml`."""
    return parse(files("node.terms").joinpath("products.toml").read_text(encoding="utf-8"))


def parse(text: str) -> ProductTable:
    """Parse a table of futures products in the format of `products.toml`. Raises ValueError if it is invalid."""
    raw = tomllib.loads(text, parse_float=Decimal)
    file = msgspec.convert(raw, _File, dec_hook=_exact)
    patterns = {name: [_phase(*row) for row in pattern] for name, pattern in file.patterns.items()}
    calendars: dict[str, SetCalendar] = {}
    for table in file.calendars:
        if table.id in calendars:
            raise ValueError(f"calendar {table.id} is defined twice")
        for pattern in (table.day, table.night):
            if pattern and pattern not in patterns:
                raise ValueError(f"calendar {table.id}: the session pattern {pattern} is not defined")
        night = patterns[table.night] if table.night else []
        calendars[table.id] = SetCalendar(table.id, table.exchange, patterns[table.day], night)
    products: dict[str, Product] = {}
    for product in file.products:
        key = f"{product.exchange}.{product.product}"
        if key in products:
            raise ValueError(f"product {key} is defined twice")
        calendar = calendars.get(product.calendar)
        if product.calendar and (calendar is None or calendar.exchange != product.exchange):
            raise ValueError(f"product {key}: {product.calendar} is not a calendar of {product.exchange}")
        if product.months and product.months not in file.cycles:
            raise ValueError(f"product {key}: the cycle of contract months {product.months!r} is not defined")
        products[key] = product
    schedules: dict[str, ScheduleTable] = {}
    for schedule in file.schedules:
        for key in schedule.products:
            if key not in products or key in schedules:
                raise ValueError(f"the schedule of {key}: the product is not defined, or has two schedules")
            schedules[key] = schedule
    for fees in file.order_fees:
        for key in fees.products:
            if key not in schedules or schedules[key].order_fees:
                raise ValueError(f"the order fees of {key}: the product has no schedule, or is listed twice")
            schedules[key] = msgspec.structs.replace(schedules[key], order_fees=fees.tiers)
    return ProductTable(products, calendars, file.cycles, file.holidays, schedules, _members(file))


def _members(file: _File) -> dict[str, Member]:
    keys = {product.product: f"{product.exchange}.{product.product}" for product in file.products}
    members: dict[str, Member] = {}
    for family, correlations in file.families.items():
        for code, correlation in correlations.items():
            if code not in keys or keys[code] in members or not 0 < correlation < 1:
                raise ValueError(f"family {family}: {code} must be a product of no other family, with a value below 1")
            members[keys[code]] = Member(family, float(correlation))
    return members


def _phase(begin: str, end: str, phase: str) -> tuple[int, int, int]:
    return _seconds(begin), _seconds(end), int(Phase[phase.upper()])


def _seconds(time: str) -> int:
    """Convert `HH:MM` to seconds of the day; 24:00 and later mean the next day. Raises ValueError."""
    match = _TIME.fullmatch(time)
    if match is None:
        raise ValueError(f"{time!r} is not a time in the form HH:MM")
    return int(match[1]) * 3_600 + int(match[2]) * 60


def _exact(kind: type, value: Any) -> Exact:
    assert kind is Exact, kind
    return Exact.of(value)
