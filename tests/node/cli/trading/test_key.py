"""API keys and passwords on the command line."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from node.exchange.commands import IssueKey
from node.exchange.types import Role
from tests.api.exchange import PASSWORD, Node, exchange
from tests.node.cli.test_client_commands import Type, typed  # noqa: F401 (a fixture)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    async with exchange(tmp_path, password_for_keys=True) as cluster:
        leader = await cluster.leader()
        await leader.raise_rules()
        yield leader


async def test_creating_a_key_needs_the_password_and_changing_it_can_revoke_keys(typed: Type, node: Node) -> None:  # noqa: F811
    await typed("user register ada", piped=f"{PASSWORD}\n")
    await typed("login ada", piped=f"{PASSWORD}\n")
    await typed("key create desk", piped="wrong horse\n", status=1, says="LOGIN_FAILED")
    await typed("key create desk", piped=f"{PASSWORD}\n", says="qxk_")
    await typed("user password", piped=f"{PASSWORD}\nsecond horse\n", says="remain valid: desk")
    await typed("login ada", piped="second horse\n")
    reported = await typed(
        "user password --revoke-keys", piped="second horse\nthird horse\n", says="and API keys were revoked"
    )
    assert "desk" not in reported and not node.machine.usernames["ada"].keys


async def test_an_administrator_lists_and_revokes_a_users_key_and_session(typed: Type, node: Node) -> None:  # noqa: F811
    await node.add_trader("ada")
    await node.add_trader("chief", role=Role.ADMIN)
    await typed("login ada", piped=f"{PASSWORD}\n")
    await typed("key create desk", piped=f"{PASSWORD}\n")
    ada = node.machine.usernames["ada"]
    (login,) = ada.logins.values()
    await typed("login chief", piped=f"{PASSWORD}\n")
    await typed("user keys ada", says="desk")
    await typed("user revoke-key ada desk")
    await typed("user sessions ada", says=login.login_id)
    await typed(f"user revoke-session ada {login.login_id}")
    assert login.ended_ns and not ada.keys


async def test_an_administrator_gives_the_password_and_decides_about_issued_keys(typed, node):  # noqa: F811
    await node.add_trader("chief", role=Role.ADMIN)
    await typed("login chief", piped=f"{PASSWORD}\n")
    await typed("user create carl Admin", piped="first horse\nwrong horse\n", status=1, says="LOGIN_FAILED")
    await typed("user create carl Admin", piped=f"first horse\n{PASSWORD}\n")
    await typed("user create ada Trader --no-password")
    carl, ada = node.machine.usernames["carl"], node.machine.usernames["ada"]
    await node.apply(IssueKey(ada.user_id, "k1", "app", "0" * 64, 1, by=carl.user_id))
    assert json.loads(await typed("user freeze carl --json"))["suspended_keys"] == 1
    await typed("user keys ada", says="yes")
    assert json.loads(await typed("user take-over-keys carl --json", piped=f"{PASSWORD}\n"))["count"] == 1
    assert not ada.keys["k1"].suspension
    await typed("user revoke-issued-keys chief")
    assert not ada.keys
