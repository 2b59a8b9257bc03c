"""Queries of the stored history for WebSocket clients: older chart data, account statements and fills."""

from __future__ import annotations

from typing import Any, Final

import trio

from api.access.limits.chunking import render_in_chunks
from api.base.errors import ApiError
from api.base.ports import QueryOutput, Scope
from api.base.schemas.trading import INT64_MAX
from api.context.parts import ApiContext
from api.operations.queries import evicted_trades, history_lists
from api.operations.queries.history_pages import Row, run_select, run_series
from api.operations.queries.whole_lists import HistoryReader
from api.operations.responses import objects as render
from api.socket_backend.queries import PastFills, PastStatement
from api.socket_backend.values import FillPage, OwnFill, Statement
from node.exchange.admin.trade_bust import busted_today

SCOPE: Final[Scope] = dict.fromkeys(("klines", "trades", "books", "settlements", "market_corrections"))
TIMEOUT_S: Final = 25.0  # slightly less than a client waits for its first snapshot
CHART_TIMEOUT_S: Final = 300.0  # after a reconnect, TqSdk waits for ever for a chart that was refused
RETRY_S: Final = 0.2
FILLS_PER_PAGE: Final = 2_000  # a page is sent to a socket worker without a pause


async def prepare_chart(context: ApiContext, instrument_id: str) -> None:
    """Wait up to `TIMEOUT_S` for the market generator to make an instrument's history."""
    end = trio.current_time() + TIMEOUT_S
    while not await context.market.prepare_chart(instrument_id) and trio.current_time() < end:  # noqa: ASYNC110
        await trio.sleep(RETRY_S)


async def rows(
    context: ApiContext, sql: str, whose: str, charted: str = "", series: dict[str, Any] | None = None
) -> QueryOutput:
    """Run a SQL SELECT on the stored history, retrying while the query pool is busy or this node is repairing its
    history. Raises ApiError.
    """
    end = trio.current_time() + TIMEOUT_S
    last_try = end if series is None else trio.current_time() + CHART_TIMEOUT_S
    if charted:
        await prepare_chart(context, charted)
    has_met_gap = False
    while True:
        late = trio.current_time() >= (last_try if context.monitoring.health.is_fetching_history() else end)
        is_final = late or not context.history.gaps()
        # Rows that no node has may be missing for ever, so only the queries of their tables wait for them.
        if is_final or not (has_met_gap or context.monitoring.health.is_fetching_history()):
            try:
                if series is not None:
                    answer = await run_series(context, {"sql": sql, **series}, SCOPE, whose)
                else:
                    answer = await run_select(context, sql, SCOPE, whose)
                if is_final or not answer.gaps:
                    return answer
                has_met_gap = True
            except ApiError as error:
                if error.body.retry != "after_ms" or trio.current_time() >= last_try:
                    raise
        await trio.sleep(RETRY_S)


async def statement(context: ApiContext, asked: PastStatement) -> Statement | None:
    """Return an account's settlement statement for a trading day, from memory or the stored history, or None if there
    is none. Raises ApiError.
    """
    account = context.machine.accounts.get(asked.account_id)
    if account is None:
        return None
    settled = await history_lists.statement(context, account, asked.trading_day, asked.whose)
    if settled is None:
        return None
    closes = await history_lists.expiries(context, account, asked.trading_day, asked.whose)
    contracts = context.hub.market.contracts
    return Statement(account.account_name, settled, tuple((one, contracts.of(one.instrument_id)) for one in closes))


async def fills(context: ApiContext, asked: PastFills) -> FillPage:
    """Read a page of an account's fills. A self-trade has one fill for each side. Raises ApiError."""
    limit = min(FILLS_PER_PAGE, context.history.queries.limits.rows_max)
    request = {"table": "fills", "time": (asked.start_ns, INT64_MAX), "before": asked.before, "limit": limit}
    stored = await HistoryReader(context, asked.whose, TIMEOUT_S).page(request, {"fills": [asked.account_id]})
    busted = set(busted_today(context.machine))

    def own_fill(row: Row) -> OwnFill:
        fill = evicted_trades.fill_of(context.machine, row, busted)
        contract = context.hub.market.contracts.of(row["instrument_id"])
        order_id = row["client_order_id"] or render.order_id(row["order_id"] or row["trade_id"])
        if row["direction"] == "BUY":
            return OwnFill(fill, contract, order_id, "")
        return OwnFill(fill, contract, "", order_id)

    next_before = None
    if len(stored.rows) == limit:
        next_before = stored.rows[-1]["log_index"], stored.rows[-1]["seq"]
    has_gaps = any(first < asked.before[0] for first, _ in stored.gaps)
    return FillPage(await render_in_chunks(stored.rows, own_fill), next_before, has_gaps)
