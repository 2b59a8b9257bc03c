"""The state of an instrument's schedule, and the terms that result from it (RULES.md, schedules).

`Instrument.terms` always holds the terms in force, so orders, margins and views need not know about schedules. The
schedule keeps the ordinary values, to which the terms return.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec
from msgspec.structs import asdict, replace

from node.exchange.commands import SetSchedule, Terms
from node.exchange.events import TermsScheduled
from node.exchange.types import RATE_SCALE

STEPS_MAX: Final = 16  # also of widenings and of order fee tiers
WIDENED_RATE_MAX: Final = RATE_SCALE // 5  # locked days widen a price limit to at most 20%


class Bounds(msgspec.Struct, frozen=True, array_like=True):
    """The minimum rates, the maximum lots and the margin scope that a schedule sets. 0 sets no bound."""

    margin_rate: int = 0
    limit_rate: int = 0
    position_limit: int = 0
    margin_scope: int = 0  # types.MarginScope


NO_BOUNDS: Final = Bounds()


class Values(msgspec.Struct, frozen=True, array_like=True):
    """The terms that a schedule can change."""

    margin_long_rate: int
    margin_long_amount: int
    margin_short_rate: int
    margin_short_amount: int
    limit_up_rate: int
    limit_down_rate: int
    position_limit: int


class Schedule(msgspec.Struct, frozen=True, array_like=True):
    """An instrument's schedule and how far it has come. Snapshots store the fields by position."""

    plan: SetSchedule
    ordinary: Values  # as listed or as last changed by an administrator
    reached: Bounds = NO_BOUNDS  # of the steps in force
    announced: Bounds = NO_BOUNDS  # of the steps in force after the next settlement
    notice: Bounds = NO_BOUNDS  # the part of `announced` that will change a term
    locked: Bounds = NO_BOUNDS  # after the locked days
    locked_days: int = 0  # in a row, up to the last settlement; negative at the lower limit


def values_of(terms: Terms) -> Values:
    return Values(*(getattr(terms, name) for name in Values.__struct_fields__))


def strictest(bounds: Iterable[Bounds]) -> Bounds:
    """Return the bounds that satisfy all the given ones."""
    margin = limit = lots = scope = 0
    for one in bounds:
        margin, limit = max(margin, one.margin_rate), max(limit, one.limit_rate)
        lots, scope = _fewer(lots, one.position_limit), max(scope, one.margin_scope)
    return Bounds(margin, limit, lots, scope)


def in_force[T: Terms](schedule: Schedule, terms: T, price_ticks: int) -> T:
    """Return `terms` with the margins and limits that the schedule requires now."""
    bounds = strictest((schedule.reached, schedule.locked))
    return replace(terms, **asdict(bounded(schedule.ordinary, bounds, lot_value(terms, price_ticks))))


def lot_value(terms: Terms, price_ticks: int) -> int:
    return price_ticks * terms.tick_units * terms.volume_multiple


def bounded(values: Values, bounds: Bounds, lot_units: int) -> Values:
    """Apply bounds to the values. A margin is compared for a lot worth `lot_units`. An absent price limit stays so."""
    return Values(
        *_margin(values.margin_long_rate, values.margin_long_amount, bounds.margin_rate, lot_units),
        *_margin(values.margin_short_rate, values.margin_short_amount, bounds.margin_rate, lot_units),
        values.limit_up_rate and max(values.limit_up_rate, bounds.limit_rate),
        values.limit_down_rate and max(values.limit_down_rate, bounds.limit_rate),
        _fewer(values.position_limit, bounds.position_limit),
    )


def after_close(schedule: Schedule, terms: Terms, direction: int) -> tuple[int, Bounds]:
    """Return the signed number of locked days in a row, and the bounds that they set for the next day."""
    plan = schedule.plan
    if not direction or not plan.widenings:
        return 0, NO_BOUNDS
    before = max(0, schedule.locked_days * direction)  # a lock at the other limit starts a new count
    today = terms.limit_up_rate if direction > 0 else terms.limit_down_rate
    widening = plan.widenings[before] if before < len(plan.widenings) else 0
    limit = min(max(today, min(today + widening, WIDENED_RATE_MAX)), RATE_SCALE)
    return (before + 1) * direction, Bounds(min(limit + plan.margin_over_limit, RATE_SCALE), limit)


def after_change(schedule: Schedule, old: Terms, new: Terms) -> Schedule:
    """Return the schedule after an administrator has replaced the terms in force, `old`, with `new`.

    Only the values that differ become the ordinary ones. Otherwise a change of the name would make a raised margin
    permanent, because the command repeats every term.
    """
    changed: dict[str, int] = {}
    for names in (
        ("margin_long_rate", "margin_long_amount"),
        ("margin_short_rate", "margin_short_amount"),
        ("limit_up_rate",),
        ("limit_down_rate",),
        ("position_limit",),
    ):
        if any(getattr(old, name) != getattr(new, name) for name in names):
            changed |= {name: getattr(new, name) for name in names}
    return replace(schedule, ordinary=replace(schedule.ordinary, **changed))


def scheduled_event(terms: Terms) -> TermsScheduled:
    return TermsScheduled(terms.instrument_id, **asdict(values_of(terms)))


def _margin(rate: int, amount: int, least_rate: int, lot_units: int) -> tuple[int, int]:
    return (least_rate, 0) if (least_rate - rate) * lot_units > amount * RATE_SCALE else (rate, amount)


def _fewer(lots: int, other: int) -> int:
    """Return the tighter of two position limits, where 0 means none."""
    return min(lots, other) if lots and other else lots or other
