"""The `/ws` socket: authentication, requests, reply order, heartbeats and limits."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any

import pytest
import trio
import trio_websocket
from websockets.exceptions import ConnectionClosed
from websockets.frames import Close, Frame, Opcode
from websockets.trio.client import connect

from api.context.leader import Leadership
from api.socket_backend import handlers
from api.socket_backend.requests import QueryAccount
from api.transport.sockets import connection
from api.transport.sockets.outbox import BaseOutbox
from api.ws import dispatch, pipeline, session
from node.exchange.commands import RevokeTokens
from tests.api.client.websocket.test_outcomes import until
from tests.api.exchange import COPPER, Node, client, exchange, order
from tests.api.sockets import Trader

pytestmark = pytest.mark.usefixtures("server")
slow_on_quart = pytest.mark.parametrize(  # these wait for seconds
    "server", ["fast_path", pytest.param("quart", marks=pytest.mark.slow)], indirect=True
)


async def test_a_trader_submits_modifies_cancels_and_queries(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice, session="desk-1") as trader:
        assert trader.welcome["user_id"] == alice and trader.welcome["session"] == "desk-1"
        assert trader.welcome["leader"] == {"id": "n1", "url": node.url} and trader.welcome["roles"] == ["Trader"]
        placed = await trader.ask(type="submit_order", **order(account, volume=3, client_order_id="c"))
        assert placed["success"] and placed["data"]["status"] == "Accepted" and placed["error"] is None
        assert placed["receipt"]["log_index"] == node.machine.index
        order_id = placed["data"]["order_id"]
        changed = await trader.ask(type="modify_order", account_id=account, order_id=order_id, volume=2)
        assert changed["data"]["volume_left"] == 2
        shown = await trader.ask(type="query_order", account_id=account, order_id=order_id)
        assert shown["type"] == "query_response" and shown["data"]["volume"] == 2
        gone = await trader.ask(type="cancel_order", account_id=account, order_id=order_id)
        assert gone["data"]["status"] == "Cancelled"
        late = await trader.ask(type="cancel_order", account_id=account, order_id=order_id)
        assert late["error"]["code"] == 3002 and late["receipt"]["log_index"] == node.machine.index
        assert (await trader.ask(type="cancel_all", account_id=account))["data"]["count"] == 0
        assert (await trader.ask(type="query_account", account_id=account))["data"]["frozen_margin"] == 0
        finished = {"type": "query_orders", "account_id": account, "alive": False}
        assert (await trader.ask(**finished))["data"]["total"] == 1
        assert (await trader.ask(**finished, end_ns=placed["receipt"]["ts_ns"] - 1))["data"]["total"] == 0
        assert (await trader.ask(type="query_position", account_id=account))["data"]["positions"]
        assert (await trader.ask(type="query_trades", account_id=account))["data"]["trades"] == []
        assert await trader.ask(type="ping") == {"type": "pong", "id": 12}


@pytest.mark.integration
async def test_rest_and_the_socket_return_the_same_data(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader, client(node, alice) as http:
        body = order(account, client_order_id="same")
        over_socket = await trader.ask(type="submit_order", **body)
        over_rest = (await http.post("/api/order/submit", json=body)).json()
        repeated = over_rest["data"]
        assert repeated.pop("repeated") is True
        repeated.pop("trade_count", None)
        assert repeated == over_socket["data"]
        assert over_rest["receipt"] == over_socket["receipt"]
        bad = order(account, price=70_005)
        error = (await trader.ask(type="submit_order", **bad))["error"]
        assert error == (await http.post("/api/order/submit", json=bad)).json()["error"]


async def test_a_token_in_the_header_authenticates_at_once(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with trio_websocket.open_websocket_url(
        node.ws_url, extra_headers=[(b"Authorization", f"Bearer {node.token(alice)}".encode())]
    ) as ws:
        with trio.fail_after(100):
            welcome = json.loads(await ws.get_message())
            assert (welcome["type"], welcome["success"], welcome["user_id"]) == ("auth_response", True, alice)
            await ws.send_message('{"type":"ping","id":"x"}')
            assert json.loads(await ws.get_message()) == {"type": "pong", "id": "x"}


@pytest.mark.integration
async def test_replies_keep_the_order_of_the_requests(node: Node) -> None:
    """This includes requests that need no commit, so a query sees the orders sent before it."""
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        for round_ in range(20):
            base = round_ * 10
            submit = {"type": "submit_order", **order(account)}
            await trader.send(submit | {"id": base})
            await trader.send({"type": "query_orders", "id": base + 1, "account_id": account, "alive": True})
            await trader.send([submit | {"id": base + 2}, {"type": "ping", "id": base + 3}])
            await trader.send({"type": "nonsense", "id": base + 4})
        for round_ in range(20):
            base = round_ * 10
            assert (await trader.reply())["id"] == base
            listed = await trader.reply()
            assert listed["id"] == base + 1 and listed["data"]["total"] > round_ * 2
            batch = await trader.reply()
            assert [reply["id"] for reply in batch] == [base + 2, base + 3]
            assert (await trader.reply())["id"] == base + 4


@pytest.mark.integration
async def test_requests_that_arrive_together_share_entries(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        before = node.machine.index
        submit = {"type": "submit_order", **order(account)}
        await trader.send([submit | {"id": n} for n in range(200)])
        replies = await trader.reply()
        assert [reply["id"] for reply in replies] == list(range(200))
        assert all(reply["success"] for reply in replies)
        assert len({reply["data"]["order_id"] for reply in replies}) == 200
        assert node.machine.index - before <= 2


async def test_too_many_requests_in_flight_are_rejected(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipeline, "IN_FLIGHT_MAX", 10)
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        submit = {"type": "submit_order", **order(account)}
        await trader.send([submit | {"id": n} for n in range(11)])
        replies = await trader.reply()
        assert {reply["error"]["code"] for reply in replies} == {7004}
        assert replies[0]["error"]["retry"] == "after_ms" and replies[0]["error"]["outcome"] == "unchecked"
        await trader.send([submit | {"id": n} for n in range(10)])
        assert all(reply["success"] for reply in await trader.reply())


async def test_a_client_that_does_not_authenticate_is_closed(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "AUTH_TIMEOUT_S", 0.1)
    async with connect(node.ws_url, proxy=None) as raw:
        assert await Trader(raw).closed() == 4401


async def test_a_request_before_auth_closes_the_socket(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with connect(node.ws_url, proxy=None) as raw:
        trader = Trader(raw)
        await trader.send([{"type": "ping"}] * 3)
        await trader.send({"type": "auth", "token": node.token(alice)})
        assert (await trader.reply())["error"]["name"] == "NOT_AUTHENTICATED"
        with pytest.raises(ConnectionClosed) as end:
            await trader.frame()
        assert end.value.rcvd is not None and end.value.rcvd.code == 4401


@pytest.mark.integration
async def test_a_silent_client_is_closed_and_one_that_answers_pings_is_not(tmp_path: Path) -> None:
    async with exchange(tmp_path, heartbeat_seconds=0.5) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with Trader.connect(node, alice) as trader, await trio.open_tcp_stream("127.0.0.1", node.port) as mute:
            await mute.send_all(
                b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                b"Sec-WebSocket-Version: 13\r\nAuthorization: Bearer %b\r\n"
                b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n" % node.token(alice).encode()
            )
            with trio.fail_after(100):
                data = b""
                while part := await mute.receive_some():
                    data += part
            assert (4410).to_bytes(2, "big") in data
            assert (await trader.ask(type="ping"))["type"] == "pong"


@pytest.mark.integration
@pytest.mark.parametrize("waits_for", ["an order", "a fresh token"])
@slow_on_quart
async def test_unread_pongs_do_not_count_as_silence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, waits_for: str
) -> None:
    monkeypatch.setattr(pipeline, "STALE_S", 0.0)
    async with exchange(tmp_path, heartbeat_seconds=0.5) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")
        submit, auth = {"type": "submit_order", **order(account)}, {"type": "auth", "token": node.token(alice)}
        go_on = trio.Event()
        async with Trader.connect(node, alice) as trader:
            monkeypatch.setattr(Leadership, "known", lambda _: go_on.wait())
            with node.holding():
                await trader.send(submit if waits_for == "an order" else auth)
                await trio.sleep(4 * 0.5)
            go_on.set()
            assert (await trader.next("order_response", "auth_response"))["success"]


@pytest.mark.integration
@slow_on_quart
async def test_not_reading_resent_events_counts_as_silence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(BaseOutbox, "drained", lambda _: trio.Event().wait())
    async with exchange(tmp_path, heartbeat_seconds=0.5) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        with trio.fail_after(30):
            async with Trader.connect(node, alice, resume_from=0) as trader:
                assert await trader.closed() == 4410


@pytest.mark.integration
async def test_a_socket_closes_when_its_token_expires(tmp_path: Path) -> None:
    async with exchange(tmp_path, heartbeat_seconds=0.5, token_hours=1) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with Trader.connect(node, alice) as trader:
            fresh = node.token(alice)
            node.clock.offset_ns = 3_700 * 10**9
            assert await trader.closed() == 4401
            async with connect(node.ws_url, proxy=None) as raw:
                await raw.send(json.dumps({"type": "auth", "token": fresh}))
                assert await Trader(raw).closed() == 4401


@pytest.mark.integration
@slow_on_quart
async def test_token_expiry_does_not_wait_for_the_next_heartbeat(tmp_path: Path) -> None:
    async with exchange(tmp_path, heartbeat_seconds=60, token_hours=1) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        node.clock.offset_ns = -3_596 * 10**9
        token = node.token(alice)
        node.clock.offset_ns = 0
        async with connect(node.ws_url, compression=None, proxy=None) as ws:
            await ws.send(json.dumps({"type": "auth", "token": token}))
            assert json.loads(await ws.recv())["success"]
            with trio.fail_after(100), pytest.raises(ConnectionClosed) as closed:
                while True:
                    await ws.recv()
            assert closed.value.rcvd is not None and closed.value.rcvd.code == 4401


@pytest.mark.parametrize("late_count", [0, 1, 2])
async def test_an_expiring_socket_answers_the_earlier_requests_and_runs_no_later_ones(node, monkeypatch, late_count):
    sessions, run = [], session.Session.run
    monkeypatch.setattr(session.Session, "run", lambda one: sessions.append(one) or run(one))
    monkeypatch.setattr(session, "LAST_REPLIES_S", 100.0, raising=False)
    monkeypatch.setattr(pipeline, "STALE_S", 100.0)
    alice, account = await node.add_trader("alice")
    request = {"type": "submit_order", **order(account)}
    async with Trader.connect(node, alice) as hers:
        with node.holding() as held:
            await hers.send(request | {"id": 1})
            await until(lambda: held)
            node.clock.offset_ns = 25 * 3_600 * 10**9
            sessions[0]._beat()
            for number in range(late_count):
                await hers.send(request | {"id": 2 + number})
            await until(lambda: sessions[0]._connection.closing or sessions[0]._dropped == late_count)
        assert (await hers.reply())["success"]
        if late_count == 1:  # a client would take the error for that request's reply
            with pytest.raises(ConnectionClosed):
                await hers.reply()
        else:
            assert (await hers.reply())["error"]["message"] == "the token has expired"
        assert await hers.closed() == 4401
    assert node.machine.order_count == 1


async def test_revoking_closes_the_sockets_of_that_user_only(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    bob, _ = await node.add_trader("bob")
    async with Trader.connect(node, alice) as hers, Trader.connect(node, bob) as his:
        await node.apply(RevokeTokens(alice))
        assert await hers.closed() == 4403
        assert (await his.ask(type="ping"))["type"] == "pong"


async def test_a_token_revoked_during_authentication_is_rejected(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """This happens on a new leader that has not yet applied what the old one committed."""
    alice, _ = await node.add_trader("alice")
    read_now = node.replica.read_now

    async def behind() -> object:
        await node.apply(RevokeTokens(alice))
        return await read_now()

    monkeypatch.setattr(node.replica, "read_now", behind)
    async with connect(node.ws_url, proxy=None) as raw:
        trader = Trader(raw)
        await trader.send({"type": "auth", "token": node.token(alice)})
        assert (await trader.next("auth_response"))["error"]["code"] == 9012
        assert await trader.closed() == 4403


async def test_a_socket_can_renew_its_token_but_not_change_its_user(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    bob, _ = await node.add_trader("bob")
    async with Trader.connect(node, alice) as trader:
        await trader.send({"type": "auth", "id": 1, "token": node.token(alice)})
        assert (await trader.next("auth_response"))["success"] is True
        await trader.send([{"type": "auth", "id": 2, "token": node.token(alice)}])
        assert (await trader.reply())[0]["error"]["code"] == 9003
        await trader.send({"type": "auth", "id": 3, "token": node.token(bob)})
        refused = await trader.next("auth_response")
        assert refused["success"] is False and "another user" in refused["error"]["message"]


async def test_the_requests_of_one_read_run_in_order(node: Node) -> None:
    """This includes a request that must wait, between others that need not."""
    alice, account = await node.add_trader("alice")
    asked = [
        {"type": "submit_order", "id": 1, **order(account)},
        {"type": "auth", "id": 2, "token": node.token(alice)},
        {"type": "submit_order", "id": 3, **order(account)},
        {"type": "query_orders", "id": 4, "account_id": account},
    ]
    async with Trader.connect(node, alice) as trader:
        for _ in range(2):
            frames = (Frame(Opcode.TEXT, json.dumps(one).encode()).serialize(mask=True) for one in asked)
            await trader.connection.stream.socket.send(b"".join(frames))
            replies = [await trader.next("auth_response", "order_response", "query_response") for _ in asked]
            assert [reply["id"] for reply in replies if reply["id"] != 2] == [1, 3, 4]
            assert all(reply["success"] for reply in replies)
        assert replies[-1]["data"]["total"] == 4


async def test_a_failure_in_one_request_does_not_affect_other_clients(
    node: Node, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as one, Trader.connect(node, alice) as other:
        assert (await one.ask(type="ping"))["type"] == "pong"
        with monkeypatch.context() as patched:
            patched.setattr(dispatch, "read", lambda *_: 1 // 0)
            await one.send({"type": "ping"})
            with pytest.raises(ConnectionClosed):
                await one.frame()
        assert (await other.ask(type="ping"))["type"] == "pong"
    assert "ZeroDivisionError" in caplog.text


@pytest.mark.integration
@pytest.mark.parametrize("in_time", [True, False])
async def test_a_client_that_does_not_read_is_closed_as_a_slow_consumer(
    node: Node, monkeypatch: pytest.MonkeyPatch, in_time: bool
) -> None:
    """Another client's orders go through meanwhile. A client that still does not read gets no close frame."""
    monkeypatch.setattr(connection, "SLOW_GRACE_S", 60.0 if in_time else 0.05)
    alice, ours = await node.add_trader("alice", cash=10**9)
    bob, theirs = await node.add_trader("bob")
    raw = socket.socket()
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
    raw.setblocking(False)
    stream = trio.SocketStream(trio.socket.from_stdlib_socket(raw))
    await stream.socket.connect(("127.0.0.1", node.port))
    async with stream, Trader.connect(node, alice) as hers, Trader.connect(node, bob) as his:
        await stream.send_all(
            b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            b"Authorization: Bearer %b\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
            % node.token(alice).encode()
        )
        while len(node.hub.sockets) < 3:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.005)
        batch = [{"type": "submit_order", **order(ours)} for _ in range(200)]
        with trio.fail_after(100):
            while len(node.hub.sockets) == 3:
                await hers.send(batch)
                assert (await hers.reply())[0]["success"]
                assert all(s.outbox_bytes <= connection.OUTBOX_BYTES_MAX + 200_000 for s in sessions(node))
                if any(s.given_up for s in sessions(node)):
                    break
        assert (await his.ask(type="submit_order", **order(theirs)))["success"]
        await trio.sleep(0.5)
        data = b""
        with trio.fail_after(100):
            while True:
                try:
                    part = await stream.receive_some(1_000_000)
                except trio.BrokenResourceError:
                    break
                if not part:
                    break
                data += part
        assert ((4408).to_bytes(2, "big") + b"SLOW_CONSUMER" in data[-40:]) is in_time


