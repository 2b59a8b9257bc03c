"""The `[[instruments]]` tables of `cluster.toml`, and their conversion to `ListInstrument` commands.

Omitted terms come from the product table (`products`) if it has the product. Nothing is rounded: a price must be a
multiple of the tick, money a multiple of 0.0001, and a rate may have at most nine decimals.
"""

from __future__ import annotations

from datetime import date
from decimal import Decimal
from typing import Annotated, Any, Final, Literal

import msgspec

from node.exchange.commands import ListInstrument, ListMedianInstrument, SetPriceBand
from node.exchange.contracts.instruments import terms_fault
from node.exchange.levels.wording import AS_ENTERED
from node.exchange.types import (
    MONEY_SCALE,
    NOTIONAL_UNITS_MAX,
    PRICE_TICKS_MAX,
    TEXT_MAX,
    VOLUME_MAX,
    AuctionRule,
    InstrumentClass,
    MarginRule,
    SettlementRule,
)
from node.terms.decimals import EXACT, Exact, TermError, money_units, rate_units
from node.terms.products import PRODUCT_PATTERN, ClassName, MarginRuleName, Product, shipped

__all__ = [
    "INSTRUMENT_ID_PATTERN",
    "PRODUCT_PATTERN",
    "Exact",
    "InstrumentConfig",
    "TermError",
    "state_day",
]

INSTRUMENT_ID_PATTERN: Final = r"^[A-Z]{2,8}\.[A-Za-z0-9]{1,32}$"
ALWAYS: Final = "always"  # sessions: around the clock
BY_PRODUCT: Final = "product"  # sessions: the calendar of the product table
CHARGES: Final = ("margin_long", "margin_short", "open", "close", "close_today")  # each is a rate plus an amount
OTHER_PART: Final = {
    **{f"{charge}_rate": f"{charge}_amount" for charge in CHARGES},
    **{f"{charge}_amount": f"{charge}_rate" for charge in CHARGES},
}


def state_day(day: date) -> int:
    """Convert a date to the integer YYYYMMDD that the exchange stores."""
    return day.year * 10_000 + day.month * 100 + day.day


