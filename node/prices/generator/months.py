"""Groups the generated contracts by product, ranks each product's months, and says which are always quoted."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import date
from operator import attrgetter
from typing import Final, NamedTuple

from node.exchange.codes import CONTINUOUS
from node.exchange.commands import ADDED, ListInstrument, is_added
from node.exchange.contracts import main_contracts
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets import generator
from node.exchange.state import State
from node.exchange.trading_day.calendar import day_number, is_weekday
from node.exchange.types import InstrumentStatus
from node.prices.generator.profile import by_expiry
from node.terms.contract_months import Month
from node.terms.listings import date_of
from node.terms.main_months import by_activity

MONTH_CODE: Final = re.compile(r"[A-Za-z]{1,2}(\d{1,2})(0[1-9]|1[0-2])")
StandingCounts = Callable[[State], Mapping[str, int]]
_STATE: Final = attrgetter("version", "status", "phase")


class Months(NamedTuple):
    """The generated contracts of one product. The lists are sorted by expiry."""

    product: str
    listed: list[Instrument]
    trading: list[Instrument]  # those in continuous trading
    ranks: dict[str, int]  # by instrument id; 0 is the busiest
    busiest: Instrument  # of those that trade, if any do
    standing: list[Instrument]  # quoted even if nobody uses them
    on_demand: bool  # the others are quoted at the full rate only while somebody uses them

    def place(self, instrument: Instrument) -> int:
        return self.listed.index(instrument)


class Listing:
    """The generated contracts of an exchange. `refresh` groups them again only when one has changed."""

    def __init__(self, standing_counts: StandingCounts | None = None) -> None:
        """`standing_counts` returns the number of months that are always quoted, for each product whose other months
        are quoted on demand.
        """
        self.products: dict[str, Months] = {}
        self.on_demand: dict[bytes, Instrument] = {}  # those that trade now, by their code
        self.trading: dict[bytes, Instrument] = {}  # also the others
        self._standing_counts = standing_counts
        self._unexpired: list[Instrument] = []
        self._index = -1  # of the log entry after which it last looked
        self._size = (0, 0)
        self._seen: object = None

    def refresh(self, state: State) -> bool:
        """Return True if the groups have changed."""
        if state.index == self._index:
            return False
        self._index = state.index
        if (size := (len(state.instruments), state.trading_day)) != self._size:
            self._size = size
            self._unexpired = [one for one in state.instruments.values() if one.status != InstrumentStatus.EXPIRED]
        played = [name for name in state.playback.instruments if state.playback.plays(name)]
        seen = size, played, list(map(_STATE, self._unexpired))
        if seen == self._seen:
            return False
        self._seen = seen
        grouped: dict[str, list[Instrument]] = {}
        for instrument in self._unexpired:
            if generator.simulates(state, instrument):
                grouped.setdefault(generator.product_of(instrument), []).append(instrument)
        counts = {} if self._standing_counts is None else self._standing_counts(state)
        self.products = {
            name: _months(name, by_expiry(own), state.trading_day, counts.get(name)) for name, own in grouped.items()
        }
        self.on_demand = {
            one.code.encode(): one
            for months in self.products.values()
            for one in months.trading
            if one not in months.standing
        }
        self.trading = {one.code.encode(): one for months in self.products.values() for one in months.trading}
        return True


def overdue_rolls(state: State, listing: Listing) -> list[str]:
    """Return the contracts to which the market would have rolled on the days that the last settlement skipped."""
    settled_day = next(reversed(state.settlements.results), 0)
    if not (settled_day and state.rules.leaves_dying_months):
        return []
    if not any(map(is_weekday, range(day_number(settled_day) + 1, day_number(state.trading_day)))):
        return []
    overdue = []
    for product, contracts in main_contracts.by_product(state).items():
        if (months := listing.products.get(product)) is not None:
            busiest = min(months.listed, key=lambda one: months.ranks[one.instrument_id])
            if main_contracts.may_roll_to(state, contracts, busiest):
                overdue.append(busiest.instrument_id)
    return overdue[: main_contracts.ROLLS_MAX]


def _months(product: str, listed: list[Instrument], trading_day: int, standing_count: int | None) -> Months:
    ranked = _ranked(product, listed, trading_day)
    ranks = {one.instrument_id: rank for rank, one in enumerate(ranked)}
    on_demand = standing_count is not None or any(is_added(one.terms) for one in listed)
    count = (standing_count or 0) if on_demand else len(listed)
    standing = [one for one in listed if ranks[one.instrument_id] < count or was_created_by_hand(one)]
    trading = [one for one in listed if one.phase == CONTINUOUS]
    busiest = next((one for one in ranked if one.phase == CONTINUOUS), ranked[0])
    return Months(product, listed, trading, ranks, busiest, standing, on_demand)


def was_created_by_hand(instrument: Instrument) -> bool:
    terms = instrument.terms
    is_created = isinstance(terms, ListInstrument) and bool(terms.by) and terms.origin != ADDED
    return is_created or not MONTH_CODE.fullmatch(instrument.code)


def _ranked(product: str, listed: Sequence[Instrument], trading_day: int) -> list[Instrument]:
    """Sort a product's contracts from the busiest to the quietest. If none expires, they keep their order."""
    if not (trading_day and listed[0].terms.expiry_day):
        return list(listed)
    today = date_of(trading_day)
    dated = {month: one for one in listed if (month := _month_of(one, today)) is not None}
    ranked = [dated[month] for month in by_activity(product, sorted(dated), today)]
    return [*ranked, *(one for one in listed if one not in ranked)]


def _month_of(instrument: Instrument, today: date) -> Month | None:
    """Return the contract month that an instrument's code names, or None."""
    match = MONTH_CODE.fullmatch(instrument.code)
    if match is None:
        return None
    span = 10 ** len(match[1])
    year, month = today.year + (int(match[1]) - today.year + span // 2) % span - span // 2, int(match[2])
    expiry_day = instrument.terms.expiry_day
    return Month(year, month, date_of(expiry_day) if expiry_day else date(year, month, 15))
