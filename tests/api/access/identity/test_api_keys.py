"""Individually revocable sessions, and API keys."""

from __future__ import annotations

import re
from typing import Any

import pytest
import trio
from websockets.exceptions import ConnectionClosed

from api import rest
from api.access.identity import api_keys
from api.access.identity.principal import Principal
from node.exchange.commands import EndKey, SetRoles, SetUserStatus
from node.exchange.identity import credentials
from node.exchange.types import Role, UserStatus
from qaexchange import Forbidden, TrioClient, Unauthenticated
from tests.api.access.identity.test_login_policy import ELSEWHERE, log_in, register
from tests.api.access.identity.test_passwords import Hashes, hashes  # noqa: F401 (a fixture)
from tests.api.diff.client import Client
from tests.api.diff.test_logins import ticket
from tests.api.exchange import COPPER, PASSWORD, Node, client, order
from tests.api.sockets import Trader

DAY_NS = 24 * 3_600 * 10**9


@pytest.fixture
async def alice(node: Node) -> str:
    """Create alice at a rules level that supports API keys, and return her account id."""
    await node.raise_rules()
    user_id, account_id = await node.add_trader("alice")
    async with client(node, user_id) as http:  # sets a real password hash
        root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        http.headers.update(node.headers(root))
        path = f"/admin/users/{user_id}/reset-password"
        assert (await http.post(path, json={"new_password": PASSWORD})).status_code == 200
    return account_id


async def make_key(node: Node, name: str = "desk", user: str = "alice", **wanted: Any) -> str:
    async with client(node, node.machine.usernames[user].user_id) as http:
        answer = await http.post("/api/auth/keys", json={"name": name, **wanted})
    assert answer.status_code == 200, answer.text
    return str(answer.json()["data"]["key"])


