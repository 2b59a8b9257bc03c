"""Routes for the trading day, session calendars and holidays."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Final

from api.access.identity.permissions import P, any_of
from api.base.errors import Refused
from api.base.schemas import admin as schemas
from api.context.parts import ApiContext
from api.operations.commands import admin as admin_commands
from api.operations.responses import objects as render
from api.rest.admin.default_day import default_day
from api.rest.admin.serial import serial
from api.rest.route import Call, Result, Route, read, write
from node.exchange import rejects
from node.exchange.codes import CONTINUOUS
from node.exchange.trading_day.calendar import DAY_SECONDS, day_of, local_second

VIEW: Final = any_of(P.VIEW_MONITORING, P.VIEW_SETTLEMENT_HISTORY)
FORCE: Final = any_of(P.SUSPEND_RESUME_INSTRUMENT)
CALENDAR: Final = any_of(P.MODIFY_INSTRUMENT)


async def session(call: Call) -> Result:
    """Get the current trading day, and each trading calendar's current phase and hours of continuous trading."""
    machine = call.context.machine
    calendars = [
        {
            "calendar_id": calendar.calendar_id,
            "exchange_id": calendar.exchange,
            "phase": render.PHASES[calendar.phase],
            "next_change_ns": calendar.next_ns or None,
            "last_holiday": render.day(max(calendar.holidays, default=0)),
            "sessions": _sessions(calendar.timetable(machine.trading_day) if machine.trading_day else []),
        }
        for calendar in machine.calendars.values()
    ]
    running = machine.settlements.running is not None
    day = {"trading_day": render.day(machine.trading_day), "just_settled": render.day(_just_settled(call.context))}
    day["settled_today"] = render.day(_settled_today(call.context))
    day["settled_automatically"] = render.day(_settled_automatically(call.context))
    day["default_day"] = render.day(default_day(call.context))
    candles = call.context.hub.market.candles
    began_ns = candles.day_began_ns or None
    times = {"began_ns": began_ns, "settles_at_ns": call.context.schedule.next_settlement_ns() or None}
    return Result({**day, **times, "settling": running, "calendars": calendars})


def _sessions(timetable: list[tuple[int, int]]) -> list[dict[str, int]]:
    return [
        {"start_ns": start_ns, "end_ns": end_ns}
        for (start_ns, phase), (end_ns, _) in pairwise(timetable)
        if phase == CONTINUOUS
    ]


def _just_settled(context: ApiContext) -> int:
    """Return the last settled trading day if it was settled today and nothing has traded since. Otherwise return 0."""
    machine = context.machine
    traded = any(instrument.has_traded_on(machine.trading_day) for instrument in machine.instruments.values())
    return 0 if traded else _settled_today(context)


def _settled_automatically(context: ApiContext) -> int:
    """Return the last settled trading day if the exchange settled it by itself, and people may think that it is open.

    That lasts for the settlement's date, and over days off until the open day's date. Otherwise return 0.
    """
    machine = context.machine
    day = _settled_today(context)
    if machine.settlements.running is None and day_of(_today(context)) < machine.trading_day:
        day = next(reversed(machine.settlements.results), 0)
    if day and context.schedule.is_settlement_automatic(day, context.hub.market.candles.day_began_ns):
        return day
    return 0


def _today(context: ApiContext) -> int:
    """Return the date in Shanghai, in days since 1970."""
    machine = context.machine
    now_ns = machine.time_ns if machine.playback.recorded_time else context.replica.log_time_ns()
    return local_second(now_ns) // DAY_SECONDS


def _settled_today(context: ApiContext) -> int:
    machine, candles = context.machine, context.hub.market.candles
    settled_on = local_second(candles.day_began_ns) // DAY_SECONDS
    if settled_on != _today(context) or machine.settlements.running is not None:
        return 0
    return next(reversed(machine.settlements.results), 0)


async def calendars(call: Call) -> Result:
    """List the session calendars, in the format that `POST /admin/calendar` accepts."""
    defined = [
        {
            "calendar_id": calendar.calendar_id,
            "exchange": calendar.exchange,
            "day": _times(calendar.day),
            "night": _times(calendar.night),
            "holidays": [render.day(day) for day in calendar.holidays],
        }
        for calendar in call.context.machine.calendars.values()
    ]
    return Result({"calendars": defined, "total": len(defined)})


def _times(phases: Iterable[tuple[int, int, int]]) -> list[dict[str, int | str]]:
    return [{"start": start, "end": end, "phase": render.PHASES[phase]} for start, end, phase in phases]


async def force(call: Call) -> Result:
    """Force a trading phase, such as auction or closed, on one trading calendar or on all those of an exchange.

    The phase lasts until the next scheduled phase change.
    """
    requested = call.path["exchange"]
    calendars = call.context.machine.calendars.values()
    names = dict.fromkeys(name for one in calendars for name in (one.exchange, one.calendar_id))
    target = (
        requested
        if requested in names
        else next((name for name in names if name.casefold() == requested.casefold()), None)
    )
    if target is None:
        hint = f"; choose one of {', '.join(names)}" if names else ""
        problem = f"target {requested!r} is neither an exchange with calendars nor a calendar_id{hint}"
        raise Refused(rejects.CALENDAR_NOT_FOUND, problem, zh=requested)
    return await call.submit(admin_commands.set_session(call.principal, target, call.body))


@serial("contracts")
async def set_calendar(call: Call) -> Result:
    """Define or change a session calendar, which sets trading hours and holidays. Omitted fields keep their value."""
    return await call.submit(admin_commands.set_calendar(call.context.machine, call.principal, call.body))


@serial("contracts")
async def add_holidays(call: Call) -> Result:
    """Add holidays to every session calendar. The response lists the calendars that changed."""
    changed = admin_commands.add_holidays(call.context.machine, call.principal, call.body)
    results = await call.submit_all([*changed]) if changed else []
    for result in results:
        if isinstance(result, Exception):
            raise result
    known = [calendar.calendar_id for calendar in call.context.machine.calendars.values()]
    changed_ids = [command.calendar_id for command in changed]
    receipt = results[-1].receipt if results and isinstance(results[-1], Result) else None
    return Result({"calendars": known, "changed": changed_ids}, receipt)


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/session", VIEW, session),
    write("POST", "/admin/session/<exchange>", FORCE, force, schemas.SetSession),
    read("/admin/calendar", VIEW, calendars),
    write("POST", "/admin/calendar", CALENDAR, set_calendar, schemas.SetCalendar),
    write("POST", "/admin/holidays", CALENDAR, add_holidays, schemas.AddHolidays),
)
