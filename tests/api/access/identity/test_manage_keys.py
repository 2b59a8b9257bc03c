"""A key with the scope `manage` runs the customers, and does nothing else."""

import random
import re

import pytest

from api import rest
from node.exchange.commands import EndKey, SetRoles
from node.exchange.machine import Machine
from node.exchange.types import Role
from qaexchange import TrioClient
from tests.api.access.identity.test_access_table import BODIES
from tests.api.access.identity.test_api_keys import make_key, shown
from tests.api.access.identity.test_concurrent_changes import beside, opens
from tests.api.access.identity.test_key_rights import ROLES, stop_at_level_14
from tests.api.access.identity.test_login_policy import log_in
from tests.api.exchange import COPPER, PASSWORD, client, conditional, exchange, order

# What the scope adds to a key that can only read, by the role that it needs. An Admin has all of them.
OF_SETTLEMENT = {
    "POST /admin/settlement/set-price",
    "POST /admin/settlement/batch-set-prices",
    "POST /admin/settlement/remove-price",
    "POST /admin/settlement/preview",
    "POST /admin/settlement/execute",
}
OF_RISK_MANAGER = {
    "POST /admin/accounts/<account_id>/freeze",
    "POST /admin/accounts/<account_id>/unfreeze",
    "PUT /admin/accounts/<account_id>/limits",
    "PUT /admin/risk/position-limits",
    "POST /admin/risk/force-liquidate",
    "POST /admin/corrections/cancel",
    "POST /admin/corrections/liquidation",
}
OF_ADMIN = {
    "POST /admin/users",
    "POST /admin/users/<user_id>/freeze",
    "POST /admin/users/<user_id>/unfreeze",
    "POST /admin/users/<user_id>/stop",
    "DELETE /admin/users/<user_id>",
    "GET /admin/users/<user_id>/keys",
    "POST /admin/users/<user_id>/keys",
    "DELETE /admin/users/<user_id>/keys/<key_id>",
    "POST /api/account/open",
    "POST /admin/accounts/<account_id>/close",
    "POST /admin/market/halt",
    "POST /admin/market/resume",
}
ADDED = {
    Role.ADMIN: OF_ADMIN | OF_RISK_MANAGER | OF_SETTLEMENT,
    Role.RISK_MANAGER: OF_RISK_MANAGER,
    Role.SETTLEMENT: OF_SETTLEMENT,
    Role.TRADER: set(),
}


def about_user(user_id, account_id):
    """Return a valid request for each way in which a key can change a user, in an order in which they can succeed."""
    account, reason = {"account_id": account_id}, {"reason": "review"}
    return [
        ("POST", f"/admin/users/{user_id}/keys", {"name": "app"}),
        ("DELETE", f"/admin/users/{user_id}/keys/app", None),
        ("POST", f"/admin/users/{user_id}/keys", {"name": "app"}),
        ("DELETE", f"/admin/users/{user_id}/keys/app?revoke_issued=true", None),
        ("POST", "/api/account/open", {"user_id": user_id, "account_name": "more"}),
        ("POST", "/admin/deposit", account | {"amount": 5}),
        ("POST", "/admin/withdraw", account | {"amount": 5}),
        ("POST", "/api/account/deposit", account | {"amount": 5}),
        ("POST", "/api/account/withdraw", account | {"amount": 5}),
        ("PUT", f"/admin/accounts/{account_id}/limits", {"order_volume": 3}),
        ("PUT", "/admin/risk/position-limits", account | {"instrument_id": COPPER, "lots": 3}),
        ("POST", f"/admin/accounts/{account_id}/freeze", reason | {"freeze_type": "full"}),
        ("POST", f"/admin/accounts/{account_id}/unfreeze", reason),
        ("POST", "/admin/corrections/cancel", account | reason),
        ("POST", "/admin/risk/force-liquidate", account | reason),
        ("POST", "/admin/corrections/liquidation", account | reason),
        ("POST", f"/admin/users/{user_id}/freeze", reason),
        ("POST", f"/admin/users/{user_id}/stop", reason),
        ("POST", f"/admin/users/{user_id}/unfreeze", reason),
        ("POST", f"/admin/accounts/{account_id}/close", None),
        ("DELETE", f"/admin/users/{user_id}", None),
    ]


