"""Quart's request and websocket, with limits on what they buffer. Quart's own queues take any amount."""

from __future__ import annotations

from typing import Final

import trio
from quart_trio.wrappers import TrioRequest, TrioWebsocket
from quart_trio.wrappers.request import TrioBody
from quart_trio.wrappers.websocket import TrioBuffer
from werkzeug.exceptions import RequestEntityTooLarge

QUEUED_MESSAGES_MAX: Final = 10


class LimitedBody(TrioBody):
    """A request body that fails as soon as it is too large. Quart would first wait for the end of a chunked one."""

    def __init__(self, expected_content_length: int | None, max_content_length: int | None) -> None:
        super().__init__(expected_content_length, max_content_length)
        self._received = bytearray()  # a queue of tiny chunks would take many times their size

    async def put(self, data: bytes) -> None:
        if self._must_raise is not None:
            return
        self._received += data
        if self._max_content_length is not None and len(self._received) > self._max_content_length:
            self._must_raise = RequestEntityTooLarge()
            self.set_complete()

    def set_complete(self) -> None:
        if not self._complete.is_set():
            self._queue.put_nowait(bytes(self._received))
            self._received.clear()
        super().set_complete()


class LimitedRequest(TrioRequest):
    body_class = LimitedBody


class LimitedBuffer(TrioBuffer):
    """The received messages of a websocket. After a disconnect, `get` returns the rest and then raises EndOfChannel."""

    def __init__(self) -> None:
        self._sender, self._receiver = trio.open_memory_channel[bytes | str](QUEUED_MESSAGES_MAX)

    async def put(self, data: bytes | str) -> None:
        await self._sender.send(data)

    async def get(self) -> bytes | str:
        return await self._receiver.receive()

    def disconnect(self) -> None:
        self._sender.close()


class LimitedWebsocket(TrioWebsocket):
    buffer_class = LimitedBuffer
