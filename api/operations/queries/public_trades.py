"""Lists an instrument's latest trades.

A listed contract has them all in memory. An expired one keeps only its last few there (`node.views.tape`), so the
earlier ones come from the history, for as long as it has them.
"""

from __future__ import annotations

from typing import Any

from api.access.limits import request_cost
from api.context.parts import ApiContext
from api.operations.queries.busts import mark_busted
from api.operations.queries.history_pages import Row, select, text
from api.operations.responses import objects as render
from node.exchange.contracts.instruments import Instrument
from node.views.fill import Fill


async def latest(context: ApiContext, instrument: Instrument, limit: int) -> list[Fill | Row]:
    """Return up to `limit` trades, newest first, for `body`. Raises ApiError."""
    fills = context.tape.public(instrument.instrument_id, limit)
    request_cost.count(len(fills))
    if limit > len(fills) and context.tape.has_shortened_instrument(instrument.instrument_id):
        return [*fills, *await _before(context, instrument, fills[-1], limit - len(fills))]
    return [*fills]


def body(instrument: Instrument, trade: Fill | Row) -> object:
    if isinstance(trade, Fill):
        return render.public_trade(trade.trade, instrument, trade.time_ns, trade.log_index, trade.busted)
    return trade


async def _before(context: ApiContext, instrument: Instrument, oldest: Fill, limit: int) -> list[dict[str, Any]]:
    """Return up to `limit` trades before `oldest` from the history, newest first. Raises ApiError."""
    rows = await select(
        context,
        f"""SELECT trade_id, price, volume, direction, timestamp, log_index FROM trades
        WHERE instrument_id = {text(instrument.instrument_id)} AND imported IS NULL
            AND log_index <= {oldest.log_index} AND trade_id < {oldest.trade.trade_id}
        ORDER BY log_index DESC, seq DESC LIMIT {min(limit, context.history.queries.limits.rows_max)}""",  # noqa: S608
        {"trades": None},
        fixed=True,
    )
    trades = [_from_row(instrument, row) for row in rows]
    await mark_busted(context, trades)
    return trades


def _from_row(instrument: Instrument, row: Row) -> dict[str, Any]:
    """Convert a history row to its API form (`render.PublicTrade`)."""
    return {
        "trade_id": render.trade_id(row["trade_id"]),
        "exchange_id": instrument.exchange,
        "instrument_id": instrument.instrument_id,
        "price": row["price"],
        "volume": row["volume"],
        "direction": row["direction"],
        "trade_time_ns": row["timestamp"],
        "log_index": row["log_index"],
    }