def date_of(day: int) -> date:
    """Convert a valid integer of the form YYYYMMDD to a date."""
    return date(day // 10_000, day // 100 % 100, day % 100)


def unknown_product(exchange: str, product: str) -> str:
    return f"the product table has no {product} of {exchange}"


def calendar_of(exchange: str, product: str, sessions: str) -> str:
    """Return the id of the trading calendar that the `sessions` setting selects, or "" for round-the-clock trading.

    Raises TermError.
    """
    if sessions == ALWAYS:
        return ""
    if sessions == BY_PRODUCT:
        known = shipped().products.get(f"{exchange}.{product}")
        if known is None:
            problem = f"{unknown_product(exchange, product)}; use always or the id of a calendar"
            raise TermError("sessions", repr(sessions), problem)
        return known.calendar
    calendars = shipped().calendars_of(exchange)
    if sessions not in calendars:
        problem = f"is not a calendar of {exchange}; use {', '.join((ALWAYS, BY_PRODUCT, *calendars))}"
        raise TermError("sessions", repr(sessions), problem)
    return sessions


class TermsConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The contract settings that the `[[instruments]]` and `[[contracts]]` tables of `cluster.toml` have in common.

    A margin or fee is the sum of a rate (a fraction of turnover) and an amount (money per lot). For a product in the
    built-in product table, the name, multiplier, tick, class, margin rule, margins and fees are optional. Setting
    either the rate or the amount of a margin or fee replaces both of the table's values, but a margin's 0 removes
    only the part that it names. For other products, margins are required (0 is allowed) and fees default to 0.
    """

    product: Annotated[str, msgspec.Meta(pattern=PRODUCT_PATTERN)]
    pre_settlement: Exact
    name: Annotated[str, msgspec.Meta(min_length=1, max_length=TEXT_MAX)] | None = None
    volume_multiple: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] | None = None
    price_tick: Exact | None = None
    instrument_class: ClassName | None = None
    sessions: Annotated[str, msgspec.Meta(min_length=1, max_length=TEXT_MAX)] = ALWAYS
    limit_rate: Exact | None = None  # sets both price limits
    limit_up_rate: Exact | None = None  # or set each separately; 0: no limit
    limit_down_rate: Exact | None = None
    volume_min: Annotated[int, msgspec.Meta(ge=1, le=VOLUME_MAX)] = 1
    volume_max: Annotated[int, msgspec.Meta(ge=1, le=VOLUME_MAX)] = 500
    market_volume_max: Annotated[int, msgspec.Meta(ge=0, le=VOLUME_MAX)] = 0
    margin_long_rate: Exact | None = None
    margin_long_amount: Exact | None = None
    margin_short_rate: Exact | None = None
    margin_short_amount: Exact | None = None
    open_rate: Exact | None = None
    open_amount: Exact | None = None
    close_rate: Exact | None = None
    close_amount: Exact | None = None
    close_today_rate: Exact | None = None
    close_today_amount: Exact | None = None
    position_limit: Annotated[int, msgspec.Meta(ge=0, le=10**9)] = 0
    margin_rule: MarginRuleName | None = None
    auction_rule: Literal["nearest_reference", "middle"] = "nearest_reference"
    settlement_rule: Literal["day_average", "last_hour_average", "last_price"] = "day_average"
    trade_price: Literal["resting", "median"] = "resting"


class InstrumentConfig(TermsConfig, frozen=True, kw_only=True):
    """One `[[instruments]]` table of `cluster.toml`, which defines an instrument to list."""

    instrument_id: Annotated[str, msgspec.Meta(pattern=INSTRUMENT_ID_PATTERN)]
    listing_day: date | None = None
    expiry_day: date | None = None
    price_band_rate: Exact | None = None  # how far from the last price an order may trade at once; 0: no band

    @property
    def exchange(self) -> str:
        return self.instrument_id.partition(".")[0]

    @property
    def known_product(self) -> Product | None:
        """The entry for this instrument's product in the built-in product table, or None."""
        return shipped().products.get(f"{self.exchange}.{self.product}")

    @property
    def calendar(self) -> str:
        """The id of the instrument's trading calendar, or "" for round-the-clock trading. Raises TermError if the
        configured calendar is unknown.
        """
        return calendar_of(self.exchange, self.product, self.sessions)

    def command(self) -> ListInstrument:
        """Return the command that lists this instrument. Raises TermError for the first invalid setting."""
        price_tick, volume_multiple = self._contract()
        tick_units = money_units("price_tick", price_tick)
        if tick_units < 1:
            raise TermError("price_tick", price_tick, "must be above 0")
        pre_settlement_ticks = _ticks("pre_settlement", self.pre_settlement, price_tick)
        if self.volume_max < self.volume_min:
            raise TermError(
                "volume_max",
                self.volume_max,
                f"below volume_min = {self.volume_min}; the maximum order size must be at least the minimum",
            )
        if self.market_volume_max and not self.volume_min <= self.market_volume_max <= self.volume_max:
            problem = f"must be 0 or volume_min = {self.volume_min} to volume_max = {self.volume_max}"
            raise TermError("market_volume_max", self.market_volume_max, problem)
        if self.listing_day and self.expiry_day and self.expiry_day < self.listing_day:
            raise TermError(
                "expiry_day",
                self.expiry_day,
                f"before listing_day = {self.listing_day}; an instrument cannot expire before it is listed",
            )
        if tick_units * volume_multiple * pre_settlement_ticks > NOTIONAL_UNITS_MAX:
            limit = Decimal(NOTIONAL_UNITS_MAX) / MONEY_SCALE
            raise TermError(
                "volume_multiple",
                volume_multiple,
                f"one lot is worth more than the maximum order value ({limit:f}); lower the multiplier or the price",
            )
        margin_long_rate, margin_long_amount = self._charge("margin_long")
        margin_short_rate, margin_short_amount = self._charge("margin_short")
        open_rate, open_amount = self._charge("open")
        close_rate, close_amount = self._charge("close")
        close_today_rate, close_today_amount = self._charge("close_today")
        self.band()  # validates the price band
        kind = ListMedianInstrument if self.trade_price == "median" else ListInstrument
        terms = kind(
            instrument_id=self.instrument_id,
            name=self._name(),
            product=self.product,
            volume_multiple=volume_multiple,
            tick_units=tick_units,
            pre_settlement_ticks=pre_settlement_ticks,
            limit_up_rate=self._limit("limit_up_rate"),
            limit_down_rate=self._limit("limit_down_rate"),
            volume_min=self.volume_min,
            volume_max=self.volume_max,
            margin_long_rate=margin_long_rate,
            margin_long_amount=margin_long_amount,
            margin_short_rate=margin_short_rate,
            margin_short_amount=margin_short_amount,
            open_rate=open_rate,
            open_amount=open_amount,
            close_rate=close_rate,
            close_amount=close_amount,
            close_today_rate=close_today_rate,
            close_today_amount=close_today_amount,
            position_limit=self.position_limit,
            margin_rule=int(MarginRule[self._term("margin_rule", "larger_side").upper()]),
            market_volume_max=self.market_volume_max,
            instrument_class=int(InstrumentClass[self._term("instrument_class", "commodity_future").upper()]),
            calendar=self.calendar,
            listing_day=state_day(self.listing_day) if self.listing_day else 0,
            expiry_day=state_day(self.expiry_day) if self.expiry_day else 0,
            auction_rule=int(AuctionRule[self.auction_rule.upper()]),
            settlement_rule=int(SettlementRule[self.settlement_rule.upper()]),
        )
        fault = terms_fault(terms, AS_ENTERED)  # the state machine's own check, so it accepts what passes here
        if fault:
            field = fault.partition(" ")[0]
            key = field if field in self.__struct_fields__ else "price_tick"
            raise TermError(key, getattr(self, key), fault)
        return terms

    def band(self) -> SetPriceBand | None:
        """Return the command that sets this instrument's price band after it is listed, or None if no band is
        configured. Raises TermError for an invalid rate.
        """
        if not self.price_band_rate:
            return None
        return SetPriceBand(self.instrument_id, rate_units("price_band_rate", self.price_band_rate))

    def _term(self, key: str, default: Any = None) -> Any:
        """Return the value of the contract term `key`, from the configuration or else from the built-in product table.

        For a product that is not in that table, fall back to `default`. Raises TermError if no value is found.
        """
        value = getattr(self, key)
        product = self.known_product
        if value is None:
            value = default if product is None else getattr(product, key)
        if value is None:
            raise TermError(key, "(missing)", f"{self._unknown_product()}, so set this term explicitly")
        return value

    def _contract(self) -> tuple[Exact, int]:
        """Return the instrument's tick size and contract multiplier.

        If the product's tick size has changed, and the reference price is a multiple of only the old one, return the
        old tick size and multiplier, so that a configuration from before the change still works.
        """
        price_tick: Exact = self._term("price_tick")
        product = self.known_product
        former = product.former if product is not None and self.price_tick is None else None
        if (
            former is not None
            and not former.recordings_only
            and EXACT.remainder(self.pre_settlement, price_tick)
            and not EXACT.remainder(self.pre_settlement, former.price_tick)
        ):
            return former.price_tick, self.volume_multiple or former.volume_multiple
        return price_tick, self._term("volume_multiple")

    def _unknown_product(self) -> str:
        return unknown_product(self.exchange, self.product)

    def _name(self) -> str:
        """Return the instrument's display name. The default is the product's name followed by the contract month, such
        as 沪铜2701.
        """
        if self.name is not None:
            return self.name
        code = self.instrument_id.partition(".")[2]
        return f"{self._term('name')}{code.removeprefix(self.product)}"

    def _limit(self, key: str) -> int:
        """Return the upper or lower daily price limit as a rate relative to the reference price, in units of 1e-9. 0
        means no limit.
        """
        if self.limit_rate is not None and not 0 < self.limit_rate < 1:
            raise TermError("limit_rate", self.limit_rate, "must be above 0 and below 1 (0.1 is 10 %)")
        rate: Exact | None = getattr(self, key)
        if rate is None:
            return rate_units("limit_rate", self.limit_rate or Exact(0))
        if self.limit_rate is not None:
            raise TermError(key, rate, "limit_rate already sets both limits; remove one of the two settings")
        if not 0 <= rate < 1:
            raise TermError(key, rate, "must be at least 0 (no limit) and below 1 (0.1 is 10 %)")
        return rate_units(key, rate)

    def _charge(self, of: str) -> tuple[int, int]:
        """Return the rate and the per-lot amount of a margin or fee.

        A configured value replaces both of the built-in product table's, so a fee of 0 is free. A margin is waived
        only if both its parts are 0.
        """
        rate: Exact | None = getattr(self, f"{of}_rate")
        amount: Exact | None = getattr(self, f"{of}_amount")
        product = self.known_product
        is_replaced = bool(rate or amount) if of.startswith("margin") else (rate, amount) != (None, None)
        if product is not None and not is_replaced:
            rate = getattr(product, f"{of}_rate") if rate is None else rate
            amount = getattr(product, f"{of}_amount") if amount is None else amount
        if rate is None and amount is None and of.startswith("margin"):
            side = of.removeprefix("margin_")
            problem = f"set the margin of a {side} lot with {of}_rate or {of}_amount (0 for no margin)"
            raise TermError(f"{of}_rate", "(missing)", problem)
        return rate_units(f"{of}_rate", rate or Exact(0)), money_units(f"{of}_amount", amount or Exact(0))


def _ticks(key: str, price: Decimal, price_tick: Decimal) -> int:
    """Convert a price to ticks. If it is not a multiple of the tick, raise TermError with the two nearest valid
    prices.
    """
    ticks, rest = EXACT.divmod(price, price_tick)
    if rest:
        below = EXACT.multiply(ticks, price_tick)
        above = EXACT.add(below, price_tick)
        problem = f"not a multiple of price_tick = {price_tick}; the nearest valid prices are {below} and {above}"
        raise TermError(key, price, problem)
    if not 1 <= ticks <= PRICE_TICKS_MAX:
        raise TermError(key, price, f"must be 1 to {PRICE_TICKS_MAX} times the tick size, {price_tick}")
    return int(ticks)
