"""Compares instruments with what they would be under new terms, for previews and for the response to a change."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from api.operations.commands.admin import current_terms
from api.operations.responses import objects as render
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.revisions import Revision
from qaexchange.bodies.admin.previews import MonthChange, ValueChange


def of_instrument(revision: Revision) -> list[ValueChange]:
    return value_changes(_values(revision.old), _values(revision.new))


def by_month(revisions: Sequence[Revision]) -> list[MonthChange]:
    """Return every value that changes in any month. Months with the same old and new value share one item."""
    months: dict[tuple[str, str | None, str | None], list[str]] = {}
    for revision in revisions:
        for change in value_changes(_listed_values(revision.old), _listed_values(revision.new)):
            months.setdefault((change.name, change.old, change.new), []).append(revision.old.instrument_id)
    groups = [MonthChange(name, old, new, ids) for (name, old, new), ids in months.items()]
    return sorted(groups, key=lambda group: group.name)


def value_changes(old: Mapping[str, Any], new: Mapping[str, Any]) -> list[ValueChange]:
    return [
        ValueChange(name, _text(old.get(name)), _text(new.get(name)))
        for name in {**old, **new}
        if old.get(name) != new.get(name)
    ]


def _values(instrument: Instrument) -> dict[str, Any]:
    body = render.instrument_body(instrument)
    shown = {name: body[name] for name in ("calendar", "lower_limit", "upper_limit")}
    return current_terms(instrument) | shown


def _listed_values(instrument: Instrument) -> dict[str, Any]:
    """Return the values as the instrument list shows them, where a `market_volume_max` of 0 follows `volume_max`."""
    terms = instrument.terms
    return _values(instrument) | {"market_volume_max": terms.market_volume_max or terms.volume_max}


def _text(value: object) -> str | None:
    if value is None:
        return None
    return f"{value:f}" if isinstance(value, Decimal) else str(value)
