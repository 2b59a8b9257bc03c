"""The leader's CPU under idle sockets that ping as often as it asks them to.

They are bare connections, because one process cannot run the timers of ten thousand `TradingSocket`s on time.
"""

from __future__ import annotations

import resource
import selectors
import socket
import time
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

import msgspec
import trio
from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.uri import parse_uri

from benchmarks.environment import tree_cpu_seconds
from benchmarks.headline.builds import Build
from benchmarks.headline.rounds import running
from benchmarks.outages.clients import PASSWORD
from qaexchange import TrioClient
from qaexchange.websocket import wire
from qaexchange.websocket.deadline_timer import WATCH_S

SOCKETS_PER_USER: Final = 250
LOGIN_S: Final = 180.0
SECONDS: Final = 20.0  # four heartbeats


@dataclass(slots=True)
class _Idler:
    connection: socket.socket
    protocol: ClientProtocol
    interval_s: float | None = None  # None until it is logged in
    ping_at: float = inf

    def flush(self) -> None:
        for data in self.protocol.data_to_send():
            self.connection.sendall(data)

    def read(self) -> None:
        data = self.connection.recv(4_096)
        self.protocol.receive_data(data)
        if not data or self.protocol.close_rcvd:
            raise RuntimeError(f"the node closed an idle socket: {self.protocol.close_rcvd}")
        for event in self.protocol.events_received():
            if isinstance(event, Frame) and event.opcode is Opcode.TEXT:
                self.interval_s = msgspec.json.decode(event.data, type=wire.AuthResponse).idle_ping_ms / 1000
        self.flush()
        self.ping_at = time.monotonic() + (self.interval_s or inf)


class _IdleSockets:
    def __init__(self, selector: selectors.BaseSelector) -> None:
        self.idlers: list[_Idler] = []
        self._selector = selector

    def add(self, port: int, token: str, count: int) -> None:
        for _ in range(count):
            protocol = ClientProtocol(parse_uri(f"ws://127.0.0.1:{port}/ws"))
            request = protocol.connect()
            request.headers["Authorization"] = f"Bearer {token}"
            protocol.send_request(request)
            idler = _Idler(socket.create_connection(("127.0.0.1", port)), protocol)
            idler.flush()
            self.idlers.append(idler)
            self._selector.register(idler.connection, selectors.EVENT_READ, idler)
        deadline = time.monotonic() + LOGIN_S
        while any(idler.interval_s is None for idler in self.idlers[-count:]):
            if time.monotonic() > deadline:
                raise RuntimeError(f"{count} sockets did not log in within {LOGIN_S:g} s")
            self.run(WATCH_S)

    def run(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (now := time.monotonic()) < end:
            while time.monotonic() < now + WATCH_S:
                for key, _ in self._selector.select(WATCH_S):
                    key.data.read()
            for idler in self.idlers:
                if idler.ping_at <= now + WATCH_S:
                    idler.ping_at = inf
                    idler.protocol.send_ping(b"")
                    idler.flush()


def _measure(pid: int, port: int, tokens: Sequence[str], sockets: int) -> float:
    with selectors.DefaultSelector() as selector:
        idle = _IdleSockets(selector)
        try:
            for token in tokens:
                idle.add(port, token, min(SOCKETS_PER_USER, sockets - len(idle.idlers)))
            idle.run(SECONDS / 2)
            before = tree_cpu_seconds(pid)
            began = time.monotonic()
            idle.run(SECONDS)
            return (tree_cpu_seconds(pid) - before) / (time.monotonic() - began)
        finally:
            for idler in idle.idlers:
                idler.connection.close()


async def leader_cores(build: Build, sockets: int) -> float:
    """Return the cores that a single node uses. It has no Raft heartbeats that would dilute the sockets' cost."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    api = {"connections_max": sockets + 100, "address_connections_max": 0, "user_sockets_max": SOCKETS_PER_USER}
    async with running(build, 1, api=api) as cluster:
        (node,) = cluster.config.nodes
        tokens = []
        async with TrioClient([node.api_url], timeout_s=60) as client:
            for first in range(0, sockets, SOCKETS_PER_USER):
                await client.register(f"user{first}", PASSWORD)
                tokens.append((await client.login(f"user{first}", PASSWORD)).token)
        return await trio.to_thread.run_sync(_measure, cluster.pid(node.name), node.api.port, tokens, sockets)
