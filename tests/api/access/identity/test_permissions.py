"""Roles and permissions, and the rule that every route declares who may use it."""

from __future__ import annotations

from pathlib import Path

import pytest

from api import rest
from api.access.identity.permissions import OF_ROLE, PUBLIC, Allow, Permission, permissions_of, role_names
from api.base.errors import API_CODES, CATALOGUE
from api.server.app import services_for
from api.server.http_servers.app import check_declared, create_app
from node.exchange import rejects
from node.exchange.commands import AdvanceClock, PlaceOrder
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, client, conditional, exchange, order


def test_admin_has_the_39_reference_permissions_and_manage_cluster() -> None:
    assert len(set(Permission) - {Permission.MANAGE_CLUSTER, Permission.MANAGE_CUSTOMERS}) == 39
    assert [role for role, allowed in OF_ROLE.items() if Permission.MANAGE_CLUSTER in allowed] == [Role.ADMIN]
    assert OF_ROLE[Role.ADMIN] == frozenset(Permission)
    assert [len(OF_ROLE[role]) for role in (Role.TRADER, Role.ANALYST, Role.READ_ONLY)] == [12, 8, 5]
    assert [len(OF_ROLE[role]) for role in (Role.RISK_MANAGER, Role.SETTLEMENT)] == [10, 6]


def test_permissions_are_spelled_as_in_the_reference_system() -> None:
    assert Permission.SUSPEND_RESUME_INSTRUMENT == "SuspendResumeInstrument"
    assert Permission.VIEW_KLINE == "ViewKline"


def test_roles_add_up() -> None:
    mask = Role.TRADER | Role.SETTLEMENT
    assert permissions_of(mask) == OF_ROLE[Role.TRADER] | OF_ROLE[Role.SETTLEMENT]
    assert permissions_of(0) == frozenset()
    assert role_names(mask) == ["Settlement", "Trader"]


def test_a_route_must_be_public_or_name_permissions() -> None:
    with pytest.raises(ValueError, match="exactly one of"):
        Allow()
    with pytest.raises(ValueError, match="exactly one of"):
        Allow([Permission.TRADE], public=True)


def test_only_these_routes_are_public() -> None:
    assert {route.path for route in rest.ROUTES if route.allow.public} == {
        "/api/auth/login", "/api/auth/register", "/api/auth/forgot", "/api/auth/reset",
        "/api/cluster/leader",
        "/api/cluster", "/api/cluster/elections", "/api/errors", "/api/time", "/api/market/playback",
        "/health", "/health/caught-up",
        "/", "/livez", "/metrics", "/readyz", "/openapi.json", "/asyncapi.json", "/docs", "/docs/start.js",
        "/docs/swagger-ui-bundle.js", "/docs/swagger-ui.css",
        "/docs/socket.md", "/assets/<asset>",
        "/auth/realms/shinnytech/protocol/openid-connect/token", "/auth/realms/shinnytech/rest/get-grant/tq",
        "/auth/realms/shinnytech/rest/update-grant-accounts/<account_id>", "/t/md/symbols/latest.json",
        "/auth/realms/shinnytech/rest/update-grant-accounts/<username>/<account_id>",
        "/t/md/holidays.json", "/t/md/main_contracts.json",
    }  # fmt: skip
    assert PUBLIC.public


def test_a_permission_to_view_allows_no_change() -> None:
    views = {permission for permission in Permission if permission.startswith("View")}
    writes = [route for route in rest.ROUTES if route.method != "GET"]
    assert {route.path for route in writes if route.allow.any_of & views} == {
        "/api/data/query", "/api/data/export",  # these only read
        "/api/auth/logout", "/api/auth/refresh", "/api/auth/password", "/api/auth/email",  # the caller's own login
        "/api/auth/sessions/<session_id>", "/api/auth/keys", "/api/auth/keys/<key_id>",
        "/api/auth/second-factor", "/api/auth/second-factor/confirm", "/api/auth/second-factor/end",
    }  # fmt: skip


@pytest.mark.parametrize("role", [Role.TRADER, Role.ANALYST, Role.READ_ONLY])
def test_an_ordinary_role_can_change_nothing_under_admin(role: Role) -> None:
    writes = [route for route in rest.ROUTES if route.method != "GET" and route.path.startswith("/admin/")]
    assert len(writes) > 50
    assert [route.path for route in writes if route.allow.any_of & permissions_of(role)] == []


async def test_an_undeclared_route_fails_the_start(node: Node) -> None:
    app = create_app(services_for(node.context))

    @app.get("/api/back-door")
    async def unguarded_route() -> str:
        return "hello"

    with pytest.raises(RuntimeError, match="/api/back-door"):
        check_declared(app, rest.ROUTES)


