"""Splits WebSocket input into messages. Used by the node and by the standalone Python client.

Nearly every frame is one complete message. This module extracts those much faster than `websockets` does. It passes all
other frames (control frames, fragments, malformed ones) to the library, which reports any errors.

This module is compiled in a node (`node.host.native`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from websockets.frames import Frame, Opcode, apply_mask  # type: ignore[attr-defined]
from websockets.protocol import OPEN, Protocol

FIN: Final = 0x80  # in the first byte: the frame ends a message
MASKED: Final = 0x80  # in the second byte
MASK_BYTES: Final = 4
_LONG: Final = 126  # a 2-byte length follows; 127 means an 8-byte length


class FrameReader:
    """The WebSocket frame parser of one connection.

    After each socket read, call `whole` to get the complete single-frame messages, and then `receive` to get the rest.
    """

    def __init__(self, protocol: Protocol, opcode: Opcode, message_bytes_max: int, *, masked: bool) -> None:
        """Create a reader for messages of type `opcode` (text or binary). `masked` is true if a client sends them."""
        self._protocol = protocol
        self._whole: int = FIN | opcode
        self._message_bytes_max = message_bytes_max
        self._masked, self._mask_bytes = (MASKED, MASK_BYTES) if masked else (0, 0)
        self._head_bytes = 2 + self._mask_bytes  # of a frame with a short length
        self._buffer = bytearray()
        self._fragments = False  # a fragmented message is in progress

    @property
    def between_messages(self) -> bool:
        """True if no WebSocket message is partly received."""
        return not (self._buffer or self._fragments)

    def whole(self, data: bytes) -> list[bytes]:
        """Return the complete single-frame WebSocket messages at the start of `data`. Buffer the rest for `receive`."""
        kept = self._buffer
        if kept or self._fragments:
            if self._fragments or len(kept) > len(data):  # inside a long message: do not copy the buffer on every read
                kept.extend(data)
                return []
            data = bytes(kept) + data
            kept.clear()
        messages: list[bytes] = []
        position, end, masked = 0, len(data), self._masked
        while end - position >= 4:
            length = data[position + 1] ^ masked
            if data[position] != self._whole or length > _LONG:
                break
            start = position + self._head_bytes
            if length == _LONG:
                length, start = data[position + 2] << 8 | data[position + 3], start + 2
            stop = start + length
            if stop > end or length > self._message_bytes_max:
                break
            message = data[start:stop]
            messages.append(apply_mask(message, data[start - MASK_BYTES : start]) if masked else message)
            position = stop
        if position < end:
            kept.extend(data[position:])
        return messages

    def receive(self) -> Iterator[bytes | Frame]:
        """Yield the buffered WebSocket messages, and the other frames as parsed by the `websockets` library.

        Input after a close frame is ignored.
        """
        buffer = self._buffer
        position, end = 0, len(buffer)
        while end - position >= 2:
            length, start = buffer[position + 1] ^ self._masked, position + 2
            valid = length <= _LONG + 1
            if valid and length >= _LONG:
                start += 2 if length == _LONG else 8
                if start > end:
                    break
                length = int.from_bytes(buffer[position + 2 : start], "big")
            start += self._mask_bytes
            valid = valid and length <= self._message_bytes_max
            stop = start + length if valid else end  # the library can reject a bad frame without its full payload
            if stop > end:
                break
            if valid and buffer[position] == self._whole and not self._fragments:
                message = bytes(buffer[start:stop])
                yield apply_mask(message, buffer[start - MASK_BYTES : start]) if self._masked else message
            else:
                self._protocol.receive_data(bytes(buffer[position:stop]))
                for frame in self._protocol.events_received():
                    assert isinstance(frame, Frame)
                    if frame.opcode < Opcode.CLOSE:
                        self._fragments = not frame.fin
                    yield frame
                if self._protocol.state is not OPEN:
                    stop = end  # ignore input after a close frame
            position = stop
        del buffer[:position]
