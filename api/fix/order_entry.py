"""Executes the order messages of one FIX session.

The messages from one socket read form a batch, and reading continues while it commits. Execution reports are derived
from the Raft log elsewhere. This module builds only rejections and other direct replies, which `Sender.handled` writes
to the Raft log in the order of the messages.
"""

from __future__ import annotations

from collections import deque
from typing import Any, Final

import trio
from msgspec.structs import replace

from api.access.identity import actions
from api.base.errors import OVERLOADED, TOO_MANY_REQUESTS, ApiError, Refused, from_consensus
from api.fix import instruments, order_messages
from api.fix.logon import CLOCK_SKEW_S_MAX
from api.fix.messages import Message, parse, routed, timestamp
from api.fix.plain_orders import PlainOrders
from api.fix.reports import execution_report
from api.fix.sender import Sender
from api.services.fix_client_ids import ClientIds, Earlier
from api.services.fix_gateway import FixGateway
from api.services.shared import Services
from api.socket_backend import requests
from api.socket_backend.access import authorize
from api.socket_backend.fix.reports import Execution
from api.socket_backend.fix.streams import Stream
from api.socket_backend.queries import ResolveInstrument
from api.socket_backend.values import Caller, Contract
from consensus.ports import Receipt
from node.exchange import rejects
from node.exchange.commands import Command
from node.exchange.events import AllCancelled, CommandRejected, OrderAccepted, RequestRepeated

_RULES: Final = {
    "D": actions.PLACE_ORDER,
    "F": actions.CANCEL_ORDER,
    "G": actions.MODIFY_ORDER,
    "q": actions.CANCEL_ORDER,
}
ORDER_TYPES: Final = frozenset(_RULES)
BATCH_MESSAGES_MAX: Final = 100
IN_FLIGHT_MAX: Final = 4_096  # uncommitted commands per connection
STALE_S: Final = 0.25  # stop reading once a batch has waited this long
SHED_PAUSE_S: Final = 0.02  # stop reading for this long after rejecting orders for overload or a rate limit
DEBT_S: Final = 0.25  # stop reading once the budget for rejections is overdrawn by this much time
POLL_S: Final = 0.005


def is_resent(message: Message) -> bool:
    """Return True if a message has PossDupFlag or PossResend."""
    return "Y" in (message.get("43"), message.get("97"))


class Batch:
    """Consecutive messages from a FIX client, whose commands are proposed to the Raft log together."""

    __slots__ = ("claims", "commands", "items", "next_in", "proposed_at")

    def __init__(self) -> None:
        # In order: a reply, a message with its number of commands, or unparsed orders that have one command each.
        self.items: list[str | tuple[Message, int] | list[str]] = []
        self.commands: list[Command] = []
        self.claims: list[str] = []  # the ClOrdID of each command
        self.next_in = 0  # the sequence number after its last message
        self.proposed_at = 0.0


