"""One user's private events from one log entry, as listeners receive them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from api.backend.saved_orders import plain_events
from api.backend.values import PrivateEvents
from api.sockets.encoding import Broadcast, Update


class PrivateUpdate(Update[PrivateEvents]):
    """One user's trade, order and account events from one log entry.

    Order events are stored as cheap copies of the orders (`SavedOrders`). Reading the `fact` property converts them to
    full events, while a render function passed to `to_broadcast` gets the copies.
    """

    __slots__ = ("_plain", "_saved")

    def __init__(self, first: int, events: Sequence[Any]) -> None:
        self._saved = PrivateEvents(first, events)
        self._plain: PrivateEvents | None = None
        self._broadcasts = {}

    @property
    def fact(self) -> PrivateEvents:  # type: ignore[override]
        if self._plain is None:
            first = self._saved.first
            self._plain = PrivateEvents(first, plain_events(first, self._saved.events))
        return self._plain

    def to_broadcast(self, render: Callable[[PrivateEvents], Broadcast]) -> Broadcast:
        broadcast = self._broadcasts.get(render)
        if broadcast is None:
            broadcast = self._broadcasts[render] = render(self._saved)
        return broadcast
