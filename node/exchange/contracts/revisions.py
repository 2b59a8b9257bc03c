"""Instruments as they would be under new terms, and the orders that those terms would cancel. Changes nothing."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from node.exchange.codes import CLOSED, CONTINUOUS, GFA, GFS, OPEN
from node.exchange.commands import Terms
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument, day_limits
from node.exchange.execution import private_orders
from node.exchange.execution.orders import Order
from node.exchange.funds import clearing
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import Position
from node.exchange.state import State
from node.exchange.trading_day import sessions


class Revision(NamedTuple):
    """A listed instrument, and a copy of it with new terms."""

    old: Instrument
    new: Instrument

    def reaches_holders(self) -> bool:
        """Return True if the margins, the fees or the price limits change."""
        old, new = self
        return listing.charges(old.terms) != listing.charges(new.terms) or limits_of(old) != limits_of(new)


def limits_of(instrument: Instrument) -> tuple[int, int]:
    return instrument.lower_limit_ticks, instrument.upper_limit_ticks


def revise(old: Instrument, terms: Terms) -> Revision:
    """Return an instrument together with a copy that has `terms`, and the price limits that follow from them."""
    reference_ticks = old.pre_settlement_ticks * old.tick_units // terms.tick_units
    new = Instrument(replace(terms, pre_settlement_ticks=reference_ticks), old.venue, old.rules)
    # `day_limits` reads these.
    new.book = old.book
    new.holders = old.holders
    new.open_interest = old.open_interest
    new.played = old.played
    # `effective_phase` reads these.
    new.status = old.status
    new.is_halted = old.is_halted
    new.lower_limit_ticks, new.upper_limit_ticks = day_limits(new)
    return Revision(old, new)


def ending_conditions(state: State, changes: Sequence[Revision]) -> dict[str, int]:
    """Return the time condition whose orders expire, for each instrument whose new terms end its session or auction.

    A calendar that is yet to be added counts as closed.
    """
    ending = {}
    for old, new in changes:
        is_known = not new.terms.calendar or new.terms.calendar in state.calendars
        phase = sessions.effective_phase(state, new) if is_known else CLOSED
        if old.phase != phase and CONTINUOUS in (old.phase, phase):
            ending[old.instrument_id] = GFS if old.phase == CONTINUOUS else GFA
    return ending


def cancelled_orders(state: State, account: Account, revised: Sequence[Instrument]) -> Iterator[Order]:
    """Yield the orders of an account that `listing.follow_holders` would cancel, for each of `revised` in turn."""
    if not account.live:
        return
    orders_by_instrument: dict[str, list[Order]] = {}
    for order in account.live.values():
        orders_by_instrument.setdefault(order.instrument.instrument_id, []).append(order)
    funds = _TrialFunds(state, account)
    for new in revised:
        position = account.positions.get(new.instrument_id)
        if position is not None:
            yield from _follow(state, funds, position, new, orders_by_instrument.get(new.instrument_id, []))


class _TrialFunds:
    """A copy of an account's available funds and margin groups."""

    def __init__(self, state: State, account: Account) -> None:
        self.available = account.available_of(private_orders.balance(account, state.rules))
        self.groups = {name: group.copy() for name, group in account.products.items()}

    def reserve(self, order: Order, more_margin: int, more_fee: int) -> None:
        group = self.groups[order.position.product.name]
        self.available -= group.reserve(order.direction, more_margin) + more_fee

    def release(self, order: Order) -> None:
        self.reserve(order, -order.frozen_margin, -order.frozen_fee)

    def reprice(self, position: Position, new: Instrument) -> None:
        group = self.groups[position.product.name]
        for side, charge in ((position.long, new.margin_long), (position.short, new.margin_short)):
            margin = charge.of(side.today_cost + side.his_cost, side.volume)
            self.available -= group.move(side.direction, margin - side.margin)
            self.available -= group.reserve(1, 0)


def _follow(state: State, funds: _TrialFunds, position: Position, new: Instrument, orders: list[Order]) -> list[Order]:
    funds.reprice(position, new)
    cancelled = []
    growing = []
    for order in orders:
        funds.release(order)
        if not new.lower_limit_ticks <= order.price_ticks <= new.upper_limit_ticks:
            cancelled.append(order)
            continue
        margin, fee = _reservation(order, new)
        if order.offset == OPEN and margin + fee > order.frozen_margin + order.frozen_fee:
            growing.append((order, margin, fee))
        elif order.price_ticks in limits_of(new) or not listing.is_queued_stop(state, order):
            funds.reserve(order, margin, fee)
    for order, margin, fee in growing:
        if funds.groups[position.product.name].needs(order.direction, margin) + fee <= funds.available:
            funds.reserve(order, margin, fee)
        else:
            cancelled.append(order)
    return cancelled


def _reservation(order: Order, new: Instrument) -> tuple[int, int]:
    if order.offset == OPEN:
        return clearing.opening_reserve(new, order.direction, order.price_ticks, order.left)
    return 0, clearing.closing_fee(new, order.price_ticks, order.frozen_his, order.frozen_today)
