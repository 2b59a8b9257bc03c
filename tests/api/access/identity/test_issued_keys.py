"""The keys that an administrator has issued end with that administrator's access, until somebody takes them over."""

import pytest

from api.access.identity import node_tokens
from api.operations.responses.issued_keys import to_be_suspended
from node.backup.revocations import Revocations
from node.exchange.commands import RaiseRules, SetRoles, SetUserStatus, Withdraw
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.exchange.types import Role, UserStatus
from qaexchange import TrioClient
from tests.api.access.identity.test_api_keys import make_key
from tests.api.access.identity.test_manage_keys import data, send
from tests.api.exchange import PASSWORD
from tests.api.sockets import Trader


class Firm:
    """Root, the administrator Carl, and the customer Ada, whose key Carl has issued."""

    @classmethod
    async def create(cls, node, level=16):
        await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[node.machine.rules.level : level]))
        firm = cls()
        firm.node = node
        firm.root_id, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        firm.carl_id, _ = await node.add_trader("carl", role=Role.ADMIN, cash=0)
        firm.carl = f"/admin/users/{firm.carl_id}"
        firm.office = await make_key(node, "office", "carl", scopes=["manage", "withdraw"])
        firm.ada_id = (await data(node, firm.office, "POST", "/admin/users", {"username": "ada"}))["user_id"]
        terms = {"name": "app", "scopes": ["trade", "withdraw"]}
        firm.key = (await data(node, firm.office, "POST", f"/admin/users/{firm.ada_id}/keys", terms))["key"]
        return firm

    async def as_root(self, method, path, body=None):
        return await data(self.node, self.node.token(self.root_id), method, path, body)

    async def key_works(self):
        return (await send(self.node, self.key, "GET", "/api/auth/me")).status_code == 200


@pytest.mark.parametrize(
    ("method", "action", "body"),
    [
        ("POST", "/freeze", {}),
        ("POST", "/stop", {}),
        ("POST", "/roles", {"roles": ["Trader"]}),
        ("POST", "/reset-password", {"new_password": "battery staple"}),
        ("DELETE", "", None),
    ],
)
async def test_issued_keys_are_suspended_until_they_are_taken_over(node, method, action, body):
    firm = await Firm.create(node)
    login = await data(node, firm.key, "POST", "/api/auth/login", {"username": "ada", "password": firm.key})
    async with Trader.connect(node, firm.ada_id, token=firm.key) as socket:
        assert (await firm.as_root(method, firm.carl + action, body))["suspended_keys"] == 1
        assert await socket.closed() == 4403
    error = (await send(node, firm.key, "GET", "/api/auth/me")).json()["error"]
    assert (error["name"], error["details"]) == ("NOT_AUTHENTICATED", {"suspended": True})
    assert (await send(node, login["token"], "GET", "/api/auth/me")).status_code == 401
    assert (await firm.as_root("GET", f"/admin/users/{firm.ada_id}/keys"))["keys"][0]["suspended"]
    assert (await firm.as_root("GET", f"{firm.carl}/keys"))["suspended_keys"] == 1
    assert Machine.restore(node.machine.snapshot()).users[firm.ada_id].keys.popitem()[1].suspension

    assert (await firm.as_root("POST", f"{firm.carl}/issued-keys/take-over"))["count"] == 1
    assert await firm.key_works()
    assert (await firm.as_root("GET", f"/admin/users/{firm.root_id}/keys"))["issued_keys"] == 1


async def test_unfreezing_the_issuer_ends_a_freeze_but_not_a_reset(node):
    firm = await Firm.create(node)
    await firm.as_root("POST", f"{firm.carl}/freeze")
    await firm.as_root("POST", f"{firm.carl}/unfreeze")
    assert await firm.key_works()
    await firm.as_root("POST", f"{firm.carl}/freeze")
    await firm.as_root("POST", f"{firm.carl}/reset-password", {"new_password": "battery staple"})
    assert (await firm.as_root("POST", f"{firm.carl}/unfreeze"))["suspended_keys"] == 1
    assert not await firm.key_works()


@pytest.mark.parametrize("end_keys", [False, True])
async def test_a_planned_rotation_keeps_the_issued_keys(node, end_keys):
    firm = await Firm.create(node)
    await firm.as_root("DELETE", f"{firm.carl}/keys/office")
    change = {"old_password": PASSWORD, "new_password": "battery staple", "end_keys": end_keys}
    await data(node, node.token(firm.carl_id), "POST", "/api/auth/password", change)
    assert await firm.key_works() is not end_keys


