"""Imports historical price bars and ticks for the days before an instrument first traded on this exchange (RULES.md,
history-import).

The handlers validate the rows and decide which of them are new. `node.history.imported_rows` then stores those on every
node. Rows that are already stored are skipped, so an import can be retried or resumed without an idempotency key.
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.commands import ImportBars, ImportedBar, ImportedTick, ImportTicks, RemoveImport
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import BarsImported, Event, ImportRemoved, TicksImported
from node.exchange.identity.logins import check_known
from node.exchange.markets.imported_days import ImportedContract
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.trading_day.calendar import (
    DAY_MAX,
    DAY_MIN,
    DAY_SECONDS,
    SECOND_NS,
    day_number,
    day_of,
    is_day,
    local_second,
    moment,
)
from node.exchange.types import SETTLEMENTS_KEPT

PERIODS: Final = (3, 60, 300, 900, 1_800, 3_600, DAY_SECONDS)  # bit n of a period mask stands for PERIODS[n]
ALL_PERIODS: Final = (1 << len(PERIODS)) - 1
SHORTEST: Final = 1  # the bit of the 3-second bars, which imported ticks also produce
DAILY: Final = 1 << (len(PERIODS) - 1)
TOO_LATE: Final = -1  # in place of a mask: the day is not before the instrument's own history
WINDOW_NS: Final = PERIODS[0] * SECOND_NS

BARS_MAX: Final = 4_500  # per command; three days of one-minute bars fit
TICKS_MAX: Final = 500  # per command
LEVELS_MAX: Final = 5  # per side of a tick
TRADES_MAX: Final = 16  # per tick
DAYS_MAX: Final = 8_000  # per instrument; more than 30 years
REMOVALS_MAX: Final = 100  # per instrument; a removal replaces those whose days it covers
DISTANCE_DAYS_MAX: Final = 14  # between a row's time and the date of its trading day; covers the longest holiday
PRICE_UNITS_MAX: Final = 10**15
LOTS_MAX: Final = 10**12
INT64_MAX: Final = 2**63 - 1


def import_bars(state: State, command: ImportBars, raw: bytes, events: list[Event]) -> None:
    """Import an instrument's K-line bars for whole trading days.

    The bars are stored at their own interval (`command.period`, such as one minute) and are also merged into bars of
    every longer interval. An interval that is already stored for a day is skipped.
    """
    check_known(state, command, state.rules.imports_history)
    instrument = state.instrument(command.instrument_id)
    if command.period not in PERIODS:
        raise _invalid(Message("import_period_invalid", period=command.period, periods=list(PERIODS)))
    _check_range("bar_count", sum([len(bars) for _, bars in command.days]), 1, BARS_MAX)
    previous = 0
    for day, bars in command.days:
        _check_day(day)
        if day <= previous or not bars:
            raise _invalid(Message("import_days_unordered", day=day))
        _check_bars(command.period, day, bars)
        previous = day
    known = _known(state, instrument)
    wanted = ALL_PERIODS & -(1 << PERIODS.index(command.period))
    masks = [_missing(state, instrument, known, day, wanted) for day, _ in command.days]
    added = [(day, len(bars), masks[index]) for index, (day, bars) in enumerate(command.days) if masks[index] > 0]
    _check_room(instrument, known, [day for day, _, _ in added])
    for day, _, mask in added:
        periods = state.imports.of(instrument.instrument_id).periods
        periods[day] = periods.get(day, 0) | mask
    part = state.imports.add_rows(instrument.instrument_id, sum([count for _, count, _ in added]))
    events.append(BarsImported(instrument.instrument_id, part, masks))


def import_ticks(state: State, command: ImportTicks, raw: bytes, events: list[Event]) -> None:
    """Import the next batch of an instrument's ticks for one trading day.

    Ticks are skipped up to the end of the 3-second bar that contains the last tick already imported.
    """
    check_known(state, command, state.rules.imports_history)
    instrument, day, ticks = state.instrument(command.instrument_id), command.trading_day, command.ticks
    _check_range("tick_count", len(ticks), 1, TICKS_MAX)
    _check_day(day)
    _check_ticks(day, ticks)
    known = _known(state, instrument)
    too_late = day >= bounds(state, instrument)[0] or ticks[-1][0] >= state.time_ns
    until_ns = known.ticks_until.get(day, 0)
    count = 0 if too_late else len([tick for tick in ticks if tick[0] >= until_ns])
    with_bars = not known.periods.get(day, 0) & SHORTEST
    if count:
        _check_room(instrument, known, [day])
        contract = state.imports.of(instrument.instrument_id)
        contract.periods.setdefault(day, 0)
        contract.ticks_until[day] = (ticks[-1][0] // WINDOW_NS + 1) * WINDOW_NS
    part = state.imports.add_rows(instrument.instrument_id, count)
    events.append(
        TicksImported(instrument.instrument_id, part, count, too_late, with_bars, instrument.terms.volume_multiple)
    )


def remove_import(state: State, command: RemoveImport, raw: bytes, events: list[Event]) -> None:
    """Remove an instrument's imported bars and ticks of a range of trading days. Days without any are ignored."""
    check_known(state, command, state.rules.removes_imports)
    instrument = state.instrument(command.instrument_id)
    first, last = command.first_day or DAY_MIN, command.last_day or DAY_MAX
    for field, day in (("first_day", command.first_day), ("last_day", command.last_day)):
        if day and not is_day(day):
            raise _invalid(Message("date_invalid", field=field, day=day))
    _check_range("first_day", first, DAY_MIN, last)
    known = _known(state, instrument)
    days = sorted([day for day in known.periods if first <= day <= last])
    if not days:
        events.append(ImportRemoved(instrument.instrument_id, 0, 0, 0))
        return
    if len(known.removals_beside(first, last)) >= REMOVALS_MAX:
        raise _invalid(Message("import_removals_full", instrument_id=instrument.instrument_id, most=REMOVALS_MAX))
    for day in days:
        del known.periods[day]
        known.ticks_until.pop(day, None)
    state.imports.add_removal(known, first, last)
    events.append(ImportRemoved(instrument.instrument_id, len(days), days[0], days[-1]))


