"""Snapshot rows of a recorded or generated market."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.orders import Order
from node.exchange.snapshots.rows.section import Rows
from node.exchange.snapshots.snapshot_layouts import (
    PLAYBACK,
    PLAYED,
)

if TYPE_CHECKING:
    from node.exchange.machine import Machine


def playback_rows(machine: Machine) -> Rows:
    yield PLAYBACK.values(machine.playback)


def load_playback(machine: Machine, row: list[Any]) -> None:
    if PLAYBACK.fill(machine.playback, row).recorded_time:
        machine.matcher.stay_ns = 0


def played_rows(machine: Machine) -> Rows:
    for instrument_id, instrument in machine.instruments.items():
        played = instrument.played
        if played is not None:
            yield (
                instrument_id,
                list(played.bids.taken.items()),
                list(played.asks.taken.items()),
                *PLAYED.values(played),
            )


def load_played(machine: Machine, row: list[Any]) -> None:
    instrument_id, taken_bids, taken_asks, *stored = row
    instrument = machine.instruments[instrument_id]
    played = instrument.played = PLAYED.make(stored, instrument, machine.market.owner)
    played.set_range(played.low_ticks, played.high_ticks)
    played.bids.taken.update(taken_bids)
    played.asks.taken.update(taken_asks)
    played.bid_quotes = [(price, lots) for price, lots in played.bid_quotes]
    played.ask_quotes = [(price, lots) for price, lots in played.ask_quotes]


def lots_ahead_rows(machine: Machine) -> Rows:
    for instrument_id, instrument in machine.instruments.items():
        if instrument.played is not None:
            for order_id, lots in instrument.played.lots_ahead.items():
                yield instrument_id, order_id, lots


def load_lots_ahead(machine: Machine, row: list[Any]) -> None:
    instrument_id, order_id, lots = row
    played = machine.instruments[instrument_id].played
    assert played is not None
    played.lots_ahead[order_id] = lots


def market_orders(instrument: Instrument) -> list[Order]:
    played = instrument.played
    sides = () if played is None else (played.bids, played.asks)
    return [order for side in sides for queue in side.queues.values() for order in queue]


def add_market_orders(machine: Machine, instrument: Instrument, block: list[Any]) -> None:
    assert instrument.played is not None
    for order_id, direction, price_ticks, lots, insert_ns in block:
        instrument.played.new_order(order_id, direction, price_ticks, lots, insert_ns)