async def test_the_client_counts_and_revokes_the_keys_of_a_deleted_issuer(node):
    firm = await Firm.create(node)
    async with TrioClient([node.url]) as root:
        await root.login("root", PASSWORD)
        assert (await root.delete_user(firm.carl_id)).suspended_keys == 1
        assert (await root.revoke_issued_keys(firm.carl_id)).count == 1
        assert (await root.take_over_keys(firm.carl_id)).count == 0
        assert await root.user_keys(firm.ada_id) == []


async def test_a_withdrawal_that_waited_is_rejected_once_its_key_is_suspended(node):
    firm = await Firm.create(node)
    opening = {"user_id": firm.ada_id, "account_name": "main", "init_cash": 100}
    account_id = (await firm.as_root("POST", "/api/account/open", opening))["account_id"]
    withdrawal = Withdraw(account_id, 10_000, by=firm.ada_id, origin=f"127.0.0.1 key {firm.key.split('_')[2]}")
    before, _, after = await node.apply(withdrawal, SetUserStatus(firm.carl_id, int(UserStatus.FROZEN)), withdrawal)
    assert [type(events[0]).__name__ for events in (before, after)] == ["FundsMoved", "CommandRejected"]


async def test_the_switch_of_level_names_the_keys_that_it_suspends(node):
    firm = await Firm.create(node, level=15)
    await node.apply(SetRoles(firm.carl_id, int(Role.TRADER)))
    assert await firm.key_works()
    assert [key.name for key in to_be_suspended(node.machine, node.machine.rules, LEVELS[-1])] == ["app"]
    early = await send(node, node.token(firm.root_id), "DELETE", f"{firm.carl}/issued-keys")
    assert early.json()["error"]["name"] == "RULES_NOT_RAISED"
    async with Trader.connect(node, firm.ada_id, token=firm.key) as socket:
        raised = await firm.as_root("POST", "/admin/cluster/rules", {})
        assert await socket.closed() == 4403
    (named,) = raised["first_suspended_keys"]
    assert (raised["suspended_keys"], named["username"], named["issued_by"]) == (1, "ada", firm.carl_id)
    assert not await firm.key_works()
    await firm.as_root("POST", f"{firm.carl}/issued-keys/take-over")
    assert await firm.key_works()


@pytest.mark.parametrize(("action", "body"), [("freeze", {}), ("reset-password", {"new_password": "battery staple"})])
async def test_a_restore_keeps_a_later_suspension(node, action, body):
    firm = await Firm.create(node)
    restored = Machine.restore(node.machine.snapshot())
    await firm.as_root("POST", f"{firm.carl}/{action}", body)
    revocations = Revocations(restored)
    revocations.observe_state(node.machine)
    losses = {user.username: user.losses for user in revocations.finish()}
    assert losses["ada"] == ["has the API key 'app' suspended"]
    assert restored.users[firm.ada_id].keys.popitem()[1].suspension


@pytest.mark.parametrize("level", [15, 16])
async def test_a_recovery_revokes_and_names_what_an_intruder_may_have(node, level):
    firm = await Firm.create(node, level)
    login = await data(node, firm.key, "POST", "/api/auth/login", {"username": "carl", "password": PASSWORD})
    eve = {"username": "eve", "password": PASSWORD, "roles": ["Admin"]}
    await data(node, login["token"], "POST", "/admin/users", eve)
    token = node_tokens.issue(node.context.security.keys, cluster="test", node="n1", now_s=node.clock.wall_ns() / 1e9)
    reset = {"username": "carl", "new_password": "battery staple"}
    recovered = await data(node, token, "POST", "/admin/password-recovery", reset)
    assert (recovered["revoked_keys"], len(recovered["revoked_sessions"])) == (["office"], 1)
    assert (await send(node, firm.office, "GET", "/api/auth/me")).status_code == 401
    assert (await send(node, recovered["token"], "GET", "/api/auth/me")).status_code == 200
    named = recovered["created_administrators"], recovered["other_administrators"], recovered["suspended_keys"]
    assert named == ((["eve"], ["root"], 1) if level == 16 else ([], ["root", "eve"], 0))
