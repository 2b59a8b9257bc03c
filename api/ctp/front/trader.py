"""The session of a `CThostFtdcTraderApi`: its login, and the parts that then answer its requests."""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import Final

import trio

from api.ctp.front import frames
from api.ctp.front.conditionals import ConditionalOrders
from api.ctp.front.cursor import REPLAY, Cursor
from api.ctp.front.flow import PrivateFlow
from api.ctp.front.frames import Greeting, Malformed, Request
from api.ctp.front.link import Link
from api.ctp.front.login import Login, authenticate
from api.ctp.front.market import Market
from api.ctp.front.order_entry import OrderEntry
from api.ctp.front.queries import Queries
from api.ctp.front.session import Handler, Session
from api.ctp.front.settings import FrontSettings
from api.ctp.front.transfers import Transfers
from api.ctp.interface.layout import Row
from api.ctp.records.common import moment
from api.ctp.records.errors import BAD_LOGIN, UNSUPPORTED, WRONG_OLD_PASSWORD, Refusal, refusal_of
from qaexchange import (
    Account,
    ClientError,
    OutcomeUnknown,
    RateLimited,
    ServerError,
    SocketSettings,
    TradingSocket,
    TrioClient,
    Unauthenticated,
    Unavailable,
)

QUERIES_MAX: Final = 256  # waiting; the front then stops reading the connection
SUSPENDED_RETRY_S: Final = 2.0  # between the logins of a running program whose user is frozen