NEED_POSITIONS = ("/admin/risk/force-liquidate", "/admin/corrections/liquidation")


async def back_end(node, scopes=("manage", "withdraw"), name="back end"):
    """Return a key of the administrator `root`."""
    if "root" not in node.machine.usernames:
        await node.raise_rules()
        await node.add_trader("root", role=Role.ADMIN, cash=0)
    return await make_key(node, name, "root", scopes=list(scopes))


async def send(node, key, method, path, body=None):
    async with client(node) as http:
        return await http.request(method, path, json=body, headers=shown(key))


async def data(node, key, method, path, body=None):
    reply = await send(node, key, method, path, body)
    assert reply.status_code == 200, reply.text
    return reply.json()["data"]


async def error(node, key, method, path, body=None):
    reply = await send(node, key, method, path, body)
    assert reply.status_code != 200, reply.text
    return reply.status_code, reply.json()["error"]["name"]


async def onboard(node, key, name, cash=0):
    """Return a new customer's user id, account id and key."""
    user_id = (await data(node, key, "POST", "/admin/users", {"username": name, "request_id": name}))["user_id"]
    opening = {"user_id": user_id, "account_name": "main", "init_cash": cash, "request_id": name}
    account_id = (await data(node, key, "POST", "/api/account/open", opening))["account_id"]
    issued = await data(node, key, "POST", f"/admin/users/{user_id}/keys", {"name": "app"})
    return user_id, account_id, issued["key"]


async def admitted_routes(node, key):
    """Return the routes that do not deny a key. Those that pass its rule get an invalid query, and change nothing."""
    admitted = set()
    async with client(node) as http:
        http.event_hooks = {}
        for route in rest.ROUTES:
            if route.allow.public or route.allow.nodes:
                continue
            name = f"{route.method} {route.path}"
            checks_late = "/api/auth" in name and (name in BODIES or route.method == "DELETE")
            is_dry = route.access.name != "NODE" and not checks_late
            query = {"big_integers": "neither"} if is_dry else {}
            path = re.sub("[<>]", "", route.path)
            reply = await http.request(route.method, path, params=query, headers=shown(key), json=BODIES.get(name))
            assert reply.status_code in (200, 400, 403, 404), name
            if reply.status_code != 403:
                admitted.add(name)
    return admitted


@pytest.mark.parametrize("role", list(ADDED), ids=lambda role: role.name)
async def test_the_scope_adds_exactly_these_routes(node, role):
    await node.raise_rules()
    await node.add_trader("alice", role=role, cash=0)
    reads = await admitted_routes(node, await make_key(node, "reads", scopes=["read"]))
    manages = await admitted_routes(node, await make_key(node, "manages", scopes=["manage"]))
    assert manages == reads | ADDED[role]
    assert manages - reads == ADDED[role]


async def test_every_request_works_on_a_customer_and_names_the_key_in_the_audit_trail(node):
    key = await back_end(node)
    user_id, account_id, _ = await onboard(node, key, "ada")
    for method, path, body in about_user(user_id, account_id):
        reply = await send(node, key, method, path, body)
        assert reply.status_code == 200 or (path in NEED_POSITIONS and reply.status_code not in (401, 403)), reply.text
    records = (await data(node, key, "GET", "/admin/audit/logs?user_id=ada&page_size=100"))["logs"]
    assert len(records) == 3 + len(about_user(user_id, account_id))
    assert {record["key_id"] for record in records} == {key.split("_")[2]}
    assert {"IssueKey", "RevokeKey", "StopUser"} <= {record["action_name"] for record in records}


def state_of(node, user_id):
    user = node.machine.users[user_id]
    accounts = [
        (one.balance(), one.freeze, one.closed, one.order_volume_max, dict(one.position_limits))
        for one in user.accounts.values()
    ]
    return user.status, list(user.keys), accounts


async def test_it_lists_only_the_keys_of_customers(node):
    key = await back_end(node)
    user_id, _, _ = await onboard(node, key, "ada")
    assert len((await data(node, key, "GET", f"/admin/users/{user_id}/keys"))["keys"]) == 1
    await node.apply(SetRoles(user_id, int(Role.TRADER | Role.ADMIN)))
    assert await error(node, key, "GET", f"/admin/users/{user_id}/keys") == (403, "NOT_A_CUSTOMER")


