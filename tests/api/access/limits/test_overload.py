"""Load shedding and backpressure as REST and WebSocket clients see them."""

from __future__ import annotations

import json
from typing import Any
from unittest.mock import Mock

import pytest
import trio
from websockets.frames import Frame, Opcode

from api.operations.commands.trading import CANCELS, ORDERS
from api.ws import dispatch, pipeline
from consensus.errors import Overloaded
from node.exchange import commands
from tests.api.exchange import Node, client, order
from tests.api.sockets import Trader

REFUSAL = Overloaded(500, 64, 120, "commands wait for 90 ms here, 30 ms are allowed")


def refuse_orders(_count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None:
    return None if relief else REFUSAL


@pytest.mark.parametrize("packed", [False, True])
async def test_orders_are_rejected_in_request_order_and_cancels_are_not(
    node: Node, monkeypatch: pytest.MonkeyPatch, packed: bool
) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice, packed=packed) as trader:
        submit = {"type": "submit_order", **order(account)}
        placed = await trader.ask(**submit)
        monkeypatch.setattr(node.replica, "check_admission", refuse_orders)
        monkeypatch.setattr(pipeline.Pipeline, "_idle", False)
        await trader.send({"type": "query_orders", "id": "before", "account_id": account})
        await trader.send(submit | {"id": 7})
        await trader.send([submit | {"id": 8}, {"type": "ping", "id": 9}, submit | {"id": 10}])
        cancel = {"type": "cancel_order", "account_id": account, "order_id": placed["data"]["order_id"]}
        await trader.send(cancel | {"id": 11})
        assert (await trader.reply())["data"]["total"] == 1
        refused = await trader.reply()
        assert refused["id"] == 7 and not refused["success"]
        error = refused["error"]
        assert (error["name"], error["outcome"], error["retry"]) == ("OVERLOADED", "unchecked", "after_ms")
        assert error["details"]["retry_after_ms"] == 120 and "90 ms" in error["message"]
        first, pong, last = await trader.reply()
        assert (first["id"], pong["id"], last["id"]) == (8, 9, 10) and first["error"] == last["error"] == error
        assert (await trader.reply())["success"]
        monkeypatch.undo()
        assert (await trader.ask(**submit))["success"]


