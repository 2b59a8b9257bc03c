"""Encodes outgoing messages as WebSocket frames, once for all subscribers.

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from mypy_extensions import mypyc_attr
from websockets.frames import Opcode

from qaexchange.frame_reader import FIN


@mypyc_attr(allow_interpreted_subclasses=True)
class Encoding:
    """A wire format for messages. A client selects one through its subprotocol."""

    def __init__(
        self, name: str, opcode: Opcode, encode: Callable[[Any], bytes], join: Callable[[Sequence[bytes]], bytes]
    ) -> None:
        self.name = name
        self.opcode = opcode
        self.encode = encode
        self.join = join  # combines encoded messages into an array
        self._head = bytes((FIN | opcode,))
        self._short = [self._head + bytes((length,)) for length in range(126)]

    def frame(self, payload: bytes) -> bytes:
        """Wrap a message in a frame (RFC 6455, 5.2). Server frames are unmasked, so all clients can share one."""
        length = len(payload)
        if length < 126:
            return self._short[length] + payload
        if length < 65_536:
            return self._head + b"\x7e" + length.to_bytes(2, "big") + payload
        return self._head + b"\x7f" + length.to_bytes(8, "big") + payload


def payload_of(frame: bytes) -> bytes:
    """Return the payload of a frame made by `Encoding.frame`."""
    return frame[{126: 4, 127: 10}.get(frame[1], 2) :]


class Broadcast:
    """Messages that are sent to many clients. They are encoded only once per wire format."""

    __slots__ = ("_arrays", "_frames", "messages")

    def __init__(self, *messages: Any) -> None:
        self.messages = messages
        self._frames: dict[Encoding, bytes] = {}
        self._arrays: dict[Encoding, bytes] = {}

    def frames(self, encoding: Encoding) -> bytes:
        """Return the messages encoded as WebSocket frames, one per message, concatenated."""
        frames = self._frames.get(encoding)
        if frames is None:
            frames = b"".join([encoding.frame(encoding.encode(message)) for message in self.messages])
            self._frames[encoding] = frames
        return frames

    def array(self, encoding: Encoding) -> bytes:
        """Return one WebSocket frame that holds all the messages as an array. A single message is not wrapped in an
        array.
        """
        if len(self.messages) == 1:
            return self.frames(encoding)
        array = self._arrays.get(encoding)
        if array is None:
            array = self._arrays[encoding] = encoding.frame(encoding.encode(self.messages))
        return array


class Update[ValueT]:
    """A market or account update to be pushed. Each protocol converts it to its own messages once, however many clients
    receive it.
    """

    __slots__ = ("_broadcasts", "_fact")

    def __init__(self, fact: ValueT) -> None:
        self._fact = fact
        self._broadcasts: dict[Callable[[ValueT], Broadcast], Broadcast] = {}

    @property
    def fact(self) -> ValueT:
        return self._fact

    def to_broadcast(self, render: Callable[[ValueT], Broadcast]) -> Broadcast:
        broadcast = self._broadcasts.get(render)
        if broadcast is None:
            broadcast = self._broadcasts[render] = render(self._fact)
        return broadcast
