"""The frames between the library and the front. All integers have 32 bits, in little-endian order.

* A request is its length, its method's slot, the program's request id, a serial number, the session id, and its record.
  The first request is a greeting.
* A frame to the library is its length and any number of calls; an empty one is a heartbeat. A call is a slot and four
  pairs of size and value, followed by the bytes of the arguments that have a size.

The slots from `REFUSED` up are not methods, but messages for the library itself.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from api.ctp.interface.abi import RECORD_BYTES_MAX, SIDES, SLOTS, Abi
from api.ctp.interface.layout import ENCODING, Row

HELLO, LOGGED_IN, CURSOR, ANSWERED, REFUSED = 0xFFFF, 0xFFFE, 0xFFFD, 0xFFFC, 0xFFFB
RESTART, RESUME, QUICK, RECONNECT = range(4)  # where the private flow starts; the last is not one of CTP's
PROTOCOL: Final = "qaexchange-ctp 1"
UNANSWERED_MAX: Final = 4096  # the library sends no further order while so many have no answer
HEARTBEAT_S: Final = 1.0
SILENCE_S: Final = 5  # the library then reconnects; before 0.14.0, it ignores this and waits for 10 s
_NAMES, _THROTTLED, _KEPT = 0x2000, 0x4000, 0x8000  # added to the size of a slot's record
_HEAD: Final = struct.Struct("<5i")
_CALL: Final = struct.Struct("<9i")
_LENGTH: Final = struct.Struct("<i")


class Malformed(Exception):
    """The bytes do not come from our library."""


class Frame(NamedTuple):
    slot: int
    number: int
    serial: int
    session: int
    data: bytes


class Greeting(NamedTuple):
    side: str
    version: str
    secret: str
    cursor: str
    mode: int


class Request(NamedTuple):
    """A call by the program. A subscription has one for each contract, and its `number` is 1 on the last."""

    name: str
    row: Row
    number: int  # nRequestID
    serial: int
    session: int


class FrameParser:
    """Splits a byte stream into requests. It holds less than one frame between calls."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes | bytearray) -> Iterator[Frame]:
        """Yield the frames that `data` completes. Raises Malformed as soon as a length is impossible."""
        buffer = self._buffer
        buffer += data
        while len(buffer) >= _LENGTH.size:
            end = _LENGTH.size + _LENGTH.unpack_from(buffer)[0]
            if not _HEAD.size <= end <= _HEAD.size + RECORD_BYTES_MAX:
                raise Malformed(f"a frame has {end} bytes; {_HEAD.size} to {_HEAD.size + RECORD_BYTES_MAX} are allowed")
            if len(buffer) < end:
                return
            _, slot, number, serial, session = _HEAD.unpack_from(buffer)
            frame = Frame(slot, number, serial, session, bytes(buffer[_HEAD.size : end]))
            del buffer[:end]
            yield frame


def greeting(frame: Frame) -> Greeting:
    """Read a connection's first frame. Raises Malformed."""
    lines = frame.data.decode("ascii", "replace").split("\n", 4)
    if frame.slot != HELLO or len(lines) != 5 or lines[0] != PROTOCOL or lines[1] not in SIDES:
        raise Malformed("the first frame is not a greeting")
    return Greeting(lines[1], lines[2].removeprefix("v").partition("_")[0][:16], lines[3], lines[4], frame.number)


def greeting_frame(side: str, version: str) -> bytes:
    """Return a first frame like the library's, for a probe."""
    data = f"{PROTOCOL}\n{side}\n{version}\n\n".encode("ascii")
    return _HEAD.pack(_HEAD.size - _LENGTH.size + len(data), HELLO, QUICK, 0, 0) + data


def refusal_in(answer: bytes) -> str | None:
    """Read a front's answer to a greeting. Return its reason for a refusal, "" if it accepts, and None if the answer is
    incomplete. Raises Malformed.
    """
    heartbeat = frame_of(b"")
    while answer.startswith(heartbeat):
        answer = answer.removeprefix(heartbeat)
    start = _LENGTH.size + _CALL.size
    if len(answer) < start:
        return None
    slot, size, *_ = _CALL.unpack_from(answer, _LENGTH.size)
    if slot == HELLO:
        return ""
    if slot != REFUSED or size <= 0:
        raise Malformed("the first frame does not answer a greeting")
    if len(answer) < start + size:
        return None
    return answer[start : start + size].decode("utf-8", "replace")


def request(abi: Abi, frame: Frame) -> Request:
    """Read any later frame. Raises Malformed."""
    if not 0 <= frame.slot < len(abi.requests) or frame.serial <= 0 or frame.session <= 0:
        raise Malformed(f"slot {frame.slot}, serial number {frame.serial} or session {frame.session} is impossible")
    name, layout = abi.requests[frame.slot]
    if _takes_names(name):
        row = {"InstrumentID": frame.data.decode(ENCODING, "replace")}
    elif len(frame.data) != (size := layout.size if layout else 0):
        raise Malformed(f"{name} has {len(frame.data)} bytes, not {size}")
    else:
        row = layout.unpack(frame.data) if layout else {}
    return Request(name, row, frame.number, frame.serial, frame.session)


def hello(abi: Abi, session: int, *, strict: bool) -> bytes:
    """Return the call that tells the library how to send each method's argument, where an order has its name, and how
    long this front may be silent.
    """
    order = dict(abi.requests).get("ReqOrderInsert")
    kinds = [
        (layout.size if layout else 0)
        | _NAMES * _takes_names(name)
        | _KEPT * (name == "ReqOrderInsert")
        | _THROTTLED * (strict and name.startswith("ReqQry"))
        for name, layout in abi.requests
    ]
    slots = struct.pack(f"<{SLOTS}H", *kinds, *[0] * (SLOTS - len(kinds)))
    return call(HELLO, slots, session, order.offset("OrderRef") if order else 0, SILENCE_S)


def call(slot: int, *arguments: bytes | int) -> bytes:
    """Encode one call. Bytes become a pointer to a copy of them."""
    head, data = [slot, 0, 0, 0, 0, 0, 0, 0, 0], b""
    for place, argument in enumerate(arguments):
        if isinstance(argument, bytes):
            head[2 * place + 1] = len(argument)
            data += argument
        else:
            head[2 * place + 2] = argument
    return _CALL.pack(*head) + data


def frame_of(calls: bytes | bytearray) -> bytes:
    return _LENGTH.pack(len(calls)) + calls


def _takes_names(method: str) -> bool:
    return method.startswith(("Subscribe", "UnSubscribe"))