class Seen:
    def __init__(self, opened: Any) -> None:
        outbox = opened._connection.outbox
        self.outbox_bytes: int = outbox.queued_bytes
        self.given_up: bool = outbox.overflowed


def sessions(node: Node) -> list[Seen]:
    return [Seen(opened) for opened in node.hub.sockets]


@pytest.mark.integration
async def test_a_thousand_pings_in_one_write_are_answered_in_order(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        for n in range(1_000):
            await trader.send(json.dumps({"type": "ping", "id": n}))
        assert [(await trader.reply())["id"] for _ in range(1_000)] == list(range(1_000))


async def test_many_queries_do_not_starve_other_tasks(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """An array may hold only a few queries, and 200 pending ones are answered a few at a time."""
    alice, account = await node.add_trader("alice")
    answer = handlers.QUERY_HANDLERS[QueryAccount]
    in_one_turn = [0]

    def count(*args: Any) -> Any:
        in_one_turn[-1] += 1
        return answer(*args)

    async def take_turns() -> None:
        while True:
            await trio.lowlevel.checkpoint()
            if in_one_turn[-1]:
                in_one_turn.append(0)

    question = {"type": "query_account", "account_id": account}
    async with Trader.connect(node, alice) as trader, trio.open_nursery() as nursery:
        await trader.send([question] * 12)
        assert [reply["success"] for reply in await trader.reply()] == [True] * 10 + [False] * 2
        monkeypatch.setitem(handlers.QUERY_HANDLERS, QueryAccount, count)
        nursery.start_soon(take_turns)
        frame = Frame(Opcode.TEXT, json.dumps(question).encode()).serialize(mask=True)
        await trader.connection.stream.send_all(frame * 200)
        assert [(await trader.reply())["success"] for _ in range(200)] == [True] * 200
        nursery.cancel_scope.cancel()
    assert sum(in_one_turn) == 200 and max(in_one_turn) <= 20


async def test_an_unknown_instrument_subscribes_nothing(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        refused = await trader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER, "SHFE.zz1"])
        assert (refused["type"], refused["error"]["code"]) == ("subscribe_response", 1007)
        none = await trader.ask(type="subscribe", channels=["trades"])
        assert none["error"]["code"] == 9003
        good = await trader.ask(type="subscribe", channels=["trades"], instruments=["cu2701"])
        assert good["data"]["instruments"] == [COPPER]


async def test_requests_sent_before_a_close_are_executed(node: Node) -> None:
    """This holds even if the request and the close frame arrive in one read."""
    alice, account = await node.add_trader("alice")
    request = json.dumps({"type": "submit_order", "id": "last", **order(account)}, default=str).encode()
    last, close = Frame(Opcode.TEXT, request), Frame(Opcode.CLOSE, Close(1000, "").serialize())
    async with connect(node.ws_url, proxy=None) as raw:
        await raw.send(json.dumps({"type": "auth", "token": node.token(alice)}))
        await raw.recv()
        await raw.stream.send_all(last.serialize(mask=True) + close.serialize(mask=True))
        with trio.fail_after(100):
            while not node.machine.accounts[account].live:  # noqa: ASYNC110
                await trio.sleep(0.01)
