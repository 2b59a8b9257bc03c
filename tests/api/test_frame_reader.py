"""The frame reader gives the same results as the `websockets` library."""

from __future__ import annotations

import random

import pytest
from websockets.frames import Frame, Opcode
from websockets.protocol import OPEN
from websockets.server import ServerProtocol

from api.base.frame_encoding import Encoding
from qaexchange.frame_reader import FrameReader

FRAME_BYTES_MAX = 70_000
KINDS = (Opcode.TEXT, Opcode.TEXT, Opcode.TEXT, Opcode.BINARY, Opcode.PING, Opcode.PONG)
HEAD = (
    b"GET /ws HTTP/1.1\r\nHost: n1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
)


def opened() -> ServerProtocol:
    protocol = ServerProtocol(max_size=FRAME_BYTES_MAX)
    protocol.receive_data(HEAD)
    (request,) = protocol.events_received()
    protocol.send_response(protocol.accept(request))  # type: ignore[arg-type]
    protocol.data_to_send()
    return protocol


def stream(rng: random.Random) -> bytes:
    """Generate messages of all sizes, fragments with pings between them, and sometimes a final protocol error."""
    frames = []
    for _ in range(rng.randrange(1, 30)):
        kind, data = rng.choice(KINDS), rng.randbytes(rng.choice((0, 1, 100, 125, 126, 300, 66_000)))
        if kind in (Opcode.PING, Opcode.PONG):
            data = data[:125]
        if rng.random() < 0.2 and kind in (Opcode.TEXT, Opcode.BINARY):
            frames += [Frame(kind, data, fin=False), Frame(Opcode.PING, b"between"), Frame(Opcode.CONT, data[:100])]
        else:
            frames.append(Frame(kind, data))
    data = b"".join(frame.serialize(mask=True) for frame in frames)
    mistakes = (
        Frame(Opcode.TEXT, b"not masked").serialize(mask=False),
        Frame(Opcode.CONT, b"of nothing").serialize(mask=True),
        Frame(Opcode.TEXT, bytes(FRAME_BYTES_MAX + 1)).serialize(mask=True)[:20],
        Frame(Opcode.CLOSE, b"\x03\xe8").serialize(mask=True) + data,
        b"\xc1\x80\x00\x00\x00\x00",  # a reserved bit
        b"",
    )
    return data + rng.choice(mistakes)


@pytest.mark.parametrize("seed", range(40))
def test_messages_and_errors_match_the_library(seed: int) -> None:
    rng = random.Random(seed)
    data = stream(rng)
    expected = opened()
    expected.receive_data(data)
    protocol = opened()
    inlet, found, start = FrameReader(protocol, Opcode.TEXT, FRAME_BYTES_MAX, masked=True), [], 0
    while start < len(data) and protocol.state is OPEN:
        stop = start + rng.choice((1, 7, 1_000, 16_384, 10**6))
        found += [*inlet.whole(data[start:stop]), *inlet.receive()]
        start = stop
    whole = [(frame if isinstance(frame, Frame) else Frame(Opcode.TEXT, frame)) for frame in found]
    assert [(frame.opcode, frame.fin, bytes(frame.data)) for frame in whole] == [
        (frame.opcode, frame.fin, bytes(frame.data))
        for frame in expected.events_received()  # type: ignore[union-attr]
    ]
    assert protocol.state is expected.state
    assert protocol.data_to_send() == expected.data_to_send()


@pytest.mark.parametrize("length", [0, 125, 126, 65_535, 65_536])
def test_encoded_frames_match_the_library(length: int) -> None:
    encoding = Encoding("", Opcode.BINARY, bytes, b"".join)
    payload = bytes(length)
    assert encoding.frame(payload) == Frame(Opcode.BINARY, payload).serialize(mask=False)
