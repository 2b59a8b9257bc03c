"""`ReqOrderInsert` and `ReqOrderAction`. An accepted request has no reply: the private flow reports its result."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Final

import trio
from msgspec import UNSET
from msgspec.structs import replace

from api.ctp.front.conditionals import ConditionalOrders
from api.ctp.front.frames import UNANSWERED_MAX, Malformed, Request
from api.ctp.front.login import Login
from api.ctp.records import errors, new_orders
from api.ctp.records import orders as records
from api.ctp.records.common import DATED_LOTS
from api.ctp.records.errors import Refusal, refusal_of
from api.ctp.records.order_key import TERMS, OrderKey
from qaexchange import Cancel, ClientError, Conflict, NewOrder, Order, OrderResult, Ticket, Unauthenticated

OnFailure = Callable[[ClientError], Awaitable[None]]

FINISHED_MAX: Final = 10_000  # finished orders that a cancel can still name by OrderRef
PAST_NS: Final = 1  # a deadline that has always passed
DELETE: Final = "0"  # ActionFlag
UNTIL_CANCELLED: Final = "5"  # TimeCondition


class OrderEntry:
    """Sends a session's orders and cancels in the order of their arrival. Keep `collect` running in a task."""

    def __init__(self, login: Login, conditionals: ConditionalOrders, *, strict: bool) -> None:
        self._login = login
        self._link = login.link
        self._conditionals = conditionals
        self._strict = strict
        self._last_reference = -1
        self._order_ids: dict[tuple[int, str], str] = {}  # of live orders, by SessionID and OrderRef
        self._finished: dict[tuple[int, str], None] = {}
        self._unreported: dict[tuple[int, str], tuple[int, Ticket]] = {}  # with their serial numbers
        # The socket limits the number of tickets without a result.
        self._failures, self._waiting = trio.open_memory_channel[tuple[ClientError, OnFailure]](math.inf)

    async def collect(self) -> None:
        """Report rejections. Raises ClientError, after which the program reconnects and learns the outcome."""
        async for error, failed in self._waiting:
            await failed(error)

    def _queue_failure(self, failed: OnFailure, results: list[object]) -> None:
        if isinstance(results[0], ClientError):  # a request that succeeds wakes no task
            self._failures.send_nowait((results[0], failed))

    def remember(self, key: OrderKey, order: Order) -> None:
        if order.alive:
            self._order_ids[key.name] = order.order_id
            return
        self._order_ids.pop(key.name, None)
        self._finished[key.name] = None
        if len(self._finished) > 2 * FINISHED_MAX:
            self._finished = dict.fromkeys(list(self._finished)[FINISHED_MAX:])

    def acknowledge(self, key: OrderKey) -> bool:
        """Return True if this is the first news of an order that the program waits for."""
        if self._unreported.get(key.name, (0, None))[0] != key.serial or not key.serial:
            return False
        del self._unreported[key.name]
        self._link.answered(key.serial)
        return True

    # Orders

    async def insert(self, request: Request) -> None:
        if len(self._unreported) >= UNANSWERED_MAX:
            raise Malformed(f"more than {UNANSWERED_MAX} orders are unanswered")
        try:
            if self._strict and self._login.account_id not in self._login.market.confirmed:
                raise Refusal(errors.NOT_CONFIRMED, "请先确认结算单")
            if self._strict and request.row["TimeCondition"] == UNTIL_CANCELLED:
                raise Refusal(errors.BAD_FIELD, "TimeCondition 不能是 '5'，交易所不接受撤销前有效的委托")
            key, order = await self._read(request)
            self._check_reference(key)
            if key.terms[-1] == new_orders.IMMEDIATELY:
                await self._submit(request, key, order)
            else:
                await self._conditionals.place(request, key, order)
        except Refusal as refusal:
            self._refuse(request, refusal)

    async def recover(self, lost: Iterable[Request], orders: Iterable[Order]) -> None:
        """Settle the orders that an earlier connection left unanswered. `orders` are those that the exchange has.

        An absent order may still be on its way. It is therefore sent again with the same key and a deadline in the
        past: whichever copy arrives first counts, and this one is cancelled without trading. A conditional
        order is sent as a plain one, since both kinds share their keys.
        """
        placed = {records.key_of(order)[:2] for order in orders} | self._conditionals.placed()
        for request in lost:
            if (request.session, request.serial) in placed:
                self._link.answered(request.serial)
                continue
            try:
                key, order = await self._read(request)
            except Refusal as refusal:
                self._refuse(request, refusal)
            else:
                await self._submit(request, key, replace(order, deadline_ns=PAST_NS))

    async def _read(self, request: Request) -> tuple[OrderKey, NewOrder]:
        row = request.row
        key = new_orders.key_of(row, request.session, request.serial)
        terms = await self._login.market.find(row["ExchangeID"], row["InstrumentID"])
        row["ExchangeID"] = terms.exchange_id
        return key, new_orders.new_order(self._login.account_id, terms, row, key)

    def _check_reference(self, key: OrderKey) -> None:
        text = key.reference.strip()
        if text.isdigit():
            if int(text) <= self._last_reference:
                raise Refusal(errors.REFERENCE_REUSED, f"OrderRef {text} 须大于 {self._last_reference}")
            self._last_reference = int(text)
        elif key.name in self._unreported or key.name in self._order_ids or key.name in self._finished:
            raise Refusal(errors.REFERENCE_REUSED, f"OrderRef {text} 已被使用")

    async def _submit(self, request: Request, key: OrderKey, order: NewOrder) -> None:
        ticket = await self._login.socket.begin([order])
        self._unreported[key.name] = key.serial, ticket
        ticket.on_results = partial(self._queue_failure, partial(self._insert_failed, request, key, order))

    async def _insert_failed(self, request: Request, key: OrderKey, order: NewOrder, error: ClientError) -> None:
        is_second_copy = order.deadline_ns == PAST_NS
        refusal = refusal_of(error)
        is_undecided = refusal.number == errors.TRY_AGAIN or isinstance(error, Unauthenticated)
        if request.session != self._link.session_id and is_undecided:
            raise error  # the first copy can still trade, so the next login tries again
        if is_second_copy and isinstance(error, Conflict) and key.name in self._unreported:  # the first has arrived
            if key.terms[-1] == new_orders.IMMEDIATELY:  # repeating it returns its result; no event reports a rejection
                await self._submit(request, key, replace(order, deadline_ns=UNSET))
                return
            await self._conditionals.catch_up()
            if key[:2] in self._conditionals.placed():
                self.acknowledge(key)
        if not self.acknowledge(key):
            return
        # Only an order's record can name an earlier session.
        if request.session != self._link.session_id or error.code in errors.BY_EXCHANGE:
            self._reject(request, key, records.LOST_TEXT if is_second_copy else error.message_zh)
            return
        if refusal.number == errors.TOO_FEW_LOTS and request.row["ExchangeID"] in DATED_LOTS:
            refusal.number = errors.TOO_FEW_LOTS_TODAY if order.offset == "CLOSETODAY" else errors.TOO_FEW_OLDER_LOTS
        elif refusal.number == errors.TRY_AGAIN:
            refusal.number = errors.NOT_SENT
        self._refuse(request, refusal)

    def _refuse(self, request: Request, refusal: Refusal) -> None:
        """Report an order as rejected by the broker."""
        if request.session != self._link.session_id:  # a program would take the reply for one to its new session
            row = request.row
            terms = "".join(row[name][:1] or "1" for name in TERMS)
            key = OrderKey(request.session, request.serial, terms, row["RequestID"], row["OrderRef"])
            self._reject(request, key, records.LOST_TEXT)
            return
        self._link.refuse(request, refusal)
        self._link.push("OnErrRtnOrderInsert", request.row, self._link.info(refusal))

    def _reject(self, request: Request, key: OrderKey, reason: str) -> None:
        """Report an order as rejected by the exchange."""
        row = records.unplaced(request.row, key, self._login.market.now_ns())
        self._link.answered(request.serial)
        self._link.push("OnRtnOrder", records.submitted(row))
        self._link.push("OnRtnOrder", records.rejected(row, reason))

    # Cancels

    async def cancel(self, request: Request) -> None:
        try:
            await self._cancel(request)
        except Refusal as refusal:
            self._refuse_cancel(request, refusal)
        except ClientError as error:
            self._refuse_cancel(request, refusal_of(error))

    async def _cancel(self, request: Request) -> None:
        row = request.row
        if row["ActionFlag"] != DELETE:
            raise Refusal(errors.BAD_CANCEL_FIELD, f"ActionFlag 不能是 {row['ActionFlag']!r}，可用 0")
        if await self._conditionals.cancel(row):
            return
        order_id = await self._find(row["OrderSysID"].strip(), (row["SessionID"], row["OrderRef"].strip()))
        ticket = await self._login.socket.begin([Cancel(self._login.account_id, order_id)])
        ticket.on_results = partial(self._queue_failure, partial(self._cancel_failed, request))

    async def _find(self, system_id: str, name: tuple[int, str]) -> str:
        if system_id.isascii() and system_id.isdigit():
            return f"O{int(system_id):010}"
        if name in self._unreported:  # a cancel may come before the order's first callback
            (result,) = await self._unreported[name][1].wait()
            if isinstance(result, OrderResult):
                return result.order_id
        if name in self._order_ids:
            return self._order_ids[name]
        if name in self._finished:
            raise Refusal(errors.ORDER_FINISHED, "委托已成交或已撤销")
        raise Refusal(errors.NO_ORDER, "没有这笔委托")

    async def _cancel_failed(self, request: Request, error: ClientError) -> None:
        self._refuse_cancel(request, refusal_of(error))

    def _refuse_cancel(self, request: Request, refusal: Refusal) -> None:
        self._link.refuse(request, refusal)
        row = request.row | {"OrderActionStatus": "c", "StatusMsg": refusal.text}
        self._link.push("OnErrRtnOrderAction", row, self._link.info(refusal))
