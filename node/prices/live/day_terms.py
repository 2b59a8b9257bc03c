"""The commands that give the exchange a live feed's contracts, price limits and settlement prices.

Each function compares the feed with the state, so it returns nothing once they agree.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import date

from msgspec.structs import asdict, replace

from node.exchange.admin import settlement_correction
from node.exchange.commands import (
    ADDED,
    SOURCE_LIMITS,
    AddMissedTrades,
    Command,
    CorrectSettlement,
    ListInstrument,
    ListMedianInstrument,
    SetPriceBand,
    SetSettlementPrices,
    Terms,
    modification,
)
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine
from node.exchange.rejects import Refused
from node.exchange.types import RATE_SCALE
from node.prices.playback.contracts import Configured, month_of, terms_of
from node.prices.playback.files import DayPrices
from node.prices.playback.schedule import limit_rates
from node.recordings import contracts
from node.recordings.options import ReadOptions
from node.terms.decimals import TermError
from node.terms.listings import state_day
from qaexchange.bodies.admin.live import LiveSnapshot


def listings(
    machine: Machine,
    snapshots: Sequence[LiveSnapshot],
    configured: Configured,
    holidays: Callable[[str], frozenset[date]],
    by: str,
) -> list[Command]:
    """List the contracts that the exchange lacks, with the configured terms or else those of the product table.
    `holidays` returns those of an exchange, such as SHFE.
    """
    commands: list[Command] = []
    for one in snapshots:
        if one.instrument_id in machine.instruments:
            continue
        symbol = contracts.identify(one.instrument_id)
        price = one.pre_settlement or next((level[0] for level in (*one.trades, *one.bids, *one.asks)), 0)
        if symbol is None or symbol.instrument_id != one.instrument_id or not price:
            continue
        contract = contracts.terms(symbol, ReadOptions())[0]
        try:
            terms = replace(terms_of(contract, price, configured), by=by)
        except TermError:
            continue
        month = month_of(contract, machine.trading_day, configured, holidays(symbol.exchange))
        if month is not None and state_day(month.last_day) >= machine.trading_day:
            terms = replace(terms, expiry_day=state_day(month.last_day))
        key = f"{symbol.exchange}.{contract.product}"
        if sibling := next((other for other in machine.instruments.values() if other.product_key == key), None):
            terms = replace(terms, calendar=sibling.terms.calendar, margin_rule=sibling.terms.margin_rule)
        commands.append(terms)
    return commands


def reference_prices(machine: Machine, snapshots: Sequence[LiveSnapshot], by: str) -> list[Command]:
    """List an unused contract again at the feed's previous settlement price."""
    commands: list[Command] = []
    for instrument, one in _listed(machine, snapshots):
        if one.pre_settlement in (0, instrument.pre_settlement_ticks):
            continue
        if not listing.can_replace(machine, instrument, by_feed=True):
            continue
        schedule = instrument.schedule
        values = {name: getattr(instrument.terms, name) for name in Terms.__struct_fields__}
        values |= (asdict(schedule.ordinary) if schedule else {}) | {"pre_settlement_ticks": one.pre_settlement}
        commands.append((ListMedianInstrument if instrument.median else ListInstrument)(**values, by=by, origin=ADDED))
        commands += [schedule.plan] if schedule else []
        commands += [SetPriceBand(one.instrument_id, instrument.band_rate, by)] if instrument.band_rate else []
    return commands


def corrections(machine: Machine, snapshots: Sequence[LiveSnapshot], by: str) -> list[Command]:
    """Correct the last settlement where the feed's previous settlement price differs, as when it came too late.

    The correction is the last command. It works in steps, so propose it alone.
    """
    day = next(reversed(machine.settlements.results), 0)
    command = CorrectSettlement(day, [], "the live feed's settlement price", by=by, origin=SOURCE_LIMITS)
    prices = []
    widenings: list[Command] = []
    for instrument, one in _listed(machine, snapshots) if machine.rules.has_corrections else ():
        if one.pre_settlement in (0, instrument.pre_settlement_ticks) or instrument.contested:
            continue
        if listing.can_replace(machine, instrument):  # it has never been used, so it needs no history
            continue
        try:
            trial = replace(command, prices=[(one.instrument_id, one.pre_settlement)])
            settlement_correction.checked_prices(machine, trial)
        except Refused:  # it was not settled here, or users have traded it since
            continue
        prices.append((one.instrument_id, one.pre_settlement))
        widenings += _widening(instrument, one, by)
    return [*widenings, replace(command, prices=prices)] if prices else []


