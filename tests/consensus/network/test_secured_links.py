"""Mutual TLS between members, on real sockets. No byte from an unauthenticated caller is parsed."""

from __future__ import annotations

import random
import re
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import trio
import trio.testing

from chaos.sim.machines import Chain
from consensus.config import ReplicaConfig
from consensus.errors import Fatal
from consensus.network import addresses, link_errors, links, wire
from consensus.network.tls import LinkSecurity, TlsFiles, identity_uri
from consensus.network.wire import Hello
from consensus.ports import Member
from consensus.replica import Replica
from tests.consensus.certificate_authority import HOUR, Authority
from tests.consensus.cluster import cluster, members, until


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path / "tls")


@pytest.fixture
def parsed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record which wire decoders are called from now on. `decode` is the one for Raft messages."""
    seen: list[str] = []

    def watched(decoder: Callable[..., object]) -> Callable[..., object]:
        def decode(*data: bytes) -> object:
            seen.append(decoder.__name__)
            return decoder(*data)

        return decode

    for name in ("decode", "decode_hello", "hello_names_bytes"):
        monkeypatch.setattr(wire, name, watched(getattr(wire, name)))
    return seen


@pytest.fixture
def short_patience(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "HELLO_S", 0.5)


def member(root: Path, node: str, there: tuple[Member, ...], files: TlsFiles) -> Replica:
    config = ReplicaConfig(node, "test", there, root / node, tls=files)
    return Replica(config, Chain(), clock_ns=time.time_ns, rng=random.Random(node))


@asynccontextmanager
async def running(replica: Replica) -> AsyncIterator[Replica]:
    async with trio.open_nursery() as nursery:
        await nursery.start(replica.run)
        yield replica
        nursery.cancel_scope.cancel()


def refused(replica: Replica) -> dict[str, int]:
    return dict(replica.status().refused_links)


def caller(files: TlsFiles | None) -> ssl.SSLContext:
    """Return a client context that presents `files` and trusts any server."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if files is not None:
        context.load_cert_chain(files.certificate, files.key)
    return context


async def call(port: int, context: ssl.SSLContext | None, *said: bytes) -> bytes:
    """Send data to a member, and return everything that it sends until it disconnects."""
    stream: trio.abc.Stream = await trio.open_tcp_stream("127.0.0.1", port)
    if context is not None:
        stream = trio.SSLStream(stream, context)
    answer = b""
    with trio.fail_after(100):
        try:
            for data in said:
                await stream.send_all(data)
            while data := await stream.receive_some(65_536):
                answer += data
        except trio.BrokenResourceError:
            pass
        await trio.aclose_forcefully(stream)
    return answer


def hello(sender: str = "b", cluster: str = "test", receiver: str = "a", link: int = 1) -> bytes:
    return wire.encode_hello(Hello(cluster, sender, receiver, 7, link))


VOTE = wire.encode({"type": "request_vote", "term": 99, "last_log_index": 9, "last_log_term": 9}, 99, 0)


@dataclass(frozen=True)
class BadPeer:
    """A caller that must be rejected: its credentials, and the reason that the node logs."""

    kind: str
    files: Callable[[Authority], TlsFiles | None]
    said: str


def foreign(real: Authority) -> TlsFiles:
    return Authority(real.directory / "other").files("b")


