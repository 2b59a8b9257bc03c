"""Simulates the market for all contracts: reads the exchange's state, and returns the commands with the next half
second of quotes and trades.

The simulation's own state is only in memory. A new leader starts a new `GeneratedMarket`, which continues from the last
prices.
"""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

from msgspec.structs import replace

from node.exchange.admin.contests import Status
from node.exchange.commands import ListInstrument, PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets import generator, pauses, snapshot_orders
from node.exchange.markets.generator_state import LIMIT_UP, SCALE, TREND, VOLATILITY, Scenario
from node.exchange.state import State
from node.exchange.types import RATE_SCALE
from node.prices.generator import term_structure, turns
from node.prices.generator.book import GeneratedBook
from node.prices.generator.families import FamilyPath, MemberPath
from node.prices.generator.months import Listing, Months, StandingCounts
from node.prices.generator.price_path import PricePath
from node.prices.generator.profile import STEP_NS, STEPS_PER_MINUTE, Profile, of_month, of_product
from node.prices.generator.turns import Turns
from node.recordings.model import LEVELS_MAX
from node.terms.products import shipped

LATE_STEPS_MAX: Final = 10  # a trend makes up for at most this many missed steps
NEAR_LIMIT: Final = 0.1  # of the distance from the previous settlement price to the nearer limit
EDGE: Final = 1e-9  # keeps rounding errors from taking a log price to its limit
MOVING_ACTIVITY: Final = 2.5  # volume during a trend, relative to normal


class GeneratedMarket:
    """Simulates the prices and order books of all products. The same random seed and exchange state give the same
    commands.
    """

    def __init__(self, seed: int, standing_counts: StandingCounts | None = None) -> None:
        """`standing_counts` is described at `Listing`."""
        self.seed = seed
        self.listing = Listing(standing_counts)
        self.unapplied: Counter[str] = Counter()  # proposed snapshots by instrument id; the caller keeps it
        self.starts: dict[str, Start] = {}  # of the contracts whose first snapshot ever this market has made
        self._products: dict[str, _Product] = {}
        self._families: dict[str, FamilyPath] = {}
        self.turns = Turns()
        self._now = _Moment(0, 0, 0, STEP_NS)

    def step(self, state: State, time_ns: int, followed: Collection[str] = ()) -> list[PlaySnapshot]:
        """Advance the simulated market by half a second, and return snapshots of the contracts whose turn it is
        (`turns`). `followed` has the ids of the instruments whose quotes somebody wants.
        """
        return self.wake(state, list(chain(*self.advance(state, time_ns, followed))), time_ns)

    def advance(self, state: State, time_ns: int, followed: Collection[str]) -> list[list[Instrument]]:
        """Do the same as `step`, but return each product's contracts, for `wake` to quote."""
        before = self._now
        step_ns = min(max(0, time_ns - before.time_ns), LATE_STEPS_MAX * STEP_NS) if before.step else STEP_NS
        self.refresh(state)
        self._now = _Moment(before.step + 1, time_ns, before.elapsed_ns + step_ns, step_ns)
        for family in self._families.values():
            family.step()
        products = self.listing.products
        steered = [
            one.instrument_id
            for name in state.generator.scenarios
            if name in products and state.generator.scenario(name, time_ns, state.trading_day)
            for one in products[name].trading
        ]
        due = self.turns.due(products, {*followed, *steered}, self._now.step)
        return [[*chosen, *turns.traded(products[name])] for name, chosen in due.items()]

    def wake(self, state: State, instruments: Iterable[Instrument], time_ns: int) -> list[PlaySnapshot]:
        """Return the snapshots that bring contracts' quotes up to date. This also works between two steps."""
        self.refresh(state)
        products, chosen = self.listing.products, dict[str, list[Instrument]]()
        for one in instruments:
            if (name := generator.product_of(one)) in products and one in products[name].trading:
                chosen.setdefault(name, []).append(one)
        if chosen:
            self._now = self._now._replace(time_ns=self._now.time_ns or time_ns)
        return [one for name, own in chosen.items() for one in self._quote(state, products[name], own)]

    def lags_family(self, instrument: Instrument) -> bool:
        """Return True if related products may have moved since a contract's product did, and show where it will go."""
        name = generator.product_of(instrument)
        product = self._products.get(name)
        return name in shipped().families and (product is None or product.moment.step < self._now.step)

    def is_current(self, state: State, instrument: Instrument) -> bool:
        """Return True if a contract's quotes, once the proposed snapshots are applied, show its product's price now."""
        name, played = instrument.instrument_id, instrument.played
        product = self._products.get(generator.product_of(instrument))
        if product is None or (month := product.months.get(name)) is None:
            return False
        is_shown = played is not None and played.number >= month.number and not pauses.is_paused(state, instrument)
        applied = name in self.unapplied or is_shown
        return applied and month.quoted == (product.moment.step, state.trading_day, instrument.version)

    def refresh(self, state: State) -> None:
        """Follow the changes of the exchange's contracts."""
        if self.listing.refresh(state):
            listed = self.listing.products
            self._products = {name: product for name, product in self._products.items() if name in listed}
            for name, product in self._products.items():
                product.is_closed = product.is_closed or not listed[name].trading

    def _quote(self, state: State, months: Months, chosen: list[Instrument]) -> list[PlaySnapshot]:
        """Bring a product's price up to date, and return snapshots of the chosen months and of those that must go with
        them.
        """
        name, busiest, now = months.product, months.busiest, self._now
        product = self._products.get(name)
        if product is None:
            number = snapshot_orders.next_number(state, months.trading[0].instrument_id)
            seed = f"{self.seed}/{name}/{number}"  # a new leader must not repeat the last one's moves
            product = self._products[name] = _Product(self.seed, name, seed, self._new_path(name, seed), now)
        product.advance(state, months, state.generator.scenario(name, now.time_ns, state.trading_day), now)
        wanted = {*chosen, *turns.traded(months)}
        if not busiest.day_volume:  # settlement chooses the main contract by the day's volume and open interest
            wanted.update([busiest], (one for one in months.trading if one.open_interest > busiest.open_interest))
        snapshots = []
        for one in months.trading:
            if one in wanted and not self.is_current(state, one):
                snapshot = product.snapshot(state, one, follows_unapplied=one.instrument_id in self.unapplied)
                if one.played is None and snapshot.trades:
                    self.starts.setdefault(one.instrument_id, Start(now.time_ns, snapshot.trades[0][0]))
                snapshots.append(snapshot)
        return snapshots

    def _new_path(self, product: str, seed: str) -> PricePath:
        rng, member = random.Random(seed), shipped().families.get(product)  # noqa: S311 (a seeded simulation)
        if member is None:
            return PricePath(rng, busy=True)
        if member.family not in self._families:
            self._families[member.family] = FamilyPath(random.Random(f"{seed}/family"), busy=True)  # noqa: S311
        return MemberPath(rng, self._families[member.family], member.correlation)


