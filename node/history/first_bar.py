"""Finds the start of a contract's real bars, before which its invented history must end."""

from __future__ import annotations

from api.context.parts import ApiContext
from api.operations.queries.history_pages import rows_of, run_series
from node.views.candles import Candles


async def first_bar_ns(context: ApiContext, candles: Candles, instrument_id: str) -> int | None:
    """Return the start of a listed contract's first minute bar, or None if it has none. Raises ApiError."""
    open_bar = candles.current(instrument_id, 60)
    sql = f"SELECT timestamp FROM klines WHERE instrument_id = '{instrument_id}' AND period = 60"  # noqa: S608
    stored = {"rolls": [(0, instrument_id)], "period": 60}
    request = {"sql": sql, "order": ["timestamp"], "first": 0, "count": 1, "stored": stored}
    rows = await rows_of(await run_series(context, request, {"klines": None}, ""))
    if rows:
        return int(rows[0]["timestamp"])
    return None if open_bar is None else open_bar.start_ns