class OrderEntry:
    """Executes one FIX session's order messages in batches. Pass each to `take`, and call `flush` after each read."""

    def __init__(self, services: Services, gateway: FixGateway, caller: Caller, stream: Stream, sender: Sender) -> None:
        self._context = services.context
        self._backend = services.backend
        self._rates = services.rates
        self._gateway = gateway
        self._caller = caller
        self._stream = stream
        self._sender = sender
        self._plain = PlainOrders()
        self._plain_command = gateway.plain_builder(caller)
        self._ids = ClientIds(services.context.machine, gateway, stream)
        self._batch = Batch()
        self._proposed: deque[Batch] = deque()
        self._in_flight = 0  # number of uncommitted commands
        self._owes = False
        self._shed = False  # an order of this read was rejected to reduce the load
        self._ignores_overload = False  # an order of the previous read was rejected to reduce the load
        self._id_prefix = f"R{services.context.security.random_bytes(6).hex()}-"
        self.unlogged = False  # a request was handled, but its sequence number may not be in the Raft log yet

    def close(self) -> None:
        self._ids.close()

    @property
    def is_full(self) -> bool:
        return max(len(self._batch.items), len(self._batch.commands)) >= BATCH_MESSAGES_MAX

    def must_wait(self, message: Message) -> bool:
        """Return True if a FIX request depends on earlier ones, and must wait until they are committed."""
        kind = message["35"]
        if message["11"] in self._ids.pending or self._ids.is_pending_elsewhere(message["11"]):
            return True
        if kind == "D" or not (self._in_flight or self._batch.commands):
            return False
        return kind == "q" or message["41"] in self._ids.pending or self._find(message) is None

    def take(self, message: Message) -> None:
        """Add a FIX order message to the batch for the next Raft proposal. Raises InvalidMessage."""
        kind, name = message["35"], message.identifier("11")
        resent = is_resent(message)
        earlier = self._original_of(message) if resent else self._ids.earlier(message["11"])
        try:
            commands = self._commands(message, earlier)
        except ApiError as error:
            self._refuse(message, error, earlier)
            return
        if earlier is None and kind != "q":
            earlier = self._ids.first_copy(name, commands[0])
        if kind == "q":
            self._ids.pending.add(name)
        elif earlier is None:
            commands = [self._ids.reserve(name, commands[0], resent=resent)]
        else:
            if not earlier.is_same(commands[0]):
                self.reply(self._rejection(message, _reused(message)))
            elif message.get("43") != "Y":
                self.reply(self._duplicate(message, earlier.order_id))
            return
        if kind == "D":
            self._plain.learn(message)
        batch = self._batch
        batch.items.append((message, len(commands)))
        batch.commands += commands
        batch.claims += [name] * len(commands)

    def _build_plain(self, row: requests.OrderRow) -> Command | None:
        command: Any = self._plain_command(row)
        return None if command is None else self._ids.reserve_plain(command)

    def take_plain(self, bodies: list[str], first: int, next_in: int, now_s: int) -> int:
        """Queue consecutive simple FIX limit orders, from `bodies[first]` on, using the fast parser. Return the count.

        The caller must have checked `FixGateway.may_place`.
        """
        batch, account_id = self._batch, self._gateway.default_account_id(self._caller)
        some = bodies[first : first + BATCH_MESSAGES_MAX - len(batch.commands)]
        commands = self._plain.commands(some, next_in, now_s, account_id, self._build_plain)
        if len(commands) > 1 and self._admit_together(len(commands)):
            batch.items.append(some[: len(commands)])
            batch.commands += commands
            batch.claims += [command.client_order_id for command in commands]
            return len(commands)
        for body, command in zip(some, commands, strict=False):
            try:
                self._admit(self._rates.orders, cancels=False)
            except ApiError as error:
                self._ids.pending.remove(command.client_order_id)
                self._refuse(parse(body), error, None)
            else:
                batch.items.append([body])
                batch.commands.append(command)
                batch.claims.append(command.client_order_id)
        return len(commands)

    def _admit_together(self, count: int) -> bool:
        """Check `count` new orders together against the rate limit and overload control, and return True if all pass.

        If some may have to be rejected, return False without counting any of them.
        """
        bucket, check = self._rates.orders.of(self._caller.user_id), self._context.replica.check_admission
        if check(0, insists=self._ignores_overload) or (bucket.rate and count > bucket.size) or bucket.take(count):
            return False
        check(count, insists=self._ignores_overload)  # counts the orders; the check above found capacity
        return True

    def _refuse(self, message: Message, error: ApiError, earlier: Earlier | None) -> None:
        self._shed = self._shed or error.body.code in (OVERLOADED.code, TOO_MANY_REQUESTS.code)
        if earlier is None or message["35"] == "q":
            self.reply(self._rejection(message, error))
        elif message.get("43") != "Y":  # otherwise the report of its first copy answers it
            self.reply(self._rejection(message, _reused(message) if message["35"] == "D" else error))

    def reply(self, message: str) -> None:
        """Add a FIX reply to the current batch. It goes through the Raft log, so it arrives once even after a
        failover.
        """
        self._batch.items.append(message)
        self._owe(1)

    def _owe(self, count: int) -> None:
        """Charge replies to the user's budget for rejections, because each one is written to the Raft log."""
        bucket = self._gateway.rejections.of(self._caller.user_id)
        bucket.owe(count)
        self._owes = bucket.take(0) > DEBT_S

    @property
    def is_in_debt(self) -> bool:
        """True if the client has caused so many rejections that its next message must wait for `repay`."""
        return self._owes

    async def repay(self) -> None:
        await self._gateway.rejections.cleared(self._caller.user_id)
        self._owes = False

    def _original_of(self, message: Message) -> Earlier | None:
        """Return the executed request that has a resent message's ClOrdID, if any."""
        first_sent_s = message.seconds("122" if message.get("43") == "Y" else "60")
        first_sent_ns = (first_sent_s - CLOCK_SKEW_S_MAX) * 10**9
        return self._ids.earlier(message["11"], first_sent_ns=first_sent_ns, any_session=message.get("97") == "Y")

    def _commands(self, message: Message, earlier: Earlier | None) -> list[Command]:
        kind, caller, gateway = message["35"], self._caller, self._gateway
        authorize(self._backend, caller, _RULES[kind], f"FIX {kind}")
        if kind == "D":
            request: Any = order_messages.new_order(message)
            request = replace(request, instrument_id=instruments.symbol_of(message, self._contract))
            self._admit(self._rates.orders, cancels=False)
        elif kind == "q":
            symbol, request_id = order_messages.mass_cancel_symbol(message), self._mass_cancel_key(message, earlier)
            account_ids = gateway.account_ids(caller, message.identifier("1"), request_id)
            self._admit(self._rates.cancels, cancels=True, count=len(account_ids) or 1)
            if symbol:
                symbol = instruments.cancel_scope(message, self._contract)
            each = (
                requests.CancelAll(account_id=one, instrument_id=symbol, request_id=request_id) for one in account_ids
            )
            return [gateway.command_for(caller, one) for one in each]
        else:
            found = self._find(message)
            request = order_messages.change(message, found)
            assert found is not None
            if not instruments.TAGS.isdisjoint(message):
                instruments.check(message, self._contract(found.order.instrument_id), self._contract)
            if kind == "G":
                order_messages.check_conditions_kept(message, gateway.conditions(found.order.order_id))
            self._admit(self._rates.cancels, cancels=kind == "F")
        return [gateway.command_for(caller, request)]

    def _mass_cancel_key(self, message: Message, earlier: Earlier | None) -> str:
        """Return the idempotency key of a mass cancel. A repeat gets the first one's key, and so its result."""
        if earlier is None:
            context = self._context
            return context.security.random_bytes(12).hex() if context.machine.rules.extends_fix else message["11"]
        if not earlier.request_id:
            raise _reused(message)
        return earlier.request_id

    def _contract(self, name: str) -> Contract:
        return self._backend.ask(ResolveInstrument(name))

    def _admit(self, buckets: Any, *, cancels: bool, count: int = 1) -> None:
        """Check a FIX order against the user's rate limit and the node's overload control, as on `/ws`. Raises
        ApiError.
        """
        buckets.take(self._caller.user_id, count)
        idle = not (self._in_flight or self._batch.commands or self._ignores_overload)
        overloaded = self._context.replica.check_admission(
            count, relief=cancels or idle, insists=self._ignores_overload
        )
        if overloaded is not None:
            raise from_consensus(overloaded, None)

    def _find(self, message: Message) -> Execution | None:
        """Look up the order that a FIX message refers to. Raises InvalidMessage."""
        account_id, is_new = message.identifier("1"), message["35"] == "D"
        client_order_id = message.identifier("11" if is_new else "41")
        order_id = "" if is_new else message.identifier("37")
        return self._gateway.find(self._caller, self._stream, account_id, client_order_id, order_id)

    # Commits

    def flush(self, next_in: int) -> None:
        """Propose the batched orders to the Raft log. `next_in` is the FIX sequence number after the last message."""
        batch, self._batch = self._batch, Batch()
        batch.next_in = next_in
        if batch.commands:
            batch.proposed_at = trio.current_time()
            self._proposed.append(batch)
            self._in_flight += len(batch.commands)
            self._sender.advance(batch.commands, self._committed, batch.claims)
        elif not self._proposed:
            self._resolve(batch, [])
        elif batch.items:
            batch.proposed_at = trio.current_time()
            self._proposed.append(batch)
        else:
            self._proposed[-1].next_in = next_in

    def _committed(self, receipts: list[Receipt]) -> None:
        self._in_flight -= len(receipts)
        self._resolve(self._proposed.popleft(), receipts)
        while self._proposed and not self._proposed[0].commands:
            self._resolve(self._proposed.popleft(), [])

    def _resolve(self, batch: Batch, receipts: list[Receipt]) -> None:
        replies: list[str] = []
        index = 0
        self._ids.pending.difference_update(batch.claims)
        for item in batch.items:
            if isinstance(item, str):
                replies.append(item)
            elif isinstance(item, list):
                for body in item:
                    if type(receipts[index].result[0]) is not OrderAccepted:
                        replies += self._replies(parse(body), receipts[index : index + 1])
                    index += 1
            else:
                message, count = item
                self._ids.pending.discard(message["11"])  # a mass cancel may have no commands
                replies += self._replies(message, receipts[index : index + count])
                index += count
        if late := len(replies) - sum(isinstance(item, str) for item in batch.items):
            self._owe(late)
        self.unlogged = self.unlogged or bool(batch.items)
        self._sender.handled(batch.next_in, replies)

    def _replies(self, message: Message, receipts: list[Receipt]) -> list[str]:
        """Return the FIX replies to an executed order message, or an empty list if it needs none besides its execution
        reports.
        """
        if message["35"] == "q":
            return [routed(message, self._mass_cancelled(message, receipts))]
        answer = receipts[0].result[0]
        if type(answer) not in (CommandRejected, RequestRepeated):
            return []
        if answer.code:
            return [self._rejection(message, Refused(answer.code, answer.detail))]
        return [] if message.get("43") == "Y" else [self._duplicate(message, answer.order_id)]

    def _mass_cancelled(self, message: Message, receipts: list[Receipt]) -> str:
        count, error = 0, None
        for receipt in receipts:
            answer = receipt.result[0]
            if isinstance(answer, AllCancelled):
                count += answer.count
            elif answer.code:
                error = Refused(answer.code, answer.detail)
            else:
                count += int(answer.ref or 0)
        return order_messages.mass_cancel_report(message, self._id_prefix + message["34"], count, error)

    def _duplicate(self, message: Message, order_id: int) -> str:
        """Return an order status report in reply to a duplicate of a FIX request that already succeeded."""
        found = self._gateway.status(self._caller, "", order_id)
        if found is None:
            return self._rejection(message, _reused(message))
        found = replace(found, order=replace(found.order, client_order_id=message["11"]))
        return execution_report(found, text="duplicate ClOrdID; the request was already executed")

    def _rejection(self, message: Message, error: ApiError) -> str:
        return routed(message, self._rejection_body(message, error))

    def _rejection_body(self, message: Message, error: ApiError) -> str:
        kind, exec_id = message["35"], self._id_prefix + message["34"]
        if kind == "q":
            return order_messages.mass_cancel_report(message, exec_id, 0, error)
        if kind != "D":
            return order_messages.cancel_reject(message, error, self._find(message))
        if error.body.code == rejects.REQUEST_ID_REUSED.code and (found := self._find(message)) is not None:
            # The specification wants the state of the existing order, so that the client does not assume it has ended.
            found = replace(found, kind="8", order=replace(found.order, client_order_id=message["11"]))
            return execution_report(found, exec_id=exec_id, text=order_messages.text_of(error)) + "103=6\x01"
        return order_messages.order_reject(message, error, exec_id, timestamp(self._context.clock.wall_ns()))

    # Waiting

    async def settle(self, next_in: int) -> None:
        """Wait until the FIX messages numbered below `next_in` are committed, so that later requests see their
        effects.
        """
        self.flush(next_in)
        while self._proposed:
            await self._sender.progress()

    async def wait_for_other_sessions(self, message: Message) -> None:
        """Wait until no other session may be executing the first copy of a request. Call `settle` first."""
        while self._ids.is_pending_elsewhere(message["11"]):  # noqa: ASYNC110 (rare and brief)
            await trio.sleep(POLL_S)

    async def backpressure(self) -> None:
        """Wait until more of the client's messages may be read."""
        self._ignores_overload, self._shed = self._shed, False
        if self._ignores_overload:
            await trio.sleep(SHED_PAUSE_S)
        while self._sender.is_behind or (
            self._proposed
            and (self._in_flight >= IN_FLIGHT_MAX or trio.current_time() - self._proposed[0].proposed_at >= STALE_S)
        ):
            await self._sender.progress()


def _reused(message: Message) -> ApiError:
    return Refused(rejects.REQUEST_ID_REUSED, f"ClOrdID {message['11']}")
