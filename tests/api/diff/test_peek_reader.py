"""`peek_message` is handled however its bytes are split or combined with other messages."""

from __future__ import annotations

import json
import socket
import ssl
import struct
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio
from websockets.client import ClientProtocol
from websockets.uri import parse_uri

from api.diff.market_data.quotes import QuoteFeed
from api.diff.peek_reader import is_peek
from api.diff.push_scheduler import PushScheduler
from api.server.app import services_for
from node.exchange.commands import PlaceOrder
from node.host.config.loader import load_config
from node.host.security import certificates, client_tls
from tests.api.access.test_tls import CLUSTER, shown
from tests.api.exchange import COPPER, Node, exchange

PEEK = {"aid": "peek_message"}


class Wire:
    """A raw client that controls which bytes are sent together."""

    def __init__(self, node: Node, stream: trio.abc.Stream) -> None:
        self.protocol = ClientProtocol(parse_uri(f"ws://127.0.0.1:{node.port}/ws/diff"))
        self._stream = stream

    async def open(self) -> None:
        self.protocol.send_request(self.protocol.connect())
        await self.send(b"".join(self.protocol.data_to_send()))

    def frame(self, pack: Any, *, spaced: bool = True) -> bytes:
        self.protocol.send_text(json.dumps(pack, separators=None if spaced else (",", ":")).encode())
        return b"".join(self.protocol.data_to_send())

    async def send(self, data: bytes) -> None:
        await self._stream.send_all(data)

    async def told(self) -> list[dict[str, Any]]:
        """Return the patches in the next frame."""
        with trio.fail_after(60):
            while not (frames := [one for one in self.protocol.events_received() if hasattr(one, "opcode")]):
                self.protocol.receive_data(await self._stream.receive_some())
        (frame,) = frames
        return json.loads(frame.data)["data"]  # type: ignore[no-any-return]


@pytest.fixture(params=["plain", "tls"])
async def wire(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Wire]:
    """A raw client that has received its first frame from a node with public quotes."""
    tls = trust = None
    if request.param == "tls":
        path = tmp_path / "cluster.toml"
        path.write_text(CLUSTER)
        config = load_config(path, {})
        certificates.initialise(config)
        tls, trust = shown(config), client_tls.trust(config)
    async with exchange(tmp_path, tls=tls, public_market_data=True) as cluster:
        node = await cluster.leader()
        stream: Any = await trio.open_tcp_stream("127.0.0.1", node.port)
        if isinstance(trust, ssl.SSLContext):
            stream = trio.SSLStream(stream, trust, server_hostname="127.0.0.1")
        wire = Wire(node, stream)
        await wire.open()
        assert await wire.told() == [{"mdhis_more_data": False}]
        yield wire
        await trio.aclose_forcefully(stream)


async def test_a_peek_is_answered_however_it_arrives(wire: Wire) -> None:
    lists = iter(f"{COPPER}{',' * count}" for count in range(99))

    async def news() -> None:
        """Cause a change, so that the next peek has an update."""
        expected = next(lists)
        await wire.send(wire.frame({"aid": "subscribe_quote", "ins_list": expected}))
        assert (await wire.told())[0]["ins_list"] == expected

    for spaced in (True, False):
        peek = wire.frame(PEEK, spaced=spaced)
        assert is_peek(peek)
        await wire.send(peek)
        await news()
        for cut in (1, 2, 5, len(peek) - 1):
            await wire.send(peek[:cut])
            await trio.sleep(0.01)  # forces a separate read
            await wire.send(peek[cut:])
            await news()
        await wire.send(peek * 3)  # credits do not accumulate
        await news()
    for other in ({"aid": "peek_message", "x": 1}, {"aid": "no_such_aid"}):
        assert not is_peek(wire.frame(other))
    expected = next(lists)
    subscription = wire.frame({"aid": "subscribe_quote", "ins_list": expected})
    await wire.send(wire.frame(PEEK) + subscription[:20])
    await trio.sleep(0.01)
    await wire.send(subscription[20:] + wire.frame(PEEK))
    assert (await wire.told())[0]["ins_list"] == expected


async def test_clients_share_few_states_however_often_a_quote_changes(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("api.diff.market_data.quotes.CACHE_S", 3600.0)
    _, account = await node.add_trader("alice")
    feed = QuoteFeed(services_for(node.context).backend, COPPER, PushScheduler())
    seen = [feed.now()]
    for volume in (1, 2, 3):
        await node.apply(PlaceOrder(account, COPPER, 1, 0, volume, 0, 7_000))
        feed.redefined()
        seen.append(feed.now())
    assert {node.number for node in seen} == {seen[0].number}
    feed.watchers()
    assert (feed.now().fields["bid_volume1"], feed.now() is feed.now()) == (6, True)


async def test_a_broken_connection_ends_its_session(node: Node) -> None:
    """A TCP reset makes the shared reader's read fail."""
    stream = await trio.open_tcp_stream("127.0.0.1", node.port)
    wire = Wire(node, stream)
    await wire.open()
    await wire.told()
    assert len(node.hub.sockets) == 1
    stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    await trio.aclose_forcefully(stream)
    with trio.fail_after(60):
        while node.hub.sockets:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.005)
