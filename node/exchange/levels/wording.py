"""Defines how each version of the trading rules (rules level) formats the numbers in rejection messages, and how it
stores those messages in events.

Stored messages are part of the state hash, so a `Wording` never changes once its level is released.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from node.exchange.levels.frozen_texts import FROZEN_TEXTS, frozen_text
from node.exchange.messages import Message, encode
from node.exchange.types import DETAIL_MAX, MONEY_SCALE, RATE_SCALE

_NAMES: Final = {  # command field -> its name in the API and the configuration
    "tick_units": "price_tick",
    "tick_units * volume_multiple": "price_tick * volume_multiple",
    "pre_settlement_ticks": "pre_settlement",
    "trigger_ticks": "trigger_price",
    "order_turnover_units": "order_turnover",
    "order_turnover_max_units": "order_turnover_max",
}


class Wording(NamedTuple):
    """Formats and stores rejection messages for one rules level."""

    money: Callable[[int], str]  # an amount in money units
    currency: str  # suffix of an amount
    price: Callable[[int, int], str]  # a price in ticks, and the money units of a tick
    ticks: str  # suffix of a price
    numbered: Callable[[str, int], str]  # the id of an order (O), a conditional order (C) and others
    field: Callable[[str], str]  # the name of a field of a command
    value: Callable[[str, int, int], str]  # its value, and the money units of a tick
    suggests_offset: bool = False  # a rejected close names the offset that would close the available lots
    coded: bool = False  # events and state hold a message's code and values instead of its text

    def record(self, message: Message) -> str:
        """Convert a message to the string that is stored in events and in the state: an encoded code with values, or
        English text under older rules. Those have no text for the rejection of a later feature.
        """
        if self.coded or message.code not in FROZEN_TEXTS:
            return encode(message)
        return frozen_text(message, self.currency, self.ticks)[:DETAIL_MAX]

    def outside(self, field: str, value: int, least: int, most: int, tick_units: int = 0) -> Message:
        """Return the message for a field whose value is out of range."""
        shown, low, high = (self.value(field, number, tick_units) for number in (value, least, most))
        return Message("out_of_range", field=self.field(field), value=shown, least=low, most=high)


def decimal(number: int, scale: int) -> str:
    """Format `number` / `scale` (a power of ten) without trailing zeros.

    >>> decimal(9_299_650_000, 10_000), decimal(-125_000, 10_000), decimal(-1, 10_000)
    ('929965', '-12.5', '-0.0001')
    """
    whole, rest = divmod(abs(number), scale)
    digits = str(scale + rest)[1:].rstrip("0")
    return f"{'-' if number < 0 else ''}{whole}{'.' if digits else ''}{digits}"


def numbered(letter: str, number: int) -> str:
    """Format an id as the API shows it.

    >>> numbered("O", 42)
    'O0000000042'
    """
    return f"{letter}{number:010d}"


def _money(units: int) -> str:
    return decimal(units, MONEY_SCALE)


def _price(ticks: int, tick_units: int) -> str:
    return decimal(ticks * tick_units, MONEY_SCALE)


def _value(field: str, value: int, tick_units: int) -> str:
    if field in ("pre_settlement_ticks", "trigger_ticks"):
        return _price(value, tick_units)
    if field.startswith("tick_units") or field.endswith(("_amount", "_units")):
        return _money(value)
    return decimal(value, RATE_SCALE) if field.endswith("_rate") else str(value)


AS_STORED: Final = Wording(
    money=str,
    currency=" units",
    price=lambda ticks, tick_units: str(ticks),
    ticks=" ticks",
    numbered=lambda letter, number: str(number),
    field=str,
    value=lambda field, value, tick_units: str(value),
)
AS_ENTERED: Final = Wording(
    money=_money,
    currency=" yuan",
    price=_price,
    ticks="",
    numbered=numbered,
    field=lambda field: _NAMES.get(field, field),
    value=_value,
)
AS_ENTERED_WITH_LOTS: Final = AS_ENTERED._replace(suggests_offset=True)
AS_CODES: Final = AS_ENTERED_WITH_LOTS._replace(coded=True)
