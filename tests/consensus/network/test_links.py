"""Peer connections on real sockets: resets, peers that never read, and aborted handshakes."""

from __future__ import annotations

import errno
import itertools
import os
import random
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from consensus.network import addresses, links, protocols, wire
from consensus.network.links import Links
from consensus.network.peer_admission import PeerInfo
from consensus.network.wire import Hello
from consensus.protocol.peers import Peer
from tests.consensus.cluster import members, until
from tests.consensus.test_failures import replica
from tests.consensus.unresponsive_peer import UnresponsivePeer


class Interposed:
    """A socket with some methods replaced."""

    def __init__(self, inner: socket.socket, **methods: Callable[..., Any]) -> None:
        self._inner = inner
        self._methods = methods

    def __getattr__(self, name: str) -> Any:
        return self._methods.get(name) or getattr(self._inner, name)


class Recorded:
    """A fake transport that records the callbacks of the connections."""

    def __init__(self, *peers: Peer) -> None:
        self.peers = {peer.member.name: peer for peer in peers}
        self.changes: list[dict[str, bool]] = []
        self.frames: list[bytes] = []
        self.parts = 0
        self.peer_set = self

    def card(self, _other: str) -> None:
        return None

    def waits(self) -> bool:
        return False

    def introduce(self, card: PeerInfo) -> Peer:
        return self.peers[card.member.name]

    def receive(self, _peer: Peer, frame: bytes) -> None:
        self.frames.append(frame)

    def receive_part(self, _peer: Peer) -> None:
        self.parts += 1

    def link_changed(self, _peer: Peer, *, protocol: int = protocols.PLAIN, **change: bool) -> None:
        assert protocol == protocols.PLAIN
        self.changes.append(change)

    def drained(self, _peer: Peer) -> None:
        pass


def linked(tmp_path: Path) -> tuple[Links, Recorded, Peer]:
    """Return the connections of member `a`, not yet running, and its peer `b`."""
    there = members(2)
    config = replica(tmp_path, members=there)._config
    peer = Peer(there[1], object())
    transport = Recorded(peer)
    return Links(config, transport, random.Random(1), lambda: None, lambda: None), transport, peer  # type: ignore[arg-type]


def pair() -> tuple[socket.socket, socket.socket]:
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    theirs.setblocking(False)
    return ours, theirs


@pytest.mark.parametrize("readable_first", range(8))  # which task trio wakes first is random
async def test_a_reset_with_unsent_bytes_closes_only_the_connection(tmp_path: Path, readable_first: int) -> None:
    ours, theirs = pair()
    broken = False

    def send(data: bytes) -> int:
        if broken:
            raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
        return ours.send(data)

    side, transport, peer = linked(tmp_path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(side._serve_outgoing, peer, Interposed(ours, send=send))
        await trio.testing.wait_all_tasks_blocked()
        peer.outbox.put(bytes(4_000_000))
        side.flush()
        await trio.testing.wait_all_tasks_blocked()
        broken = True
        with theirs:
            while True:
                try:
                    theirs.recv(1 << 20)
                except BlockingIOError:
                    break
            with trio.fail_after(100):
                while side._outgoing:  # noqa: ASYNC110 - it ends by itself
                    await trio.sleep(0.001)
    assert transport.changes == [{"outgoing": True}, {"outgoing": False}]


async def test_a_link_closed_before_its_writer_woke_ends_quietly(tmp_path: Path) -> None:
    ours, theirs = pair()
    side, transport, peer = linked(tmp_path)
    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side._serve_outgoing, peer, ours)
            await trio.testing.wait_all_tasks_blocked()
            peer.outbox.put(bytes(4_000_000))
            side.flush()
            side._outgoing["b"].close()
    assert transport.changes[-1] == {"outgoing": False}


async def test_a_peer_that_never_reads_is_dropped_and_dialled_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(links, "STUCK_S", 0.2)
    there = members(2)
    one = replica(tmp_path, members=there)
    peer = UnresponsivePeer(there[1])
    async with trio.open_nursery() as nursery:
        await nursery.start(peer.run)
        await nursery.start(one.run)
        await until(lambda: one.status().peers[0].connected)
        box = one._core.transport.peers["b"].outbox  # type: ignore[union-attr]
        for _ in range(70):
            box.put(bytes(100_000))
        assert not box.overfull, "what waits is within the bound"
        await until(lambda: peer.calls == 2 and one.status().peers[0].connected, 5.0)
        nursery.cancel_scope.cancel()


