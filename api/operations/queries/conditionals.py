"""Finds conditional orders in memory, and in the history once they have been evicted."""

from typing import Any, Final

from api.access.identity.principal import order_number
from api.base.errors import Refused
from api.base.schemas.trading import ConditionalQuery
from api.context.parts import ApiContext
from api.operations.queries import evicted_orders, history_pages
from api.operations.queries.history_pages import Row
from api.operations.queries.whole_lists import HistoryReader
from api.operations.responses import objects as render
from node.exchange import rejects
from node.exchange.funds.ledger import Account
from node.exchange.levels.wording import numbered
from node.exchange.machine import Machine
from node.exchange.stops.conditionals import CONDITIONALS_ENDED_MAX, PENDING
from node.exchange.types import CONDITIONALS_ENDED_PER_ACCOUNT_MAX, ConditionalState

_ENDED: Final = "FROM conditionals WHERE state <> 'PENDING'"  # each order has one such row, its last


async def page(context: ApiContext, account: Account, query: ConditionalQuery) -> dict[str, Any]:
    """Return a page of an account's conditional orders, those that were placed or have ended last first."""
    resident = [
        conditional
        for conditional in reversed(account.conditionals.values())
        if query.start_ns <= conditional.insert_ns <= query.end_ns
        and query.status in ("", ConditionalState(conditional.state).name)
    ]
    start = (query.page - 1) * query.page_size
    orders = [render.conditional_body(one) for one in resident[start : start + query.page_size]]
    total = len(resident)
    if query.status != "PENDING" and _may_lack_conditionals(context.machine, account):
        evicted = _evicted(context.machine, account, query)
        (counted,) = await _select(context, account, f"SELECT COUNT(*) AS total {evicted}")
        skip, room = max(0, start - total), query.page_size - len(orders)
        total += counted["total"]
        if room and skip < counted["total"]:
            sql = f"SELECT * {evicted} ORDER BY log_index DESC, seq DESC LIMIT {room} OFFSET {skip}"
            orders += map(_body, await _select(context, account, sql))
    return {"orders": orders, "total": total, "page": query.page, "page_size": query.page_size}


def _may_lack_conditionals(machine: Machine, account: Account) -> bool:
    is_full = len(account.ended_conditionals) >= CONDITIONALS_ENDED_PER_ACCOUNT_MAX
    return machine.rules.records_conditionals and (is_full or machine.triggers.count > CONDITIONALS_ENDED_MAX)


def _evicted(machine: Machine, account: Account, query: ConditionalQuery) -> str:
    """Return the SQL for the orders that are not in memory now, whatever happens while it runs."""
    resident_ids = ", ".join(map(str, [0, *account.conditionals]))
    sql = f"{_ENDED} AND conditional_order_id <= {machine.triggers.count}"
    sql += f" AND conditional_order_id NOT IN ({resident_ids})"
    sql += f" AND created_at_ns >= {query.start_ns} AND created_at_ns <= {query.end_ns}"
    return f"{sql} AND state = '{query.status}'" if query.status else sql


async def _select(context: ApiContext, account: Account, sql: str) -> list[Row]:
    return await history_pages.select(context, sql, {"conditionals": [account.account_id]}, fixed=True)


def id_of(account: Account, client_order_id: str) -> int:
    """Return the id of the conditional order that has this client order id, or 0 if an order answers for that id."""
    request = account.client_orders.get(client_order_id)
    if request is None:  # a conditional order can outlive its idempotency key
        newest_first = reversed(account.conditionals.values())
        return next((one.conditional_id for one in newest_first if one.client_order_id == client_order_id), 0)
    if request.code or not request.ref:
        return 0
    conditional = account.conditionals.get(int(request.ref))
    tries_again = conditional is not None and conditional.state == PENDING and request.order_id not in account.live
    return int(request.ref) if tries_again or not request.order_id else 0


async def as_order(context: ApiContext, account: Account, conditional_id: int) -> render.OrderBody | dict[str, Any]:
    """Return a conditional order in the form of an order, or the order into which it has turned. Raises ApiError."""
    body = await _one(context, account, conditional_id)
    if body["status"] == "TRIGGERED" and body["result_order_id"]:
        order = account.orders.get(order_number(body["result_order_id"]))
        if order is not None:
            return render.order_body(order)
        return await evicted_orders.one(HistoryReader(context), account, body["result_order_id"])
    return {
        "order_id": body["conditional_order_id"],
        "user_id": account.user.user_id,
        **{name: body[name] for name in ("client_order_id", "account_id", "instrument_id", "direction", "offset")},
        "price_type": body["order_type"],
        "price": body["limit_price"],
        "volume": body["volume"],
        "volume_left": body["volume_left"],
        "filled_volume": body["volume"] - body["volume_left"],
        "average_price": None,
        "time_condition": "GTC",
        "volume_condition": "ANY",
        **dict.fromkeys(("min_volume", "post_only", "gtd_day", "cancel_reason")),
        "status": body["status"].capitalize(),
        "insert_time_ns": body["created_at_ns"],
        "update_time_ns": body["ended_at_ns"] or body["created_at_ns"],
        "qifi_status": "ALIVE" if body["status"] == "PENDING" else "FINISHED",
        "source": "conditional",
    }


async def _one(context: ApiContext, account: Account, conditional_id: int) -> dict[str, Any]:
    conditional = account.conditionals.get(conditional_id)
    if conditional is not None:
        return render.conditional_body(conditional)
    rows = await _select(context, account, f"SELECT * {_ENDED} AND conditional_order_id = {conditional_id}")
    if rows:
        return _body(rows[0])
    name = render.conditional_id(conditional_id)
    raise Refused(
        rejects.ORDER_NOT_FOUND,
        f"this client_order_id placed the conditional order {name}, which has ended and is no longer stored",
        {"conditional_order_id": name},
        zh=f"条件单 {name} 已结束，记录已不存在",
    )


def _body(row: Row) -> dict[str, Any]:
    """Convert a conditional order's last row to the form of `render.conditional_body`."""
    return {
        "conditional_order_id": render.conditional_id(row["conditional_order_id"]),
        "account_id": row["account_id"],
        "instrument_id": row["instrument_id"],
        "direction": row["direction"],
        "offset": "CLOSEANY" if row["offset"] == "CLOSEALL" else row["offset"],
        "close_all": row["offset"] == "CLOSEALL",
        "cancel_resting_closes": row["cancel_resting_closes"],
        "close_today_first": row["close_today_first"],
        "volume": row["order_volume"],
        "volume_left": row["volume_left"],
        "order_type": row["price_type"],
        "limit_price": row["order_price"],
        "condition_type": row["condition_type"],
        "trigger_price": row["trigger_price"],
        "trigger_condition": row["trigger_condition"],
        "valid_until_ns": row["valid_until_ns"],
        "client_order_id": row["client_order_id"],
        "status": row["state"],
        "created_at_ns": row["created_at_ns"],
        "ended_at_ns": row["timestamp"],
        "result_order_id": render.order_id(row["order_id"]) if row["order_id"] else None,
        "error_code": row["code"],
        "error_detail": row["detail"],
        "bracket_id": numbered("B", row["bracket_id"]) if row["bracket_id"] else None,
        "entry_order_id": render.order_id(row["entry_order_id"]) if row["entry_order_id"] else None,
        "error_detail_zh": row["detail_zh"],
    }
