"""Every route responds to another user's object exactly as to one that does not exist."""

from __future__ import annotations

from typing import Any

import pytest

from api import rest
from api.access.identity.permissions import permissions_of
from api.rest.route import Access
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, client, conditional, order
from tests.api.sockets import Trader

TRADES_OR_READS = Role.TRADER | Role.ANALYST | Role.READ_ONLY
UNKNOWN = {"user": "U00009999", "account": "ACC_00009999", "order": "O0000009999", "conditional": "C0000009999"}
TERMS = {key: value for key, value in order("").items() if key != "account_id"}

# (method, path, body) of every route that names an account, an order or a user, with the ids to fill in
NAMING: list[tuple[str, str, dict[str, Any] | None]] = [
    ("POST", "/api/account/open", {"account_name": "x", "user_id": "{user}"}),
    ("POST", "/api/account/deposit", {"account_id": "{account}", "amount": 1}),
    ("POST", "/api/account/withdraw", {"account_id": "{account}", "amount": 1}),
    ("POST", "/api/account/transfer", {"account_id": "{account}", "bank_id": "icbc", "amount": -1}),
    ("GET", "/api/account/{account}", None),
    ("GET", "/api/account/{account}/banks", None),
    ("GET", "/api/account/{account}/commission", None),
    ("POST", "/api/order/submit?dry_run=true", order("{account}")),
    ("GET", "/api/user/{user}/accounts", None),
    ("POST", "/api/order/submit", order("{account}")),
    ("POST", "/api/order/cancel", {"account_id": "{account}", "order_id": "{order}"}),
    ("POST", "/api/order/cancel", {"account_id": "{own}", "order_id": "{order}"}),
    ("PUT", "/api/order/modify/{order}", {"account_id": "{account}", "volume": 1}),
    ("PUT", "/api/order/modify/{order}", {"account_id": "{own}", "price": 70_010}),
    ("POST", "/api/order/batch", {"account_id": "{account}", "orders": [TERMS]}),
    ("POST", "/api/order/batch-cancel", {"account_id": "{account}", "order_ids": ["{order}"]}),
    ("POST", "/api/order/cancel-all", {"account_id": "{account}"}),
    ("POST", "/api/order/cancel-all", {"account_id": "{account}", "instrument_id": COPPER}),
    ("GET", "/api/order/{order}", None),
    ("GET", "/api/order/by-client-id/{account}/theirs", None),
    ("GET", "/api/order/user/{user}", None),
    ("GET", "/api/order/account/{account}", None),
    ("POST", "/api/order/bracket", order("{account}", stop_loss=69_000)),
    ("POST", "/api/order/bracket/attach", {"account_id": "{account}", "order_id": "{order}", "stop_loss": 69_000}),
    ("POST", "/api/order/bracket/attach", {"account_id": "{own}", "order_id": "{order}", "stop_loss": 69_000}),
    ("POST", "/api/order/conditional", conditional("{account}")),
    ("GET", "/api/order/conditional/list?account_id={account}", None),
    ("PUT", "/api/order/conditional/{conditional}", {"volume": 2}),
    ("DELETE", "/api/order/conditional/{conditional}", None),
    ("GET", "/api/account/{account}/qifi", None),
    ("GET", "/api/account/{account}/equity-curve", None),
    ("GET", "/api/account/{account}/statement/2026-11-23", None),
    ("GET", "/api/account/{account}/statement/2026-11-23/text", None),
    ("GET", "/api/account/{account}/margin", None),
    ("GET", "/api/account/{account}/transactions", None),
    ("GET", "/api/account/{account}/transfers", None),
    ("GET", "/api/position/{user}", None),
    ("GET", "/api/position/account/{account}", None),
    ("GET", "/api/position/account/{account}/lots", None),
    ("GET", "/api/trades/user/{user}", None),
    ("GET", "/api/trades/account/{account}", None),
    ("GET", "/api/data/statistics/trades?account_id={account}", None),
    ("GET", "/api/data/statistics/pnl?account_id={account}", None),
    ("GET", "/api/data/analysis/position/{account}", None),
]
# routes that name no user's object
NAMING_NOBODY = {
    "/api/ctp", "/api/ctp/libraries/<system>/<version>",
    "/api/auth/register", "/api/auth/login", "/api/auth/forgot", "/api/auth/reset",
    "/api/auth/logout", "/api/auth/me", "/api/market/instruments",
    "/api/market/instrument/<instrument_id>", "/api/market/orderbook/<instrument_id>",
    "/api/market/tick/<instrument_id>", "/api/market/trades/<instrument_id>", "/", "/livez", "/readyz", "/health",
    "/api/cluster", "/api/time", "/api/errors", "/api/order/conditional/statistics", "/api/auth/refresh",
    "/api/auth/password", "/api/market/auction/<instrument_id>", "/api/market/quotes", "/api/announcements",
    "/api/announcements/<announcement_id>", "/api/market/kline/<instrument_id>", "/api/data/history/ticks",
    "/api/data/history/klines",
    # responses contain only the caller's rows: tests/api/rest/test_history_queries.py
    "/api/data/query", "/api/data/export",
    "/api/data/changes",  # tests/api/rest/test_changes.py
    "/api/market/playback",
    "/api/market/session", "/health/caught-up", "/assets/<asset>", "/api/limits", "/api/order/read-table",
    # these affect only the caller: tests/api/access/identity/test_api_keys.py
    "/api/auth/email", "/api/auth/second-factor", "/api/auth/second-factor/confirm", "/api/auth/second-factor/end",
    "/api/auth/sessions", "/api/auth/sessions/<session_id>", "/api/auth/keys", "/api/auth/keys/<key_id>",
    # only entrants and organisers see a contest: tests/api/rest/trading/test_contests.py
    "/api/contests", "/api/contests/<contest_id>", "/api/contests/<contest_id>/leaderboard",
    "/api/contests/<contest_id>/totals",
    # TqSdk's login routes: tests/api/diff
    "/auth/realms/shinnytech/protocol/openid-connect/token", "/auth/realms/shinnytech/rest/get-grant/tq",
    "/auth/realms/shinnytech/rest/update-grant-accounts/<account_id>", "/t/md/symbols/latest.json",
    "/auth/realms/shinnytech/rest/update-grant-accounts/<username>/<account_id>",
    "/t/md/holidays.json", "/t/md/main_contracts.json",
    # does not reveal other users' accounts: tests/api/rest/admin/test_admin_market.py
    "/api/data/statistics/rankings",
    # for users who may view all accounts
    "/api/data/statistics/risk",
}  # fmt: skip
# WebSocket messages that name an account or an order
MESSAGES: list[dict[str, Any]] = [
    {"type": "submit_order", **order("{account}")},
    {"type": "cancel_order", "account_id": "{account}", "order_id": "{order}"},
    {"type": "cancel_order", "account_id": "{own}", "order_id": "{order}"},
    {"type": "modify_order", "account_id": "{account}", "order_id": "{order}", "volume": 1},
    {"type": "modify_order", "account_id": "{own}", "order_id": "{order}", "volume": 1},
    {"type": "cancel_all", "account_id": "{account}"},
    {"type": "query_account", "account_id": "{account}"},
    {"type": "query_position", "account_id": "{account}"},
    {"type": "query_order", "account_id": "{account}", "order_id": "{order}"},
    {"type": "query_order", "account_id": "{own}", "order_id": "{order}"},
    {"type": "query_orders", "account_id": "{account}"},
    {"type": "query_trades", "account_id": "{account}"},
]