async def test_a_failed_handshake_does_not_replace_the_existing_connection(tmp_path: Path) -> None:
    side, transport, _ = linked(tmp_path)
    first, caller = pair()
    second, late_caller = pair()
    names = (side._config.cluster, "b", "a", 7)

    def sendall(_data: bytes) -> None:
        raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))

    with caller, late_caller:
        async with trio.open_nursery() as nursery:
            caller.sendall(wire.encode_hello(Hello(*names, 1)))
            nursery.start_soon(side._serve_incoming, first)
            await trio.testing.wait_all_tasks_blocked()
            late_caller.sendall(wire.encode_hello(Hello(*names, 2)))
            await side._serve_incoming(Interposed(second, sendall=sendall))  # type: ignore[arg-type]
            assert side._incoming["b"].socket is first
            assert transport.changes == [{"incoming": True}]
            caller.close()
    assert side._incoming == {}
    assert transport.changes == [{"incoming": True}, {"incoming": False}]


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
async def test_input_is_reported_from_its_arrival_until_it_is_read(tmp_path):
    side, _, _ = linked(tmp_path)
    ours, caller = pair()
    with caller:
        async with trio.open_nursery() as nursery:
            caller.sendall(wire.encode_hello(Hello(side._config.cluster, "b", "a", 7, 1)))
            nursery.start_soon(side._serve_incoming, ours)
            await trio.testing.wait_all_tasks_blocked()
            assert not side.has_input()
            caller.sendall(b"\x01")
            assert side.has_input()
            await trio.testing.wait_all_tasks_blocked()
            assert not side.has_input()
            caller.close()
    assert not side.has_input()


async def test_a_listener_out_of_descriptors_backs_off_and_logs_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, autojump_clock: trio.testing.MockClock
) -> None:
    side, _, _ = linked(tmp_path)
    tries = 0

    def accept() -> Any:
        nonlocal tries
        tries += 1
        assert tries < 100, "it spins"
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    with addresses.listen("127.0.0.1", 0, secured=False) as listener, socket.create_connection(listener.getsockname()):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side._accept, Interposed(listener, accept=accept), nursery)
            await trio.sleep(1.01)
            nursery.cancel_scope.cancel()
    assert 2 <= tries <= 22
    assert [record.message for record in caplog.records if "cannot accept" in record.message] == [
        "cannot accept connections from other members: Too many open files; raise `ulimit -n`"
    ]


async def test_a_connection_that_was_reset_before_its_accept_does_not_stop_the_listener(tmp_path: Path) -> None:
    side, _, _ = linked(tmp_path)

    def setsockopt(*_: int) -> None:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))  # as on macOS

    def accept() -> Any:
        accepted.append(listener.accept()[0])
        return Interposed(accepted[-1], setsockopt=setsockopt), None

    accepted: list[socket.socket] = []
    with addresses.listen("127.0.0.1", 0, secured=False) as listener:
        for _ in range(2):
            socket.create_connection(listener.getsockname()).close()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side._accept, Interposed(listener, accept=accept), nursery)
            await until(lambda: [sock.fileno() for sock in accepted] == [-1, -1])
            nursery.cancel_scope.cancel()


async def test_a_partial_frame_is_never_delivered(tmp_path: Path) -> None:
    side, transport, _ = linked(tmp_path)
    frame = wire.encode({"type": "ping"}, 5, 1)
    for link, kept in enumerate([*range(len(frame)), len(frame)], start=1):
        ours, caller = pair()
        caller.sendall(wire.encode_hello(Hello(side._config.cluster, "b", "a", 7, link)) + frame + frame[:kept])
        transport.frames.clear()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side._serve_incoming, ours)
            await trio.testing.wait_all_tasks_blocked()
            caller.close()
        assert transport.frames == [frame[wire.LENGTH.size :]] * (2 if kept == len(frame) else 1)
    assert transport.parts == len(frame) - 1, "each part counts as contact"
    assert side.refusals.counts == {}, "a link that ends in the middle of a frame was cut: nobody did anything wrong"


async def test_an_oversized_frame_is_rejected_by_its_length(tmp_path: Path) -> None:
    side, transport, _ = linked(tmp_path)
    ours, caller = pair()
    ping = wire.encode({"type": "ping"}, 5, 1)
    hello = wire.encode_hello(Hello(side._config.cluster, "b", "a", 7, 1))
    with caller, trio.fail_after(100):
        caller.sendall(hello + ping + wire.LENGTH.pack(wire.FRAME_BYTES_MAX + 1))
        await side._serve_incoming(ours)
    assert len(transport.frames) == 1
    assert side.refusals.counts == {"malformed": 1}


