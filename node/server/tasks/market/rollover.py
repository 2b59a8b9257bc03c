"""Automatic listing of contract months for the products under `[[contracts]]` and `[products]` in `cluster.toml`.

The leader proposes the months that the exchange's listing rule requires and the state lacks. An instrument that exists
or once existed is never listed again. Each month is therefore listed once across failovers, and a delisted month stays
delisted.

A month is due when the open trading day reaches its listing day or, if settlement is not being run, one day later by
the clock. It starts at the last settlement price of the preceding month. Holidays that are published later move its
last trading day and the days of its schedule, as on the real exchanges. The task also warns when the known holidays are
about to run out.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import date, timedelta
from functools import lru_cache
from typing import Final

import trio
from msgspec.structs import replace

from consensus.errors import ConsensusError
from consensus.loop.ticks import next_tick
from node.exchange.codec import encode_command
from node.exchange.commands import ADDED, ListInstrument, ModifyInstrument, SetSchedule, is_added, modification
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.events import CommandRejected, Event
from node.exchange.machine import Machine
from node.exchange.rejects import SETTLEMENT_IN_PROGRESS
from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, Calendar, trading_day_at
from node.exchange.types import CALENDARS_MAX, PRICE_TICKS_MAX, InstrumentStatus
from node.host.runtime.clock import Clock
from node.host.runtime.logs import fields
from node.server.tasks.market.advance_clock import Proposer
from node.terms.contract_months import Month
from node.terms.contracts import ContractsConfig
from node.terms.listings import date_of, state_day
from node.terms.main_months import by_activity
from node.terms.whole_market import AddedContracts, ProductsConfig, extended
from node.views.messages.render import english

log = logging.getLogger(__name__)

POLL_S: Final = 2.0
COMMANDS_MAX: Final = 50  # per batch, which occupies the leader for about 20 ms
PAUSE_S: Final = 0.1  # pause between batches
REJECTED_RETRY_S: Final = 600.0  # delay before a rejected command is proposed again
UNSETTLED_NS: Final = DAY_SECONDS * SECOND_NS  # time allowed for settlement after a trading day ends
HOLIDAY_NOTICE: Final = timedelta(days=60)  # warn this long before a year without known holidays
NAMED_MAX: Final = 3  # calendars named in a warning; the rest are counted


def due(
    machine: Machine, contracts: Sequence[ContractsConfig], holidays: frozenset[date], now_ns: int
) -> list[ListInstrument | ModifyInstrument]:
    """Return the commands that list new contract months or move their expiry days, busiest months first. The first
    contract of a product is its main contract until a settlement chooses another.

    At most COMMANDS_MAX are returned. `holidays` applies to products that trade around the clock, and to products whose
    calendar does not exist yet.
    """
    if machine.settlements.running is not None:  # nothing can be listed during settlement
        return []
    today = trading_day(machine, now_ns)
    moved: list[ListInstrument | ModifyInstrument] = []
    missing: list[tuple[int, ContractsConfig, Month, bool]] = []
    for contract in contracts:
        calendar = machine.calendars.get(contract.calendar)
        closed = holidays if calendar is None else holidays_of(calendar)
        months = list(contract.traded(today, closed))
        busiest = by_activity(f"{contract.exchange}.{contract.product}", months, today)[0]
        for position, month in enumerate(months, 1):
            known = machine.instruments.get(f"{contract.exchange}.{month.code(contract.exchange, contract.product)}")
            if known is None:
                missing.append((0 if month == busiest else position, contract, month, _adds(contract, position)))
            elif _was_moved(known, contract, month, closed):
                moved.append(_expiry_change(known, month))
    missing.sort(key=lambda one: one[0])
    siblings = _siblings(machine) if missing else {}
    listed = [_listing(machine, siblings, *one[1:]) for one in missing[:COMMANDS_MAX]]
    return [*listed, *moved][:COMMANDS_MAX]


def schedules_due(
    machine: Machine, contracts: Sequence[ContractsConfig], holidays: frozenset[date], now_ns: int
) -> list[SetSchedule]:
    """Return the commands that give listed months the configured schedule, move its days, change its order
    fees or remove it.

    A month keeps the rates of its schedule when a new release changes the product table, unless its days change too.
    """
    if machine.settlements.running is not None or not machine.rules.has_schedules:
        return []
    today, commands = trading_day(machine, now_ns), []
    for contract in contracts:
        if contract.schedule is None or (contract.schedule == "new_exchange" and not machine.created_at_level):
            continue
        calendar = machine.calendars.get(contract.calendar)
        closed = holidays if calendar is None else holidays_of(calendar)
        for position, month in enumerate(contract.traded(today, closed), 1):
            known = machine.instruments.get(f"{contract.exchange}.{month.code(contract.exchange, contract.product)}")
            if known is None or known.status in ENDED or not known.terms.expiry_day:
                continue
            if _adds(contract, position) and known.schedule is None and not is_added(known.terms):
                continue  # an administrator or `[[instruments]]` gave it its terms
            wanted = contract.schedule_command(month._replace(last_day=date_of(known.terms.expiry_day)), closed)
            plan = SetSchedule(known.instrument_id) if known.schedule is None else known.schedule.plan
            if (_days(plan), plan.margin_scope) != (_days(wanted), wanted.margin_scope) or (
                contract.order_fees is not None and plan.order_fees != wanted.order_fees
            ):
                commands.append(wanted)
    return commands[:COMMANDS_MAX]


def _adds(contract: ContractsConfig, position: int) -> bool:
    """Return True if only `[products]` lists a product's month. The nearest one has the position 1."""
    return isinstance(contract, AddedContracts) and position > contract.own_months


