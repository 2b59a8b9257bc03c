"""One connection from the library, with a bounded queue of callbacks."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Iterable, Iterator
from itertools import islice, tee
from typing import Final

import trio

from api.access.tls import receive_at_once, send_at_once
from api.ctp.front import frames
from api.ctp.front.frames import Frame, FrameParser, Greeting, Request
from api.ctp.interface.abi import RECORD_BYTES_MAX, Abi
from api.ctp.interface.layout import Row
from api.ctp.records.errors import Refusal
from qaexchange.tls_stream import RECEIVE_BYTES

log = logging.getLogger(__name__)

PAUSE_BYTES: Final = 1 << 18  # whatever can wait for the program does so above this many unsent bytes
UNSENT_BYTES_MAX: Final = {"Trader": 1 << 25, "Md": 1 << 21}  # one log entry can end thousands of orders


class Link:
    """All calls made between two `await`s leave in one frame, which the library delivers whole or not at all.

    `scope` covers the connection's tasks, and has a deadline until the login. `identity` holds the fields that are
    added to every record.
    """

    abi: Abi  # set by `accept`

    def __init__(self, stream: trio.SocketStream, scope: trio.CancelScope) -> None:
        self.scope = scope
        self.session_id = secrets.randbelow(2**31 - 1) + 1
        self.identity: Row = {}
        self._stream = stream
        self._parser = FrameParser()
        self._frames: Iterator[Frame] = iter(())
        self._unsent = bytearray()
        self._unsent_max = UNSENT_BYTES_MAX["Md"]
        self._is_sending = False
        self._writes_next = False  # the running task will send the calls that it is queueing
        self._wake = trio.Event()
        self._sent = trio.lowlevel.ParkingLot()

    # Requests

    async def greeting(self) -> Greeting:
        """Wait for the library's first frame. Raises Malformed."""
        frame = await self._next_frame()
        if frame is None:
            raise trio.BrokenResourceError
        return frames.greeting(frame)

    def accept(self, abi: Abi, side: str, *, strict: bool) -> None:
        self.abi, self._unsent_max = abi, UNSENT_BYTES_MAX[side]
        self.send(frames.hello(abi, self.session_id, strict=strict))
        self.send(frames.call(abi.callbacks["OnFrontConnected"][0]))

    async def next_request(self) -> Request | None:
        """Return the next request, or None once the program has disconnected. Raises Malformed."""
        frame = await self._next_frame()
        return None if frame is None else frames.request(self.abi, frame)

    def upcoming(self, count: int) -> list[Request]:
        """Return up to `count` requests that have arrived, without taking them. Raises Malformed."""
        self._frames, ahead = tee(self._frames)
        return [frames.request(self.abi, frame) for frame in islice(ahead, count)]

    async def _next_frame(self) -> Frame | None:
        while (frame := next(self._frames, None)) is None:
            await trio.lowlevel.wait_readable(self._stream.socket)  # trio's own read would first try in vain
            try:
                data = receive_at_once(self._stream, RECEIVE_BYTES)
            except BlockingIOError:
                continue
            if not data:
                return None
            self._frames = self._parser.feed(data)
        return frame

    # Callbacks

    def push(self, callback: str, row: Row, *more: bytes | int) -> None:
        slot, layout = self.abi.callbacks[callback]
        assert layout is not None, callback
        self.send(frames.call(slot, layout.pack(self.identity | row), *more))

    def info(self, refusal: Refusal | None = None) -> bytes:
        """Return the record that says how a request ended."""
        number, text = (refusal.number, refusal.text) if refusal else (0, "CTP:成功")
        return self.abi.info.pack({"ErrorID": number, "ErrorMsg": text})

    def reply(self, request: Request, row: Row) -> None:
        self.push(_response(request), row, self.info(), request.number, 1)

    async def reply_rows(self, request: Request, rows: Iterable[Row]) -> None:
        """Answer a query. An empty result is still one callback, with a null record and bIsLast set."""
        callback, previous = _response(request), None
        for row in rows:
            if previous is not None:
                self.push(callback, previous, 0, request.number, 0)
                await self.wait_for_room()
            previous = row
        self.answered(request.serial)  # first, so that the last callback may send the next query
        if previous is None:
            self.send(frames.call(self.abi.callbacks[callback][0], 0, 0, request.number, 1))
        else:
            self.push(callback, previous, 0, request.number, 1)

    def refuse(self, request: Request, refusal: Refusal) -> None:
        self.answered(request.serial)
        callback, info = _response(request), self.info(refusal)
        if callback not in self.abi.callbacks:
            self.send(frames.call(self.abi.callbacks["OnRspError"][0], info, request.number, 1))
            return
        slot, layout = self.abi.callbacks[callback]
        echo = layout.pack(request.row) if layout else bytes(RECORD_BYTES_MAX)  # few programs check for null here
        self.send(frames.call(slot, 0 if request.name.startswith("ReqQry") else echo, info, request.number, 1))

    def answered(self, serial: int) -> None:
        """Tell the library that it need not remember a request any longer."""
        self.send(frames.call(frames.ANSWERED, serial))

    # Sending

    def send(self, call: bytes) -> None:
        """Queue an encoded call. If the program has fallen too far behind, close the connection instead."""
        if len(self._unsent) < self._unsent_max:
            self._unsent += call
            if not self._writes_next:
                self._wake.set()
        elif not self.scope.cancel_called:
            log.warning("closed the connection of a CTP program that left %d bytes unread", len(self._unsent))
            self.scope.cancel()

    async def wait_for_room(self) -> None:
        while len(self._unsent) > PAUSE_BYTES:
            await self._sent.park()

    async def flush(self) -> None:
        while self._unsent or self._is_sending:
            await self._sent.park()

    async def keep_sending(self) -> None:
        while True:
            with trio.move_on_after(frames.HEARTBEAT_S) as silence:
                while not self._unsent:
                    self._wake = trio.Event()
                    await self._wake.wait()
            while self._is_sending:
                await self._sent.park()
            if self._unsent or silence.cancelled_caught:
                await self._write()

    async def send_now(self, queue_calls: Callable[[], None]) -> None:
        """Queue calls and send them from this task, which is sooner than `keep_sending` can, unless that is busy."""
        self._writes_next = not self._is_sending
        try:
            queue_calls()
        finally:
            self._writes_next = False
        await self._write()

    async def _write(self) -> None:
        if not self._is_sending:
            calls, self._unsent, self._is_sending = self._unsent, bytearray(), True
            frame = frames.frame_of(calls)
            if (sent := send_at_once(self._stream, frame)) < len(frame):
                await self._stream.send_all(memoryview(frame)[sent:])
            self._is_sending = False
            self._sent.unpark_all()


def _response(request: Request) -> str:
    return "OnRsp" + request.name.removeprefix("Req").replace("Subscribe", "Sub")
