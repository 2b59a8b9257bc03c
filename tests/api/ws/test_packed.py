"""Packed messages carry the same requests, replies and events as ordinary ones."""

from __future__ import annotations

import random
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
import trio

from api.base.errors import DISK_FULL
from api.base.schemas.encoding import encode
from api.operations.responses.objects import OrderView
from api.server.workers import pool as workers_pool
from api.socket_backend.publishing import private, saved_orders
from api.socket_backend.replies import OrderResponse
from api.socket_backend.values import Contract, OrderChange, PrivateEvents, TradeSide
from api.ws import codec, messages, pipeline
from api.ws.json_events import to_json_array
from api.ws.packing import packed_replies
from api.ws.private_events import to_broadcast, to_packed_broadcast
from consensus.errors import Overloaded
from consensus.replica import Replica
from node.exchange.events import TradeExecuted
from node.exchange.limits import sequenced_keys
from node.exchange.types import CancelReason, Offset, OrderSource, OrderState, PriceType, TimeCondition, VolumeCondition
from qaexchange import BadRequest, Cancel, Modify, NewOrder, NotFound, OrderEvent, Rejected, TrioClient
from qaexchange.bodies import packed
from qaexchange.bodies.orders import Fill, Outcome
from qaexchange.bodies.receipts import Receipt
from qaexchange.codec import JSON
from qaexchange.models import OrderResult
from qaexchange.random_pool import random_id
from qaexchange.websocket.link import Link, LinkLost
from qaexchange.websocket.packing import events_of, pack, results_of
from qaexchange.websocket.sequenced_ids import WINDOW, SequencedIds
from tests.api.client.websocket.test_socket import buy, socket
from tests.api.exchange import COPPER, Node, exchange, order
from tests.api.sockets import Trader, keep_pressing

PACKED = ("packed_results", "order_response", "error")


def row(account: str, direction: str = "BUY", price: Any = 70_000, name: str = "") -> list[Any]:
    return ["O", account, COPPER, direction, "OPEN", 2, price, "GFD", name]


def results_in(message: dict[str, Any]) -> list[OrderResult]:
    return results_of(msgspec.convert(message, packed.PackedResults))


