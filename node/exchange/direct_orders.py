"""A fast path for the most common command: a client's plain limit order during continuous trading.

Compiled code reads each field of a command with a generic lookup, and the general path (`trading.place_order`) reads
most fields several times. This path reads them once. It changes nothing unless the order is certain to be accepted, and
leaves every other order, including every rejection, to the general path. Both paths produce the same events and state.

A new pre-trade rule belongs in the general path. Add its precondition to `_is_ordinary`.
"""

from __future__ import annotations

from typing import Any, Final
from zlib import crc32

from msgspec.structs import astuple

from node.exchange import clearing, quotas, risk
from node.exchange.commands import PlaceOrder
from node.exchange.events import Event, OrderAccepted, TradeExecuted
from node.exchange.idempotency import Request
from node.exchange.instruments import Instrument
from node.exchange.ledger import Account
from node.exchange.orders import Order
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.types import PRICE_TICKS_MAX, TEXT_MAX, VOLUME_MAX, OrderSource, Phase, SelfTrade, TimeCondition

OPEN: Final = 0
IOC: Final = int(TimeCondition.IOC)
GTC: Final = int(TimeCondition.GTC)
CLIENT: Final = int(OrderSource.CLIENT)
CONTINUOUS: Final = int(Phase.CONTINUOUS)
REJECT: Final = int(SelfTrade.REJECT)

# Compiled code looks up an imported name on every use, but not a final constant.
_accepted: Final[Any] = OrderAccepted
_traded: Final[Any] = TradeExecuted
_request: Final[Any] = Request
_astuple: Final[Any] = astuple
_crc32: Final[Any] = crc32

Fields = tuple[str, str, int, int, int, int, int, int, int, int, bool, int, str, int, int]  # those of `PlaceOrder`


def _is_ordinary(account: Account, instrument: Instrument) -> bool:
    """Return True if a new order may take the fast path, because no special status or limit applies to its account or
    instrument.
    """
    user = account.user
    return instrument.phase == CONTINUOUS and not (
        instrument.band_rate
        or account.freeze
        or account.closed
        or account.order_volume_max
        or account.order_turnover_max
        or user.status
        or user.debt
    )


class DirectOrders:
    """The fast path that places the plain limit orders of one log entry, bypassing the general order handler."""

    def __init__(self, state: State) -> None:
        self._state = state
        # typed as objects, so that all stored results of the entry share them when compiled
        self._index: object = state.index
        self._time_ns: object = state.real_ns
        self._terms: object = None  # the terms and risk parameters from which the limits below were read
        self._risk: object = None
        self._volume_min = 0
        self._volume_max = 0
        self._alive_max = 0
        self._bounds_book = False

    def _read_limits(self, instrument: Instrument) -> None:
        terms, parameters = instrument.terms, self._state.risk
        self._terms, self._risk = terms, parameters
        self._volume_min = max(1, terms.volume_min)
        self._volume_max = 0 if parameters.order_turnover_max_units else min(VOLUME_MAX, terms.volume_max)
        self._alive_max = parameters.orders_alive_max
        self._bounds_book = terms.volume_max > quotas.BOOK_SIDE.whole

    def place(self, command: PlaceOrder, raw: bytes, events: list[Event]) -> bool:
        """Place a plain limit order on the fast path and return True. If the order needs the general path, change
        nothing and return False.
        """
        fields: Fields = _astuple(command)
        (
            account_id, instrument_id, direction, offset, volume, price_type, price, time_condition, volume_condition,
            min_volume, post_only, self_trade, client_order_id, deadline_ns, gtd_day,
        ) = fields  # fmt: skip
        if price_type or volume_condition or min_volume or post_only or deadline_ns or gtd_day:
            return False
        state = self._state
        account, instrument = state.accounts.get(account_id), state.instruments.get(instrument_id)
        if account is None or instrument is None or not _is_ordinary(account, instrument):
            return False
        if instrument.terms is not self._terms or state.risk is not self._risk:
            self._read_limits(instrument)
        position = account.positions.get(instrument_id)
        if position is None or not (
            (direction == 1 or direction == -1)
            and 0 <= offset <= 3
            and 0 <= time_condition <= GTC
            and 0 <= self_trade < REJECT
            and 1 <= price <= PRICE_TICKS_MAX
            and instrument.lower_limit_ticks <= price <= instrument.upper_limit_ticks
            and self._volume_min <= volume <= self._volume_max
            and len(account.live) < (account.orders_alive_max or self._alive_max)
            and len(client_order_id) <= TEXT_MAX
        ):
            return False
        requests = account.client_orders
        if client_order_id and not requests.is_free(state, client_order_id):
            return False
        side = position.long if (direction > 0) == (offset == OPEN) else position.short
        margin = his = today = 0
        try:
            if offset == OPEN:
                margin, fee = risk.check_opening(state.risk, account, instrument, side, direction, price, volume, 0, 0)
            else:
                his, today = risk.check_closing(instrument, side, offset, volume)
                fee = clearing.closing_fee(instrument, price, his, today)
            if time_condition != IOC:
                quotas.check_order(state, account.user, command)
                if self._bounds_book:
                    quotas.check_book(account.user, instrument, command)
        except Refused:
            return False

        state.order_count += 1
        time_ns, matcher = state.time_ns, state.matcher
        order = Order(state.order_count, None, account, instrument, position, side, price, state.index, time_ns, CLIENT)
        order.client_order_id = client_order_id
        order.direction = direction
        order.offset = offset
        order.volume = order.left = volume
        order.time_condition = time_condition
        order.self_trade = self_trade
        number = matcher.accept(order)
        if offset != OPEN:
            clearing.freeze_lots(order, his, today)
        account.reserve(margin, fee)
        order.frozen_margin = margin
        order.frozen_fee = fee
        events.append(
            _accepted(
                number, account.account_id, instrument.instrument_id, client_order_id, direction, offset, 0, price,
                volume, time_condition, 0, CLIENT,
            )
        )  # fmt: skip
        matcher.trade_or_rest(order, time_ns, events)
        if client_order_id:
            requests.remember(state, client_order_id, self._result(order, number, raw, events))
        return True

    def _result(self, order: Order, number: object, raw: bytes, events: list[Any]) -> Any:
        """Build the result that is stored under an order's idempotency key and returned if the client retries. It must
        match `trading.first_result`.
        """
        first_trade: object = 0
        trades = 0
        if order.left != order.volume:
            for event in events:
                if type(event) is _traded:
                    if not trades:
                        first_trade = event.trade_id
                    trades += 1
        return _request(
            _crc32(raw), self._index, self._time_ns, 0, "", "", number, order.state, order.volume - order.left,
            order.filled_cost, first_trade, trades, order.cancel_reason,
        )  # fmt: skip