@pytest.mark.integration
async def test_every_protected_route_needs_a_token(node: Node) -> None:
    async with client(node) as http:
        for route in rest.ROUTES:
            if route.allow.public:
                continue
            path = route.path.replace("<", "").replace(">", "")
            reply = await http.request(route.method, path, headers={"Content-Type": "application/json"}, content=b"{}")
            assert (reply.status_code, reply.json()["error"]["code"]) == (401, 9002), route.path
            assert reply.headers["WWW-Authenticate"] == "Bearer"


async def test_a_read_only_user_cannot_trade(node: Node) -> None:
    user_id, account_id = await node.add_trader("reader", role=Role.READ_ONLY)
    async with client(node, user_id) as http:
        assert (await http.get(f"/api/account/{account_id}")).status_code == 200
        reply = await http.post("/api/order/cancel-all", json={"account_id": account_id})
        assert (reply.status_code, reply.json()["error"]["code"]) == (403, 9006)
        assert "CancelOrder" in reply.json()["error"]["message"]


async def test_a_former_traders_stop_loss_works_and_her_entry_stop_fails(node: Node) -> None:
    await node.raise_rules()
    ada, hers = await node.add_trader("ada")
    _, his = await node.add_trader("bob")
    admin, theirs = await node.add_trader("root", role=Role.ADMIN)
    await node.apply(PlaceOrder(his, COPPER, -1, 0, 1, 0, 7_000))
    async with client(node, ada) as http, client(node, admin) as office:
        partly_filled = order(hers, volume=2, stop_loss=69_000)
        entry_stop = conditional(hers, trigger_condition="LE", trigger_price=69_000)
        assert (await http.post("/api/order/bracket", json=partly_filled)).status_code == 200
        assert (await http.post("/api/order/conditional", json=entry_stop)).status_code == 200
        assert (await office.post(f"/admin/users/{ada}/roles", json={"roles": ["ReadOnly"]})).status_code == 200
        account = node.machine.accounts[hers]
        assert (len(account.live), account.positions[COPPER].long.volume) == (0, 1)

        await node.apply(PlaceOrder(his, COPPER, 1, 0, 5, 0, 6_890), PlaceOrder(theirs, COPPER, -1, 0, 1, 0, 6_890))
        await node.apply(AdvanceClock())
        assert (len(account.live), account.positions[COPPER].long.volume) == (0, 0)
        listed = await office.get("/api/order/conditional/list", params={"account_id": hers})
        assert "no longer has a role that may trade" in listed.text


async def test_a_risk_manager_sees_every_account_and_trades_on_none(node: Node) -> None:
    _, account_id = await node.add_trader("alice")
    manager, _ = await node.add_trader("manager", role=Role.RISK_MANAGER)
    async with client(node, manager) as http:
        for path in (f"/api/account/{account_id}", f"/api/order/account/{account_id}", "/api/user/U00000001/accounts"):
            assert (await http.get(path)).status_code == 200, path
        assert (await http.post("/api/order/cancel-all", json={"account_id": account_id})).status_code == 403


async def test_an_administrator_cannot_trade_for_others(node: Node) -> None:
    _, account_id = await node.add_trader("alice")
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    async with client(node, admin) as http:
        reply = await http.post("/api/order/cancel-all", json={"account_id": account_id})
        assert (reply.status_code, reply.json()["error"]["code"]) == (404, 1006)


async def test_only_administrators_deposit_without_self_service_funding(tmp_path: Path) -> None:
    async with exchange(tmp_path, self_service_funding=False) as cluster:
        node = await cluster.leader()
        alice, account_id = await node.add_trader("alice", cash=100)
        admin, _ = await node.add_trader("root", role=Role.ADMIN)
        async with client(node, alice) as http, client(node, admin) as office:
            money = {"account_id": account_id, "amount": 5}
            assert (await http.post("/api/account/deposit", json=money)).status_code == 403
            opening = {"account_name": "second", "init_cash": 1}
            assert (await http.post("/api/account/open", json=opening)).status_code == 403
            assert (await http.post("/api/account/open", json={"account_name": "second"})).status_code == 200
            assert (await http.post("/api/account/withdraw", json=money)).status_code == 200
            assert (await office.post("/api/account/deposit", json=money)).status_code == 200
            assert (await http.get(f"/api/account/{account_id}")).json()["data"]["balance"] == 100


async def test_the_catalogue_is_complete_and_served(node: Node) -> None:
    codes = [entry.code for entry in CATALOGUE]
    assert len(codes) == len(set(codes)) == len(rejects.BY_CODE) + len(API_CODES)
    assert all(entry.message and entry.message_zh and 400 <= entry.status < 600 for entry in CATALOGUE)
    assert all(entry.code >= 5000 for entry in API_CODES)
    async with client(node) as http:
        listed = (await http.get("/api/errors")).json()["data"]["errors"]
        assert [entry["code"] for entry in listed] == codes