async def test_ordinary_orders_are_shed_unparsed_after_a_packed_one(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        await trader.send({"type": "packed_orders", "id": 1, "rows": [["C", account, "O0000000009"]]})
        await trader.reply()
        monkeypatch.setattr(node.replica, "check_admission", refuse_orders)
        monkeypatch.setattr(pipeline.Pipeline, "_idle", False)
        monkeypatch.setattr(dispatch, "read", read := Mock(wraps=dispatch.read))
        submit = json.dumps({"type": "submit_order", "id": 2, **order(account)}).encode()
        await trader.connection.stream.socket.send(Frame(Opcode.TEXT, submit).serialize(mask=True) * 10)
        assert [(await trader.reply())["error"]["name"] for _ in range(10)] == ["OVERLOADED"] * 10
    assert read.call_count <= 1


async def test_an_idle_client_gets_one_order_in_under_overload(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(node.replica, "check_admission", refuse_orders)
        submit = {"type": "submit_order", **order(account)}
        assert (await trader.ask(**submit))["success"]
        await trader.send([submit | {"id": 8}, submit | {"id": 9}])
        assert [reply["success"] for reply in await trader.reply()] == [True, False]


async def test_a_client_that_keeps_sending_after_a_rejection_gets_no_order_in(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its rejections then never queue behind a commit. Once it pauses, it gets one order in again."""
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(node.replica, "check_admission", refuse_orders)
        submit, resting = {"type": "submit_order", **order(account)}, trio.Event()

        async def rest() -> None:
            await resting.wait()

        monkeypatch.setattr(node.replica, "rest", rest)
        for number in range(20):
            await trader.send(submit | {"id": number})
        done = 0
        while (await trader.reply())["success"]:  # several, if each committed before the next arrived
            done += 1
        assert done
        await trio.sleep(0.05)  # the remainder has arrived but is unread
        resting.set()
        assert [(await trader.reply())["success"] for _ in range(19 - done)] == [False] * (19 - done)
        await trio.sleep(0.05)
        assert (await trader.ask(**submit))["success"]


async def test_a_socket_loses_its_priority_after_its_time_slice(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """There is capacity, but not for persistent senders, and no order commits in the meantime."""
    alice, account = await node.add_trader("alice")
    asked: list[bool] = []
    room_for_all = False

    def crowded(count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None:
        asked.extend([insists] * count)
        return REFUSAL if insists and not room_for_all else None

    async def insisted(number: int) -> bool:
        await trader.send({"type": "submit_order", "id": number, **order(account)})
        while len(asked) <= number:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.005)
        return asked[number]

    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(pipeline, "STALE_S", 100.0)
        monkeypatch.setattr(node.replica, "check_admission", crowded)
        with node.holding():
            monkeypatch.setattr(pipeline, "PRIORITY_S", 0.0)
            assert not await insisted(0)
            assert await insisted(1), "its priority has ended"
            assert await insisted(2)
            monkeypatch.setattr(pipeline, "PRIORITY_S", 100.0)
            room_for_all = True
            assert await insisted(3)
            room_for_all = False
            assert not await insisted(4), "it has priority again"
        assert [(await trader.reply())["success"] for _ in range(5)] == [True, False, False, True, True]


async def test_rest_admits_one_order_at_a_time_and_gives_a_retry_delay(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, account = await node.add_trader("alice")
    submit, asked, go_on = node.replica.submit, trio.Event(), trio.Event()
    replies: list[Any] = []

    async def slowly(*given: Any, **named: Any) -> Any:
        asked.set()
        await go_on.wait()
        return await submit(*given, **named)

    monkeypatch.setattr(node.replica, "check_admission", refuse_orders)
    monkeypatch.setattr(node.replica, "submit", slowly)
    terms = order(account)
    del terms["account_id"]
    async with client(node, alice) as http, trio.open_nursery() as nursery:

        async def place() -> None:
            replies.append(await http.post("/api/order/submit", json=order(account)))

        nursery.start_soon(place)
        await asked.wait()
        for path, body in (
            ("/api/order/submit", order(account)),
            ("/api/order/batch", {"account_id": account, "orders": [terms, terms]}),
        ):
            reply = await http.post(path, json=body)
            assert reply.status_code == 503 and reply.headers["Retry-After"] == "1"
            assert reply.json()["error"]["details"]["retry_after_ms"] == 120
        go_on.set()
        deposit = {"account_id": account, "amount": 5, "request_id": "r"}
        assert (await http.post("/api/account/deposit", json=deposit)).status_code == 200
    assert replies[0].status_code == 200
    async with client(node, alice) as http:
        assert (await http.post("/api/order/submit", json=order(account))).status_code == 200
        batch = await http.post("/api/order/batch", json={"account_id": account, "orders": [terms, terms]})
        first, second = batch.json()["data"]["results"]
        assert first["success"] and second["error"]["details"]["retry_after_ms"] == 120
    assert len(node.machine.orders) == 3


def test_every_order_command_is_either_sheddable_or_reduces_risk() -> None:
    about_orders = {
        kind
        for name, kind in vars(commands).items()
        if name.endswith(("Order", "Conditional", "Bracket")) or name == "CancelAll"
    }
    assert about_orders == {*ORDERS, *CANCELS}


async def test_a_socket_with_overdue_requests_is_not_read(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client gets pongs meanwhile, and afterwards all replies in order."""
    monkeypatch.setattr(pipeline, "STALE_S", 0.0)
    alice, account = await node.add_trader("alice")
    read: list[Any] = []
    read_one = dispatch.read

    def watched(codec: Any, payload: Any) -> Any:
        read.append(read_one(codec, payload))
        return read[-1]

    async with Trader.connect(node, alice) as trader, Trader.connect(node, alice) as other:
        monkeypatch.setattr(dispatch, "read", watched)
        with node.holding() as held:
            await trader.send({"type": "submit_order", "id": 1, **order(account)})
            while not held:  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.01)
            await trader.send({"type": "ping", "id": 2})
            assert (await other.ask(type="ping"))["type"] == "pong"  # others are served
            pong = await trader.connection.ping()
            with trio.move_on_after(0.3) as patience:
                await pong.wait()
            assert patience.cancelled_caught  # the ping waits too
            assert [message.id for message in read if message.id == 2] == []
        assert (await trader.reply())["id"] == 1
        assert (await trader.reply())["id"] == 2
