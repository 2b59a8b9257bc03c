"""The outbox queues the data that the kernel does not accept at once."""

from __future__ import annotations

import random
import socket
import tracemalloc
from contextlib import ExitStack
from functools import partial
from unittest import mock

import pytest
import trio

from api.transport.sockets.cork import CORK
from api.transport.sockets.outbox import HELD_BYTES_MAX, LARGE_BYTES_MAX, WRITE_MAX, Outbox

MESSAGE = random.Random(1).randbytes(4_000_000)  # larger than the kernel's buffer


async def test_the_rest_of_a_large_message_is_not_copied_and_arrives_whole() -> None:
    """Hundreds of sockets may be sent the same message."""
    ours, theirs = map(trio.SocketStream, trio.socket.socketpair())
    outbox, arrived = Outbox(ours, limit=len(MESSAGE), on_overflow=lambda: None), 0
    async with ours, theirs, trio.open_nursery() as nursery:
        nursery.start_soon(outbox.run)
        tracemalloc.start()
        try:
            outbox.write(MESSAGE)
            assert outbox.queued_bytes > len(MESSAGE) / 2
            while arrived < len(MESSAGE):
                part = await theirs.receive_some()
                assert MESSAGE.startswith(part, arrived)
                arrived += len(part)
            _, most = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
            outbox.close()
    assert most < len(MESSAGE) / 2


@pytest.mark.interpreted
async def test_the_cork_joins_small_writes_and_keeps_their_order() -> None:
    near, far = socket.socketpair()
    with far:
        async with trio.SocketStream(trio.socket.from_stdlib_socket(near)) as ours:
            outbox, large = Outbox(ours, limit=1_000_000, on_overflow=lambda: None), MESSAGE[: HELD_BYTES_MAX + 1]
            with mock.patch.object(outbox, "_send", wraps=outbox._send) as send:
                with CORK:
                    outbox.write(b"event, ")
                    outbox.write(memoryview(b"response, "))
                    assert not send.called
                assert send.call_count == 1
                with CORK:
                    outbox.write(b"small, ")
                    outbox.write(large)
                    outbox.write(b"last")
                    outbox.close()
                    outbox.write(b"too late")
        assert far.makefile("rb").read() == b"event, response, small, " + large + b"last"


def open_outboxes(stack: ExitStack, count: int, limit: int, overflowed: list[int]) -> list:
    """Return outboxes, each with the stream from which its client reads."""
    pairs = []
    for number in range(count):
        ours, theirs = (trio.SocketStream(stack.enter_context(end)) for end in trio.socket.socketpair())
        outbox = Outbox(ours, limit=limit, on_overflow=partial(overflowed.append, number))
        stack.callback(outbox.close)
        pairs.append((outbox, theirs))
    return pairs


async def test_large_writes_to_many_sockets_take_turns_and_still_overflow() -> None:
    """A cancel of 10,000 orders goes to each of its user's sockets, and must not delay the leader's heartbeats."""
    overflowed = []
    with ExitStack() as stack:
        pairs = open_outboxes(stack, 20, WRITE_MAX, overflowed)
        async with trio.open_nursery() as nursery:
            with CORK:
                for outbox, _ in pairs:
                    outbox.start(nursery)
                    outbox.write(MESSAGE)
            assert (len(overflowed) - 1) * len(MESSAGE) < LARGE_BYTES_MAX
            with trio.fail_after(30):
                while (before := len(overflowed)) < len(pairs):
                    await trio.lowlevel.checkpoint()
                    assert len(overflowed) - before <= 2  # this task may run first in one pass and last in the next
            nursery.cancel_scope.cancel()
    assert sorted(overflowed) == list(range(len(pairs)))


async def test_a_postponed_write_arrives_whole_and_before_later_ones() -> None:
    overflowed = []
    expected = b"before" + MESSAGE + b"after" + b"later"
    with ExitStack() as stack:
        pairs = open_outboxes(stack, 6, len(MESSAGE), overflowed)
        async with trio.open_nursery() as nursery:
            with CORK:
                for outbox, _ in pairs:
                    outbox.start(nursery)
                    outbox.write(b"before")
                    outbox.write(MESSAGE)
                    outbox.write(b"after")
            assert pairs[-1][0].queued_bytes > len(MESSAGE)  # above the limit, but the kernel will take a part
            for outbox, _ in pairs:
                outbox.write(b"later")
            for _, client in pairs:
                received = bytearray()
                with trio.fail_after(30):
                    while len(received) < len(expected):
                        received += await client.receive_some()
                assert received == expected
    assert not overflowed


@pytest.mark.parametrize(("messages", "expected"), [(2, []), (3, [3])])
async def test_writes_behind_a_postponed_one_have_a_limit_of_their_own(messages, expected) -> None:
    """The client is not to blame for what piles up while its socket waits for its turn."""
    overflowed = []
    with ExitStack() as stack:
        pairs = open_outboxes(stack, 4, len(MESSAGE), overflowed)
        postponed, client = pairs[3]
        async with trio.open_nursery() as nursery:
            with CORK:
                for outbox, _ in pairs:
                    outbox.start(nursery)
                    outbox.write(MESSAGE)
            for _ in range(messages):
                postponed.write(MESSAGE)
            with trio.fail_after(30):
                await client.receive_some()
            nursery.cancel_scope.cancel()
    assert overflowed == expected
