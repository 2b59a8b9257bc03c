"""A FIX 4.4 client (initiator) that recovers from disconnects as standard FIX engines do. It shares no code with the
exchange's acceptor.

It keeps its sequence numbers across connections, tries each address in turn, asks for what it missed, and resends
what the exchange asks for. It does not look at the contents of messages to detect duplicates.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

import trio

Field = tuple[int, object]
Received = dict[int, str]  # tag → value (the last one if a tag repeats); key 0 holds the whole body

HEARTBEAT_S: Final = 1
SILENCE_S: Final = 3.0
RETRY_S: Final = 0.05
ADMINISTRATIVE: Final = frozenset("01245A")
_GREETING: Final = (("A", 1), ("2", 2))  # the exchange may send these before it has logged a new session
_HEAD: Final = re.compile(rb"8=FIX\.4\.4\x019=([0-9]+)\x01")


class ProtocolError(Exception):
    """The exchange violated the FIX session protocol."""


def now() -> str:
    return datetime.now(UTC).strftime("%Y%m%d-%H:%M:%S.%f")[:-3]


def encode(fields: Iterable[Field]) -> bytes:
    """Encode a FIX message with these fields, adding its body length and checksum."""
    body = "".join(f"{tag}={value}\x01" for tag, value in fields).encode()
    data = b"8=FIX.4.4\x019=%d\x01%b" % (len(body), body)
    return b"%b10=%03d\x01" % (data, sum(data) % 256)


def take_messages(buffer: bytearray) -> list[Received]:
    """Remove the complete messages from the start of `buffer` and return them. Raises ProtocolError."""
    messages = []
    while (head := _HEAD.match(buffer)) is not None and len(buffer) >= (end := head.end() + int(head[1])) + 7:
        if buffer[end : end + 7] != b"10=%03d\x01" % (sum(buffer[:end]) % 256):
            raise ProtocolError(f"wrong length or checksum in {bytes(buffer[: end + 7])!r}")
        body = buffer[head.end() : end].decode()
        pairs = (field.partition("=") for field in body.split("\x01")[:-1])
        messages.append({0: body} | {int(tag): value for tag, _, value in pairs})
        del buffer[: end + 7]
    return messages


class Initiator:
    """The client side of one FIX session. Start `run` in a task. The `deliver` callback receives each application
    message once, in order.
    """

    def __init__(
        self,
        addresses: Sequence[tuple[str, int]],
        client_id: str,
        password: str,
        deliver: Callable[[Received], None],
        *,
        exchange_id: str = "QAEXCHANGE",
        trust: ssl.SSLContext | None = None,
    ) -> None:
        self.addresses = list(addresses)
        self.password = password
        self.logged_on = False
        self._ids: tuple[Field, ...] = ((49, client_id), (56, exchange_id))
        self._deliver = deliver
        self._trust = trust
        self._next_in = self._next_out = 1
        self._has_session = False  # the exchange has sent more than `_GREETING`
        self._sent: dict[int, tuple[str, str, Sequence[Field]]] = {}  # application messages: type, time and body
        self._early: dict[int, Received] = {}  # received after a gap
        self._output = bytearray()
        self._writable = trio.Event()
        self._connection = trio.CancelScope()

    def send(self, kind: str, *body: Field) -> None:
        """Send a FIX message. While disconnected, only assign its sequence number; it is sent when the exchange
        requests a resend.
        """
        number, time = self._next_out, now()
        self._next_out += 1
        if kind not in ADMINISTRATIVE:
            self._sent[number] = kind, time, body
        if self.logged_on or kind == "A":
            self._write((35, kind), *self._ids, (34, number), (52, time), *body)

    def disconnect(self) -> None:
        """Drop the FIX connection without sending a Logout. The session's `run` task then reconnects."""
        self.logged_on = False
        self._connection.cancel()

    def _write(self, *fields: Field) -> None:
        self._output += encode(fields)
        self._writable.set()

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the FIX session connected until cancelled. Raises ProtocolError."""
        task_status.started()
        while True:
            for host, port in tuple(self.addresses):
                with trio.move_on_after(SILENCE_S) as self._connection:
                    try:
                        await self._converse(host, port)
                    except* OSError, trio.BrokenResourceError:
                        pass
                self.logged_on = False
                await trio.sleep(RETRY_S)

    async def _converse(self, host: str, port: int) -> None:
        stream: trio.abc.Stream = await trio.open_tcp_stream(host, port)
        if self._trust is not None:
            stream = trio.SSLStream(stream, self._trust, server_hostname=host, https_compatible=True)
        self._output.clear()
        self._early.clear()
        self.send("A", (98, 0), (108, HEARTBEAT_S), (554, self.password))
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_writing, stream)
                buffer = bytearray()
                async for data in stream:
                    self._connection.deadline = trio.current_time() + SILENCE_S
                    buffer += data
                    for message in take_messages(buffer):
                        self._receive(message)
                nursery.cancel_scope.cancel()
        finally:
            await trio.aclose_forcefully(stream)

    async def _keep_writing(self, stream: trio.abc.Stream) -> None:
        while True:
            self._writable = trio.Event()
            data, self._output = bytes(self._output), bytearray()
            await stream.send_all(data)
            with trio.move_on_after(HEARTBEAT_S) as idle:
                await self._writable.wait()
            if idle.cancelled_caught and self.logged_on:
                self.send("0")

    def _receive(self, message: Received) -> None:
        kind, number = message[35], int(message[34])
        if kind == "5" and not self.logged_on:  # a refused Logon is not part of the sequence
            return
        if kind == "A" and number == 1 < self._next_in and not self._has_session:
            # The leader answered our first Logon and failed before it had logged it. Log out, as docs/fix.md says.
            text = f"MsgSeqNum too low, expecting {self._next_in} but received 1"
            self._write((35, "5"), *self._ids, (34, self._next_out), (52, now()), (58, text))
            self._next_out += 1
            return
        if (kind, number) not in _GREETING:
            self._has_session = True
        elif kind == "2" and not self.logged_on:
            return
        if number < self._next_in:
            if message.get(43) != "Y":
                raise ProtocolError(f"sequence number {number} was used twice: {message[0]!r}")
            return
        if kind == "A":
            self.logged_on = True
        elif kind == "2":
            self._resend(int(message[7]))
        if number > self._next_in and not self._early:
            self.send("2", (7, self._next_in), (16, 0))
        self._early[number] = message
        while (following := self._early.pop(self._next_in, None)) is not None:
            self._next_in += 1
            if following[35] == "4":
                self._next_in = int(following[36])
                self._early = {later: one for later, one in self._early.items() if later >= self._next_in}
            elif following[35] == "1":
                self.send("0", (112, following[112]))
            elif following[35] not in ADMINISTRATIVE:
                self._deliver(following)

    def _resend(self, number: int) -> None:
        for stored in (*(one for one in self._sent if one >= number), self._next_out):
            if stored > number:
                self._write((35, 4), *self._ids, (34, number), (43, "Y"), (52, now()), (123, "Y"), (36, stored))
            if stored in self._sent:
                kind, time, body = self._sent[stored]
                self._write((35, kind), *self._ids, (34, stored), (43, "Y"), (52, now()), (122, time), *body)
            number = stored + 1
