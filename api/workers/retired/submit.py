"""Unused. Kept because 0.10.0 released these names.

Checks orders that an API worker has encoded as commands, proposes them to Raft and returns their results.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Final, NamedTuple

from api.backend import handlers
from api.backend.replies import OrderResponse
from api.backend.requests import SubmitOrder
from api.backend.submissions import refused, replies
from api.commands.trading import require_disk_space_for_orders
from api.errors import SERVICE_UNAVAILABLE, ApiError, Refused, Unavailable
from api.identity.principal import Principal
from api.identity.tokens import claims_of
from api.ports import Outcome
from api.services import Services
from api.workers.protocol import Message, Replied
from api.workers.retired.messages import Executed, Place
from consensus.errors import ConsensusError
from consensus.ports import Receipt
from node.exchange import rejects
from node.exchange.codec import decode_command
from node.exchange.events import CommandRejected, OrderAccepted

PRINCIPALS_MAX: Final = 16_384
ALLOWED: Final = handlers.ALLOWED[SubmitOrder]
PLAIN: Final = (OrderAccepted, CommandRejected)  # the worker can build replies for these without the state
RETRY_MS: Final = 100

log = logging.getLogger(__name__)


class PendingBatch(NamedTuple):
    """A batch of one client's orders that is waiting to be committed through Raft."""

    message: Place
    errors: dict[int, ApiError]  # rejected orders, by index
    proposed: int  # number of orders proposed


class PreparedSubmitter:
    """Submits to consensus the orders that one API worker has already encoded as commands."""

    def __init__(self, services: Services, say: Callable[[Message], None]) -> None:
        self._context = services.context
        self._leadership = services.leadership
        self._answers = services.answers
        self._enqueue = say
        self._entered: list[PendingBatch] = []
        self._commands: list[bytes] = []  # the commands of all pending batches
        self._principal = lru_cache(PRINCIPALS_MAX)(self._made_principal)

    def _made_principal(self, user_id: str, key_id: str) -> Principal:
        return Principal(self._context.machine.users[user_id], claims_of(user_id, key_id))

    def enter(self, message: Place) -> None:
        """Check the orders that an API worker has sent, and queue the valid ones for the next Raft proposal."""
        principal, instruments = self._principal(message.user_id, message.key_id), self._context.machine.instruments
        accounts, errors = principal.user.accounts, dict[int, ApiError]()
        try:
            principal.require(ALLOWED)
            require_disk_space_for_orders(self._context)
        except ApiError as error:
            errors = dict.fromkeys(range(len(message.orders)), error)
        for index, order in enumerate(message.orders if not errors else ()):
            if order.account_id not in accounts:
                errors[index] = Refused(rejects.ACCOUNT_NOT_FOUND, f"account_id {order.account_id!r}")
            elif instruments[order.instrument_id].terms.tick_units != order.tick_units:
                text = f"the tick size of {order.instrument_id} has just changed; send the order again"
                errors[index] = Unavailable(SERVICE_UNAVAILABLE, text, retry="after_ms", retry_after_ms=RETRY_MS)
            else:
                self._commands.append(order.command)
        self._entered.append(PendingBatch(message, errors, len(message.orders) - len(errors)))

    def propose(self) -> None:
        """Propose all queued orders to Raft together, because each proposal has a fixed cost."""
        if not self._entered:
            return
        entered, commands = self._entered, self._commands
        self._entered, self._commands = [], []
        if not commands:
            self._committed(entered, [])
            return
        try:
            self._context.replica.propose(commands, partial(self._committed, entered))
        except ConsensusError as error:
            self._committed(entered, error)

    def _committed(self, entered: Sequence[PendingBatch], outcome: Outcome) -> None:
        """Send the results of proposed orders to the API worker. This Raft commit callback must not raise, because that
        would stop the node.
        """
        begin = 0
        for one in entered:
            end = begin + one.proposed
            try:
                self._answer(one, outcome if isinstance(outcome, ConsensusError) else outcome[begin:end])
            except Exception:
                log.exception("failed to build replies for user %s", one.message.user_id)
                self._enqueue(Replied(one.message.number, None))  # type: ignore[arg-type]
            begin = end

    def _answer(self, entered: PendingBatch, outcome: Outcome) -> None:
        message, errors, proposed = entered
        if isinstance(outcome, ConsensusError):
            self._reply(message, errors, [refused(None, self._leadership.error(outcome))] * proposed)
        elif not errors and _is_plain(outcome):
            first = outcome[0]
            results = [receipt.result for receipt in outcome]
            self._enqueue(Executed(message.number, first.index, first.time_ns, first.digest, results))
        else:
            sent = [order.command for index, order in enumerate(message.orders) if index not in errors]
            pending = [(None, decode_command(command)) for command in sent]
            self._reply(message, errors, replies(self._answers, pending, outcome))

    def _reply(self, message: Place, errors: dict[int, ApiError], others: Sequence[OrderResponse]) -> None:
        rest = iter(others)
        worded = [
            refused(None, errors[index]) if index in errors else next(rest) for index in range(len(message.orders))
        ]
        self._enqueue(Replied(message.number, worded))  # type: ignore[arg-type]


def _is_plain(receipts: Sequence[Receipt]) -> bool:
    """Return True if an API worker can build the responses to these orders by itself: all results come from one log
    entry, and none needs the exchange's state.
    """
    return receipts[0].index == receipts[-1].index and all(type(one.result[0]) in PLAIN for one in receipts)
