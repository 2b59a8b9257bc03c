"""The line of `qaexchange up` that lists the latest elections."""

from __future__ import annotations

from collections import deque
from datetime import datetime
from typing import Final

ELECTIONS_SHOWN: Final = 3


class RecentElections:
    """The leaders that `up` has seen. It looks once a second, so a term that ended sooner may be missing."""

    def __init__(self) -> None:
        self._term = 0
        self._elections: deque[str] = deque(maxlen=ELECTIONS_SHOWN)

    def observe(self, leader: str, term: int, now: datetime) -> None:
        if term > self._term:
            self._term = term
            self._elections.appendleft(f"{leader} in term {term} ({now:%m-%d %H:%M:%S})")

    def lines(self) -> list[str]:
        if not self._elections:
            return []
        return [f"recent elections: {', '.join(self._elections)}"]
