"""Output of client commands: a table for lists, one field per line for single objects, or JSON."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any, Final

import msgspec
from rich.text import Text

from node.host.terminal.screen import console, print_json, say
from node.host.terminal.tables import Columns, Sheet
from qaexchange import ClientError, Receipt
from qaexchange.bodies.logins import AccessReceipt
from qaexchange.codec import encode
from qaexchange.models import Page, QueryResult

NOTHING: Final = "–"


class Rows(msgspec.Struct):
    """The items fetched so far from a paginated list, and the total number of items in that list."""

    items: list[Any]
    total: int


def show(answer: Any, columns: Sequence[str] = (), *, as_json: bool = False) -> None:
    """Print the result of an API call.

    Narrow terminals drop the columns whose names end with `??` first, then those with `?`. A column whose name ends
    with `!` is shown only if some row has a value in it.
    """
    if as_json:
        plain = msgspec.to_builtins(answer, builtin_types=(Decimal,)) if not isinstance(answer, str) else answer
        print_json(msgspec.json.format(encode(plain), indent=2))
    elif answer is None:
        say("done")
    elif isinstance(answer, str):
        say(answer)
    elif isinstance(answer, Receipt):
        more = "" if type(answer) in (Receipt, AccessReceipt) else f": {answer}"
        say(f"done, at log index {answer.log_index}{more}")
    elif isinstance(answer, QueryResult):
        _show_rows(answer)
    elif isinstance(answer, Rows | Page):
        items = answer.items  # type: ignore[union-attr]
        _table(items, columns)
        if answer.total > len(items):
            say(f"{len(items)} of {answer.total}; --limit shows more")
    elif isinstance(answer, list):
        _table(answer, columns)
    elif columns and hasattr(answer, columns[0]):
        _table([answer], columns)
    else:
        _sheet(answer)


def _table(items: Sequence[Any], columns: Sequence[str]) -> None:
    if not items:
        say("none")
        return
    columns = [
        name.removesuffix("!")
        for name in columns
        if not name.endswith("!") or any(getattr(item, name.removesuffix("!")) for item in items)
    ]
    console().print(table(items, columns))


def table(items: Sequence[Any], columns: Sequence[str]) -> Columns:
    """Render the named fields of objects as a table."""
    names = [column.rstrip("?") for column in columns]
    spare = {at: column.count("?") for at, column in enumerate(columns) if "?" in column}
    values = [[] if isinstance(item, ClientError) else [getattr(item, name) for name in names] for item in items]
    rows = [
        [_failure(item)] if isinstance(item, ClientError) else list(map(format_value, names, row, strict=False))
        for item, row in zip(items, values, strict=True)
    ]
    right = [at for at, name in enumerate(names) if any(row and _counts(name, row[at]) for row in values)]
    styles = ["red" if isinstance(item, ClientError) else "" for item in items]
    return Columns(list(map(title, names)), rows, right=right, spare=spare, styles=styles)


def _failure(error: ClientError) -> str:
    if error.may_have_run:
        return f"The outcome is unknown; see `qaexchange order list` ({error.message})"
    return f"{error.name}: {error.message}"


def _counts(name: str, value: Any) -> bool:
    return type(value) in (int, Decimal) and not name.endswith("_ns")


def _sheet(answer: Any) -> None:
    """Print an object with one field per line, omitting empty fields."""
    fields = answer if isinstance(answer, dict) else {name: getattr(answer, name) for name in answer.__struct_fields__}
    lines: list[tuple[str, str | Text]] = []
    below = []
    for name, value in fields.items():
        if isinstance(value, list) and value and isinstance(value[0], msgspec.Struct):
            below.append((name, value))
        elif isinstance(value, msgspec.Struct) and not isinstance(value, Receipt):
            below.append((name, [value]))
        elif value not in (None, "", [], {}, False):
            lines.append((title(name), format_value(name, value)))
    console().print(Sheet(lines))
    for name, items in below:
        say(f"\n{title(name)}")
        _table(items, items[0].__struct_fields__)


def _show_rows(answer: QueryResult) -> None:
    rows = [[NOTHING if value is None else str(value) for value in row] for row in answer.rows]
    right = [at for at in range(len(answer.columns)) if any(_counts("", row[at]) for row in answer.rows)]
    console().print(Columns(answer.columns, rows, right=right))
    cut = "; there are more" if answer.truncated else ""
    rows = "1 row" if answer.row_count == 1 else f"{answer.row_count} rows"
    say(f"{rows} as of log index {answer.log_index}, {answer.elapsed_ms:g} ms{cut}")
    for note in answer.notes:
        say(note, err=True)
    for first, last in answer.gaps:
        say(f"this node has no history for log entries {first} to {last}: it caught up from a snapshot", err=True)


def title(name: str) -> str:
    """Return the column heading for a field.

    >>> title("created_at_ns"), title("volume_left")
    ('created at', 'volume left')
    """
    return name.removesuffix("_ns").replace("_", " ")


def format_value(name: str, value: Any) -> str:
    """Format a field's value for display.

    >>> format_value("balance", Decimal("1000000.50")), format_value("volume", 1200), format_value("alive", True)
    ('1,000,000.5', '1,200', 'yes')
    >>> format_value("by_level", {"normal": 1, "high": 0})
    'normal 1, high 0'
    """
    if value is None or value == "" or value == []:
        return NOTHING
    if isinstance(value, Receipt):
        return f"log index {value.log_index}"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if name.endswith("_ns") and isinstance(value, int):
        return datetime.fromtimestamp(value / 1e9).astimezone().strftime("%m-%d %H:%M:%S") if value else NOTHING
    if isinstance(value, float):  # the history stores prices as doubles
        value = Decimal(repr(value))
    if isinstance(value, Decimal):
        text = f"{value:,f}"
        return text.rstrip("0").rstrip(".") if "." in text else text
    if isinstance(value, int):
        return f"{value:,}"
    if isinstance(value, dict):
        return ", ".join(f"{key} {format_value('', one)}" for key, one in value.items())
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)
