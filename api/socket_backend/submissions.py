"""Turns socket orders into commands, and their results into replies. This module is compiled (`node.host.native`)."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any, Final

from api.access.identity import actions
from api.access.identity.principal import Principal
from api.access.limits.rate import Rates
from api.base.errors import ApiError, for_socket
from api.base.ports import Outcome
from api.context.leader import Leadership
from api.context.parts import ApiContext
from api.operations.commands.order_results import raw_accepted, raw_cancelled
from api.operations.commands.results import ResultBuilder
from api.socket_backend import handlers, plain_commands
from api.socket_backend.interface import Done
from api.socket_backend.records import PACKED_REQUESTS, CancelRecord, OrderRecord, Record
from api.socket_backend.replies import OrderResponse
from api.socket_backend.requests import CancelOrder, CancelRow, MessageId, OrderRow, SubmitOrder
from consensus.errors import ConsensusError
from consensus.ports import EntryCallback, EntryReceipt, Receipt
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import Command
from node.exchange.events import OrderAccepted, OrderCancelled
from node.exchange.identity.users import User
from node.exchange.state import State

log = logging.getLogger(__name__)


Pending = list[tuple[MessageId, Command | None]]  # None: the command is decoded again if its reply needs it

_SUBMIT: Final[Any] = SubmitOrder
_CANCEL: Final[Any] = CancelOrder
_PLACING: Final[Any] = actions.PLACE_ORDER.any_of  # `Allow.admits` would be a call into interpreted code
_CANCELLING: Final[Any] = actions.CANCEL_ORDER.any_of
_ACCEPTED: Final[Any] = OrderAccepted
_CANCELLED: Final[Any] = OrderCancelled
_ORDER_ROW: Final[Any] = OrderRow
_CANCEL_ROW: Final[Any] = CancelRow
_ENTRY_RECEIPT: Final[Any] = EntryReceipt
_response: Final[Any] = OrderResponse
AS_ROW: Final[Any] = object()  # replaces the message id of a request that came as a row of a packed frame
_ROW: Final[Any] = (AS_ROW, None)  # a pending row


class Submissions:
    """Submits the order requests from all WebSockets of one API server to the Raft log."""

    def __init__(self, context: ApiContext, leadership: Leadership, answers: ResultBuilder, rates: Rates) -> None:
        self._context = context
        self._machine = context.machine
        self._replica = context.replica
        self._leadership = leadership
        self._answers = answers
        self._rates = rates

    def enter(self, principal: Principal, orders: Sequence[Any], done: Done) -> dict[int, OrderResponse]:
        """Submit a WebSocket's order requests to the Raft log as one batch, and return those that are rejected at once.

        `done` is called later with the other replies. Packed orders are handled as `Backend.takes_rows` describes.
        """
        machine: State = self._machine
        user: User = principal.user
        permissions = principal.permissions
        may_place = not _PLACING.isdisjoint(permissions) and not self._context.monitoring.disk().refusal
        may_cancel = not _CANCELLING.isdisjoint(permissions)
        commands: list[bytes] = []
        pending: list[Any] = []
        refusals: dict[int, OrderResponse] = {}
        requests: list[Any] = list(orders)
        for index, order in enumerate(requests):
            kind: Any = type(order)
            command: Any = None
            if isinstance(order, OrderRecord) and may_place:
                command = order.command(machine, user)
            elif isinstance(order, CancelRecord) and may_cancel:
                command = order.command(user)
            elif kind is _ORDER_ROW and may_place:
                command = plain_commands.place_row(machine, user, order)
            elif kind is _CANCEL_ROW and may_cancel:
                command = plain_commands.cancel_row(user, order)
            elif kind is _SUBMIT and may_place:
                command = plain_commands.place_order(machine, user, order)
            elif kind is _CANCEL and may_cancel:
                command = plain_commands.cancel_order(user, order)
            if command is None:
                try:
                    request = plain_commands.request_of(order) if kind in PACKED_REQUESTS else order
                    command = encode_command(handlers.command_for(self._context, self._rates, principal, request))
                except ApiError as error:
                    refusals[index] = refused(order.id, error)
                    continue
            commands.append(command)
            is_packed = isinstance(order, Record) or kind is _ORDER_ROW or kind is _CANCEL_ROW
            pending.append(_ROW if is_packed else (order.id, None))
        if commands:
            try:
                self._replica.propose(commands, EntryCallback(self._committed, principal, pending, commands, done))
            except ConsensusError as error:
                why = self._leadership.error(error)
                return {index: refused(order.id, why) for index, order in enumerate(orders)} | refusals
        return refusals

    def _committed(
        self, principal: Principal, pending: Pending, commands: list[bytes], done: Done, outcome: Outcome
    ) -> None:
        """Deliver the replies to a committed batch of orders. Must not raise: an exception in a commit callback stops
        the node.
        """
        answered: list[Any] = []
        try:
            if isinstance(outcome, ConsensusError):
                why = self._leadership.error(outcome)
                answered = [refused(None if message_id is AS_ROW else message_id, why) for message_id, _ in pending]
            else:
                answered = replies(self._answers, pending, outcome, commands)
        except Exception:
            log.exception("failed to build replies for user %s", principal.user_id)
            done(None)
            return
        done(answered)


def replies(
    answers: ResultBuilder,
    pending: Sequence[tuple[MessageId, Command | None]],
    receipts: Sequence[Receipt],
    encoded: Sequence[bytes] = (),
) -> list[OrderResponse]:
    """Build the WebSocket replies to executed commands.

    `pending` pairs each message id with its command, or with None if the command must be decoded from `encoded`. If
    neither has the command, the reply to a duplicate request has fewer details. An `EntryReceipt` among `receipts`
    covers several commands.
    """
    replied: list[Any] = []
    machine: Any = answers.machine
    digest: object = None
    body: object = None
    asked: list[Any] = list(pending)
    for receipt in receipts:
        if receipt.digest is not digest:
            digest, body = receipt.digest, answers.receipt_of(receipt)
        results: list[Any] = list(receipt.result) if type(receipt) is _ENTRY_RECEIPT else [receipt.result]
        for one in results:
            events: list[Any] = one
            pair: tuple[Any, Any] = asked[len(replied)]
            message_id, command = pair
            kind: Any = type(events[0])
            if kind is _ACCEPTED or kind is _CANCELLED:  # the same as `answers.of`, without its intermediate objects
                result = raw_accepted(machine, events) if kind is _ACCEPTED else raw_cancelled(machine, events)
                if message_id is AS_ROW:
                    result.receipt = body
                    replied.append(result)
                else:
                    replied.append(_response(id=message_id, success=True, data=result.formatted(), receipt=body))
                continue
            if command is None and encoded:
                command = decode_command(encoded[len(replied)])
            answer = answers.of(command, Receipt(receipt.index, receipt.term, receipt.time_ns, receipt.digest, events))
            error = answer.error
            replied.append(
                OrderResponse(
                    id=None if message_id is AS_ROW else message_id,
                    success=error is None,
                    data=answer.data,
                    error=None if error is None else for_socket(error.body),
                    receipt=answer.receipt,
                )
            )
    assert len(replied) == len(asked)
    return replied


def refused(message_id: MessageId, error: ApiError) -> OrderResponse:
    return OrderResponse(id=message_id, success=False, error=for_socket(error.body))
