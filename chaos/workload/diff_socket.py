"""A test client for the DIFF protocol (`/ws/diff`) that uses only trio-websocket.

DIFF has no responses. An order's result appears in the client's copy under its client id, and errors arrive as
notifications. After a lost connection, the driver looks for the order in the next snapshot. If it is missing, it may
still be in flight, so the driver resends it with the same id.
"""

from __future__ import annotations

import ssl
from collections.abc import Mapping, Sequence
from typing import Any, Final

import trio
import trio_websocket

from chaos.records.history import History, Level, Pushed
from chaos.workload.diff_copy import merge
from chaos.workload.driver import PAUSE_S, READS, Result, decode, encode
from chaos.workload.plan import Intent
from chaos.workload.reconnecting_socket import PONG_WITHIN_S, ReconnectingSocket

_PRICE_TYPES: Final = {"MARKET": "ANY"}
_CANCELLED: Final = "已撤单"  # cancelled by the trader; other cancellations append a reason
_SERVICE: Final = 5_000  # codes from here up are service errors, which a retry may fix
_OUTCOME_UNKNOWN: Final = 7_003
_WORDS: Final = frozenset(
    ("instrument_id", "direction", "offset", "volume", "price", "price_type", "time_condition", "volume_condition")
)


def in_diff(intent: Intent) -> Intent:
    """Return an order without the conditions that the DIFF protocol cannot express."""
    if intent.action != "submit":
        return intent
    terms = {name: value for name, value in intent.terms.items() if name in _WORDS or name == "client_order_id"}
    if terms.get("time_condition") != "IOC":
        terms.pop("time_condition", None)
    if terms.get("volume_condition") != "ALL":
        terms.pop("volume_condition", None)
    return intent._replace(terms=terms)


