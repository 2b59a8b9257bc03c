"""The TCP proxy delays, fragments and holds data, but delivers all of it in order."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from chaos.lab.tcp_proxy import LOOPBACK, TcpProxy

pytestmark = pytest.mark.integration


@asynccontextmanager
async def echo_behind_a_wire() -> AsyncIterator[tuple[TcpProxy, trio.SocketStream]]:
    """Yield a proxy to an echo server, and one connection through it."""

    async def echo(stream: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for data in stream:
                await stream.send_all(data)

    async with trio.open_nursery() as nursery:
        listeners = await nursery.start(trio.serve_tcp, echo, 0)
        wire = TcpProxy(LOOPBACK, listeners[0].socket.getsockname()[1], random.Random(1))
        await nursery.start(wire.run)
        async with await trio.open_tcp_stream(LOOPBACK, wire.port) as stream:
            yield wire, stream
        nursery.cancel_scope.cancel()


async def exchange(stream: trio.SocketStream, data: bytes, before: bytes = b"") -> bytes:
    """Send `data` and return its echo, preceded by that of `before`."""
    await stream.send_all(data)
    answer = b""
    with trio.fail_after(100):
        while len(answer) < len(before + data):
            answer += await stream.receive_some()
    return answer


async def test_delayed_bytes_come_late_and_in_order() -> None:
    async with echo_behind_a_wire() as (wire, stream):
        assert await exchange(stream, b"at once") == b"at once"
        wire.there.change(delay_s=0.05, jitter_s=0.04)
        sent = bytes(range(40))
        for number in sent[:-1]:
            await stream.send_all(bytes([number]))
            await trio.sleep(0.001)
        assert await exchange(stream, sent[-1:], before=sent[:-1]) == sent
        assert wire.there.late_s is not None
        assert wire.there.late_s[0] >= 0.01
        assert wire.there.late_s[1] >= 0.05


async def test_held_and_fragmented_bytes_arrive_intact() -> None:
    async with echo_behind_a_wire() as (wire, stream):
        assert await exchange(stream, b"linked") == b"linked"
        wire.there.change(held=True)
        await stream.send_all(b"later")
        with trio.move_on_after(0.1) as patience:
            await stream.receive_some()
        assert patience.cancelled_caught
        wire.there.change(piece_bytes=1)
        assert await exchange(stream, b"!", before=b"later") == b"later!"


async def test_reset_breaks_both_ends_and_half_open_stays_silent() -> None:
    async with echo_behind_a_wire() as (wire, stream):
        assert await exchange(stream, b"linked") == b"linked"
        assert wire.reset() == 1
        with pytest.raises(trio.BrokenResourceError), trio.fail_after(100):
            await stream.receive_some()
        async with await trio.open_tcp_stream(LOOPBACK, wire.port) as second:
            assert await exchange(second, b"again") == b"again"
            assert wire.half_open() == 1
            await second.send_all(b"anybody?")
            with trio.move_on_after(0.1) as patience:
                await second.receive_some()
            assert patience.cancelled_caught
            wire.hang_up()
            with pytest.raises(trio.BrokenResourceError), trio.fail_after(100):
                await second.receive_some()
        assert wire.connections == 0
