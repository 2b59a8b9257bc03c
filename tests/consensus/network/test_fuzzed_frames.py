"""Fuzzing the wire format: any input decodes to a valid message or raises MalformedFrame.

Frames of every kind are mutated, a million with `--slow`. Every accepted frame must be canonical, i.e. equal to the
output of `encode`.
"""

from __future__ import annotations

import itertools
import json
import random
import struct
from dataclasses import astuple, replace
from pathlib import Path

import pytest

from chaos.sim.clock import virtual_time
from consensus.errors import Fatal
from consensus.log import entry
from consensus.members import membership
from consensus.members.membership import Membership
from consensus.monitoring.round_trips import Report
from consensus.network import peer_admission, protocols, wire
from consensus.network.peer_admission import PeerInfo, PeerRejection
from consensus.network.wire import Hello, MalformedFrame, Message
from consensus.ports import Member
from storage.snapshot_store import Header, decode_header, encode_header
from tests.consensus.manual_cluster import Simulation

CARD = PeerInfo(
    Member("b", "127.0.0.1", 7, "http://b", "ab" * 16), joining=True, version=3, expects="cd" * 16, vow_ms=100
)
MEMBERS = membership.encode(Membership.first(Member(name, "127.0.0.1", 1, "") for name in "abc")).decode()


def samples(term: int, last_index: int, last_term: int) -> list[Message]:
    """Return one message of every kind and shape, from a member with this last log entry."""
    candidacy = {"term": term + 1, "last_log_index": last_index, "last_log_term": last_term}
    commands = [entry.NO_OP, entry.encode(7, [b"a", b"bc"]), entry.encode(8, [b"d" * 40])]
    entries = [(command, last_index + place, term) for place, command in enumerate(commands, start=1)]
    append = {"type": "append_entries", "term": term, "commit_index": last_index}
    header = encode_header(Header("sim", last_index + 5, term, 7, "ab" * 32, MEMBERS))
    after = {"prevLogIdx": last_index, "prevLogTerm": last_term}
    return [
        *({**append, **after, "entries": entries[:count]} for count in range(len(entries) + 1)),
        {"type": "next_node_idx", "next_node_idx": last_index, "reset": True, "success": False},
        {"type": "next_node_idx", "next_node_idx": last_index, "reset": False, "success": True},
        {"type": "request_vote", **candidacy},
        {"type": "request_vote", "agreed": True, **candidacy},
        {"type": "prevote", **candidacy},
        {"type": "response_vote", "term": term},
        {"type": "prevote_ok", "term": term + 1},
        {"type": "higher_term", "term": term + 1},
        {"type": "timeout_now", "term": term},
        {"type": "held", "index": last_index},
        {"type": "ping"},
        {"type": "snapshotting"},
        {"type": "report", "report": Report(7.5, 3.25, {"a": 0.001, "c": 0.2}, {"a": False})},
        {"type": "transfer", "target": "c", "command": b"for the audit trail"},
        {"type": "note", "data": b"7 of a trace"},
        {"type": "clock", "time_ns": 1_790_000_000_000_000_000},
        {"type": "card", "card": CARD},
        {"type": "install_begin", "size": 400, "digest": bytes(range(32)), "header": header},
        {"type": "install_chunk", "number": 1, "offset": 300, "data": bytes(100)},
        *(
            {"type": "install_ack", "number": 1, "offset": 400, "verdict": verdict, "reason": "磁盘已满"}
            for verdict in wire.INSTALL_VERDICTS
        ),
    ]


def encoded(messages: list[Message], term: int) -> list[bytes]:
    return [wire.encode(message, term, 9)[wire.LENGTH.size :] for message in messages]


