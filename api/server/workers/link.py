"""One end of the socket pair between a node and an API worker.

All messages queued in one event loop iteration are encoded and written together, and senders never block. For
backpressure, tasks call `clear` before they read from a client, so neither side buffers much more than
`QUEUE_BYTES_MAX`.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Callable
from typing import Any, Final

import trio

from api.server.workers.protocol import Message, encode

RECEIVE_BYTES: Final = 65_536  # each read allocates this much, and above 128 KiB that needs fresh pages
QUEUE_BYTES_MAX: Final = 1_048_576  # above this, clients are not read
UNSENT_BYTES_MAX: Final = 256 * 1_048_576  # above this, the other side counts as hung
HEAD_BYTES: Final = 4


class LinkClosed(Exception):
    """Raised when the connection between a node and its API worker has ended, because the other process has exited or
    stopped reading.
    """


class Link[T]:
    """A channel between a node and an API worker that sends messages in batches. `run` writes them, and the owner calls
    `receive` when the socket is readable.
    """

    def __init__(self, end: socket.socket, read: Callable[[memoryview], list[T]]) -> None:
        end.setblocking(False)
        self.end = end
        self._read = read
        self._queued: list[Message] = []
        self._unsent = bytearray()
        self._received = bytearray()
        self._wake = trio.Event()
        self._clear = trio.Event()
        self._clear.set()

    # Sending

    def enqueue(self, message: Message) -> None:
        """Queue a message for the other process (the node or its API worker). All messages queued in one event loop
        iteration are sent together.
        """
        if not self._queued:
            self._wake.set()
        self._queued.append(message)

    async def run(self) -> None:
        """Send the queued messages between a node and its API worker, until cancelled. Raises LinkClosed."""
        while True:
            await self._wake.wait()
            self._wake = trio.Event()
            while not self.send():
                if len(self._unsent) > QUEUE_BYTES_MAX and self._clear.is_set():
                    self._clear = trio.Event()
                await trio.lowlevel.wait_writable(self.end)
            self._clear.set()

    @property
    def is_clear(self) -> bool:
        return self._clear.is_set()

    async def clear(self) -> None:
        """Wait until the queued messages have been sent. If there is no backlog, return without yielding."""
        if not self._clear.is_set():
            await self._clear.wait()

    def send(self) -> bool:
        """Write as much queued data to the socket as possible without blocking. Return True if all of it was written.
        Raises LinkClosed.
        """
        if self._queued:
            batch, self._queued = self._queued, []
            data = encode(batch)
            self._unsent += len(data).to_bytes(HEAD_BYTES, "big")
            self._unsent += data
        unsent = self._unsent
        try:
            while unsent:
                del unsent[: self.end.send(unsent)]
        except BlockingIOError:
            if len(unsent) > UNSENT_BYTES_MAX:
                raise LinkClosed(
                    f"the link between the node and its API worker is stuck: the receiving process has stopped "
                    f"reading, and {len(unsent)} bytes are waiting to be sent"
                ) from None
            return False
        except OSError as error:
            raise LinkClosed(str(error)) from error
        return True

    # Receiving

    def receive(self, reads: int = 1) -> list[T]:
        """Read from the socket without blocking, at most `reads` times, and return the messages that have fully
        arrived. Raises LinkClosed.
        """
        buffer = self._received
        for _ in range(reads):
            try:
                data = self.end.recv(RECEIVE_BYTES)
            except BlockingIOError:
                break
            except OSError as error:
                raise LinkClosed(str(error)) from error
            if not data:
                raise LinkClosed("the other process closed the link between the node and its API worker")
            buffer += data
            if len(data) < RECEIVE_BYTES:
                break
        messages: list[T] = []
        position = 0
        while len(buffer) - position >= HEAD_BYTES:
            start = position + HEAD_BYTES
            end = start + int.from_bytes(buffer[position:start], "big")
            if end > len(buffer):
                break
            # copied, because Raw fields keep referring to it
            messages += self._read(memoryview(bytes(buffer[start:end])))
            position = end
        if position:
            del buffer[:position]
        return messages

    def exchange(self) -> list[Any]:
        """Send the queued messages and wait for at least one incoming message, blocking the event loop. Raises
        LinkClosed.
        """
        while True:
            sent = self.send()
            poll = select.poll()
            poll.register(self.end, select.POLLIN if sent else select.POLLIN | select.POLLOUT)
            if any(events & ~select.POLLOUT for _, events in poll.poll()):
                messages = self.receive()
                if messages:
                    return messages