def shown(key: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {key}"}


async def test_a_session_is_listed_with_address_and_client_and_revoked_individually(node: Node, alice: str) -> None:
    here = (await log_in(node, "alice", **{"User-Agent": "browser/1"})).json()["data"]["token"]
    there = (await log_in(node, "alice", address=ELSEWHERE, **{"User-Agent": "curl/8"})).json()["data"]["token"]
    async with client(node) as http, client(node) as other:
        http.headers.update(shown(here))
        other.headers.update(shown(there))
        sessions = (await http.get("/api/auth/sessions")).json()["data"]["sessions"]
        told = [(one["address"], one["client"], one["current"]) for one in sessions]
        assert told == [(ELSEWHERE, "curl/8", False), ("127.0.0.1", "browser/1", True)]
        fresh = (await other.post("/api/auth/refresh")).json()["data"]["token"]
        assert (await http.delete(f"/api/auth/sessions/{sessions[0]['session_id']}")).status_code == 200
        for token in (there, fresh):
            assert (await other.get("/api/auth/me", headers=shown(token))).json()["error"]["name"] == "TOKEN_REVOKED"
        assert (await http.get("/api/auth/me")).status_code == 200
        assert len((await http.get("/api/auth/sessions")).json()["data"]["sessions"]) == 1
        assert (await http.delete("/api/auth/sessions/unknown")).status_code == 404
        change = {"old_password": PASSWORD, "new_password": "battery staple"}
        kept = (await http.post("/api/auth/password", json=change)).json()["data"]["token"]
        http.headers.update(shown(kept))
        (only,) = (await http.get("/api/auth/sessions")).json()["data"]["sessions"]
        assert only["current"]


async def test_revoking_a_session_or_key_closes_its_socket(node: Node, alice: str) -> None:
    user_id = node.machine.accounts[alice].user.user_id
    key = await make_key(node)
    token = (await log_in(node, "alice")).json()["data"]["token"]
    async with client(node, user_id) as http:
        (session,) = (await http.get("/api/auth/sessions")).json()["data"]["sessions"]
        for shows, path in ((token, f"sessions/{session['session_id']}"), (key, "keys/desk")):
            async with Trader.connect(node, user_id, token=shows) as trader, Trader.connect(node, user_id) as stays:
                assert (await http.delete(f"/api/auth/{path}")).status_code == 200
                assert await trader.closed() == 4403
                assert (await stays.ask(type="query_account", account_id=alice))["success"]


async def test_a_key_authenticates_rest_ws_and_diff_without_bcrypt(node: Node, alice: str, hashes: Hashes) -> None:  # noqa: F811
    user_id = node.machine.accounts[alice].user.user_id
    before = hashes.begun
    key = await make_key(node)
    assert key not in str([one.digest for one in node.machine.users[user_id].keys.values()])
    async with client(node) as http:
        login = await http.post("/api/auth/login", json={"username": "Alice", "password": key})
        assert login.status_code == 200, login.text
        for token in (key, login.json()["data"]["token"]):
            placed = await http.post("/api/order/submit", json=order(alice), headers=shown(token))
            assert placed.status_code == 200, placed.text
    async with Trader.connect(node, user_id, token=key) as trader:
        assert (await trader.ask(type="submit_order", **order(alice)))["success"]
    async with Client.trader(node, "alice", "/td", password=key) as tqsdk:
        assert tqsdk.mine("accounts", "CNY", "balance")
    got = await ticket(node, password=key)
    async with Client.connect(node, "/td", got) as tqsdk:
        await tqsdk.log_in("alice", got)
        await tqsdk.until(lambda: tqsdk.mine("trade_more_data") is False)
    async with Client.connect(node, "/md", key) as tqsdk:
        await tqsdk.send("subscribe_quote", ins_list=COPPER)
        await tqsdk.until(lambda: tqsdk.at("quotes", COPPER, "price_tick"))
    async with TrioClient([node.url]) as program:
        program.use_token(key)
        assert len((await program.orders(alice)).items) == 3
        await program.login("alice", key)
        assert (await program.me()).user_id == user_id
    assert hashes.begun == before


@pytest.mark.integration
async def test_a_key_is_limited_to_its_scopes_and_manages_nothing(node: Node, alice: str) -> None:
    await node.apply(SetRoles(node.machine.accounts[alice].user.user_id, int(Role.TRADER | Role.ADMIN)))
    reads, trades = await make_key(node, "reads", scopes=["read"]), await make_key(node, "trades")
    pays = await make_key(node, "pays", scopes=["withdraw"])
    money = {"account_id": alice, "amount": 1}
    change = {"old_password": PASSWORD, "new_password": "battery staple"}
    user_id = node.machine.accounts[alice].user.user_id
    async with client(node) as http:
        login = await http.post("/api/auth/login", json={"username": "alice", "password": reads})
        of_reads = login.json()["data"]["token"]
        for method, path, body, may in (
            ("GET", f"/api/account/{alice}", None, (reads, of_reads, trades, pays)),
            ("GET", "/admin/users", None, (reads, of_reads, trades, pays)),
            ("POST", "/api/order/submit", order(alice), (trades,)),
            ("POST", "/api/account/withdraw", money, (pays,)),
            ("POST", "/api/auth/password", change, ()),
            ("POST", "/api/auth/keys", {"name": "more", "scopes": ["withdraw"]}, ()),
            ("DELETE", "/api/auth/keys/pays", None, ()),
            ("POST", f"/admin/users/{user_id}/freeze", {}, ()),
            ("POST", "/admin/cluster/snapshot", None, ()),
        ):
            for key in (reads, of_reads, trades, pays):
                answer = await http.request(method, path, json=body, headers=shown(key))
                assert answer.status_code == (200 if key in may else 403), (method, path, answer.text)


@pytest.mark.integration
async def test_a_key_of_an_administrator_administers_nothing(node: Node, alice: str) -> None:
    await node.apply(SetRoles(node.machine.accounts[alice].user.user_id, int(Role.ADMIN)))
    key = await make_key(node, "everything", scopes=["read", "trade", "withdraw"])
    admitted = set()
    async with client(node) as http:
        for route in rest.ROUTES:
            if route.path.startswith("/admin/") and route.method != "GET":
                path = re.sub("<[^>]+>", "1", route.path)
                if (await http.request(route.method, path, json={}, headers=shown(key))).status_code not in (401, 403):
                    admitted.add(route.path)
    assert admitted == {"/admin/deposit", "/admin/withdraw"}  # what the scope `withdraw` is for


async def test_a_key_can_be_revoked_expire_and_be_limited_to_addresses(node: Node, alice: str) -> None:
    lasting, short = await make_key(node, "lasting"), await make_key(node, "short", days=2)
    bound = await make_key(node, "bound", addresses=["127.0.0.2/32", "10.0.0.0/8"])
    user_id = node.machine.accounts[alice].user.user_id
    async with client(node) as here, client(node, address=ELSEWHERE) as there, client(node, user_id) as owner:

        async def opens(http: Any, key: str) -> bool:
            return bool((await http.get("/api/auth/me", headers=shown(key))).status_code == 200)

        login = await there.post("/api/auth/login", json={"username": "alice", "password": bound})
        token = login.json()["data"]["token"]
        assert [await opens(there, bound), await opens(there, token)] == [True, True]
        assert [await opens(here, bound), await opens(here, token)] == [False, False]
        refused = await here.post("/api/auth/login", json={"username": "alice", "password": bound})
        assert (refused.status_code, "may not be used from" in refused.text) == (401, True)
        wrong = await owner.post("/api/auth/keys", json={"name": "x", "addresses": ["desk"]})
        assert (wrong.status_code, "'desk' is not an IP address" in wrong.text) == (400, True)
        listed = (await owner.get("/api/auth/keys")).json()["data"]["keys"]
        assert [one["name"] for one in listed] == ["lasting", "short", "bound"]
        assert short not in str(listed)
        of_short = (await here.post("/api/auth/login", json={"username": "alice", "password": short})).json()["data"]
        assert of_short["expires_at"] <= listed[1]["expires_at_ns"] // 10**9
        node.clock.offset_ns = 3 * DAY_NS
        assert [await opens(here, lasting), await opens(here, short)] == [True, False]
        owner.headers.update(node.headers(user_id))
        assert (await owner.delete("/api/auth/keys/lasting")).status_code == 200
        assert (await owner.delete("/api/auth/keys/lasting")).status_code == 404
        assert not await opens(here, lasting)


async def test_a_read_only_key_changes_no_order_over_a_socket(node: Node, alice: str) -> None:
    user_id = node.machine.accounts[alice].user.user_id
    async with client(node, user_id) as http:
        order_id = (await http.post("/api/order/submit", json=order(alice))).json()["data"]["order_id"]
    resting = {"account_id": alice, "order_id": order_id}
    async with Trader.connect(node, user_id, token=await make_key(node, scopes=["read"])) as reader:
        for message in (
            {"type": "submit_order", **order(alice)},
            {"type": "modify_order", **resting, "volume": 2},
            {"type": "cancel_order", **resting},
            {"type": "cancel_all", "account_id": alice},
            {"type": "packed_orders", "rows": [["O", alice, COPPER, "BUY", "OPEN", 1, 70_000, "GFD", ""]]},
            {"type": "packed_orders", "rows": [["C", alice, order_id]]},
        ):
            await reader.send({"id": 1, **message})
            reply = await reader.next("order_response", "packed_results", "error")
            assert "PERMISSION_DENIED" in str(reply), message
    assert [one.left for one in node.machine.accounts[alice].live.values()] == [1]


async def test_a_read_only_key_cannot_cancel_on_disconnect(node: Node, alice: str) -> None:
    user_id = node.machine.accounts[alice].user.user_id
    reads = await make_key(node, scopes=["read"])
    async with Trader.connect(node, user_id, session="desk", cancel_on_disconnect_ms=1) as desk:
        for auth in ({"session": "desk"}, {"cancel_on_disconnect_ms": 1}):
            with pytest.raises(AssertionError, match="your key may not cancel orders"):
                async with Trader.connect(node, user_id, token=reads, **auth):
                    pass
        async with (
            Trader.connect(node, user_id, token=reads, session="board") as board,
            Trader.connect(node, user_id, token=reads, session="board"),
        ):  # after a disconnect
            assert await board.closed() == 4409
        assert (await desk.ask(type="query_account", account_id=alice))["success"]


async def test_a_revoked_key_has_no_permissions_in_requests_in_progress(node: Node, alice: str) -> None:
    key = await make_key(node, scopes=["read"])
    user = node.machine.accounts[alice].user
    principal = Principal(*api_keys.verify(key, node.machine.users, 0.0, "127.0.0.1"))
    assert principal.permissions
    await node.apply(EndKey(user.user_id, principal.claims.grant.key_id))
    assert not principal.permissions and not principal.is_valid


async def test_demoting_a_user_closes_the_sockets_of_their_keys(node: Node, alice: str) -> None:
    user_id = node.machine.accounts[alice].user.user_id
    key = await make_key(node)
    async with Trader.connect(node, user_id, token=key) as trader:
        await node.apply(SetRoles(user_id, int(Role.READ_ONLY)))
        assert await trader.closed() == 4403
    async with client(node) as http:
        assert (await http.post("/api/order/submit", json=order(alice), headers=shown(key))).status_code == 403


async def test_revoking_a_key_closes_its_diff_connection(
    node: Node, alice: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("api.diff.session.KEY_WATCH_S", 0.01)
    key = await make_key(node, days=1)
    async with Client.trader(node, "alice", "/td", password=key) as tqsdk:
        node.clock.offset_ns = 2 * DAY_NS
        with trio.fail_after(30), pytest.raises(ConnectionClosed):
            while True:
                await tqsdk.connection.recv()


async def test_a_forged_key_is_rejected(node: Node, alice: str) -> None:
    key = await make_key(node)
    await register(node, "bob")
    mine, other = node.machine.usernames["alice"].user_id, node.machine.usernames["bob"].user_id
    async with client(node) as http:
        for forged in (key[:-1] + ("a" if key[-1] != "a" else "b"), key.replace(mine, other), key + "a", key[:20]):
            assert (await http.get("/api/auth/me", headers=shown(forged))).status_code == 401
            answer = await http.post("/api/auth/login", json={"username": "alice", "password": forged})
            assert answer.status_code == 401
        answer = await http.post("/api/auth/login", json={"username": "bob", "password": key})
        assert (answer.status_code, answer.json()["error"]["name"]) == (401, "LOGIN_FAILED")
    assert credentials.limiting_source(node.machine.users[other].places, "127.0.0.1") is None


async def test_logging_out_of_a_key_session_revokes_only_that_session(node: Node, alice: str) -> None:
    key = await make_key(node)
    user_id = node.machine.accounts[alice].user.user_id
    async with TrioClient([node.url]) as program, client(node, user_id) as owner:
        await program.login("alice", key)
        await program.logout()
        assert (await owner.get("/api/auth/me")).status_code == 200
        program.use_token(key)
        with pytest.raises(Forbidden):
            await program.logout()
        await owner.delete("/api/auth/keys/desk")
        with pytest.raises(Unauthenticated):
            await program.me()


async def test_a_frozen_users_key_reads_nothing(node: Node, alice: str) -> None:
    key = await make_key(node)
    async with client(node) as http:
        assert (await http.get(f"/api/account/{alice}", headers=shown(key))).status_code == 200
        await node.apply(SetUserStatus(node.machine.accounts[alice].user.user_id, UserStatus.FROZEN))
        assert (await http.get(f"/api/account/{alice}", headers=shown(key))).status_code == 401


async def test_freezing_a_user_closes_the_sockets_of_their_keys(node: Node, alice: str) -> None:
    user_id = node.machine.accounts[alice].user.user_id
    async with Trader.connect(node, user_id, token=await make_key(node)) as trader:
        await node.apply(SetUserStatus(user_id, UserStatus.FROZEN))
        assert await trader.closed() == 4403
