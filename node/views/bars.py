"""Builds K-line (candlestick) bars from the exchange's events, tracking the tick sizes, open interest and trading
sessions that the bars need.

`node.history.rows` uses it to build history rows. If a worker process does that, the node runs its own instance to
serve queries for open bars.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from node.exchange import codec, commands, events
from node.exchange.codes import CLOSED, CONTINUOUS, OPEN
from node.exchange.events import Event
from node.exchange.levels.rules import FIRST, LEVELS
from node.exchange.machine import Machine
from node.exchange.types import Phase
from node.views.candles import Bar, Candles, Totals

AUCTION: Final = (int(Phase.AUCTION_ORDER), int(Phase.AUCTION_NO_CANCEL), int(Phase.AUCTION_MATCH))


class Market(msgspec.Struct, array_like=True, frozen=True):
    """The market state that `Bars` needs in order to build K-lines, such as price scales, open interest and
    sessions.
    """

    time_ns: int = 0
    level: int = FIRST.level
    trading_day: int = 0
    scales: dict[str, tuple[int, int]] = {}
    open_interest: dict[str, int] = {}
    calendars: dict[str, str] = {}
    phases: dict[str, int] = {}

    @classmethod
    def of(cls, machine: Machine) -> Market:
        """Return the market state that K-lines need, as of the last log entry that the state machine applied."""
        instruments = machine.instruments.values()
        return cls(
            machine.time_ns,
            machine.rules.level,
            machine.trading_day,
            {i.instrument_id: (i.terms.tick_units, i.tick_value) for i in instruments},
            {i.instrument_id: i.open_interest for i in instruments},
            {i.instrument_id: i.terms.calendar for i in instruments if i.terms.calendar},
            {calendar.calendar_id: calendar.phase for calendar in machine.calendars.values()},
        )


class Bars:
    """Builds K-line bars from applied log entries. Pass it every entry in order, either whole (`observe`) or event by
    event.
    """

    def __init__(self, candles: Candles) -> None:
        """Create a K-line builder that keeps its unfinished bars in `candles`.

        `candles` must be empty, or hold the bars that were open in the state passed to `begin`.
        """
        self.candles = candles
        self.time_ns = 0  # of the current entry
        self.trading_day = 0
        self.rules = FIRST
        self.scales: dict[str, tuple[int, int]] = {}  # instrument -> (tick size, tick value per lot) in money units
        self._open_interest: dict[str, int] = {}
        self._calendars: dict[str, str] = {}  # instrument -> calendar; none if it trades around the clock
        self._phases: dict[str, int] = {}  # calendar -> types.Phase
        self._handlers: dict[type[Event], Callable[[Any], object] | None] = {
            events.TradeExecuted: self.traded,
            events.TradeBusted: self.busted,
            events.BarsCorrected: self.corrected,
            events.SnapshotPlayed: self.played,
            events.MissedTradesAdded: self.add_missed,
            events.SessionChanged: self.session_changed,
            events.DaySettled: self.day_settled,
            events.ClockAdvanced: self.clock_advanced,
            events.TradingDayMoved: self.day_moved,
            events.RulesRaised: self.rules_raised,
            events.ProductTermsApplied: self.product_terms_applied,
            events.InstrumentListed: None,  # handled by `terms_set`, which needs the command
            events.InstrumentModified: None,
        }

    def begin(self, market: Market) -> None:
        """Load the market state saved after a log entry, so that K-line building can resume with the next entry."""
        self.time_ns, self.trading_day = market.time_ns, market.trading_day
        self.rules = LEVELS[market.level - 1]
        self.scales, self._open_interest = dict(market.scales), dict(market.open_interest)
        self._calendars, self._phases = dict(market.calendars), dict(market.phases)

    def observe(self, time_ns: int, raw_commands: Sequence[bytes], results: Sequence[Sequence[Event]]) -> None:
        """Update the K-line bars from the commands and events of one applied log entry."""
        self.close_due(time_ns)
        handlers = self._handlers
        for event in [event for happened in results for event in happened if type(event) in handlers]:
            handler = handlers[type(event)]
            if handler is not None:
                handler(event)
                continue
            raw = next(
                raw
                for raw, happened in zip(raw_commands, results, strict=True)
                if any(one is event for one in happened)
            )
            self.terms_set(event, codec.decode_command(raw))  # type: ignore[arg-type]

    # These handlers return the bars that they close.

    def close_due(self, time_ns: int) -> list[Bar]:
        """Close and return the K-line bars that have ended by `time_ns`, the time of a new log entry."""
        self.time_ns = time_ns
        return self.candles.close_due(time_ns)

    def session_changed(self, event: events.SessionChanged) -> list[Bar]:
        self._phases[event.calendar_id] = event.phase
        if event.phase not in (CONTINUOUS, CLOSED):
            return []
        own = [name for name in self.candles.waiting() if self._calendars.get(name) == event.calendar_id]
        self.candles.begin_trading(own, self.time_ns if event.phase == CONTINUOUS else 0)
        return self.candles.close_due(self.time_ns)

    def day_settled(self, event: events.DaySettled) -> list[Bar]:
        if event.repeated:
            return []
        closed = self.candles.close_day()
        if self.rules.bars_follow_sessions:
            self.candles.opened_ns = self.time_ns
        self.trading_day = event.next_trading_day
        return closed

    def clock_advanced(self, event: events.ClockAdvanced) -> list[Bar]:
        if self.trading_day or not event.trading_day:  # later days are opened by settlements
            return []
        closed = self.candles.close_day()
        self.trading_day = event.trading_day
        return closed

    # These handlers close no bars.

    def traded(self, trade: events.TradeExecuted) -> tuple[int, int, int]:
        """Add a trade to the K-line bars. Return its price and turnover in money units, and the open interest after
        it.
        """
        instrument_id = trade.instrument_id
        unit, value = self.scales[instrument_id]
        price, volume = trade.price_ticks * unit, trade.volume
        turnover = trade.price_ticks * volume * value
        interest = self.open_interest(instrument_id)
        if trade.buy_offset == OPEN:
            interest += volume
        if trade.sell_offset != OPEN:
            interest -= volume
        self.add(instrument_id, (price, price, price, price, volume, turnover, 1, interest))
        return price, turnover, interest

    def add(self, instrument_id: str, totals: Totals) -> None:
        """Add the totals of an instrument's consecutive trades in the current log entry to the K-line bars."""
        self._open_interest[instrument_id] = totals[-1]
        opening = self.rules.bars_follow_sessions and self._in_auction(instrument_id)
        self.candles.add(instrument_id, self.time_ns, self.trading_day, totals, opening)

    def open_interest(self, instrument_id: str) -> int:
        return self._open_interest.get(instrument_id, 0)

    def played(self, event: events.SnapshotPlayed) -> None:
        self._open_interest[event.instrument_id] = event.open_interest

    def add_missed(self, event: events.MissedTradesAdded) -> None:
        """Add a live feed's earlier trades to the daily bar."""
        name = event.instrument_id
        unit, value = self.scales[name]
        first, high, low = event.open_ticks * unit, event.high_ticks * unit, event.low_ticks * unit
        totals = first, high, low, first, event.volume, event.turnover_ticks * value, 0, self.open_interest(name)
        self.candles.add_earlier(name, self.trading_day, totals)

    def busted(self, event: events.TradeBusted) -> None:
        """Remove a busted (annulled) trade from the open interest and the daily K-line bar."""
        self._open_interest[event.instrument_id] = event.open_interest
        prices = (event.open_units, event.high_units, event.low_units, event.last_units)
        keep_empty = self.rules.has_detailed_busts
        self.candles.bust(
            event.instrument_id, event.volume, event.turnover_units, event.open_interest, prices, keep_empty
        )

    def corrected(self, event: events.BarsCorrected) -> list[commands.BarWithout]:
        """Remove a busted trade from the unfinished intraday bars. Return the bars that the history must correct."""
        return self.candles.correct(event.instrument_id, event.volume, event.turnover_units, event.bars)

    def terms_set(self, event: events.InstrumentListed | events.InstrumentModified, terms: commands.Terms) -> None:
        """Record an instrument's tick size, tick value and session calendar from the command that set its terms."""
        if event.instrument_id != terms.instrument_id:
            return  # another month of the product, which has only taken its margin rule
        if type(event) is events.InstrumentListed and self.rules.feed_replaces_listings:
            self.candles.forget_day(event.instrument_id)  # a listing that replaces another starts its day afresh
        self.scales[event.instrument_id] = (terms.tick_units, terms.tick_units * terms.volume_multiple)
        self._calendars[event.instrument_id] = terms.calendar

    def product_terms_applied(self, event: events.ProductTermsApplied) -> None:
        self._calendars[event.instrument_id] = event.calendar

    def day_moved(self, event: events.TradingDayMoved) -> None:
        self.trading_day = event.trading_day

    def rules_raised(self, event: events.RulesRaised) -> None:
        self.rules = LEVELS[event.level - 1]

    def _in_auction(self, instrument_id: str) -> bool:
        return self._phases.get(self._calendars.get(instrument_id, ""), CONTINUOUS) in AUCTION
