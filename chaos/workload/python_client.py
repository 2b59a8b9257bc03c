"""Test clients that use the project's Python client library, over REST and WebSocket."""

from __future__ import annotations

import random
import ssl
from collections.abc import Awaitable, Mapping, Sequence
from typing import Any

import trio

from chaos.records.history import History, Level, Pushed
from chaos.workload.driver import ATTEMPT_S, PAUSE_S, READS, Result, batch_result
from qaexchange import (
    ClientError,
    Modify,
    NewOrder,
    NotFound,
    OrderResult,
    OutcomeUnknown,
    Receipt,
    Rejected,
    SocketSettings,
    TradingSocket,
    TrioClient,
)
from qaexchange.models import CancelAllResult


def client(
    urls: Sequence[str],
    token: str,
    rng: random.Random,
    timeout_s: float,
    trust: ssl.SSLContext | None = None,
    source: str | None = None,
) -> TrioClient:
    """Return a client that reuses `token`, because a login costs the node half a second of CPU."""
    made = TrioClient(
        urls, timeout_s=timeout_s, attempt_timeout_s=ATTEMPT_S, rng=rng, ssl_context=trust, local_address=source
    )
    made.use_token(token)
    return made


class ClientRest:
    def __init__(self, client: TrioClient) -> None:
        self._client = client

    async def reconnect(self) -> None:
        """Do nothing: HTTP connections hold no client state."""

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        client = self._client.with_options(level="stale") if level == "stale" else self._client
        return await _result(action, _on_rest(client, action, arguments)) | {"node": self._client.leader_url}


