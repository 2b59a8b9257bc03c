"""Order entry and cancellation for one DIFF client. The client's order id is the idempotency key.

A rejected order is reported as a finished order with the reason, because TqSdk shows an order as soon as it is sent and
would otherwise wait for it forever.
"""

from __future__ import annotations

import logging
import math
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from typing import Any, Final

import msgspec
import trio

from api.access.identity import actions
from api.base.errors import OVERLOADED, ApiError, ErrorBody, Forbidden, Malformed, Refused, Unavailable
from api.base.schemas import trading as trading_schemas
from api.diff import requests as rq
from api.diff.errors import display_text, malformed
from api.diff.market_data.quotes import NONE
from api.operations.responses import objects as render
from api.services.shared import Services
from api.socket_backend import requests
from api.socket_backend.access import authorize
from api.socket_backend.queries import LookUpOrder, ResolveInstrument
from api.socket_backend.replies import OrderResponse
from api.socket_backend.values import Contract, LoginResult, OrderLookup
from api.transport.sockets.tracing import submit
from node.exchange import rejects
from node.exchange.types import MONEY_SCALE, TEXT_MAX

log = logging.getLogger(__name__)

IN_FLIGHT_MAX: Final = 4_096  # uncommitted commands per client
LOTS_MAX: Final = 2**53  # the largest exact JSON integer; the exchange's own limits are lower
TOLERANCE: Final = Decimal("1e-6")  # floating-point error allowed in a price, as a fraction of a tick
EXCHANGE_ORDER_ID: Final = re.compile(r"O\d{10}")
NEVER_RECEIVED: Final = "交易所未收到此委托"
PRICE_TYPES: Final = {"ANY": "MARKET"}
# Order fields that the exchange does not support, with the value that asks for nothing.
UNSUPPORTED: Final = {"hedge_flag": "SPECULATION", "contingent_condition": "IMMEDIATELY"}

Tell = Callable[[str, dict[str, Any]], None]  # reports the fields of an order that does not exist on the exchange
Complain = Callable[[ErrorBody, str], None]


@dataclass(slots=True)
class Copies:
    """The uncommitted orders with one id. A client that reconnects can send an order again before it is committed."""

    count: int = 0
    rejected: set[Orders] = field(default_factory=set)  # the clients that wait for the last copy's result


