"""Deferred imports of modules that a node does not need at startup."""

from __future__ import annotations

import sys
from importlib import import_module

import trio


async def load(name: str) -> None:
    """Import a module in a thread, so that the event loop keeps running. A later `import` is then instant."""
    if name not in sys.modules:
        await trio.to_thread.run_sync(import_module, name)
