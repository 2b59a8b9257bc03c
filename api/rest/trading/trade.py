"""Routes for a user's own trades."""

from __future__ import annotations

from typing import Final

from api.access.identity import actions
from api.access.identity.permissions import P
from api.base.schemas import trading as trading_schemas
from api.operations.queries import history_lists
from api.operations.queries.evicted_trades import TradeList
from api.operations.queries.history_pages import gaps
from api.operations.queries.whole_lists import HistoryReader
from api.rest.route import Call, Result, Route, read
from node.exchange.funds.ledger import Account

VIEW: Final = actions.VIEW_TRADES


async def of_user(call: Call) -> Result:
    """List the trades of all of a user's accounts, newest first."""
    user = call.principal.user_of(call.context.machine, call.path["user_id"], P.VIEW_ALL_TRADES)
    return await _listed(call, list(user.accounts.values()))


async def of_account(call: Call) -> Result:
    """List an account's trades, newest first."""
    account = call.principal.account_of(call.context.machine, call.path["account_id"], P.VIEW_ALL_TRADES)
    return await _listed(call, [account])


async def _listed(call: Call, accounts: list[Account]) -> Result:
    query: trading_schemas.TradeQuery = call.query
    if query.of_history:
        found = await history_lists.fills(call.context, [account.account_id for account in accounts], query)
        return Result(found, headers=gaps(call.context))
    trades = TradeList(HistoryReader(call.context), accounts, query)
    page = await trades.page()
    return Result(page, headers=gaps(call.context)) if trades.needs_history() else Result(page)


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/trades/user/<user_id>", VIEW, of_user, query=trading_schemas.TradeQuery),
    read("/api/trades/account/<account_id>", VIEW, of_account, query=trading_schemas.TradeQuery),
)
