"""Warnings about a change of a whole product. `term_warnings` has those that also apply to a single month."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from api.base.schemas.encoding import encode
from api.operations.commands.term_warnings import name_values
from api.operations.responses.admin import term_value
from node.exchange.commands import ModifyProduct, SetCalendar, Terms
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.product_changes import ALWAYS, SESSIONS
from node.exchange.contracts.products import changes_of
from node.exchange.contracts.schedule import Values
from node.exchange.machine import Machine
from node.terms.listings import OTHER_PART


def about_own_values(command: ModifyProduct, months: Sequence[Instrument]) -> Iterator[str]:
    """Name the months that lose a value which differs from their product's."""
    stored = changes_of(months[0])
    stored_values = _by_name(stored.terms, stored.sessions)
    replaced: dict[str, list[str]] = {}
    for name, new in _by_name(command.terms, command.sessions).items():
        products_value = stored_values[name] if name in stored_values else _usual_value(months, name)
        replaced[name] = [
            f"{_shown(name, old)} in {month.instrument_id}"
            for month in months
            if (old := _ordinary_value(month, name)) not in (products_value, new)
        ]
    for names, values in name_values(replaced):
        yield f"this replaces a month's own {names}: {values}"


def about_reset(command: ModifyProduct, months: Sequence[Instrument], configured: Terms | None) -> Iterator[str]:
    """Say which reset terms the listed months keep, and give the request that changes them.

    `configured` are the terms that `cluster.toml` gives the product, if it has any.
    """
    given = _by_name(command.terms, command.sessions)
    names = [name for name in command.reset if name not in given]
    if configured is None:
        if names:
            yield f"the listed months keep their {', '.join(names)}; to change them too, send values with the reset"
        return
    wanted = {name: _value(configured, name) for name in names}
    kept = [name for name in names if any(_ordinary_value(month, name) != wanted[name] for month in months)]
    if kept:
        other_parts = [OTHER_PART[name] for name in kept if name in OTHER_PART and wanted[OTHER_PART[name]]]
        body = {name: _shown(name, wanted[name]) for name in kept + other_parts} | {"reset": kept}
        yield (
            f"the listed months keep their {', '.join(kept)}; to give them the values of cluster.toml too, send "
            f"PUT /admin/products/{command.product_id} {encode(body).decode()}"
        )


def about_calendar(machine: Machine, added: SetCalendar | None) -> Iterator[str]:
    """Warn about an exchange's first calendar, because no command removes one."""
    if added is not None and not machine.calendars:
        yield (
            f"this adds the calendar {added.calendar_id} for good: even if sessions is set to always again, a day can "
            "be settled only after its close, and its holidays are skipped"
        )


def _usual_value(months: Sequence[Instrument], name: str) -> int | str:
    """Return the most common value of a term, preferably among the months that no administrator has changed."""
    untouched = [month for month in months if not getattr(month.terms, "by", "")]
    counts = Counter(_ordinary_value(month, name) for month in untouched or months)
    return counts.most_common(1)[0][0]


def _ordinary_value(month: Instrument, name: str) -> int | str:
    """Return a month's term, without the change that its schedule may have made."""
    if month.schedule is not None and name in Values.__struct_fields__:
        return getattr(month.schedule.ordinary, name)
    return _value(month.terms, name)


def _value(terms: Terms, name: str) -> int | str:
    if name == SESSIONS:
        return terms.calendar or ALWAYS
    return getattr(terms, name)


def _by_name(terms: Sequence[tuple[str, int]], sessions: str) -> Mapping[str, int | str]:
    values: dict[str, int | str] = dict(terms)
    if sessions:
        values[SESSIONS] = sessions
    return values


def _shown(name: str, value: int | str) -> object:
    return value if isinstance(value, str) else term_value(name, value)
