"""A test client for the `/ws` WebSocket API that uses only trio-websocket. It sends requests, and receives account
events and market data.
"""

from __future__ import annotations

import ssl
from collections.abc import Mapping, Sequence
from typing import Any, Final

import trio
import trio_websocket

from chaos.records.history import History, Level, Pushed
from chaos.workload.driver import (
    PAUSE_S,
    READS,
    Result,
    batch_item,
    batch_result,
    committed,
    decode,
    encode,
    failed,
    repeatable,
)
from chaos.workload.reconnecting_socket import PONG_WITHIN_S, ReconnectingSocket

_TYPES: Final = {
    "submit": "submit_order",
    "cancel": "cancel_order",
    "modify": "modify_order",
    "cancel_all": "cancel_all",
    "read_account": "query_account",
    "read_order": "query_order",
    "read_positions": "query_position",
}
_REPLIES: Final = frozenset(("order_response", "query_response", "subscribe_response", "error"))
_NUMBERS: Final = ("event_seq", "prev_seq", "log_index")
_CHANNELS: Final = ("orderbook", "trades", "kline")
_BOOK_DEPTH: Final = 5
_PERIOD: Final = "3s"


class PlainSocket(ReconnectingSocket):
    """A connection to the leader that records every push in the history. Start `run` in a task.

    It subscribes to trades, K-lines and five-level books for the instruments in `market`.
    """

    def __init__(
        self,
        urls: Sequence[str],
        token: str,
        history: History,
        client: str,
        timeout_s: float,
        *,
        market: Sequence[str] = (),
        trust: ssl.SSLContext | None = None,
    ) -> None:
        super().__init__(urls, "/ws", trust)
        self._timeout_s = timeout_s  # per request, including retries
        self._token = token
        self._history = history
        self._client = client
        self._market = list(market)
        self._seq: int | None = None  # sequence number of the latest private event
        self._number = 0
        self._waiting: dict[int, _Reply] = {}  # by the id of the (first) message
        self._connection: trio_websocket.WebSocketConnection | None = None  # once it is authenticated
        self._connected = trio.Event()
        self.heard = 0  # the log index of the newest private event

    # ------------------------------------------------------------ the connection

    def use_token(self, token: str) -> None:
        """Set the access token with which future connections log in."""
        self._token = token

    async def _enter(self, connection: trio_websocket.WebSocketConnection) -> str | None:
        resumed = {} if self._seq is None else {"resume_from": self._seq}
        await _send(connection, {"type": "auth", "token": self._token, "session": self._client, **resumed})
        with trio.fail_after(PONG_WITHIN_S):
            answer = decode(await connection.get_message())
        if answer["type"] != "auth_response" or not answer["success"]:
            return _leader(answer)
        state = {"node": self._url, "event_seq": answer["event_seq"], "depth": _BOOK_DEPTH}
        self._push({"type": "connected", **state, **resumed})
        if self._seq is None:
            self._seq = answer["event_seq"]
        if self._market:
            wanted = {"instruments": self._market, "depth": _BOOK_DEPTH, "period": _PERIOD}
            await _send(connection, {"type": "subscribe", "id": "market", "channels": _CHANNELS, **wanted})
        self._connection = connection
        self._connected.set()
        return None

    async def _read(self, connection: trio_websocket.WebSocketConnection) -> str:
        while True:
            frame = decode(await connection.get_message())
            messages = frame if isinstance(frame, list) else [frame]
            if messages[0]["type"] in _REPLIES:
                reply = self._waiting.pop(messages[0]["id"], None)
                if reply is not None:
                    reply.resolve(messages)
                continue
            for message in messages:
                if message["type"] == "leader_change":
                    return _leader(message)
                if "event_seq" in message:
                    self._seq, self.heard = message["event_seq"], message["log_index"]
                self._push(message)

    def _left(self) -> None:
        if self._connected.is_set():
            self._push({"type": "disconnected"})
            self._connected = trio.Event()
        self._connection = None
        waiting, self._waiting = self._waiting, {}
        for reply in waiting.values():
            reply.resolve(None)

    def _push(self, message: Mapping[str, Any]) -> None:
        numbers = [message.get(name, 0) if "log_index" in message else 0 for name in _NUMBERS]
        self._history.write(Pushed(self._history.now(), self._client, message, *numbers))

    # ------------------------------------------------------------ requests

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        messages: list[dict[str, Any]]
        if action == "submit_many":
            messages = [
                {"type": "submit_order", "account_id": arguments["account_id"], **order}
                for order in arguments["orders"]
            ]
        else:
            messages = [{"type": _TYPES[action], **arguments}]
        deadline = trio.current_time() + self._timeout_s
        unsure, reason = False, "no connection"
        while True:
            reply = await self._exchange(messages, deadline)
            if reply.messages is not None:
                errors = [message["error"] for message in reply.messages if not message["success"]]
                passing = [error for error in errors if error["retry"] != "no"]
                if not passing:
                    return {"node": self._url, **_told(action, reply.messages)}
                reason = f"{passing[0]['code']} {passing[0]['message']}"
                done = len(errors) < len(reply.messages)  # some orders of the batch were accepted
                unsure |= done or any(error["outcome"] == "unknown" for error in passing)
                pause_s = max(error["details"].get("retry_after_ms", 0) / 1000 for error in passing)
            else:
                unsure |= reply.sent
                pause_s = 0.0
                reason = "the connection was lost" if reply.sent else reason
            unsure &= action not in READS
            if trio.current_time() >= deadline or (unsure and not repeatable(action, arguments)):
                return {"outcome": "unknown" if unsure else "fail", "error": reason}
            await trio.sleep(max(pause_s, PAUSE_S))

    async def _exchange(self, messages: list[dict[str, Any]], deadline: float) -> _Reply:
        """Send one WebSocket frame, and wait for its response until the deadline passes or the connection closes."""
        reply = _Reply()
        with trio.CancelScope(deadline=deadline) as reply.scope:
            await self._connected.wait()
            connection = self._connection
            if connection is None:
                return reply
            first = self._number
            self._number += len(messages)
            numbered = [message | {"id": first + at} for at, message in enumerate(messages)]
            self._waiting[first] = reply
            reply.sent = True
            try:
                await _send(connection, numbered if len(numbered) > 1 else numbered[0])
            except trio_websocket.ConnectionClosed:
                return reply
            await reply.there.wait()
        return reply


class _Reply:
    """Holds the server's response to one WebSocket request."""

    def __init__(self) -> None:
        self.there = trio.Event()
        self.scope = trio.CancelScope()  # cancels the waiting sender
        self.sent = False
        self.messages: list[dict[str, Any]] | None = None  # None: no answer

    def resolve(self, messages: list[dict[str, Any]] | None) -> None:
        self.messages = messages
        self.there.set()
        if messages is None:
            self.scope.cancel()  # a send on a closing connection may block forever


def _told(action: str, messages: list[dict[str, Any]]) -> Result:
    if action == "submit_many":
        return batch_result([batch_item(message, message["receipt"]) for message in messages])
    message = messages[0]
    if not message["success"]:
        return failed(message["error"], message.get("receipt"))
    return {"outcome": "ok", **committed(message.get("receipt")), "result": message["data"]}


def _leader(message: Mapping[str, Any]) -> str:
    return str((message.get("leader") or {}).get("url", ""))


async def _send(connection: trio_websocket.WebSocketConnection, message: Any) -> None:
    await connection.send_message(encode(message).decode())
