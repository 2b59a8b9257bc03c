"""DIFF authentication with passwords and tokens, and account selection."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx
import jwt
import pytest

from api.access.identity.tokens import TokenKeys
from api.services.tickets import Tickets
from api.transport.sockets.closing import NOT_LEADER
from consensus.errors import NoQuorum
from node.exchange.commands import OpenAccount, SetUserStatus
from node.exchange.types import Role, UserStatus
from tests.api.diff.client import Client
from tests.api.diff.market import sign_with_own_key
from tests.api.exchange import COPPER, PASSWORD, Node, exchange

TOKEN = "/auth/realms/shinnytech/protocol/openid-connect/token"
THIRTY_DAYS_NS = 30 * 86_400 * 10**9


async def ticket(node: Node, username: str = "alice", **form: str) -> str:
    """Obtain a token as TqSdk does before it opens a socket."""
    asked = {"grant_type": "password", "username": username, "password": PASSWORD, "client_id": "x", **form}
    async with httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) as http:
        reply = await http.post(TOKEN, data=asked)
    assert reply.status_code == 200, reply.text
    return str(reply.json()["access_token"])


async def refused(client: Client, user: str, password: str = PASSWORD) -> str:
    await client.peek()  # first, because the exchange may close the socket right after its notice
    await client.log_in(user, password)
    notification = await client.notified("登录失败")
    assert (notification["level"], notification["code"] > 0) == ("WARNING", True)
    assert "trade" not in client.data
    return str(notification["content"])


@pytest.mark.integration
async def test_a_failed_login_is_reported_and_can_be_retried(node: Node) -> None:
    user_id, account_id = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    await node.add_trader("frozen")
    (frozen,) = [user for user in node.machine.users.values() if user.username == "frozen"]
    await node.apply(SetUserStatus(frozen.user_id, int(UserStatus.FROZEN)))
    async with Client.connect(node, "/td") as client:
        assert "用户名或密码错误" in await refused(client, "alice", "guessed")
        assert "用户名或密码错误" in await refused(client, "nobody")
        assert his in await refused(client, f"alice/{his}")
        async with Client.connect(node, "/td") as other:
            assert "frozen" in await refused(other, "frozen")
            assert await other.closed() == 4401
        await client.insert("early")
        await client.notified("req_login")
        for name in ("alice", f"alice/{account_id}"):
            async with Client.trader(node, name, "/td") as other:
                assert other.mine("session", "user_id") == name
        await client.log_in("alice")
        await client.until(lambda: client.mine("trade_more_data") is False)
        assert client.mine("accounts", "CNY", "balance") == 10_000_000
        assert user_id


async def test_a_rate_limited_login_closes_the_socket_so_that_the_program_tries_again(tmp_path):
    async with exchange(tmp_path, address_requests_per_second=0.02) as cluster:
        node = await cluster.leader()
        await node.add_trader("alice")
        async with Client.connect(node, "/td") as client:
            async with httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) as http:
                await http.get("/api/auth/me")  # uses up the address's limit
            await refused(client, "alice")
            assert await client.closed() == 4401


@pytest.mark.parametrize("own_key", [False, True])
@pytest.mark.integration
async def test_login_without_an_account_explains_how_to_open_one(node: Node, own_key: bool) -> None:
    if own_key:
        sign_with_own_key(node)
    _, account_id = await node.add_trader("alice")
    async with Client.connect(node, "/td") as client:
        token = await ticket(node)
        name = jwt.decode(token, options={"verify_signature": False})["sub"]
        assert "account 2" in await refused(client, f"{name}001", "shinnytech001")
        await node.apply(OpenAccount(node.machine.accounts[account_id].user.user_id, "second", 0))
        await client.log_in(f"{name}001", "shinnytech001")
        await client.until(lambda: client.mine("trade_more_data") is False)
        assert client.mine("accounts", "CNY", "balance") == 0


@pytest.mark.integration
async def test_a_token_grants_market_data_and_its_users_accounts(node: Node) -> None:
    await node.add_trader("alice")
    await node.add_trader("bob")
    token = await ticket(node)
    async with Client.connect(node, "/md", token) as client:
        await client.send("subscribe_quote", ins_list=COPPER)
        await client.until(lambda: client.at("quotes", COPPER, "price_tick"))
    async with Client.connect(node, "/td", token) as client:
        assert "does not belong to 'bob'" in await refused(client, "bob", token)
        await client.log_in("alice", token)
        await client.until(lambda: client.mine("trade_more_data") is False)


def other_keys(node):
    return replace(node.context.security, keys=TokenKeys("k1", {"k1": bytes(32)}))


def foreign(node: Node, **changes: Any) -> str:
    """Return a token from another cluster that has a user with the same id."""
    (alice,) = node.machine.users.values()
    return Tickets(SimpleNamespace(context=replace(node.context, **changes), tokens=None, factor_roles=0)).issue(alice)


async def test_foreign_and_expired_tokens_are_rejected(node: Node) -> None:
    await node.add_trader("alice")
    strange = [foreign(node, cluster="elsewhere"), foreign(node, security=other_keys(node))]
    node.clock.offset_ns = -THIRTY_DAYS_NS - 10**10
    expired = await ticket(node)
    node.clock.offset_ns = 0
    for token in (*strange, expired, "junk", "a.b.c", "", "x" * 5_000):
        async with Client.connect(node, "/md", token) as client:
            await client.send("subscribe_quote", ins_list=COPPER)
            assert (await client.notified("查看行情需要登录"))["level"] == "WARNING"
            assert "quotes" not in client.data
    async with Client.connect(node, "/td") as client:
        for token in (*strange, expired):
            await refused(client, "alice", token)


async def test_public_quotes_come_with_a_warning_of_a_dead_token(tmp_path: Path) -> None:
    async with exchange(tmp_path, public_market_data=True) as cluster:
        node = await cluster.leader()
        await node.add_trader("alice")
        before_a_restore = foreign(node, security=other_keys(node))
        for token, is_warned in ((before_a_restore, True), (await ticket(node), False), (None, False)):
            async with Client.connect(node, "/md", token) as client:
                await client.send("subscribe_quote", ins_list=COPPER)
                await client.until(lambda: "quotes" in client.data)
                assert ("请重新启动策略" in str(client.data.get("notify"))) == is_warned


@pytest.mark.parametrize("public", [False, True])
async def test_market_data_requires_a_login_unless_public(tmp_path: Path, public: bool) -> None:
    async with exchange(tmp_path, public_market_data=public) as cluster:
        node = await cluster.leader()
        async with Client.connect(node, "/md") as client:
            await client.send("subscribe_quote", ins_list=COPPER)
            if public:
                await client.until(lambda: client.at("quotes", COPPER))
            else:
                await client.notified("查看行情需要登录")


async def test_an_order_without_permission_is_rejected(node: Node) -> None:
    await node.add_trader("carol", role=Role.READ_ONLY)
    async with Client.trader(node, "carol") as client:
        await client.insert("o")
        assert "Trade" in (await client.order("o"))["last_msg"]
        await client.cancel("o")
        await client.notified("CancelOrder")
        await client.send("req_transfer", bank_id="1", amount=100)
        await client.notified("Transfer")
        await client.send("insert_condition_order", order_id="c", condition_list=[], order_list=[])
        await client.notified("ConditionalOrder")


async def test_a_login_without_a_quorum_closes_the_connection(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """TqSdk logs in once per connection, so it would wait forever on one that stayed open."""

    async def refuse() -> None:
        raise NoQuorum(1, 3, 2)

    await node.add_trader("alice")
    async with Client.connect(node, "/td") as client:
        with monkeypatch.context() as patched:
            patched.setattr(node.replica, "read_now", refuse)
            await client.log_in("alice")
            assert await client.closed() == NOT_LEADER.code
    async with Client.trader(node, "alice", "/td"):
        pass


async def test_a_password_change_closes_all_connections(node: Node) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client, Client.trader(node, "alice", "/td") as other:
        await client.send("change_password", old_password="wrong", new_password="a new secret")
        await client.notified("修改密码失败")
        await client.send("change_password", old_password=PASSWORD, new_password="a new secret")
        assert await other.closed() == await client.closed()
    async with Client.connect(node, "/td") as client:
        await refused(client, "alice")
    async with Client.trader(node, "alice", password="a new secret"):
        pass


async def test_an_order_sent_just_before_the_login_is_executed(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """TqSdk does this after a reconnect. An order that was rejected for lack of a login stays rejected."""
    await node.add_trader("alice")
    async with Client.connect(node, "/td") as client:
        monkeypatch.setattr("api.diff.session.EARLY_ORDER_WAIT_S", 0)
        await client.insert("too early", user_id="alice")
        await client.notified("req_login")
        monkeypatch.setattr("api.diff.session.EARLY_ORDER_WAIT_S", 100)
        await client.insert("queued", user_id="alice")
        await client.log_in("alice")
        await client.order("queued", "ALIVE")
        assert [*client.mine("orders")] == ["queued"]
