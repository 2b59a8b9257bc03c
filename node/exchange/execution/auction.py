"""Call auction pricing (RULES.md, call-auction).

Among all ticks within the price limits, the auction chooses the price (1) with the largest volume at which all
better-priced orders fill, (2) with the smallest imbalance, and (3) nearest to the reference price or in the middle of
the remaining prices.

Only a short range of ticks needs examining. Let B(p) be the lots bid at p or above and A(p) the lots asked at p or
below. B falls and A rises with p, so:

* The largest volume V = max min(B, A) results from pairing the best levels of both sides. It is reached exactly from
  `lowest` (where A reaches V) to `highest` (where B reaches V).
* In that range the imbalance is B - V > 0 up to `bids_over`, then zero, then A - V > 0 from `asks_over` on. The
  smallest imbalance is zero in the gap between the two or, without a gap, lies at one of two adjacent ticks.

The candidates are therefore always consecutive ticks, and finding them costs O(crossed levels).

A played market shows too little of its book for that rule, so its own prices come first (RULES.md, played-auctions).
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.events import AuctionIndicated, Event
from node.exchange.execution.book import Book, Side
from node.exchange.types import AuctionRule

MIDDLE: Final = int(AuctionRule.MIDDLE)


def clearing_price(book: Book, rule: int, reference_ticks: int) -> tuple[int, int, int]:
    """Return the call auction's (price in ticks, volume, surplus), or zeros if no bid reaches an ask.

    `surplus` is the number of lots left unmatched at that price: positive for bids, negative for asks. `rule` is the
    tie-break between prices, a types.AuctionRule.
    """
    bids, asks = book.bids.levels, book.asks.levels
    bid_keys, ask_keys = book.bids.keys, book.asks.keys  # best last; an ask's key is its price, negated
    i, j = len(bid_keys) - 1, len(ask_keys) - 1
    bid_before = ask_before = 0  # total lots of the levels with better prices than levels i and j
    volume = bid_lots = ask_lots = highest = lowest = 0
    while i >= 0 and j >= 0 and bid_keys[i] >= -ask_keys[j]:
        highest, lowest = bid_keys[i], -ask_keys[j]
        bid_lots = bid_before + bids[bid_keys[i]].volume
        ask_lots = ask_before + asks[ask_keys[j]].volume
        volume = bid_lots if bid_lots <= ask_lots else ask_lots
        if bid_lots == volume:
            bid_before = bid_lots
            i -= 1
        if ask_lots == volume:
            ask_before = ask_lots
            j -= 1
    if volume == 0:
        return 0, 0, 0
    # Find the highest price at which more than `volume` lots are bid, the lowest at which more than `volume` lots are
    # offered, and the surplus at each.
    bids_over, bid_surplus = highest, bid_lots - volume
    if bid_surplus == 0:
        bids_over = lowest - 1
        if i >= 0 and bid_keys[i] >= lowest:
            bids_over, bid_surplus = bid_keys[i], bids[bid_keys[i]].volume
    asks_over, ask_surplus = lowest, ask_lots - volume
    if ask_surplus == 0:
        asks_over = highest + 1
        if j >= 0 and -ask_keys[j] <= highest:
            asks_over, ask_surplus = -ask_keys[j], asks[ask_keys[j]].volume
    first, last = bids_over + 1, asks_over - 1
    if first > last:  # every tick has an imbalance
        first, last = bids_over, asks_over
        if bid_surplus == 0 or (ask_surplus and ask_surplus < bid_surplus):
            first = asks_over
        elif ask_surplus == 0 or bid_surplus < ask_surplus:
            last = bids_over
    if rule == MIDDLE:
        price = first + (last - first + 1) // 2
    else:
        price = min(max(reference_ticks, first), last)
    if price <= bids_over:
        return price, volume, bid_surplus
    return price, volume, -ask_surplus if price >= asks_over else 0


def crossed(book: Book) -> bool:
    """Return True if the best bid is at or above the best ask. That happens only during a call auction, or after one
    was halted.
    """
    return 0 < book.best_ticks(-1) <= book.best_ticks(1)


def crossed_levels(book: Book) -> int:
    """Return an upper bound on the number of price levels that must be examined to compute a call auction's price."""
    if not crossed(book):
        return 0
    bids, asks = book.bids.keys, book.asks.keys
    return len(bids) - bisect_left(bids, -asks[-1]) + len(asks) - bisect_left(asks, -bids[-1])


def indicate(instrument: Instrument, events: list[Event]) -> None:
    """Publish the price at which an instrument's call auction would match now. Call this after every order, cancel and
    modification during the auction.
    """
    _publish(instrument, matches_at(instrument), events)


def review(instrument: Instrument, events: list[Event]) -> None:
    """Publish a call auction's indicative price, volume and surplus if they differ from the last published values."""
    where = matches_at(instrument)
    if where != (instrument.auction_price_ticks, instrument.auction_volume, instrument.auction_surplus):
        _publish(instrument, where, events)


def withdraw(instrument: Instrument, events: list[Event]) -> None:
    """Clear a call auction's published indicative price, if any, because the auction was halted."""
    if instrument.auction_volume:
        _publish(instrument, (0, 0, 0), events)


def matches_at(instrument: Instrument) -> tuple[int, int, int]:
    """Return the (price in ticks, volume, surplus) at which an instrument's call auction would match now."""
    book, played = instrument.book, instrument.played
    if not crossed(book):
        return 0, 0, 0
    price, volume, surplus = clearing_price(book, instrument.terms.auction_rule, instrument.pre_settlement_ticks)
    if played is None or not instrument.rules.auctions_at_source:
        return price, volume, surplus
    source_price = book.clamp(played.auction_ticks(price))
    if source_price == price:
        return price, volume, surplus
    bid_lots = _lots_from(book.bids, source_price)
    ask_lots = _lots_from(book.asks, -source_price)
    return source_price, min(bid_lots, ask_lots), bid_lots - ask_lots


def _lots_from(side: Side, least_key: int) -> int:
    """Return the lots of one side at a price and at all better ones."""
    total = 0
    for key in side.keys[bisect_left(side.keys, least_key) :]:
        total += side.levels[key].volume
    return total


def _publish(instrument: Instrument, where: tuple[int, int, int], events: list[Event]) -> None:
    price_ticks, volume, surplus = where
    instrument.auction_price_ticks = price_ticks
    instrument.auction_volume = volume
    instrument.auction_surplus = surplus
    events.append(AuctionIndicated(instrument.instrument_id, price_ticks, volume, surplus))
