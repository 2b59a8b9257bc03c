"""The link between a node and its API workers, and their shared rate limits."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import msgspec
import pytest
import trio

from api.base.errors import ApiError, Suspended
from api.server.workers import link
from api.server.workers.link import Link, LinkClosed
from api.server.workers.protocol import (
    Certificate,
    Failure,
    FromNode,
    UsageElsewhere,
    decode_from_node,
    error_of,
    failure_of,
)
from api.server.workers.shared_rates import SharedRates, add


@pytest.fixture
def ends() -> Iterator[tuple[Link[FromNode], Link[FromNode]]]:
    """The sending and receiving ends of a link."""
    here, there = socket.socketpair()
    here.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4_096)
    with here, there:
        yield Link(here, decode_from_node), Link(there, decode_from_node)


async def test_messages_of_one_iteration_share_a_frame(ends: tuple[Link[FromNode], Link[FromNode]]) -> None:
    here, there = ends
    async with trio.open_nursery() as nursery:
        nursery.start_soon(here.run)
        for count in range(3):
            here.enqueue(UsageElsewhere({"orders": {"alice": count}}))
        await trio.lowlevel.wait_readable(there.end)
        assert [message.spent["orders"]["alice"] for message in there.receive()] == [0, 1, 2]  # type: ignore[union-attr]
        nursery.cancel_scope.cancel()


async def test_a_peer_that_does_not_read_causes_backpressure_and_then_an_error(
    ends: tuple[Link[FromNode], Link[FromNode]], monkeypatch: pytest.MonkeyPatch
) -> None:
    here, there = ends
    monkeypatch.setattr(link, "QUEUE_BYTES_MAX", 10_000)
    large = Certificate(b"x" * 50_000, b"")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(here.run)
        await here.clear()
        here.enqueue(large)
        await trio.testing.wait_all_tasks_blocked()
        with trio.move_on_after(0.01) as patience:
            await here.clear()
        assert patience.cancelled_caught
        found: list[FromNode] = []
        while not found:
            await trio.lowlevel.wait_readable(there.end)
            found += there.receive()
        assert found == [large]
        await here.clear()
        nursery.cancel_scope.cancel()
    monkeypatch.setattr(link, "UNSENT_BYTES_MAX", 20_000)
    here.enqueue(large)
    with pytest.raises(LinkClosed, match="the receiving process has stopped reading"):
        here.send()


def test_an_error_reaches_a_worker_with_its_status_and_headers():
    sent = msgspec.msgpack.encode(failure_of(Suspended("the key is suspended")))
    error = error_of(msgspec.msgpack.decode(sent, type=Failure))
    assert (type(error), error.status, error.headers) == (Suspended, 401, {"WWW-Authenticate": "Bearer"})


def test_usage_in_one_process_is_deducted_in_the_others() -> None:
    now = [0.0]

    def rates() -> SharedRates:
        return SharedRates(requests=0, address_requests=0, socket_requests=0, orders=10, now_s=lambda: now[0])

    here, there = rates(), rates()
    here.orders.take("alice", 15)
    here.requests.take("alice")  # usage without a limit is not reported
    assert here.taken() == {"orders": {"alice": 15}} and here.taken() == {}
    there.spend({"orders": {"alice": 15}})
    there.orders.take("alice", 5)
    for one in (there, here):
        one.spend({"orders": {"alice": 10}})
    with pytest.raises(ApiError, match="10 orders per user per second"):
        there.orders.take("alice")
    there.orders.take("bob", 20)
    now[0] = 1.0  # a debt of ten is repaid
    with pytest.raises(ApiError):
        there.orders.take("alice")
    now[0] = 1.2
    there.orders.take("alice")
    assert there.taken() == {"orders": {"alice": 6, "bob": 20}}
    total: dict[str, dict[str, int]] = {"orders": {"alice": 1}}
    add(total, {"orders": {"alice": 2, "bob": 1}, "cancels": {"bob": 3}})
    assert total == {"orders": {"alice": 3, "bob": 1}, "cancels": {"bob": 3}}


def test_row_debt_is_shared_between_processes() -> None:
    here, there = (
        SharedRates(requests=1, address_requests=0, socket_requests=0, orders=0, now_s=lambda: 0.0) for _ in range(2)
    )
    here.rows.of("alice").owe(1_000)
    there.spend(here.taken())
    with pytest.raises(ApiError, match="rows"):
        there.rows.take("alice", 0)