def bounds(state: State, instrument: Instrument) -> tuple[int, bool]:
    """Return the first trading day that is too late to import, and whether it still takes intraday bars."""
    first_day = _known(state, instrument).first_day
    return first_day or _open_day(state), not (first_day or instrument.day_volume)


def note_trading(state: State) -> None:
    """Record today as the first trading day of each instrument that has just traded on this exchange for the first
    time. Only earlier days can be imported. Call this before settlement resets the day's volumes.
    """
    for instrument in state.instruments.values():
        if instrument.day_volume:
            contract = state.imports.of(instrument.instrument_id)
            contract.first_day = contract.first_day or state.trading_day


def adopt(state: State) -> None:
    """Set each existing instrument's first trading day when the exchange upgrades to the rules level that allows
    history imports. Only earlier days can be imported.

    Earlier levels do not record an instrument's first trade, so it is assumed to have traded on every settled day.
    """
    settled = state.settlements.results
    for instrument in state.instruments.values() if settled else ():
        first_day = next(iter(settled)) if len(settled) < SETTLEMENTS_KEPT else DAY_MIN
        state.imports.of(instrument.instrument_id).first_day = max(first_day, instrument.terms.listing_day)


def _known(state: State, instrument: Instrument) -> ImportedContract:
    """Return the record of which days of market history were imported for an instrument. If there is none, return an
    empty record without adding it to the state.
    """
    return state.imports.contracts.get(instrument.instrument_id) or ImportedContract()


