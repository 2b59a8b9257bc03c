"""A request does not undo security changes that are logged while it waits, or in the same entry."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial
from typing import Any

import pyotp
import pytest
import trio

from api.access.identity import node_tokens
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import (
    AllowReset,
    Command,
    EndLogin,
    RevokeTokens,
    SetFactor,
    SetPassword,
    SetProfile,
    SetRoles,
)
from node.exchange.types import Role
from tests.api.access.identity.test_api_keys import shown
from tests.api.access.identity.test_login_policy import ELSEWHERE, log_in, register
from tests.api.access.identity.test_mail import Mailbox, ask, choose, code_in, mailbox, post  # noqa: F401 (fixtures)
from tests.api.access.identity.test_passwords import Hashes, add_users, hashes, until  # noqa: F401 (a fixture)
from tests.api.exchange import KEYS, PASSWORD, PASSWORD_HASH, Node, client

NEW = "a new horse 7"
OF_LOGINS = ("RecordAttempt", "UseCode")


def beside(
    node: Node,
    monkeypatch: pytest.MonkeyPatch,
    *,
    ahead: Sequence[Command] = (),
    behind: Sequence[Command] = (),
    of: str = "",
) -> None:
    """Inject commands into the log entry of the next command of type `of`, or else of the next non-login command.

    The API server cannot have seen them when it checked the request.
    """
    submit = node.replica.submit

    async def in_one_entry(commands: Sequence[bytes]) -> Any:
        kind = type(decode_command(commands[0])).__name__
        if kind != of if of else kind in OF_LOGINS:
            return await submit(commands)
        monkeypatch.setattr(node.replica, "submit", submit)
        receipts = await submit([*map(encode_command, ahead), *commands, *map(encode_command, behind)])
        return receipts[len(ahead) : len(ahead) + len(commands)]

    monkeypatch.setattr(node.replica, "submit", in_one_entry)


async def opens(node: Node, token: str) -> bool:
    async with client(node) as http:
        return (await http.get("/api/auth/me", headers=shown(token))).status_code == 200


@pytest.fixture
async def alice(node: Node) -> str:
    await node.raise_rules()
    return await register(node, email="alice@example.com")


@pytest.mark.parametrize("remedy", ["new password", "end of the session"])
@pytest.mark.parametrize("wanted", ["address", "password"])
async def test_a_thiefs_command_fails_after_the_revocation(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch, remedy: str, wanted: str
) -> None:
    token = (await log_in(node, "alice")).json()["data"]["token"]
    user = node.machine.users[alice]
    (session,), before = user.logins, user.password_hash
    beside(
        node, monkeypatch, ahead=[SetPassword(alice, before) if remedy == "new password" else EndLogin(alice, session)]
    )
    async with client(node) as http:
        http.headers.update(shown(token))
        if wanted == "address":
            late = await http.put("/api/auth/email", json={"email": "thief@example.com", "password": PASSWORD})
        else:
            late = await http.post("/api/auth/password", json={"old_password": PASSWORD, "new_password": NEW})
    assert (user.email, user.password_hash) == ("alice@example.com", before)
    assert (late.status_code, late.json()["error"]["name"]) == (401, "RIGHTS_ENDED")


async def test_a_rejected_first_deposit_names_the_account_that_was_opened(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    beside(node, monkeypatch, behind=[RevokeTokens(alice)], of="OpenAccount")
    async with client(node, alice) as http:
        late = await http.post("/api/account/open", json={"account_name": "main", "init_cash": 500})
    (account,) = node.machine.users[alice].accounts
    error = late.json()["error"]
    assert error["name"] == "RIGHTS_ENDED" and error["details"]["account_id"] == account
    assert account in error["message"] and account in error["message_zh"]


@pytest.mark.parametrize("change", ["password", "second factor", "no second factor", "recovery"])
async def test_a_later_revocation_applies_to_a_newly_issued_token(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    await node.apply(SetRoles(alice, int(Role.ADMIN)))
    async with client(node, alice) as http:
        path, body = "/api/auth/password", {"old_password": PASSWORD, "new_password": NEW}
        if change == "recovery":
            path, body = "/admin/password-recovery", {"username": "alice", "new_password": NEW}
            http.headers.update(shown(node_tokens.issue(KEYS, cluster="test", node="n1", now_s=time.time())))
        elif change != "password":
            made = (await http.post("/api/auth/second-factor", json={"password": PASSWORD})).json()["data"]
            code = pyotp.TOTP(made["secret"]).now()
            path, body = "/api/auth/second-factor/confirm", {"setup": made["setup"], "code": code}
        if change == "no second factor":
            done = (await http.post(path, json=body)).json()["data"]
            http.headers.update(shown(done["token"]))
            path, body = "/api/auth/second-factor/end", {"password": PASSWORD, "code": done["recovery_codes"][0]}
        beside(node, monkeypatch, behind=[SetPassword(alice, PASSWORD_HASH)])
        answer = await http.post(path, json=body)
    assert answer.status_code == 200, answer.text
    assert not await opens(node, answer.json()["data"]["token"])


async def test_a_login_does_not_bypass_concurrently_enabled_two_factor(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    beside(node, monkeypatch, ahead=[SetFactor(alice, "sealed", 1, [], alice, 1)], of="RecordAttempt")
    late = await log_in(node, "alice")
    assert (late.status_code, late.json()["error"]["name"]) == (401, "SECOND_FACTOR_NEEDED")


async def test_a_login_concurrent_with_a_logout_is_still_listed(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    beside(node, monkeypatch, behind=[RevokeTokens(alice)], of="RecordAttempt")
    token = (await log_in(node, "alice")).json()["data"]["token"]
    async with client(node) as http:
        sessions = (await http.get("/api/auth/sessions", headers=shown(token))).json()["data"]["sessions"]
    assert [one["current"] for one in sessions] == [True]


async def test_a_password_replaced_during_its_hash_does_not_make_the_address_known(
    node: Node,
    hashes: Hashes,  # noqa: F811
) -> None:
    await node.raise_rules()
    (name,) = await add_users(node, 1)
    user = node.machine.usernames[name]
    hashes.gate.clear()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(log_in, node, name, PASSWORD, ELSEWHERE)
        await trio.to_thread.run_sync(hashes.began.wait, 30)
        await node.apply(SetPassword(user.user_id, PASSWORD_HASH))
        hashes.gate.set()
    assert not user.places[ELSEWHERE].known and not user.logins


async def test_a_reset_code_is_invalidated_by_a_new_address_or_code(
    post: tuple[Node, Mailbox],  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node, box = post
    alice = await register(node, email="thief@example.com")
    await ask(node, "alice")
    code = code_in(await box.next())
    async with client(node, alice) as http:
        corrected = await http.put("/api/auth/email", json={"email": "alice@example.com", "password": PASSWORD})
    assert corrected.status_code == 200
    assert (await choose(node, code, NEW)).status_code == 400
    await ask(node, "alice")
    code = code_in(await box.next(1))
    beside(node, monkeypatch, ahead=[AllowReset(alice, "0" * 64, 2**62)])
    assert (await choose(node, code, NEW)).status_code == 401
    assert (await log_in(node, "alice")).status_code == 200


async def test_no_code_is_sent_to_a_replaced_address(
    post: tuple[Node, Mailbox],  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    node, box = post
    alice = await register(node, email="thief@example.com")
    beside(node, monkeypatch, ahead=[SetProfile(alice, "", "alice@example.com", "")])
    for _ in range(2):
        assert (await ask(node, "alice")).status_code == 200
    assert (await box.next())["To"] == "alice@example.com"


@pytest.mark.parametrize(
    ("action", "body"), [("roles", {"roles": ["Admin"]}), ("freeze", {}), ("lift-delays", None)], ids=str
)
async def test_a_just_demoted_administrator_cannot_change_users(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch, action: str, body: Any
) -> None:
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    other, _ = await node.add_trader("other", role=Role.ADMIN, cash=0)
    beside(node, monkeypatch, ahead=[SetRoles(other, int(Role.TRADER))])
    async with client(node, other) as office:
        late = await office.post(f"/admin/users/{alice}/{action}", json=body)
    assert late.status_code == 401 and node.machine.users[alice].generation == 1


async def test_a_just_demoted_administrator_cannot_fund_a_new_account(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    other, _ = await node.add_trader("other", role=Role.ADMIN, cash=0)
    beside(node, monkeypatch, behind=[SetRoles(other, int(Role.TRADER))])
    async with client(node, other) as office:
        late = await office.post("/api/account/open", json={"account_name": "mine", "init_cash": 1_000})
    assert late.status_code == 401
    assert not any(account.balance() for account in node.machine.users[other].accounts.values())


async def test_demotion_between_two_levels_stops_the_rules_raise(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    other, _ = await node.add_trader("other", role=Role.ADMIN, cash=0)
    beside(node, monkeypatch, behind=[SetRoles(other, int(Role.TRADER))])
    async with client(node, other) as office:
        late = await office.post("/admin/cluster/rules", json={})
    assert (late.status_code, node.machine.rules.level) == (401, 2)


async def test_demotion_while_waiting_stops_an_instrument_listing(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.add_trader("root", role=Role.ADMIN, cash=0)
    other, _ = await node.add_trader("other", role=Role.ADMIN, cash=0)
    beside(node, monkeypatch, behind=[SetRoles(other, int(Role.TRADER))])
    submit, both_came = node.replica.submit, trio.Event()

    async def late(commands: Sequence[bytes]) -> Any:
        await both_came.wait()
        return await submit(commands)

    async def in_progress() -> bool:
        return 'queue{queue="http_requests"} 3' in (await office.get("/metrics")).text

    monkeypatch.setattr(node.replica, "submit", late)
    async with client(node, other) as office, trio.open_nursery() as nursery:
        for month in ("11", "12"):
            body = {"instrument_id": f"SHFE.ag27{month}", "pre_settlement": 5_000}
            nursery.start_soon(partial(office.post, "/admin/instrument/create", json=body))
        await until(in_progress)
        both_came.set()
    assert sum(name.startswith("SHFE.ag") for name in node.machine.instruments) == 1