class TraderSession(Session):
    """`client` is the front's own if the settings have a secret, and otherwise one that has not logged in.

    `authenticated` is called once the exchange has accepted the program's credentials.
    """

    def __init__(
        self,
        link: Link,
        market: Market,
        client: TrioClient,
        nursery: trio.Nursery,
        greeting: Greeting,
        settings: FrontSettings,
        authenticated: Callable[[], object],
    ) -> None:
        super().__init__(link, market)
        self._client = client
        self._nursery = nursery
        self._greeting = greeting
        self._settings = settings
        self._authenticated = authenticated
        self._app_id = ""
        self._lost: list[Request] = []  # orders that an earlier connection did not answer
        self._flow: PrivateFlow | None = None
        self._queries, self._waiting = trio.open_memory_channel[tuple[Handler, Request]](QUERIES_MAX)
        self.handlers["ReqAuthenticate"] = self._authenticate

    async def serve(self) -> None:
        self.market.watchers.add(self._push_status)
        try:
            await super().serve()
        finally:
            self.market.watchers.discard(self._push_status)

    async def handle(self, request: Request) -> None:
        if request.session != self.link.session_id:
            if request.name != "ReqOrderInsert" or self.is_logged_in or len(self._lost) >= frames.UNANSWERED_MAX:
                raise Malformed(f"{request.name} belongs to another session")
            self._lost.append(request)
        elif request.name == "ReqUserLogin" and not self.is_logged_in:
            await self.log_in(request)
        else:
            await super().handle(request)

    async def log_in(self, request: Request) -> None:
        """Raises ClientError unless the credentials are at fault, since vn.py never repeats a failed login."""
        try:
            if self._settings.secret:
                account, is_guessed = await self._client.account(self._settings.account_id), False
            else:
                async with self.market.logins:
                    account, is_guessed = await authenticate(self._client, request.row, self._app_id)
        except Refusal as refusal:
            self.link.refuse(request, refusal)
        except ClientError as error:
            is_busy = isinstance(error, RateLimited) and error.name != "LOGIN_DELAYED"
            if is_busy or isinstance(error, Unavailable | OutcomeUnknown | ServerError):
                raise
            if error.details.get("suspended") and self._greeting.mode == frames.RECONNECT:
                await trio.sleep(SUSPENDED_RETRY_S)  # the library reconnects at once, and the program logs in again
                raise
            self.link.refuse(request, Refusal(BAD_LOGIN, str(refusal_of(error))))
        else:
            self._authenticated()
            self.link.scope.deadline = math.inf
            await self._start(request, account)
            if is_guessed:  # AccountID echoes the user's name, so nothing else shows the account
                text = f"本次登录使用资金账户 {account.account_id}（{account.account_name}），可用 BrokerID 另选"
                self.link.push(
                    "OnRtnTradingNotice", {"SendTime": moment(self.market.now_ns())[1], "FieldContent": text}
                )

    async def catch_up(self) -> None:
        if self._flow is not None:
            await self._flow.positions()

    async def _start(self, request: Request, account: Account) -> None:
        market, start, strict = self.market, self._nursery.start_soon, self._settings.strict
        saved = Cursor.resumed(self._greeting, account.created_at_ns, market.began_ns)
        cursor = saved or Cursor(account.created_at_ns, market.began_ns)
        resumes = cursor.event_seq != REPLAY and not cursor.is_foreign(self._client.exchange_identity)
        socket = await self._nursery.start(self._hold_socket, cursor.event_seq if resumes else None)
        assert isinstance(socket, TradingSocket)
        first_seq = socket.events.seq or 0
        login = Login(self.link, market, self._client, socket, account.account_id)
        conditionals = ConditionalOrders(login)
        entry = OrderEntry(login, conditionals, strict=strict)
        flow = PrivateFlow(login, entry, cursor)
        activity = await flow.load(whole_gap=bool(self._lost) or not resumes)
        feed = await conditionals.load(cursor.began_ns)

        self.welcome(request)
        for row in market.statuses():
            self._push_status(row)
        if saved is None and self._greeting.mode == frames.QUICK:
            flow.skip(activity, first_seq)
        else:
            for row in conditionals.rows(cursor.time_ns):
                self.link.push("OnRtnOrder", row)
            if not resumes:
                await flow.replay(activity, first_seq)
        if saved is not None:
            await entry.recover(self._lost, activity.orders.values())
        else:  # they were meant for another account
            for lost in self._lost:
                self.link.answered(lost.serial)
        self._lost, self._flow = [], flow
        for task in (flow.follow, flow.follow_notices, entry.collect, conditionals.follow_reconnections):
            start(task)
        start(conditionals.follow, feed)
        start(self._answer_queries)

        reconnected = saved is not None and self._greeting.mode == frames.RECONNECT
        queries = Queries(login, flow, conditionals, strict=strict, reconnected=reconnected)
        slow = dict.fromkeys(queries.by_name, queries.answer) | Transfers(login).handlers
        self.handlers |= {name: partial(self._queue, handler) for name, handler in slow.items()}
        self.handlers |= {
            "ReqOrderInsert": entry.insert,
            "ReqOrderAction": entry.cancel,
            "ReqSettlementInfoConfirm": queries.confirm_statement,
            "ReqUserPasswordUpdate": self._change_password,
        }

    async def _hold_socket(self, resume_from: int | None, task_status: trio.TaskStatus[TradingSocket]) -> None:
        identity = self._client.exchange_identity
        settings = SocketSettings(resume_from=resume_from, resume_identity=identity, keep_order=True)
        async with self._client.open_socket(settings) as socket:
            task_status.started(socket)
            await trio.sleep_forever()

    async def _queue(self, handler: Handler, request: Request) -> None:
        """Answer a request in another task, so that orders do not wait for it."""
        await self._queries.send((handler, request))

    async def _answer_queries(self) -> None:
        assert self._flow is not None
        await self._flow.positions()  # fixes the positions at the start of the day
        async for handler, request in self._waiting:
            await self.answer(handler, request)

    def _push_status(self, row: Row) -> None:
        if self.is_logged_in:
            self.link.push("OnRtnInstrumentStatus", row)

    async def _authenticate(self, request: Request) -> None:
        self._app_id = request.row["AppID"]
        self.link.reply(request, request.row | {"AppType": "1"})

    async def _change_password(self, request: Request) -> None:
        row = request.row
        old, new = row.pop("OldPassword"), row.pop("NewPassword")
        if self._settings.secret:
            raise Refusal(UNSUPPORTED, "ctp run 不使用 CTP 密码")
        try:
            await self._client.change_password(old, new)
        except Unauthenticated as error:
            raise Refusal(WRONG_OLD_PASSWORD, str(refusal_of(error))) from None
        self.link.reply(request, row)
