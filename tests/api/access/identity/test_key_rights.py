"""An API key gets no right that its user did not give it: not by a side route, an old token or a promotion."""

import random

import pytest

from node.exchange.commands import RaiseRules, SetRoles
from node.exchange.levels.rules import FOURTEEN
from node.exchange.machine import Machine
from node.exchange.types import Role
from qaexchange import Forbidden, TrioClient
from tests.api.access.identity.test_api_keys import make_key, shown
from tests.api.access.identity.test_login_policy import log_in, register
from tests.api.exchange import PASSWORD, client, exchange, order

KEYS = "/api/auth/keys"
MINUTE_NS = 60 * 10**9
ROLES = [Role.ADMIN, Role.TRADER, Role.ANALYST, Role.READ_ONLY, Role.RISK_MANAGER, Role.SETTLEMENT]


async def stop_at_level_14(node):
    await node.apply(*(RaiseRules(level) for level in range(2, FOURTEEN.level + 1)))


async def permissions(node, credential):
    async with client(node) as http:
        return set((await http.get("/api/auth/me", headers=shown(credential))).json()["data"]["permissions"])


@pytest.mark.parametrize("role", [Role.TRADER, Role.ADMIN])
async def test_a_first_deposit_needs_the_scope_withdraw(node, role):
    await node.raise_rules()
    alice, _ = await node.add_trader("alice", cash=0, role=role)
    trades = await make_key(node, "trades")
    pays = await make_key(node, "pays", scopes=["trade", "withdraw"])
    accounts = node.machine.users[alice].accounts
    funded = {"account_name": "more", "init_cash": 1_000}
    async with client(node) as http:
        assert (await http.post("/api/account/open", json=funded, headers=shown(trades))).status_code == 403
        assert len(accounts) == 1
        assert (await http.post("/api/account/open", json={"account_name": "empty"}, headers=shown(trades))).is_success
        assert (await http.post("/api/account/open", json=funded, headers=shown(pays))).is_success
    assert [bool(account.balance()) for account in accounts.values()] == [False, False, True]


async def test_an_old_login_needs_the_password_even_after_a_refresh_and_a_failover(tmp_path):
    async with exchange(tmp_path, 3) as cluster:
        first = await cluster.leader()
        await stop_at_level_14(first)
        await register(first)
        token = (await log_in(first, "alice")).json()["data"]["token"]
        first.clock.offset_ns = 9 * MINUTE_NS
        async with client(first) as http:
            assert (await http.post(KEYS, json={"name": "early"}, headers=shown(token))).is_success
            refreshed = (await http.post("/api/auth/refresh", json={}, headers=shown(token))).json()["data"]["token"]
        await cluster.stop(first.name)
        node = await cluster.leader()
        node.clock.offset_ns = 11 * MINUTE_NS
        async with client(node) as http:
            for old in (token, refreshed):
                assert (await http.get(KEYS, headers=shown(old))).json()["data"]["password_needed"]
                refused = await http.post(KEYS, json={"name": "late"}, headers=shown(old))
                assert (refused.status_code, refused.json()["error"]["details"]) == (403, {"needs": "password"})
            assert (await http.post(KEYS, json={"name": "hers", "password": PASSWORD}, headers=shown(token))).is_success
        assert [key.name for key in node.machine.usernames["alice"].keys.values()] == ["early", "hers"]


async def test_a_client_that_has_the_password_creates_a_key_at_any_time(node):
    await node.raise_rules()
    await register(node)
    async with TrioClient([node.url], timeout_s=60) as owner, TrioClient([node.url], timeout_s=60) as finder:
        finder.use_token((await owner.login("alice", PASSWORD)).token)
        node.clock.offset_ns = 11 * MINUTE_NS
        with pytest.raises(Forbidden, match="requires `password`"):
            await finder.create_key("his")
        await owner.create_key("hers")
        assert [(key.name, key.roles) for key in await owner.keys()] == [("hers", ["Trader"])]


async def test_a_key_has_the_rights_that_it_began_with_and_that_its_user_still_has(node):
    await node.raise_rules()
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice, _ = await node.add_trader("alice")
    rng = random.Random(1)
    at_creation = {}
    for step in range(12):
        await node.apply(SetRoles(alice, sum(rng.sample(ROLES, rng.randint(1, 2)))))
        key = await make_key(node, f"key {step}", scopes=rng.sample(["read", "trade", "withdraw"], 2))
        at_creation[key] = await permissions(node, key)
        hers = await permissions(node, node.token(alice))
        for key, first in at_creation.items():
            assert await permissions(node, key) == first & hers
    stored = [key.roles for key in node.machine.users[alice].keys.values()]
    assert [key.roles for key in Machine.restore(node.machine.snapshot()).users[alice].keys.values()] == stored


async def test_a_promotion_widens_no_key_before_or_after_the_upgrade(node):
    await stop_at_level_14(node)
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice, her_account = await node.add_trader("alice")
    _, his_account = await node.add_trader("bob")
    key = await make_key(node, "desk", scopes=["trade", "withdraw"])
    path, promotion = f"/admin/users/{alice}/roles", {"roles": ["Trader", "Admin"]}
    async with client(node, root) as office, client(node) as program:
        refused = (await office.post(path, json=promotion)).json()["error"]
        assert (refused["name"], refused["details"]) == ("RULES_NOT_RAISED", {"keys": ["desk"]})
        assert node.machine.users[alice].roles == Role.TRADER
        assert (await office.post(path, json={"roles": ["Trader", "ReadOnly"]})).is_success  # which adds no right

        await node.raise_rules()
        assert (await office.post(path, json=promotion)).is_success
        program.headers.update(shown(key))
        assert (await program.get(f"/api/account/{his_account}")).status_code == 404
        theft = await program.post("/admin/withdraw", json={"account_id": his_account, "amount": 1})
        assert (theft.status_code, "create a new key" in theft.text) == (403, True)
        assert (await program.post("/api/order/submit", json=order(her_account))).is_success
