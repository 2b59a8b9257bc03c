"""Records the best prices and depth of the order books that each Raft log entry changed.

The next entry changes the books, so they must be read as each entry is applied. This is the only part of the history
that is not derived from events. It costs one read of the best levels per touched instrument.

Full snapshots of one book are a minimum interval apart. From version 7 of the trading rules on, a change within that
interval is recorded by the first log entry after it. The leader proposes an entry if there is no other (`due_ns`).

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.events import (
    Event,
    MarketOrdersCleared,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    SettlementCorrected,
    SnapshotPlayed,
    TradeBusted,
    TradeExecuted,
)
from node.exchange.machine import Machine
from node.views.quote_types import Day, Quote, Top

DEPTH: Final = 10  # levels of each side in a snapshot of a book
CADENCE_NS: Final = 10**9  # minimum log time between two snapshots of a book
TRAILING_CADENCE_NS: Final = CADENCE_NS // 2  # minimum log time between two snapshots, from rules level 7
TOUCHING: Final = frozenset(
    (OrderAccepted, TradeExecuted, OrderCancelled, OrderModified, TradeBusted, SettlementCorrected)
) | {SnapshotPlayed, MarketOrdersCleared}
NOTHING: Final = (0, 0, 0, 0)


class Quotes:
    """Takes snapshots of the order books for the history, and remembers each book's last best prices."""

    def __init__(self) -> None:
        self._tops: dict[str, Top] = {}
        self._seen_ns: dict[str, int] = {}  # when the newest snapshot of a book was taken
        self._postponed: dict[str, int] = {}  # for each book with unrecorded changes: when its next snapshot is due
        self.due_ns = 0  # the earliest of those times, or 0

    def is_due(self, machine: Machine, instrument_id: str, time_ns: int) -> bool:
        """Return True if enough time has passed since an order book's last snapshot to take another at `time_ns`.

        A log entry with replayed or simulated market data always gets a snapshot.
        """
        played = machine.instruments[instrument_id].played
        if played is not None and played.index == machine.index:
            return True
        cadence_ns = TRAILING_CADENCE_NS if machine.rules.trailing_ticks else CADENCE_NS
        return time_ns - self._seen_ns.get(instrument_id, -cadence_ns) >= cadence_ns

    def overdue(self, time_ns: int) -> list[str]:
        """Return the instruments whose order book snapshot was postponed and is due at `time_ns`."""
        if not 0 < self.due_ns <= time_ns:
            return []
        return sorted(name for name, due_ns in self._postponed.items() if due_ns <= time_ns)

    def observe(self, machine: Machine, time_ns: int, results: Sequence[Sequence[Event]]) -> list[Quote]:
        """Sample the order books that a just-applied log entry changed, then those whose postponed snapshot is due.
        Return a quote for each book with new best prices or a new snapshot.
        """
        touched = {
            event.instrument_id: None  # type: ignore[attr-defined]
            for events in results
            for event in events
            if type(event) in TOUCHING
        }
        overdue = self.overdue(time_ns)
        for instrument_id in overdue:
            del self._postponed[instrument_id]
            touched[instrument_id] = None
        if overdue:
            self.due_ns = min(self._postponed.values(), default=0)
        quotes: list[Quote] = []
        for instrument_id in touched:
            instrument = machine.instruments[instrument_id]
            top: Top | None = top_of(instrument)
            if top == self._tops.get(instrument_id, NOTHING):
                top = None
            else:
                assert top is not None
                self._tops[instrument_id] = top
            bids = asks = day = None
            if self.is_due(machine, instrument_id, time_ns):
                self._seen_ns[instrument_id] = time_ns
                if self._postponed.pop(instrument_id, 0):
                    self.due_ns = min(self._postponed.values(), default=0)
                bids, asks = instrument.book.depth(1, DEPTH), instrument.book.depth(-1, DEPTH)
                day = day_of(instrument)
            elif machine.rules.trailing_ticks:
                self._postpone(instrument_id)
            if top is not None or bids is not None:
                quotes.append(Quote(instrument_id, top, bids, asks, day))
        return quotes

    def _postpone(self, instrument_id: str) -> None:
        due_ns = self._postponed[instrument_id] = self._seen_ns[instrument_id] + TRAILING_CADENCE_NS
        self.due_ns = min(self.due_ns or due_ns, due_ns)

    def held(self) -> dict[str, int]:
        """Return the time of each order book's latest snapshot, to be saved and passed to `restore`. A negative time
        means that the book has a postponed snapshot pending.
        """
        return {name: -time_ns if name in self._postponed else time_ns for name, time_ns in self._seen_ns.items()}

    def restore(self, seen_ns: dict[str, int]) -> None:
        """Restore the time of each order book's latest snapshot, as saved by `held`.

        This instance must be empty. Call `begin` afterwards.
        """
        self._seen_ns = {name: abs(time_ns) for name, time_ns in seen_ns.items()}
        for instrument_id, time_ns in seen_ns.items():
            if time_ns < 0:
                self._postpone(instrument_id)

    def begin(self, machine: Machine) -> None:
        """Record every order book's current best prices, so that later log entries are compared with them."""
        self._tops = {
            instrument_id: top
            for instrument_id, instrument in machine.instruments.items()
            if (top := top_of(instrument)) != NOTHING
        }


def day_of(instrument: Instrument) -> Day:
    return Day(
        instrument.last_ticks,
        instrument.day_high_ticks,
        instrument.day_low_ticks,
        instrument.day_volume,
        instrument.day_turnover_ticks,
        instrument.open_interest,
    )


def top_of(instrument: Instrument) -> Top:
    book = instrument.book
    bid, ask = book.best(1), book.best(-1)
    return (
        bid.price_ticks if bid else 0,
        bid.volume if bid else 0,
        ask.price_ticks if ask else 0,
        ask.volume if ask else 0,
    )
