"""Warns when an exported file lacks rows, which its bytes cannot show."""

from __future__ import annotations

import json
import warnings
from collections.abc import Mapping, Sequence


def read(headers: Mapping[str, str]) -> tuple[str, ...]:
    """Return the notes in the headers of a file. Nodes before 0.15.0 have no note for a cut or a gap."""
    notes: list[str] = json.loads(headers.get("x-notes", "[]"))
    if not notes and headers.get("x-truncated") == "true":
        notes.append(f"the file was truncated to {headers.get('x-row-count')} rows")
    if not notes and "x-gaps" in headers:
        notes.append(f"the file lacks the rows of log entries {headers['x-gaps']}")
    return tuple(notes)


def warn(notes: Sequence[str]) -> None:
    """Issue one warning with all notes. Unlike `warnings.warn`, this also shows it for the next file that is cut."""
    if notes:
        warnings.warn_explicit("; ".join(notes), RuntimeWarning, "<export>", 1, module="qaexchange")
