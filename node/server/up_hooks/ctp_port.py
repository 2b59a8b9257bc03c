"""Tells the local nodes the port of the CTP front that `qaexchange up` runs, so that their web pages can show it."""

from __future__ import annotations

from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final

from node.server.up_hooks.demo_lock import hold_file, read_held

FILE: Final = "ctp-port.lock"


def announce(data_dir: Path, port: int) -> AbstractContextManager[None]:
    """Announce the port until the `with` block or the process ends."""
    return hold_file(data_dir / FILE, str(port))


def announced(data_dir: Path) -> int | None:
    text = read_held(data_dir / FILE)
    return int(text) if text.isdigit() else None
