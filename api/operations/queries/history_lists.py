"""Reads orders, trades, fund movements, audit records and old statements from the history store.

Lists are paginated, and have the fields of those served from memory.
"""

from __future__ import annotations

from collections.abc import Sequence
from decimal import ROUND_HALF_EVEN, Decimal
from typing import Any, Final

import msgspec

from api.access.audit.origin import split_origin
from api.base.errors import SERVICE_UNAVAILABLE, ApiError
from api.base.ports import Scope
from api.base.schemas.trading import PageQuery, PastQuery
from api.context.parts import ApiContext
from api.operations.queries.busts import mark_busted
from api.operations.queries.history_pages import FETCHING_RETRY_MS, Match, Row, match, page, plain, rows_of, run_select
from api.operations.responses import audit as audit_views
from api.operations.responses import objects as render
from api.operations.responses.fields import ALIVE_MAX, STATES
from node.exchange.events import AccountSettled, ExpiryClosed
from node.exchange.funds.ledger import Account
from node.exchange.queries import retained_expiries, statements
from node.exchange.types import MARKET_ACCOUNT, MONEY_SCALE, RECENT_STATEMENTS_KEPT, OrderState

Accounts = list[str] | None  # the accounts whose rows are read; None means all

_STATES: Final = {state.name: STATES[state] for state in OrderState}  # by their names in the history
_STATEMENT_AMOUNTS: Final = (  # the columns of the amounts in `AccountSettled`, in its order
    "pre_balance", "deposit", "withdraw", "close_profit", "position_profit", "fee", "balance", "margin", "available",
)  # fmt: skip
FAILED_LOGIN: Final = '"success":false'  # in a record's detail; recording a wrong password succeeds, so its code is 0
CURVE_DAYS: Final = 180  # settled days in an equity curve
_FOUR_DECIMALS: Final = Decimal("0.0001")


async def orders(
    context: ApiContext, accounts: Accounts, query: PastQuery, *, instrument_id: str = "", states: Sequence[str] = (),
    order_id: int = 0, client_order_id: str = "",
) -> dict[str, Any]:  # fmt: skip
    """Return a page of orders from the history database, newest first, including open ones.

    `states` filters by order status, using the status names of the API.
    """
    filters = {"instrument_id": instrument_id, "order_id": order_id, "client_order_id": client_order_id}
    where = [match(column, value) for column, value in filters.items() if value]
    return await page(
        context, {"orders": accounts, "fills": accounts}, query, "orders", "order_states", where,
        lambda row: order_body(context, row), view="orders",
        states=[name for name, shown in _STATES.items() if shown in states],
    )  # fmt: skip


def order_body(context: ApiContext, row: Row) -> dict[str, Any]:
    """Convert an order's row from the history store to its API form. Fields that the history does not store are
    null.
    """
    filled = row["filled"] or 0
    account = context.machine.accounts.get(row["account_id"])
    return {
        "order_id": render.order_id(row["order_id"]),
        "client_order_id": row["client_order_id"],
        "account_id": row["account_id"],
        "user_id": account.user.user_id if account is not None else None,
        "instrument_id": row["instrument_id"],
        "direction": row["direction"],
        "offset": row["offset"],
        "price_type": row["price_type"],
        "price": row["order_price"],
        "volume": row["order_volume"],
        "volume_left": row["volume_left"],
        "filled_volume": filled,
        "average_price": _average(row["cost"], filled),
        "time_condition": row["time_condition"],
        "volume_condition": row["volume_condition"],
        "min_volume": None,
        "gtd_day": None,
        "post_only": None,
        "source": row["source"].lower(),
        "status": _STATES[row["state"]],
        "cancel_reason": row["reason"].lower() if row["reason"] else None,
        "insert_time_ns": row["inserted"],
        "update_time_ns": row["updated"],
        "qifi_status": "ALIVE" if OrderState[row["state"]] <= ALIVE_MAX else "FINISHED",
    }


def _average(cost: int | Decimal | None, lots: int) -> int | Decimal | None:
    return plain((Decimal(cost) / lots).quantize(_FOUR_DECIMALS, ROUND_HALF_EVEN)) if cost and lots else None


async def fills(context: ApiContext, accounts: Accounts, query: PastQuery) -> dict[str, Any]:
    """Return a page of the given accounts' trades from the history database, newest first."""
    found = await page(context, {"fills": accounts}, query, "trades", "fills", (), fill_body)
    await mark_busted(context, found["trades"])
    return found


