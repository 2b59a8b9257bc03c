"""The interface (`Driver`) through which test clients use REST, WebSocket, DIFF or FIX. Each implementation takes the
same requests and returns results in the same form.

`python_client` uses the project's client. `plain_http` and `plain_socket` add little more than leader discovery to
httpx and trio-websocket, so they expose problems that the Python client would hide.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final, Protocol

import msgspec

from chaos.records.history import Level, has_idempotency_key

Result = dict[str, Any]  # the fields of `history.Done` except `op` and `at_s`

ATTEMPT_S: Final = 1.5  # timeout of one attempt on one node
PAUSE_S: Final = 0.05  # retry delay if the node gives none

encode: Final = msgspec.json.Encoder(decimal_format="number").encode
decode: Final[Callable[[bytes | str], Any]] = msgspec.json.Decoder(float_hook=Decimal).decode  # money stays exact

READS: Final = frozenset(("spy", "read_account", "read_order", "read_by_client_id", "read_positions", "read_book"))


class Driver(Protocol):
    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        """Send a request, with retries, and return its final result within the timeout. A cluster failure is returned
        as a result, not raised.
        """
        ...

    async def reconnect(self) -> None:
        """Reconnect to the cluster, and resume the user's stream of order, trade and account events."""
        ...


def repeatable(action: str, arguments: Mapping[str, Any]) -> bool:
    """Return True if a request is safe to retry: it is a read or has an idempotency key."""
    return action in READS or has_idempotency_key(arguments)


def failed(error: Mapping[str, Any], receipt: Mapping[str, Any] | None = None) -> Result:
    """Convert an API error to a request result. If the error has a log index, the exchange itself rejected the
    command.
    """
    told: Result = {"outcome": "fail", "code": error["code"], "error": error["message"]}
    return told | committed(receipt)


def committed(receipt: Mapping[str, Any] | None) -> Result:
    if not receipt:
        return {}
    return {"log_index": receipt["log_index"], "state_hash": receipt.get("state_hash") or ""}


def batch_item(row: Mapping[str, Any], receipt: Mapping[str, Any] | None) -> Result:
    """Return the result of one order in a `submit_many` response."""
    if row.get("error"):
        return failed(row["error"], receipt)
    return {"outcome": "ok", **committed(receipt), "result": brief(row["data"])}


def brief(result: Mapping[str, Any]) -> dict[str, Any]:
    """Shorten an order's result for the history by dropping empty fields and those that repeat the request."""
    known = ("client_order_id", "account_id", "instrument_id")
    return {key: value for key, value in result.items() if key not in known and value not in (None, [], False)}


def batch_result(parts: list[Result]) -> Result:
    """Combine the results of a batch's orders into one. Its outcome is "unknown" if that of any order is unknown, and
    "ok" otherwise.
    """
    unknown = any(part["outcome"] == "unknown" for part in parts)
    before = ""
    for part in parts:  # orders in one entry share a state hash, so record it once
        if part.get("state_hash", "") == before:
            part.pop("state_hash", None)
        else:
            before = part.get("state_hash", "")
    return {"outcome": "unknown" if unknown else "ok", "result": parts}
