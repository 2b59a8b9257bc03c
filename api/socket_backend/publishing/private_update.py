"""One user's private events from one log entry, as listeners receive them. This module is compiled
(`node.host.native`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from api.base.frame_encoding import Update
from api.socket_backend.publishing.saved_orders import plain_events
from api.socket_backend.values import PrivateEvents


class PrivateUpdate(Update[PrivateEvents]):
    """One user's trade, order and account events from one log entry.

    Orders and accounts are stored as cheap copies (`SavedOrders`, `SavedAccount`). Reading the `fact` property converts
    them to full events, while a render function passed to `to_broadcast` gets the copies.
    """

    __slots__ = ("_plain",)

    def __init__(self, first: int, events: Sequence[Any]) -> None:
        super().__init__(PrivateEvents(first, events))
        self._plain: PrivateEvents | None = None

    @property
    def fact(self) -> PrivateEvents:
        if self._plain is None:
            first = self._fact.first
            self._plain = PrivateEvents(first, plain_events(first, self._fact.events))
        return self._plain