def fill_body(row: Row) -> dict[str, Any]:
    """Convert a history row with one account's side of a trade to its API form (`render.OwnTrade`)."""
    return {
        "trade_id": render.trade_id(row["trade_id"]),
        "exchange_id": row["instrument_id"].partition(".")[0],
        "order_id": render.order_id(row["order_id"] or row["trade_id"]),  # an expiry has no order
        "account_id": row["account_id"],
        "instrument_id": row["instrument_id"],
        "direction": row["direction"],
        "offset": row["offset"],
        "price": row["price"],
        "volume": row["volume"],
        "commission": row["fee"],
        "close_profit": row["close_profit"],
        "is_taker": row["role"] == "TAKER",
        "trade_time_ns": row["timestamp"],
        "log_index": row["log_index"],
        "close_profit_by_trade": row["close_profit_by_trade"],
        "source": row["source"].lower(),
    }


async def trades(context: ApiContext, query: PastQuery, instrument_id: str) -> dict[str, Any]:
    """Return a page of all users' trades with both sides, newest first."""
    where = [match("instrument_id", instrument_id)] if instrument_id else []
    found = await page(
        context, {"fills": None}, query, "trades", "fills", where, lambda row: _trade(context, row), view="trades"
    )
    await mark_busted(context, found["trades"])
    return found


def _trade(context: ApiContext, row: Row) -> dict[str, Any]:
    buyer, seller = ("taker", "maker") if row["direction"] == "BUY" else ("maker", "taker")
    body = {
        "trade_id": render.trade_id(row["trade_id"]),
        "exchange_id": row["instrument_id"].partition(".")[0],
        "instrument_id": row["instrument_id"],
        "price": row["price"],
        "volume": row["volume"],
        "turnover": row["turnover"],
        "direction": "BUY" if (row["direction"] == "BUY") == (row["role"] == "TAKER") else "SELL",
        "trading_day": render.day(row["trading_day"]),
        "trade_time_ns": row["timestamp"],
        "log_index": row["log_index"],
    }
    for name, side in (("buy", buyer), ("sell", seller)):
        account = context.machine.accounts.get(row[f"{side}_account"])
        body[f"{name}_account_id"] = row[f"{side}_account"] or MARKET_ACCOUNT
        body[f"{name}_user_id"] = account.user.user_id if account is not None else None
        body[f"{name}_order_id"] = render.order_id(row[f"{side}_order"]) if row[f"{side}_account"] else ""
    return body


async def transactions(context: ApiContext, query: PastQuery, account_id: str, kind: str) -> dict[str, Any]:
    """Return a page of fund movements, newest first. `kind` is deposit, withdraw, bank_in or bank_out."""
    where = [match("kind", kind.upper())] if kind else []
    scope = {"funds": [account_id] if account_id else None}
    return await page(context, scope, query, "records", "funds", where, _transaction)


async def own_transactions(
    context: ApiContext, query: PageQuery, account_id: str, *, only_banks: bool
) -> dict[str, Any]:
    """Return a page of one account's fund movements, with the fields of the list that is served from memory."""
    where = [match("bank", "", negated=True)] if only_banks else []
    asked = PastQuery(**msgspec.structs.asdict(query))
    found = await page(context, {"funds": [account_id]}, asked, "records", "funds", where, _transaction)
    del found["next_cursor"]
    for record in found["records"]:
        del record["transaction_id"], record["requested_by"]
    return found


def _transaction(row: Row) -> dict[str, Any]:
    return {
        "transaction_id": f"{row['log_index']}-{row['seq']}",
        "account_id": row["account_id"],
        "transaction_type": row["kind"].lower(),
        "amount": row["amount"],
        "balance_after": row["balance"],
        "bank": row["bank"] or None,
        "remark": row["remark"] or None,
        "requested_by": row["actor"] or None,
        "time_ns": row["timestamp"],
        "log_index": row["log_index"],
    }


async def statement(context: ApiContext, account: Account, trading_day: int, whose: str = "") -> AccountSettled | None:
    """Return an account's statement for one trading day, from memory or else from the history. Raises ApiError."""
    kept = statements(account)
    if len(kept) < RECENT_STATEMENTS_KEPT or not 0 < trading_day < kept[0].trading_day:
        return next((one for one in kept if one.trading_day == trading_day), None)
    found = await _stored_statements(context, account.account_id, trading_day, trading_day, whose)
    return found[0] if found else None


async def evicted_statements(context: ApiContext, account: Account) -> list[AccountSettled]:
    """Read from the history the daily statements that an account's equity curve needs and that are not in memory.

    They are returned oldest first. Raises ApiError.
    """
    kept = statements(account)
    days = list(context.machine.settlements.results)[-CURVE_DAYS:]
    if len(kept) < RECENT_STATEMENTS_KEPT or not days or days[0] >= kept[0].trading_day:
        return []
    found = await _stored_statements(context, account.account_id, days[0], kept[-1].trading_day)
    first = statements(account)[0].trading_day  # a settlement may have evicted more during the query
    return [one for one in found if one.trading_day < first]


