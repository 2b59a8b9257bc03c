"""Thousands of `/ws` sockets that follow their users' private events, and resume them on the next leader.

It runs in a process of its own, so that it does not delay the other clients of a scenario. The first input line is a
`Job`. After each further line it waits until every socket has every event, and prints a line that is empty or says what
went wrong.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
import trio
from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.uri import parse_uri

from node.host import open_files

PATIENCE_S: Final = 90.0  # since the number of connected sockets last reached a new high
RETRY_S: Final = 0.2
FOLLOWERS: Final = 10  # one socket in this many also follows the order book


class Job(msgspec.Struct):
    urls: list[str]
    tokens: list[str]
    sockets_per_user: int
    instrument_id: str


class Socket:
    def __init__(self, job: Job, token: str, *, follows: bool = False) -> None:
        self._job = job
        self._follows = follows
        self._url = job.urls[0]
        self.token = token
        self.seq: int | None = None  # of the last event
        self.is_connected = False
        self.problem = ""

    async def run(self) -> None:
        urls = self._job.urls
        while True:
            url = urlsplit(self._url)
            self._url = urls[(urls.index(self._url) + 1) % len(urls)]
            with suppress(OSError, trio.BrokenResourceError), trio.socket.socket() as sock:
                await sock.connect((url.hostname, url.port))
                await self._converse(trio.SocketStream(sock), ClientProtocol(parse_uri(f"ws://{url.netloc}/ws")))
            self.is_connected = False
            await trio.sleep(RETRY_S)

    async def _converse(self, stream: trio.SocketStream, protocol: ClientProtocol) -> None:
        protocol.send_request(protocol.connect())
        while True:
            if output := b"".join(protocol.data_to_send()):
                await stream.send_all(output)
            if not (data := await stream.receive_some()):
                return
            protocol.receive_data(data)
            for event in protocol.events_received():
                if isinstance(event, Frame):
                    if event.opcode is Opcode.TEXT:
                        self.take(msgspec.json.decode(event.data))
                elif not (protocol.handshake_exc or protocol.close_rcvd):
                    self._greet(protocol)

    def _greet(self, protocol: ClientProtocol) -> None:
        protocol.send_text(msgspec.json.encode({"type": "auth", "token": self.token, "resume_from": self.seq}))
        if self._follows:
            request = {"type": "subscribe", "channels": ["orderbook"], "instruments": [self._job.instrument_id]}
            protocol.send_text(msgspec.json.encode(request))

    def take(self, message: dict[str, Any]) -> None:
        kind = message["type"]
        if kind == "leader_change" and message["leader"]:
            self._url = message["leader"]["url"]
        elif kind == "auth_response" and message["success"]:
            self.is_connected = True
            self.seq = message["event_seq"] if self.seq is None else self.seq
        elif kind in ("trade", "order_status", "account_update", "reset"):
            if message.get("prev_seq") != self.seq:
                self.problem = f"a socket got {kind} {message['event_seq']} after event {self.seq}"
            self.seq = message["event_seq"]


async def check(job: Job, sockets: list[Socket]) -> str:
    """Wait until every socket has the newest event, whose number a new socket is told. Return the problem, if any."""
    fresh, behind = {token: Socket(job, token) for token in job.tokens}, len(sockets)
    most = 0
    with trio.move_on_after(PATIENCE_S) as patience:
        async with trio.open_nursery() as nursery:
            for one in fresh.values():
                nursery.start_soon(one.run)
            while behind:
                await trio.sleep(RETRY_S)
                if (connected := sum(one.is_connected for one in sockets)) > most:
                    most, patience.relative_deadline = connected, PATIENCE_S
                behind = sum(not one.is_connected or one.seq != fresh[one.token].seq for one in sockets)
            nursery.cancel_scope.cancel()
    late = f"{behind} of {len(sockets)} sockets lack a connection or events after {PATIENCE_S:g} s" if behind else ""
    return next((one.problem for one in sockets if one.problem), late)


async def main(job: Job) -> None:
    numbers = range(job.sockets_per_user)
    sockets = [Socket(job, token, follows=not number % FOLLOWERS) for token in job.tokens for number in numbers]
    open_files.raise_to(2 * len(sockets))
    async with trio.open_nursery() as nursery:
        for one in sockets:
            nursery.start_soon(one.run)
        while await trio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True):
            os.write(sys.stdout.fileno(), f"{await check(job, sockets)}\n".encode())
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(main, msgspec.json.decode(sys.stdin.readline(), type=Job))