def _days(plan: SetSchedule) -> list[int]:
    return [plan.both_sides_day, *(step[0] for step in plan.steps)]


def trading_day(machine: Machine, now_ns: int) -> date:
    """Return the trading day to use when deciding which contract months should be listed."""
    calendars = machine.calendars.values()
    if machine.trading_day == 0:
        return date_of(trading_day_at(calendars, now_ns))
    return date_of(max(machine.trading_day, trading_day_at(calendars, now_ns - UNSETTLED_NS)))


def holidays_of(calendar: Calendar) -> frozenset[date]:
    return _dates(tuple(calendar.holidays))


@lru_cache(maxsize=CALENDARS_MAX)
def _dates(days: tuple[int, ...]) -> frozenset[date]:
    return frozenset(map(date_of, days))


def _was_moved(known: Instrument, contract: ContractsConfig, month: Month, closed: frozenset[date]) -> bool:
    """Return True if newly published holidays have moved the last trading day of a listed contract month."""
    if known.status in ENDED or known.terms.expiry_day == state_day(month.last_day):
        return False
    known_then = frozenset(day for day in closed if day.year != month.last_day.year)
    day, first_day = known.terms.expiry_day, state_day(contract.last_day(month, known_then))
    if day == first_day:
        return True
    earliest, latest = sorted((first_day, state_day(month.last_day)))
    if not earliest < day < latest:  # no part of the holidays gives that day, so an administrator set it
        return False
    return date_of(day) in closed or not getattr(known.terms, "by", "")


def _expiry_change(known: Instrument, month: Month) -> ModifyInstrument:
    change = modification(replace(known.terms, expiry_day=state_day(month.last_day)), known.version)
    return replace(change, origin=ADDED) if is_added(known.terms) else change


def _siblings(machine: Machine) -> dict[str, list[Instrument]]:
    """Return all instruments that are not delisted, grouped by EXCHANGE.product."""
    found: dict[str, list[Instrument]] = {}
    for instrument in machine.instruments.values():
        if instrument.status != InstrumentStatus.DELISTED:
            found.setdefault(instrument.product_key, []).append(instrument)
    return found


