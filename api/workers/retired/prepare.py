"""Builds order commands and their replies in an API worker, to take that work off the matching thread.

This covers only new orders for instruments that the worker already knows. An invalid order goes to the node unprepared,
so that the node produces the error. The node also builds any reply that needs the exchange's state.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, cast

from api.backend import handlers
from api.backend.replies import OrderResponse
from api.backend.requests import Order, SubmitOrder
from api.backend.submissions import replies
from api.backend.values import Caller, Contract
from api.commands import trading as trading_commands
from api.commands.results import ResultBuilder
from api.context import ApiContext
from api.errors import SERVICE_UNAVAILABLE, ApiError
from api.identity.principal import Principal
from api.workers.retired.messages import Executed, Prepared
from consensus.ports import Receipt
from node.exchange.codec import encode_command
from node.exchange.machine import Machine

ALLOWED: Final = handlers.ALLOWED[SubmitOrder].any_of


class _Account(NamedTuple):
    account_id: str


class _Accounts:
    """A stand-in for the account table that accepts any account id. The API worker has no accounts, so the node checks
    who owns one.
    """

    def get(self, account_id: str) -> _Account:
        return _Account(account_id)


class _User(NamedTuple):
    accounts: _Accounts


class _Principal(NamedTuple):
    user: _User


class _Machine(NamedTuple):
    """A stand-in for the exchange's state in an API worker. It holds only the instruments, which is enough to build
    order commands and their replies.
    """

    instruments: dict[str, Contract]

    def resolve(self, text: str) -> Contract | None:
        return self.instruments.get(text)


class _Context(NamedTuple):
    machine: _Machine


class OrderPreparer:
    """Builds order commands and their replies in an API worker, to take that work off the node's matching thread."""

    def __init__(self, look_up: Callable[[str], None]) -> None:
        """Create the object that encodes orders in an API worker. When it sees an unknown instrument, it calls
        `look_up`, which must fetch that instrument's contract terms and pass them to `learn`.
        """
        self._look_up = look_up
        self._contracts: dict[str, Contract] = {}
        self._machine = cast(Machine, _Machine(self._contracts))
        self._anybody = cast(Principal, _Principal(_User(_Accounts())))
        self._answers = ResultBuilder(cast(ApiContext, _Context(cast(Any, self._machine))))

    def learn(self, contracts: dict[str, Contract]) -> None:
        self._contracts.update(contracts)

    def prepare(self, caller: Caller, orders: Sequence[Order]) -> list[Prepared] | None:
        """Validate the orders and encode their commands in the worker.

        Return None if any of them must be handled by the node instead; the whole batch then goes to the node as it is.
        """
        if ALLOWED.isdisjoint(caller.permissions):
            return None
        prepared: list[Prepared] = []
        for order in orders:
            if type(order) is not SubmitOrder:
                return None
            account_id = order.account_id
            if account_id is None or account_id == caller.user_id or order.user_id is not None:
                return None  # only the node knows a user's accounts
            contract = self._contracts.get(order.instrument_id)
            if contract is None:
                self._look_up(order.instrument_id)
                return None
            try:
                command = trading_commands.place_order(self._machine, self._anybody, account_id, order)
            except ApiError:
                return None
            tick = contract.terms.tick_units
            prepared.append(Prepared(account_id, order.instrument_id, tick, encode_command(command)))
        return prepared

    def answered(self, orders: Sequence[Order], executed: Executed) -> list[OrderResponse]:
        """Build the responses to a client's orders from the events that the node reported for them."""
        index, time_ns, digest = executed.index, executed.time_ns, executed.digest
        receipts = [Receipt(index, 0, time_ns, digest, events) for events in executed.results]
        return replies(self._answers, [(order.id, None) for order in orders], receipts)

    def refused(self, orders: Sequence[Order], worded: Sequence[OrderResponse]) -> list[OrderResponse]:
        """Add the clients' request ids to the replies that the node built for rejected orders."""
        for order, reply in zip(orders, worded, strict=True):
            if reply.error is not None and reply.error.code == SERVICE_UNAVAILABLE.code:
                self._look_up(cast(SubmitOrder, order).instrument_id)  # the cached tick size may be outdated
        return [
            OrderResponse(id=order.id, success=one.success, data=one.data, error=one.error, receipt=one.receipt)
            for order, one in zip(orders, worded, strict=True)
        ]
