"""Keeps a forked process away from its parent's connections, on which each would read the other's responses."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")

generation = 0  # the number of forks that led to this process; cheaper to read than the process id


def _count_fork() -> None:
    global generation
    generation += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def refuse_inherited(opened_in: int) -> None:
    """Raise RuntimeError unless this process is of the generation that opened a connection."""
    if opened_in != generation:
        raise RuntimeError(
            "this client or socket was opened before a fork, and its connections belong to the parent process; "
            "create a new client in this process, or use SyncClient"
        )


class PerProcess(Generic[T]):
    """A value that each process creates for itself. The parent's stays referenced, so that nothing closes it."""

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values = {generation: create()}
        self._claimed_in: int | None = None

    def get(self) -> T:
        if generation not in self._values:
            self._values.setdefault(generation, self._create())
        return self._values[generation]

    def claim(self) -> None:
        """Raise RuntimeError if a parent process has called this before."""
        if self._claimed_in is None:
            self._claimed_in = generation
        refuse_inherited(self._claimed_in)