def _open_day(state: State) -> int:
    return state.trading_day or day_of(local_second(state.time_ns) // DAY_SECONDS)


def _missing(state: State, instrument: Instrument, known: ImportedContract, day: int, wanted: int) -> int:
    """Return a bit mask of the `wanted` bar intervals that are not yet stored for a day, or TOO_LATE if the day is too
    recent to import.
    """
    end_day, takes_bars = bounds(state, instrument)
    if day >= end_day:
        if day > end_day or not takes_bars or wanted == DAILY:
            return TOO_LATE
        wanted &= ~DAILY  # the exchange builds the daily bar of the open day itself
    return wanted & ~known.periods.get(day, 0) & ~(SHORTEST if day in known.ticks_until else 0)


def _check_room(instrument: Instrument, known: ImportedContract, days: list[int]) -> None:
    if len(known.periods) + len([day for day in days if day not in known.periods]) > DAYS_MAX:
        raise _invalid(Message("import_days_full", instrument_id=instrument.instrument_id, most=DAYS_MAX))


def _check_day(day: int) -> None:
    if not is_day(day):
        raise _invalid(Message("date_invalid", field="trading_day", day=day))


def _times_of(day: int) -> tuple[int, int]:
    """Return the earliest and the latest time (ns) allowed for an imported bar or tick of a trading day."""
    number = day_number(day)
    return max(0, moment(number - DISTANCE_DAYS_MAX, 0)), min(INT64_MAX, moment(number + DISTANCE_DAYS_MAX, 0))


def _check_bars(period: int, day: int, bars: list[ImportedBar]) -> None:
    earliest, latest = _times_of(day)
    length, midnight = period * SECOND_NS, moment(day_number(day), 0)
    for number, (start_ns, first, high, low, close, volume, turnover, interest) in enumerate(bars, 1):
        if not earliest <= start_ns <= latest:
            raise _invalid(Message("import_time_invalid", day=day, number=number, most=DISTANCE_DAYS_MAX))
        if start_ns != midnight if period == DAY_SECONDS else start_ns % length:
            raise _invalid(Message("import_bar_unaligned", day=day, number=number, period=period))
        if not (0 < low <= first <= high <= PRICE_UNITS_MAX and low <= close <= high):
            raise _invalid(Message("import_bar_prices_invalid", day=day, number=number))
        if not (0 < volume <= LOTS_MAX and 0 <= interest <= LOTS_MAX and 0 <= turnover <= INT64_MAX):
            raise _invalid(Message("import_amounts_invalid", day=day, number=number, most=LOTS_MAX))
        earliest = start_ns + 1


def _check_ticks(day: int, ticks: list[ImportedTick]) -> None:
    earliest, latest = _times_of(day)
    for number, (time_ns, bids, asks, trades, last, high, low, volume, turnover, interest, _) in enumerate(ticks, 1):
        if not earliest <= time_ns <= latest:
            raise _invalid(Message("import_time_invalid", day=day, number=number, most=DISTANCE_DAYS_MAX))
        _check_range("level_count", max(len(bids), len(asks)), 0, LEVELS_MAX)
        _check_range("trade_count", len(trades), 0, TRADES_MAX)
        sized = [*bids, *asks, *[(price, lots) for price, lots, _ in trades]]
        if not (
            all(0 < price <= PRICE_UNITS_MAX for price, _ in sized)
            and all(0 <= price <= PRICE_UNITS_MAX for price in (last, high, low))
            and all(bids[index][0] > bids[index + 1][0] for index in range(len(bids) - 1))
            and all(asks[index][0] < asks[index + 1][0] for index in range(len(asks) - 1))
            and all(direction in (1, -1) for _, _, direction in trades)
        ):
            raise _invalid(Message("import_tick_prices_invalid", day=day, number=number))
        if not (
            all(0 < lots <= LOTS_MAX for _, lots in sized)
            and 0 <= volume <= LOTS_MAX
            and 0 <= interest <= LOTS_MAX
            and 0 <= turnover <= INT64_MAX
        ):
            raise _invalid(Message("import_amounts_invalid", day=day, number=number, most=LOTS_MAX))
        earliest = time_ns + 1


def _check_range(field: str, value: int, least: int, most: int) -> None:
    if not least <= value <= most:
        raise _invalid(Message("out_of_range", field=field, value=value, least=least, most=most))


def _invalid(message: Message) -> Refused:
    return Refused(rejects.BAD_IMPORT, message)


HANDLERS: Final[Handlers] = {ImportBars: import_bars, ImportTicks: import_ticks, RemoveImport: remove_import}
