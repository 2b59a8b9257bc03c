"""Chooses the tick size, margins, fees and limits with which a recording's contracts are listed on the exchange."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date
from decimal import Decimal
from typing import Any, Final

from msgspec.structs import replace

from node.exchange.commands import ListInstrument, SetSchedule
from node.exchange.types import MONEY_SCALE
from node.recordings.contracts import delivery_month
from node.recordings.model import Contract
from node.terms.contract_months import Month, last_trading_day
from node.terms.contracts import ContractsConfig
from node.terms.decimals import Exact
from node.terms.listings import InstrumentConfig, TermsConfig, date_of
from node.terms.products import shipped

MARGIN_RATE: Final = Exact("0.1")  # for a product whose margin is neither configured nor in the product table

Configured = Sequence[InstrumentConfig | ContractsConfig]


def terms_of(contract: Contract, pre_settlement_ticks: int, configured: Configured) -> ListInstrument:
    """Return the command that lists a recorded contract as an instrument that trades around the clock and never
    expires. Raises TermError.

    The tick and multiplier are the recording's. Margins, fees and limits are those that the configuration gives the
    product, or else those of the product table. Such a product also trades at the median price, as its exchange does.
    """
    exchange = contract.instrument_id.partition(".")[0]
    known = shipped().products.get(f"{exchange}.{contract.product}")
    own = _configured(contract, configured)
    fields: dict[str, Any] = {} if own is None else {name: getattr(own, name) for name in TermsConfig.__struct_fields__}
    if own is None and known is not None:  # otherwise the rest of a large order would fill at its own limit
        fields["trade_price"] = "median"
    for side in ("margin_long", "margin_short"):
        names = f"{side}_rate", f"{side}_amount"
        if all(fields.get(name) is None and getattr(known, name, None) is None for name in names):
            fields[names[0]] = MARGIN_RATE
    tick = Decimal(contract.tick_units) / MONEY_SCALE
    fields |= {
        "instrument_id": contract.instrument_id,
        "product": contract.product,
        "name": None if known is not None else contract.instrument_id.partition(".")[2],
        "price_tick": Exact(tick),
        "volume_multiple": contract.volume_multiple,
        "pre_settlement": Exact(tick * pre_settlement_ticks),
        "sessions": "always",
    }
    return InstrumentConfig(**fields).command()


def month_of(
    contract: Contract, trading_day: int, configured: Configured, holidays: frozenset[date] = frozenset()
) -> Month | None:
    """Return the month of a contract that traded on a day, or None if it has none or its last day is unknown.
    `holidays` are added to those of the product table.
    """
    known = shipped().products.get(_product_key(contract))
    rule = getattr(_configured(contract, configured), "last_trading_day", None) or (known and known.last_trading_day)
    if not rule or (delivery := delivery_month(contract.instrument_id, trading_day)) is None:
        return None
    return Month(*delivery, last_trading_day(rule, *delivery, holidays.union(shipped().holidays)))


def schedule_of(contract: Contract, trading_day: int, configured: Configured) -> SetSchedule | None:
    """Return a contract's margin steps and order fees, unless the configuration lists its product without them. A
    continuous series gets no steps.
    """
    own, table = _configured(contract, configured), shipped().schedules.get(_product_key(contract))
    if table is None or (own is not None and not getattr(own, "schedule", False)):
        return None
    if (fees := getattr(own, "order_fees", None)) is not None:
        table = replace(table, order_fees=fees)
    if (month := month_of(contract, trading_day, configured)) is None:
        table = replace(table, steps=(), both_sides_before_last=None, both_sides_in_delivery=False)
        month = Month(trading_day // 10_000, 1, date_of(trading_day))
    exchange = contract.instrument_id.partition(".")[0]
    command = table.command(exchange, contract.product, month, frozenset(shipped().holidays))
    steps = [(day, margin, 0, lots) for day, margin, _, lots in command.steps]  # the files bring the price limits
    return replace(command, instrument_id=contract.instrument_id, steps=steps, widenings=[])


def _product_key(contract: Contract) -> str:
    return f"{contract.instrument_id.partition('.')[0]}.{contract.product}"


def _configured(contract: Contract, configured: Configured) -> InstrumentConfig | ContractsConfig | None:
    return next((one for one in configured if f"{one.exchange}.{one.product}" == _product_key(contract)), None)