class Orders:
    """Handles one client's orders and cancels for one account."""

    def __init__(
        self,
        services: Services,
        trader: LoginResult,
        key: str,
        tell: Tell,
        complain: Complain,
        broken: Callable[[], None],
        copies: dict[tuple[str, str], Copies] | None = None,
    ) -> None:
        """Create the handler for a DIFF client's orders. It calls `broken` if an order's result cannot be delivered to
        the client. All clients share `copies`, by account and order id.
        """
        self._services = services
        self._backend = services.backend
        self._caller = trader.caller
        self._account_id = trader.account_id
        self._aliases = trader.aliases
        self._broken = broken
        self._key = key
        self._tell = tell
        self._notify_error = complain
        self._placing: set[str] = set()  # the ids of uncommitted orders
        self._copies = {} if copies is None else copies
        self._in_flight = 0

    # Orders

    def insert(self, pack: rq.InsertOrder) -> None:
        """Submit a DIFF client's order. An ApiError is reported to the client instead of being raised."""
        try:
            authorize(self._backend, self._caller, actions.PLACE_ORDER, "DIFF insert_order")
            check_user(self._key, pack.user_id)
            check_account(self._key, self._account_id, pack.account_id, aliases=self._aliases)
            self._services.rates.orders.take(self._caller.user_id)
            order = submission(self._account_id, self._backend.ask(ResolveInstrument(_instrument_id(pack))), pack)
            refusal = self._submit(order, partial(self._placed, pack))
        except ApiError as error:
            refusal = error.body
        if refusal is not None:
            self._report_rejection(pack, refusal)
        else:
            self._placing.add(pack.order_id)
            self._copies.setdefault((self._account_id, pack.order_id), Copies()).count += 1

    def _placed(self, pack: rq.InsertOrder, error: ErrorBody | None) -> None:
        self._placing.discard(pack.order_id)
        copies = self._copies[self._account_id, pack.order_id]
        copies.count -= 1
        if not copies.count:
            del self._copies[self._account_id, pack.order_id]
        if error is not None and error.outcome != "unknown":  # `_report_rejection` looks for earlier attempts
            for client in copies.rejected | {self}:
                client._report_rejection(pack, error)
        elif error is not None:
            self._notify_error(error, "下单")

    def _report_rejection(self, pack: rq.InsertOrder, error: ErrorBody) -> None:
        """Tell the client that its order was rejected. The order is also reported as finished, unless its id belongs to
        another order that exists or is still being submitted.
        """
        found = self._look_up(pack.order_id)
        copies = self._copies.get((self._account_id, pack.order_id))
        is_taken = copies is not None or (found.used and found.order_id)
        if copies is not None:
            copies.rejected.add(self)
        if not is_taken:
            self._tell(pack.order_id, refused_order(self._key, pack, found.time_ns, display_text(error)))
        # A busy node has not compared the two orders, so this one may be a repeat.
        self._notify_error(error, "下单" if is_taken and error.retry != "no" else "下单失败")

    # Cancels

    def cancel(self, pack: rq.CancelOrder) -> None:
        """Cancel a DIFF client's order. An ApiError is reported to the client instead of being raised."""
        order_id = pack.order_id
        try:
            authorize(self._backend, self._caller, actions.CANCEL_ORDER, "DIFF cancel_order")
            check_user(self._key, pack.user_id)
            check_account(self._key, self._account_id, pack.account_id, aliases=self._aliases)
            self._services.rates.cancels.take(self._caller.user_id)
        except ApiError as error:
            self._cancelled(error.body)
            return
        found = self._look_up(order_id)
        if order_id in self._placing:
            self._send(requests.CancelByClientId, order_id, partial(self._own_cancelled, order_id))
        elif found.order_id or found.used:
            self._cancel_known(order_id, found)
        elif 0 < len(order_id) <= TEXT_MAX and not EXCHANGE_ORDER_ID.fullmatch(order_id):
            self._send(requests.CancelByClientId, order_id, partial(self._unseen_cancelled, order_id))
        else:
            self._report_cancelled(order_id, NEVER_RECEIVED)

    def _cancel_known(self, order_id: str, found: OrderLookup) -> None:
        if found.alive:
            self._send(requests.CancelOrder, found.order_id, self._cancelled)
        elif found.order_id:
            self._cancelled(Refused(rejects.ORDER_NOT_FOUND, zh=f"order_id {order_id!r} 的委托已结束").body)
        else:
            self._report_cancelled(order_id, found.detail)

    def _own_cancelled(self, order_id: str, error: ErrorBody | None) -> None:
        """Handle the result of a cancel that followed an uncommitted order of this connection."""
        found = self._look_up(order_id)
        if found.order_id or not found.used:  # otherwise the order's rejection has answered both
            self._unseen_cancelled(order_id, error)

    def _unseen_cancelled(self, order_id: str, error: ErrorBody | None) -> None:
        """Handle the result of a cancel whose order was not committed when the cancel arrived.

        An order that is still absent was typically sent just as a connection dropped. It may yet arrive, so its id is
        used up before it is reported as cancelled.
        """
        is_absent = error is not None and error.code in (
            rejects.ORDER_NOT_FOUND.code,
            rejects.ORDER_NOT_CANCELLABLE.code,
        )
        found = self._look_up(order_id)
        if not is_absent or found.alive or order_id in self._placing:  # that order is newer than the cancel
            self._cancelled(error)
        elif found.used:
            self._cancel_known(order_id, found)
        else:
            self._send(requests.RetireClientId, order_id, partial(self._retired, order_id))

    def _retired(self, order_id: str, error: ErrorBody | None) -> None:
        found = self._look_up(order_id)
        if not found.used:
            self._cancelled(error)
        elif found.order_id:  # the order has just arrived on another connection
            self._cancel_known(order_id, found)
        else:
            self._report_cancelled(order_id, NEVER_RECEIVED)

    def _send(
        self, kind: type[requests.CancelOrder], order_id: str | int, done: Callable[[ErrorBody | None], None]
    ) -> None:
        """Submit a cancel. `done` gets its result, unless it is rejected at once."""
        try:
            self._cancelled(self._submit(kind(account_id=self._account_id, order_id=order_id), done))
        except ApiError as error:
            self._cancelled(error.body)

    def _look_up(self, order_id: str) -> OrderLookup:
        return self._backend.ask(LookUpOrder(self._account_id, order_id))

    def _report_cancelled(self, order_id: str, reason: str) -> None:
        """Report an order as finished that the client believes to be live, and that the exchange will never accept."""
        self._tell(order_id, {"status": "FINISHED", "exchange_order_id": "", "last_msg": f"已撤单: {reason}"})

    def _cancelled(self, error: ErrorBody | None) -> None:
        if error is not None:
            self._notify_error(error, "撤单失败")

    # Helpers

    def _submit(
        self, order: requests.SubmitOrder | requests.CancelOrder, done: Callable[[ErrorBody | None], None]
    ) -> ErrorBody | None:
        """Submit an order or a cancel request, without waiting for the result.

        If it is rejected at once, return or raise the error. Otherwise return None, and call `done` after the commit
        with the error, or with None on success.
        """
        if self._in_flight >= IN_FLIGHT_MAX:
            raise Unavailable(OVERLOADED, zh=f"本连接未完成的下单和撤单已达上限 {IN_FLIGHT_MAX} 笔")
        overloaded = self._services.context.replica.check_admission(
            relief=not self._in_flight or isinstance(order, requests.CANCELS)
        )
        if overloaded is not None:
            raise self._services.leadership.error(overloaded)
        tracer = self._services.context.monitoring.tracer
        committed = partial(self._committed, done)
        refusals = submit(self._backend, tracer, self._caller, [order], committed, trio.current_time())
        if refusals:
            return refusals[0].error
        self._in_flight += 1
        return None

    def _committed(self, done: Callable[[ErrorBody | None], None], replies: Sequence[OrderResponse] | None) -> None:
        """Pass the result of a committed order or cancel to the callback `done`. This must not raise, because an
        exception in a commit callback stops the node.
        """
        self._in_flight -= 1
        try:
            if replies is not None:
                done(replies[0].error)
                return
        except Exception:
            log.exception("could not deliver a command result to user %s", self._caller.user_id)
        self._broken()


