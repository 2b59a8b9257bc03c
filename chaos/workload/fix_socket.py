"""The chaos workload's FIX client. It sends each request once, and leaves all recovery to the FIX session."""

from __future__ import annotations

import ssl
from collections.abc import Mapping, Sequence
from typing import Any, Final

import trio

from chaos.records.history import History, Level, Pushed
from chaos.workload.driver import Result
from chaos.workload.fix_initiator import Field, Initiator, Received, now

_SIDES: Final = {"BUY": 1, "SELL": 2}
_OFFSETS: Final[dict[str, list[Field]]] = {
    "OPEN": [(77, "O")],
    "CLOSE": [(77, "C")],
    "CLOSETODAY": [(77, "C"), (9077, "T")],
}
_PRICE_TYPES: Final[dict[str, list[Field]]] = {
    "LIMIT": [(40, 2)],
    "MARKET": [(40, 1)],
    "BEST": [(40, "K")],
    "FIVELEVEL": [(40, "K"), (1090, 5)],
}
_TIMES: Final[dict[str, list[Field]]] = {
    "GFD": [(59, 0)],
    "GTC": [(59, 1)],
    "IOC": [(59, 3)],
    "GTD": [(59, 6)],
    "GFS": [(386, 1), (336, "CURRENT")],
}
_SELF_TRADE: Final = {"cancel_taker": 1, "cancel_maker": 2, "cancel_both": 3, "reject": 4}


class FixSocket:
    """A FIX session that records its execution reports in the history. Start `run` in a task."""

    def __init__(
        self,
        addresses: Sequence[tuple[str, int]],
        token: str,
        history: History,
        client: str,
        timeout_s: float,
        *,
        trust: ssl.SSLContext | None = None,
    ) -> None:
        self._initiator = Initiator(addresses, "chaos", token, self._deliver, trust=trust)
        self.run = self._initiator.run
        self._history = history
        self._client = client
        self._timeout_s = timeout_s
        self._requests = 0
        self._orders: dict[str, Received] = {}  # the first report of each order, by the exchange's id
        self._awaited = ""  # the ClOrdID of the pending request
        self._answer: Received = {}
        self._answered = trio.Event()

    def use_token(self, token: str) -> None:
        """Set the access token with which future FIX connections log on."""
        self._initiator.password = token

    async def reconnect(self) -> None:
        self._initiator.disconnect()
        await trio.lowlevel.checkpoint()

    def _deliver(self, message: Received) -> None:
        fields = {str(tag): value for tag, value in message.items() if tag}
        self._history.write(Pushed(self._history.now(), self._client, {"type": "fix", "fields": fields}))
        if message.get(150) == "0":
            self._orders[message[37]] = message
        if message.get(11) == self._awaited and not self._answered.is_set():
            self._answer = message
            self._answered.set()

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        self._requests += 1
        self._awaited, self._answered = arguments.get("client_order_id", f"r{self._requests}"), trio.Event()
        kind, fields = self._message(action, arguments)
        self._initiator.send(kind, (11, self._awaited), (1, arguments["account_id"]), (60, now()), *fields)
        with trio.move_on_after(self._timeout_s):
            await self._answered.wait()
            answer = self._answer
            if answer[35] == "9" or answer.get(150) == "8" or answer.get(531) == "0":
                return {"outcome": "fail", "code": int(answer[58].partition(" ")[0]), "error": answer[58]}
            return {"outcome": "ok", "result": {"order_id": answer[37], "placeless": True}}
        return {"outcome": "unknown", "error": "no execution report"}

    def _message(self, action: str, arguments: Mapping[str, Any]) -> tuple[str, list[Field]]:
        if action == "submit":
            return "D", _new_order(arguments)
        if action == "cancel_all":
            return "q", [(530, 1), (55, arguments["instrument_id"])] if "instrument_id" in arguments else [(530, 7)]
        order = self._orders[arguments["order_id"]]
        named: list[Field] = [(41, order[11]), (37, order[37]), (55, order[55]), (54, order[54])]
        if action == "cancel":
            return "F", named
        return "G", [*named, (40, 2), (38, arguments["volume"]), (44, f"{arguments['price']:f}")]


def _new_order(terms: Mapping[str, Any]) -> list[Field]:
    optional = {
        44: f"{terms['price']:f}" if "price" in terms else "",
        110: terms.get("min_volume"),
        432: terms.get("gtd_day", "").replace("-", ""),
        18: "6" if terms.get("post_only") else "G" if terms.get("volume_condition") == "ALL" else "",
    }
    return [
        *((55, terms["instrument_id"]), (54, _SIDES[terms["direction"]]), (38, terms["volume"])),
        *_OFFSETS[terms["offset"]],
        *_PRICE_TYPES[terms.get("price_type", "LIMIT")],
        *_TIMES[terms.get("time_condition", "GFD")],
        (2964, _SELF_TRADE[terms.get("self_trade", "cancel_taker")]),
        *((tag, value) for tag, value in optional.items() if value),
    ]
