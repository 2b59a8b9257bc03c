"""Warnings about a change of terms that succeeds, but does less or more than the administrator may expect."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from api.operations.responses import objects as render
from api.operations.responses.admin import term_value
from node.exchange.commands import Terms, is_median
from node.exchange.contracts.revisions import Revision
from node.exchange.contracts.schedule import Values
from node.exchange.types import RATE_SCALE

NOTHING_CHANGED: Final = "nothing has changed, because the terms already have these values"
MONTHS_NAMED_MAX: Final = 3
FEE_RATES: Final = ("open_rate", "close_rate", "close_today_rate")
HIGH_FEE_RATE: Final = RATE_SCALE // 100  # a fee of 1% of turnover is probably a percentage sent as a fraction


class TermsChange(NamedTuple):
    """An instrument's terms before a change, as requested, and as its schedule allows them."""

    old: Terms
    requested: Terms
    in_force: Terms


def about_terms(given: Collection[str], changes: Sequence[TermsChange]) -> list[str]:
    """Return the warnings about a request that names the terms `given`, for one instrument or a product's months."""
    scheduled = list(_overridden(given, changes))
    if not scheduled and all(_values(change.old) == _values(change.in_force) for change in changes):
        return [NOTHING_CHANGED]
    return [*scheduled, *about_fees(given, changes[0].requested)]


def about_fees(given: Collection[str], terms: Terms) -> Iterator[str]:
    """Warn about the fee rates among `given` that are too high to be meant."""
    high = [name for name in FEE_RATES if name in given and getattr(terms, name) >= HIGH_FEE_RATE]
    if high:
        values = ", ".join(f"{name} = {term_value(name, getattr(terms, name))}" for name in high)
        yield f"the fee is 1% of turnover or more ({values}); a rate is a fraction, so 0.0001 is 0.01%"


def about_last_prices(revisions: Sequence[Revision]) -> Iterator[str]:
    """Name the months whose last price is outside their new price limits."""
    moves = []
    for old, new in revisions:
        lower, upper = new.lower_limit_ticks, new.upper_limit_ticks
        if old.tick_units != new.tick_units or (lower, upper) == (old.lower_limit_ticks, old.upper_limit_ticks):
            continue
        allowed_ticks = min(max(old.last_ticks, lower), upper)
        if allowed_ticks != old.last_ticks:
            last, allowed = render.price(old, old.last_ticks), render.price(old, allowed_ticks)
            moves.append(f"from {last} to {allowed} in {old.instrument_id}")
    if moves:
        yield (
            f"the new limits exclude the last price, so it must move at least {first_few(moves)}; the holders' gains "
            "and losses are not previewed"
        )


def name_values(values_by_term: Mapping[str, Sequence[str]]) -> list[tuple[str, str]]:
    """Return terms and their values in some months, as text. Terms with the same values are named together.

    >>> name_values({"open_rate": ["0 in cu2701"], "close_rate": ["0 in cu2701"], "volume_max": []})
    [('open_rate and close_rate', '0 in cu2701')]
    """
    names_by_text: dict[str, list[str]] = {}
    for name, values in values_by_term.items():
        if values:
            names_by_text.setdefault(first_few(values), []).append(name)
    return [(" and ".join(names), text) for text, names in names_by_text.items()]


def first_few(texts: Sequence[str]) -> str:
    more = f" and {len(texts) - MONTHS_NAMED_MAX} more" if len(texts) > MONTHS_NAMED_MAX else ""
    return ", ".join(texts[:MONTHS_NAMED_MAX]) + more


def _values(terms: Terms) -> list[object]:
    names = (name for name in Terms.__struct_fields__ if name != "pre_settlement_ticks")
    return [is_median(terms), *(getattr(terms, name) for name in names)]


def _overridden(given: Collection[str], changes: Sequence[TermsChange]) -> Iterator[str]:
    kept: dict[str, list[str]] = {}
    for name in Values.__struct_fields__:
        kept[name] = [
            f"{term_value(name, getattr(change.in_force, name))} in {change.old.instrument_id}"
            for change in changes
            if name in given and getattr(change.in_force, name) != getattr(change.requested, name)
        ]
    for names, values in name_values(kept):
        yield f"the schedule is stricter, and keeps {names} at {values}"
