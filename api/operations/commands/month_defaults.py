"""The default terms and schedule of a month that is listed by hand. They are those of an automatic listing."""

from __future__ import annotations

from datetime import date
from typing import Any, Final

from api.context.parts import ApiContext
from node.exchange.commands import SetSchedule, Terms
from node.exchange.machine import Machine
from node.exchange.types import MarginRule
from node.terms.contract_months import Month, delivery_month, last_trading_day
from node.terms.contracts import ContractsConfig
from node.terms.listings import CHARGES, OTHER_PART, Exact, TermsConfig, date_of
from node.terms.products import shipped
from node.terms.whole_market import limit_rate_of

LIMITS: Final = ("limit_up_rate", "limit_down_rate")


def terms(context: ApiContext, product_id: str, digits: str, listing_day: date | None) -> dict[str, Any]:
    """Return the default terms of the month whose code ends in `digits`, as fields of `InstrumentConfig`."""
    table = context.policy.configured_product(product_id)
    defaults = _price_limits(product_id) if table is None else _of_table(context.machine, table, digits)
    defaults["expiry_day"] = _expiry_day(context, table, product_id, digits, listing_day)
    return defaults | _shipped_charges(product_id, defaults)


def schedule(context: ApiContext, listing: Terms) -> SetSchedule | None:
    """Return the command that gives a new month its product's schedule and order fees, or None if it gets none."""
    machine = context.machine
    exchange, _, code = listing.instrument_id.partition(".")
    table = context.policy.configured_product(f"{exchange}.{listing.product}")
    if table is None or not table.schedule or not machine.rules.has_schedules:
        return None
    if table.schedule == "new_exchange" and not machine.created_at_level:
        return None
    if not 0 < machine.trading_day <= listing.expiry_day:
        return None
    delivery = delivery_month(code.removeprefix(listing.product), date_of(machine.trading_day))
    if delivery is None:
        return None
    month = Month(delivery.year, delivery.month, date_of(listing.expiry_day))
    if month.code(exchange, listing.product) != code:  # such as cu701, whose command would change cu2701
        return None
    return table.schedule_command(month, _holidays(context, table.calendar))


def _of_table(machine: Machine, table: ContractsConfig, digits: str) -> dict[str, Any]:
    """Return a table's terms, except for its trading hours: a request without `sessions` asks for none."""
    defaults = {name: getattr(table, name) for name in TermsConfig.__struct_fields__}
    del defaults["sessions"]
    if (both_limits := defaults.pop("limit_rate")) is not None:  # a request can replace one of the two
        defaults |= dict.fromkeys(LIMITS, both_limits)
    for part, other in OTHER_PART.items():  # a request that removes this part must not get the product table's other
        if defaults[part] and defaults[other] is None:
            defaults[other] = Exact(0)
    if table.name is not None:
        defaults["name"] = table.name + digits
    if not machine.rules.has_median:
        del defaults["trade_price"]
    venue = machine.venues.get(table.exchange)
    if venue is not None and table.product in venue.margin_rules:  # all months of a product share one margin rule
        defaults["margin_rule"] = MarginRule(venue.margin_rules[table.product]).name.lower()
    return defaults


def _shipped_charges(product_id: str, defaults: dict[str, Any]) -> dict[str, Any]:
    """Return the product table's margins and fees that `defaults` lacks, so that a request can remove one part."""
    product = shipped().products.get(product_id)
    charges: dict[str, Any] = {}
    for charge in CHARGES if product is not None else ():
        parts = f"{charge}_rate", f"{charge}_amount"
        if all(defaults.get(part) is None for part in parts):
            charges |= {part: getattr(product, part) for part in parts}
    return charges


def _price_limits(product_id: str) -> dict[str, Any]:
    product = shipped().products.get(product_id)
    if product is None or product.listing is None:
        return {}
    return dict.fromkeys(LIMITS, limit_rate_of(product))


def _expiry_day(
    context: ApiContext, table: ContractsConfig | None, product_id: str, digits: str, listing_day: date | None
) -> date | None:
    """Return a month's last trading day, or None if it is unknown or has passed."""
    product = shipped().products.get(product_id)
    if table is not None:
        rule = table.rule
        calendar_id = table.calendar
    elif product is not None:
        rule = product.last_trading_day
        calendar_id = product.calendar
    else:
        return None
    if rule is None or not context.machine.trading_day:
        return None
    today = date_of(context.machine.trading_day)
    month = delivery_month(digits, today)
    if month is None:
        return None
    last_day = last_trading_day(rule, month.year, month.month, _holidays(context, calendar_id))
    return last_day if last_day >= max(today, listing_day or today) else None


def _holidays(context: ApiContext, calendar_id: str) -> frozenset[date]:
    calendar = context.machine.calendars.get(calendar_id)
    return context.schedule.holidays if calendar is None else frozenset(map(date_of, calendar.holidays))