class Start(NamedTuple):
    """The time and price of a contract's first generated trade."""

    time_ns: int
    price_ticks: int


class _Moment(NamedTuple):
    step: int
    time_ns: int
    elapsed_ns: int  # in all steps
    step_ns: int  # in this one


def has_quotes(instrument: Instrument) -> bool:
    """Return True if an instrument's order book holds orders from the simulated or recorded market, as opposed to
    users' orders.
    """
    played = instrument.played
    return played is not None and bool(played.bids.queues or played.asks.queues)


def is_quoted(instrument: Instrument) -> bool:
    """Return True if a market's quotes are in force. A contest's entrants keep them when others empty the book."""
    played = instrument.played
    return played is not None and bool(played.bid_ticks or played.ask_ticks or has_quotes(instrument))


class _Month:
    """One contract month's simulated order book, and the offset of its price from the product's shared price."""

    def __init__(self, seed: str, instrument: Instrument, price: float, log_return: float, step: int) -> None:
        rng = random.Random(f"{seed}/{instrument.instrument_id}")  # noqa: S311 (a seeded simulation)
        self.book = GeneratedBook(rng, price, instrument.played.open_interest if instrument.played is not None else 0)
        self.basis = 0.0
        self.unseen = 0.0  # the random move of its log price since its latest snapshot
        self.rank = -1
        self.number = 0 if instrument.played is None else instrument.played.number  # of its latest snapshot
        self.quoted = (step - 1, 0, 0)  # the step, trading day and version of the terms of that snapshot
        self.terms = instrument.terms
        self._log_anchor = math.log(price) - log_return

    def log_price(self, log_return: float) -> float:
        return self._log_anchor + log_return + self.basis

    def continues(self, instrument: Instrument) -> bool:
        """Return False if a recording has moved the contract, or it has a new tick size or was listed afresh."""
        terms, played = instrument.terms, instrument.played
        if played is not None and played.number > self.number:
            return False
        replaced = isinstance(terms, ListInstrument) and terms.by and terms.by != getattr(self.terms, "by", "")
        return terms.tick_units == self.terms.tick_units and not replaced


