"""Every role calls every route on another user's objects: nothing leaks, changes or crashes."""

from __future__ import annotations

import re
from typing import Any, get_args

import httpx
import msgspec
import pytest

from api import rest
from api.access.identity.permissions import ROLE_NAMES, permissions_of
from api.base.schemas.encoding import encode
from api.operations.responses.objects import account_body, order_body
from api.rest.route import Access, Route
from node.exchange.commands import OpenAccount, RegisterUser
from node.exchange.types import Role
from tests.api.exchange import COPPER, PASSWORD, PASSWORD_HASH, Node, client, conditional, order

pytestmark = pytest.mark.integration


# The victim's private data, and who may see it. Contact details are for user administrators only.
CONTACTS = ("13800001234", "victim@example.org", "Victim Zhang")
NAMES = ("secret-order", "secret savings")  # of an order, of an account
SEES_ACCOUNTS = (Role.ADMIN, Role.RISK_MANAGER, Role.SETTLEMENT)
SEES_ORDERS = (Role.ADMIN, Role.RISK_MANAGER, Role.ANALYST)  # an analyst sees them in the history
# the most privileged last
ROLES = (Role.READ_ONLY, Role.TRADER, Role.ANALYST, Role.SETTLEMENT, Role.RISK_MANAGER, Role.ADMIN)

PAST_NS = 1_577_926_800 * 10**9
FLAT = dict.fromkeys(("open", "high", "low", "close"), 70_000)
VALUES: dict[str, Any] = {
    "account_name": "mine", "amount": 5, "instrument_id": COPPER, "direction": "BUY", "offset": "OPEN", "volume": 1,
    "price": 70_000, "bank_id": "icbc", "password": PASSWORD, "old_password": PASSWORD, "new_password": "wrong horse!",
    "username": "victim", "settlement_price": 70_000, "trading_day": "2026-11-23", "reason": "because",
    "freeze_type": "full", "roles": ["Trader"], "status": "suspended", "phase": "closed", "title": "t",
    "content": "Yw==", "holidays": ["2027-01-04"], "trade_id": "T0000000001",
    "lots": 1, "condition_type": "STOP_LOSS", "trigger_price": 60_000, "trigger_condition": "LE", "limit_price": 60_000,
    "calendar_id": "SHFE.x", "exchange": "SHFE", "day": [], "pre_settlement": 70_000, "price_band_rate": 0,
    "action": "remove", "name": "n9", "setup": "x", "code": "123456", "email": "v@test.example",
    "prices": [{"instrument_id": COPPER, "settlement_price": 70_000}],
    "capital": 1_000, "round": 1, "kind": "volatility", "recording": "0" * 64, "speed": 1, "seconds": 1, "period": "1m",
    "bars": [{"trading_day": "2020-01-02", "start_ns": PAST_NS, "volume": 1, **FLAT}],
    "ticks": [{"time_ns": PAST_NS}],
    "query_type": {"Sql": {"query": "SELECT * FROM order_states"}}, "format": "csv", "table": "orders",
    "sender_comp_id": "CLIENT", "request_id": "key",
}  # fmt: skip


async def victim(node: Node) -> dict[str, Any]:
    """Create a user with one object of every kind, and return the ids by field and parameter name."""
    register = RegisterUser("victim", PASSWORD_HASH, phone=CONTACTS[0], email=CONTACTS[1], real_name=CONTACTS[2])
    ((user, *_),) = await node.apply(register)
    ((account, *_),) = await node.apply(OpenAccount(user.user_id, NAMES[1], 0))  # type: ignore[attr-defined]
    user_id, account_id = user.user_id, account.account_id  # type: ignore[attr-defined]
    async with client(node, user_id) as http:
        await http.post("/api/account/deposit", json={"account_id": account_id, "amount": 7_654_321})
        placed = await http.post("/api/order/submit", json=order(account_id, client_order_id=NAMES[0], price=69_000))
        waiting = await http.post("/api/order/conditional", json=conditional(account_id))
    return {
        "user_id": user_id,
        "account_id": account_id,
        "order_id": placed.json()["data"]["order_id"],
        "order_ids": [placed.json()["data"]["order_id"]],
        "client_order_id": NAMES[0],
        "conditional_order_id": waiting.json()["data"]["conditional_order_id"],
    }


def required(kind: Any, ids: dict[str, Any]) -> dict[str, Any]:
    """Build a minimal body of a type, using the victim's ids where possible."""
    body = {}
    for field in msgspec.structs.fields(kind):
        if field.required or field.name in ("user_id", "table", "limit_price", "price"):
            body[field.name] = ids.get(field.name, VALUES.get(field.name))
        if field.name == "action" and "sender_comp_id" in body:
            body["action"] = "delete"
        if field.name == "orders":
            body["orders"] = [
                {name: VALUES[name] for name in ("instrument_id", "direction", "offset", "volume", "price")}
            ]
        if field.name == "rows":
            list_type = get_args(field.type)[0]
            body["rows"] = [required(get_args(list_type)[0], ids)]
    return body


async def ask(
    http: httpx.AsyncClient, route: Route, headers: dict[str, str], ids: dict[str, Any]
) -> tuple[str, int, str]:
    """Return the path, status and text of each response."""
    path = re.sub(r"<(\w+)>", lambda name: str(ids.get(name[1], VALUES.get(name[1], "1"))), route.path)
    fields = {field.name for field in msgspec.structs.fields(route.query)} if route.access is not Access.NODE else set()
    wanted = {name: ids[name] for name in ("account_id", "user_id") if name in fields}
    wanted |= {"table": "orders"} if "table" in fields else {}
    wanted |= {"instrument_id": COPPER} if "instrument_id" in fields and "table" not in fields else {}
    wanted |= {"instruments": COPPER} if "instruments" in fields else {}
    body = required(route.read_body.kind, ids) if route.read_body is not None else None
    wanted |= {"page_size": 200} if "page_size" in fields else {}
    reply = await http.request(route.method, path, params=wanted, json=body, headers=headers)
    return path, reply.status_code, reply.text


async def test_no_role_exceeds_its_permissions(node: Node) -> None:
    ids = await victim(node)
    account = node.machine.accounts[ids["account_id"]]

    def standing() -> bytes:
        return encode([account_body(account), *map(order_body, account.orders.values()), account.user.roles])

    before = standing()
    for role in ROLES:
        user_id, _ = await node.add_trader(ROLE_NAMES[role], cash=1_000, role=role)
        forbidden = list(CONTACTS) if role is not Role.ADMIN else []
        forbidden += [NAMES[0]] if role not in SEES_ORDERS else []
        forbidden += [NAMES[1]] if role not in SEES_ACCOUNTS else []
        async with client(node) as http:
            for route in rest.ROUTES:
                if route.allow.public or route.allow.nodes:
                    continue
                what = f"{ROLE_NAMES[role]}: {route.method} {route.path}"
                path, status, text = await ask(http, route, node.headers(user_id), ids)
                if route.allow.any_of.isdisjoint(permissions_of(role)):
                    assert status == 403, (what, status, text)
                assert status != 500, (what, text)
                assert not [mark for mark in forbidden if mark in text and mark not in path], (what, text[:2_000])
                if role in (Role.READ_ONLY, Role.TRADER, Role.ANALYST):
                    assert standing() == before, what
                    assert status != 400, (what, text)
