"""The command line options that say how to read files of ticks and bars."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from decimal import Decimal
from typing import Annotated, Any, Final, Literal

import typer

from api.base.schemas.trading import day_number
from node.cli.durations import duration_seconds
from node.cli.numbers import decimal
from node.exchange.trading_day.calendar import is_day
from node.recordings.model import DAILY
from node.recordings.options import ReadOptions

PANEL: Final = "How to read the files"


def parse_day(text: str) -> int:
    if not is_day(day := day_number(text)):
        raise typer.BadParameter(f"{text!r} is not a date like 2024-01-31")
    return day


def _period(text: str) -> int:
    seconds = duration_seconds(text, default_unit="s")
    if not seconds or seconds % 1 or seconds > DAILY:
        raise typer.BadParameter(f"{text!r} is not a length from 1s to 1d, such as 5m")
    return int(seconds)


def _positive(text: str) -> Decimal:
    if not Decimal("1e-12") <= (number := decimal(text)) <= 10**8:
        raise typer.BadParameter(f"{text!r} must be above 0 and at most 100000000")
    return number


def _shift(text: str) -> Decimal:
    if abs(seconds := decimal(text)) > DAILY:
        raise typer.BadParameter(f"{text!r} is more than a day")
    return seconds


def _option(name: str, kind: Any, metavar: str | None, text: str, **more: Any) -> inspect.Parameter:
    option = typer.Option(f"--{name.replace('_', '-')}", metavar=metavar, help=text, rich_help_panel=PANEL, **more)
    return inspect.Parameter(
        name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[kind | None, option]
    )


_OPTIONS: Final = (
    _option("instrument", str, "ID", "Read only this contract. Also used for files that name no contract."),
    _option(
        "day", int, "DATE", "Read only this trading day. Also used for files that have no dates.", parser=parse_day
    ),
    _option(
        "columns",
        str,
        "FIELDS",
        "Fields in the file's columns, such as time,last,-,volume (- skips a column), or TITLE=FIELD pairs.",
    ),
    _option("zone", str, "ZONE", "Time zone of the file, such as UTC or America/Chicago; default: Shanghai."),
    _option(
        "shift",
        Decimal,
        "SECONDS",
        "Seconds to add to every timestamp, if the recorder's clock was wrong.",
        parser=_shift,
    ),
    _option("date_format", str, "FORMAT", "Format of the dates, such as %d/%m/%Y."),
    _option(
        "night_date",
        Literal["calendar", "trading"],
        None,
        "Whether night-session rows are dated by calendar day or by trading day.",
    ),
    _option("stamped", Literal["begin", "end"], None, "Whether a bar's timestamp marks its beginning or its end."),
    _option("period", int, "LENGTH", "Length of the bars, such as 1m.", parser=_period),
    _option(
        "volume",
        Literal["total", "new"],
        None,
        "Whether the volume is the day's running total or only the lots since the previous row.",
    ),
    _option(
        "counted",
        Literal["once", "twice"],
        None,
        "Whether volume and open interest count each trade once, or twice (buyer and seller).",
    ),
    _option(
        "tick",
        Decimal,
        "PRICE",
        "The contract's tick size; default: from the built-in product specifications.",
        parser=_positive,
    ),
    _option("round", bool, None, "Round prices to the tick size, for an index or an adjusted series."),
    _option(
        "multiplier", int, "N", "Contract size; default: from the built-in product specifications.", min=1, max=10**8
    ),
    _option(
        "lot", Decimal, "SIZE", "The quantity in the file that counts as one lot, such as 0.001.", parser=_positive
    ),
    _option(
        "sessions", str, "CALENDAR", "Session calendar of the contract, such as SHFE.23, or none if it never closes."
    ),
    _option("decimal_mark", Literal[".", ","], None, "Whether the file writes decimals with a point or a comma."),
)


def with_read_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Replace a command's parameter `options: ReadOptions` by one command line option for each field."""
    signature = inspect.signature(command, eval_str=True)

    @functools.wraps(command)
    def run(*arguments: Any, **named: Any) -> Any:
        given = {one.name: value for one in _OPTIONS if (value := named.pop(one.name, None)) is not None}
        return command(*arguments, options=ReadOptions(**given), **named)

    own = [one for one in signature.parameters.values() if one.name != "options"]
    run.__signature__ = signature.replace(parameters=[*own, *_OPTIONS])  # type: ignore[attr-defined]
    run.__annotations__ = {}
    return run