def check_user(key: str, user_id: str) -> None:
    """Raise Forbidden if a request's `user_id` names someone other than the logged-in user, `key`."""
    if user_id not in ("", key) and not user_id.startswith(f"{key}."):
        raise Forbidden(zh=f"user_id {user_id!r} 与已登录的用户 {key!r} 不符")


def check_account(
    key: str, account_id: str, named: object, field: str = "account_id", aliases: tuple[str, ...] = ()
) -> None:
    """Raise Malformed if a request names an account by anything but the login's `account_id`, `key` or `aliases`."""
    if named and named not in (account_id, key, *aliases):
        raise malformed(
            f"{field} {str(named)[:TEXT_MAX]!r} 不是已登录的账户 {account_id}；使用其他账户请以“用户名/账户号”登录"
        )


def submission(account_id: str, instrument: Contract, pack: rq.InsertOrder) -> requests.SubmitOrder:
    """Convert a DIFF order to an exchange request. Raises ApiError naming the invalid field."""
    if len(pack.order_id) > TEXT_MAX or not pack.order_id:
        raise malformed(f"order_id 有 {len(pack.order_id)} 个字符，应为 1 至 {TEXT_MAX} 个")
    volume = whole(pack.volume)
    if volume is None:
        raise malformed(f"volume {pack.volume} 不是整数手数")
    for name, neutral in UNSUPPORTED.items():
        if (value := getattr(pack, name)) and str(value).upper() != neutral:
            advice = f"改为 {neutral}" if neutral else "删除该字段"
            raise malformed(f"不支持 {name} {str(value)[:TEXT_MAX]!r}，请{advice}")
    fields = {
        "account_id": account_id,
        "instrument_id": instrument.instrument_id,
        "direction": pack.direction.upper(),
        "offset": pack.offset.upper() or "OPEN",
        "volume": volume,
        "price_type": PRICE_TYPES.get(pack.price_type.upper(), pack.price_type.upper()),
        "time_condition": pack.time_condition.upper(),
        "volume_condition": pack.volume_condition.upper(),
        "client_order_id": pack.order_id,
    }
    if fields["volume_condition"] == "MIN":  # clients fill in a minimum with the other conditions too
        fields["min_volume"] = pack.min_volume or 0
    try:
        order = msgspec.convert(fields | {"type": "submit_order"}, requests.SubmitOrder)
    except msgspec.ValidationError as error:
        raise Malformed(str(error)) from None
    if order.price_type != "LIMIT":
        return order
    if pack.limit_price is None:
        raise malformed("限价单必须填写 limit_price")
    return msgspec.structs.replace(order, price=trading_schemas.Units(units_of(instrument, pack.limit_price)))