class _Product:
    def __init__(self, seed: int, name: str, own_seed: str, path: PricePath, now: _Moment) -> None:
        self._seed = own_seed
        self._opening_ticks = partial(term_structure.opening_ticks, seed, name)
        self._path = path
        self._curve_rng = random.Random(f"{self._seed}/curve")  # noqa: S311
        self._forced_day = 0  # today, if a trend or limit scenario runs or has left a price near its limit
        self._profile: Profile
        self._ranks: Mapping[str, int] = {}
        self._activity = 1.0
        self._opened_step = 0  # the last step before trading resumed
        self.months: dict[str, _Month] = {}
        self.moment = now  # up to which the price has advanced
        self.is_closed = False  # trading has stopped since that moment

    def advance(self, state: State, months: Months, scenario: Scenario | None, now: _Moment) -> None:
        """Advance a product's simulated price to the present."""
        path, instruments, started = self._path, months.trading, bool(self.months)
        steps, elapsed_ns = now.step - self.moment.step, now.elapsed_ns - self.moment.elapsed_ns
        if self.is_closed:  # the price stands still outside trading hours
            steps, elapsed_ns, self._opened_step, self.is_closed = 1, now.step_ns, now.step - 1, False
        self.moment, self._ranks = now, months.ranks
        self.months = dict(self._followed_months(state, months))
        if started and not steps:
            return
        self._profile = profile = of_product(state, months.product, instruments[0])
        steered = scenario is not None and scenario.kind != VOLATILITY
        forced = steered or (self._forced_day == state.trading_day and any(map(self._is_near_limit, instruments)))
        self._forced_day = state.trading_day if forced else 0
        if not started:  # the first snapshot is at the reference price
            return
        drift, factor = 0.0, 1.0
        if scenario is not None:
            elapsed_ns = min(elapsed_ns, max(now.step_ns, now.time_ns - scenario.start_ns))
        if scenario is not None and scenario.kind == TREND:
            drift = math.log1p(scenario.size / SCALE) * elapsed_ns / (scenario.end_ns - scenario.start_ns)
        elif scenario is not None and scenario.kind == VOLATILITY:
            factor = scenario.size / SCALE
            wider = max(1.0, factor)
            self._profile = replace(
                profile, spread=profile.spread + 0.2 * (wider - 1), depth=profile.depth / wider**0.5
            )
        before = path.log_return
        path.advance(profile, drift=drift, volatility_factor=factor, steps=steps)
        shifts = term_structure.shifts(self._curve_rng, profile.volatility * math.sqrt(steps / STEPS_PER_MINUTE))
        shared = path.log_return - before - drift
        for month, shift in zip(self.months.values(), shifts, strict=False):
            month.basis -= shared  # `snapshot` applies the move
            month.unseen += shared + shift
            if forced:
                month.basis, month.unseen = month.basis + month.unseen, 0.0
        self._activity = path.activity * (MOVING_ACTIVITY if drift else 1)
        if scenario is not None and scenario.kind >= LIMIT_UP:
            self._run_to_limit(instruments, 1 if scenario.kind == LIMIT_UP else -1, elapsed_ns)
        elif forced:  # a book that a scenario locked opens again when it ends
            path.log_return += min(0.0, self._gap(months.busiest, 1)) - min(0.0, self._gap(months.busiest, -1))

    def _followed_months(self, state: State, months: Months) -> Iterator[tuple[str, _Month]]:
        """Yield the months whose prices move. A suspended month moves unseen, and so resumes beside its neighbours."""
        for instrument in months.listed:
            name = instrument.instrument_id
            if instrument in months.trading:
                yield name, self._month(state, months, instrument)
            elif (month := self.months.get(name)) is not None:
                month.quoted = (self.moment.step - 1, *month.quoted[1:])  # it has no volume to make up for
                yield name, month

    def _neighbours_change(self, months: Months) -> float | None:
        """Return the price of the busiest month that was already trading, relative to its previous settlement price."""
        for instrument in (months.busiest, *months.trading):
            if instrument.instrument_id in self.months and instrument.played is not None:
                return instrument.played.price_ticks / instrument.pre_settlement_ticks
        return None

    def _month(self, state: State, months: Months, instrument: Instrument) -> _Month:
        month = self.months.get(instrument.instrument_id)
        if month is not None and month.continues(instrument):
            return month
        played, main = instrument.played, months.busiest
        awaited = any(
            one.status != Status.FINISHED and one.includes(instrument) for one in state.contests.by_id.values()
        )
        was_replayed = instrument.instrument_id in state.playback.instruments
        has_resumed = month is None and played is not None
        if has_resumed and not was_replayed and (change := self._neighbours_change(months)):
            price = round(instrument.pre_settlement_ticks * change)  # it was suspended before this market began
        elif played is not None and (instrument.contested or awaited or is_quoted(instrument)):
            price = played.mark_ticks or played.price_ticks  # unlike the last price, users cannot have moved these
        elif played is not None or (instrument.day_volume and not awaited):
            price = instrument.last_ticks
        else:  # a new contract month starts with the same relative change today as the busiest month
            change = 1 if main.played is None else main.played.price_ticks / main.pre_settlement_ticks
            price = round(self._opening_ticks(months.listed, months.place(instrument), months.place(main)) * change)
        price = min(max(price, instrument.lower_limit_ticks, 1), instrument.upper_limit_ticks)
        fair = price + (-0.5 if self._starts_below(instrument, price) else 0.5)
        made = _Month(self._seed, instrument, fair, self._path.log_return, self.moment.step)
        made.number = max(made.number, 0 if month is None else month.number)
        return made

    def _starts_below(self, instrument: Instrument, price: int) -> bool:
        """Return True if a contract's fair price starts half a tick below `price`, and False if half a tick above."""
        played = instrument.played
        bid = played and (played.bid_ticks or max(played.bids.queues, default=0))
        ask = played and (played.ask_ticks or -max(played.asks.queues, default=0))
        if price == ask or (price == instrument.lower_limit_ticks and not bid):  # a scenario's lock stays
            return True
        if played is None or price in (bid, instrument.upper_limit_ticks):
            return False
        # The quotes do not tell, as after a settlement. A fixed choice would move prices one way at every restart.
        rng = random.Random(f"{self._seed}/{instrument.instrument_id}/start")  # noqa: S311
        return rng.random() < 0.5

    def _gap(self, instrument: Instrument, direction: int) -> float:
        """Return the distance from a contract's price to its upper (+1) or lower (-1) price limit, as a difference of
        logarithms.
        """
        limit = instrument.upper_limit_ticks + 0.5 if direction > 0 else max(1, instrument.lower_limit_ticks) - 0.5
        return direction * (math.log(limit) - self.months[instrument.instrument_id].log_price(self._path.log_return))

    def _is_near_limit(self, instrument: Instrument) -> bool:
        reference = instrument.pre_settlement_ticks
        room = min(instrument.upper_limit_ticks - reference, reference - instrument.lower_limit_ticks) / reference
        return min(self._gap(instrument, 1), self._gap(instrument, -1)) < NEAR_LIMIT * room

    def _keep_inside(self, instrument: Instrument) -> float:
        """Move a contract's price inside its limits, which may have changed. Return its distance from the nearer one,
        as a difference of logarithms.
        """
        month = self.months[instrument.instrument_id]
        log_price = month.log_price(self._path.log_return)
        lower = math.log(max(1, instrument.lower_limit_ticks)) + EDGE
        upper = math.log(instrument.upper_limit_ticks) - EDGE
        inside = max(lower, min(log_price, upper))
        month.basis += inside - log_price
        return max(0.0, min(inside - lower, upper - inside))

    def _run_to_limit(self, instruments: Sequence[Instrument], direction: int, elapsed_ns: int) -> None:
        """Move all of a product's contracts to a price limit and hold them there. The move from the previous settlement
        price to the limit takes one minute.
        """
        terms = instruments[0].terms
        rate = (terms.limit_up_rate if direction > 0 else terms.limit_down_rate) / RATE_SCALE
        reach = rate * max(elapsed_ns, STEP_NS) / (STEPS_PER_MINUTE * STEP_NS)
        gap = max(self._gap(instrument, direction) for instrument in instruments)
        self._path.log_return += direction * min(gap, reach)
        self._activity *= MOVING_ACTIVITY if gap > reach else 0.2

    def snapshot(self, state: State, instrument: Instrument, *, follows_unapplied: bool) -> PlaySnapshot:
        name, step = instrument.instrument_id, self.moment.step
        month, limits = self.months[name], (max(1, instrument.lower_limit_ticks), instrument.upper_limit_ticks)
        # Chance never takes a price to its limit. If it bounced off there, or stood still while the fair price went on,
        # a position against the limit would earn money. So a move is cut short alike in both directions.
        most = math.inf if self._forced_day else self._keep_inside(instrument) / 2
        month.basis, month.unseen = month.basis + min(max(month.unseen, -most), most), 0.0
        profile = of_month(self._profile, self._ranks[name])
        if month.rank != self._ranks[name]:
            month.rank = self._ranks[name]
            month.book.roll_open_interest(profile)
        price = math.exp(month.log_price(self._path.log_return))
        steps = max(1, step - max(month.quoted[0], self._opened_step))
        if month.quoted[1] != state.trading_day:  # the settlement price must not stay the last price
            month.book.must_trade = True
        made = month.book.snapshot(0, price, self._activity, profile, limits, steps)
        month.quoted = step, state.trading_day, instrument.version
        month.number = month.number + 1 if follows_unapplied else snapshot_orders.next_number(state, name)
        return PlaySnapshot(name, month.number, made.bids, made.asks, made.trades, made.open_interest, LEVELS_MAX)