async def test_a_member_with_an_old_protocol_is_rejected_with_a_remedy(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    there = members(2)
    one = replica(tmp_path, members=there)
    async with trio.open_nursery() as nursery:
        await nursery.start(UnresponsivePeer(there[1], protocol=0).run)
        await nursery.start(one.run)
        await until(lambda: one.status().refused_links.get("malformed", 0) >= 2)
        assert not one.status().peers[0].connected
        nursery.cancel_scope.cancel()
    assert (
        "peer protocol 0; this node speaks 2 to 3; a later release of qaexchange is needed there: this node has"
        in caplog.text
    )


async def test_the_oldest_silent_caller_is_evicted_so_that_a_member_can_connect(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(links, "UNIDENTIFIED_MAX", 3)
    monkeypatch.setattr(links, "HELLO_S", 3_600.0)
    side, transport, _ = linked(tmp_path)
    with addresses.listen("127.0.0.1", 0, secured=False) as listener:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side._accept, listener, nursery)
            silent = [await trio.open_tcp_stream(*listener.getsockname()) for _ in range(3)]
            await until(lambda: len(side._unidentified) == 3)
            member = await trio.open_tcp_stream(*listener.getsockname())
            await member.send_all(wire.encode_hello(Hello(side._config.cluster, "b", "a", 7, 1)))
            with trio.fail_after(100):
                assert await silent[0].receive_some(1) == b""
            await until(lambda: transport.changes == [{"incoming": True}])
            assert len(side._unidentified) == 2, "nobody else had to go"
            nursery.cancel_scope.cancel()
    assert "it was evicted by newer connections before it identified itself" in caplog.text


async def test_a_returning_member_reconnects_within_200_ms(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    """P17: regardless of how long it was away and how its connection ended."""
    side, _, peer = linked(tmp_path)
    theirs: list[socket.socket] = []
    down = True

    async def connect(_peer: Peer, _host: str, _port: int, _number: int) -> socket.socket:
        await trio.lowlevel.checkpoint()
        if down:
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        ours, other = pair()
        theirs.append(other)
        return ours

    monkeypatch.setattr(side, "_connect", connect)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(side._keep_dialling, peer)
        for away_s in (0.0, 0.35, 60.0):
            await trio.sleep(away_s)
            down = False
            await trio.sleep(0.2)
            assert "b" in side._outgoing
            down = True
            theirs[-1].close()
            while "b" in side._outgoing:  # noqa: ASYNC110 - it ends by itself
                await trio.sleep(0.001)
        nursery.cancel_scope.cancel()
    for sock in theirs:
        sock.close()


async def test_an_unanswered_connect_is_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    """After a partition that dropped packets, reconnecting must not wait for the kernel's retransmission."""
    side, _, peer = linked(tmp_path)
    calls: list[float] = []

    def connect(_address: tuple[str, int]) -> None:
        calls.append(trio.current_time())
        raise BlockingIOError

    def lost(_address: tuple[str, int]) -> Interposed:
        ours, other = pair()
        with pytest.raises(BlockingIOError):
            while True:
                ours.send(bytes(65_536))  # never writable, as a socket that is not connected yet
        kept.append(other)
        return Interposed(ours, connect=connect)

    kept: list[socket.socket] = []
    monkeypatch.setattr(links, "_socket", lost)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(side._keep_dialling, peer)
        await trio.sleep(3.0)
        nursery.cancel_scope.cancel()
    for sock in kept:
        sock.close()
    gaps = [later - earlier for earlier, later in itertools.pairwise(calls)]
    assert len(gaps) >= 4 and max(gaps) <= 0.65
    assert side.refusals.counts == {}, "it is down: that is no refusal"


async def test_a_peer_that_reconnects_is_redialled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    """A connection can be dead while both ends consider it open. The peer's repeated calls would otherwise keep it from
    ever looking silent.
    """
    side, _, peer = linked(tmp_path)
    theirs: list[socket.socket] = []

    async def connect(_peer: Peer, _host: str, _port: int, _number: int) -> socket.socket:
        await trio.lowlevel.checkpoint()
        ours, other = pair()
        theirs.append(other)
        return ours

    async def called(nursery: trio.Nursery, incarnation: int, link: int) -> None:
        """Let `b` connect, complete the handshake, and disconnect after a while."""
        ours, other = pair()
        other.sendall(wire.encode_hello(Hello("test", "b", "a", incarnation, link)))
        nursery.start_soon(side._serve_incoming, ours)
        await trio.sleep(0.5)
        assert other.recv(10_000), "it is answered"
        other.close()
        await trio.sleep(0.5)

    monkeypatch.setattr(side, "_connect", connect)
    monkeypatch.setattr(links, "SILENT_CHECKS", 100)  # the calls arrive, so the peer never looks silent
    async with trio.open_nursery() as nursery:
        nursery.start_soon(side._keep_dialling, peer)
        await trio.sleep(links.FRESH_S)
        await called(nursery, 7, 1)
        assert len(theirs) == 1, "the first call of a process says nothing"
        await called(nursery, 7, 2)
        assert len(theirs) == 2, "it heard nothing: it is called anew"
        await called(nursery, 7, 3)
        assert len(theirs) == 2, "the new link is young: two nodes would hang up on each other without end"
        await trio.sleep(links.FRESH_S)
        await called(nursery, 8, 1)
        assert len(theirs) == 2, "another process hung up because it ended"
        nursery.cancel_scope.cancel()
    for sock in theirs:
        sock.close()


@pytest.mark.parametrize("size", [100, 7_000_000])
async def test_a_link_with_stale_frames_is_reset_and_not_drained(tmp_path: Path, size: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ours = socket.create_connection(listener.getsockname())
        theirs, _ = listener.accept()
    ours.setblocking(False)
    theirs.settimeout(30)
    side, transport, peer = linked(tmp_path)
    with theirs, trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(side._serve_outgoing, peer, ours)
            await trio.testing.wait_all_tasks_blocked()
            peer.outbox.put(bytes(size))
            side.flush()
            peer.outbox.stale = True
            side.flush()
        with theirs.makefile("rb") as stream, pytest.raises(ConnectionResetError):
            stream.read()
    assert transport.changes == [{"outgoing": True}, {"outgoing": False}]