BAD_PEERS = {
    "of another authority": BadPeer(
        "foreign_authority", foreign, "not issued by this cluster's CA.*give all nodes certificates from the same"
    ),
    "of an authority with the same name": BadPeer(
        "foreign_authority",
        lambda real: Authority(real.directory / "same").files("b", trusts=real.authorities),
        "not issued by this cluster's CA",
    ),
    "signed by itself": BadPeer(
        "foreign_authority",
        lambda real: Authority(real.directory / "self", is_authority=False).files("b"),
        "not issued by this cluster's CA",
    ),
    "signed by another node": BadPeer(
        "foreign_authority", lambda real: real.imposter(real.files("c"), "b"), "not issued by this cluster's CA"
    ),
    "expired": BadPeer(
        "expired", lambda real: real.files("b", begins=-2 * HOUR, ends=-HOUR / 60), "has expired; renew"
    ),
    "not valid yet": BadPeer(
        "not_yet_valid", lambda real: real.files("b", begins=HOUR / 2), "not valid yet; set the clocks"
    ),
    "of another cluster": BadPeer(
        "identity", lambda real: real.files("b", "elsewhere"), "belongs to elsewhere/b, not to another node of test"
    ),
    "of the node itself": BadPeer("identity", lambda real: real.files("a"), "belongs to test/a"),
    "of nobody": BadPeer("identity", lambda real: real.files("b", uris=()), "names nobody, not one node"),
    "of two nodes": BadPeer(
        "identity",
        lambda real: real.files("b", uris=(identity_uri("test", "b"), identity_uri("test", "c"))),
        "names qaexchange://test/b, qaexchange://test/c, not one node of one cluster",
    ),
    "of another scheme": BadPeer(
        "identity", lambda real: real.files("b", uris=("https://test/b",)), "names https://test/b, not one node"
    ),
    "without a certificate": BadPeer("no_certificate", lambda real: None, "presented no certificate"),
}


@pytest.mark.integration
@pytest.mark.parametrize("bad_peer", BAD_PEERS.values(), ids=BAD_PEERS)
async def test_a_caller_with_a_bad_certificate_is_rejected_before_parsing(
    tmp_path: Path, authority: Authority, parsed: list[str], caplog: pytest.LogCaptureFixture, bad_peer: BadPeer
) -> None:
    there = members(3)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        answer = await call(there[0].port, caller(bad_peer.files(authority)), hello(), VOTE)
        await until(lambda: refused(one))
        assert answer == b""
        assert parsed == []
        assert refused(one) == {bad_peer.kind: 1}
        assert one.status().term == 0
    assert re.search(f"rejected a connection from 127.0.0.1:.*{bad_peer.said}", caplog.text)


