"""Decides which commands come next when recorded market data is played, from the recording and the replicated state.

Nothing here depends on which node leads, so a new leader continues from the state. The playback advances by one
PlayMoment command for each recorded snapshot time, each session change and the end of each manual step. Between distant
snapshots, empty PlayMoment commands keep the clock moving.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import asdict, replace

from node.exchange.commands import (
    SOURCE_LIMITS,
    Command,
    ListInstrument,
    ListMedianInstrument,
    ModifyInstrument,
    ModifyMedianInstrument,
    PlayMoment,
    PlaySnapshot,
    SetSettlementPrices,
    SettleDay,
    StopPlayback,
    Terms,
)
from node.exchange.contracts.instruments import Instrument
from node.exchange.machine import Machine
from node.exchange.markets.playback_state import SPEED_SCALE
from node.exchange.trading_day import sessions
from node.exchange.trading_day.calendar import SECOND_NS
from node.exchange.types import LIMIT_MULTIPLE, RATE_SCALE, InstrumentStatus, Phase
from node.prices.playback.disguise import round_up
from node.prices.playback.files import DayPrices, Manifest, Moment, PlannedDay

BAR_NS: Final = 3 * SECOND_NS  # the shortest K-line; all trades of a log entry go into the same bar
HOUR_NS: Final = 3_600 * SECOND_NS  # the longest K-line within a day
LEAD_NS: Final = 300 * SECOND_NS  # this much of an open market is played before a day's first snapshot
BREAK_NS: Final = 60 * SECOND_NS  # in the exchange's own time, a longer gap between two snapshots is skipped
CLOCK_TICKS_PER_S: Final = 4  # clock updates without snapshots per second of real time, at high speeds
WIDENING: Final = RATE_SCALE // 20  # a limit that the recorded prices pass moves out to a multiple of this rate
RATE_STEP: Final = RATE_SCALE // 200  # the exchanges set their limits in steps of 0.5%
UP_RATE_MAX: Final = RATE_SCALE * LIMIT_MULTIPLE
AUCTION_PHASES: Final = (Phase.AUCTION_ORDER, Phase.AUCTION_NO_CANCEL)
OPEN_PHASES: Final = (*AUCTION_PHASES, Phase.CONTINUOUS)


def listings(machine: Machine, manifest: Manifest) -> list[Command]:
    """Return the commands that create a market recording's instruments, calendars and schedules, if the exchange does
    not have them yet.
    """
    missing = [
        _before_listing(terms) for terms in manifest.instruments if terms.instrument_id not in machine.instruments
    ]
    schedules: list[Command] = [
        plan
        for plan in (manifest.schedules if machine.rules.has_schedules else ())
        if (known := machine.instruments.get(plan.instrument_id)) is None
        or (known.schedule is None and known.status < InstrumentStatus.DELISTED)
    ]
    if not missing:
        return schedules
    first_defined = {one.calendar_id: one for day in reversed(manifest.days) for one in day.calendars}
    needed = dict.fromkeys(terms.calendar for terms in missing if terms.calendar not in machine.calendars)
    return [*(first_defined[name] for name in needed if name in first_defined), *missing, *schedules]


def _before_listing(terms: ListInstrument | ListMedianInstrument) -> ListInstrument | ListMedianInstrument:
    """Return the terms that a contract has until its first day. Its real price would show where its product is going,
    so it gets a round one, without limits. `_settlement` and `_day_terms` put both right.
    """
    if not terms.listing_day:
        return terms
    return replace(terms, pre_settlement_ticks=round_up(terms.pre_settlement_ticks), limit_down_rate=0, limit_up_rate=0)


def is_open(machine: Machine) -> bool:
    """Return True if at least one of the instruments being played back currently accepts orders."""
    return any(machine.instruments[name].phase in OPEN_PHASES for name in machine.playback.instruments)


def is_halted(machine: Machine) -> bool:
    """Return True if all of the playback's current contracts are suspended, or closed or in an auction by hand.

    A playback in recorded time would take that for closed hours, and skip its snapshots.
    """
    instruments = [machine.instruments[name] for name in machine.playback.instruments]
    statuses = {
        instrument.shown_status
        for instrument in instruments
        if instrument.status < InstrumentStatus.DELISTED and instrument.terms.listing_day <= machine.trading_day
    }
    return bool(statuses) and InstrumentStatus.ACTIVE not in statuses


def _is_played(machine: Machine, next_ns: int) -> bool:
    """Return True if the playback should wait for the next recorded market snapshot instead of jumping ahead to it.

    It waits if an instrument is in continuous trading, or in an auction whose result was recorded.
    """
    position_ns = machine.playback.position_ns
    for name in machine.playback.instruments:
        instrument = machine.instruments[name]
        if instrument.phase == Phase.CONTINUOUS:
            return True
        calendar = machine.calendars.get(instrument.terms.calendar)
        if calendar is not None and instrument.phase in AUCTION_PHASES:
            has_result = calendar.phase_at(machine.trading_day, next_ns) in AUCTION_PHASES
            if (has_result and next_ns <= position_ns + LEAD_NS) or calendar.next_ns <= position_ns + SECOND_NS:
                return True
    return False


def next_commands(
    machine: Machine, manifest: Manifest, part: Sequence[Moment], *, settles_early: bool = False
) -> Iterator[Command]:
    """Yield the next commands of a market data playback, in order, as many as fit in one log entry. The caller may
    propose only the first few.

    `part` holds the market snapshots that follow the playback's position, and is empty after the last one. If the
    recording lacks days, the day before them is settled when the next recorded day starts. With `settles_early`, it is
    settled before that hour, because a node starts no bar earlier than the last settlement.
    """
    playback = machine.playback
    position_ns = playback.position_ns
    index = bisect_right(part, position_ns, key=lambda moment: moment[0])
    if not playback.recorded_time:
        if index == len(part):
            yield StopPlayback(playback.recording)
        elif part[index][0] - position_ns > BREAK_NS + SECOND_NS:
            yield _skip(machine, part[index][0] - SECOND_NS)
        else:
            yield from _moments(machine, part, index, 0)
        return
    day = _planned_day(manifest, machine.trading_day)
    change_ns = sessions.due_ns(machine)
    if day is None:
        yield StopPlayback(playback.recording)
    elif day.trading_day != machine.trading_day or position_ns >= day.last_ns:
        yield from [_skip(machine, change_ns)] if change_ns else _settlement(machine, manifest, day, settles_early)
    elif position_ns <= day.start_ns and (changes := _day_terms(machine, manifest, day)):
        yield from changes
    elif position_ns < day.start_ns - LEAD_NS:
        yield _skip(machine, min(change_ns or day.start_ns, day.start_ns - LEAD_NS))
    else:
        yield from _within_day(machine, day, part, index, change_ns)


def _within_day(
    machine: Machine, day: PlannedDay, part: Sequence[Moment], index: int, change_ns: int
) -> Iterator[Command]:
    """Yield the commands that play the snapshots from `index` on.

    A price limit is widened only in the log entry whose prices pass it. Any earlier, it would announce the move.
    """
    playback = machine.playback
    if breach := _next_breach(machine, day, part, index):
        (time_ns, snapshots), widenings = breach
        if time_ns == playback.position_ns + 1:
            yield from (*widenings, PlayMoment(playback.recording, playback.position_ns, time_ns, snapshots))
            return
        change_ns = min(change_ns or time_ns, time_ns - 1)
    if _is_played(machine, part[index][0] if index < len(part) else 0):
        yield from _moments(machine, part, index, change_ns)
    else:
        yield _skip(machine, change_ns or day.last_ns, part[index:])


def _next_breach(
    machine: Machine, day: PlannedDay, part: Sequence[Moment], index: int
) -> tuple[Moment, list[Command]] | None:
    """Return the first moment of the next log entry that has prices outside the limits, and the commands that widen
    those limits.
    """
    exceeded = {
        prices.instrument_id: (instrument, prices)
        for prices, instrument in _listed(machine, day)
        if prices.low < instrument.lower_limit_ticks or prices.high > instrument.upper_limit_ticks
    }
    if not exceeded or index == len(part):
        return None
    end = bisect_right(part, min(part[index][0] + BAR_NS, day.last_ns), key=lambda moment: moment[0])
    for moment in part[index:end]:
        found = (_widening(*exceeded[one.instrument_id], one) for one in moment[1] if one.instrument_id in exceeded)
        if widenings := [command for command in found if command is not None]:
            return moment, widenings
    return None


def _widening(instrument: Instrument, prices: DayPrices, snapshot: PlaySnapshot) -> Command | None:
    reference, terms = instrument.pre_settlement_ticks, instrument.terms
    quotes = [] if prices.upper_limit else snapshot.bids + snapshot.asks  # a made-up quote yields to a recorded limit
    seen = [one[0] for one in (*quotes, *snapshot.trades)] or [reference]
    down, up = terms.limit_down_rate, terms.limit_up_rate
    if down and min(seen) < instrument.lower_limit_ticks:
        down = min(((reference - min(seen)) * RATE_SCALE // reference // WIDENING + 1) * WIDENING, RATE_SCALE - 1)
    if up and max(seen) > instrument.upper_limit_ticks:
        up = min(((max(seen) - reference) * RATE_SCALE // reference // WIDENING + 1) * WIDENING, UP_RATE_MAX)
    return _modification(instrument, terms.calendar, down, up)


def _planned_day(manifest: Manifest, trading_day: int) -> PlannedDay | None:
    """Return the first day of the recording that is not before `trading_day`."""
    index = bisect_left(manifest.days, trading_day, key=lambda day: day.trading_day)
    return manifest.days[index] if index < len(manifest.days) else None


def _skip(machine: Machine, time_ns: int, ahead: Sequence[Moment] = ()) -> PlayMoment:
    """Return the command that makes the playback skip hours in which the market is closed. It jumps to `time_ns` or to
    the first market snapshot in `ahead`, whichever is earlier.
    """
    playback = machine.playback
    time_ns, snapshots = ahead[0] if ahead and ahead[0][0] <= time_ns else (time_ns, [])
    return PlayMoment(playback.recording, playback.position_ns, max(time_ns, playback.position_ns + 1), snapshots, True)


def _moments(machine: Machine, part: Sequence[Moment], place: int, change_ns: int) -> Iterator[PlayMoment]:
    """Yield commands that play the next recorded market snapshots and can share one log entry.

    They stop at the end of the current 3-second K-line bar. A change of trading session gets its own log entry.
    """
    playback = machine.playback
    after_ns = playback.position_ns
    bar_end_ns: int | None = None
    paced = playback.speed and not playback.until_ns
    tick_ns = SECOND_NS * max(1, playback.speed // (CLOCK_TICKS_PER_S * SPEED_SCALE))
    while place < len(part):
        recorded_ns, snapshots = part[place]
        clock_ns = (after_ns // tick_ns + 1) * tick_ns if paced and recorded_ns - after_ns > tick_ns else 0
        time_ns = min(one for one in (recorded_ns, clock_ns, change_ns, playback.until_ns) if one > after_ns)
        if bar_end_ns is not None and (time_ns >= bar_end_ns or time_ns == change_ns):
            return
        yield PlayMoment(playback.recording, after_ns, time_ns, snapshots if time_ns == recorded_ns else [])
        if time_ns in (change_ns, playback.until_ns):
            return
        after_ns, bar_end_ns = time_ns, (time_ns // BAR_NS + 1) * BAR_NS
        place += time_ns == recorded_ns


def _settlement(machine: Machine, manifest: Manifest, day: PlannedDay, settles_early: bool) -> list[Command]:
    """Return the commands that settle the current trading day of a playback, after its last session has ended.

    A settlement opens the next day whose sessions are still in the future. To skip the days that the recording lacks,
    the clock is first moved to the start of the next recorded day. The instruments of a running contest settle at their
    mark, because entrants could foresee the recorded price, which is the day's average.
    """
    following = _planned_day(manifest, machine.trading_day + 1)
    if (
        following is not None
        and sessions.next_trading_day(machine) < following.trading_day
        and machine.playback.position_ns < following.start_ns
    ):
        early_ns = following.start_ns // HOUR_NS * HOUR_NS - SECOND_NS
        if settles_early and machine.playback.position_ns < early_ns:
            return [_skip(machine, early_ns)]
        return [_skip(machine, following.start_ns)]
    prices = [
        (one.instrument_id, min(max(one.settlement, instrument.lower_limit_ticks), instrument.upper_limit_ticks))
        for one, instrument in _listed(machine, day)
        if one.settlement and day.trading_day == machine.trading_day and not instrument.contested
    ]
    if following is not None:
        prices += [(one.instrument_id, one.pre_settlement_ticks) for one in _beginning(machine, manifest, following)]
    return [*([SetSettlementPrices(machine.trading_day, prices)] if prices else []), SettleDay(machine.trading_day)]


def _beginning(machine: Machine, manifest: Manifest, day: PlannedDay) -> list[Terms]:
    """Return the real terms of the contracts that were listed to begin on this day."""
    waiting = {one.instrument_id for _, one in _listed(machine, day) if one.terms.listing_day == day.trading_day}
    return [terms for terms in manifest.instruments if terms.listing_day and terms.instrument_id in waiting]


def _listed(machine: Machine, day: PlannedDay) -> list[tuple[DayPrices, Instrument]]:
    found = [(one, machine.instruments.get(one.instrument_id)) for one in day.prices]
    return [(one, known) for one, known in found if known is not None and known.status < InstrumentStatus.DELISTED]


def _day_terms(machine: Machine, manifest: Manifest, day: PlannedDay) -> list[Command]:
    """Return the commands that give the exchange the sessions and price limits of a recorded day."""
    commands: list[Command] = []
    for calendar in day.calendars:
        known = machine.calendars.get(calendar.calendar_id)
        if known is None or (known.day, known.night) != (calendar.day, calendar.night):
            commands.append(calendar)
    first = {one.instrument_id: (one.limit_down_rate, one.limit_up_rate) for one in _beginning(machine, manifest, day)}
    for prices, instrument in _listed(machine, day):
        rates = first.get(prices.instrument_id) or limit_rates(instrument, prices)
        if (change := _modification(instrument, prices.calendar_id, *rates)) is not None:
            commands.append(change)
    return commands


def _modification(instrument: Instrument, calendar: str, down: int, up: int) -> Command | None:
    """Return the command that gives an instrument this calendar and these limit rates, or None if it has them."""
    terms = instrument.terms
    if (terms.calendar, terms.limit_down_rate, terms.limit_up_rate) == (calendar, down, up):
        return None
    fields = asdict(replace(terms, calendar=calendar, limit_down_rate=down, limit_up_rate=up))
    kind = ModifyMedianInstrument if instrument.median else ModifyInstrument
    return kind(**{name: fields[name] for name in Terms.__struct_fields__}, origin=SOURCE_LIMITS)


def limit_rates(instrument: Instrument, prices: DayPrices, reference_ticks: int = 0) -> tuple[int, int]:
    """Return the (down, up) price limit rates that give an instrument exactly the daily price limits in the recorded
    data. If the data has no limits, the instrument keeps its rates.

    `reference_ticks` replaces the instrument's previous settlement price.
    """
    reference, terms = reference_ticks or instrument.pre_settlement_ticks, instrument.terms
    lower_out, upper_out = instrument.rules.limits_round_out(instrument.exchange)
    down = _rate(reference - prices.lower_limit, reference, lower_out) if prices.lower_limit else terms.limit_down_rate
    up = _rate(prices.upper_limit - reference, reference, upper_out) if prices.upper_limit else terms.limit_up_rate
    return down, min(up, UP_RATE_MAX)


def _rate(ticks: int, reference: int, rounds_out: bool) -> int:
    """Return the rate (a fraction of the reference price) that puts a daily price limit exactly `ticks` away from that
    price. `rounds_out` says whether the exchange rounds the limit away from the reference price.

    Many rates do that. A multiple of RATE_STEP is probably the real one, which also gives the next day's limit.
    """
    if rounds_out:
        exact = ticks * RATE_SCALE // reference
        rounded = exact // RATE_STEP * RATE_STEP
        rounded_ticks = -(-reference * rounded // RATE_SCALE)
    else:
        exact = -(-ticks * RATE_SCALE // reference)
        rounded = -(-exact // RATE_STEP) * RATE_STEP
        rounded_ticks = reference * rounded // RATE_SCALE
    return max(1, rounded if rounded_ticks == ticks and rounded < RATE_SCALE else exact)
