"""Two-factor authentication: once enabled, every password check needs a code, and each code works once."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pyotp
import pytest

from api.access.identity import node_tokens
from api.access.identity.seals import Seals, UnsealError
from api.services import second_factor
from node.exchange.commands import LiftDelays
from node.exchange.types import Role
from qaexchange import TrioClient, Unauthenticated
from tests.api.access.identity.test_login_policy import LOGIN, register
from tests.api.diff.client import Client
from tests.api.exchange import PASSWORD, Node, client, exchange
from tests.api.fix.peer import Peer
from tests.api.sockets import Trader

STEP_NS = 30 * 10**9
PATH = "/api/auth/second-factor"


def code_of(node: Node, secret: str, later: int = 0) -> str:
    """Return the TOTP code for now, or for some steps later."""
    return pyotp.TOTP(secret).generate_otp(int(node.clock.wall_ns() // STEP_NS) + later)


async def set_up(node: Node, user_id: str, password: str = PASSWORD, code: str = "") -> tuple[str, list[str]]:
    """Enable two-factor authentication and return (secret, recovery codes). The current code is then used up."""
    async with client(node, user_id) as http:
        begun = await http.post(PATH, json={"password": password, "code": code})
        assert begun.status_code == 200, begun.text
        made = begun.json()["data"]
        proof = {"setup": made["setup"], "code": code_of(node, made["secret"])}
        done = await http.post(f"{PATH}/confirm", json=proof)
    assert done.status_code == 200, done.text
    return made["secret"], done.json()["data"]["recovery_codes"]


async def log_in(node: Node, name: str, password: str = PASSWORD, **more: str) -> Any:
    async with client(node) as http:
        return await http.post(LOGIN, json={"username": name, "password": password, **more})


def error_of(answer: Any) -> str:
    return str(answer.json()["error"]["name"])


async def test_a_login_needs_a_code_and_each_code_works_once(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    step = int(node.clock.wall_ns() // STEP_NS)  # the next one may begin during the test
    secret, recovery = await set_up(node, alice)
    asked = await log_in(node, "alice")
    assert (asked.status_code, error_of(asked)) == (401, "SECOND_FACTOR_NEEDED")
    assert "set `code`" in asked.json()["error"]["message"]
    assert error_of(await log_in(node, "alice", "wrong horse", code=code_of(node, secret, 1))) == "LOGIN_FAILED"
    used = pyotp.TOTP(secret).generate_otp(step)
    assert error_of(await log_in(node, "alice", code=used)) == "SECOND_FACTOR_WRONG"
    new = code_of(node, secret, 1)
    opened = await log_in(node, "alice", code=f"{new[:3]} {new[3:]}")
    assert opened.status_code == 200 and opened.json()["data"]["second_factor"] == "set"
    assert error_of(await log_in(node, "alice", code=new)) == "SECOND_FACTOR_WRONG"
    assert (await log_in(node, "alice", code=recovery[3].upper())).status_code == 200
    assert error_of(await log_in(node, "alice", code=recovery[3])) == "SECOND_FACTOR_WRONG"
    async with client(node, alice) as http:
        assert (await http.get(PATH)).json()["data"]["recovery_codes"] == 9
    assert (await register(node, "bob")) and (await log_in(node, "bob")).status_code == 200


def everything_in(directory: Path) -> bytes:
    return b"".join(path.read_bytes() for path in directory.rglob("*") if path.is_file())


async def test_the_log_and_a_backup_hold_no_secret_and_no_recovery_code(node: Node, tmp_path: Path) -> None:
    await node.raise_rules()
    secret, recovery = await set_up(node, await register(node))
    stored = b"".join(node.machine.snapshot()) + everything_in(tmp_path)
    assert b"alice" in stored
    assert secret.encode() not in stored
    assert not any(code.encode() in stored or code.replace("-", "").encode() in stored for code in recovery)


async def test_wrong_codes_delay_like_wrong_passwords_and_a_missing_one_does_not(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    secret, _ = await set_up(node, alice)
    for _ in range(8):
        assert error_of(await log_in(node, "alice")) == "SECOND_FACTOR_NEEDED"
    wrong = f"{(int(code_of(node, secret, 9)) + 1) % 10**6:06}"
    answers = [await log_in(node, "alice", code=wrong) for _ in range(6)]
    assert [answer.status_code for answer in answers[:5]] == [401] * 5
    assert answers[5].status_code == 429
    await node.apply(LiftDelays(alice))
    assert (await log_in(node, "alice", code=code_of(node, secret, 1))).status_code == 200


async def test_a_secret_takes_effect_only_after_confirmation(node: Node) -> None:
    await node.raise_rules()
    alice, bob = await register(node), await register(node, "bob")
    async with client(node, alice) as http:
        assert error_of(await http.post(PATH, json={"password": "wrong horse"})) == "LOGIN_FAILED"
        made = (await http.post(PATH, json={"password": PASSWORD})).json()["data"]
        assert made["qr"].startswith("data:image/svg+xml") and made["secret"] in made["uri"]
        proof = {"setup": made["setup"], "code": code_of(node, made["secret"], 7)}
        assert error_of(await http.post(f"{PATH}/confirm", json=proof)) == "SECOND_FACTOR_WRONG"
        assert (await log_in(node, "alice")).status_code == 200
        proof["code"] = code_of(node, made["secret"])
    async with client(node, bob) as http:  # the secret belongs to alice
        assert error_of(await http.post(f"{PATH}/confirm", json=proof)) == "BAD_FACTOR"
    async with client(node, alice) as http:
        node.clock.offset_ns += (second_factor.SETUP_S + 1) * 10**9
        late = await http.post(f"{PATH}/confirm", json={**proof, "code": code_of(node, made["secret"])})
        assert "older than 15 minutes" in late.json()["error"]["message"]


async def test_a_token_alone_cannot_replace_or_disable_two_factor(node: Node) -> None:
    await node.raise_rules()
    alice = await register(node)
    secret, recovery = await set_up(node, alice)
    async with client(node, alice) as http:
        for path in (PATH, f"{PATH}/end"):
            assert error_of(await http.post(path, json={"password": PASSWORD})) == "SECOND_FACTOR_NEEDED"
        ended = await http.post(f"{PATH}/end", json={"password": PASSWORD, "code": code_of(node, secret, 1)})
        assert (await http.get("/api/auth/me")).status_code == 401  # all earlier tokens are revoked
    token = ended.json()["data"]["token"]
    async with client(node) as http:
        me = await http.get("/api/auth/me", headers={"Authorization": f"Bearer {token}"})
    assert me.json()["data"]["second_factor"] == "none"
    assert (await log_in(node, "alice")).status_code == 200
    assert recovery


async def test_an_administrator_can_disable_it_and_is_audited(node: Node) -> None:
    await node.raise_rules()
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice = await register(node)
    await set_up(node, alice)
    async with client(node, alice) as http:
        assert (await http.post(f"/admin/users/{alice}/end-second-factor")).status_code in (401, 403)
    async with client(node, root) as office:
        ended = await office.post(f"/admin/users/{alice}/end-second-factor")
        assert ended.status_code == 200, ended.text
        assert error_of(await office.post(f"/admin/users/{alice}/end-second-factor")) == "FACTOR_NOT_FOUND"
        entry = (await office.get(f"/admin/log/{ended.json()['receipt']['log_index']}")).json()["data"]
    ((name, fields),) = [(one["command"], one["fields"]) for one in entry["commands"]]
    assert (name, fields["user_id"], fields["by"], fields["origin"]) == ("EndFactor", alice, root, "127.0.0.1")
    assert (await log_in(node, "alice")).status_code == 200


async def test_a_locked_out_administrator_recovers_with_node_secrets(node: Node) -> None:
    await node.raise_rules()
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    await set_up(node, root)
    now_s = node.clock.wall_ns() / 1e9
    token = node_tokens.issue(node.context.security.keys, cluster="test", node=node.name, now_s=now_s)
    body = {"username": "root", "new_password": "a calm horse 7"}
    for lost, reported in ((False, "SECOND_FACTOR_NEEDED"), (True, None)):
        async with client(node) as http:
            more = {"end_second_factor": True} if lost else {}
            headers = {"Authorization": f"Bearer {token}"}
            assert (await http.post("/admin/password-recovery", json=body | more, headers=headers)).status_code == 200
        answer = await log_in(node, "root", "a calm horse 7")
        assert answer.status_code == 200 if reported is None else error_of(answer) == reported


async def test_api_keys_need_no_code_and_the_error_suggests_them(node: Node) -> None:
    await node.raise_rules()
    alice, _ = await node.add_trader("alice")
    await set_up(node, alice)
    async with client(node, alice) as http:
        key = (await http.post("/api/auth/keys", json={"name": "desk"})).json()["data"]["key"]
        form = {"grant_type": "password", "username": "alice", "password": PASSWORD}
        refused = await http.post("/auth/realms/shinnytech/protocol/openid-connect/token", data=form)
        assert "qaexchange key create" in refused.text
    async with Client.connect(node) as tqsdk:
        await tqsdk.log_in("alice")
        await tqsdk.notified("qaexchange key create")
    assert (await log_in(node, "alice", key)).status_code == 200


@pytest.mark.parametrize(("asked", "roles"), [("administrators", Role.ADMIN), ("everybody", Role.TRADER)])
async def test_a_user_who_must_enable_it_can_do_nothing_else(tmp_path: Path, asked: str, roles: Role) -> None:
    async with exchange(tmp_path, second_factor=asked) as cluster:
        node = await cluster.leader()
        user_id, _ = await node.add_trader("alice", role=roles)
        assert (await log_in(node, "alice")).json()["data"]["second_factor"] == "none"  # not available below level 5
        await node.raise_rules()
        told = (await log_in(node, "alice")).json()["data"]
        assert (told["second_factor"], told["permissions"]) == ("missing", [])
        async with client(node, user_id) as http:
            for path in ("/api/market/instruments", "/api/auth/keys", f"/api/user/{user_id}/accounts", "/api/limits"):
                refused = await http.get(path)
                assert (refused.status_code, error_of(refused)) == (403, "SECOND_FACTOR_MISSING"), path
            assert (await http.get("/api/auth/me")).status_code == 200
        async with TrioClient([node.url]) as python:
            await python.login("alice", PASSWORD)
            made = await python.new_second_factor(PASSWORD)
            done = await python.confirm_second_factor(made.setup, code_of(node, made.secret))
            assert len(done.recovery_codes) == 10
            assert await python.instruments()
            with pytest.raises(Unauthenticated, match="qaexchange key create"):
                await python.login("alice", PASSWORD)
            await python.login("alice", PASSWORD, code=done.recovery_codes[0])
            with pytest.raises(Exception, match="you can replace your authenticator"):
                await python.disable_second_factor(PASSWORD, done.recovery_codes[1])


async def test_a_user_who_must_enable_it_opens_no_trading_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    async with exchange(tmp_path, second_factor="everybody") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("alice")
        await node.raise_rules()
        with pytest.raises(AssertionError, match="SECOND_FACTOR_MISSING"):
            async with Trader.connect(node, user_id):
                pass
        async with Client.connect(node) as tqsdk:
            await tqsdk.log_in("alice")
            assert "qaexchange second-factor enable" in (await tqsdk.notified("登录"))["content"]
        reply = await Peer(node, user_id, account_id).ask_logon((553, "alice"), (554, PASSWORD))
        assert reply is not None
        assert "SECOND_FACTOR_MISSING" in reply.get(58, "")


async def test_below_level_5_the_error_suggests_an_upgrade(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with client(node, alice) as http:
        answer = await http.post(PATH, json={"password": PASSWORD})
    assert error_of(answer) == "RULES_NOT_RAISED" and "`qaexchange upgrade`" in answer.text


async def test_without_the_sealing_key_only_recovery_codes_work(node: Node) -> None:
    await node.raise_rules()
    secret, recovery = await set_up(node, await register(node))
    node.context.security.seals.take("", {})
    answer = await log_in(node, "alice", code=code_of(node, secret, 1))
    assert answer.status_code == 503 and "sealing.json" in answer.text
    assert (await log_in(node, "alice", code=recovery[0])).status_code == 200


def test_a_sealed_value_opens_only_for_its_purpose() -> None:
    seals = Seals("a", {"a": bytes(32), "b": bytes([1]) * 32})
    sealed = seals.seal("one", b"secret")
    assert seals.open("one", sealed) == b"secret"
    for purpose, text in (
        ("two", sealed),
        ("one", sealed[:-2]),
        ("one", "b" + sealed[1:]),
        ("one", "c.x"),
        ("one", ""),
    ):
        with pytest.raises(UnsealError):
            seals.open(purpose, text)
    seals.take("b", {"b": bytes([1]) * 32})
    with pytest.raises(UnsealError, match="does not have"):
        seals.open("one", sealed)
