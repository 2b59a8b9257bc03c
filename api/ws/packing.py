"""The loops over a batch of `/ws` requests: counting them by type, and packing their replies (PROTOCOL.md).

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from librt.strings import BytesWriter, write_i32_le, write_i64_le
from msgspec.structs import replace

from api.operations.commands.order_results import RawOutcome, raw_of
from api.ws import messages as ms
from qaexchange.bodies.orders import Outcome

_OUTCOME: Final[Any] = Outcome
_results: Final[Any] = ms.PackedResults
GROUPS_SEARCHED: Final = 16  # a result is compared with this many of the newest groups before it gets its own


def count_types(requests: list[Any]) -> dict[Any, int]:
    """Return the number of requests of each type, in the order in which the types first occur."""
    kinds: list[object] = []
    counts: list[int] = []
    for request in requests:
        index = 0
        while index < len(kinds) and kinds[index] is not type(request):
            index += 1
        if index == len(kinds):
            kinds.append(type(request))
            counts.append(0)
        counts[index] += 1
    return {kind: counts[index] for index, kind in enumerate(kinds)}


def packed_replies(first: int, replies: list[Any]) -> list[Any]:
    """Build the reply to a `packed_orders` message, which holds many order requests as rows of values.

    `first` is the message's id, and `replies` has a `Reply` or `RawOutcome` per request. Consecutive successes from one
    log entry become one `PackedResults`. Errors and repeated results stay as they are.
    """
    messages: list[Any] = []
    run: ResultRecords | None = None
    for index, reply in enumerate(replies):
        result: RawOutcome | None = None
        if isinstance(reply, RawOutcome):
            result = reply
        elif type(reply.data) is _OUTCOME:
            result = raw_of(reply.data)
            result.receipt = reply.receipt
        if run is not None and (result is None or not run.shares_receipt(result)):
            messages.append(run.message())
            run = None
        if result is None:
            messages.append(replace(reply, id=first + index))
            continue
        if run is None:
            run = ResultRecords(first + index, result.receipt)
        run.add(result)
    if run is not None:
        messages.append(run.message())
    return messages


class ResultRecords:
    """Collects the results of one `packed_results` message, and the groups of fields that they share."""

    def __init__(self, message_id: int, receipt: object) -> None:
        self._message_id = message_id
        self._receipt = receipt
        self._groups: list[RawOutcome] = []  # the first result of each
        self._client_order_ids: list[str] = []
        self._results = BytesWriter()
        self._fills = BytesWriter()

    def shares_receipt(self, result: RawOutcome) -> bool:
        return result.receipt is self._receipt or result.receipt == self._receipt

    def add(self, result: RawOutcome) -> None:
        results, fills = self._results, self._fills
        write_i32_le(results, self._group_of(result))
        write_i64_le(results, result.number)
        write_i32_le(results, result.filled)
        write_i32_le(results, result.left)
        write_i64_le(results, result.average)
        write_i32_le(results, len(result.trades))
        self._client_order_ids.append(result.client_order_id)
        for number, price, lots in result.trades:
            write_i64_le(fills, number)
            write_i64_le(fills, price)
            write_i32_le(fills, lots)

    def _group_of(self, result: RawOutcome) -> int:
        groups, status = self._groups, result.status()
        for index in range(max(0, len(groups) - GROUPS_SEARCHED), len(groups)):
            other = groups[index]
            if (
                other.status() == status
                and other.reason == result.reason
                and other.account_id == result.account_id
                and other.instrument_id == result.instrument_id
                and other.exchange == result.exchange
            ):
                return index
        groups.append(result)
        return len(groups) - 1

    def message(self) -> object:
        groups = [(one.account_id, one.instrument_id, one.exchange, one.status(), one.reason) for one in self._groups]
        return _results(
            self._message_id, self._receipt, groups, self._client_order_ids, self._results.getvalue(),
            self._fills.getvalue(),
        )  # fmt: skip