async def test_it_touches_nobody_who_has_another_role(node):
    key = await back_end(node)
    user_id, account_id, _ = await onboard(node, key, "ada", cash=100)
    before = state_of(node, user_id)
    others = [role for role in ROLES if role != Role.TRADER]
    rng = random.Random(1)
    for method, path, body in about_user(user_id, account_id):
        for roles in (rng.choice(others), Role.TRADER | rng.choice(others)):
            await node.apply(SetRoles(user_id, int(roles)))
            assert await error(node, key, method, path, body) == (403, "NOT_A_CUSTOMER"), (path, roles)
    assert state_of(node, user_id) == before


@pytest.mark.parametrize("change", ["promotion", "demotion", "revocation"])
async def test_a_waiting_request_fails_if_the_rights_change(node, monkeypatch, change):
    key = await back_end(node)
    root = node.machine.usernames["root"].user_id
    await node.add_trader("deputy", role=Role.ADMIN, cash=0)
    user_id, account_id, _ = await onboard(node, key, "ada", cash=100)
    before = state_of(node, user_id)
    requests = about_user(user_id, account_id)
    if change != "promotion":
        day = {"trading_day": "2026-11-23"}
        requests += [
            ("POST", "/admin/users", {"username": "bob"}),
            ("POST", "/admin/market/halt", None),
            ("POST", "/admin/market/resume", None),
            ("POST", "/admin/settlement/set-price", day | {"instrument_id": COPPER, "settlement_price": 70_000}),
            ("POST", "/admin/settlement/remove-price", day | {"instrument_id": COPPER}),
            ("POST", "/admin/settlement/execute", day),
        ]
    for number, (method, path, body) in enumerate(requests):
        if change == "revocation":
            key = await back_end(node, name=f"key {number}")
        ahead, expected = {
            "promotion": (SetRoles(user_id, Role.TRADER | Role.ANALYST), (403, "NOT_A_CUSTOMER")),
            "demotion": (SetRoles(root, int(Role.TRADER)), (401, "RIGHTS_ENDED")),
            "revocation": (EndKey(root, key.split("_")[2]), (401, "RIGHTS_ENDED")),
        }[change]
        beside(node, monkeypatch, ahead=[ahead])
        assert await error(node, key, method, path, body) == expected, path
        await node.apply(SetRoles(user_id, int(Role.TRADER)), SetRoles(root, int(Role.ADMIN)))
    assert state_of(node, user_id) == before


async def test_a_promotion_does_not_widen_it(node):
    user_id, _, _ = await onboard(node, await back_end(node), "ada")
    alice, _ = await node.add_trader("alice", role=Role.RISK_MANAGER, cash=0)
    key = await make_key(node, scopes=["manage"])
    await node.apply(SetRoles(alice, int(Role.ADMIN)))
    assert await error(node, key, "POST", f"/admin/users/{user_id}/stop") == (403, "PERMISSION_DENIED")


async def test_it_sets_no_password_email_or_role_and_funds_only_with_withdraw(node):
    key = await back_end(node, ["manage"])
    user_id, account_id, _ = await onboard(node, key, "ada")
    for path, body in [
        ("/admin/users", {"username": "bob", "password": PASSWORD}),
        ("/admin/users", {"username": "bob", "email": "bob@example.com"}),
        ("/admin/users", {"username": "bob", "roles": ["Trader", "Admin"]}),
        ("/admin/deposit", {"account_id": account_id, "amount": 1}),
        ("/api/account/open", {"user_id": user_id, "account_name": "more", "init_cash": 1}),
        ("/api/account/open", {"account_name": "its own"}),
        (f"/admin/users/{user_id}/keys", {"name": "bank", "scopes": ["withdraw"]}),
    ]:
        assert await error(node, key, "POST", path, body) == (403, "PERMISSION_DENIED"), body
    assert (await error(node, key, "POST", f"/admin/users/{user_id}/keys", {"name": "k", "scopes": ["manage"]}))[
        0
    ] == 400
    assert (len(node.machine.users), len(node.machine.accounts)) == (2, 2)
    pays = await back_end(node, name="pays")
    await data(node, pays, "POST", f"/admin/users/{user_id}/keys", {"name": "bank", "scopes": ["withdraw"]})