async def _statement_rows(context: ApiContext, sql: str, scope: Scope, whose: str) -> list[Row]:
    """Read rows that a statement is made of. Raises ApiError, also while this node is fetching some of them."""
    answer = await run_select(context, sql, scope, whose, fixed=True)
    is_fetching = context.monitoring.health.is_fetching_history()
    if answer.gaps and (is_fetching or not context.history.gaps()):  # or has just got them
        raise ApiError(
            SERVICE_UNAVAILABLE,
            "this node is still fetching the history that holds older statements; try again",
            zh="本节点仍在获取较早结算单的历史记录，请重试",
            retry="after_ms",
            retry_after_ms=FETCHING_RETRY_MS,
        )
    return await rows_of(answer)


async def _stored_statements(
    context: ApiContext, account_id: str, first_day: int, last_day: int, whose: str = ""
) -> list[AccountSettled]:
    """Read an account's statements of a range of days from the history, with settlement price corrections applied."""
    sql = f"SELECT * FROM statements WHERE trading_day >= {first_day} AND trading_day <= {last_day}"  # noqa: S608
    rows = await _statement_rows(context, sql, {"statements": [account_id]}, whose)
    by_day = {row["trading_day"]: row for row in rows}
    if not by_day:
        return []
    sql = f"SELECT * FROM corrections WHERE kind = 'SETTLEMENT_PRICE' AND corrected_day >= {first_day}"  # noqa: S608
    for correction in await _statement_rows(context, sql, {"corrections": [account_id]}, whose):
        if (row := by_day.get(correction["corrected_day"])) is not None:
            profit, margin = correction["profit_change"], correction["margin_change"]
            row["position_profit"] += profit
            row["balance"] += profit
            row["margin"] += margin
            row["available"] += profit - margin
    return [
        AccountSettled(account_id, day, *(int(row[column] * MONEY_SCALE) for column in _STATEMENT_AMOUNTS))
        for day, row in sorted(by_day.items())
    ]


async def expiries(context: ApiContext, account: Account, trading_day: int, whose: str = "") -> list[ExpiryClosed]:
    """Return the positions that were closed at expiry on an account's trading day. Raises ApiError.

    They are read from memory, or else from the history.
    """
    kept = retained_expiries(account, trading_day)
    if kept is not None:
        return kept
    sql = f"SELECT * FROM fills WHERE trading_day = {trading_day} AND trade_id < 0 ORDER BY trade_id DESC"  # noqa: S608
    rows = await _statement_rows(context, sql, {"fills": [account.account_id]}, whose)
    return [
        ExpiryClosed(
            -row["trade_id"],
            account.account_id,
            row["instrument_id"],
            1 if row["direction"] == "BUY" else -1,
            row["volume"],
            int(row["price"] * MONEY_SCALE) // context.machine.instruments[row["instrument_id"]].terms.tick_units,
            int(row["close_profit"] * MONEY_SCALE),
        )
        for row in rows
    ]


async def audit_records(context: ApiContext, query: PastQuery, where: Sequence[Match]) -> dict[str, Any]:
    """Return a page of the audit trail, newest first."""
    return await page(context, {"audit": None}, query, "logs", "audit", where, lambda row: _audit_record(row, context))


def _audit_record(row: Row, context: ApiContext) -> dict[str, Any]:
    values = None if row["code"] else audit_views.values(row["action"], row["detail"], context.machine.resolve)
    address, key_id = split_origin(row["origin"])
    has_failed = row["code"] or FAILED_LOGIN in row["detail"]
    return {
        "log_id": f"{row['log_index']}-{row['seq']}",
        "user_id": row["actor"] or None,
        "action": row["action"],
        "subject": row["subject"] or None,
        "result": "FAILED" if has_failed else "SUCCESS",
        "code": row["code"] or None,
        "ip_address": address or None,
        "details": _details(row["detail"]),
        "time_ns": row["timestamp"],
        "log_index": row["log_index"],
        "action_name": audit_views.action_name(row["action"]),
        "values": values,
        "key_id": key_id or None,
    }


def _details(text_: str) -> msgspec.Raw | str:
    """Return the details of an audit record as raw JSON if they are a valid JSON object, and otherwise as plain
    text.
    """
    try:
        return msgspec.json.decode(text_, type=msgspec.Raw) if text_.startswith("{") else text_
    except msgspec.DecodeError:
        return text_