def _widening(instrument: Instrument, snapshot: LiveSnapshot, by: str) -> list[Command]:
    """Raise the limit rates to the feed's, so that a correction cancels no order that the feed's limits allow."""
    terms = instrument.terms
    prices = DayPrices(snapshot.instrument_id, "", 0, 0, snapshot.lower_limit, snapshot.upper_limit, 0)
    down, up = limit_rates(instrument, prices, snapshot.pre_settlement)
    down = terms.limit_down_rate and max(down, terms.limit_down_rate)  # 0 is no limit
    up = terms.limit_up_rate and max(up, terms.limit_up_rate)
    if (down, up) == (terms.limit_down_rate, terms.limit_up_rate):
        return []
    command = modification(replace(terms, limit_down_rate=down, limit_up_rate=up), instrument.version, by)
    return [replace(command, origin=SOURCE_LIMITS)]


def limits(machine: Machine, snapshots: Sequence[LiveSnapshot], by: str) -> list[Command]:
    """Set the feed's price limits. They are wider if the exchange has another previous settlement price."""
    commands: list[Command] = []
    for instrument, one in _listed(machine, snapshots):
        if (one.lower_limit, one.upper_limit) == (instrument.lower_limit_ticks, instrument.upper_limit_ticks):
            continue
        terms = instrument.terms
        down, up = limit_rates(instrument, DayPrices(one.instrument_id, "", 0, 0, one.lower_limit, one.upper_limit, 0))
        if one.pre_settlement not in (0, instrument.pre_settlement_ticks):
            # The rates outlast the day, so they must also cover the feed's limits around the feed's own price.
            down = max(down, _rate(one.lower_limit, one.pre_settlement))
            up = max(up, _rate(one.upper_limit, one.pre_settlement))
        if (down, up) == (terms.limit_down_rate, terms.limit_up_rate):
            continue
        command = modification(replace(terms, limit_down_rate=down, limit_up_rate=up), instrument.version, by)
        try:
            result = listing.checked_terms(machine, command)  # a schedule may keep the limits wider
        except Refused:
            continue
        if (result.limit_down_rate, result.limit_up_rate) != (terms.limit_down_rate, terms.limit_up_rate):
            commands.append(replace(command, origin=SOURCE_LIMITS))
    return commands


def _rate(limit_ticks: int, reference_ticks: int) -> int:
    """Return a price limit's distance from a reference price as a rate, or 0 if the limit is unknown."""
    if not limit_ticks:
        return 0
    return min(abs(limit_ticks - reference_ticks) * RATE_SCALE // reference_ticks, RATE_SCALE - 1)


def missed_trades(instrument: Instrument, one: LiveSnapshot) -> list[Command]:
    """Give a contract the totals of the feed's day, if it has missed some of its trades."""
    day, played_volume = one.earlier, 0 if instrument.played is None else instrument.played.day_volume
    if day is None or day.volume <= played_volume or not instrument.rules.reopens_at_market:
        return []
    return [AddMissedTrades(one.instrument_id, day.volume, day.turnover, day.open, day.high, day.low)]


def settlement_prices(machine: Machine, given: Iterable[tuple[str, int]], by: str) -> list[Command]:
    """Set today's settlement prices. A running contest keeps its own, as it does in a playback."""
    prices = {}
    for name, ticks in given:
        instrument = machine.instruments.get(name)
        if ticks and instrument is not None and instrument.status not in listing.ENDED and not instrument.contested:
            ticks = min(max(ticks, instrument.lower_limit_ticks), instrument.upper_limit_ticks)
            if ticks != instrument.settlement_ticks:
                prices[name] = ticks
    return [SetSettlementPrices(machine.trading_day, list(prices.items()), by)] if prices else []


def _listed(machine: Machine, snapshots: Sequence[LiveSnapshot]) -> list[tuple[Instrument, LiveSnapshot]]:
    found = [(machine.instruments.get(one.instrument_id), one) for one in snapshots]
    return [(known, one) for known, one in found if known is not None and known.status not in listing.ENDED]
