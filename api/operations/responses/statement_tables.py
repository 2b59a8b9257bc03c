"""An account's daily statement as rows of data, from the same details as its text."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any

from api.operations.responses import objects as render
from api.operations.responses.statement_margins import charged_margins
from api.operations.responses.statement_text import ROWS_MAX, Details, HeldLot, Row, bust_adjustment
from node.exchange.events import AccountSettled


def tables(settled: AccountSettled, details: Details) -> dict[str, Any]:
    """Render a statement's summary, and the rows that add up to it."""
    order_fees = [
        {name: row[name] for name in ("instrument_id", "messages", "traded_orders", "fee")}
        for row in details.order_fees
    ]
    return {
        "summary": render.statement_body(settled),
        "positions": list(_positions(details.held, settled)),
        "trades": [_trade(fill) for fill in details.fills[:ROWS_MAX]],
        "order_fees": order_fees,
        "bust_adjustment": render.money(bust_adjustment(settled, details)),
        "truncated": len(details.fills) > ROWS_MAX,
        "incomplete": not details.is_complete,
    }


def _trade(fill: Row) -> dict[str, Any]:
    copied = ("instrument_id", "direction", "offset", "price", "volume", "close_profit")
    return {
        "trade_id": render.trade_id(fill["trade_id"]),
        "trade_time_ns": fill["timestamp"],
        **{name: fill[name] for name in copied},
        "commission": fill["fee"],
    }


def _positions(held_lots: Sequence[HeldLot], settled: AccountSettled) -> Iterator[dict[str, Any]]:
    lot_margins = [(held_lot.instrument, held_lot.direction, held_lot.margin) for held_lot in held_lots]
    margins = charged_margins(lot_margins, settled)
    sides: dict[tuple[str, int], list[HeldLot]] = defaultdict(list)
    for held_lot in held_lots:
        sides[held_lot.instrument.instrument_id, held_lot.direction].append(held_lot)
    for (instrument_id, direction), lots in sides.items():
        yield {
            "instrument_id": instrument_id,
            "side": "LONG" if direction > 0 else "SHORT",
            "volume": sum(held_lot.lot.volume for held_lot in lots),
            "settlement_price": render.money(lots[0].price),
            "position_profit": render.money(sum(held_lot.profit for held_lot in lots)),
            "margin": render.money(margins[instrument_id, direction]),
        }
