"""Lists the commands, options, routes and metrics of this release: `python -m tests.released.surface > FILE`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from api.rest import ROUTES
from api.services.prometheus import FAMILIES
from node.cli import root


def commands(name: str = "qaexchange", command: Any = None) -> Iterator[tuple[str, Any]]:
    """Yield the full name and the definition of a command and of all its subcommands."""
    command = command or root.command("")
    yield name, command
    if hasattr(command, "list_commands"):
        context = command.context_class(command)
        for word in command.list_commands(context):
            yield from commands(f"{name} {word}", command.resolve_command(context, [word])[1])


def lines() -> Iterator[str]:
    for name, command in commands():
        if command.hidden:
            continue
        yield name
        for parameter in command.params:
            if not getattr(parameter, "hidden", False):
                flags = (*parameter.opts, *parameter.secondary_opts)
                yield from (f"{name} {flag}" for flag in flags if flag[0] == "-")
    yield from (f"{route.method} {route.path}" for route in ROUTES)
    for family in FAMILIES:
        yield f"metric {family.name}"
        yield from (f"metric {family.name} {label}" for label in family.labels)


def problems(recorded: list[str]) -> list[str]:
    """Return the recorded commands, options, routes and metrics that are gone."""
    return sorted(set(recorded) - set(lines()))


if __name__ == "__main__":
    print("\n".join(sorted(set(lines()))))
