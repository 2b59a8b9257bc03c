"""Calls beyond the client's connections wait their turn, and no cancellation costs a connection."""

import json
import random
from contextlib import suppress
from functools import partial

import pytest
import trio

from qaexchange import TrioClient, Unavailable, rest
from tests.api.client.real import until

SLOTS = 4
BODY = json.dumps({"success": True, "data": {"time_ns": 1, "state_time_ns": 1}}).encode()


class Server:
    """Holds every request until `go` is set."""

    def __init__(self):
        self.go = trio.Event()
        self.connections = 0
        self.requests = []

    async def serve(self, stream):
        self.connections += 1
        with suppress(trio.BrokenResourceError):
            async for request in stream:
                self.requests.append(request)
                await self.go.wait()
                await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(BODY), BODY))


@pytest.fixture
async def server(nursery, monkeypatch):
    monkeypatch.setattr(rest, "CONNECTIONS_MAX", SLOTS)
    server = Server()
    (listener,) = await nursery.start(partial(trio.serve_tcp, server.serve, 0, host="127.0.0.1"))
    server.url = f"http://127.0.0.1:{listener.socket.getsockname()[1]}"
    return server


async def test_calls_cancelled_at_any_moment_leave_every_connection_usable(server):
    rng = random.Random(1)
    async with TrioClient([server.url], timeout_s=100, attempt_timeout_s=100) as client:
        for steps in range(40):
            async with trio.open_nursery() as calls:
                for _ in range(rng.randint(1, 3 * SLOTS)):
                    calls.start_soon(client.time)
                for _ in range(steps):
                    await trio.lowlevel.checkpoint()
                calls.cancel_scope.cancel()
        client.use_token("last")
        async with trio.open_nursery() as calls:
            for _ in range(SLOTS):
                calls.start_soon(client.tick, "cu")
            await until(lambda: sum(b"Bearer last" in request for request in server.requests) == SLOTS)
            calls.cancel_scope.cancel()


async def test_a_wait_for_a_connection_ends_with_the_call_and_is_not_blamed_on_the_node(server):
    async with TrioClient([server.url], timeout_s=100, attempt_timeout_s=100) as client:
        async with trio.open_nursery() as calls:
            for _ in range(10 * SLOTS):
                calls.start_soon(client.time)
            await until(lambda: len(server.requests) == SLOTS)
            client.route.learn(f"{server.url}/another")
            with pytest.raises(Unavailable, match="waited for one of the client's"):
                await client.with_options(timeout_s=0.05).time()
            assert client.route.switches == 0
            assert server.connections == SLOTS
            server.go.set()
        assert len(server.requests) >= 10 * SLOTS
