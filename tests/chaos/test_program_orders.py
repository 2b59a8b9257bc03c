"""The tap finds the orders of each protocol, however TCP splits them, and notices their replies."""

from __future__ import annotations

import json
import struct
from functools import partial
from pathlib import Path

import msgspec
import pytest
import trio
import trio.testing
from websockets.frames import Frame, Opcode

from chaos.program.orders import CANCEL, FixReader, HttpReader
from chaos.program.tap import Tap
from chaos.records.history import Answered, History, LostCancel, Sent
from chaos.workload.fix_initiator import encode

ORDER = {"instrument_id": "m", "direction": "BUY", "offset": "OPEN", "volume": 1}
UPGRADE = b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: WebSocket\r\nConnection: Upgrade\r\n\r\n"


def post(path: str, body: object) -> bytes:
    data = json.dumps(body).encode()
    return b"POST %b HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b" % (path.encode(), len(data), data)


def frame(data: bytes, opcode: Opcode = Opcode.TEXT) -> bytes:
    return Frame(opcode, data).serialize(mask=True)


@pytest.mark.parametrize("piece", [1, 10_000])
def test_orders_are_found_in_requests_and_messages(piece: int) -> None:
    groups = [["O", "ACC", "m", "BUY", "OPEN", "GFD"], ["C", "ACC"]]
    records = {"groups": groups, "keys": ["f", "no"], "records": struct.pack("<iiqiiq", 0, 1, 30_000_000, 1, 0, 9)}
    messages = [
        [{"type": "ping"}, {"type": "submit_order", "client_order_id": "c"} | ORDER],
        {"aid": "insert_order", "order_id": "d"} | ORDER,
        {"aid": "cancel_order", "order_id": "d"},
        {"type": "cancel_all"},
        {"type": "packed_orders", "rows": [["C", "ACC", "O9"], ["O", "ACC", "m", "BUY", "OPEN", 1, 3000, "GFD", "e"]]},
    ]
    data = b"".join(
        (
            post("/api/order/submit", ORDER),
            post("/api/order/submit?dry_run=true", ORDER),
            post("/api/order/cancel", {"order_id": "O9"}),
            post("/api/order/batch", {"orders": [ORDER | {"client_order_id": key} for key in "ab"]}),
            UPGRADE,
            frame(b"{not JSON"),
            *(frame(json.dumps(message).encode()) for message in messages),
            frame(msgspec.msgpack.encode({"type": "packed_records"} | records), Opcode.BINARY),
        )
    )
    reader = HttpReader()
    found = [order for at in range(0, len(data), piece) for order in reader.feed(data[at : at + piece])]
    assert found.count(CANCEL) == 5
    found = [one for one in found if one is not CANCEL]
    assert [one.key for one in found] == ["", *"abcdef"]
    assert [one.protocol for one in found] == ["REST"] * 3 + ["/ws", "DIFF", "/ws", "/ws"]
    assert {one.instrument for one in found} == {"m"}


@pytest.mark.parametrize("key", ["", "mine"])
@pytest.mark.parametrize(("status", "answers"), [(200, 1), (400, 1), (503, 0)])
async def test_a_rejection_answers_an_order(key: str, status: int, answers: int, tmp_path: Path) -> None:
    records = []
    with History.create(tmp_path / "history") as history:
        history.recorded = lambda _, record: records.append(record)
        tap = Tap(history)
        (exchange,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        program, caller = map(trio.SocketStream, trio.socket.socketpair())
        async with exchange, program, trio.open_nursery() as nursery:
            await program.send_all(post("/api/order/submit", ORDER | {"client_order_id": key}))
            nursery.start_soon(tap.serve, HttpReader, lambda: True, caller, exchange.socket.getsockname())
            await tap.catch()
            tap.release()
            async with await exchange.accept() as far:
                await far.receive_some()
                await far.send_all(b"HTTP/1.1 %d \r\n\r\n" % status)
                await program.receive_some()
            nursery.cancel_scope.cancel()
    assert sum(isinstance(one, Answered) for one in records) == answers


def test_fix_orders_are_found() -> None:
    data, reader = encode([(35, "F"), (11, "no")]) + encode([(35, "D"), (11, "a"), (55, "m"), (38, 2)]), FixReader()
    cancel, order = [order for byte in data for order in reader.feed(bytes([byte]))]
    assert (order.key, order.instrument, order.terms) == ("a", "m", "38=2") and order.echo in data
    assert cancel is CANCEL


async def test_a_fault_that_waits_for_a_cancel_lets_orders_pass(tmp_path: Path) -> None:
    records, cancel = [], post("/api/order/cancel", {"order_id": "O9"})
    with History.create(tmp_path / "history") as history:
        history.recorded = lambda _, record: records.append(record)
        tap = Tap(history)
        (exchange,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        program, caller = map(trio.SocketStream, trio.socket.socketpair())
        async with exchange, program, trio.open_nursery() as nursery:
            nursery.start_soon(tap.serve, HttpReader, lambda: True, caller, exchange.socket.getsockname())
            async with await exchange.accept() as far:
                await program.send_all(cancel)
                assert await far.receive_some() == cancel
                assert not tap.has_cancelled, "a cancel before the first order only cleans up"
                async with trio.open_nursery() as waiting:
                    waiting.start_soon(partial(tap.catch, cancel=True))
                    await trio.testing.wait_all_tasks_blocked()
                    await program.send_all(post("/api/order/submit", ORDER))
                    assert b"submit" in await far.receive_some()
                    await program.send_all(cancel)
                assert tap.has_cancelled
                tap.reset()
                tap.release()
                with pytest.raises(trio.BrokenResourceError):
                    await far.receive_some()
    assert [type(one) for one in records[1:]] == [Sent, LostCancel] and not records[1].hit
