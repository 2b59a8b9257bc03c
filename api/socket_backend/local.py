"""The `Backend` implementation for WebSockets served in the node's own process. It reads the exchange's state
directly.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from typing import Any, Final, Protocol, TypeVar

from api.access.identity import actions, forwarded
from api.access.identity.principal import Principal, identify
from api.access.identity.tokens import Tokens, claims_of
from api.access.limits import request_cost
from api.access.limits.pacing import pace
from api.access.limits.rate import Rates
from api.base.errors import PERMISSION_DENIED, TOKEN_REVOKED, ApiError, ErrorBody, Refused, Unauthenticated
from api.context.leader import Leadership
from api.context.parts import ApiContext
from api.operations.commands.results import ResultBuilder
from api.operations.queries import products
from api.operations.queries import state as queries_state
from api.socket_backend import handlers, listing, portfolios
from api.socket_backend import history as backend_history
from api.socket_backend import queries as backend_queries
from api.socket_backend.interface import Done
from api.socket_backend.records import PACKED_REQUESTS
from api.socket_backend.replies import OrderResponse, QueryResponse
from api.socket_backend.requests import Order
from api.socket_backend.submissions import Submissions
from api.socket_backend.values import Caller, Contract, Holdings, PrivateEvents, caller_of
from consensus.errors import ConsensusError
from node.exchange.codec import encode_command
from node.exchange.commands import ArmSession
from node.exchange.events import CommandRejected
from node.exchange.identity.cancel_on_disconnect import key_of
from node.views.candles import Bar
from node.views.exchange_identity import identity_of

T = TypeVar("T")
L = TypeVar("L")
MS_NS: Final = 1_000_000
PRINCIPALS_MAX: Final = 16_384  # cache size


class RestCallsPort(Protocol):
    """The interface for WebSocket requests that reuse REST handlers, such as logins and transfers. Implemented by
    `rest_calls.RestCalls`.
    """

    def identify(self, token: str, address: str) -> Principal: ...

    def record_denial(self, denial: backend_queries.RecordDenial) -> None: ...

    async def run(self, operation: Any) -> Any: ...


class LocalBackend:
    takes_rows = True

    def __init__(
        self,
        context: ApiContext,
        tokens: Tokens,
        leadership: Leadership,
        answers: ResultBuilder,
        rest_calls: RestCallsPort,
        rates: Rates,
    ) -> None:
        hub, replica = context.hub, context.replica
        self._context = context
        self._machine = context.machine
        self._tokens = tokens
        self._leadership = leadership
        self._submissions = Submissions(context, leadership, answers, rates)
        self._rows = rates.rows
        self._private = hub.private
        # Building a principal costs as much as a command.
        self._principal = lru_cache(PRINCIPALS_MAX)(self._made_principal)
        self._candles = hub.market.candles
        self._closed_bars_of: dict[int, list[Bar]] = {}  # bars not yet fetched, by process
        self._query_handlers: dict[type, Callable[[Any], Any]] = {
            backend_queries.Identify: self._identify,
            backend_queries.IdentifyTicket: lambda query: caller_of(
                rest_calls.identify(query.token, query.address), query.address
            ),
            backend_queries.ForwardedFrom: self._forwarded_from,
            backend_queries.IsTokenValid: lambda query: self._is_good(query.caller),
            backend_queries.MarkInUse: lambda query: tokens.hear(query.caller.claims),
            backend_queries.RecordDenial: rest_calls.record_denial,
            backend_queries.ExceedsKeyScope: self._oversteps,
            backend_queries.OtherSessionCount: lambda query: hub.session_registry.count(query.user_id, query.session),
            backend_queries.ExchangeIdentity: lambda _: identity_of(self._machine),
            backend_queries.HoldsLease: lambda _: replica.holds_lease(),
            backend_queries.ClientQuery: self._of_client,
            backend_queries.NewestEvent: lambda query: hub.private.of(query.user_id).seq,
            backend_queries.Events: self._events,
            backend_queries.ResolveInstrument: self._named,
            backend_queries.MarketSnapshotOf: lambda query: hub.market.market_snapshot(
                query.instrument_id, query.levels
            ),
            backend_queries.Listed: self._listed,
            backend_queries.AllListed: lambda _: listing.catalogue(self._machine),
            backend_queries.MainContracts: lambda _: products.main_contracts(self._machine),
            backend_queries.ProductOf: lambda query: listing.product(self._machine, query.product),
            backend_queries.DetailsOf: lambda query: listing.details(
                self._machine, self._machine.instruments[query.instrument_id]
            ),
            backend_queries.ImportVersion: lambda asked: listing.import_version(self._machine, asked.instrument_ids),
            backend_queries.TradingDay: lambda _: self._machine.trading_day,
            backend_queries.DayBegan: self._day_began,
            backend_queries.RemovalCount: lambda asked: listing.removal_count(self._machine, asked.instrument_ids),
            backend_queries.BustVersion: lambda asked: listing.bust_version(self._machine, asked.instrument_ids),
            backend_queries.OpenBar: lambda query: self._candles.current(query.instrument_id, query.period),
            backend_queries.BarsAreBehind: lambda query: self._candles.is_behind,
            backend_queries.ClosedBars: self._closed_bars,
            backend_queries.PortfolioOf: lambda query: portfolios.portfolio(context, query),
            backend_queries.EndedSince: lambda query: portfolios.ended(context, query),
            backend_queries.SizeOf: lambda query: portfolios.size(context, query),
            backend_queries.LotsHeld: lambda query: portfolios.held(self._machine, query),
            backend_queries.LastPrices: self._last_prices,
            backend_queries.LookUpOrder: lambda query: portfolios.look_up_order(self._machine, query),
            backend_queries.StatementOf: lambda query: portfolios.statement(self._machine, query),
            backend_queries.ConditionalsOf: lambda query: portfolios.conditionals(self._machine, query),
            backend_queries.MarginOf: lambda query: portfolios.margin(self._machine, query),
            backend_queries.EndOfDay: lambda query: listing.end_of(
                self._machine, self._machine.instruments[query.instrument_id], query.day
            ),
        }
        self._operations: dict[type, Callable[[Any], Awaitable[Any]]] = {
            backend_queries.CatchUp: self._catch_up,
            backend_queries.ReadNow: self._read_now,
            backend_queries.PrepareQuotes: self._prepare_quotes,
            backend_queries.PrepareChart: lambda asked: backend_history.prepare_chart(context, asked.instrument_id),
            backend_queries.Admit: self._admit,
            backend_queries.Arm: self._arm,
            backend_queries.HoldingsOf: self._everything,
            backend_queries.MarketRows: lambda asked: backend_history.rows(
                context, asked.sql, asked.whose, asked.charted, asked.series
            ),
            backend_queries.PastStatement: lambda operation: backend_history.statement(context, operation),
            backend_queries.PastFills: lambda operation: backend_history.fills(context, operation),
            backend_queries.PastClientQuery: self._of_client_from_history,
            backend_queries.LogIn: rest_calls.run,
            backend_queries.MoveMoney: rest_calls.run,
            backend_queries.ChangePassword: rest_calls.run,
            backend_queries.PlaceConditional: rest_calls.run,
            backend_queries.CancelConditional: rest_calls.run,
        }
        # The subscribe and unsubscribe functions of each topic.
        self._topics: dict[type, tuple[Callable[[Any, Any], None], Callable[[Any, Any], None]]] = {
            backend_queries.NodeEvents: (
                lambda _, socket: hub.sockets.setdefault(socket),
                lambda _, socket: hub.sockets.pop(socket, None),
            ),
            backend_queries.SessionClaim: (
                lambda topic, holder: hub.session_registry.enter(holder, topic.user_id, topic.session, topic.key_id),
                lambda topic, holder: hub.session_registry.leave(holder, topic.user_id, topic.session),
            ),
            backend_queries.UserEvents: (
                lambda topic, listener: hub.private.listen(listener, topic.user_id),
                lambda topic, listener: hub.private.leave(listener, topic.user_id),
            ),
            backend_queries.Book: (
                lambda topic, listener: hub.market.add_listener(
                    listener, topic.instrument_id, (topic.levels, topic.recorded_levels), passive=topic.passive
                ),
                lambda topic, listener: hub.market.remove_listener(listener, topic.instrument_id),
            ),
            backend_queries.Announcements: (
                lambda _, reader: hub.market.readers.setdefault(reader),
                lambda _, reader: hub.market.readers.pop(reader, None),
            ),
            backend_queries.Change: (
                lambda topic, watcher: hub.changes.watch(watcher, (topic.channel, topic.subject)),
                lambda topic, watcher: hub.changes.leave(watcher, (topic.channel, topic.subject)),
            ),
        }

    def submit(self, caller: Caller, orders: Sequence[Order], done: Done) -> dict[int, OrderResponse]:
        refusals = self._submissions.enter(self._principal(caller.user_id, caller.key_id), orders, done)
        for index, refusal in refusals.items():
            self._record_if_denied(caller, orders[index], refusal.error)
        return refusals

    def _record_if_denied(self, caller: Caller, request: Any, error: ErrorBody | None) -> None:
        if error is None or error.code != PERMISSION_DENIED.code:
            return
        if type(request) in PACKED_REQUESTS:
            name = "packed order or cancel"
        else:
            name = request.__struct_config__.tag
        self.ask(backend_queries.RecordDenial(caller, f"/ws {name}", error.message))

    def ask(self, query: backend_queries.Query[T]) -> T:
        return self._query_handlers[type(query)](query)  # type: ignore[no-any-return]

    async def do(self, operation: backend_queries.Operation[T], *_following: backend_queries.Query[Any]) -> T:
        try:
            return await self._operations[type(operation)](operation)  # type: ignore[no-any-return]
        except ConsensusError as error:
            raise self._leadership.error(error) from None

    def listen(self, topic: backend_queries.Topic[L], listener: L) -> None:
        self._topics[type(topic)][0](topic, listener)

    def leave(self, topic: backend_queries.Topic[L], listener: L) -> None:
        self._topics[type(topic)][1](topic, listener)

    def _made_principal(self, user_id: str, key_id: str) -> Principal:
        return Principal(self._machine.users[user_id], claims_of(user_id, key_id))

    # Queries

    def _day_began(self, _query: backend_queries.DayBegan) -> int:
        return self._candles.day_began_ns

    def _forwarded_from(self, query: backend_queries.ForwardedFrom) -> str:
        context = self._context
        now_s = context.clock.wall_ns() / 1e9
        return forwarded.address_in(query.headers, context.security.keys, cluster=context.cluster, now_s=now_s) or ""

    def _identify(self, query: backend_queries.Identify) -> Caller:
        found = identify(self._tokens, self._machine, query.token, query.address)
        found.require_factor()
        return caller_of(found, query.address)

    def _is_good(self, caller: Caller) -> bool:
        return caller.claims.hold(self._machine.users[caller.user_id]) and not self._tokens.has_lapsed(caller.claims)

    def _oversteps(self, query: backend_queries.ExceedsKeyScope) -> bool:
        caller = query.caller
        if not caller.key_id or actions.CANCEL_ORDER.admits(caller.permissions):
            return False
        if self._context.hub.session_registry.holder(caller.user_id, query.session) not in (None, caller.key_id):
            return True
        return query.arms or key_of(caller.user_id, query.session) in self._machine.presence.armed

    def _of_client(self, query: backend_queries.ClientQuery) -> QueryResponse | None:
        request, principal = query.question, self._principal(query.caller.user_id, query.caller.key_id)
        try:
            principal.require(handlers.ALLOWED[type(request)])
            with self._meter(principal):
                data = handlers.QUERY_HANDLERS[type(request)](self._context, principal, request)
        except ApiError as error:
            self._record_if_denied(query.caller, request, error.body)
            return QueryResponse(id=request.id, success=False, error=error.body)
        return None if data is None else QueryResponse(id=request.id, success=True, data=data)

    def _meter(self, principal: Principal) -> request_cost.Meter:
        refuses = not principal.may(request_cost.EXEMPT_PERMISSION)
        return request_cost.Meter(self._rows, principal.user_id, request_cost.ORDINARY_SOCKET_ROWS, refuses=refuses)

    def _events(self, query: backend_queries.Events) -> PrivateEvents | None:
        events = self._private.of(query.user_id).since(query.after, query.most)
        return None if events is None else PrivateEvents(query.after + 1, events)

    def _named(self, query: backend_queries.ResolveInstrument) -> Contract:
        instrument_id = queries_state.instrument(self._machine, query.name, ended_codes=False).instrument_id
        return self._context.hub.market.contracts.of(instrument_id)

    def _listed(self, query: backend_queries.Listed) -> dict[str, Contract]:
        listed, of = self._machine.instruments, self._context.hub.market.contracts.of
        return {name: of(name) for name in query.instrument_ids if name in listed}

    def _last_prices(self, query: backend_queries.LastPrices) -> list[int]:
        instruments = self._machine.instruments
        return [instruments[instrument_id].last_ticks for instrument_id in query.instrument_ids]

    def _closed_bars(self, query: backend_queries.ClosedBars) -> list[Bar]:
        candles, waiting = self._candles, self._closed_bars_of
        candles.catch_up()
        for bars in waiting.values():
            bars += candles.closed or ()
        closed = waiting.pop(query.asker, [])
        if query.more:
            waiting[query.asker] = []
        candles.closed = [] if waiting else None
        return closed

    # Operations

    async def _of_client_from_history(self, operation: backend_queries.PastClientQuery) -> QueryResponse:
        request, principal = operation.question, self._principal(operation.caller.user_id, operation.caller.key_id)
        principal.require(handlers.ALLOWED[type(request)])
        with self._meter(principal):
            data = await handlers.from_history(self._context, principal, request, operation.wait_s)
        return QueryResponse(id=request.id, success=True, data=data)

    async def _catch_up(self, _work: backend_queries.CatchUp) -> None:
        if await self._context.replica.catch_up():  # which releases all that waited for it at once
            await pace()

    async def _read_now(self, _work: backend_queries.ReadNow) -> None:
        await self._context.replica.read_now()

    async def _prepare_quotes(self, operation: backend_queries.PrepareQuotes) -> None:
        await self._context.market.prepare_quotes(*operation.instrument_ids)

    async def _admit(self, operation: backend_queries.Admit) -> None:
        if await self._context.replica.read_now() == "barrier":  # which releases all that waited for it at once
            await pace()
        if not self._is_good(operation.caller):
            raise Unauthenticated(code=TOKEN_REVOKED)

    async def _arm(self, operation: backend_queries.Arm) -> int:
        armed = self._machine.presence.armed.get(key_of(operation.user_id, operation.session))
        if armed is None and not operation.grace_ms:
            return 0
        grace_ns = (
            operation.grace_ms * MS_NS if operation.grace_ms is not None else armed.grace_ns if armed is not None else 0
        )
        connection = self._context.security.random_bytes(8).hex()
        command = ArmSession(operation.user_id, operation.session, connection, grace_ns)
        (receipt,) = await self._context.replica.submit([encode_command(command)])
        await pace()
        answer = receipt.result[0]
        if isinstance(answer, CommandRejected):
            raise Refused(answer.code, answer.detail)
        return grace_ns // MS_NS

    async def _everything(self, operation: backend_queries.HoldingsOf) -> Holdings:
        await self._rows.cleared(operation.user_id)
        moment = self._machine.index, self.ask(backend_queries.NewestEvent(operation.user_id))
        with request_cost.Meter(self._rows, operation.user_id, request_cost.ORDINARY_SOCKET_ROWS, refuses=False):
            return Holdings(
                *moment, **await queries_state.snapshot(self._machine.users[operation.user_id], operation.orders_max)
            )
