"""An independent `/ws` client for tests, built on `websockets` with plain JSON or MessagePack.

It validates every received message against `/asyncapi.json`, and allows no extra or missing field.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache
from typing import Any

import jsonschema_rs
import msgspec
import pytest
import trio
from websockets.exceptions import ConnectionClosed
from websockets.trio.client import ClientConnection, connect

from api.server.spec.openapi import socket_document
from api.transport.sockets.connection import BaseConnection
from api.ws.codec import JSON, MSGPACK, Codec
from api.ws.messages import DATA, AnySent
from tests.api.exchange import Node
from tests.api.openapi_check import closed

PUSHED = ("trade", "order_status", "account_update", "reset")


READ = {
    JSON: msgspec.json.Decoder(list[AnySent]).decode,
    MSGPACK: msgspec.msgpack.Decoder(list[AnySent]).decode,
}


def check(codec: Codec, frame: bytes) -> Any:
    """Decode a frame into plain values, and check each message against its class."""
    plain = msgspec.json.decode(frame) if codec is JSON else msgspec.to_builtins(msgspec.msgpack.decode(frame))
    read = READ[codec](frame if isinstance(plain, list) else codec.join([frame]))
    again = msgspec.json.decode(JSON.encode(read))
    assert again == (plain if isinstance(plain, list) else [plain])
    for message in read:
        if type(message) in DATA and message.data is not None:
            data = msgspec.json.decode(JSON.encode(message.data))
            assert any(_reader(kind).is_valid(data) for kind in DATA[type(message)]), data
    return plain


@cache
def _reader(kind: type) -> Any:
    schemas = closed(msgspec.json.decode(socket_document(None))["components"])
    return jsonschema_rs.validator_for(schemas["schemas"][kind.__name__] | {"components": schemas})


class Trader:
    """An authenticated socket. Messages other than replies are kept in `pushed`."""

    def __init__(self, connection: ClientConnection) -> None:
        self.connection = connection
        self.pushed: list[dict[str, Any]] = []
        self._others: list[dict[str, Any]] = []  # public messages received while waiting for a reply
        self.welcome: dict[str, Any] = {}
        self._number = 0
        self.codec = MSGPACK if connection.subprotocol == "qaexchange.msgpack" else JSON

    @classmethod
    @asynccontextmanager
    async def connect(cls, node: Node, user_id: str, *, packed: bool = False, **auth: Any) -> AsyncIterator[Trader]:
        subprotocols: Any = ["qaexchange.msgpack"] if packed else None
        # With a full queue the library stops reading, and the node disconnects a client that answers no pings.
        options = {"compression": None, "proxy": None, "subprotocols": subprotocols, "max_queue": None}
        async with connect(node.ws_url, **options) as connection:
            trader = cls(connection)
            await trader.send({"type": "auth", **({} if "token" in auth else {"token": node.token(user_id)}), **auth})
            trader.welcome = await trader.next("auth_response")
            assert trader.welcome["success"], trader.welcome
            yield trader

    async def send(self, message: Any) -> None:
        if self.codec is MSGPACK:
            await self.connection.send(msgspec.msgpack.encode(message))
        else:
            await self.connection.send(message if isinstance(message, str) else json.dumps(message))

    async def frame(self) -> Any:
        with trio.fail_after(100):
            return check(self.codec, await self.connection.recv(decode=False))

    async def next(self, *kinds: str) -> Any:
        """Return the next message of one of these types, keeping any private events before it."""
        while True:
            frame = await self.frame()
            messages = frame if isinstance(frame, list) else [frame]
            if messages and messages[0]["type"] in kinds:
                return frame
            self.pushed += [message for message in messages if message["type"] in PUSHED]
            self._others += [message for message in messages if message["type"] not in PUSHED]

    async def reply(self) -> Any:
        """Return the next reply, which is an array if the request was one."""
        return await self.next("order_response", "query_response", "subscribe_response", "error", "pong")

    async def ask(self, **message: Any) -> Any:
        """Send one request and return its reply."""
        self._number += 1
        await self.send({"id": self._number, **message})
        reply = await self.reply()
        assert reply["id"] == self._number
        return reply

    async def events(self, count: int) -> list[dict[str, Any]]:
        """Return the next `count` private events, starting with those already received."""
        while len(self.pushed) < count:
            frame = await self.frame()
            messages = frame if isinstance(frame, list) else [frame]
            self.pushed += [message for message in messages if message["type"] in PUSHED]
        events, self.pushed = self.pushed[:count], self.pushed[count:]
        return events

    async def hear(self, kind: str) -> dict[str, Any]:
        """Return the next public message of one type, which may already have been received."""
        for position, message in enumerate(self._others):
            if message["type"] == kind:
                return self._others.pop(position)
        heard: dict[str, Any] = await self.next(kind)
        return heard

    def taken(self, kind: str) -> list[dict[str, Any]]:
        """Remove and return the public messages of one type received so far."""
        found = self.others(kind)
        self._others = [message for message in self._others if message["type"] != kind]
        return found

    def others(self, kind: str) -> list[dict[str, Any]]:
        """Return the public messages of one type received before the last reply."""
        return [message for message in self._others if message["type"] == kind]

    async def closed(self) -> int:
        """Wait for the node to close the socket, and return the close code."""
        try:
            while True:
                await self.frame()
        except ConnectionClosed as end:
            assert end.rcvd is not None
            return end.rcvd.code


def keep_pressing(patch: pytest.MonkeyPatch) -> None:
    """Make the node treat every socket as one that keeps sending after an overload error."""
    patch.setattr(BaseConnection, "pressing", property(lambda _: True, lambda *_: None), raising=False)
