"""Publishes order book updates and announcements to listeners.

A book's version is the number of applied entries that touched it, so it is the same on every node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final, Protocol

from api.operations.responses.admin import announcement_row
from api.socket_backend.contracts import Contracts
from api.socket_backend.values import Announced, BookUpdate, MarketSnapshot
from node.exchange.events import (
    AnnouncementPublished,
    AnnouncementWithdrawn,
    DaySettled,
    Event,
    ImportRemoved,
    InstrumentModified,
    InstrumentSettled,
    InstrumentStatusChanged,
    MarketOrdersCleared,
    MarketSwitched,
    MissedTradesAdded,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    ProductTermsApplied,
    SessionChanged,
    SettlementCorrected,
    SettlementPricesSet,
    SnapshotPlayed,
    TermsScheduled,
    TradeBusted,
    TradeExecuted,
)
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus
from node.views.candles import Candles
from node.views.quotes import Quotes
from qaexchange.bodies.announcements import Announcement

# Events that change an instrument's terms or its daily statistics.
REDEFINING: Final = frozenset(
    (InstrumentModified, InstrumentSettled, InstrumentStatusChanged, ProductTermsApplied, TermsScheduled)
)
# Events that can change any instrument, and name none.
OF_ANY_INSTRUMENT: Final = frozenset((SessionChanged, DaySettled, SettlementPricesSet, MarketSwitched))
# Events that change its book, last price or statistics without an order event or a trade.
CORRECTING: Final = frozenset(
    (TradeBusted, SettlementCorrected, SnapshotPlayed, MarketOrdersCleared, MissedTradesAdded)
)


# Book depth wanted after every update, and after updates recorded in history. None means no snapshot.
Levels = tuple[int | None, int | None]


class BookListener(Protocol):
    """Receives market updates on behalf of the sockets of one process."""

    def touched(self, update: BookUpdate) -> None:
        """Handle an applied log entry that changed a subscribed order book."""
        ...

    def redefined(self, instrument_id: str) -> None:
        """Handle a change of an instrument's contract terms or trading phase, or the start of a new trading day."""
        ...


class AnnouncementListener(Protocol):
    """Receives announcements on behalf of the sockets of one process."""

    def announced(self, update: Announced) -> None: ...


