"""Keeps the ids of one client's bars and ticks from decreasing when imported history is removed.

A removal shortens a series, but TqSdk crashes if the last id decreases, and reloads a whole series only if that id
grows by at least the series' width. So a client that has received the series gets it again under higher ids.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from api.diff.market_data.bars import HELD_MAX

Key = tuple[str, int]  # the name and the duration of a series


class Edition(NamedTuple):
    """The counters of the changes to a series' imported history."""

    imports: int  # removals count too
    removals: int


class _Sent(NamedTuple):
    edition: Edition
    offset: int
    last_id: int


class Numbering:
    """One client's received rows of each series."""

    def __init__(self) -> None:
        self._sent: dict[Key, _Sent] = {}

    def __len__(self) -> int:
        return len(self._sent)

    def is_stale(self, key: Key, edition: Edition) -> bool:
        """Return True if the client's copy of a series must be replaced: after a removal, and after each later
        import.
        """
        sent = self._sent.get(key)
        return sent is not None and (
            edition != sent.edition if sent.offset else edition.removals != sent.edition.removals
        )

    def offset(self, key: Key, edition: Edition) -> int:
        """Return the id that the client sees for the first bar or tick of a series."""
        sent = self._sent.get(key)
        if sent is None:
            return 0
        return sent.last_id + HELD_MAX + 1 if self.is_stale(key, edition) else sent.offset

    def record(self, key: Key, edition: Edition, offset: int, last_id: int) -> None:
        self._sent[key] = _Sent(edition, offset, last_id)

    def keep_only(self, keys: Collection[Key]) -> None:
        self._sent = {key: sent for key, sent in self._sent.items() if key in keys}