def whole(volume: rq.Number) -> int | None:
    """Convert an order volume to an int. Return None if it is fractional or out of range.

    >>> whole(3), whole(Decimal("3.0")), whole(Decimal("3.5")), whole(Decimal("1e99999"))
    (3, 3, None, None)
    """
    return int(volume) if -LOTS_MAX <= volume <= LOTS_MAX and int(volume) == volume else None


def units_of(instrument: Contract, limit_price: rq.Number) -> int:
    """Convert a client's price to integer units of 0.0001. A tiny floating-point error is rounded away; any other price
    that is not a multiple of the tick size raises Refused.
    """
    tick = instrument.terms.tick_units
    exact = Decimal(str(limit_price)) * MONEY_SCALE
    if not exact.is_finite() or abs(exact) > trading_schemas.UNITS_MAX:
        raise Refused(rejects.PRICE_OUTSIDE_LIMITS, zh=f"limit_price 为 {limit_price}")
    nearest = round(exact / tick) * tick
    if abs(exact - nearest) <= TOLERANCE * tick:
        return nearest
    below = math.floor(exact / tick) * tick
    raise Refused(
        rejects.PRICE_OFF_TICK,
        zh=f"limit_price 为 {limit_price}，最小变动价位为 {render.money(tick)}，"
        f"最接近的有效价格是 {render.money(below)} 和 {render.money(below + tick)}",
    )


def refused_order(key: str, pack: rq.InsertOrder, time_ns: int, message: str) -> dict[str, Any]:
    """Build the DIFF order object for a rejected order: the fields that the client sent, the status FINISHED, and the
    reason.
    """
    volume = whole(pack.volume) or 0
    return {
        "user_id": key,
        "order_id": pack.order_id,
        "exchange_id": pack.exchange_id,
        "instrument_id": pack.instrument_id,
        "direction": pack.direction,
        "offset": pack.offset,
        "price_type": pack.price_type,
        "time_condition": pack.time_condition,
        "volume_condition": pack.volume_condition,
        "insert_date_time": time_ns,
        "exchange_order_id": "",
        "seqno": 0,
        "frozen_premium": 0,
        "frozen_margin": 0,
        "volume_orign": volume,
        "volume_left": volume,
        "limit_price": pack.limit_price if pack.limit_price is not None else NONE,
        "status": "FINISHED",
        "last_msg": message,
    }


def _instrument_id(pack: rq.InsertOrder) -> str:
    return f"{pack.exchange_id}.{pack.instrument_id}" if pack.exchange_id else pack.instrument_id
