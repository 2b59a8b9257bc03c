"""A leaked key can be revoked by its owner or an administrator, and pasting it does not leak it further."""

from __future__ import annotations

import json
import random

import polars as pl
import pytest

from api.access.identity import api_keys, redaction
from consensus.log import entry as log_entry
from consensus.log.log_records import LogEntryRecord
from node.cli.storage.wal import describe_entry
from node.exchange.codec import encode_command
from node.exchange.commands import Deposit, EndKey, FreezeAccount, SetRoles
from node.exchange.types import Role
from qaexchange import NewOrder, TrioClient, errors
from qaexchange.bodies.credentials import key_id_in
from storage.history import AUDIT
from storage.queries import redaction as stored_redaction
from tests.api.exchange import COPPER, PASSWORD, client, order
from tests.api.sockets import Trader


@pytest.fixture
async def users(node):
    await node.raise_rules()
    alice, account = await node.add_trader("alice")
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    return alice, account, admin


async def new_key(http, name="desk"):
    return (await http.post("/api/auth/keys", json={"name": name})).json()["data"]["key"]


async def works(http, credential):
    return (await http.get("/api/auth/me", headers={"Authorization": f"Bearer {credential}"})).is_success


def log_of(node):
    entries = map(node.replica.entry, range(1, node.machine.index + 1))
    return b"".join(bytes(command) for entry in entries if entry for command in entry.commands)


async def test_a_key_is_revoked_by_its_text_however_it_was_pasted(node, users):
    async with client(node, users[0]) as http:
        for pasted in ("{}", " {} ", "Bearer {}", '"{}"', "{:.50}"):
            key = await new_key(http)
            assert (await http.delete(f"/api/auth/keys/{pasted.format(key)}")).is_success
            assert not await works(http, key)
            assert key[-32:-16].encode() not in log_of(node)


async def test_another_users_key_is_not_reported_as_dead(node, users):
    alice, _, admin = users
    async with client(node, alice) as hers, client(node, admin) as office:
        key = await new_key(hers)
        response = await office.delete(f"/api/auth/keys/{key}")
        assert response.status_code == 404
        assert "may still work" in response.text
        assert await works(hers, key)


async def test_free_text_reaches_the_log_without_credentials_but_orders_are_unchanged(node, users):
    alice, account, admin = users
    async with client(node, alice) as hers, client(node, admin) as office:
        key, token = await new_key(hers), node.token(alice)
        await new_key(hers, name=key)
        login = {"username": "alice", "password": PASSWORD}
        assert (await hers.post("/api/auth/login", json=login, headers={"User-Agent": key})).is_success
        assert (await office.post("/admin/announcements", json={"title": key, "content": f"泄露{token}"})).is_success
        freeze = {"freeze_type": "withdraw", "reason": key}
        assert (await office.post(f"/admin/accounts/{account}/freeze", json=freeze)).is_success
        assert key[-32:].encode() not in log_of(node)
        assert token[-32:].encode() not in log_of(node)
        assert (await hers.post("/api/order/submit", json=order(account, client_order_id=key))).is_success
        assert (await hers.get(f"/api/order/by-client-id/{account}/{key}")).is_success


def test_only_the_secret_is_removed_from_any_text():
    assert redaction.CREDENTIAL.pattern == stored_redaction.CREDENTIAL
    rng = random.Random(1)
    for _ in range(500):
        key = api_keys.make("U00000007", rng.randbytes).text
        before, after = ("".join(rng.choices(["qxk_", "eyJ", "a", "_", ".", " ", "密"], k=4)) for _ in range(2))
        command = redaction.redacted(Deposit("A1", 1, request_id=key, remark=before + key + after))
        assert (command.request_id, command.remark) == (key, f"{before}{key[:-32]}[redacted]{after}")


@pytest.mark.integration
async def test_a_key_that_an_earlier_release_stored_cannot_be_read(node, users):
    alice, account, admin = users
    async with client(node, admin) as office:
        key = await new_key(office)
        await node.apply(EndKey(alice, key, alice), FreezeAccount(account, 1, reason=key))
        for path in (f"/admin/log/{node.machine.index}", "/admin/audit/logs"):
            text = (await office.get(path)).text
            assert text.count("[redacted]") >= 2
            assert key[-32:] not in text


def test_the_offline_log_viewer_hides_a_stored_key():
    key = api_keys.make("U00000007", random.Random(1).randbytes).text
    stored = log_entry.encode(1, [encode_command(EndKey("U00000007", key))])
    (shown,) = describe_entry(LogEntryRecord(index=1, term=1, command=stored))["commands"]
    assert shown["key_id"] == f"{key[:-32]}[redacted]"