async def test_a_customer_with_a_password_keeps_her_keys_to_herself(node):
    key = await back_end(node)
    alice, _ = await node.add_trader("alice")
    hers = await make_key(node)
    assert await error(node, key, "POST", f"/admin/users/{alice}/keys", {"name": "desk"}) == (403, "NOT_A_CUSTOMER")
    assert await error(node, key, "DELETE", f"/admin/users/{alice}/keys/desk") == (403, "NOT_A_CUSTOMER")
    assert await opens(node, hers)


async def test_no_password_logs_a_customer_in(node, monkeypatch):
    key = await back_end(node)
    user_id, _, hers = await onboard(node, key, "ada")
    monkeypatch.setattr("bcrypt.checkpw", lambda *_: True)  # even one that fits the hash for unknown users
    async with client(node) as http:
        for password, status in ((PASSWORD, 401), (hers, 200)):
            reply = await http.post("/api/auth/login", json={"username": "ada", "password": password})
            assert reply.status_code == status
    root = node.token(node.machine.usernames["root"].user_id)
    await data(node, root, "POST", f"/admin/users/{user_id}/reset-password", {"new_password": PASSWORD})
    assert (await log_in(node, "ada")).status_code == 200
    assert not await opens(node, hers)


async def test_revoking_a_key_can_revoke_the_keys_that_it_issued_even_later(node):
    first, second = await back_end(node, name="first"), await back_end(node, name="second")
    keys = [(await onboard(node, key, name))[2] for key, name in ((first, "ada"), (first, "bob"), (second, "cai"))]
    root = node.token(node.machine.usernames["root"].user_id)
    revoked = await data(node, root, "DELETE", "/api/auth/keys/first?revoke_issued=true")
    assert revoked["issued_keys_revoked"] == 2
    assert [await opens(node, key) for key in (first, *keys)] == [False, False, False, True]
    await data(node, root, "DELETE", "/api/auth/keys/second")
    assert await opens(node, keys[2])
    await data(node, root, "DELETE", f"/api/auth/keys/{second.split('_')[2]}?revoke_issued=true")
    assert not await opens(node, keys[2])


async def test_a_login_issues_no_key(node):
    user_id, _, hers = await onboard(node, await back_end(node), "ada")
    root = node.token(node.machine.usernames["root"].user_id)
    assert await error(node, root, "POST", f"/admin/users/{user_id}/keys", {"name": "app"}) == (
        403,
        "PERMISSION_DENIED",
    )
    assert list(node.machine.users[user_id].keys) == [hers.split("_")[2]]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [("POST", "/freeze", {"reason": "has left"}), ("POST", "/roles", {"roles": ["ReadOnly"]}), ("DELETE", "", None)],
)
async def test_the_keys_that_a_dismissed_administrator_issued_can_be_revoked(node, method, path, body):
    key = await back_end(node)
    dismissed = node.machine.usernames["root"].user_id
    user_id, _, hers = await onboard(node, key, "ada")
    session = (await log_in(node, "root", key)).json()["data"]["token"]  # of a login with the key as its password
    second = (await data(node, session, "POST", f"/admin/users/{user_id}/keys", {"name": "second"}))["key"]
    boss = node.token((await node.add_trader("boss", role=Role.ADMIN, cash=0))[0])
    await data(node, boss, method, f"/admin/users/{dismissed}{path}", body)
    issued = (await data(node, boss, "GET", f"/admin/users/{user_id}/keys"))["keys"][0]
    issuing_key = f"/admin/users/{issued['issued_by']}/keys/{issued['issuer_key_id']}"
    await data(node, boss, "DELETE", f"{issuing_key}?revoke_issued=true")
    assert [await opens(node, one) for one in (hers, second)] == [False, False]


