"""Error messages for command line values that fail typer's type, range or choice checks."""

from __future__ import annotations

import typer


def add_rejected_value(error: typer.BadParameter) -> None:
    """Reword an error from typer's own validation so that it names the rejected value and what is allowed.

    Typer passes on pydantic's message, which omits the value. Errors from our own parsers are left unchanged.
    """
    cause = error.__cause__
    if cause is None or not hasattr(cause, "errors"):  # avoids importing pydantic, which is only typer's dependency
        return
    detail = cause.errors()[0]
    value = repr(detail["input"])
    match detail["type"]:
        case "int_parsing":
            error.message = f"{value} is not an integer"
        case "float_parsing":
            error.message = f"{value} is not a number"
        case "greater_than_equal" | "less_than_equal":
            limits = detail["ctx"]
            allowed = f"at least {limits['ge']}" if "ge" in limits else f"at most {limits['le']}"
            error.message = f"{value} is out of range; it must be {allowed}"
        case _:
            text = error.message.removeprefix("Value error, ")
            error.message = text if value in text else f"{value}: {text}"