async def test_an_administrator_lists_and_revokes_one_key_and_one_session(node, users):
    alice, _, admin = users
    async with TrioClient([node.url]) as office, TrioClient([node.url]) as hers, client(node, alice) as http:
        office.use_token(node.token(admin))
        first, second = [(await hers.login("alice", PASSWORD)).token for _ in range(2)]
        newest, oldest = await office.user_sessions(alice)
        async with Trader.connect(node, "", token=first) as socket:
            await office.revoke_user_session(alice, oldest.session_id)
            await socket.closed()
        assert [await works(http, token) for token in (first, second)] == [False, True]
        assert await office.user_sessions(alice) == [newest]

        leaked, kept = await new_key(http, "leaked"), await new_key(http, "kept")
        with pytest.raises(errors.Forbidden):
            await hers.user_keys(admin)
        await office.freeze_user(alice)
        assert [key.name for key in await office.user_keys(alice)] == ["leaked", "kept"]
        await office.revoke_user_key(alice, leaked)
        await office.unfreeze_user(alice)
        assert [await works(http, key) for key in (leaked, kept)] == [False, True]


async def test_a_socket_on_a_key_outlives_a_change_of_roles_but_not_the_key(node, users):
    alice, account, _ = users
    buy = NewOrder(account, COPPER, "BUY", "OPEN", 1, 69_000)
    async with client(node, alice) as http:
        key = await new_key(http)
    async with TrioClient([node.url], timeout_s=60) as program:
        program.use_token(key)
        async with program.open_socket() as socket:
            await node.apply(SetRoles(alice, int(Role.TRADER | Role.ANALYST)))
            await socket.submit(buy)
            await node.apply(EndKey(alice, key_id_in(key)))
            with pytest.raises(errors.ClientError, match="API key is invalid or has been revoked"):
                await socket.submit(buy)
    assert len(node.machine.accounts[account].live) == 1


async def test_logins_with_a_key_neither_displace_other_sessions_nor_outlast_the_key(node, users, monkeypatch):
    monkeypatch.setattr("node.exchange.identity.credentials.LOGINS_MAX", 3)
    async with TrioClient([node.url], timeout_s=60) as laptop, TrioClient([node.url], timeout_s=60) as dashboard:
        await laptop.login("alice", PASSWORD)
        key = await laptop.create_key("dashboard")
        for _ in range(5):
            await dashboard.login("alice", key.key)
        assert [one.key_id for one in await laptop.sessions()] == [key.key_id, key.key_id, None]
        await laptop.revoke_key(key.key_id)
        assert [one.current for one in await laptop.sessions()] == [True]


def test_a_ctp_password_is_redacted_only_as_a_whole_word():
    rng = random.Random(1)
    texts, wanted = [], []
    for _ in range(300):
        secret = api_keys.make("U00000007", rng.randbytes).text[-40:]
        near_misses = [secret[1:], secret[:-1], f"a{secret}", f"{secret}-", f"g{secret[1:]}", rng.randbytes(20).hex()]
        digest, at = rng.randbytes(16).hex(), rng.randrange(32)
        near_misses += [f"2027001_{digest}", f"2027001_{digest.upper()}"]
        if rng.random() < 0.3:  # one character that is not hexadecimal is enough
            secret = secret[:8] + digest[:at] + rng.choice("gZ_-") + digest[at + 1 :]
        words = rng.choices([secret] * 6 + near_misses, k=rng.randint(1, 6))
        between = rng.choice(' ,"\n密')
        texts.append(between.join(words))
        wanted.append(between.join(f"{word[:8]}[redacted]" if word == secret else word for word in words))
    assert redaction.without_credentials(texts) == wanted
    details = [json.dumps(text, ensure_ascii=False) for text in texts]
    rows = stored_redaction.redact_rows(AUDIT, pl.DataFrame({"subject": texts, "detail": details}))
    assert rows["subject"].to_list() == wanted
    assert [json.loads(detail) for detail in rows["detail"]] == wanted


async def test_a_key_is_not_stored_as_a_name_or_a_request_id(node):
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    _, account_id = await node.add_trader("ada")
    key = "qxk_U00000001_0123456789ab_" + 32 * "x"
    requests = {
        "/api/auth/register": {"username": key, "password": PASSWORD},
        "/admin/deposit": {"account_id": account_id, "amount": 7, "request_id": key},
    }
    async with client(node, admin) as http:
        for path, body in requests.items():
            reply = await http.post(path, json=body)
            assert reply.status_code == 400 and "must not contain an API key" in reply.text, reply.text
    assert key not in node.machine.usernames
