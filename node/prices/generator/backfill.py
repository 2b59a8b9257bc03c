"""Decides which contracts get a simulated price history, and builds the commands that import its bars."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import count, groupby
from operator import itemgetter
from typing import Final, NamedTuple

from node.exchange.commands import ImportBars, ImportTicks
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.main_contracts import rolls
from node.exchange.markets.history_import import PERIODS
from node.exchange.state import State
from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, day_number, is_weekday, moment
from node.prices.generator import history
from node.prices.generator.families import Family
from node.prices.generator.market import Start
from node.prices.generator.months import Listing, Months, was_created_by_hand
from node.prices.generator.past_month import first_traded_day, past_month
from node.prices.generator.profile import Profile, of_month, of_product
from node.prices.generator.term_structure import opening_ticks
from node.recordings.bar_paths import merged
from node.recordings.imports import bar_commands, tick_commands
from node.recordings.model import Bar, Contract
from node.terms.products import shipped

CONTRACTS_MAX: Final = 60  # only this many contracts get a history (about 5,000 bars each) without a request
HOUR_NS: Final = 3_600 * SECOND_NS
CLOSE_S: Final = 15 * 3_600


class Backfill(NamedTuple):
    """The inputs for generating one contract's simulated price history, copied out of the exchange's state."""

    contract: Contract
    days: list[history.TradingDay]
    profile: Profile
    price_ticks: int
    seed: str
    today: history.TradingDay | None = None  # the part of the open day that has passed, unless it has bars already
    family: Family | None = None
    first_trade_ns: int | None = None  # no intraday bar may end later

    def today_commands(self) -> list[ImportBars]:
        """Return the commands that import the open day's bars so far. They must precede the contract's first trade."""
        if self.today is None:
            return []
        day, sessions = self.today
        month = self.contract.instrument_id
        bars = history.day_so_far(
            sessions, self.profile, self.price_ticks, seed=self.seed, month=month, family=self.family
        )
        return list(bar_commands(self.contract, 60, [(day, bars)], simulated=True))

    def commands(self) -> list[ImportBars | ImportTicks]:
        """Generate the bars and ticks of the contract's earlier days, and return the commands that import them."""
        return [command for command in self.steps() if command is not None]

    def steps(self) -> Iterator[ImportBars | ImportTicks | None]:
        """Yield the same commands, and None wherever the caller may pause."""
        month, made = self.contract.instrument_id, []
        for one in history.steps(
            self.days, self.profile, self.price_ticks, seed=self.seed, month=month, family=self.family
        ):
            if one is not None:
                made.append(one)
            yield None
        if made:
            yield from self._whole_bars(*made[0])
        for period, days in groupby(made, itemgetter(0)):
            yield from bar_commands(self.contract, period, [(day, bars) for _, day, bars in days], simulated=True)
        if made:
            (_, day, bars), (_, _, finest) = made[0], made[-1]
            ticks = history.ticks(bars, finest)
            yield None
            yield from tick_commands(self.contract, day, ticks, simulated=True)

    def _whole_bars(self, period: int, day: int, bars: list[Bar]) -> Iterator[ImportBars]:
        """Yield the newest day's longer bars, without those whose interval the first real bar also covers.

        An import derives every longer period that its day lacks, so the longest must come first.
        """
        end_ns = self.first_trade_ns
        if end_ns is None or bars[-1].start_ns < end_ns - end_ns % HOUR_NS:
            return
        for seconds in reversed(PERIODS[PERIODS.index(period) + 1 :]):
            longer = merged(bars, seconds, day)
            if seconds != DAY_SECONDS:
                longer = [bar for bar in longer if bar.start_ns + seconds * SECOND_NS <= end_ns]
            if longer:
                yield from bar_commands(self.contract, seconds, [(day, longer)], simulated=True)


