"""Naive strategies. Each is a generator that acts once after every snapshot, with no latency."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from benchmarks.free_money.desk import Desk

Strategy = Callable[[Desk], Iterator[None]]

AVERAGE_SNAPSHOTS: Final = 120
POSITION_MAX: Final = 5
TAKEN_MAX: Final = 10
LADDER_LEVELS: Final = 8


def momentum(desk: Desk) -> Iterator[None]:
    """Hold one lot in the direction of the last move that was larger than the spread."""
    month = desk.months[0]
    before = desk.mid(month)
    while True:
        move = desk.mid(month) - before
        if abs(move) > desk.touch(month, -1)[0] - desk.touch(month, 1)[0]:
            desk.hold(month, 1 if move > 0 else -1)
            before += move
        yield


def mean_reversion(desk: Desk) -> Iterator[None]:
    """Hold one lot against the price's distance from its moving average, once that exceeds two ticks."""
    month = desk.months[0]
    recent: deque[float] = deque(maxlen=AVERAGE_SNAPSHOTS)
    while True:
        recent.append(desk.mid(month))
        distance = recent[-1] - sum(recent) / len(recent)
        if abs(distance) > 2:
            desk.hold(month, -1 if distance > 0 else 1)
        yield


def quoting(desk: Desk) -> Iterator[None]:
    """Join the best bid and the best offer with one lot each."""
    month = desk.months[0]
    while True:
        for direction in (1, -1):
            price, shown = desk.touch(month, direction)
            desk.quote(direction, price, int(shown > 0 and direction * desk.net(month) < POSITION_MAX))
        yield


def quoting_inside(desk: Desk) -> Iterator[None]:
    """Improve the best bid and offer by a tick, where that is still a tick from the price that their sizes suggest."""
    month = desk.months[0]
    while True:
        (bid, bid_lots), (offer, offer_lots) = desk.touch(month, 1), desk.touch(month, -1)
        fair = bid + (offer - bid) * bid_lots / max(1, bid_lots + offer_lots)
        for direction, price in ((1, bid + 1), (-1, offer - 1)):
            desk.quote(direction, price, int(direction * (fair - price) >= 1 and direction * desk.net(month) < 1))
        yield


def queueing_early(desk: Desk) -> Iterator[None]:
    """Wait at many prices to get to the front of their queues, and stay at the touch only on the longer side."""
    month = desk.months[0]
    while True:
        for direction in (1, -1):
            price, shown = desk.touch(month, direction)
            stays = shown > desk.touch(month, -direction)[1] and direction * desk.net(month) < 1
            desk.quote(direction, price if stays else price - direction, 1, LADDER_LEVELS + stays)
        yield


def repeated_taking(desk: Desk) -> Iterator[None]:
    """Take the thin side of an unbalanced book, again and again while it stays thin."""
    month = desk.months[0]
    while True:
        bid, offer = (desk.touch(month, direction)[1] for direction in (1, -1))
        if max(bid, offer) > 4 * min(bid, offer):
            desk.hold(month, TAKEN_MAX if bid > offer else -TAKEN_MAX)
        yield


def calendar_spread(desk: Desk) -> Iterator[None]:
    """Hold one lot of the spread between two months against its distance from where it began, once that distance pays
    for crossing both books.
    """
    near, far = desk.months[:2]
    first = desk.mid(far) - desk.mid(near)
    while True:
        distance = desk.mid(far) - desk.mid(near) - first
        cost = sum(desk.touch(month, -1)[0] - desk.touch(month, 1)[0] for month in (near, far))
        if abs(distance) > cost:
            desk.hold(near, 1 if distance > 0 else -1)
            desk.hold(far, -desk.net(near))
        yield


def lagging_month(desk: Desk) -> Iterator[None]:
    """Hold one lot of the second month towards the price of the first, once they are more than three ticks apart."""
    busy, thin = desk.months[:2]
    while True:
        gap = desk.mid(busy) - desk.mid(thin)
        if abs(gap) > 3:
            desk.hold(thin, 1 if gap > 0 else -1)
        yield


SINGLE_MONTH: Final[dict[str, Strategy]] = {
    "momentum": momentum,
    "mean reversion": mean_reversion,
    "quoting at the touch": quoting,
    "repeated taking": repeated_taking,
}