def filled(template: Any, ids: dict[str, str]) -> Any:
    if isinstance(template, dict):
        return {key: filled(value, ids) for key, value in template.items()}
    if isinstance(template, list):
        return [filled(value, ids) for value in template]
    return template.format(**ids) if isinstance(template, str) else template


def shape(path: str) -> str:
    """Rewrite a route's path parameters to match the table."""
    for kind in ("account", "order", "user"):
        path = path.replace(f"<{kind}_id>", "{" + kind + "}")
    path = path.replace("<conditional_order_id>", "{conditional}").replace("<trading_day>", "2026-11-23")
    return path.replace("<client_order_id>", "theirs")


def test_the_table_names_every_route() -> None:
    named = {(method, path.partition("?")[0]) for method, path, _ in NAMING}
    for route in rest.ROUTES:
        if route.access is Access.NODE and route.allow.public:  # about the node itself
            continue
        if route.path.startswith("/admin/"):  # these cover all users' objects, and check permissions first
            assert route.allow.any_of.isdisjoint(permissions_of(TRADES_OR_READS)), route.path
        elif route.path not in NAMING_NOBODY:
            assert (route.method, shape(route.path)) in named, f"{route.method} {route.path} has no ownership test"


@pytest.fixture
async def ids(node: Node) -> dict[str, dict[str, str]]:
    """Create a caller, and another user with an account and an open order."""
    _, own = await node.add_trader("alice")
    bob, theirs = await node.add_trader("bob")
    async with client(node, bob) as http:
        placed = (await http.post("/api/order/submit", json=order(theirs, client_order_id="theirs"))).json()["data"]
        waiting = (await http.post("/api/order/conditional", json=conditional(theirs))).json()["data"]
    foreign = {
        "user": bob,
        "account": theirs,
        "order": placed["order_id"],
        "conditional": waiting["conditional_order_id"],
        "own": own,
    }
    return {"foreign": foreign, "unknown": UNKNOWN | {"own": own}}


async def test_a_foreign_object_looks_unknown_on_every_route(node: Node, ids: dict[str, dict[str, str]]) -> None:
    async with client(node, "U00000001") as http:
        for method, path, body in NAMING:
            before = node.machine.digest()
            answers = []
            for kind, names in ids.items():
                reply = await http.request(method, filled(path, names), json=filled(body, names))
                text = reply.text
                for key in ("user", "account", "order", "conditional"):
                    text = text.replace(names[key], key)
                answers.append((kind, reply.status_code, text.replace(reply.headers["X-Request-Id"], "")))
            (_, status, foreign), (_, _, unknown) = answers
            assert status == 404, (method, path, foreign)
            assert foreign == unknown, (method, path)
            assert node.machine.digest() == before, (method, path)


async def test_a_foreign_object_looks_unknown_in_every_message(node: Node, ids: dict[str, dict[str, str]]) -> None:
    async with Trader.connect(node, "U00000001") as trader:
        before = node.machine.digest()
        for message in MESSAGES:
            answers = []
            for names in ids.values():
                reply = await trader.ask(**filled(message, names))
                assert reply["success"] is False, message
                text = str({key: value for key, value in reply.items() if key != "id"})
                for key in ("user", "account", "order"):
                    text = text.replace(names[key], key)
                answers.append(text)
                assert reply["error"]["code"] in (1006, 3001), message
            assert answers[0] == answers[1], message
        assert node.machine.digest() == before
