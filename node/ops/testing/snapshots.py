"""Fits a test's quote to the book, so that it trades and offers exactly the lots that the test has named."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import Final

from msgspec.structs import replace

from node.exchange.codes import BUY, SELL
from node.exchange.commands import PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets.market_account import Levels
from qaexchange.bodies.admin.live import LiveSnapshot

# A trade outside the price limits. It takes the place of the day's opening trade, which would fill waiting orders.
IGNORED_TRADE: Final = (0, 1, BUY)


def fitted(instrument: Instrument, snapshot: LiveSnapshot) -> LiveSnapshot:
    """Return the snapshot to play. A lone trade without a direction fills at most its lots, with its quotes."""
    if not _has_lone_trade(snapshot):
        return _replenished(instrument, snapshot)
    price, lots, _ = snapshot.trades[0]
    # A buy first removes the market's own bids at its price, so all its lots reach the users' bids. A sell likewise.
    direction = BUY if _waiting_lots(instrument, BUY, price) else SELL
    waiting = _waiting_lots(instrument, direction, price)
    if waiting and _is_locked(instrument, snapshot, direction):
        trades = [IGNORED_TRADE, (price, lots, -direction)]  # see `needs_pause`
        return _replenished(instrument, replace(snapshot, trades=trades))
    if _is_locked(instrument, snapshot, direction):
        direction = -direction  # the market's queue stays
    snapshot = replace(snapshot, trades=[(price, lots, direction)])
    # The market cannot quote across an order that is still waiting after the trade.
    bids = [level for level in snapshot.bids if _waiting_lots(instrument, SELL, level[0]) <= lots]
    asks = [level for level in snapshot.asks if _waiting_lots(instrument, BUY, level[0]) <= lots]
    return _replenished(instrument, replace(snapshot, bids=bids, asks=asks), (-direction, price, min(waiting, lots)))


def needs_pause(instrument: Instrument, snapshot: LiveSnapshot) -> bool:
    """Return True if the market must withdraw its quotes before a snapshot, because users wait at its locked limit.

    The exchange records the first trades after a pause without matching them.
    """
    if instrument.played is None or not instrument.played.is_quoting or not _has_lone_trade(snapshot):
        return False
    price, _, _ = snapshot.trades[0]
    locked_sides = [direction for direction in (BUY, SELL) if _is_locked(instrument, snapshot, direction)]
    return any(_waiting_lots(instrument, direction, price) for direction in locked_sides)


def pause(instrument: Instrument) -> PlaySnapshot:
    """Return the command that withdraws the market's quotes.

    An empty snapshot would count as a break, through which users' orders stay ahead of the market's new lots.
    """
    played = instrument.played
    assert played is not None
    name = instrument.instrument_id
    return PlaySnapshot(
        name, played.number + 1, bids=[], asks=[], trades=[IGNORED_TRADE], open_interest=played.open_interest
    )


def unchanged(instrument: Instrument) -> LiveSnapshot:
    """Return a snapshot that leaves the market's orders as they are."""
    bids = _market_levels(instrument, BUY)
    asks = _market_levels(instrument, SELL)
    return _replenished(instrument, LiveSnapshot(instrument.instrument_id, bids, asks, []))


def _has_lone_trade(snapshot: LiveSnapshot) -> bool:
    """Return True if a snapshot has a single trade, and leaves its direction open."""
    return [direction for _, _, direction in snapshot.trades] == [0]


def _market_levels(instrument: Instrument, direction: int) -> Levels:
    if instrument.played is None:
        return []
    side = instrument.played.side(direction)
    return [(direction * key, side.lots(key)) for key in sorted(side.queues, reverse=True)]


def _waiting_lots(instrument: Instrument, direction: int, price: int) -> int:
    """Return the lots of users' orders that would trade at a price."""
    return sum(
        order.left
        for order in instrument.book.side(direction).orders()
        if order.order_id > 0 and direction * order.price_ticks >= direction * price
    )


def _is_locked(instrument: Instrument, snapshot: LiveSnapshot, direction: int) -> bool:
    """Return True if the snapshot bids the upper limit (for BUY), or asks the lower limit (for SELL)."""
    if direction == BUY:
        return any(price == instrument.upper_limit_ticks for price, _ in snapshot.bids)
    return any(price == instrument.lower_limit_ticks for price, _ in snapshot.asks)


def _replenished(
    instrument: Instrument, snapshot: LiveSnapshot, filled: tuple[int, int, int] = (0, 0, 0)
) -> LiveSnapshot:
    """Add the lots that the exchange will withhold because users have taken them, so that a quote offers its volume.

    `filled` is the market's direction, price and lots in the fills of the snapshot's own trade.
    """
    if instrument.played is None:
        return snapshot
    played = copy(instrument.played)
    played.number += 1
    filled_direction, filled_price, filled_lots = filled

    def levels(direction: int, shown: Sequence[tuple[int, int]]) -> Levels:
        withheld = dict(played.side(direction).taken)
        if direction == filled_direction:
            key = direction * filled_price
            withheld[key] = withheld.get(key, 0) + filled_lots
        played.return_lots(withheld, dict(withheld), 0, 0)
        return [(price, lots + withheld.get(direction * price, 0)) for price, lots in shown]

    return replace(snapshot, bids=levels(BUY, snapshot.bids), asks=levels(SELL, snapshot.asks))
