"""Reopening checker: after a pause, a played market trades at its own first prices (RULES.md, market-pauses).
`market_prices` checks the prices of its other fills, and `played_fills` the bound of all trades.

Pauses and sources are worked out from the commands and events. The replayed state gives only the instruments' phases,
limits and first prices, and the stops' triggers.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from chaos.checkers.base import Checker
from chaos.checkers.market_prices import MarketPrices
from chaos.checkers.played_fills import PlayedFills, limits_of, prices_of
from chaos.checkers.private_fills import quotes_of
from chaos.records.evidence import Begin, Step
from node.exchange import commands, events
from node.exchange.commands import PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine
from node.exchange.types import MARKET_ACCOUNT, ConditionalState, OrderSource, Phase

_OPEN = (Phase.AUCTION_ORDER, Phase.AUCTION_NO_CANCEL, Phase.AUCTION_MATCH, Phase.CONTINUOUS)


class Reopening(Checker):
    name = "reopening"

    def __init__(self, *, every_level: bool = False) -> None:
        """Without `every_level`, entries are checked only against the rules of their own level."""
        super().__init__()
        self.fills = 0  # of waiting orders, in the first snapshots after pauses
        self.played = MarketPrices()
        self.bounded = PlayedFills(self._goes_on)
        self._checks_bound = every_level
        self._every_level = every_level
        self._applies = False
        self._checks_all_fills = False
        self._quoting: set[str] = set()
        self._open: set[str] = set()  # the instruments that took snapshots before the current entry
        self._is_generating = False
        self._recorded: Sequence[str] = ()  # the instruments of the running playback
        self._generated: set[str] = set()  # those that the generator has played
        self._played: set[str] = set()
        self._live: set[str] = set()
        self._traded_today: set[str] = set()  # by the market with itself
        self._prices: dict[str, list[int]] = defaultdict(list)  # at which stops may have fired, oldest first
        self._source_prices: dict[str, int] = {}  # of each source's latest trade, or else at its first snapshot
        self._placed: dict[int, int] = {}  # stop → its first place in `_prices`
        self._snapshot_places: dict[str, int] = {}  # instrument → the place of its latest snapshot's prices

    def begin(self, begin: Begin) -> None:
        self._quoting = {name for name, one in begin.machine.instruments.items() if one.played is not None}
        self._open = _open(begin.machine)
        self.played.begin(begin.machine)
        self.bounded.read_state(begin.machine)

    def step(self, step: Step) -> None:
        is_open = _open(step.machine)
        self._open |= is_open
        self.played.begin_entry(step.machine, len(step.commands))
        for count, (command, result) in enumerate(zip(step.commands, step.results, strict=True), 1):
            if not isinstance(result[0], events.CommandRejected):
                self._follow_source(command, step.machine)
                self.bounded.begin_command(result, step.commands[count:])
                self._follow(command, result, step)
        for wrong in self.bounded.end_entry(step.machine):
            self._wrong(wrong, step)
        self._open = is_open
        self._checks_bound = self._every_level or step.machine.rules.bounds_prices
        self._applies = self._every_level or step.machine.rules.reopens_at_market
        self._checks_all_fills = self._every_level or step.machine.rules.auctions_at_source
        self.played.end_entry(step.machine)

    def _follow_source(self, command: commands.Command, machine: Machine) -> None:
        match command:
            case commands.SetGenerator():
                self._is_generating = command.running
            case commands.StartPlayback() | commands.StopPlayback():
                self._recorded = list(machine.playback.instruments) if machine.playback.active else ()
            case commands.PlaySnapshot() if self._is_generating:
                self._generated.add(command.instrument_id)
            case commands.SetLive(is_live=True):
                self._live |= self._played.intersection(command.instrument_ids)
            case commands.SetLive():
                self._live.difference_update(command.instrument_ids)
            case _:
                pass

    def _follow_feed(self, snapshot: PlaySnapshot, result: Sequence[events.Event], machine: Machine) -> None:
        """End a live feed if another source sends prices, unless the instrument ignores them."""
        name = snapshot.instrument_id
        is_other_source = self._is_generating or name in self._recorded
        if not is_other_source or name not in self._open or not prices_of(snapshot):
            return
        matched = {event.instrument_id for event in result if isinstance(event, events.AuctionMatched)}
        if machine.instruments[name].phase != Phase.AUCTION_MATCH or name in matched:
            self._live.discard(name)

    def _is_paused(self, name: str) -> bool:
        """Return True if a market has no quotes, although its source goes on."""
        return name in self._played and name not in self._quoting and self._goes_on(name)

    def _goes_on(self, name: str) -> bool:
        return name in self._live or name in self._recorded or (self._is_generating and name in self._generated)

    def _follow(self, command: commands.Command, result: Sequence[events.Event], step: Step) -> None:
        snapshots = iter(command.snapshots if isinstance(command, commands.PlayMoment) else [command])
        first: dict[str, set[int]] = {}  # the prices at which the snapshots that end a pause may fill orders
        new_orders: set[int] = set()
        fired: list[tuple[str, int]] = []
        matched: set[str] = set()
        self.played.begin_command()
        for event in result:
            if (wrong := self.played.follow(event, command, step.machine)) and self._checks_all_fills:
                self._wrong(wrong, step)
            if wrong := self.bounded.follow(event, command, step.machine):
                self._wrong(wrong, step)
            match event:
                case events.SnapshotPlayed():
                    snapshot = next(snapshots)
                    assert isinstance(snapshot, PlaySnapshot)
                    self._follow_feed(snapshot, result, step.machine)
                    self.played.play(snapshot, step.machine)
                    if (prices := self._play(snapshot, step.machine)) is not None:
                        first[event.instrument_id] = prices
                    if self._checks_bound:
                        self.bounded.play(snapshot, step.machine, reopens=prices is not None)
                case events.AuctionMatched():
                    first.pop(event.instrument_id, None)  # an auction has its own price
                    matched.add(event.instrument_id)
                case events.MarketOrdersCleared() if event.instrument_id in matched:  # an order waits for quotes
                    if not step.machine.instruments[event.instrument_id].contested:
                        self._quoting.discard(event.instrument_id)
                case events.InstrumentSettled():
                    self._quoting.discard(event.instrument_id)
                    self._traded_today.discard(event.instrument_id)
                case events.InstrumentListed() | events.InstrumentRelisted():
                    self._traded_today.discard(event.instrument_id)
                case events.ConditionalPlaced():
                    self._placed[event.conditional_id] = self._current_place(event.instrument_id, step.machine)
                case events.ConditionalEnded(state=ConditionalState.TRIGGERED) | events.BracketTriggered():
                    fired.append((event.instrument_id, event.conditional_id))
                case events.OrderAccepted():
                    new_orders.add(event.order_id)
                    if event.source != OrderSource.CLIENT and self._is_paused(event.instrument_id):
                        source = OrderSource(event.source).name.lower()
                        self._wrong(f"a {source} order was entered while {event.instrument_id} had no quotes", step)
                case events.TradeExecuted():
                    is_new = bool(new_orders & {event.buy_order_id, event.sell_order_id})
                    self._trade(event, None if is_new else first.get(event.instrument_id), step)
                case _:
                    pass
        for name, number in fired:
            if name in first:
                self._check_stop(name, number, step)

    def _current_place(self, name: str, machine: Machine) -> int:
        """Return the first place in `_prices` that can trigger a new stop. In a contest, the latest snapshot's mark
        does that, whatever users have traded since.
        """
        if machine.instruments[name].contested:
            return self._snapshot_places.get(name, 0)
        return max(0, len(self._prices[name]) - 1)

    def _play(self, snapshot: PlaySnapshot, machine: Machine) -> set[int] | None:
        """Follow a snapshot. If it ends a pause, return the prices at which it may fill orders."""
        name, instrument = snapshot.instrument_id, machine.instruments[snapshot.instrument_id]
        self._played.add(name)
        self._source_prices.setdefault(name, instrument.last_ticks)
        if name not in self._open:
            return None
        quotes, traded = {*quotes_of(snapshot, 1), *quotes_of(snapshot, -1)}, [price for price, _, _ in snapshot.trades]
        prices = quotes.union(traded)
        if not prices:
            if instrument.phase == Phase.CONTINUOUS:
                self._quoting.discard(name)
            return None
        self._snapshot_places[name] = len(self._prices[name])
        self._prices[name] += min(prices), max(prices)
        self._follow_mark(snapshot, instrument)
        was_quoting = name in self._quoting
        self._quoting.add(name)
        has_auction = name not in self._traded_today and (name in self._recorded or not self._is_generating)
        return None if was_quoting else quotes.union(traded[:1] if has_auction else ())

    def _follow_mark(self, snapshot: PlaySnapshot, instrument: Instrument) -> None:
        """Add a contest's mark to the prices that trigger stops (RULES.md, contest-markets). It lies outside the
        snapshot's prices if a side is empty and the source's last trade is older.
        """
        name = snapshot.instrument_id
        lower, upper = limits_of(instrument)
        for price, _, _ in snapshot.trades:
            if lower <= price <= upper:
                self._source_prices[name] = price
        if instrument.contested:
            bid = snapshot.bids[0][0] if snapshot.bids else lower
            ask = snapshot.asks[0][0] if snapshot.asks else upper
            self._prices[name].append(min(max(self._source_prices[name], bid), ask))

    def _trade(self, trade: events.TradeExecuted, first_prices: set[int] | None, step: Step) -> None:
        name = trade.instrument_id
        if trade.buy_account_id == trade.sell_account_id == MARKET_ACCOUNT:
            self._traded_today.add(name)
        elif first_prices is not None and MARKET_ACCOUNT in (trade.buy_account_id, trade.sell_account_id):
            self.fills += 1
            if trade.price_ticks not in first_prices:
                quoted = ", ".join(map(str, sorted(first_prices))) or "no quote"
                self._wrong(f"{name} reopened at {quoted}, but a waiting order filled at {trade.price_ticks}", step)
                return
        if not self._is_paused(name):
            self._prices[name].append(trade.price_ticks)

    def _check_stop(self, name: str, number: int, step: Step) -> None:
        stop = step.machine.triggers.conditionals.get(number)
        if stop is None or number not in self._placed:
            return
        prices = self._prices[name][self._placed[number] :]
        if not (stop.is_reached_by(min(prices)) or stop.is_reached_by(max(prices))):
            self._wrong(f"{name} never reached {stop.trigger_ticks}, but a stop with that trigger fired", step)

    def _wrong(self, what: str, step: Step) -> None:
        if self._applies:
            self.report(f"entry {step.entry.index}: {what}")


def _open(machine: Machine) -> set[str]:
    return {name for name, instrument in machine.instruments.items() if instrument.phase in _OPEN}