async def test_a_non_member_with_a_valid_certificate_is_declined_with_a_reason(
    tmp_path: Path, authority: Authority, parsed: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    """It may know a newer membership, so its hello is read, but nothing after it."""
    there = members(3)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        answer = await call(there[0].port, caller(authority.files("z")), hello("z"), VOTE)
        head, rest = answer[: wire.HELLO_HEAD_BYTES], answer[wire.HELLO_HEAD_BYTES :]
        refusal = wire.decode_hello(head, rest).refusal
        assert refusal is not None and "z is no longer a member" in refusal.reason
        assert refused(one) == {"removed": 1} and one.status().term == 0
    assert "z is no longer a member" in caplog.text


@pytest.mark.parametrize("swapped", ["the caller", "the one who is called"])
async def test_a_member_with_the_certificate_of_another_is_refused_on_either_end(
    tmp_path: Path, authority: Authority, parsed: list[str], caplog: pytest.LogCaptureFixture, swapped: str
) -> None:
    there = members(3)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        if swapped == "the caller":
            await call(there[0].port, caller(authority.files("c")), hello("b"), VOTE)
            await until(lambda: refused(one))
            assert "belongs to test/c, not to test/b, which it claims to be" in caplog.text
        else:
            async with running(member(tmp_path, "b", there, authority.files("c"))):
                said = r"no link to b \(127.0.0.1:\d+\): its certificate belongs to test/c, not to test/b"
                await until(lambda: re.search(said, caplog.text))
        assert "decode" not in parsed
        assert one.status().term == 0


async def test_a_dialler_sends_nothing_to_an_unverified_server(
    tmp_path: Path, authority: Authority, parsed: list[str]
) -> None:
    """The server never sends first, and here its certificate is not from this cluster."""
    there = members(2)
    heard = []
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    files = foreign(authority)
    context.load_cert_chain(files.certificate, files.key)

    async def somebody(stream: trio.SocketStream) -> None:
        try:
            heard.append(await trio.SSLStream(stream, context, server_side=True).receive_some(1000))
        except trio.BrokenResourceError:
            heard.append(b"")

    async with trio.open_nursery() as nursery:
        await nursery.start(partial(trio.serve_tcp, somebody, there[1].port, host="127.0.0.1"))
        async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
            await until(lambda: refused(one).get("foreign_authority", 0) >= 2)
        nursery.cancel_scope.cancel()
    assert set(heard) == {b""}
    assert parsed == []


@pytest.mark.parametrize(
    "said",
    [hello() + VOTE, b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", bytes(4_000), b"\x16\x03\x01\xff\xff" + bytes(100)],
    ids=["a plain member", "a browser", "zeros", "a broken handshake"],
)
@pytest.mark.usefixtures("short_patience")
async def test_a_caller_that_speaks_no_tls_is_refused(
    tmp_path: Path, authority: Authority, parsed: list[str], said: bytes
) -> None:
    there = members(2)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        assert hello("a", receiver="b") not in await call(there[0].port, None, said)
        await until(lambda: sum(refused(one).values()) == 1)
        assert set(refused(one)) <= {"not_tls", "damaged", "silent"}
        assert parsed == []


async def test_a_caller_that_speaks_an_older_tls_is_refused(
    tmp_path: Path, authority: Authority, parsed: list[str]
) -> None:
    there = members(2)
    context = caller(authority.files("b"))
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        assert await call(there[0].port, context, hello()) == b""
        await until(lambda: refused(one) == {"not_tls": 1})
        assert parsed == []


@pytest.mark.integration
@pytest.mark.parametrize("bytes_sent", [0, 1, 60])
@pytest.mark.usefixtures("short_patience")
async def test_a_stalled_handshake_times_out_without_spinning(
    tmp_path: Path, authority: Authority, parsed: list[str], bytes_sent: int
) -> None:
    there = members(2)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = caller(authority.files("b")).wrap_bio(incoming, outgoing)
    with pytest.raises(ssl.SSLWantReadError):
        client.do_handshake()
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        async with await trio.open_tcp_stream("127.0.0.1", there[0].port) as stream:
            if bytes_sent:
                await stream.send_all(outgoing.read()[:bytes_sent])
            await trio.testing.wait_all_tasks_blocked()  # would never return if a task were spinning
            assert len(one._links._unidentified) == 1
            with trio.fail_after(100):
                assert await stream.receive_some(1000) == b""
        assert refused(one) == {"silent": 1}
        assert len(one._links._unidentified) == 0
        assert parsed == []


@pytest.mark.parametrize(
    ("said", "kind"),
    [
        (b"\xff" * 64, "malformed"),
        (hello("b")[:8] + b"\x00\x00" + hello("b")[10:], "malformed"),
        (hello("b", cluster="elsewhere"), "identity"),
        (hello("b", receiver="c"), "malformed"),
    ],
    ids=["garbage", "an old protocol", "another cluster", "somebody else"],
)
async def test_a_member_with_a_wrong_hello_is_rejected(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture, said: bytes, kind: str
) -> None:
    there = members(2)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        assert await call(there[0].port, caller(authority.files("b")), said, VOTE) == b""
        await until(lambda: refused(one) == {kind: 1})
        assert one.status().term == 0
    if said[8:10] == b"\x00\x00":
        assert "peer protocol 0; this node speaks 2 to 3; a later release of qaexchange is needed there" in caplog.text


@pytest.mark.parametrize(
    "said",
    [b"\xff" * 64, wire.LENGTH.pack(wire.FRAME_BYTES_MAX + 1), wire.LENGTH.pack(17) + bytes(17)],
    ids=["garbage", "an oversized frame", "an unknown kind"],
)
async def test_a_member_that_sends_a_malformed_frame_is_disconnected_and_may_reconnect(
    tmp_path: Path, authority: Authority, said: bytes
) -> None:
    there = members(2)
    context = caller(authority.files("b"))
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        for number in (1, 2):
            answer = await call(there[0].port, context, hello(link=number), said)
            assert answer.startswith(wire.HELLO_MAGIC), "it was let in"
        await until(lambda: refused(one) == {"malformed": 2})


async def test_tampered_bytes_close_the_connection(tmp_path: Path, authority: Authority, parsed: list[str]) -> None:
    there = members(2)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        stream = await trio.open_tcp_stream("127.0.0.1", there[0].port)
        secured = trio.SSLStream(stream, caller(authority.files("b")))
        await secured.send_all(hello())
        await secured.receive_some(1000)
        parsed.clear()
        # a TLS record that was not made with the session key
        await stream.send_all(b"\x17\x03\x03\x00\x20" + bytes(32))
        with trio.fail_after(100), pytest.raises(trio.BrokenResourceError):
            while await secured.receive_some(1000):
                pass
        await until(lambda: refused(one) == {"damaged": 1})
        assert parsed == []


async def test_many_unauthenticated_callers_log_one_line_and_block_no_member(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    there = members(2)
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
        for _ in range(20):
            await call(there[0].port, None, b"GET / HTTP/1.1\r\n\r\n")
        await until(lambda: refused(one) == {"not_tls": 20})
        assert caplog.text.count("it does not speak TLS") == 1
        monkeypatch.setattr(link_errors, "INTERVAL_S", 0.0)
        await call(there[0].port, None, b"GET / HTTP/1.1\r\n\r\n")
        await until(lambda: refused(one) == {"not_tls": 21})
        assert "(19 more like it since the last such line)" in caplog.text
        async with running(member(tmp_path, "b", there, authority.files("b"))) as two:
            await until(lambda: one.status().can_commit or two.status().can_commit)


async def test_a_plain_node_and_a_tls_node_do_not_connect(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    there = members(2)
    plain = Replica(
        ReplicaConfig("b", "test", there, tmp_path / "b"), Chain(), clock_ns=time.time_ns, rng=random.Random(2)
    )
    async with running(member(tmp_path, "a", there, authority.files("a"))) as one, running(plain):
        await until(lambda: refused(one).get("not_tls", 0) >= 2 and refused(plain).get("malformed"))
        assert not any(peer.connected for peer in (*one.status().peers, *plain.status().peers))
    assert 'it does not speak TLS; set [tls] links = "mutual" on all nodes' in caplog.text


async def test_a_partial_tls_record_does_not_close_the_connection(tmp_path: Path, authority: Authority) -> None:
    """TLS also sends its own records on a one-way connection, so readable does not mean closed."""
    there = members(2)
    files = authority.files("b")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.certificate, files.key)
    answered = trio.Event()
    raw: list[trio.SocketStream] = []

    async def peer(stream: trio.SocketStream) -> None:
        secured = trio.SSLStream(stream, context, server_side=True)
        await secured.receive_some(1000)
        await secured.send_all(hello("b", receiver="a"))
        raw.append(stream)
        answered.set()
        await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        await nursery.start(partial(trio.serve_tcp, peer, there[1].port, host="127.0.0.1"))
        async with running(member(tmp_path, "a", there, authority.files("a"))) as one:
            await answered.wait()
            await until(lambda: one.status().peers[0].connected)
            await raw[0].send_all(b"\x17\x03")  # the start of a record whose rest is still in flight
            await trio.testing.wait_all_tasks_blocked(0.02)
            assert one.status().peers[0].connected
            await raw[0].send_eof()
            await until(lambda: not one.status().peers[0].connected)
        nursery.cancel_scope.cancel()


# Authorized members


async def test_three_tls_members_commit_without_rejections(tmp_path: Path, authority: Authority) -> None:
    async with cluster(tmp_path, tls={name: authority.files(name) for name in "abc"}) as nodes:
        await nodes.start()
        for number in range(20):
            assert await nodes.submit(b"%d" % number)
        await nodes.submit(*[bytes(60_000)] * 20)  # many records each
        await nodes.agree()
        assert [refused(replica) for replica in nodes.replicas.values()] == [{}, {}, {}]


@pytest.mark.integration
async def test_an_outbox_larger_than_the_socket_buffer_arrives_intact(tmp_path: Path, authority: Authority) -> None:
    """A partial TLS write must be retried with the same bytes, or a record is lost or duplicated."""
    async with cluster(tmp_path, 2, tls={name: authority.files(name) for name in "ab"}) as nodes:
        await nodes.start()
        leader = await nodes.leader()
        follower = "a" if leader == "b" else "b"
        await nodes.submit(b"first")
        await nodes.agree()
        link = nodes.replicas[leader]._links._outgoing[follower]
        link._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4_096)
        async with trio.open_nursery() as nursery:
            for number in range(8):
                nursery.start_soon(nodes.submit, *[bytes([number]) * 200_000] * 8)
        await nodes.agree()
        assert nodes.replicas[leader]._links._outgoing[follower] is link, "the link was not replaced"
        assert len(nodes.machines[follower].commands) == 65


@pytest.mark.integration
async def test_a_restarted_member_is_linked_again_both_ways(tmp_path: Path, authority: Authority) -> None:
    async with cluster(tmp_path, tls={name: authority.files(name) for name in "abc"}) as nodes:
        await nodes.start()
        await nodes.submit(b"x")
        await nodes.stop("b")
        await nodes.submit(b"y")
        await nodes.start("b")
        await until(lambda: all(peer.connected for status in nodes.statuses() for peer in status.peers))
        await nodes.agree()


@pytest.mark.integration
async def test_a_member_with_a_renewed_certificate_rejoins(tmp_path: Path, authority: Authority) -> None:
    files = {name: authority.files(name) for name in "abc"}
    async with cluster(tmp_path, tls=files) as nodes:
        await nodes.start()
        await nodes.submit(b"x")
        for name in "abc":  # all of them, one by one, without stopping the cluster
            await nodes.stop(name)
            files[name] = authority.files(name)
            await nodes.start(name)
            await nodes.submit(name.encode())
        await nodes.agree()


@pytest.mark.integration
async def test_the_ca_can_be_replaced_node_by_node(tmp_path: Path, authority: Authority) -> None:
    new = Authority(tmp_path / "new", "ca")
    both = tmp_path / "both.pem"
    both.write_bytes(authority.pem + new.pem)
    files = {name: authority.files(name) for name in "abc"}
    steps = [
        lambda name: authority.files(name, trusts=both),
        lambda name: new.files(name, trusts=both),
        lambda name: new.files(name),
    ]
    async with cluster(tmp_path, tls=files) as nodes:
        await nodes.start()
        for step in steps:
            for name in "abc":
                await nodes.stop(name)
                files[name] = step(name)
                await nodes.start(name)
                await until(lambda: all(peer.connected for one in nodes.statuses() for peer in one.peers))
                await nodes.submit(name.encode())
        assert all(not status.refused_links.get("foreign_authority") for status in nodes.statuses())


# Certificate files


@pytest.mark.parametrize("broken", ["authorities", "certificate", "key"])
def test_unusable_files_are_named_with_the_command_to_run(authority: Authority, broken: str) -> None:
    files = authority.files("a")
    LinkSecurity(files)
    getattr(files, broken).write_bytes(b"nothing of use")
    with pytest.raises(Fatal, match=r"certificates of the links cannot be used.*ca\.pem.*run `qaexchange init`"):
        LinkSecurity(files)


def test_a_secured_node_may_listen_beyond_loopback_and_a_plain_one_may_not() -> None:
    addresses.check_secured("192.0.2.1", secured=True)
    addresses.check_secured("localhost", secured=False)
    with pytest.raises(Fatal, match=r'plain TCP.*links = "mutual" with the certificates from `qaexchange init`'):
        addresses.check_secured("192.0.2.1", secured=False)
