"""A user who consumes every resource up to its limit, and retries as soon as allowed.

    usage = await in_subprocess(take, url, token, order, 30.0)  # and concurrently:
    more = await in_subprocess(listen, url, token, order, 30.0)

Every request is one that any trader may make. The user acquires accounts, sockets, resting orders and conditional
orders until rejected, and repeats lists, history queries and IOC orders as fast as allowed. Separate processes keep
this load from delaying the other clients. The listening sockets get their own process, because reading them would leave
no time for requests.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

import httpx
import msgspec
import trio
import trio_websocket

from api.base.errors import CATALOGUE
from api.base.schemas.coercion import PERIODS
from chaos.records.history import Refusal

Connection = trio_websocket.WebSocketConnection
ResourceUsage = tuple[str, int, list[tuple[Refusal, int]], list[str]]  # the fields of `history.Taken`

ACCOUNTS, SOCKETS, SUBSCRIPTIONS = "accounts", "sockets", "subscriptions"
ORDERS, CONDITIONALS, LISTS, QUESTIONS = "orders", "conditional orders", "lists", "questions"
CANCELS = "cancels of all orders"

# The limits that each kind of request may hit.
_REST: Final = ("requests_per_second", "requests")
_WORK: Final = ("entry_work",)
MET: Final = {
    ACCOUNTS: ("accounts", *_WORK, *_REST),
    ORDERS: ("live_orders", "account_live_orders", "orders_per_second", "commands", "request_ids", *_WORK),
    CONDITIONALS: ("conditional_orders", "account_conditional_orders", *_WORK, *_REST),
    LISTS: _REST,
    CANCELS: ("commands", "orders_per_second", *_WORK, *_REST),
    QUESTIONS: ("questions", *_REST),
    SOCKETS: ("sockets", "connections", "address_connections", "replies", "outbox_bytes"),
    SUBSCRIPTIONS: ("subscriptions", "socket_requests_per_second"),
}

ACCOUNT_CASH: Final = 1_000_000_000
OPENING: Final = 8  # concurrent requests for accounts, sockets and conditional orders
# Concurrent list requests and queries; one above a user's query limit on a node that runs two queries at a time.
CONCURRENT_QUERIES: Final = 2
ORDERS_A_FRAME: Final = 100
DIALS_MAX: Final = 1_000
ANSWER_S: Final = 30.0  # far above any normal response time
PAUSE_S: Final = 0.2  # after a rejection without a retry delay
TRADERS_FIRST_S: Final = 1.0  # head start for the trading sockets, before subscribers use up the socket quota
MESSAGE_BYTES_MAX: Final = 16 * 2**20
ABNORMAL: Final = 1006  # close code for a connection that ended without a close frame
_STATUS: Final = {known.code: known.status for known in CATALOGUE}
_REPLIES: Final = ('[{"type":"order_response"', '[{"type":"error"')
_SUBSCRIBED: Final = '{"type":"subscribe_response"'
_NO_EVENTS: Final = '{"type":"unsubscribe","channels":["account"]}'
# switches to batched events; this process cannot keep up with a frame per event
_IN_ARRAYS: Final = '[{"type":"ping"}]'
_LISTS: Final = (
    "/api/order/account/{account}", "/api/trades/account/{account}", "/api/account/{account}/transactions",
    "/api/order/user/{user}", "/api/trades/user/{user}", "/api/position/{user}", "/api/user/{user}/accounts",
)  # fmt: skip
_QUERY: Final = {"query_type": {"Sql": {"query": "SELECT event, count(*) FROM orders GROUP BY event"}}}


class Greedy:
    """A client that tries to use up every resource that one user may have. Run `take` or `listen`, then read the totals
    from `usage`.
    """

    def __init__(self, url: str, token: str, order: Mapping[str, Any]) -> None:
        """Create the client. `order` is a `submit_order` message for the user's account: an IOC order that never
        matches.
        """
        self._authorization = f"Bearer {token}"
        self._url = url
        self._order = order
        self._accounts: list[str] = []  # accounts opened so far
        self._beyond: dict[str, str] = {}  # limit name → documented behaviour at the limit
        self._got: Counter[str] = Counter()
        self._refusals: dict[str, Counter[Refusal]] = {}

    def usage(self) -> list[ResourceUsage]:
        return [
            (
                what,
                self._got[what],
                list(self._refusals.get(what, Counter()).items()),
                [self._beyond[name] for name in MET[what]],
            )
            for what in sorted(self._got.keys() | self._refusals.keys())
        ]

    async def take(self, seconds: float) -> None:
        async with self._session(seconds) as nursery:
            self._user_id = (await self._http.get("/api/auth/me")).json()["data"]["user_id"]
            for _ in range(OPENING):
                nursery.start_soon(self._open_accounts)
                nursery.start_soon(self._fill_accounts, self._place_conditionals)
            for _ in range(CONCURRENT_QUERIES):
                nursery.start_soon(self._read_lists)
                nursery.start_soon(self._ask_history)
            for action in (self._submit, self._rest_everywhere, self._rest_and_cancel):
                nursery.start_soon(self._trade, action)

    async def listen(self, seconds: float) -> None:
        async with self._session(seconds) as nursery:
            listed = (await self._http.get("/api/market/instruments")).json()["data"]["instruments"]
            wanted = _subscriptions([one["instrument_id"] for one in listed])
            await trio.sleep(TRADERS_FIRST_S)
            for _ in range(OPENING):
                nursery.start_soon(self._open_sockets, wanted)

    @asynccontextmanager
    async def _session(self, seconds: float) -> AsyncIterator[trio.Nursery]:
        headers = {"Authorization": self._authorization}
        async with httpx.AsyncClient(base_url=self._url, headers=headers, trust_env=False, timeout=ANSWER_S) as http:
            self._http = http
            limits = (await http.get("/api/limits")).json()["data"]["limits"]
            self._beyond = {limit["name"]: limit["beyond"] for limit in limits}
            async with trio.open_nursery() as nursery:
                nursery.cancel_scope.relative_deadline = seconds
                yield nursery

    # ------------------------------------------------------------ quotas

    async def _open_accounts(self) -> None:
        body = {"account_name": "greedy", "init_cash": ACCOUNT_CASH}
        while (opened := await self._request(ACCOUNTS, "POST", "/api/account/open", json=body)) is not None:
            if opened:
                self._accounts.append(opened["account_id"])

    async def _fill_accounts(self, fill: Callable[[str], Awaitable[int]]) -> None:
        """Call `fill` to place orders in one account after another, until an account accepts none, which means that the
        user's quota is used up.
        """
        filled = 0
        while True:
            while len(self._accounts) <= filled:  # noqa: ASYNC110 (of another task)
                await trio.sleep(PAUSE_S)
            if not await fill(self._accounts[filled]):
                return
            filled += 1

    async def _rest_everywhere(self, connection: Connection) -> None:
        await self._fill_accounts(partial(self._rest_orders, connection))

    async def _rest_orders(self, connection: Connection, account_id: str) -> int:
        return await self._send_orders(connection, {**self._order, "account_id": account_id, "time_condition": "GFD"})

    async def _place_conditionals(self, account_id: str) -> int:
        """Place stop orders at the lower price limit, where they do not trigger, until the exchange rejects one. Return
        the count.
        """
        order = {name: self._order[name] for name in ("instrument_id", "direction", "offset", "volume")}
        price = self._order["price"]
        trigger = {"condition_type": "PRICE_TOUCH", "trigger_condition": "LE", "trigger_price": price}
        body = {**order, **trigger, "account_id": account_id, "limit_price": price}
        placed = 0
        while (one := await self._request(CONDITIONALS, "POST", "/api/order/conditional", json=body)) is not None:
            placed += bool(one)
        return placed

    async def _open_sockets(self, wanted: Sequence[str]) -> None:
        """Open as many sockets as allowed, each subscribed to every channel, and replace those that close."""
        async with trio.open_nursery() as nursery:
            for _ in range(DIALS_MAX // OPENING):
                if not await nursery.start(self._listen, wanted):
                    await trio.sleep(PAUSE_S)

    async def _listen(self, wanted: Sequence[str], *, task_status: trio.TaskStatus[bool]) -> None:
        """Open a WebSocket, subscribe, and discard everything that it receives. Report through `task_status` whether
        the server accepted the connection.
        """
        entered = False
        async with self._socket() as connection:
            welcome = msgspec.json.decode(await connection.get_message())
            if welcome.get("success"):
                entered = True
                self._got[SOCKETS] += 1
                task_status.started(True)
                for message in (_IN_ARRAYS, *wanted):
                    await connection.send_message(message)
            while True:
                text = str(await connection.get_message())
                if text.startswith(_SUBSCRIBED):
                    self._answered(SUBSCRIPTIONS, msgspec.json.decode(text))
        if not entered:
            task_status.started(False)

    # ------------------------------------------------------------ rate limits

    async def _read_lists(self) -> None:
        while True:
            for path in _LISTS:
                own = path.format(account=self._order["account_id"], user=self._user_id)
                await self._request(LISTS, "GET", own, params={"page_size": 200} if "{account}" in path else None)

    async def _rest_and_cancel(self, connection: Connection) -> None:
        """Repeatedly fill one account with resting orders and cancel them all in one request."""
        while True:
            await self._rest_orders(connection, self._order["account_id"])
            body = {"account_id": self._order["account_id"]}
            await self._request(CANCELS, "POST", "/api/order/cancel-all", json=body)
            await trio.sleep(PAUSE_S)

    async def _ask_history(self) -> None:
        while True:
            await self._request(QUESTIONS, "POST", "/api/data/query", json=_QUERY)

    async def _submit(self, connection: Connection) -> None:
        while True:
            await self._send_orders(connection, self._order)
            await trio.sleep(PAUSE_S)

    # ------------------------------------------------------------ requests

    async def _request(self, what: str, method: str, path: str, **content: Any) -> dict[str, Any] | None:
        """Send a REST request and return the response's data. If it fails but may be retried, wait for the retry delay
        and return {}. If it is permanently rejected, return None.
        """
        try:
            answer = await self._http.request(method, path, **content)
            body = answer.json()
        except (httpx.TransportError, ValueError) as problem:
            self._refuse(what, Refusal(name=type(problem).__name__))
            await trio.sleep(PAUSE_S)
            return {}
        wait_s = self._answered(what, body)
        if wait_s is None:
            return None
        await trio.sleep(wait_s)
        return body.get("data") or {}

    async def _trade(self, action: Callable[[Connection], Awaitable[None]]) -> None:
        """Run the coroutine function `action` on a WebSocket that receives no account events, reconnecting if it
        closes.
        """
        while True:
            async with self._socket() as connection:
                await connection.send_message(_NO_EVENTS)
                await action(connection)
                return
            await trio.sleep(PAUSE_S)

    async def _send_orders(self, connection: Connection, order: Mapping[str, Any]) -> int:
        """Send orders until one is permanently rejected. Return the number accepted."""
        frame = [{**order, "type": "submit_order", "id": at} for at in range(ORDERS_A_FRAME)]
        text, taken = msgspec.json.encode(frame).decode(), 0
        wait_s: float | None = 0.0
        while wait_s is not None:
            await connection.send_message(text)
            while not (received := str(await connection.get_message())).startswith(_REPLIES):
                pass
            replies = msgspec.json.decode(received)
            taken += sum(one["success"] for one in replies)
            waits = [self._answered(ORDERS, one) for one in replies]
            wait_s = None if None in waits else max(wait for wait in waits if wait is not None)
            await trio.sleep(wait_s or 0.0)
        return taken

    @asynccontextmanager
    async def _socket(self) -> AsyncIterator[Connection]:
        """Open a WebSocket. If it closes, record the reason and leave the block."""
        try:
            async with trio_websocket.open_websocket_url(
                self._url.replace("http", "ws", 1) + "/ws",
                extra_headers=[(b"Authorization", self._authorization.encode())],
                max_message_size=MESSAGE_BYTES_MAX,
                connect_timeout=ANSWER_S,
                disconnect_timeout=PAUSE_S,
            ) as connection:
                yield connection
        except trio_websocket.ConnectionClosed as ended:
            reason = ended.reason
            self._refuse(SOCKETS, Refusal(closed=ABNORMAL if reason is None else int(reason.code)))
        except trio_websocket.ConnectionRejected as rejected:
            self._answered(SOCKETS, msgspec.json.decode(rejected.body or b"{}"))
        except trio_websocket.DisconnectionTimeout:
            pass  # the client was already leaving
        except (OSError, trio_websocket.HandshakeError) as problem:
            self._refuse(SOCKETS, Refusal(name=type(problem).__name__))

    def _answered(self, what: str, answer: Mapping[str, Any]) -> float | None:
        """Record a response in the totals. Return how many seconds to wait before a retry, or None if the rejection is
        permanent.
        """
        if answer.get("success"):
            self._got[what] += 1
            return 0.0
        error = answer.get("error") or {}
        wait_ms = (error.get("details") or {}).get("retry_after_ms")
        code = error.get("code", 0)
        status = _STATUS.get(code, 0)
        self._refuse(what, Refusal(code, error.get("name", ""), status, waits=wait_ms is not None))
        return None if wait_ms is None else wait_ms / 1_000

    def _refuse(self, what: str, refusal: Refusal) -> None:
        self._refusals.setdefault(what, Counter())[refusal] += 1


def _subscriptions(instruments: Sequence[str]) -> list[str]:
    """Return the WebSocket messages that subscribe to every channel that a trader may use."""
    wanted: list[dict[str, Any]] = [
        {"channels": ["orderbook", "tick", "last_price", "trades"], "instruments": instruments, "depth": 20},
        *({"channels": ["kline"], "instruments": instruments, "period": period} for period in PERIODS),
        {"channels": ["announcements", "conditional"]},
    ]
    return [msgspec.json.encode({"type": "subscribe", "id": at, **one}).decode() for at, one in enumerate(wanted)]


def take(url: str, token: str, order: Mapping[str, Any], seconds: float) -> list[ResourceUsage]:
    """Act as a user who tries to exhaust every limit, for `seconds`. Blocks.

    Return how much of each resource the user obtained, and the rejections that it received.
    """
    greedy = Greedy(url, token, order)
    trio.run(greedy.take, seconds)
    return greedy.usage()


def listen(url: str, token: str, order: Mapping[str, Any], seconds: float) -> list[ResourceUsage]:
    """Open as many WebSockets and subscriptions as one user may have, and hold them for `seconds`. Blocks.

    Return how many of each the user obtained, and the rejections that it received.
    """
    os.nice(19)  # let the node buffer unread messages instead of competing with it for CPU
    greedy = Greedy(url, token, order)
    trio.run(greedy.listen, seconds)
    return greedy.usage()
