"""A TqSdk program that logged in with an API key can trade for as long as that key is valid, and no longer."""

import jwt
import pytest
import trio

from api.access.identity import api_keys
from api.diff import session
from node.exchange.commands import EndKey, RevokeTokens, SetRoles, SetUserStatus
from node.exchange.types import Role, UserStatus
from tests.api.access.identity.replaying import ACCEPTED, RETRY, by_diff_handshake
from tests.api.access.identity.test_api_keys import DAY_NS, make_key, shown
from tests.api.diff.client import Client
from tests.api.diff.market import newest_exchange
from tests.api.diff.test_logins import refused, ticket
from tests.api.exchange import COPPER, client, exchange


def claims_in(token):
    return jwt.decode(token, options={"verify_signature": False})


async def logs_in(node, token):
    """Log in as `TqKq` does, with the token's subject as the name and the password."""
    subject = claims_in(token)["sub"]
    async with Client.connect(node, "/td", token) as program:
        await program.log_in(subject, subject)
        return "登录成功" in (await program.notified("登录"))["content"]


async def program_with_key(node, **wanted):
    alice, _ = await node.add_trader("alice")
    key = await make_key(node, **wanted)
    return alice, key, await ticket(node, password=key)


async def test_a_ticket_outlives_time_roles_logouts_and_its_signer(tmp_path):
    async with exchange(tmp_path, 3) as cluster:
        first = await cluster.leader()
        await first.raise_rules()
        alice, key, token = await program_with_key(first)
        renewed = await ticket(first, grant_type="refresh_token", refresh_token=token)
        await first.apply(SetRoles(alice, int(Role.TRADER | Role.ANALYST)), RevokeTokens(alice))
        await cluster.stop(first.name)
        node = await cluster.leader()
        node.context.security.keys.take("other", {"other": bytes(32)})
        node.clock.offset_ns = 400 * DAY_NS
        assert [await logs_in(node, one) for one in (token, renewed)] == [True, True]
        await node.apply(EndKey(alice, api_keys.ids_in(key)[1]))
        assert [await logs_in(node, one) for one in (token, renewed)] == [False, False]


@pytest.mark.parametrize("end", ["expiry", "freeze"])
async def test_a_ticket_ends_with_its_key(node, end):
    alice, _, token = await program_with_key(node, days=90)
    node.clock.offset_ns = 89 * DAY_NS
    assert await logs_in(node, token)
    if end == "expiry":
        node.clock.offset_ns = 91 * DAY_NS
    else:
        await node.apply(SetUserStatus(alice, int(UserStatus.FROZEN)))
    assert not await logs_in(node, token)


async def test_a_frozen_users_program_is_made_to_reconnect_until_it_can_log_in(tmp_path):
    async with newest_exchange(tmp_path, public_market_data=False) as cluster:
        node = await cluster.leader()
        alice, _, token = await program_with_key(node)
        subject = claims_in(token)["sub"]
        await node.apply(SetUserStatus(alice, int(UserStatus.FROZEN)))
        async with Client.connect(node, "/td", token) as program:
            await program.peek()
            await program.log_in(subject, subject)
            await program.notified("登录失败", "冻结")
            assert await program.closed() == 4401
        assert await by_diff_handshake(node, token, "") == RETRY
        await node.apply(SetUserStatus(alice, int(UserStatus.ACTIVE)))
        assert await logs_in(node, token)
        assert await by_diff_handshake(node, token, "") == ACCEPTED


async def test_market_data_ends_when_the_key_expires(node, monkeypatch):
    monkeypatch.setattr(session, "KEY_WATCH_S", 0.01)
    _, _, token = await program_with_key(node, days=90)
    async with Client.connect(node, "/md", token) as program:
        node.clock.offset_ns = 89 * DAY_NS
        await trio.sleep(0.05)
        await program.send("subscribe_quote", ins_list=COPPER)
        await program.until(lambda: program.at("quotes", COPPER))
        node.clock.offset_ns = 91 * DAY_NS
        assert await program.closed() == 4403


async def test_a_ticket_neither_shows_its_key_nor_opens_more_than_diff(node):
    _, key, token = await program_with_key(node)
    bob, _ = await node.add_trader("bob")
    his_key = await make_key(node, user="bob")
    subject = claims_in(token)["sub"]
    claims = claims_in(subject)
    assert key[-32:] not in f"{claims_in(token)} {claims}"
    async with client(node) as http:
        for credential in (token, subject):
            assert (await http.get("/api/auth/me", headers=shown(credential))).status_code == 401
    forged = jwt.encode(
        claims | {"sub": bob, "key": api_keys.ids_in(his_key)[1]}, jwt.Key.from_secret(bytes(32), "HS256")
    )
    async with Client.connect(node, "/td") as program:
        await refused(program, forged, forged)


async def test_a_node_that_cannot_open_the_seal_accepts_the_signature_for_30_days(node):
    _, key, token = await program_with_key(node)
    node.context.security.seals.take("", {})
    unsealed = await ticket(node, password=key)
    assert [await logs_in(node, one) for one in (token, unsealed)] == [True, True]
    node.clock.offset_ns = 31 * DAY_NS
    assert [await logs_in(node, one) for one in (token, unsealed)] == [False, False]
