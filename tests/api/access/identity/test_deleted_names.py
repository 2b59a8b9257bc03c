"""An account is often named after its owner, so its name goes when the owner is deleted."""

import pytest

from node.exchange.commands import CloseAccount, OpenAccount
from node.exchange.types import Role
from tests.api.access.identity.test_key_rights import stop_at_level_14
from tests.api.exchange import client

NAME = "Zhang Wenjing"


@pytest.mark.parametrize("upgrades_first", [False, True])
async def test_a_deleted_users_accounts_lose_their_names(node, upgrades_first):
    await stop_at_level_14(node)
    if upgrades_first:
        await node.raise_rules()
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    customer, _ = await node.add_trader("customer", cash=0)
    (closed,), (kept,) = await node.apply(OpenAccount(customer, NAME, 0), OpenAccount(customer, f"{NAME} 2", 0))
    await node.apply(CloseAccount(closed.account_id))
    paths = ["/admin/accounts", f"/api/user/{customer}/accounts"]
    paths += [f"/api/account/{kept.account_id}{part}" for part in ("", "/qifi")]
    async with client(node, root) as office:
        assert [NAME in (await office.get(path)).text for path in paths] == [True] * 4
        assert (await office.delete(f"/admin/users/{customer}")).is_success
        for path in paths:
            answer = await office.get(path)
            assert answer.is_success and NAME not in answer.text, path
        assert (await office.get("/admin/accounts", params={"search": "wenjing"})).json()["data"]["total"] == 0
        trail = (await office.get("/admin/audit/logs", params={"action": "OpenAccount"})).json()["data"]
    assert (trail["total"], NAME in str(trail)) == (4, not upgrades_first)

    if not upgrades_first:
        await node.raise_rules()
    assert [account.account_name for account in node.machine.accounts.values()] == ["root's account", "—", "—", "—"]
