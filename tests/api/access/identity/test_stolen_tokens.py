"""An API key created with a stolen token is reported and can be revoked; creating keys can require the password."""

from __future__ import annotations

from pathlib import Path

import pyotp
import pytest

from node.exchange.commands import RaiseRules
from node.exchange.types import Role
from qaexchange import TrioClient
from tests.api.access.identity.test_api_keys import make_key, shown
from tests.api.access.identity.test_concurrent_changes import NEW, opens
from tests.api.access.identity.test_login_policy import log_in, register
from tests.api.access.identity.test_mail import Mailbox, ask, choose, code_in, mailbox, post  # noqa: F401 (fixtures)
from tests.api.exchange import PASSWORD, Node, client, exchange

KEYS = "/api/auth/keys"


async def test_a_password_reset_revokes_api_keys(post: tuple[Node, Mailbox]) -> None:  # noqa: F811
    node, box = post
    await register(node, email="alice@example.com")
    await ask(node, "alice")
    code = code_in(await box.next())
    key = await make_key(node, scopes=["withdraw"])
    assert (await choose(node, code, NEW)).status_code == 200
    assert not await opens(node, key)


async def test_the_audit_trail_shows_the_revocations_without_secrets(post: tuple[Node, Mailbox]) -> None:  # noqa: F811
    node, box = post
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice = await register(node)
    async with client(node, alice) as http:
        await http.put("/api/auth/email", json={"email": "alice@example.com", "password": PASSWORD})
        await http.post("/api/auth/password", json={"old_password": PASSWORD, "new_password": NEW, "end_keys": True})
    await ask(node, "alice")
    code, digest = code_in(await box.next()), node.machine.users[alice].reset_digest
    await choose(node, code, PASSWORD)
    async with client(node, root) as office:
        trail = (await office.get("/admin/audit/logs")).text
    assert all(f'"{name}"' in trail for name in ("ChangeEmail", "ChangePasswordEndKeys", "ResetPassword"))
    assert not any(secret in trail for secret in ("alice@example.com", "$2b$", digest))


@pytest.mark.parametrize("end_keys", [False, True])
async def test_a_password_change_lists_or_revokes_api_keys(node: Node, end_keys: bool) -> None:
    await node.raise_rules()
    await register(node)
    key = await make_key(node, "desk")
    async with TrioClient([node.url]) as owner:
        await owner.login("alice", PASSWORD)
        assert await owner.change_password(PASSWORD, NEW, end_keys=end_keys) == ([] if end_keys else ["desk"])
        assert [one.current for one in await owner.sessions()] == [True]
    assert await opens(node, key) is not end_keys


async def test_end_keys_is_rejected_below_level_6(node: Node) -> None:
    await node.apply(*(RaiseRules(level) for level in range(2, 6)))
    alice = await register(node)
    async with client(node, alice) as http:
        body = {"old_password": PASSWORD, "new_password": NEW, "end_keys": True}
        refused = await http.post("/api/auth/password", json=body)
    assert refused.json()["error"]["name"] == "RULES_NOT_RAISED"
    assert (await log_in(node, "alice")).status_code == 200


async def test_new_key_emails_are_sent_and_rate_limited(post: tuple[Node, Mailbox]) -> None:  # noqa: F811
    node, box = post
    await register(node, email="alice@example.com")
    keys = [await make_key(node, f"desk {number}", scopes=["withdraw"]) for number in range(5)]
    await ask(node, "alice")
    assert "/#/reset" in (await box.next(3)).get_content()
    text = box.mails[0].get_content()
    assert all(told in text for told in ("desk 0", "read, withdraw", "127.0.0.1")) and keys[0] not in text


async def test_new_keys_can_require_the_password_and_a_code(tmp_path: Path) -> None:
    async with exchange(tmp_path, password_for_keys=True) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        alice = await register(node)
        async with client(node, alice) as http:
            assert (await http.get(KEYS)).json()["data"]["password_needed"]
            bare = await http.post(KEYS, json={"name": "his"})
            assert (bare.status_code, bare.json()["error"]["details"]) == (403, {"needs": "password"})
            assert (await http.post(KEYS, json={"name": "his", "password": "wrong horse"})).status_code == 401
            assert (await http.post(KEYS, json={"name": "first", "password": PASSWORD})).status_code == 200
            made = (await http.post("/api/auth/second-factor", json={"password": PASSWORD})).json()["data"]
            confirmed = {"setup": made["setup"], "code": pyotp.TOTP(made["secret"]).now()}
            done = (await http.post("/api/auth/second-factor/confirm", json=confirmed)).json()["data"]
            without = await http.post(KEYS, json={"name": "his", "password": PASSWORD}, headers=shown(done["token"]))
            assert without.json()["error"]["name"] == "SECOND_FACTOR_NEEDED"
        async with TrioClient([node.url]) as owner:
            owner.use_token(done["token"])
            await owner.create_key("second", password=PASSWORD, code=done["recovery_codes"][0])
        assert [key.name for key in node.machine.users[alice].keys.values()] == ["first", "second"]


async def test_an_optional_password_for_a_new_key_must_be_correct(node: Node) -> None:
    await node.raise_rules()
    async with client(node, await register(node)) as http:
        assert not (await http.get(KEYS)).json()["data"]["password_needed"]
        assert (await http.post(KEYS, json={"name": "his", "password": "wrong horse"})).status_code == 401