def due(state: State, now_ns: int, skipped: Collection[str] = (), listing: Listing | None = None) -> list[Backfill]:
    """Return the contracts that are always quoted and need a generated price history, busiest months first.

    A contract needs one if it has no bars yet and its product has not traded on an earlier day. A contract month that
    is listed later therefore starts without history, as on a real exchange.
    """
    known = state.imports.contracts
    if not state.generator.history_days or not state.trading_day:
        return []
    if listing is None:
        listing = Listing()
        listing.refresh(state)
    found: list[tuple[int, Backfill]] = []
    for months in listing.products.values():
        waiting = [one for one in months.standing if one.instrument_id not in skipped]
        if not waiting or any(_first_day(state, one) for one in months.listed):
            continue
        for instrument in waiting:
            is_new = _is_new(state, instrument)
            if is_new or _has_only_today(state, instrument.instrument_id):
                calendar = state.calendars.get(instrument.terms.calendar)
                today = history.sessions_so_far(calendar, state.trading_day, now_ns)
                start = Start(today[0][0] if today else now_ns, _opening_ticks(state, months, instrument))
                backfill = _until(state, months, instrument, state.trading_day, start)
                rank = months.ranks[instrument.instrument_id]
                found.append((rank, backfill._replace(today=(state.trading_day, today) if is_new else None)))
    if not found:
        return []
    on_demand = {name for name, months in listing.products.items() if months.on_demand}
    counted = (name for name in known if state.instruments[name].product_key not in on_demand)
    room = CONTRACTS_MAX - sum(state.imports.has(name) and not _has_only_today(state, name) for name in counted)
    return [backfill for _, backfill in sorted(found, key=itemgetter(0))][: max(0, room)]


def requested(
    state: State, months: Months, instrument: Instrument, now_ns: int, start: Start | None, first_bar_ns: int | None
) -> Backfill:
    """Return the history of a contract whose chart somebody has asked for. It ends at the contract's first generated
    trade, which is `start` if this node made it, and never after the start of its first real bar.
    """
    day = _first_day(state, instrument) or state.trading_day
    has_begun = instrument.played is not None
    if is_past_month(state, instrument):
        months = months._replace(ranks=months.ranks | {instrument.instrument_id: 0})  # it was the busiest then
        product_day = first_traded_day(state, _siblings(state, instrument))
        if product_day < day:  # the product's series have real bars from that day on
            day = product_day
            start = None
        has_begun = has_begun or day < state.trading_day or instrument not in months.listed
    if start is not None and was_created_by_hand(instrument):
        start = start._replace(price_ticks=instrument.terms.pre_settlement_ticks)  # not that of the one it replaced
    elif start is None and not has_begun:
        start = Start(now_ns, _opening_ticks(state, months, instrument))
    elif start is None:  # unless a day was settled early, its first trade came after the previous weekday's close
        before = next(number for number in count(day_number(day) - 1, -1) if is_weekday(number))
        start = Start(min(now_ns, moment(before, CLOSE_S)), instrument.terms.pre_settlement_ticks)
    if first_bar_ns is not None:
        start = start._replace(time_ns=min(start.time_ns, first_bar_ns))
    return _until(state, months, instrument, day, start)


def is_past_month(state: State, instrument: Instrument) -> bool:
    """Return True if a product's index and main series show this contract's past, which it gets even after expiry."""
    contracts = _siblings(state, instrument)
    return instrument.instrument_id == past_month(state, rolls(contracts), first_traded_day(state, contracts))


def _siblings(state: State, instrument: Instrument) -> list[Instrument]:
    return [one for one in state.instruments.values() if one.product_key == instrument.product_key]


def _until(state: State, months: Months, instrument: Instrument, first_day: int, start: Start) -> Backfill:
    settings, terms = state.generator, instrument.terms
    member = shipped().families.get(months.product)
    return Backfill(
        Contract(instrument.instrument_id, terms.product, terms.tick_units, terms.volume_multiple),
        history.past_days(state.calendars.get(terms.calendar), first_day, start.time_ns, settings.history_days),
        of_month(of_product(state, months.product, months.listed[0]), months.ranks[instrument.instrument_id]),
        start.price_ticks,
        f"{settings.seed}/{months.product}/history",
        family=None if member is None else Family(f"{settings.seed}/{member.family}/history", member.correlation),
        first_trade_ns=start.time_ns,
    )


def _opening_ticks(state: State, months: Months, instrument: Instrument) -> int:
    places = months.place(instrument), months.place(months.busiest)
    return opening_ticks(state.generator.seed, months.product, months.listed, *places)


def _first_day(state: State, instrument: Instrument) -> int:
    known = state.imports.contracts.get(instrument.instrument_id)
    return 0 if known is None else known.first_day


def _is_new(state: State, instrument: Instrument) -> bool:
    return instrument.played is None and not instrument.day_volume and not state.imports.has(instrument.instrument_id)


def _has_only_today(state: State, instrument_id: str) -> bool:
    """Return True if a contract's earlier days are still missing, as they are if a failover interrupts their import."""
    known = state.imports.contracts.get(instrument_id)
    return known is not None and list(known.periods) == [state.trading_day] and not known.removals