class Books:
    def __init__(self, machine: Machine, candles: Candles, quotes: Quotes) -> None:
        self._machine = machine
        self.candles = candles
        self.quotes = quotes
        self.contracts = Contracts(machine)
        self._versions: dict[str, int] = {}  # instrument -> number of log entries that touched its book
        self._listeners: dict[str, dict[BookListener, Levels]] = {}  # by instrument
        self._passive: set[tuple[BookListener, str]] = set()  # listeners, each with an instrument
        self._conditions: dict[str, tuple[int, ...]] = {}  # `_conditions_of` each instrument with listeners
        self.readers: dict[AnnouncementListener, None] = {}  # announcement listeners

    def version(self, instrument_id: str) -> int:
        """Return the version of an instrument's order book: the number of applied log entries that have changed it."""
        return self._versions.get(instrument_id, 0)

    def versions(self) -> dict[str, int]:
        """Return the version (change counter) of every order book."""
        return dict(self._versions)

    def restore(self, versions: Mapping[str, int]) -> None:
        """Restore the order books' version counters from a snapshot."""
        self._versions = dict(versions)

    def market_snapshot(self, instrument_id: str, levels: int) -> MarketSnapshot:
        """Return a snapshot of an instrument's market data, with up to `levels` price levels on each side of the
        book.
        """
        machine, contract = self._machine, self.contracts.of(instrument_id)
        instrument = machine.instruments[instrument_id]
        book = instrument.book
        return MarketSnapshot(
            instrument_id,
            contract.exchange,
            contract.code,
            contract.tick_value,
            contract.terms,
            self.version(instrument_id),
            instrument.version,
            instrument.shown_status,
            machine.index,
            machine.time_ns,
            instrument.last_ticks,
            instrument.pre_close_ticks,
            instrument.pre_settlement_ticks,
            instrument.lower_limit_ticks,
            instrument.upper_limit_ticks,
            instrument.pre_open_interest,
            instrument.settlement_ticks,
            instrument.open_interest,
            instrument.day_open_ticks,
            instrument.day_high_ticks,
            instrument.day_low_ticks,
            instrument.day_volume,
            instrument.day_turnover_ticks,
            book.depth(1, levels),
            book.depth(-1, levels),
        )

    def subscribed(self) -> Collection[str]:
        """Return the ids of the instruments that have a listener which is not passive."""
        if not self._passive:
            return self._listeners.keys()
        return {
            instrument_id
            for instrument_id, listeners in self._listeners.items()
            for listener in listeners
            if (listener, instrument_id) not in self._passive
        }

    def add_listener(
        self, listener: BookListener, instrument_id: str, levels: Levels, *, passive: bool = False
    ) -> None:
        """Subscribe a listener to every update of an instrument's order book."""
        self._listeners.setdefault(instrument_id, {})[listener] = levels
        if passive:
            self._passive.add((listener, instrument_id))
        else:
            self._passive.discard((listener, instrument_id))
        self._conditions.setdefault(instrument_id, self._conditions_of(instrument_id))

    def remove_listener(self, listener: BookListener, instrument_id: str) -> None:
        listeners = self._listeners.get(instrument_id, {})
        listeners.pop(listener, None)
        self._passive.discard((listener, instrument_id))
        if not listeners:
            self._listeners.pop(instrument_id, None)
            self._conditions.pop(instrument_id, None)

    def observe(self, index: int, time_ns: int, events: Iterable[Event]) -> None:
        """Publish the order book updates and announcements of a log entry that was just applied."""
        touched: dict[str, list[TradeExecuted]] = {}
        busted: list[str] = []
        must_compare = False
        for event in events:
            kind = type(event)
            if kind is TradeExecuted:
                touched.setdefault(event.instrument_id, []).append(event)  # type: ignore[attr-defined,arg-type]
            elif kind is OrderAccepted or kind is OrderCancelled or kind is OrderModified or kind in CORRECTING:
                instrument_id = event.instrument_id  # type: ignore[attr-defined]
                if instrument_id not in touched:
                    touched[instrument_id] = []
                if kind is TradeBusted:
                    busted.append(instrument_id)
                elif kind is SettlementCorrected:
                    must_compare = True
            elif type(event) is ImportRemoved and event.days:  # charts reload their bars, as after a bust
                touched.setdefault(event.instrument_id, [])
                busted.append(event.instrument_id)
            elif kind in REDEFINING:
                self._redefine(event.instrument_id)  # type: ignore[attr-defined]
            elif kind in OF_ANY_INSTRUMENT:
                must_compare = True
            elif kind is AnnouncementPublished or kind is AnnouncementWithdrawn:
                self._announce(event.announcement_id, index, time_ns)  # type: ignore[attr-defined]
        for instrument_id, trades in touched.items():
            version = self._versions[instrument_id] = self._versions.get(instrument_id, 0) + 1
            listeners = self._listeners.get(instrument_id)
            if listeners:
                recorded = self.quotes.is_due(self._machine, instrument_id, time_ns)
                wanted = [levels for pair in listeners.values() for levels in (pair if recorded else pair[:1])]
                levels = max((each for each in wanted if each is not None), default=None)
                snapshot = self.market_snapshot(instrument_id, levels) if levels is not None else None
                update = BookUpdate(
                    self.contracts.of(instrument_id),
                    version,
                    index,
                    time_ns,
                    trades,
                    recorded,
                    snapshot,
                    instrument_id in busted,
                    self._was_played(instrument_id, index),
                )
                for listener in tuple(listeners):
                    listener.touched(update)
        for instrument_id in self.quotes.overdue(time_ns):
            if instrument_id not in touched:
                self._publish_postponed(instrument_id, index, time_ns)
        if must_compare:
            for instrument_id, conditions in tuple(self._conditions.items()):
                if self._conditions_of(instrument_id) != conditions:
                    self._redefine(instrument_id)

    def _conditions_of(self, instrument_id: str) -> tuple[int, ...]:
        """Return the values of an instrument that can change without a redefining event."""
        one = self._machine.instruments[instrument_id]
        is_closed_out = one.status == InstrumentStatus.EXPIRED and not one.open_interest
        limits = one.lower_limit_ticks, one.upper_limit_ticks
        return one.phase, one.settlement_ticks, *limits, is_closed_out, one.is_halted

    def _was_played(self, instrument_id: str, index: int) -> bool:
        played = self._machine.instruments[instrument_id].played
        return played is not None and played.index == index and self._machine.playback.plays(instrument_id)

    def _publish_postponed(self, instrument_id: str, index: int, time_ns: int) -> None:
        """Publish an order book snapshot that the market data history records late, at a log entry that left the book
        unchanged.

        Only the listeners that asked for recorded snapshots receive it.
        """
        listeners = {one: pair for one, pair in self._listeners.get(instrument_id, {}).items() if pair[1] is not None}
        if listeners:
            snapshot = self.market_snapshot(
                instrument_id, max(levels or 0 for pair in listeners.values() for levels in pair)
            )
            contract, version = self.contracts.of(instrument_id), self.version(instrument_id)
            for listener in listeners:
                listener.touched(BookUpdate(contract, version, index, time_ns, [], True, snapshot))

    def _redefine(self, instrument_id: str) -> None:
        if instrument_id in self._listeners:
            self._conditions[instrument_id] = self._conditions_of(instrument_id)
            for listener in tuple(self._listeners[instrument_id]):
                listener.redefined(instrument_id)

    def _announce(self, announcement_id: int, index: int, time_ns: int) -> None:
        announcement = self._machine.announcements.get(announcement_id)
        if announcement is not None and self.readers:  # None: the same entry already evicted it
            update = Announced(Announcement(**announcement_row(announcement, time_ns)), index)
            for reader in tuple(self.readers):
                reader.announced(update)
