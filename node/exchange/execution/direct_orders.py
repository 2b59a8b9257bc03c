"""A fast path for the two most common commands: a plain limit order during continuous trading, and its cancel.

It builds no command object (`plain_reader`) and reads each field once. It changes nothing unless the command is certain
to succeed, and leaves every other command, including every rejection, to the general path (`trading`). Both paths
produce the same events and state.

A new pre-trade rule belongs in the general path. Add its precondition to `_is_ordinary`.
"""

from __future__ import annotations

from typing import Any, Final
from zlib import crc32

from node.exchange.codes import BY_CLIENT, CLIENT, CLOSEYESTERDAY, CONTINUOUS, GTC, IOC, LIQUIDATION, OPEN, REJECT
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, OrderAccepted, TradeExecuted
from node.exchange.execution import risk
from node.exchange.execution.orders import Order
from node.exchange.execution.plain_reader import CANCEL, PLACE, PlainReader
from node.exchange.funds import clearing
from node.exchange.funds.ledger import Account
from node.exchange.limits import quotas
from node.exchange.limits.idempotency import OrderOutcome
from node.exchange.markets.pauses import is_paused
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.types import (
    PRICE_TICKS_MAX,
    TEXT_MAX,
    TRADING_ROLES,
    VOLUME_MAX,
)

# Compiled code looks up an imported name on every use, but not a final constant.
_accepted: Final[Any] = OrderAccepted
_traded: Final[Any] = TradeExecuted
_crc32: Final[Any] = crc32


def _is_ordinary(state: State, account: Account, instrument: Instrument) -> bool:
    """Return True if a new order may take the fast path, because no special status or limit applies to its account or
    instrument.
    """
    user = account.user
    return instrument.phase == CONTINUOUS and not (
        instrument.band_rate
        or (instrument.private_fills and account.entrant is not None)
        or is_paused(state, instrument)
        or account.freeze
        or account.closed
        or account.order_volume_max
        or account.order_turnover_max
        or user.status
        or user.debt
        or not user.roles & TRADING_ROLES
    )


class DirectOrders:
    """The fast path that executes the plain orders and cancels of one log entry, bypassing the general handlers."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._reader = PlainReader()
        self._limited: Instrument | None = None  # the instrument for which the limits below were read
        self._volume_min = 0
        self._volume_max = 0
        self._alive_max = 0
        self._bounds_book = False
        # No quota rejects an order below these numbers of live orders: on the exchange, of a user, on a book side.
        self._all_orders_free = (quotas.LIVE_ORDERS.whole + 1) // 2
        self._user_orders_free = quotas.LIVE_ORDERS.plenty
        self._side_orders_free = (quotas.BOOK_SIDE.whole + 1) // 2

    def forget_limits(self) -> None:
        """Call this after every command of the general path, which may have changed the limits."""
        self._limited = None

    def _read_limits(self, instrument: Instrument) -> None:
        terms, parameters = instrument.terms, self._state.risk
        self._limited = instrument
        self._volume_min = max(1, terms.volume_min)
        self._volume_max = 0 if parameters.order_turnover_max_units else min(VOLUME_MAX, terms.volume_max)
        self._alive_max = parameters.orders_alive_max
        self._bounds_book = instrument.rules.bounds_books and terms.volume_max > quotas.BOOK_SIDE.whole

    def execute(self, raw: bytes, events: list[Event]) -> bool:
        """Execute an encoded command and return True. If it needs the general path, change nothing and return False."""
        reader = self._reader
        if raw.startswith(PLACE):
            return reader.read_order(raw) and self._place(reader, raw, events)
        return raw.startswith(CANCEL) and reader.read_cancel(raw) and self._cancel(reader, events)

    def _cancel(self, command: PlainReader, events: list[Event]) -> bool:
        state = self._state
        account = state.accounts.get(command.cancel_account_id)
        order = None if account is None else account.live.get(command.order_id)
        if order is None or order.source == LIQUIDATION or order.instrument.phase != CONTINUOUS:
            return False
        state.matcher.cancel(order, BY_CLIENT, state.time_ns, events)
        return True

    def _is_below_quotas(self, account: Account, instrument: Instrument, direction: int) -> bool:
        return (
            self._state.matcher.live_count < self._all_orders_free
            and account.user.live_orders < self._user_orders_free
            and not (self._bounds_book and instrument.book.side(direction).count >= self._side_orders_free)
        )

    def _place(self, command: PlainReader, raw: bytes, events: list[Event]) -> bool:
        state = self._state
        account, instrument = state.accounts.get(command.account_id), state.instruments.get(command.instrument_id)
        if account is None or instrument is None or not _is_ordinary(state, account, instrument):
            return False
        if instrument is not self._limited:
            self._read_limits(instrument)
        direction, offset, volume, price = command.direction, command.offset, command.volume, command.price_ticks
        time_condition, client_order_id = command.time_condition, command.client_order_id
        position = account.positions.get(instrument.instrument_id)
        if position is None or not (
            offset <= CLOSEYESTERDAY
            and time_condition <= GTC
            and command.self_trade < REJECT
            and 1 <= price <= PRICE_TICKS_MAX
            and instrument.lower_limit_ticks <= price <= instrument.upper_limit_ticks
            and self._volume_min <= volume <= self._volume_max
            and len(account.live) < (account.orders_alive_max or self._alive_max)
            and len(client_order_id) <= TEXT_MAX
            and (time_condition == IOC or self._is_below_quotas(account, instrument, direction))
        ):
            return False
        requests = account.client_orders
        if client_order_id and not requests.is_free(state, client_order_id):
            return False
        side = position.long if (direction > 0) == (offset == OPEN) else position.short
        margin = history_lots = today_lots = 0
        try:
            if offset == OPEN:
                margin, fee = risk.check_opening(state.risk, account, instrument, side, direction, price, volume, 0, 0)
            else:
                history_lots, today_lots = risk.check_closing(instrument, side, offset, volume)
                fee = clearing.closing_fee(instrument, price, history_lots, today_lots)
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
        order.self_trade = command.self_trade
        number = matcher.accept(order)
        if offset != OPEN:
            clearing.freeze_lots(order, history_lots, today_lots)
        clearing.set_reservation(order, margin, fee)
        events.append(
            _accepted(
                number, account.account_id, instrument.instrument_id, client_order_id, direction, offset, 0, price,
                volume, time_condition, 0, CLIENT,
            )
        )  # fmt: skip
        matcher.trade_or_rest(order, time_ns, events)
        if client_order_id:
            requests.remember_order(state, client_order_id, _crc32(raw), _outcome(order, events))
        return True


def _outcome(order: Order, events: list[Any]) -> OrderOutcome:
    """Return the result that is stored under an order's idempotency key and returned if the client retries. It must
    match `trading.first_result`.
    """
    first_trade = trades = 0
    if order.left != order.volume:
        for event in events:
            if type(event) is _traded:
                if not trades:
                    first_trade = event.trade_id
                trades += 1
    filled = order.volume - order.left
    return order.order_id, order.state, filled, order.filled_cost, first_trade, trades, order.cancel_reason
