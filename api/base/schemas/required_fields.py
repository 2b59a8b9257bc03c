"""The response fields that a node always sends, which the API documents mark as required.

The Structs in `qaexchange.bodies` have defaults so that clients can read responses from older nodes. The documents
describe what this release sends.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import fields

from qaexchange.bodies import events, market, orders, pages, positions, receipts

RECEIPT: Final = "receipt"  # the client adds it to its results; in a response it is beside `data`, not inside

# Types whose fields are always sent.
WHOLE: Final[tuple[type[Any], ...]] = (
    receipts.Receipt,
    pages.Page,
    orders.Outcome,
    orders.CancelAllResult,
    orders.Order,
    positions.Position,
    market.Tick,
    market.Level,
    market.Orderbook,
    events.AccountEvent,
    events.BookDelta,
    events.BookSnapshot,
    events.ConditionalEvent,
    events.LiquidationEvent,
    events.LeaderChange,
)
# Exceptions: fields that are sent only when they apply.
OPTIONAL: Final[dict[type[Any], set[str]]] = {orders.CancelAllResult: {"instrument_id", "repeated"}}


def always(kind: type[Any]) -> set[str]:
    """Return the names of the fields of a response type that a node always sends."""
    whole = {field.encode_name for base in WHOLE if issubclass(kind, base) for field in fields(base)}
    whole -= OPTIONAL.get(kind, set())
    return whole - {RECEIPT} | {field.encode_name for field in fields(kind) if field.required}


def whole_kinds() -> list[type[Any]]:
    """Return the response types whose fields are all present in every response, including their subclasses."""
    found = list(WHOLE)
    for kind in found:
        found += kind.__subclasses__()
    return found
