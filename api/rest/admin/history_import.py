"""Routes that import and remove historical bars and ticks, for the time before an instrument first traded here."""

from __future__ import annotations

from itertools import groupby
from typing import Final

from api.access.identity.permissions import P, any_of
from api.base.schemas import history_import as schemas
from api.base.schemas.trading import PERIODS, day_number
from api.operations.commands.trading import check_rules
from api.operations.queries import state as queries_state
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, read, write
from node.exchange.commands import Command, ImportBars, ImportedBar, ImportedTick, ImportTicks, RemoveImport
from node.exchange.identity.logins import check_known
from node.exchange.markets import history_import
from node.exchange.markets.imported_days import ImportedContract
from qaexchange.bodies.admin.history_import import ImportedDay, ImportedHistory

IMPORT: Final = any_of(P.CREATE_INSTRUMENT)


async def import_bars(call: Call) -> Result:
    """Add past K-line bars to an instrument's history. Bars of longer intervals, including daily bars, are built from
    them.

    A trading day's bars of one interval are imported only once, so a retry is safe. Days from the instrument's first
    trade on are skipped.
    """
    body: schemas.ImportBars = call.body
    name = queries_state.contract(call.context.machine, body.instrument_id).instrument_id
    by_day = groupby(body.bars, lambda bar: day_number(bar.trading_day))
    days = [(day, [_bar(bar) for bar in bars]) for day, bars in by_day]
    return await _submit(call, ImportBars(name, PERIODS[body.period], days, body.simulated, call.principal.user_id))


async def import_ticks(call: Call) -> Result:
    """Add past ticks to an instrument's history, with their trades and 3-second bars. Import longer bars separately.

    Ticks that are not later than those already imported for their day are skipped, so a retry is safe. Days from the
    instrument's first trade on are skipped too.
    """
    body: schemas.ImportTicks = call.body
    name = queries_state.contract(call.context.machine, body.instrument_id).instrument_id
    ticks = [_tick(tick) for tick in body.ticks]
    return await _submit(
        call, ImportTicks(name, day_number(body.trading_day), ticks, body.simulated, call.principal.user_id)
    )


async def imported(call: Call) -> Result:
    """List an instrument's imported trading days, and the first day that is too late to import."""
    machine = call.context.machine
    name = queries_state.contract(machine, call.path["instrument_id"]).instrument_id
    known = machine.imports.contracts.get(name) or ImportedContract()
    bits = {period: 1 << history_import.PERIODS.index(seconds) for period, seconds in PERIODS.items()}
    days = [
        ImportedDay(str(render.day(day)), [one for one, bit in bits.items() if mask & bit], known.ticks_until.get(day))
        for day, mask in sorted(known.periods.items())
    ]
    end_day, takes_bars = history_import.bounds(machine, machine.instruments[name])
    return Result(ImportedHistory(name, days, str(render.day(end_day)), takes_bars))


async def remove_import(call: Call) -> Result:
    """Remove an instrument's imported bars and ticks: all, or those of a range of trading days. These days can then be
    imported again. The exchange's own history stays, and a retry removes nothing more.
    """
    body: schemas.RemoveImport = call.body
    machine = call.context.machine
    name = queries_state.contract(machine, body.instrument_id).instrument_id
    first_day, last_day = (0 if day is None else day_number(day) or -1 for day in (body.first_day, body.last_day))
    command = RemoveImport(name, first_day, last_day, call.principal.user_id)
    check_rules(lambda state: check_known(state, command, state.rules.removes_imports), machine)
    return await call.submit(command)


async def _submit(call: Call, command: Command) -> Result:
    """Commit a command that imports historical market data.

    It is rejected while the cluster uses an older version of the rules, because nodes of an earlier release could not
    decode it.
    """
    machine = call.context.machine
    check_rules(lambda state: check_known(state, command, state.rules.imports_history), machine)
    return await call.submit(command)


def _bar(bar: schemas.PastBar) -> ImportedBar:
    prices = int(bar.open), int(bar.high), int(bar.low), int(bar.close)
    return bar.start_ns, *prices, bar.volume, int(bar.turnover or 0), bar.open_interest


def _tick(tick: schemas.PastTick) -> ImportedTick:
    return (
        tick.time_ns,
        [(int(level.price), level.volume) for level in tick.bids],
        [(int(level.price), level.volume) for level in tick.asks],
        [(int(trade.price), trade.volume, 1 if trade.direction == "BUY" else -1) for trade in tick.trades],
        int(tick.last_price or 0),
        int(tick.high or 0),
        int(tick.low or 0),
        tick.volume,
        int(tick.turnover or 0),
        tick.open_interest,
        tick.auction,
    )


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/market/history/bars", IMPORT, import_bars, schemas.ImportBars),
    write("POST", "/admin/market/history/ticks", IMPORT, import_ticks, schemas.ImportTicks),
    write("POST", "/admin/market/history/remove", IMPORT, remove_import, schemas.RemoveImport),
    read("/admin/market/history/imported/<instrument_id>", IMPORT, imported),
)
