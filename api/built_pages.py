"""Locates the built web pages, and explains missing ones. Commands import this without the REST routes."""

from __future__ import annotations

from pathlib import Path
from typing import Final

DIST: Final = Path(__file__).with_name("web") / "dist"


def why_missing(dist: Path) -> str:
    """Return why `dist` has no pages and how to build them, or an empty string if it has them."""
    if (dist / "index.html").exists():
        return ""
    reason = dist / "missing.txt"
    if reason.exists():
        return reason.read_text("utf-8")
    return "Run pip install -e . to build them."


def warning() -> str:
    """Return a warning if this installation has no pages, or else an empty string."""
    why = why_missing(DIST)
    return why and f"the web pages were not built; the APIs and the command line work without them. {why}"
