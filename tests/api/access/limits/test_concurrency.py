"""A user with many requests or uploads in progress leaves slots for other users and for administrators."""

from __future__ import annotations

from contextlib import AsyncExitStack, ExitStack
from pathlib import Path
from typing import Any

import pytest
import trio

from api.access.limits.concurrency import ConcurrencyLimiter
from api.base.errors import Unavailable
from api.server import app
from node.exchange.types import Role
from tests.api.exchange import Node, client, exchange


def test_slots_go_to_anyone_then_to_light_users_then_to_administrators() -> None:
    places = ConcurrencyLimiter("requests are in progress", 32)
    with ExitStack() as taken:

        def fill(holder: str, *, administrator: bool = False) -> tuple[int, str]:
            before = places.count
            with pytest.raises(Unavailable) as refusal:
                while True:
                    taken.enter_context(places.enter(holder, administrator=administrator))
            assert refusal.value.headers["Retry-After"] == "1"
            return places.count - before, str(refusal.value)

        count, why = fill("greedy")
        assert count == 32
        assert "32 requests are in progress, 32 of them yours; the limit is 32, or 40 for clients with fewer" in why
        assert [fill(name)[0] for name in ("a", "b", "c")] == [4, 4, 0]
        assert fill("root", administrator=True)[0] == 2
    with places.enter("c"):
        assert places.count == 1


async def test_one_users_pending_requests_do_not_lock_others_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app, "REQUESTS_IN_FLIGHT_MAX", 8)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, hers), (bob, _) = [await node.add_trader(name) for name in ("alice", "bob")]
        waiting = trio.Semaphore(0)

        async def never(*_: Any) -> None:
            waiting.release()
            await trio.sleep_forever()

        monkeypatch.setattr(node.applied.queries, "ask", never)
        async with client(node, alice) as http, client(node, bob) as other, trio.open_nursery() as nursery:
            for _ in range(8):
                nursery.start_soon(http.get, f"/api/order/user/{alice}?past=true")
                await waiting.acquire()
            assert (await http.get("/api/auth/me")).status_code == 503
            assert (await other.get("/api/auth/me")).status_code == 200
            assert (await http.post("/api/order/cancel-all", json={"account_id": hers})).status_code == 200
            nursery.cancel_scope.cancel()


async def _begin_body(node: Node, address: str) -> trio.SocketStream:
    """Start an upload, and return once the node is waiting for the body."""
    stream = await trio.open_tcp_stream("127.0.0.1", node.port, local_address=address)
    await stream.send_all(
        b"POST /api/auth/login HTTP/1.1\r\nHost: n1\r\nExpect: 100-continue\r\nContent-Length: 100\r\n\r\n"
    )
    assert (await stream.receive_some()).startswith(b"HTTP/1.1 100")
    return stream


@pytest.mark.integration
async def test_uploads_from_a_few_addresses_do_not_lock_others_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app, "UPLOADS_MAX", 8)
    monkeypatch.setattr(app, "ADDRESS_UPLOADS_MAX", 4)
    async with exchange(tmp_path) as cluster, AsyncExitStack() as stack:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        root, its = await node.add_trader("root", role=Role.ADMIN)

        async def upload(user_id: str, account_id: str) -> int:
            body = f'{{"account_id": "{account_id}"}}'.ljust(70_000)  # too large for the fast path
            async with client(node, user_id, address="127.0.0.2") as http:
                return (await http.post("/api/order/cancel-all", content=body)).status_code

        for address in ("127.0.0.2", "127.0.0.3") * 4:
            await stack.enter_async_context(await _begin_body(node, address))
        assert await upload(alice, hers) == 200
        for _ in range(2):
            await stack.enter_async_context(await _begin_body(node, "127.0.0.4"))
        assert (await upload(alice, hers), await upload(root, its)) == (503, 200)