FRAMES = encoded(samples(5, 4, 2), 5)
HELLOS = [
    wire.encode_hello(Hello(*names, 77, 3)) for names in (("test", "b", "a"), ("集群", "节点一", "n2"), ("", "", ""))
] + [
    wire.encode_hello(Hello("test", "b", "a", 77, 3, CARD)),
    wire.encode_hello(Hello("test", "b", "a", 77, 3, CARD, PeerRejection("disk", "b has lost its disk", 3))),
]
GROWING = [
    wire.encode_hello(hello._replace(protocol=protocols.EXTENSIBLE, card=replace(CARD, release="9.1")))
    for hello in (
        Hello("test", "b", "a", 77, 3),
        Hello("test", "b", "a", 77, 3, CARD, PeerRejection("disk", "lost", 3)),
    )
]
# Values that stress a codec: integer limits, and neighbours of the sample values.
NUMBERS = [0, 1, 2, 3, 4, 5, 6, 255, 256, 1 << 31, (1 << 32) - 1, (1 << 62) - 1, 1 << 62, 1 << 63, (1 << 64) - 1]


pytestmark = pytest.mark.timeout(600)  # a million take a while on a busy machine


@pytest.fixture
def rounds(request: pytest.FixtureRequest) -> int:
    return 1_000_000 if request.config.getoption("--slow") else 10_000


def mutated(data: bytes, rng: random.Random, *others: bytes) -> bytes:
    """Apply one to four mutations to `data`, possibly splicing in parts of `others`."""
    frame = bytearray(data)
    for _ in range(rng.randint(1, 4)):
        place = rng.randrange(len(frame) + 1)
        match rng.randrange(8):
            case 0 if place < len(frame):
                frame[place] ^= 1 << rng.randrange(8)
            case 1 if place < len(frame):
                frame[place] = rng.randrange(256)
            case 2:
                del frame[place:]
            case 3:
                del frame[place : place + rng.randint(1, 9)]
            case 4:
                frame[place:place] = rng.randbytes(rng.randint(1, 9))
            case 5:
                size, code = rng.choice([(8, "<Q"), (4, "<I"), (1, "<B")])
                frame[place : place + size] = struct.pack(code, rng.choice(NUMBERS) % (1 << 8 * size))
            case 6:
                other = rng.choice(others)
                start = rng.randrange(len(other) + 1)
                frame[place:] = other[start:]
            case 7:
                frame += frame[place:]
    return bytes(frame)


def test_there_is_a_sample_of_every_kind() -> None:
    kinds = {frame[0] for frame in FRAMES}
    assert kinds == set(wire._KINDS.values())


def test_a_mutated_frame_is_malformed_or_canonical(rounds: int) -> None:
    rng = random.Random(1)
    taken = 0
    for _ in range(rounds):
        data = mutated(rng.choice(FRAMES), rng, *FRAMES)
        try:
            frame = wire.decode(data)
        except MalformedFrame:
            continue
        taken += 1
        again = wire.encode(frame.message, frame.term, frame.sequence)[wire.LENGTH.size :]
        if frame.message["type"] in ("card", "report"):  # may contain unknown keys
            assert wire.decode(again) == frame
        else:
            assert again == data
    assert rounds / 20 < taken < rounds, "the mutations are neither too wild nor too tame"


def test_a_mutated_hello_is_malformed_or_canonical(rounds: int) -> None:
    rng = random.Random(2)
    taken = 0
    for _ in range(rounds):
        data = mutated(rng.choice(HELLOS), rng, *HELLOS)
        head = data[: wire.HELLO_HEAD_BYTES].ljust(wire.HELLO_HEAD_BYTES, b"\0")
        try:
            size = wire.hello_names_bytes(head)
            assert size <= 3 * 255 + 2 * peer_admission.TEXT_MAX
            names = data[wire.HELLO_HEAD_BYTES :][:size].ljust(size, b"\0")
            hello = wire.decode_hello(head, names)
        except MalformedFrame:
            continue
        taken += 1
        assert wire.encode_hello(hello) == head + names
    assert rounds / 50 < taken < rounds


