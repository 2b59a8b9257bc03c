"""Linearizable reads without a log write (ReadIndex: Ongaro's thesis, section 6.4).

A read waits until:

1. the leader has committed an entry of its own term, so its commit index is current;
2. a majority has answered a request sent after the read began, so no other node can have led since;
3. everything that was committed by then is applied here.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from consensus.errors import ConsensusError, Overloaded

WAITING_MAX = 10_000  # pending reads; more raise Overloaded
ReadDone = Callable[[int | ConsensusError], None]


@dataclass(slots=True)
class _Read:
    after: int  # number of the newest request sent before the read began
    done: ReadDone
    index: int | None = None  # index that must be applied; known once a majority has answered


class Reads:
    """The linearizable reads that are waiting on the leader."""

    def __init__(self) -> None:
        self._waiting: list[_Read] = []

    def add(self, sequence: int, done: ReadDone) -> None:
        """Queue a linearizable read, which waits until a majority answers a request with a number above `sequence`.
        Raises Overloaded.
        """
        if len(self._waiting) >= WAITING_MAX:
            raise Overloaded(len(self._waiting), WAITING_MAX, 10)
        self._waiting.append(_Read(sequence, done))

    def forget(self, done: ReadDone) -> None:
        self._waiting = [read for read in self._waiting if read.done is not done]

    def advance(self, confirmed: Callable[[int], bool], commit_index: int | None, applied_index: int) -> None:
        """Complete the waiting linearizable reads that are now safe to serve. `commit_index` is None until the leader
        has committed an entry of its own term.
        """
        if commit_index is None or not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        for read in waiting:
            if read.index is None and confirmed(read.after):
                # This is at least the commit index at the start of the read, which is sufficient.
                read.index = commit_index
            if read.index is not None and applied_index >= read.index:
                read.done(applied_index)
            else:
                self._waiting.append(read)

    def fail_all(self, error: ConsensusError) -> None:
        waiting, self._waiting = self._waiting, []
        for read in waiting:
            read.done(error)

    def __len__(self) -> int:
        return len(self._waiting)
