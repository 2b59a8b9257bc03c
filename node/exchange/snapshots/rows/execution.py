"""Snapshot rows of orders, books and pre-trade limits."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

import msgspec

from node.exchange.commands import PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.book import Book
from node.exchange.execution.orders import Order
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import Position, ProductMargin
from node.exchange.markets.market_account import PrivateBook
from node.exchange.snapshots.rows.markets import market_orders
from node.exchange.snapshots.rows.section import Rows, blocks_or_empty
from node.exchange.snapshots.snapshot_frames import Row
from node.exchange.snapshots.snapshot_layouts import (
    ORDER,
)

if TYPE_CHECKING:
    from node.exchange.machine import Machine


# A placeholder for the constructor of Order. The stored attributes overwrite all its values.
NO_ORDER: Final = PlaceOrder("", "", 1, 0, 0, 0, 0)


def risk_rows(machine: Machine) -> Rows:
    yield msgspec.structs.astuple(machine.risk)


def load_risk(machine: Machine, row: list[Any]) -> None:
    machine.set_risk(RiskParameters(*row))


def order_rows(machine: Machine) -> Rows:
    return map(order_row, machine.orders.values())


order_row: Final[Callable[[Order], Row]] = attrgetter(
    "account.account_id", "instrument.instrument_id", "side.direction", *ORDER.stored
)


def load_order(machine: Machine, row: list[Any]) -> None:
    order = order_of_row(machine, row)
    account = order.account
    machine.orders[order.order_id] = order
    account.orders[order.order_id] = order
    if order.alive:
        account.live[order.order_id] = order
        account.user.live_orders += 1


def order_of_row(machine: Machine, row: list[Any]) -> Order:
    account_id, instrument_id, side, *stored = row
    account = machine.accounts[account_id]
    instrument = machine.instruments[instrument_id]
    position = account.positions.get(instrument_id)
    dropped = position is None
    if position is None:  # settlement dropped the empty position; only a finished order refers to it
        position = Position(instrument, ProductMargin(instrument.terms.margin_rule))
        account.positions[instrument_id] = position  # shared with other such orders until `drop_emptied`
    order = ORDER.make(stored, 0, NO_ORDER, account, instrument, position, position.side(side), 0, 0, 0, 0)
    assert not (dropped and order.alive), (order.order_id, instrument_id)
    return order


def drop_emptied(machine: Machine) -> None:
    """Finish restoring a snapshot by removing the empty positions that were created only so that finished orders could
    refer to them.
    """
    for account in machine.accounts.values():
        for instrument_id, position in list(account.positions.items()):
            if not position.product.name:
                del account.positions[instrument_id]


def enter_queued(machine: Machine, instrument: Instrument, ids: list[int]) -> None:
    market = {order.order_id: order for order in market_orders(instrument)}
    for order_id in ids:
        instrument.book.enter(market[order_id] if order_id < 0 else machine.orders[order_id])


def private_book_rows(machine: Machine) -> Rows:
    for instrument_id, instrument in machine.instruments.items():
        for account_id, own in () if instrument.played is None else instrument.played.private.items():
            for block in blocks_or_empty(queued(own.orders)):
                yield instrument_id, account_id, list(own.taken[1].items()), list(own.taken[-1].items()), block


def load_private_book(machine: Machine, row: list[Any]) -> None:
    instrument_id, account_id, taken_bids, taken_asks, ids = row
    played = machine.instruments[instrument_id].played
    assert played is not None
    own = played.private.setdefault(account_id, PrivateBook())
    own.taken = {1: dict(taken_bids), -1: dict(taken_asks)}
    for order_id in ids:
        own.orders.enter(machine.orders[order_id])


def add_finished(machine: Machine, account: Account, ids: list[int]) -> None:
    account.finished.extend(account.orders[order_id] for order_id in ids)


def queued(book: Book) -> Iterator[int]:
    """Yield the ids of a book's resting orders, bids first. Price levels come in the order they were created, and each
    level in queue order.
    """
    for side in (book.bids, book.asks):
        for order in side.orders():
            yield order.order_id