def test_a_mutated_extensible_hello_is_malformed_or_well_typed(rounds: int) -> None:
    rng = random.Random(5)
    taken = 0
    for _ in range(rounds):
        data = mutated(rng.choice(GROWING), rng, *GROWING)
        head = data[: wire.HELLO_HEAD_BYTES].ljust(wire.HELLO_HEAD_BYTES, b"\0")
        try:
            size = wire.hello_names_bytes(head, protocols.EXTENSIBLE)
            hello = wire.decode_hello(head, data[wire.HELLO_HEAD_BYTES :][:size].ljust(size, b"\0"))
        except MalformedFrame:
            continue
        taken += 1
        again = wire.encode_hello(hello)
        assert wire.decode_hello(again[: wire.HELLO_HEAD_BYTES], again[wire.HELLO_HEAD_BYTES :]) == hello
        if hello.card is not None:
            assert [type(value) for value in astuple(hello.card)] == [type(value) for value in astuple(CARD)]
    assert rounds / 50 < taken < rounds


def test_a_mutated_snapshot_header_is_rejected_or_well_typed(rounds: int) -> None:
    rng = random.Random(4)
    header = Header("sim", 5, 2, 7, "ab" * 32, MEMBERS)
    text = encode_header(header)
    pieces = [b"null", b'"x"', b"[]", b"-1", b"1e3", b'{"format": 1}', b"[" * 9_000, b"9" * 5_000, text]
    for _ in range(rounds):
        data = mutated(text, rng, *pieces)
        if rng.random() < 0.5:  # a mutation that is still valid JSON
            fields = json.loads(text)
            fields[rng.choice(list(fields))] = rng.choice([None, "x", [], -1, 1.5, 1 << 70, {}, ["a", 1], True])
            data = json.dumps(fields).encode()
        try:
            found = decode_header(data)
        except ValueError:
            continue
        assert [type(value) for value in astuple(found)] == [type(value) for value in astuple(header)]
        assert min(found.index, found.term, found.time_ns) >= 0
        assert encode_header(found) == encode_header(decode_header(encode_header(found)))


def test_framing_of_a_mutated_stream_does_not_depend_on_chunking(rounds: int) -> None:
    rng = random.Random(3)
    sent = oversized = 0
    while sent < rounds:
        frames = rng.choices(FRAMES, k=rng.randint(1, 30))
        sent += len(frames)
        stream = b"".join(wire.LENGTH.pack(len(frame)) + frame for frame in frames)
        if rng.random() < 0.8:
            stream = mutated(stream, rng, *FRAMES)
        whole, whole_ended = cut([stream])
        places = sorted(rng.choices(range(len(stream) + 1), k=rng.choice([1, 5, len(stream)])))
        pieces = [stream[start:end] for start, end in itertools.pairwise([0, *places, len(stream)])]
        assert cut(pieces) == (whole, whole_ended)
        oversized += whole_ended
    assert oversized > 0


def cut(pieces: list[bytes]) -> tuple[list[bytes], bool]:
    """Return the frames parsed from `pieces`, and whether they closed the connection."""
    received, frames = bytearray(), []
    for piece in pieces:
        received += piece
        try:
            frames.extend(wire.split(received))
        except MalformedFrame:
            return frames, True
        assert len(received) < wire.LENGTH.size + wire.FRAME_BYTES_MAX
    return frames, False


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(8))
def test_mutated_frames_drop_the_connection_or_stop_the_node_with_a_reason(
    tmp_path: Path, rounds: int, seed: int
) -> None:
    """Well-formed but meaningless messages must be caught by the checks after the codec."""
    rng = random.Random(seed)
    dropped = 0
    with virtual_time():
        cluster = Simulation(tmp_path, seed)
        cluster.run_calmly(1.0)
        (leader,) = cluster.leaders()
        leader.core.propose([b"x"], lambda _outcome: None, 2.0)
        cluster.run_calmly(0.3)
        term, log = leader.core.raft.term, leader.journal
        victim = cluster.nodes[rng.choice("abc")]
        sender = rng.choice([name for name in "abc" if name != victim.name])
        frames = encoded(samples(term, log.last_index, log.last_term), term)
        try:
            for number in range(rounds // 100):
                try:
                    victim.receive(sender, mutated(rng.choice(frames), rng, *frames))
                except MalformedFrame:
                    dropped += 1
                if number % 10 == 0:
                    cluster.turn(0.005)
        except Fatal as fatal:
            assert len(str(fatal)) > 40, "the operator is told"
        cluster.close()
    assert dropped > 0