def unpacked(message: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the events that the client builds from a `packed_events` message, as they would look in JSON."""
    events = events_of(msgspec.convert(message, packed.PackedEvents))
    return msgspec.json.decode(JSON.encode(events))


@pytest.mark.parametrize("binary", [False, True])
async def test_packed_events_stand_for_the_ordinary_ones(node: Node, binary: bool) -> None:
    alice, ours = await node.add_trader("alice")
    bob, theirs = await node.add_trader("bob")
    async with Trader.connect(node, bob) as other:
        await other.ask(type="submit_order", **order(theirs, direction="SELL", volume=1, client_order_id="secret"))
    async with Trader.connect(node, alice, packed=binary) as packs, Trader.connect(node, alice) as plain:
        await packs.send({"type": "packed_orders", "id": 7, "rows": [row(ours), row(ours, price=69_000, name="b")]})
        events, account = await packs.next("packed_events")
        (results,) = await packs.next(*PACKED)
        ordinary = await plain.events(4)
    assert [event["type"] for event in ordinary] == ["trade", "order_status", "order_status", "account_update"]
    assert unpacked(events) == ordinary[:3]
    assert account == ordinary[3]
    first, second = results_in(results)
    assert (results["id"], results["receipt"]["log_index"]) == (7, events["log_index"])
    assert (first.status, first.trades[0].price) == ("PartiallyFilled", 70_000)
    assert (second.status, second.client_order_id) == ("Accepted", "b")
    for secret in (theirs, bob, "secret", "O0000000001"):
        assert secret not in str([events, unpacked(events), account, results, first, second])


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(3))
def test_any_order_and_trade_survives_packing(seed: int) -> None:
    """Rows that differ in one shared field must not end up in the same group."""
    rng = random.Random(seed)
    order_choices = [
        (1, 12_345_678_901), ("", 'a "b"'), ("A", "B"), ("user",), ("X.a", "X.b"), (1, 125), (1, -1),
        range(len(Offset)), range(len(PriceType)), (1, 70_001), (3,), (0, 1, 3), (0, 100), range(len(TimeCondition)),
        range(len(VolumeCondition)), (0, 2), (False, True), (0, 20270104), range(len(OrderSource)),
        range(len(OrderState)), (0, *map(int, CancelReason)), (5, 2**62), (7, 2**62),
    ]  # fmt: skip
    side_choices = [("A", "B"), (4, 5), range(len(Offset)), (0,), (0, 15, 10_500), (-7, 0, -(2**63))]
    trade_choices = [(1, 9), ("X.a",), (1, 333), (1, 2), (1, -1), *side_choices, *side_choices]
    terms = [SimpleNamespace(tick_units=units) for units in (1, 125)]
    contracts = [Contract("X.a", "X", "a", 1, one) for one in terms]

    def drift(choices: list[Any]) -> Iterator[list[Any]]:
        values = [rng.choice(one) for one in choices]
        for _ in range(2_000):
            at = rng.randrange(len(choices))
            values[at] = rng.choice(choices[at])
            yield values

    events: list[Any] = [
        TradeSide(TradeExecuted(*values), rng.choice((1, -1)), contracts[place // 50 % 2], 7, 9)
        for place, values in enumerate(drift(trade_choices))
    ]
    events += [OrderChange(OrderView(*values), 9) for values in drift(order_choices)]
    update = PrivateEvents(11, events)
    (message,) = to_packed_broadcast(update).messages
    assert unpacked(msgspec.json.decode(encode(message))) == msgspec.json.decode(encode(to_broadcast(update).messages))

    saver = saved_orders.OrderSaver()
    for change in events[2_000:]:
        saver.add_view(change.view)
    saved = PrivateEvents(11, events[:2_000] + [saver.saved(2_011, 9)] * 2_000)
    written = to_json_array(saved)
    assert len(written.messages) == 2
    assert written.array(codec.JSON) == to_broadcast(update).array(codec.JSON)


@pytest.mark.parametrize("form", [codec.JSON, codec.JSON_BIG_AS_TEXT, codec.MSGPACK], ids=lambda form: form.name)
def test_any_result_survives_packing(form: codec.Codec) -> None:
    rng, receipt = random.Random(1), Receipt(9, 7, "ab")
    outcomes = []
    for number in range(500):
        filled, left = rng.choice(((0, 3), (1, 2), (10**6, 0)))
        reason = rng.choice((None, None, "by_client", "self_trade")) if left else None
        status = "Cancelled" if reason else "Accepted" if not filled else "PartiallyFilled" if left else "Filled"
        price, exchange_id = rng.choice((Decimal("0.0001"), Decimal(70_000))), rng.choice("XY")
        trades = [Fill(f"T{trade:010d}", exchange_id, price, 1) for trade in range(rng.randrange(3) if filled else 0)]
        names = f"O{number + 9_999_999_900:010d}", rng.choice("AB"), f"X.{rng.randrange(9)}", rng.choice(("", '铜 "b"'))
        outcomes.append(Outcome(*names, status, filled, left, price if filled else None, reason, trades))
    (message,) = packed_replies(
        1, [OrderResponse(id=None, success=True, data=one, receipt=receipt) for one in outcomes]
    )
    decode = msgspec.msgpack.decode if form is codec.MSGPACK else msgspec.json.decode
    results = results_of(decode(form.encode(message), type=packed.PackedResults))
    assert results == [OrderResult(*msgspec.structs.astuple(one), False, 0, receipt) for one in outcomes]
    for wrong in ({"results": message.results[:-1]}, {"client_order_ids": []}, {"groups": []}):
        with pytest.raises(LinkLost, match="invalid packed results"):
            results_of(msgspec.structs.replace(message, **wrong))


async def test_many_orders_of_one_entry_come_in_several_messages(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    assert packed.ORDER.size == saved_orders.RECORD_BYTES
    monkeypatch.setattr(private, "ORDERS_MAX", 2)
    alice, ours = await node.add_trader("alice")
    async with Trader.connect(node, alice) as packs, Trader.connect(node, alice) as plain:
        await packs.send({"type": "packed_orders", "id": 7, "rows": [row(ours, name=name) for name in "abcde"]})
        *messages, _ = await packs.next("packed_events")
        ordinary = await plain.events(5)
    assert [len(message["client_order_ids"]) for message in messages] == [2, 2, 1]
    assert [event for message in messages for event in unpacked(message)] == ordinary
    async with Trader.connect(node, alice, resume_from=ordinary[2]["event_seq"]) as resumed:
        assert await resumed.events(2) == ordinary[3:]


@pytest.mark.parametrize("binary", [False, True])
async def test_each_bad_row_gets_its_own_error(node: Node, binary: bool) -> None:
    alice, ours = await node.add_trader("alice")
    _, theirs = await node.add_trader("bob")
    rows = [
        row(ours, name="a"), row(theirs), row(ours, "UP"), row(ours, price=70_001), ["X"], [], ["C", ours],
        [*row(ours), 1], row(ours, name="a"), row(ours, "buy"), ["M", ours, "O0000000001", None, 1], ["C", ours, 1],
    ]  # fmt: skip
    async with Trader.connect(node, alice, packed=binary) as trader:
        await trader.ask(type="submit_order", **order(ours, volume=2))
        await trader.send({"type": "packed_orders", "id": 0, "rows": rows})
        accepted, *errors, repeated, rest = await trader.next(*PACKED)
        assert (accepted["id"], len(results_in(accepted)), repeated["data"]["repeated"]) == (0, 1, True)
        assert [one["id"] for one in errors] == list(range(1, 8))
        causes = (theirs, "direction", "nearest", "one of O, C, M", "one of O, C, M", "order_id", "too many values")
        for cause, reply in zip(causes, errors, strict=True):
            assert cause in reply["error"]["message"]
        assert [(one.status, one.volume_left) for one in results_in(rest)] == [
            ("Accepted", 2),
            ("Accepted", 1),
            ("Cancelled", 1),
        ]
        for message in ({"id": 1, "rows": []}, {"id": "a", "rows": [row(ours)]}, {"id": 1, "rows": [1]}):
            await trader.send({"type": "packed_orders", **message})
            assert (await trader.reply())["error"]["code"] == 9003
        await trader.send([{"type": "packed_orders", "id": 1, "rows": [row(ours)]}])
        assert "its own frame" in (await trader.reply())[0]["error"]["message"]
    assert node.machine.order_count == 3


@pytest.mark.integration
@pytest.mark.parametrize("server", ["new", "old", "worker"])
async def test_the_client_packs_if_the_node_can(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, server: str) -> None:
    sent: list[bytes] = []
    send, response = Link.send, messages.AuthResponse
    monkeypatch.setattr(Link, "send", lambda link, frame, **how: sent.append(frame) or send(link, frame, **how))
    monkeypatch.setattr(workers_pool, "WAIT_S", 100)
    monkeypatch.setattr(workers_pool, "START_S", 100)
    if server == "old":
        monkeypatch.setattr(messages, "AuthResponse", lambda **fields: response(**fields | {"packed": False}))
    async with exchange(tmp_path, workers=int(server == "worker")) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        bob, theirs = await node.add_trader("bob")
        async with socket(node, alice) as hers, socket(node, alice) as plain, socket(node, bob, events=False) as his:
            await his.submit_many([NewOrder(theirs, COPPER, "SELL", "OPEN", 1, 70_000)])
            wrong = NewOrder(ours, COPPER, "UP", "OPEN", 1, 70_000)  # type: ignore[arg-type]
            filled, off_tick, bad, resting = await hers.submit_many([buy(ours), buy(ours, 1), wrong, buy(ours, 69_000)])
            changes = [Modify(ours, resting.order_id, volume=3), Cancel(ours, "O9"), Cancel(ours, resting.order_id)]
            modified, unknown, cancelled = await hers.send_many(changes)
            with trio.fail_after(100):
                events = [await anext(hers.events) for _ in range(6)]
                assert events == [await anext(plain.events) for _ in range(6)]
    assert (filled.status, filled.average_price, filled.trades[0].price) == ("Filled", 70_000, 70_000)
    assert type(filled.average_price) is type(events[0].price) is Decimal
    assert filled.receipt.log_index == events[0].log_index
    assert (modified.volume_left, cancelled.status) == (3, "Cancelled")
    assert [type(error) for error in (off_tick, bad, unknown)] == [Rejected, BadRequest, NotFound]
    assert filled.client_order_id < off_tick.sent_id < resting.client_order_id
    assert sum(b"packed_orders" in frame for frame in sent) == (0 if server == "old" else 3)


def test_a_packed_frame_keeps_its_ids_when_it_is_resent_to_an_older_node() -> None:
    requests = [buy("A"), Modify("A", "O1", price=Decimal("1.5")), Cancel("A", "O1"), buy("A")]
    frame = pack(requests, 10, iter("xy").__next__, JSON)
    assert frame is not None
    ordinary = [msgspec.json.decode(message) for message in frame]
    assert [(one["id"], one.get("client_order_id")) for one in ordinary] == [
        (10, "x"),
        (11, None),
        (12, None),
        (13, "y"),
    ]
    assert sum(map(len, frame)) + len(frame) + 5 <= frame.unpacked_bytes
    again = msgspec.json.decode(frame.frame([1, 3], {1: "z"}))
    assert (again["id"], again["rows"][0], again["rows"][1][-1]) == (11, ["M", "A", "O1", 1.5, None, "z"], "y")
    assert pack([msgspec.structs.replace(buy("A"), post_only=True)], 0, random_id, JSON) is None


def test_the_client_starts_a_new_sequence_before_an_unanswered_key_could_be_evicted() -> None:
    assert WINDOW == sequenced_keys.WINDOW
    ids = SequencedIds(random_id)
    first = ids.for_frame(0, 1, [])()
    assert first.startswith(sequenced_keys.MARK) and first.endswith("0" * sequenced_keys.DIGITS)
    assert ids.for_frame(WINDOW - 1, 1, [0])() == first[:-1] + "1"
    other = ids.for_frame(WINDOW, 1, [0])()
    assert other[:-1] != first[:-1]
    assert ids.for_frame(9 * WINDOW, 1, [0, 9 * WINDOW - 1])() == other[:-1] + "1"
    assert SequencedIds(lambda: "mine").for_frame(WINDOW, 1, [0])() == "mine"


async def test_rows_are_limited_and_shed_like_ordinary_requests(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, ours = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:

        async def codes(*rows: list[Any]) -> list[tuple[int, str]]:
            await trader.send({"type": "packed_orders", "id": 5, "rows": rows})
            return [(one["id"], one["error"]["name"] if "error" in one else "") for one in await trader.next(*PACKED)]

        assert await codes(row(ours), row(ours), row(ours)) == [(5, "")]
        with monkeypatch.context() as patch:
            patch.setattr(pipeline, "IN_FLIGHT_MAX", 1)
            assert await codes(row(ours), row(ours)) == [(5, "OVERLOADED"), (6, "OVERLOADED")]
        with monkeypatch.context() as patch:
            overloaded = Overloaded(100, 64, 50)
            keep_pressing(patch)
            patch.setattr(Replica, "check_admission", lambda *_, relief=False, **__: None if relief else overloaded)
            assert await codes(row(ours), ["C", ours, "O0000000001"]) == [(5, "OVERLOADED"), (6, "")]
        await node.has_free(0)
        (_, full), cancelled = await codes(row(ours), ["C", ours, "O0000000002"])
        assert (full, cancelled) == (DISK_FULL.name, (6, ""))
    assert node.machine.order_count == 3


@pytest.mark.integration
async def test_the_client_packs_again_after_a_failover_and_misses_no_event(tmp_path: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        first = await cluster.leader()
        alice, ours = await first.add_trader("alice")
        async with TrioClient([node.url for node in (first, *await cluster.followers())], timeout_s=100) as client:
            client.session.token = first.token(alice)
            async with client.open_socket() as trading:
                results = await trading.submit_many([buy(ours)] * 3)
                ticket = await trading.begin([buy(ours)] * 3)
                await cluster.stop(first.name)
                results += await ticket.wait()
                results += await trading.submit_many([buy(ours)] * 3)
                placed: list[str] = []
                with trio.fail_after(100):
                    while len(placed) < 9:
                        if isinstance(event := await anext(trading.events), OrderEvent):
                            placed.append(event.order_id)
                assert placed == [result.order_id for result in results] == [f"O{n:010d}" for n in range(1, 10)]
                assert trading.reconnects and not trading.events.resets
