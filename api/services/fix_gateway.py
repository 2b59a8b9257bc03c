"""The exchange operations that only FIX sessions need. They run in the node's process, directly on the exchange's
state.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from api.access.identity import actions, api_keys
from api.access.identity.normalization import canonical_name
from api.access.identity.principal import Principal, identify, order_number
from api.access.limits import request_cost
from api.access.limits.dead_credentials import checking_login
from api.access.limits.rate import Buckets
from api.base.errors import TOO_MANY_REQUESTS, ApiError, Refused, Unauthenticated
from api.base.ports import Outcome
from api.operations.queries import evicted_orders
from api.services import logins
from api.services.shared import Services
from api.socket_backend import handlers, plain_commands
from api.socket_backend.fix import reports as fix_reports
from api.socket_backend.fix.reports import Execution
from api.socket_backend.fix.streams import Stream
from api.socket_backend.requests import Order as OrderRequest
from api.socket_backend.requests import OrderRow
from api.socket_backend.values import Caller, caller_of
from consensus.errors import ConsensusError
from node.exchange import rejects
from node.exchange.codec import encode_command
from node.exchange.commands import AdvanceFixSession, Command, ConfirmFixReports, OpenFixSession
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.types import Offset, SelfTrade, TimeCondition, VolumeCondition
from qaexchange.bodies.credentials import trim

CLIENT: Final = "FIX"  # the program's name in the user's list of logins
LOGON_ITEMS_PER_S: Final = 50_000  # per user: reports that resets renumber, and orders that new sessions search


class FixGateway:
    """Logs FIX clients in, proposes their commands and looks up their orders."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._context = services.context
        self._machine = services.context.machine
        self.streams = services.context.hub.fix
        settings = services.context.settings
        rate = min(filter(None, (settings.orders_per_second, settings.socket_requests_per_second)), default=0)
        self.rejections = Buckets("FIX rejections per user", rate, trio.current_time)
        self._logon_items = Buckets("reports and orders in FIX Logons per user", LOGON_ITEMS_PER_S, trio.current_time)
        # ClOrdIDs of uncommitted requests, by user and session name. An ended connection has a key of its own.
        self.pending_ids: dict[str, dict[object, set[str]]] = {}

    def _principal(self, caller: Caller) -> Principal:
        return Principal(self._machine.users[caller.user_id], caller.claims)

    # Sessions

    async def log_in(self, name: str, secret: str, address: str) -> Caller:
        """Check a user name and a password, API key or access token. Raises ApiError or ConsensusError."""
        token = trim(secret)
        await self._context.replica.read_now()
        if api_keys.is_key(token) or (token.startswith("ey") and token.count(".") == 2):
            with checking_login(self._services.rates, address, token):
                principal = identify(self._services.tokens, self._machine, token, address)
            user = principal.user
            if name not in ("", user.user_id) and canonical_name(name) != canonical_name(user.username):
                raise Unauthenticated("the API key or token in Password (554) does not belong to Username (553)")
        else:
            principal = await logins.log_in(self._services, name, secret, address, CLIENT)
        principal.require_factor()
        if not self._machine.rules.has_fix:
            raise Refused(rejects.RULES_NOT_RAISED, "FIX needs rules level 7; run `qaexchange upgrade`")
        return caller_of(principal, address)

    async def open(self, command: OpenFixSession, connected: Collection[tuple[str, str]]) -> Stream:
        """Record a FIX Logon in the Raft log and return the session's replicated state. Raises ApiError or
        ConsensusError.

        If the user has too many sessions, one that is not `connected` is deleted: the one that has been unused for
        longest, preferably without live orders and undelivered reports.
        """
        await self._charge(command)
        user_id, own, quota = command.user_id, self.streams.of_user(command.user_id), self.streams.quota()
        full = ApiError(TOO_MANY_REQUESTS, f"{user_id} has reached the limit of {quota} FIX sessions")
        if command.name not in own and len(own) >= quota:
            idle = [stream for stream in own.values() if (user_id, stream.name) not in connected]
            if not idle:
                raise full
            oldest = min(idle, key=lambda stream: (stream.is_needed, stream.used_ns)).name
            command = OpenFixSession(
                user_id, command.name, command.scope, command.reset, oldest, user_id, command.origin
            )
        await self._context.replica.submit([encode_command(command)])
        stream = self.streams.of_user(user_id).get(command.name)
        if stream is None:
            raise full
        return stream

    async def _charge(self, command: OpenFixSession) -> None:
        """Wait until the user has paid for earlier Logons, then charge the work that this one causes on every node."""
        user_id = command.user_id
        await self._logon_items.cleared(user_id)
        if (stream := self.streams.of_user(user_id).get(command.name)) is None:
            items = sum(len(account.live) for account in self._machine.users[user_id].accounts.values())
        else:
            items = min(stream.undelivered, len(stream.numbered) + len(stream.waiting)) if command.reset else 0
        self._logon_items.of(user_id).owe(items)

    def confirm(self, stream: Stream, below: int) -> None:
        """Log that a client has received all messages with lower numbers. If that fails, they stay unconfirmed."""
        with suppress(ConsensusError):
            command = ConfirmFixReports(stream.user_id, stream.name, below)
            self._context.replica.propose([encode_command(command)], lambda _: None)

    # Commands

    def command_for(self, caller: Caller, request: OrderRequest) -> Command:
        """Validate a FIX client's order request as `/ws` would, and return its exchange command. Raises ApiError."""
        return handlers.command_for(self._context, self._services.rates, self._principal(caller), request)

    def may_place(self, caller: Caller) -> bool:
        """Return True if the caller may place orders, and this node has the disk space for them."""
        may_trade = not actions.PLACE_ORDER.any_of.isdisjoint(caller.permissions)
        return may_trade and not self._context.monitoring.disk().refusal

    def plain_builder(self, caller: Caller) -> Callable[[OrderRow], Command | None]:
        """Return the function that builds the command for a limit order on the fast path.

        It returns None if the order needs the full validation of `command_for`. The caller must check `may_place`.
        """
        return partial(plain_commands.place_row, self._machine, self._machine.users[caller.user_id], encoded=False)

    def default_account_id(self, caller: Caller) -> str:
        """Return the account for orders that name none: the caller's only account if it is open, or else ""."""
        accounts = self._machine.users[caller.user_id].accounts
        if len(accounts) != 1:
            return ""
        (account,) = accounts.values()
        return "" if account.closed else account.account_id

    def propose(self, advance: AdvanceFixSession, commands: Sequence[Command], done: Callable[[Outcome], None]) -> None:
        """Submit a FIX session's commands to the Raft log, preceded by a command that records its sequence numbers.
        Raises ConsensusError.
        """
        encoded = [encode_command(advance), *map(encode_command, commands)]
        if advance.closes and (ids := self.pending_ids.get(advance.user_id, {}).get(advance.name)):
            self._propose_last(advance.user_id, ids, encoded, done)
        else:
            self._context.replica.propose(encoded, done)

    def _propose_last(self, user_id: str, ids: set[str], encoded: list[bytes], done: Callable[[Outcome], None]) -> None:
        """Propose a connection's last entry. Its `ids` stay pending until then, so that their repeats wait."""
        key = object()

        def resolved(outcome: Outcome) -> None:
            self.forget_pending(user_id, key)
            done(outcome)

        self.pending_ids[user_id][key] = ids
        try:
            self._context.replica.propose(encoded, resolved)
        except ConsensusError:
            self.forget_pending(user_id, key)
            raise

    def forget_pending(self, user_id: str, key: object) -> None:
        del self.pending_ids[user_id][key]
        if not self.pending_ids[user_id]:
            del self.pending_ids[user_id]

    # Lookups. An empty account id stands for all accounts of the caller.

    def _accounts(self, caller: Caller, account_id: str) -> Collection[Account]:
        principal = self._principal(caller)
        return [principal.own_account(account_id)] if account_id else principal.user.accounts.values()

    def account_ids(self, caller: Caller, account_id: str, request_id: str) -> list[str]:
        """Return the accounts that a FIX mass cancel request affects. If the request is a retry, include the accounts
        that its first attempt affected. Raises ApiError.
        """
        return [
            account.account_id
            for account in self._accounts(caller, account_id)
            if account.live or account.requests.get(request_id) is not None
        ]

    def find(
        self, caller: Caller, stream: Stream, account_id: str, client_order_id: str, order_id: str = ""
    ) -> Execution | None:
        """Look up one of the caller's orders by FIX OrderID, or else by its current or an earlier ClOrdID, and return
        its status.
        """
        if order_id:
            return self.status(caller, account_id, order_number(order_id), stream)
        return self.status(caller, account_id, self.order_id_of(caller, stream, account_id, client_order_id), stream)

    def order_id_of(self, caller: Caller, stream: Stream, account_id: str, client_order_id: str) -> int:
        """Return the order that has or had a ClOrdID, or 0.

        The session's own orders come first, then the user's other live orders, then the newest finished one.
        """
        if own := stream.live.get(client_order_id) or stream.ids.get(client_order_id, (0,))[0]:
            return own
        accounts = self._machine.users[caller.user_id].accounts
        found = [
            first.order_id
            for account in ([accounts[account_id]] if account_id in accounts else accounts.values())
            for keys in (account.client_orders, account.requests)
            if (first := keys.get(client_order_id)) is not None
        ]
        for other in self.streams.of_user(caller.user_id).values():
            order_id = other.live.get(client_order_id) or other.ids.get(client_order_id, (0,))[0]
            if (order := self._machine.orders.get(order_id)) is None or account_id in ("", order.account.account_id):
                found.append(order_id)
        live = (one for one in found if (order := self._machine.orders.get(one)) is not None and order.alive)
        return next(live, 0) or max(found, default=0)

    def status(self, caller: Caller, account_id: str, order_id: int, stream: Stream | None = None) -> Execution | None:
        """Return the status of one of the caller's orders, or None if the exchange does not have it."""
        order: Order | None = self._machine.orders.get(order_id)
        if order is None or order.account.user.user_id != caller.user_id:
            return None
        if account_id not in ("", order.account.account_id):
            return None
        terms, state, filled, cost_units = self.streams.state_of(order, stream)
        reason = order.cancel_reason if state == order.state else 0
        return Execution(fix_reports.STATUS, terms, state, filled, cost_units, order.update_ns, 0, 0, "", reason)

    async def evicted_status(self, caller: Caller, account_id: str, order_id: int) -> Execution | None:
        """Return the status of one of the caller's orders that only the history still has. Raises ApiError."""
        accounts = [one for one in self._accounts(caller, "") if account_id in ("", one.account_id)]
        if not accounts or order_id in self._machine.orders or not 0 < order_id <= self._machine.order_count:
            return None
        one = await evicted_orders.view(self._context, accounts, order_id)
        if one is None:
            return None
        terms = fix_reports.OrderTerms(
            one.order_id, one.client_order_id, one.account_id, one.instrument_id, one.direction, one.offset, one.volume,
            0 if one.price_type else one.price_ticks * one.tick_units, one.price_type, one.time_condition,
            one.volume_condition, one.gtd_day, one.source,
        )  # fmt: skip
        progress = one.state, one.volume - one.left, one.filled_cost * one.tick_units
        return Execution(fix_reports.STATUS, terms, *progress, one.update_ns, 0, 0, "", one.cancel_reason)

    def conditions(self, order_id: int) -> dict[str, object]:
        """Return the conditions of an order that `find` returned, with the names and values of an order request."""
        order = self._machine.orders[order_id]
        return {
            "offset": Offset(order.offset).name,
            "post_only": order.post_only,
            "volume_condition": VolumeCondition(order.volume_condition).name,
            "min_volume": order.min_volume,
            "time_condition": TimeCondition(order.time_condition).name,
            "self_trade": SelfTrade(order.self_trade).name.lower(),
        }

    def live_orders(self, caller: Caller, account_id: str, instrument_id: str, direction: int) -> list[int]:
        """Return the ids of the caller's open orders that match the given filters. An empty filter matches every order.
        Raises ApiError.
        """
        accounts = self._accounts(caller, account_id)
        request_cost.count_scanned(sum(len(account.live) for account in accounts))
        return [
            order.order_id
            for account in accounts
            for order in account.live.values()
            if instrument_id in ("", order.instrument.instrument_id) and direction in (0, order.direction)
        ]

    def phase(self, instrument_id: str) -> int:
        """Return the current trading phase of a listed instrument, such as auction or continuous trading."""
        return self._machine.instruments[instrument_id].phase