class ClientSocket:
    """A test client that trades through the Python client's WebSocket. Start `run` in a task. With `events`, it records
    the account events that it receives in the history.
    """

    def __init__(
        self, client: TrioClient, history: History, name: str, *, events: bool = True, packed: bool = False
    ) -> None:
        self._packed = packed
        self._client = client
        self._history = history
        self._name = name
        self._events = events
        self._socket: TradingSocket | None = None
        self._there = trio.Event()
        self._leave = trio.Event()
        self._seq: int | None = None  # sequence number of the last private event read
        self.heard = 0  # log index of that event

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep a WebSocket open until cancelled. After `reconnect` is called, open a new one and resume its event
        stream.

        `nursery.start` returns after the first connection. The Python client restores lost connections by itself.
        """
        started = False
        while True:
            settings = SocketSettings(
                events=self._events, packed=self._packed, session=self._name, resume_from=self._seq
            )
            connected = False
            try:
                async with self._client.open_socket(settings) as socket:
                    self._enter(socket)
                    connected = True
                    if not started:
                        started = True
                        task_status.started()
                    async with trio.open_nursery() as nursery:
                        if self._events:
                            nursery.start_soon(self._listen, socket)
                        await self._leave.wait()
                        nursery.cancel_scope.cancel()
            except* ClientError:
                pass  # no leader within the request timeout
            finally:
                if connected and self._events:
                    self._push({"type": "disconnected"})
            if self._there.is_set():  # otherwise a request is already waiting on it
                self._there = trio.Event()
            await trio.sleep(PAUSE_S)

    def _enter(self, socket: TradingSocket) -> None:
        if self._events:
            resumed = {} if self._seq is None else {"resume_from": self._seq}
            begun = (socket.events.seq or 0) - len(socket.events)  # events may have arrived since the handshake
            self._push({"type": "connected", "node": socket.url, "event_seq": begun, **resumed})
            if self._seq is None:
                self._seq = begun
        self._socket = socket
        self._leave = trio.Event()
        self._there.set()

    async def reconnect(self) -> None:
        self._there = trio.Event()  # new requests wait for the next socket
        self._leave.set()

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        with trio.move_on_after(self._client.session.timeout_s):
            await self._there.wait()
        if not self._there.is_set():
            return {"outcome": "fail", "error": "no connection"}
        socket = self._socket
        assert socket is not None
        return await _result(action, _on_socket(socket, action, arguments)) | {"node": socket.url}

    async def _listen(self, socket: TradingSocket) -> None:
        async for event in socket.events:
            self._seq, self.heard = event.event_seq, event.log_index
            self._push(event, event.event_seq, getattr(event, "prev_seq", 0), event.log_index)

    def _push(self, message: Any, *numbers: int) -> None:
        self._history.write(Pushed(self._history.now(), self._name, message, *numbers))


def _on_rest(client: TrioClient, action: str, arguments: Mapping[str, Any]) -> Awaitable[Any]:
    account_id = arguments.get("account_id", "")
    if action == "deposit" and "by" in arguments:  # an administrator's
        return client.deposit_for(account_id, arguments["amount"], request_id=arguments["request_id"])
    if action == "deposit":
        return client.deposit(account_id, arguments["amount"], request_id=arguments["request_id"])
    if action in ("withdraw", "steal"):
        return client.withdraw(account_id, arguments["amount"], request_id=arguments["request_id"])
    if action == "transfer":
        bank_id, amount = arguments["bank_id"], arguments["amount"]
        return client.transfer(account_id, bank_id, amount, request_id=arguments["request_id"])
    if action in ("read_account", "spy"):
        return client.account(account_id)
    if action == "read_order":
        return client.order(arguments["order_id"])
    if action == "read_by_client_id":
        return client.order_by_client_id(account_id, arguments["client_order_id"])
    if action == "read_positions":
        return client.positions(account_id)
    if action == "read_book":
        return client.orderbook(arguments["instrument_id"], depth=arguments["depth"])
    return _of_orders(client, action, arguments)


def _on_socket(socket: TradingSocket, action: str, arguments: Mapping[str, Any]) -> Awaitable[Any]:
    account_id = arguments["account_id"]
    if action == "read_account":
        return socket.query_account(account_id)
    if action == "read_order":
        return socket.query_order(account_id, arguments["order_id"])
    if action == "read_positions":
        return socket.query_position(account_id)
    return _of_orders(socket, action, arguments)


def _of_orders(face: TrioClient | TradingSocket, action: str, arguments: Mapping[str, Any]) -> Awaitable[Any]:
    """Submit, cancel or modify an order through the Python client, whose REST and WebSocket methods for these are the
    same.
    """
    account_id = arguments["account_id"]
    if action == "submit":
        return face.submit(NewOrder(**arguments))
    if action == "submit_many":
        orders = [NewOrder(account_id, **order) for order in arguments["orders"]]
        return face.submit_many(orders)
    if action == "cancel":
        return face.cancel(account_id, arguments["order_id"])
    if action == "modify":
        return face.modify(Modify(**arguments))
    assert action == "cancel_all", action
    return face.cancel_all(account_id, arguments.get("instrument_id"))


async def _result(action: str, call: Awaitable[Any]) -> Result:
    try:
        result = await call
    except ClientError as error:
        return _failed(action, error)
    if action == "submit_many":
        return batch_result([_failed(action, one) if isinstance(one, ClientError) else _ok(one) for one in result])
    if isinstance(result, OrderResult):
        return _ok(result)
    if isinstance(result, CancelAllResult):
        told: Result = {"account_id": result.account_id, "count": result.count}
        told |= {"repeated": True} if result.repeated else {"order_ids": result.order_ids}
        return {"outcome": "ok", **_committed(result.receipt), "result": told}
    if isinstance(result, Receipt):  # a deposit, withdrawal or transfer
        return {"outcome": "ok", **_committed(result)}
    receipt = getattr(result, "receipt", None)
    return {"outcome": "ok", **_committed(receipt), "result": result}


def _ok(result: OrderResult) -> Result:
    told: Result = {"order_id": result.order_id, "status": result.status, "volume_left": result.volume_left}
    if result.filled_volume:
        told |= {"filled_volume": result.filled_volume, "average_price": result.average_price}
    if result.trades:
        told["trades"] = result.trades
    if result.cancel_reason:
        told["cancel_reason"] = result.cancel_reason
    if result.repeated:
        told["repeated"] = True
    return {"outcome": "ok", **_committed(result.receipt), "result": told}


def _committed(receipt: Receipt | None) -> Result:
    return {} if receipt is None else {"log_index": receipt.log_index, "state_hash": receipt.state_hash or ""}


def _failed(action: str, error: ClientError) -> Result:
    """Convert an error from the Python client to a request outcome: failed or unknown.

    If an earlier attempt got no response, it may have succeeded and caused the retry's rejection. A rejection by the
    exchange is then final only if the request has an idempotency key. An error from the API or the cluster says nothing
    about the earlier attempt.
    """
    final = isinstance(error, Rejected | NotFound) and action not in ("cancel", "modify")
    lost = error.after_unknown and not final
    unknown = action not in READS and (isinstance(error, OutcomeUnknown) or lost)
    return {"outcome": "unknown" if unknown else "fail", "code": error.code, "error": error.message}
