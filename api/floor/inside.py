"""The floor for sockets that are served in the process of the exchange: `port.Floor` on the live state."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from typing import Any, Final, Protocol, TypeVar

from api import cost, reads
from api.context import ApiContext
from api.errors import TOKEN_REVOKED, ApiError, Refused, Unauthenticated
from api.floor import handlers, listing, past, portfolios, questions
from api.floor.facts import Caller, Contract, Holdings, PrivateEvents, caller_of
from api.floor.port import Done
from api.floor.replies import OrderResponse, QueryResponse
from api.floor.requests import Order
from api.floor.submissions import Submissions
from api.identity.permissions import P
from api.identity.principal import Principal, identify
from api.identity.tokens import Tokens, claims_of
from api.leader import Leadership
from api.limits import Rates
from api.operations import Answers
from consensus.errors import ConsensusError
from node.exchange.codec import encode_command
from node.exchange.commands import ArmSession
from node.exchange.events import CommandRejected
from node.exchange.presence import key_of
from node.market.candles import Bar

T = TypeVar("T")
L = TypeVar("L")
MS_NS: Final = 1_000_000
PRINCIPALS_MAX: Final = 16_384  # that are kept


class Errands(Protocol):
    """`errands.Errands`: what takes the whole front door."""

    def identify(self, token: str, address: str) -> Principal: ...

    async def run(self, work: Any) -> Any: ...


class Inside:
    def __init__(
        self,
        context: ApiContext,
        tokens: Tokens,
        leadership: Leadership,
        answers: Answers,
        errands: Errands,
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
        self._principal = lru_cache(PRINCIPALS_MAX)(self._made_principal)  # to make one costs as much as a command
        self._candles = hub.market.candles
        self._closed_bars_of: dict[int, list[Bar]] = {}  # by who asks for them
        self._answering: dict[type, Callable[[Any], Any]] = {
            questions.Identify: self._identify,
            questions.IdentifyTicket: lambda ask: caller_of(errands.identify(ask.token, ask.address)),
            questions.IsGood: lambda ask: self._is_good(ask.caller),
            questions.InUse: lambda ask: tokens.hear(ask.caller.claims),
            questions.Oversteps: self._oversteps,
            questions.OthersHere: lambda ask: hub.attendance.count(ask.user_id, ask.session),
            questions.HoldsLease: lambda _: replica.holds_lease(),
            questions.OfClient: self._of_client,
            questions.NewestEvent: lambda ask: hub.private.of(ask.user_id).seq,
            questions.Events: self._events,
            questions.Named: self._named,
            questions.Look: lambda ask: hub.market.picture(ask.instrument_id, ask.levels),
            questions.Listed: self._listed,
            questions.AllListed: lambda _: listing.catalogue(self._machine),
            questions.MainContracts: lambda _: listing.main_contracts(self._machine),
            questions.About: lambda ask: listing.details(self._machine, self._machine.instruments[ask.instrument_id]),
            questions.TradingDay: lambda _: self._machine.trading_day,
            questions.DayBegan: lambda _: self._candles.opened_ns,
            questions.OpenBar: lambda ask: self._candles.current(ask.instrument_id, ask.period),
            questions.ClosedBars: self._closed_bars,
            questions.PortfolioOf: lambda ask: portfolios.portfolio(context, ask),
            questions.SizeOf: lambda ask: portfolios.size(context, ask),
            questions.LotsHeld: lambda ask: portfolios.held(self._machine, ask),
            questions.LastPrices: self._last_prices,
            questions.BehindOrder: lambda ask: portfolios.behind(self._machine, ask),
            questions.StatementOf: lambda ask: portfolios.statement(self._machine, ask),
            questions.ConditionalsOf: lambda ask: portfolios.conditionals(self._machine, ask),
            questions.MarginOf: lambda ask: portfolios.margin(self._machine, ask),
            questions.EndOfDay: lambda ask: listing.end_of(
                self._machine, self._machine.instruments[ask.instrument_id], ask.day
            ),
        }
        self._doing: dict[type, Callable[[Any], Awaitable[Any]]] = {
            questions.LookUp: self._look_up,
            questions.ReadNow: self._read_now,
            questions.Admit: self._admit,
            questions.Arm: self._arm,
            questions.Everything: self._everything,
            questions.MarketRows: lambda work: past.rows(context, work.sql, work.whose),
            questions.LogIn: errands.run,
            questions.MoveMoney: errands.run,
            questions.ChangePassword: errands.run,
            questions.PlaceConditional: errands.run,
            questions.CancelConditional: errands.run,
        }
        # How it begins to be told to somebody, and how it ends.
        self._telling: dict[type, tuple[Callable[[Any, Any], None], Callable[[Any, Any], None]]] = {
            questions.NodeLife: (
                lambda _, socket: hub.sockets.setdefault(socket),
                lambda _, socket: hub.sockets.pop(socket, None),
            ),
            questions.Seat: (
                lambda topic, guest: hub.attendance.enter(guest, topic.user_id, topic.session, topic.key_id),
                lambda topic, guest: hub.attendance.leave(guest, topic.user_id, topic.session),
            ),
            questions.PrivateLife: (
                lambda topic, listener: hub.private.listen(listener, topic.user_id),
                lambda topic, listener: hub.private.leave(listener, topic.user_id),
            ),
            questions.Book: (
                lambda topic, onlooker: hub.market.look(
                    onlooker, topic.instrument_id, (topic.levels, topic.recorded_levels)
                ),
                lambda topic, onlooker: hub.market.look_away(onlooker, topic.instrument_id),
            ),
            questions.Announcements: (
                lambda _, reader: hub.market.readers.setdefault(reader),
                lambda _, reader: hub.market.readers.pop(reader, None),
            ),
            questions.Change: (
                lambda topic, watcher: hub.changes.watch(watcher, (topic.channel, topic.subject)),
                lambda topic, watcher: hub.changes.leave(watcher, (topic.channel, topic.subject)),
            ),
        }

    def submit(self, caller: Caller, orders: Sequence[Order], done: Done) -> dict[int, OrderResponse]:
        return self._submissions.enter(self._principal(caller.user_id, caller.key_id), orders, done)

    def ask(self, question: questions.Question[T]) -> T:
        return self._answering[type(question)](question)  # type: ignore[no-any-return]

    async def do(self, work: questions.Work[T], *_following: questions.Question[Any]) -> T:
        try:
            return await self._doing[type(work)](work)  # type: ignore[no-any-return]
        except ConsensusError as error:
            raise self._leadership.error(error) from None

    def listen(self, topic: questions.Topic[L], listener: L) -> None:
        self._telling[type(topic)][0](topic, listener)

    def leave(self, topic: questions.Topic[L], listener: L) -> None:
        self._telling[type(topic)][1](topic, listener)

    def _made_principal(self, user_id: str, key_id: str) -> Principal:
        return Principal(self._machine.users[user_id], claims_of(user_id, key_id))

    # Answers

    def _identify(self, asked: questions.Identify) -> Caller:
        found = identify(self._tokens, self._machine, asked.token, asked.address)
        found.require_factor()
        return caller_of(found)

    def _is_good(self, caller: Caller) -> bool:
        return caller.claims.hold(self._machine.users[caller.user_id])

    def _oversteps(self, asked: questions.Oversteps) -> bool:
        caller = asked.caller
        if not caller.key_id or caller.may(P.CANCEL_ORDER):
            return False
        if self._context.hub.attendance.holder(caller.user_id, asked.session) not in (None, caller.key_id):
            return True
        return asked.arms or key_of(caller.user_id, asked.session) in self._machine.presence.armed

    def _of_client(self, asked: questions.OfClient) -> QueryResponse:
        question, principal = asked.question, self._principal(asked.caller.user_id, asked.caller.key_id)
        try:
            principal.require(handlers.ALLOWED[type(question)])
            refuses = not principal.may(cost.OVERSEES)
            with cost.Meter(self._rows, principal.user_id, cost.ORDINARY_SOCKET_ROWS, refuses=refuses):
                data = handlers.ANSWERS[type(question)](self._context, principal, question)
        except ApiError as error:
            return QueryResponse(id=question.id, success=False, error=error.body)
        return QueryResponse(id=question.id, success=True, data=data)

    def _events(self, asked: questions.Events) -> PrivateEvents | None:
        events = self._private.of(asked.user_id).since(asked.after, asked.most)
        return None if events is None else PrivateEvents(asked.after + 1, events)

    def _named(self, asked: questions.Named) -> Contract:
        instrument_id = reads.instrument(self._machine, asked.name).instrument_id
        return self._context.hub.market.contracts.of(instrument_id)

    def _listed(self, asked: questions.Listed) -> dict[str, Contract]:
        listed, of = self._machine.instruments, self._context.hub.market.contracts.of
        return {name: of(name) for name in asked.instrument_ids if name in listed}

    def _last_prices(self, asked: questions.LastPrices) -> list[int]:
        instruments = self._machine.instruments
        return [instruments[instrument_id].last_ticks for instrument_id in asked.instrument_ids]

    def _closed_bars(self, asked: questions.ClosedBars) -> list[Bar]:
        candles, waiting = self._candles, self._closed_bars_of
        candles.catch_up()
        for bars in waiting.values():
            bars += candles.closed or ()
        closed = waiting.pop(asked.asker, [])
        if asked.more:
            waiting[asked.asker] = []
        candles.closed = [] if waiting else None
        return closed

    # Work

    async def _look_up(self, _work: questions.LookUp) -> None:
        pass

    async def _read_now(self, _work: questions.ReadNow) -> None:
        await self._context.replica.read_now()

    async def _admit(self, work: questions.Admit) -> None:
        await self._context.replica.read_now()
        if not self._is_good(work.caller):
            raise Unauthenticated(code=TOKEN_REVOKED)

    async def _arm(self, work: questions.Arm) -> int:
        armed = self._machine.presence.armed.get(key_of(work.user_id, work.session))
        if armed is None and not work.grace_ms:
            return 0
        grace_ns = work.grace_ms * MS_NS if work.grace_ms is not None else armed.grace_ns if armed is not None else 0
        connection = self._context.random_bytes(8).hex()
        command = ArmSession(work.user_id, work.session, connection, grace_ns)
        (receipt,) = await self._context.replica.submit([encode_command(command)])
        answer = receipt.result[0]
        if isinstance(answer, CommandRejected):
            raise Refused(answer.code, answer.detail)
        return grace_ns // MS_NS

    async def _everything(self, work: questions.Everything) -> Holdings:
        await self._rows.cleared(work.user_id)
        moment = self._machine.index, self.ask(questions.NewestEvent(work.user_id))
        with cost.Meter(self._rows, work.user_id, cost.ORDINARY_SOCKET_ROWS, refuses=False):
            return Holdings(*moment, **await reads.snapshot(self._machine.users[work.user_id], work.orders_max))