async def test_the_rules_hold_after_a_failover(tmp_path, monkeypatch):
    async with exchange(tmp_path, 3) as cluster:
        first = await cluster.leader()
        key = await back_end(first)
        monkeypatch.setattr("bcrypt.hashpw", None)  # onboarding computes no hash
        user_id, account_id, lost_key = await onboard(first, key, "ada", cash=1_000_000)
        bob, bobs_account, bobs_key = await onboard(first, key, "bob", cash=1_000_000)
        analyst, _ = await first.add_trader("analyst", role=Role.TRADER | Role.ANALYST)
        await data(first, bobs_key, "POST", "/api/order/submit", order(bobs_account))
        await data(first, bobs_key, "POST", "/api/order/conditional", conditional(bobs_account))
        assert (await data(first, key, "POST", f"/admin/users/{bob}/stop"))["orders_left"] == 0
        await data(first, key, "POST", "/admin/market/halt")
        await cluster.stop(first.name)
        node = await cluster.leader()

        *ids, hers = await onboard(node, key, "ada", cash=1_000_000)
        assert ids == [user_id, account_id]
        assert (await data(node, hers, "GET", f"/api/account/{account_id}"))["balance"] == 1_000_000
        assert [await opens(node, one) for one in (lost_key, bobs_key)] == [False, False]
        assert (await data(node, key, "GET", f"/admin/users/{bob}"))["stopped"]
        assert await error(node, key, "POST", f"/admin/users/{analyst}/stop") == (403, "NOT_A_CUSTOMER")
        assert (await data(node, key, "GET", "/admin/market/halt"))["halted"]
        await data(node, key, "POST", "/admin/market/resume")
        await data(node, key, "POST", f"/admin/users/{bob}/unfreeze")
        await data(node, bobs_key, "POST", "/api/order/submit", order(bobs_account))
        changes = (await data(node, key, "GET", "/api/data/changes"))["changes"]
        assert {one["account_id"] for one in changes if one["table"] == "accounts"} == set(node.machine.accounts)
        events = [one["event"] for one in changes if one["table"] == "users" and one["user_id"] == bob]
        assert events == ["CREATED", "FROZEN", "UNFROZEN"]
        (stored,) = Machine.restore(node.machine.snapshot()).users[user_id].keys.values()
        assert stored.issuer_key_id == key.split("_")[2]


async def test_below_level_15_the_new_requests_ask_for_the_upgrade_and_log_nothing(node):
    await stop_at_level_14(node)
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice, _ = await node.add_trader("alice")
    index = node.machine.index
    for method, path, body in [
        ("POST", "/api/auth/keys", {"name": "back end", "scopes": ["manage"]}),
        ("POST", "/admin/users", {"username": "ada"}),
        ("POST", f"/admin/users/{alice}/keys", {"name": "app"}),
        ("POST", f"/admin/users/{alice}/stop", None),
        ("DELETE", "/api/auth/keys/any?revoke_issued=true", None),
    ]:
        found = (await send(node, node.token(root), method, path, body)).json()["error"]
        assert (found["name"], "qaexchange upgrade" in found["message"]) == ("RULES_NOT_RAISED", True)
    assert node.machine.index == index


async def test_the_python_client_runs_a_customer(node):
    async with TrioClient([node.url], timeout_s=60) as office, TrioClient([node.url], timeout_s=60) as owner:
        office.use_token(await back_end(node))
        owner.use_token(node.token(node.machine.usernames["root"].user_id))
        user_id = (await office.create_user("ada")).user_id
        await office.open_account("main", user_id=user_id, init_cash=5)
        issued = await office.issue_key(user_id, "app")
        assert await opens(node, issued.key)
        assert (await office.stop_user(user_id, reason="review")).orders_left == 0
        row = await office.user(user_id)
        assert (row.status, row.stopped, row.has_password) == ("frozen", True, False)
        await owner.revoke_key("back end", revoke_issued=True)
        assert await owner.user_keys(user_id) == []


async def test_an_administrator_is_told_why_a_customers_account_is_closed_to_him(node):
    key = await back_end(node, ["trade"])
    alice, account_id = await node.add_trader("alice")
    assert "only its owner" in (await send(node, key, "POST", "/api/order/submit", order(account_id))).text
    opening = {"user_id": alice, "account_name": "more"}
    assert await error(node, key, "POST", "/api/account/open", opening) == (403, "PERMISSION_DENIED")


async def test_it_moves_no_money_in_its_own_administrators_account(node):
    key = await back_end(node)
    (account_id,) = node.machine.usernames["root"].accounts
    for path in ("/admin/deposit", "/admin/withdraw", "/api/account/deposit"):
        assert await error(node, key, "POST", path, {"account_id": account_id, "amount": 1}) == (403, "NOT_A_CUSTOMER")
