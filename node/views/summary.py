"""Summarizes the events of an applied log entry once, for all the code that derives market data from them.

Most events accept or cancel an order, and the views only need to know which books those touched. This module is
compiled (`node.host.native`), so the views themselves iterate over few events.
"""

from __future__ import annotations

from typing import Any, Final

from node.exchange.events import CommandRejected, OrderAccepted, OrderCancelled, OrderModified

_ACCEPTED: Final[Any] = OrderAccepted
_CANCELLED: Final[Any] = OrderCancelled
_MODIFIED: Final[Any] = OrderModified
_REJECTED: Final[Any] = CommandRejected


class EntrySummary:
    """A summary of one log entry's events, built from one list of events per command.

    `events` has all of them in order. `notable` is the same list, but of the events that accept, modify or cancel an
    order it keeps only the first for each instrument.
    """

    def __init__(self, results: Any) -> None:
        events: list[Any] = []
        notable: list[Any] = []
        touched: dict[object, None] = {}
        last: object = None
        accepted = 0
        rejections: list[int] = []
        for one in results:
            happened: list[Any] = one
            answer: Any = type(happened[0])
            if answer is _ACCEPTED:
                accepted += 1
            elif answer is _REJECTED:
                rejections.append(happened[0].code)
            for event in happened:
                events.append(event)
                kind: Any = type(event)
                if kind is _ACCEPTED or kind is _CANCELLED or kind is _MODIFIED:
                    instrument_id: object = event.instrument_id
                    if instrument_id is last or instrument_id in touched:
                        continue
                    touched[instrument_id] = None
                    last = instrument_id
                notable.append(event)
        self.results = results
        self.events = events
        self.notable = notable
        self.accepted = accepted  # commands that placed an order
        self.rejections = rejections  # the code of each rejected command
