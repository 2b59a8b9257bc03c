"""Snapshot rows of calendars, venues and instruments."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

import msgspec

from node.exchange.codec import as_row
from node.exchange.commands import InstrumentTerms
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.product_changes import ProductChanges
from node.exchange.contracts.schedule import Schedule
from node.exchange.contracts.term_change_state import RunningChange
from node.exchange.snapshots.rows.section import Rows, Section, collection
from node.exchange.snapshots.snapshot_layouts import (
    CALENDAR,
    CHANGE,
    IMPORTED,
    INSTRUMENT,
    VENUE,
)
from node.exchange.trading_day import phase_changes

if TYPE_CHECKING:
    from node.exchange.machine import Machine


def calendar_rows(machine: Machine) -> Rows:
    for calendar in machine.calendars.values():
        yield calendar.day, calendar.night, list(calendar.holidays), *CALENDAR.values(calendar)


def load_calendar(machine: Machine, row: list[Any]) -> None:
    day, night, holidays, *stored = row
    phases = list[tuple[int, int, int]]
    definition = msgspec.convert(day, phases), msgspec.convert(night, phases), holidays
    calendar = CALENDAR.make(stored, "", "", *definition)
    machine.calendars[calendar.calendar_id] = calendar


def venue_rows(machine: Machine) -> Rows:
    for venue in machine.venues.values():
        yield VENUE.values(venue)


def load_venue(machine: Machine, row: list[Any]) -> None:
    venue = VENUE.make(row, "")
    machine.venues[venue.name] = venue


def roll_rows(machine: Machine) -> Rows:
    for venue in machine.venues.values():
        for product, rolls in venue.rolls.items():
            for day, instrument_id in rolls:
                yield venue.name, product, day, instrument_id


def load_roll(machine: Machine, row: list[Any]) -> None:
    venue, product, day, instrument_id = row
    machine.venues[venue].rolls.setdefault(product, []).append((day, machine.instruments[instrument_id].instrument_id))


def product_rows(machine: Machine) -> Rows:
    for venue in machine.venues.values():
        for product, changes in venue.product_changes.items():
            yield venue.name, product, changes


def load_product(machine: Machine, row: list[Any]) -> None:
    venue, product, fields = row
    machine.venues[venue].product_changes[product] = msgspec.convert(fields, ProductChanges)


def import_rows(machine: Machine) -> Rows:
    for name, contract in machine.imports.contracts.items():
        periods, ticks_until = list(contract.periods.items()), list(contract.ticks_until.items())
        yield name, periods, ticks_until, *IMPORTED.values(contract), list(contract.removals)


def load_import(machine: Machine, row: list[Any]) -> None:
    name, periods, ticks_until, *stored, removals = row
    contract = IMPORTED.fill(machine.imports.of(name), stored)
    contract.periods.update(periods)
    contract.ticks_until.update(ticks_until)
    contract.removals = [(first_day, last_day, part) for first_day, last_day, part in removals]
    machine.imports.rows += contract.rows
    machine.imports.removal_count += contract.removal_count


def instrument_rows(machine: Machine) -> Rows:
    for instrument in machine.instruments.values():
        yield instrument.venue.name, as_row(instrument.terms), *INSTRUMENT.values(instrument)


def load_instrument(machine: Machine, row: list[Any]) -> None:
    venue, fields, *stored = row
    terms = msgspec.convert(fields, InstrumentTerms)
    instrument = Instrument(terms, machine.venues[venue], machine.rules)
    INSTRUMENT.fill(instrument, stored)
    instrument.set_terms(terms)  # derives the charges, but also changes the version and the price limits
    INSTRUMENT.fill(instrument, stored)  # restore those; settlement may have capped the limits
    machine.instruments[instrument.instrument_id] = instrument
    phase_changes.track(machine, instrument)


def schedule_rows(machine: Machine) -> Rows:
    for instrument in machine.instruments.values():
        if instrument.schedule is not None:
            yield instrument.instrument_id, instrument.schedule


def load_schedule(machine: Machine, row: list[Any]) -> None:
    instrument_id, fields = row
    machine.instruments[instrument_id].set_schedule(msgspec.convert(fields, Schedule))


def code_rows(machine: Machine) -> Rows:
    for code, instrument in machine.codes.items():
        yield code, None if instrument is None else instrument.instrument_id


def load_code(machine: Machine, row: list[Any]) -> None:
    code, instrument_id = row
    machine.codes[code] = None if instrument_id is None else machine.instruments[instrument_id]


def change_rows(machine: Machine) -> Rows:
    if machine.change is not None:
        yield CHANGE.values(machine.change)


def load_change(machine: Machine, row: list[Any]) -> None:
    machine.change = CHANGE.make(row, "")


def of_change(name: str, find: Callable[[RunningChange], dict[str, int]]) -> Section:
    """Return the section for one of the running change's dicts."""

    def pairs(machine: Machine) -> Iterable[tuple[str, int]]:
        return () if machine.change is None else find(machine.change).items()

    def add(machine: Machine, block: list[Any]) -> None:
        if machine.change is None:
            raise ValueError("no change is running")
        find(machine.change).update(block)

    return collection(name, "pairs", pairs, add)
