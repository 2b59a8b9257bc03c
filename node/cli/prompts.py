"""Questions to the user of a command."""

from __future__ import annotations

import os
import sys

import typer

from node.cli.cluster import RequestFailed


def can_ask() -> bool:
    """Return True if a person has typed this command, and can answer a question that older releases did not ask."""
    return sys.stdin.isatty() and sys.stderr.isatty() and _leads_the_foreground()


def _leads_the_foreground() -> bool:
    """Return True if a shell has given the terminal to this process. A script only shares its own with its commands."""
    if sys.platform == "win32":  # a console does not show the difference
        return False
    else:
        try:
            return os.tcgetpgrp(sys.stdin.fileno()) == os.getpid()
        except OSError:  # the terminal belongs to another session
            return False


def confirm(question: str, yes: bool) -> None:
    """Ask for confirmation unless `yes` is set. Raises RequestFailed if it is not given."""
    if yes:
        return
    if not sys.stdin.isatty():
        raise RequestFailed("nothing was changed; add --yes to confirm")
    if not typer.confirm(question, err=True):
        raise RequestFailed("nothing was changed")
