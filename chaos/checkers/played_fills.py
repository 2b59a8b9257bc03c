"""Every trade of a played contract lies near its source's prices, and no order waits that could trade (RULES.md,
price-bound). The reopening checker runs this, and tells it about pauses.

It knows nothing of matching. It reads the snapshots, orders and trades from the log, and takes only the instruments'
terms, phases and pauses, and who is an entrant, from the replayed state. The state also gives a previous bound that
the checker has not followed, such as one from before the log begins.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from node.exchange import commands, events
from node.exchange.commands import Command, PlaySnapshot, Terms
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import identity_changes
from node.exchange.levels.rules import FIRST, LEVELS
from node.exchange.machine import Machine
from node.exchange.types import MARKET_ACCOUNT, Phase, PriceType

MARGIN_TICKS: Final = 10
_TAKES_SNAPSHOTS: Final = (Phase.AUCTION_ORDER, Phase.AUCTION_NO_CANCEL, Phase.CONTINUOUS)
_KEEPS_PHASES: Final = (PlaySnapshot, commands.PlaceOrder, commands.CancelOrder, commands.SetLive)
_MAY_END_SOURCES: Final = (events.LiveSet, events.GeneratorChanged, events.PlaybackChanged, events.DaySettled)

Range = tuple[int, int]  # the lowest and the highest price, in ticks


def prices_of(snapshot: PlaySnapshot) -> list[int]:
    return [row[0] for row in (*snapshot.bids, *snapshot.asks, *snapshot.trades) if row[0] > 0]


def bound_of(prices: Sequence[int], limits: Range) -> Range:
    lower, upper = limits
    bottom = min(prices) - MARGIN_TICKS
    top = max(prices) + MARGIN_TICKS
    return min(max(bottom, lower), upper), min(max(top, lower), upper)


def limits_of(instrument: Instrument) -> Range:
    return instrument.lower_limit_ticks, instrument.upper_limit_ticks


def kept_prices(snapshot: PlaySnapshot, previous: Sequence[int], limits: Range) -> list[int]:
    """Return the previous prices that still count for the bound, because a side of the snapshot has no quotes."""
    lower, upper = limits
    if upper in dict(snapshot.bids[:1]) or lower in dict(snapshot.asks[:1]):
        return []
    prices = prices_of(snapshot)
    kept = []
    if not snapshot.bids:
        kept.append(min(*previous, *prices))
    if not snapshot.asks:
        kept.append(max(*previous, *prices))
    return kept


def bounds_after(snapshot: PlaySnapshot, previous: Iterable[Range], instrument: Instrument) -> set[Range]:
    """Return the bounds that a snapshot with prices may set, for a checker that does not follow pauses."""
    limits = limits_of(instrument)
    own = bound_of(prices_of(snapshot), limits)
    bounds = {own}
    if instrument.rules.keeps_bound_edges:
        for bound in previous:
            edges = [*own, *kept_prices(snapshot, bound, limits)]
            bounds.add((min(edges), max(edges)))
    return bounds


def has_passed(snapshot: PlaySnapshot, direction: int, price: int) -> bool:
    """Return True if a snapshot's best opposite quote has passed an order's price by ten ticks."""
    quotes = snapshot.asks if direction > 0 else snapshot.bids
    return bool(quotes) and direction * (price - quotes[0][0]) >= MARGIN_TICKS


def is_fill_of_passed(trade: events.TradeExecuted, snapshot: PlaySnapshot) -> bool:
    """Return True if the market takes a resting order at a price that its quote has passed by ten ticks."""
    taker = trade.buy_account_id if trade.taker_direction > 0 else trade.sell_account_id
    return taker == MARKET_ACCOUNT and has_passed(snapshot, -trade.taker_direction, trade.price_ticks)


@dataclass(slots=True)
class _Source:
    """What an instrument's source has shown last. The dictionaries are keyed by the direction of the users' orders."""

    prices: list[int]
    is_certain: bool = True  # otherwise `prices` also has those of snapshots that the instrument may have ignored
    went_on: bool = False  # after the previous entry; snapshots can also come without a known source
    snapshot: PlaySnapshot | None = None  # if it was played in continuous trading
    new_quotes: dict[int, list[tuple[int, int]]] = field(default_factory=dict)  # of which nobody had taken a lot
    taken: dict[int, int] = field(default_factory=lambda: {1: 0, -1: 0})  # from the market, since that snapshot


class PlayedFills:
    """For each command, call `begin_command`, then `follow` and `play` for its events. Then call `end_entry`."""

    def __init__(self, goes_on: Callable[[str], bool]) -> None:
        """`goes_on` says whether an instrument's source will send more snapshots."""
        self.trades = 0  # of users, checked against a bound
        self.waits = 0  # entries after which only a bound kept two orders apart
        self.passed_orders = 0  # that had to fill whole
        self.kept_edges = 0  # snapshots whose bound was wider than their own prices
        self._goes_on = goes_on
        self._rules = FIRST  # of the current command
        self._paused: set[str] = set()  # the played markets that had no quotes after the previous entry, and still none
        self._unfollowed: dict[str, list[int]] = {}  # the prices that may bound an instrument outside `_sources`
        self._contested: set[str] = set()  # before the current entry
        self._knows_pauses = True  # no earlier command of the entry can have withdrawn quotes unseen
        self._due: list[tuple[str, int]] = []  # the instruments and ids of the orders that the entry must fill whole
        self._sources: dict[str, _Source] = {}
        self._orders: dict[str, dict[int, tuple[int, int]]] = defaultdict(dict)  # direction and limit, by order id
        self._limits: dict[str, Range] = {}  # before the current entry
        self._terms: dict[str, Terms] = {}  # likewise
        self._passed: dict[str, list[int]] = {}  # the prices from which the current command's snapshots have moved
        # The sources that the current entry has ended, with their prices and the orders that it has not cancelled.
        self._ended: list[tuple[str, list[int], dict[int, tuple[int, int]]]] = []
        self._knows_phases = False  # no later command of the entry can have changed one
        self._result: Sequence[events.Event] = ()

    def begin_command(self, result: Sequence[events.Event], later: Sequence[Command]) -> None:
        self._passed.clear()
        self._result = result
        self._knows_phases = all(isinstance(command, _KEEPS_PHASES) for command in later)

    def play(self, snapshot: PlaySnapshot, machine: Machine, *, reopens: bool) -> None:
        name, prices = snapshot.instrument_id, prices_of(snapshot)
        phase, before = machine.instruments[name].phase, self._sources.get(name)
        if not prices:
            self._forget_quotes(name)
            self._forget_ended([name])
            self._paused.add(name)
        elif not self._knows_phases:
            self._paused.discard(name)
            if before is not None:
                self._sources[name] = _Source([min(before.prices), max(before.prices), *prices], is_certain=False)
            else:
                self._unfollowed.setdefault(name, []).extend(prices)
        elif phase in _TAKES_SNAPSHOTS or self._starts_matching(name):
            source = self._sources[name] = _Source(prices)
            was_quoting = name not in self._paused
            self._paused.discard(name)
            if phase == Phase.CONTINUOUS:
                source.snapshot = snapshot
                if before is not None and was_quoting:
                    self._keep_edges(snapshot, before, machine.instruments[name])
                    self._expect_fills(snapshot, before, machine.instruments[name])
                elif was_quoting and name in self._unfollowed:
                    unfollowed = _Source(self._unfollowed[name], is_certain=False)
                    self._keep_edges(snapshot, unfollowed, machine.instruments[name])
                if not reopens:
                    self._passed[name] = before.prices if before else list(limits_of(machine.instruments[name]))
                if before is not None and before.snapshot is not None:
                    source.new_quotes = _new_quotes(before.snapshot, snapshot)

    def _keep_edges(self, snapshot: PlaySnapshot, before: _Source, instrument: Instrument) -> None:
        source = self._sources[snapshot.instrument_id]
        kept = kept_prices(snapshot, before.prices, limits_of(instrument))
        if self._rules.keeps_bound_edges and not set(kept) <= set(source.prices):
            source.prices += kept
            source.is_certain = before.is_certain and self._knows_pauses
            self.kept_edges += 1

    def _expect_fills(self, snapshot: PlaySnapshot, before: _Source, instrument: Instrument) -> None:
        """Note the orders that the previous bound did not hold back, and that a snapshot has passed by ten ticks."""
        name = snapshot.instrument_id
        if not (self._rules.fills_passed_orders and before.is_certain and self._knows_pauses):
            return
        if instrument.contested or name in self._contested:
            return
        lower, upper = limits_of(instrument)
        bottom, top = bound_of(before.prices, (lower, upper))
        was_outside_limits = {1: max(before.prices) > upper, -1: min(before.prices) < lower}
        for order_id, (direction, limit) in self._orders[name].items():
            if was_outside_limits[direction]:
                continue
            edge, quotes = (top, snapshot.asks) if direction > 0 else (bottom, snapshot.bids)
            was_within = direction * limit <= direction * edge
            if was_within and has_passed(snapshot, direction, limit) and lower <= quotes[0][0] <= upper:
                self._due.append((name, order_id))
                self.passed_orders += 1

    def _starts_matching(self, name: str) -> bool:
        """Return True if an auction matches after the current command's snapshot."""
        kinds = (events.SnapshotPlayed, events.AuctionMatched)
        own = [event for event in self._result if isinstance(event, kinds) and event.instrument_id == name]
        return isinstance(own[-1], events.AuctionMatched)

    def follow(self, event: events.Event, command: Command, machine: Machine) -> str:
        """Follow an event, and return what is wrong with it, or an empty string."""
        if not isinstance(command, (*_KEEPS_PHASES, commands.PlayMoment)):
            self._knows_pauses = False
        match event:
            case events.RulesRaised():
                self._rules = LEVELS[event.level - 1]
            case events.OrderAccepted():
                self._passed.pop(event.instrument_id, None)  # a stop that the snapshot has fired
                if event.price_type == PriceType.LIMIT and not _is_entrant(machine, event.account_id):
                    self._orders[event.instrument_id][event.order_id] = event.direction, event.price_ticks
            case events.OrderModified() if event.order_id in self._orders[event.instrument_id]:
                orders = self._orders[event.instrument_id]
                orders[event.order_id] = orders[event.order_id][0], event.price_ticks
            case events.OrderCancelled():
                self._orders[event.instrument_id].pop(event.order_id, None)
                for _, _, remaining in self._ended:
                    remaining.pop(event.order_id, None)
            case events.TradeExecuted():
                return self._check_trade(event, machine)
            case events.MarketOrdersCleared():
                self._knows_pauses = False
                self._forget_quotes(event.instrument_id)
            case events.InstrumentRelisted():
                self._sources.pop(event.instrument_id, None)
            case events.InstrumentModified() if self._is_new_contract(event.instrument_id, command):
                self._sources.pop(event.instrument_id, None)
            case _ if isinstance(event, _MAY_END_SOURCES):
                self._forget_ended(list(self._sources))
            case _:
                pass
        return ""

    def _is_new_contract(self, name: str, command: Command) -> bool:
        if isinstance(command, commands.ModifyInstrument) and name in self._terms:
            return bool(identity_changes(self._terms[name], command))
        return isinstance(command, commands.ListInstrument)

    def _forget_quotes(self, name: str) -> None:
        if name in self._sources:
            self._sources[name].new_quotes = {}

    def _forget_ended(self, names: list[str]) -> None:
        for name in names:
            source = None if self._goes_on(name) else self._sources.pop(name, None)
            if source is not None and source.went_on:
                self._ended.append((name, source.prices, dict(self._orders[name])))

    def _check_ended(self, machine: Machine) -> Iterator[str]:
        """Yield a text for each order beyond the bound that its source's end has not cancelled."""
        for name, prices, orders in self._ended:
            edges = (*bound_of(prices, self._limits[name]), *bound_of(prices, limits_of(machine.instruments[name])))
            for direction, limit in orders.values():
                if all(direction * limit > direction * edge for edge in edges):
                    yield f"in {name}, an order at {limit} was released when its source ended"

    def _check_trade(self, trade: events.TradeExecuted, machine: Machine) -> str:
        name, accounts = trade.instrument_id, (trade.buy_account_id, trade.sell_account_id)
        for order_id, left in ((trade.buy_order_id, trade.buy_left), (trade.sell_order_id, trade.sell_left)):
            if not left:
                self._orders[name].pop(order_id, None)
        source = self._sources.get(name)
        if source is None:
            return ""
        prices = source.prices
        if accounts.count(MARKET_ACCOUNT) == 1:
            source.taken[1 if trade.buy_order_id else -1] += trade.volume
            prices = prices + self._passed.get(name, [])
        if any(_is_entrant(machine, account_id) for account_id in accounts):
            return ""  # `private_fills` checks those
        self.trades += bool(trade.buy_order_id or trade.sell_order_id)
        limits = limits_of(machine.instruments[name])
        edges = (*bound_of(prices, limits), *bound_of(prices, self._limits.get(name, limits)))
        if min(edges) <= trade.price_ticks <= max(edges):
            return ""
        return f"{name} traded at {trade.price_ticks}, outside its bound of {min(edges)} to {max(edges)}"

    def end_entry(self, machine: Machine) -> list[str]:
        """Return a text for each order that waits although it could trade, or that has outlived its bound."""
        wrong = list(self._check_ended(machine))
        self._ended.clear()
        for name, order_id in self._due:
            if order_id in self._orders[name]:
                wrong.append(f"in {name}, order {order_id} waits, although the market has passed it by ten ticks")
        self._due.clear()
        self.read_state(machine)
        for name, source in self._sources.items():
            instrument = machine.instruments[name]
            if self._limits.get(name) != limits_of(instrument):
                source.new_quotes = {}
            self._limits[name] = limits_of(instrument)
            self._terms[name] = instrument.terms
            source.went_on = self._goes_on(name)
            if instrument.phase == Phase.CONTINUOUS and source.is_certain:
                wrong += self._check_waiting(name, source)
        return wrong

    def read_state(self, machine: Machine) -> None:
        """Read what the log does not tell from the state between two entries."""
        instruments = machine.instruments.items()
        self._rules = machine.rules
        self._paused = {name for name, held in instruments if held.played and not held.played.is_quoting}
        self._contested = {name for name, held in instruments if held.contested}
        self._knows_pauses = True
        self._unfollowed = {
            name: [held.played.low_ticks, held.played.high_ticks]
            for name, held in instruments
            if held.played and held.played.high_ticks
        }

    def _check_waiting(self, name: str, source: _Source) -> Iterator[str]:
        orders = self._orders[name].values()
        bid = max((limit for direction, limit in orders if direction > 0), default=0)
        ask = min((limit for direction, limit in orders if direction < 0), default=0)
        bottom, top = bound_of(source.prices, self._limits[name])
        if 0 < ask <= bid:
            self.waits += 1
            if ask <= top and bid >= bottom:
                yield f"in {name}, a buy at {bid} and a sell at {ask} wait, although the bound is {bottom} to {top}"
        for direction, limit in ((1, bid), (-1, ask)):
            quotes = [(price, lots) for price, lots in source.new_quotes.get(direction, ()) if bottom <= price <= top]
            offered = sum(lots for price, lots in quotes if direction * price <= direction * limit)
            if limit and offered > source.taken[direction]:
                yield f"in {name}, an order at {limit} waits, although the market has quoted {quotes}"


def _new_quotes(before: PlaySnapshot, snapshot: PlaySnapshot) -> dict[int, list[tuple[int, int]]]:
    """Return a snapshot's asks (+1) and bids (-1) at prices where the previous one can have left no lots."""
    new = {}
    for direction, old, levels in ((1, before.asks, snapshot.asks), (-1, before.bids, snapshot.bids)):
        known = range(direction * old[0][0], direction * old[-1][0] + MARGIN_TICKS + 1) if old else range(0)
        new[direction] = [(price, lots) for price, lots in levels if direction * price not in known]
    return new


def _is_entrant(machine: Machine, account_id: str) -> bool:
    account = machine.accounts.get(account_id)
    return account is not None and (account.entrant is not None or account.retired)
