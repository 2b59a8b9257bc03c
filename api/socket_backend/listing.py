"""Builds serializable descriptions of the listed instruments, including their fees, margins and trading hours."""

from __future__ import annotations

from collections.abc import Iterable

from api.operations.queries.products import past_main_contracts
from api.operations.queries.state import product_contracts
from api.socket_backend.values import Catalogue, Details, Product
from node.exchange.admin.trade_bust import BUSTS_PER_DAY_MAX
from node.exchange.codes import CONTINUOUS
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.machine import Machine
from node.exchange.markets.history_import import DAILY
from node.exchange.trading_day.calendar import DAY_SECONDS, Calendar, day_number, moment
from node.prices.generator.past_month import first_traded_day, past_month


def catalogue(machine: Machine) -> Catalogue:
    instruments = machine.instruments.values()
    edition = (
        machine.trading_day,
        len(instruments),
        sum(instrument.version for instrument in instruments),
        sum(instrument.status for instrument in instruments),
    )
    return Catalogue(edition, list(machine.instruments))


def product(machine: Machine, key: str) -> Product | None:
    contracts = [one for one in product_contracts(machine, key) if one.product_key == key]
    listed = [one.instrument_id for one in contracts if one.status not in ENDED]
    if not listed:
        return None
    names = [one.instrument_id for one in contracts]
    rolls = past_main_contracts(machine, contracts)
    first_day = first_traded_day(machine, contracts)
    early = [name for name in names if _was_imported_while_open(machine, name, first_day)]
    return Product(machine.trading_day, names, listed, rolls, first_day, past_month(machine, rolls, first_day), early)


def _was_imported_while_open(machine: Machine, instrument_id: str, day: int) -> bool:
    record = machine.imports.contracts.get(instrument_id)
    return record is not None and not record.periods.get(day, DAILY) & DAILY  # an open day takes no daily bar


def import_version(machine: Machine, instrument_ids: list[str] | None) -> int:
    imports = machine.imports
    return imports.rows + imports.removal_count if instrument_ids is None else sum(map(imports.version, instrument_ids))


def removal_count(machine: Machine, instrument_ids: list[str]) -> int:
    return sum(known.removal_count for name in instrument_ids if (known := machine.imports.contracts.get(name)))


def bust_version(machine: Machine, instrument_ids: list[str] | None) -> int:
    count = sum(instrument_ids is None or key.rpartition("/")[0] in instrument_ids for key in machine.busted)
    return count and machine.busted_day * (BUSTS_PER_DAY_MAX + 1) + count


def details(machine: Machine, instrument: Instrument) -> Details:
    calendar = _calendar(machine, instrument)
    changes = calendar.timetable(machine.trading_day) if calendar is not None and machine.trading_day else []
    expiry_day = instrument.terms.expiry_day
    return Details(
        machine.trading_day,
        instrument.status in ENDED,
        instrument.margin_long.of(instrument.pre_settlement_ticks, 1),
        instrument.open_fee.of(instrument.pre_settlement_ticks, 1),
        end_of(machine, instrument, expiry_day) if expiry_day else None,
        next((begin for begin, phase in changes if phase == CONTINUOUS), 0),
        None if calendar is None else _periods(calendar.day),
        [] if calendar is None else _periods(calendar.night),
        instrument.played is not None and instrument.played.generated,
    )


def end_of(machine: Machine, instrument: Instrument, day: int) -> int:
    """Return the time (ns) at which a day (YYYYMMDD) ends for an instrument."""
    calendar = _calendar(machine, instrument)
    number = day_number(day)
    return moment(number, DAY_SECONDS) if calendar is None else calendar.end_of(number)


def _calendar(machine: Machine, instrument: Instrument) -> Calendar | None:
    """Return an instrument's calendar, or None if it trades around the clock."""
    return machine.calendars.get(instrument.terms.calendar) if instrument.terms.calendar else None


def _periods(phases: Iterable[tuple[int, int, int]]) -> list[tuple[int, int]]:
    return [(start, end) for start, end, phase in phases if phase == CONTINUOUS]
