"""Tracks when each client was connected, so that checkers can tell which pushed messages it should have received."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from typing import Final

from chaos.records.history import AnyRecord, Fault, Pushed

PUSH_TIMEOUT_S: Final = 5.0  # a push to a connected client counts as lost after this long


class Connections:
    """Tracks when each client was connected. Pass it every record of the run's history."""

    def __init__(self) -> None:
        self._begun: dict[str, array[int]] = {}  # client → lines at which it connected
        self._last: dict[str, tuple[float, float]] = {}  # client → begin and end of its last connection, in seconds
        self._unhealed: set[int] = set()  # the numbers of faults; one that failed is never healed

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Fault):
            if record.phase == "healed":
                self._unhealed.discard(record.number)
            elif record.number or record.phase == "failed":
                self._unhealed.add(record.number)
        elif isinstance(record, Pushed):
            if record.message["type"] == "connected":
                self._begun.setdefault(record.client, array("Q")).append(line)
                self._last[record.client] = (record.at_s, record.at_s)
            elif record.message["type"] == "disconnected" and record.client in self._last:
                self._last[record.client] = (self._last[record.client][0], record.at_s)

    def lasted(self, client: str, first: int, last: int) -> bool:
        """Return True if the client kept the same connection from line `first` to line `last` of the history file."""
        begun = self._begun.get(client, array("Q"))
        return bisect_left(begun, first) == bisect_left(begun, last)

    def timed_out(self, client: str, since_s: float) -> bool:
        """Return True if the client stayed connected for longer than the push timeout after time `since_s`, so that an
        update due at that time should have arrived. A run that broke off during a fault gave it no time to catch up.
        """
        if self._unhealed:
            return False
        begun_s, ended_s = self._last.get(client, (0.0, 0.0))
        return ended_s - max(begun_s, since_s) > PUSH_TIMEOUT_S
