"""Divides the margin of a settled account among its contracts, for its statement."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from node.exchange.contracts.instruments import Instrument
from node.exchange.events import AccountSettled
from node.exchange.types import MarginRule, MarginScope


def charged_margins(lots: Sequence[tuple[Instrument, int, int]], settled: AccountSettled) -> Counter[tuple[str, int]]:
    """Return the margin of each (instrument id, direction), given each lot's (instrument, direction, margin).

    The history has the margin of both sides and that of the account. The difference was waived, so it is taken from the
    smaller side of each margin group. If the groups have changed since, the rest is taken from other lots.
    """
    groups = [_group(instrument, direction, settled.trading_day) for instrument, direction, _ in lots]
    net: Counter[str] = Counter()  # long minus short
    for group, (_, direction, margin) in zip(groups, lots, strict=True):
        net[group] += direction * margin
    is_larger = [(net[group] >= 0) == (direction > 0) for group, (_, direction, _) in zip(groups, lots, strict=True)]
    waived = max(0, sum(margin for _, _, margin in lots) - settled.margin)
    charged: Counter[tuple[str, int]] = Counter()
    for _, (instrument, direction, margin) in sorted(zip(is_larger, lots, strict=True), key=lambda pair: pair[0]):
        part = min(waived, margin)
        charged[instrument.instrument_id, direction] += margin - part
        waived -= part
    return charged


def _group(instrument: Instrument, direction: int, day: int) -> str:
    """Return the group within which long and short margins offset each other at the settlement of `day`."""
    terms, scope = instrument.terms, instrument.margin_scope
    if instrument.schedule is not None and day < instrument.schedule.plan.both_sides_day:
        scope = min(scope, instrument.schedule.plan.margin_scope)
    if scope == MarginScope.NONE or terms.margin_rule == MarginRule.SUM:
        return f"{instrument.instrument_id}/{direction}"
    if scope == MarginScope.CONTRACT:
        return instrument.instrument_id
    return instrument.rules.margin_group(instrument.exchange, terms.product, terms.margin_rule)
