"""A FIX client that does only what a test tells it to, and checks the exchange's sequence numbers."""

from __future__ import annotations

from collections import deque
from typing import Any, Self

import trio
from msgspec.structs import astuple

from api.fix.sender import AUTOMATIC_AFTER
from api.socket_backend.fix.streams import FixStreams, Stream
from chaos.workload.fix_initiator import Field, Received, encode, now, take_messages
from node.exchange.commands import PlaceOrder
from tests.api.exchange import COPPER, Node

LIMIT_ORDER = {55: COPPER, 54: 1, 38: 1, 40: 2, 44: 70_000}


class Peer:
    """One session of one user. It keeps its sequence numbers across connections."""

    def __init__(
        self, node: Node, user_id: str, account_id: str, name: str = "desk", target: str = "QAEXCHANGE"
    ) -> None:
        self.node, self.user_id, self.account_id, self.name, self.target = node, user_id, account_id, name, target
        self.next_out = self.next_in = 1
        self.stream: Any = None
        self._buffer = bytearray()
        self._messages: deque[Received] = deque()

    @classmethod
    async def trader(cls, node: Node, name: str = "alice", *logon: Field) -> Self:
        """Create a user with one account, and log on."""
        peer = cls(node, *await node.add_trader(name))
        await peer.log_on(*logon)
        return peer

    async def connect(self) -> None:
        if self.stream is not None:
            await self.stream.aclose()
        self.stream = await trio.open_tcp_stream("127.0.0.1", self.node.fix_port)
        self._buffer.clear()
        self._messages.clear()

    async def ask_logon(self, *fields: Field) -> Received | None:
        """Connect, send a Logon and return the reply without checking its number."""
        await self.connect()
        await self.send("A", *({98: 0, 108: 300, 554: self.node.token(self.user_id)} | dict(fields)).items())
        return await self.read()

    async def log_on(self, *fields: Field) -> None:
        reply = await self.ask_logon(*fields)
        assert reply is not None
        assert (reply[35], int(reply[34])) == ("A", self.next_in), reply
        self.next_in += 1

    async def drop(self) -> None:
        """Disconnect without a Logout, and wait until the exchange has logged that."""
        await self.stream.aclose()
        stream = stream_of(self)
        while stream.is_open:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.002)

    def message(self, kind: str, *body: Field, header: dict[int, object] | None = None) -> bytes:
        """Encode a message. It takes the next sequence number, unless `header` has one."""
        fields = {35: kind, 49: self.name, 56: self.target, 34: self.next_out, 52: now()} | (header or {})
        self.next_out += 34 not in (header or {})
        return encode((*((tag, value) for tag, value in fields.items() if value is not None), *body))

    async def send(self, kind: str, *body: Field, header: dict[int, object] | None = None) -> None:
        await self.stream.send_all(self.message(kind, *body, header=header))

    def order_fields(self, client_order_id: str, *changes: Field) -> list[Field]:
        """Return the fields of an order to buy one lot of copper at 70,000. A change to None removes a field."""
        fields = {11: client_order_id, 60: now(), **LIMIT_ORDER, **dict(changes)}
        return [(tag, value) for tag, value in fields.items() if value is not None]

    async def order(self, client_order_id: str, *changes: Field, kind: str = "D") -> None:
        await self.send(kind, *self.order_fields(client_order_id, *changes))

    async def get_busy(self) -> None:
        """Place resting orders for one lot each, until the session's reports are numbered automatically."""
        for _ in range(AUTOMATIC_AFTER + 1):
            await self.order(f"{self.name}{self.next_out}")
            await self.expect("8", (150, 0))

    async def read(self) -> Received | None:
        """Return the next message, or None if the exchange has closed the connection."""
        while not self._messages:
            try:
                data = await self.stream.receive_some()
            except trio.BrokenResourceError:
                data = b""
            if not data:
                return None
            self._buffer += data
            self._messages += take_messages(self._buffer)
        return self._messages.popleft()

    async def expect(self, kind: str, *fields: Field) -> Received:
        """Return the next message, which must have the next sequence number, this type and these fields."""
        message = await self.read()
        assert message is not None, "the exchange closed the connection"
        wanted = {35: kind, 34: self.next_in, **dict(fields)}
        found = {tag: message.get(tag) for tag in wanted}
        assert found == {tag: None if value is None else str(value) for tag, value in wanted.items()}, message[0]
        self.next_in = int(message[36]) if kind == "4" else self.next_in + 1
        return message

    async def expect_nothing(self) -> None:
        """Check that the exchange has sent nothing more, and that the session is in sequence."""
        await self.send("1", (112, "quiet"))
        await self.expect("0", (112, "quiet"))

    async def expect_logout(self, text: str) -> None:
        assert text in (await self.expect("5")).get(58, "")
        assert await self.read() is None


def sell(account_id: str, volume: int = 1, ticks: int = 7_000) -> PlaceOrder:
    """Return the command for a sell order in copper, by default at 70,000."""
    return PlaceOrder(account_id, COPPER, -1, 0, volume, 0, ticks)


def stream_of(peer: Peer) -> Stream:
    return peer.node.hub.fix.of_user(peer.user_id)[f"fix:{peer.target}:{peer.name}"]


def survives_a_snapshot(node: Node) -> bool:
    """Return True if the FIX sessions are the same after they have been written to a snapshot and read back."""
    original, restored = node.hub.fix, FixStreams(node.machine)
    for block in original.blocks():
        restored.restore(block)
    states = [
        (list(map(astuple, one._all())), one._executions.former_owners, one._executions.reduced, list(one.blocks()))
        for one in (original, restored)
    ]
    return states[0] == states[1]
