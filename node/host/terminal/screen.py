"""Console output that fits the terminal's width, and is never wrapped or cut in a pipe or file."""

from __future__ import annotations

import sys
from typing import Final, TextIO

from rich.console import Console

from node.host.runtime.plain_text import json_text, plain

_NO_BOUND: Final = 100_000  # width for pipes and files, large enough never to wrap


def console(*, stderr: bool = False) -> Console:
    """Return a rich console with markup disabled, so that user-supplied text prints literally."""
    stream = sys.stderr if stderr else sys.stdout
    width = None if _is_terminal(stream) else _NO_BOUND
    return Console(stderr=stderr, width=width, height=width and 25, markup=False, emoji=False, highlight=False)


def _is_terminal(stream: TextIO) -> bool:
    return stream.isatty()


def say(text: str, *, err: bool = False) -> None:
    """Print and flush text, neutralizing terminal control characters."""
    print(plain(text), file=sys.stderr if err else sys.stdout, flush=True)


def print_json(document: bytes) -> None:
    """Print and flush an encoded JSON document."""
    print(json_text(document, getattr(sys.stdout, "encoding", None)), flush=True)  # noqa: T201