class DiffSocket(ReconnectingSocket):
    """A test client for TqSdk's DIFF protocol that records account updates in the run's history. Start `run` in a
    task.
    """

    def __init__(
        self,
        urls: Sequence[str],
        token: str,
        user_name: str,
        account_id: str,
        history: History,
        client: str,
        timeout_s: float,
        *,
        trust: ssl.SSLContext | None = None,
    ) -> None:
        super().__init__(urls, "/ws/diff", trust)
        self._token = token
        self._user = f"{user_name}/{account_id}"
        self._account_id = account_id
        self._history = history
        self._client = client
        self._timeout_s = timeout_s  # per request, including retries
        self._copy: dict[str, Any] = {}
        self._connection: trio_websocket.WebSocketConnection | None = None  # set once the first snapshot is complete
        self._changed = trio.Event()  # set when the copy or connection changes
        self._errors: dict[str, int] = {}  # error text → code, since the current request began
        self._names: dict[str, str] = {}  # the exchange's id of an order → the client's own

    # ------------------------------------------------------------ the connection

    def use_token(self, token: str) -> None:
        """Set the access token with which future connections log in."""
        self._token = token

    async def _enter(self, connection: trio_websocket.WebSocketConnection) -> str | None:
        self._copy = {}
        self._push({"type": "diff_login", "node": self._url, "account_id": self._account_id})
        await _send(connection, {"aid": "req_login", "user_name": self._user, "password": self._token})
        await _send(connection, {"aid": "peek_message"})
        with trio.fail_after(PONG_WITHIN_S):
            while self._trade().get("trade_more_data") is not False:
                await self._take(connection)
                if any(code >= _SERVICE for code in self._errors.values()):
                    return ""  # no leader
        self._connection = connection
        self._wake()
        return None

    async def _read(self, connection: trio_websocket.WebSocketConnection) -> str:
        while True:
            await self._take(connection)

    async def _take(self, connection: trio_websocket.WebSocketConnection) -> None:
        """Apply the server's next update to the local copy of the account, and ask for another."""
        pack = decode(await connection.get_message())
        if pack["aid"] != "rtn_data":
            return
        for patch in pack["data"]:
            merge(self._copy, patch)
            for notification in patch.get("notify", {}).values():
                if notification["level"] != "INFO":
                    self._errors[notification["content"]] = notification["code"]
        mine = [patch for patch in pack["data"] if "trade" in patch]
        if mine:
            self._push({"type": "rtn_data", "data": mine})
        self._wake()
        await _send(connection, {"aid": "peek_message"})

    def _left(self) -> None:
        if self._connection is not None:
            self._push({"type": "diff_left"})
        self._connection = None
        self._errors = {}
        self._wake()

    def _wake(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    def _push(self, message: Mapping[str, Any]) -> None:
        self._history.write(Pushed(self._history.now(), self._client, message))

    def _trade(self) -> dict[str, Any]:
        found: dict[str, Any] = self._copy.get("trade", {}).get(self._user, {})
        return found

    # ------------------------------------------------------------ requests

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        self._errors = {}
        asked: trio_websocket.WebSocketConnection | None = None  # the connection on which the request is pending
        lost, reason = False, "no connection"
        with trio.move_on_after(self._timeout_s):
            while True:
                connection = self._connection
                if connection is None:
                    await self._changed.wait()
                    continue
                told = self._result(action, arguments)
                if told is not None and told.get("code", 0) < _SERVICE:
                    return {"node": self._url, **told}
                if told is not None:  # a service error or an unknown outcome
                    lost |= told["code"] == _OUTCOME_UNKNOWN
                    asked, reason = None, told["error"]
                    self._forget(action, arguments)
                    await trio.sleep(PAUSE_S)
                elif connection is not asked:
                    lost |= asked is not None
                    asked, reason = connection, "the connection was lost"
                    try:
                        await _send(connection, self._pack(action, arguments))
                    except trio_websocket.ConnectionClosed:
                        pass
                else:
                    await self._changed.wait()
        unsure = action not in READS and (lost or asked is not None)
        return {"outcome": "unknown" if unsure else "fail", "error": reason}

    def _result(self, action: str, arguments: Mapping[str, Any]) -> Result | None:
        """Look for a request's result in the account data and error notifications that the server has pushed so far.
        Return None if there is none yet.
        """
        if action in READS:
            return {"outcome": "ok", "result": self._look(action, arguments)}
        order_id = arguments["client_order_id"] if action == "submit" else self._names[arguments["order_id"]]
        order = self._trade()["orders"].get(order_id)
        if action == "submit" and order is not None:
            if order["exchange_order_id"]:
                self._names[order["exchange_order_id"]] = order_id
                return _done(order)
            last_message: str = order["last_msg"]
            code = next((code for text, code in self._errors.items() if text.endswith(last_message)), 0)
            return {"outcome": "fail", "code": code, "error": last_message}
        if action == "cancel" and order is not None and order["last_msg"] == _CANCELLED:
            return _done(order)
        for text, code in self._errors.items():
            if code >= _SERVICE or repr(order_id) in text or arguments.get("order_id", order_id) in text:
                return {"outcome": "fail", "code": code, "error": text}
        return None

    def _forget(self, action: str, arguments: Mapping[str, Any]) -> None:
        """Discard the error from a request's failed attempt, so that it is not mistaken for the result of the retry."""
        self._errors = {}
        if action == "submit":
            self._trade().get("orders", {}).pop(arguments["client_order_id"], None)

    def _look(self, action: str, arguments: Mapping[str, Any]) -> Any:
        trade = self._trade()
        if action == "read_order":
            return dict(trade["orders"].get(self._names[arguments["order_id"]], {}))
        return trade["positions"] if action == "read_positions" else trade["accounts"]["CNY"]

    def _pack(self, action: str, arguments: Mapping[str, Any]) -> dict[str, Any]:
        if action == "cancel":
            return {"aid": "cancel_order", "user_id": self._user, "order_id": self._names[arguments["order_id"]]}
        exchange_id, _, instrument_id = arguments["instrument_id"].partition(".")
        price_type = arguments.get("price_type", "LIMIT")
        pack = {
            "aid": "insert_order",
            "user_id": self._user,
            "order_id": arguments["client_order_id"],
            "exchange_id": exchange_id,
            "instrument_id": instrument_id,
            "direction": arguments["direction"],
            "offset": arguments["offset"],
            "volume": arguments["volume"],
            "price_type": _PRICE_TYPES.get(price_type, price_type),
            "time_condition": arguments.get("time_condition", "GFD"),
            "volume_condition": arguments.get("volume_condition", "ANY"),
        }
        return pack | ({"limit_price": arguments["price"]} if "price" in arguments else {})


def _done(order: Mapping[str, Any]) -> Result:
    """Return the result record of a successful order or cancel. It has no log index, because TqSdk's DIFF protocol does
    not report one.
    """
    return {"outcome": "ok", "result": {"order_id": order["exchange_order_id"], "placeless": True}}


async def _send(connection: trio_websocket.WebSocketConnection, pack: Mapping[str, Any]) -> None:
    await connection.send_message(encode(pack).decode())