def _listing(
    machine: Machine, siblings: Mapping[str, list[Instrument]], contract: ContractsConfig, month: Month, added: bool
) -> ListInstrument:
    terms = contract.instrument(month).command()
    others = siblings.get(f"{contract.exchange}.{contract.product}", [])
    earlier = [one for one in others if one.terms.expiry_day < terms.expiry_day]
    if others:
        units = _reference_units(earlier, others)
        ticks = (units + terms.tick_units // 2) // terms.tick_units
        terms = replace(terms, pre_settlement_ticks=min(max(ticks, 1), PRICE_TICKS_MAX))
    venue = machine.venues.get(contract.exchange)
    rules = venue.margin_rules if venue is not None else {}
    return replace(
        terms,
        listing_day=machine.trading_day,
        margin_rule=rules.get(contract.product, terms.margin_rule),  # all months of a product share one margin rule
        origin=ADDED if added else "",
    )


def _reference_units(earlier: Sequence[Instrument], others: Sequence[Instrument]) -> int:
    """Return the reference price for a new contract month, in money units.

    It is the last settlement price of the preceding month or, if there is none, of the following month.
    """
    if earlier:
        nearest = max(earlier, key=lambda one: one.terms.expiry_day)
    else:
        nearest = min(others, key=lambda one: one.terms.expiry_day)
    return nearest.pre_settlement_ticks * nearest.terms.tick_units


def holiday_warning(known: Mapping[str, Collection[date]], today: date, remedy: str) -> str:
    """Return a warning about calendars with no holidays for the current or upcoming year, or an empty string.

    The exchanges publish each year's holidays in the preceding December. `known` maps a calendar or product to its
    holidays, and `remedy` explains how to add new ones.
    """
    year = (today + HOLIDAY_NOTICE).year
    last = {name: max(days, default=date.min) for name, days in known.items()}
    names = [name for name, day in last.items() if day.year < year]
    if not names:
        return ""
    calendars = ", ".join(names[:NAMED_MAX]) + (f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else "")
    newest = max(last[name] for name in names)
    until = "no holidays are known" if newest == date.min else f"the last known holiday is {newest}"
    return (
        f"{calendars}: {until}, so every weekday of {year} counts as a trading day; as soon as the exchanges have "
        f"published that year's holidays, {remedy}"
    )


class Rollover:
    """The task that lists new contract months when they are due. It runs on every node but acts only on the leader."""

    def __init__(
        self,
        replica: Proposer,
        machine: Machine,
        clock: Clock,
        begun: Callable[[], bool],
        contracts: Sequence[ContractsConfig],
        holidays: frozenset[date],
        products: ProductsConfig | None = None,
    ) -> None:
        """Create the task that lists contract months. `clock` gives the timestamp of the next Raft log entry.

        `begun` returns True once the cluster's initial market and administrator have been set up.
        """
        self._replica = replica
        self._machine = machine
        self._clock = clock
        self._begun = begun
        self._own = tuple(contracts)
        self._holidays = holidays
        self._products = products or ProductsConfig()

    @property
    def _contracts(self) -> Sequence[ContractsConfig]:
        return extended(self._own, self._products) if self._products.applies_to(self._machine) else self._own

    def due(self) -> list[ListInstrument | ModifyInstrument]:
        """Return the commands that list missing contract months or update their expiry days."""
        contracts = [one for one in self._contracts if self._supported(one)]
        return due(self._machine, contracts, self._holidays, self._clock.wall_ns())

    def batches(self) -> Iterator[Sequence[ListInstrument | ModifyInstrument | SetSchedule]]:
        """Yield the commands that list contract months, move their days and set their schedules. Apply each batch
        before asking for the next. A batch may be empty, which lets the caller pause.
        """
        before: object = None
        while (commands := self.due()) and commands != before:  # a batch repeats if all of it was rejected
            yield (before := commands)
        schedules: list[SetSchedule] = []
        for contract in self._contracts:
            schedules += schedules_due(self._machine, [contract], self._holidays, self._clock.wall_ns())
            if len(schedules) >= COMMANDS_MAX:
                yield schedules
                schedules = []
            else:
                yield ()
        yield schedules

    def _supported(self, contract: ContractsConfig) -> bool:
        return contract.trade_price != "median" or self._machine.rules.has_median

    def first(self) -> list[ListInstrument]:
        """Return the initial contract months of a new exchange."""
        commands = due(self._machine, self._contracts, self._holidays, self._clock.wall_ns())
        return [command for command in commands if isinstance(command, ListInstrument)]

    def calendar_warning(self) -> str:
        """Return a warning if a session calendar is about to run out of known holidays, or an empty string."""
        if self._machine.playback.recorded_time:  # the recording decides which days trade
            return ""
        known = {name: holidays_of(calendar) for name, calendar in self._machine.calendars.items()}
        return holiday_warning(known, self._today(), "enter them with `qaexchange market holidays FILE`")

    def _warnings(self) -> list[str]:
        around = {f"{one.exchange}.{one.product}": self._holidays for one in self._contracts if not one.calendar}
        remedy = "add them to [market] holidays of cluster.toml, or install a newer release"
        waiting = [
            f'{one.exchange}.{one.product}: no months are listed, because trade_price = "median" needs rules level 7'
            for one in self._contracts
            if not self._supported(one)
        ]
        if not self._machine.rules.has_schedules and any(one.schedule is True for one in self._contracts):
            waiting.append("schedule = true has no effect below rules level 8; run `qaexchange upgrade`")
        if self._products.all is True and not self._products.applies_to(self._machine):
            waiting.append("[products] all = true has no effect below rules level 9; run `qaexchange upgrade`")
        texts = holiday_warning(around, self._today(), remedy), *waiting
        return [text for text in texts if text]

    def _today(self) -> date:
        return trading_day(self._machine, self._clock.wall_ns())

    async def run(self) -> None:
        """List new contract months whenever they are due and this node is the leader, until cancelled."""
        logged: list[str] = []
        seen: tuple[object, ...] = ()  # the last inputs for which nothing was due
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            while self._leads() and (inputs := self._inputs()) != seen:
                texts = self._warnings()
                for text in texts:
                    if text not in logged:
                        log.warning(text)
                logged = texts
                seen = inputs
                for commands in self.batches():
                    if not commands:
                        await trio.lowlevel.checkpoint()
                        continue
                    seen = ()
                    if not await self._propose(commands):
                        break
                    await trio.sleep(PAUSE_S)

    def _leads(self) -> bool:
        status = self._replica.status()
        return (
            status.role == "leader" and status.can_commit and self._begun() and not self._machine.playback.recorded_time
        )

    def _inputs(self) -> tuple[object, ...]:
        """Return a cheap summary of the state that determines which contract months to list, to detect changes."""
        machine = self._machine
        holidays = sum(len(calendar.holidays) for calendar in machine.calendars.values())
        settling = machine.settlements.running is not None
        return self._today(), machine.trading_day, settling, len(machine.instruments), holidays, machine.rules.level

    async def _propose(self, commands: Sequence[ListInstrument | ModifyInstrument | SetSchedule]) -> bool:
        """Return True if the commands were committed and accepted."""
        try:
            receipts = await self._replica.submit([encode_command(command) for command in commands])
        except ConsensusError as error:  # includes an unknown outcome; a listed month is never listed twice
            log.warning("could not list contract months", extra=fields(count=len(commands), why=error))
            await trio.sleep(POLL_S)
            return False
        refused = False
        for command, receipt in zip(commands, receipts, strict=True):
            event: Event = receipt.result[0]
            last_day = {} if isinstance(command, SetSchedule) else {"last_day": command.expiry_day}
            month = fields(instrument=command.instrument_id, **last_day, index=receipt.index)
            if isinstance(event, CommandRejected) and event.code == SETTLEMENT_IN_PROGRESS.code:
                return False  # a settlement began meanwhile, and its end makes the month due again
            if isinstance(event, CommandRejected):
                refused = True
                log.error("contract month rejected: %s", english(event.detail), extra=month)
            elif isinstance(command, SetSchedule):
                log.info("set the schedule of a contract month", extra=month)
            elif isinstance(command, ListInstrument):
                log.info("listed a contract month", extra=month)
            else:
                log.info("holidays moved the last day of a contract month", extra=month)
        if refused:
            await trio.sleep(REJECTED_RETRY_S)
        return not refused
