"""Builds the responses to requests that import historical price bars and ticks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from api.operations.responses.objects import day
from node.exchange.events import BarsImported, Event, ImportRemoved, TicksImported
from node.exchange.markets.history_import import TOO_LATE


def bars(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, BarsImported)
    return {
        "instrument_id": event.instrument_id,
        "days_imported": sum(mask > 0 for mask in event.periods),
        "days_repeated": event.periods.count(0),
        "days_too_late": event.periods.count(TOO_LATE),
    }


def ticks(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, TicksImported)
    return {"instrument_id": event.instrument_id, "ticks_imported": event.count, "too_late": event.too_late}


def removal(events: list[Event]) -> dict[str, Any]:
    event = events[0]
    assert isinstance(event, ImportRemoved)
    return {
        "instrument_id": event.instrument_id,
        "days_removed": event.days,
        "first_day": day(event.first_day),
        "last_day": day(event.last_day),
    }


BY_EVENT: Final[dict[type[Event], Callable[[list[Event]], Any]]] = {
    BarsImported: bars,
    TicksImported: ticks,
    ImportRemoved: removal,
}
