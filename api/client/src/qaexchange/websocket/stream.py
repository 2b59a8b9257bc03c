"""The stream of one user's trade, order and account events, with gap detection and a bounded buffer."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from qaexchange.route import is_another_exchange
from qaexchange.websocket.inbox import Inbox
from qaexchange.websocket.wire import Event, Reset

BUFFER_MAX: Final = 10_000
NO_SUCH_EVENT: Final = 2**53  # every node answers this `resume_from` with a reset


class Gap(Exception):
    """An event arrived out of sequence, so the socket must reconnect and resume from sequence number `seq`."""


class PrivateEvents(Inbox[Event]):
    """Delivers each of a user's trade, order and account events once and in order: `async for event in socket.events`.

    A user's events have consecutive `event_seq` numbers derived from the log, so any leader can resume the stream. A
    `Reset` reports that events are no longer available, and the stream continues after `Reset.event_seq`. A reader that
    falls `buffer_max` (the setting `events_max`) events behind receives a `Reset` in place of the buffered events.

    The numbers belong to the exchange with the identity `exchange_identity`. A new identity also gives a `Reset`.
    """

    def __init__(self, buffer_max: int) -> None:
        if buffer_max < 1:
            raise ValueError(f"buffer_max must be at least 1, not {buffer_max}")
        super().__init__()
        self._buffer_max = buffer_max
        self._gap_seen_at: int | None = None
        self.seq: int | None = None  # sequence number of the last event received
        self.duplicates = 0
        self.resets = 0
        self.exchange_identity = ""
        self._new_identity = ""  # set until the reset for that exchange has arrived

    @property
    def resume_from(self) -> int | None:
        """The sequence number to send in the next `auth`."""
        if self._new_identity:
            return NO_SUCH_EVENT
        return self.seq

    def accept_identity(self, identity: str) -> bool:
        """Return False if the node is resuming from another exchange's number, so that the socket must reconnect."""
        if self._new_identity:
            self._new_identity = identity or self._new_identity
        elif self.seq is not None and is_another_exchange(self.exchange_identity, identity):
            self._new_identity = identity
            return False
        elif identity:
            self.exchange_identity = identity
        return True

    def start(self, event_seq: int) -> None:
        """Start the event stream at the sequence number that the node reported at login, unless it has already
        started.
        """
        if self.seq is None:
            self.seq = event_seq

    def take(self, event: Event) -> None:
        """Buffer a private event for the reader, ignoring duplicates.

        Raises Gap if earlier events are missing. If the same gap occurs again, a `Reset` is delivered instead.
        """
        if isinstance(event, Reset):
            if self._new_identity:
                event.reason = f"the exchange's identity changed from {self.exchange_identity} to {self._new_identity}"
                self.exchange_identity = self._new_identity
                self._new_identity = ""
            self.seq = event.event_seq
            self.resets += 1
            self._push(event)
            return
        seq = self.seq if self.seq is not None else event.prev_seq
        if event.event_seq <= seq:
            self.duplicates += 1
            return
        if event.prev_seq != seq:
            if self._gap_seen_at != seq:
                self._gap_seen_at = seq
                raise Gap(
                    f"gap in the private events: event {event.event_seq} follows {event.prev_seq}, but the last "
                    f"one received is {seq}"
                )
            # Resuming from `seq` produced the same gap, so the node does not have these events.
            self._reset(event.prev_seq, f"events {seq + 1} to {event.prev_seq} are lost")
        self.seq = event.event_seq
        self._push(event)

    def take_consecutive(self, events: Sequence[Event]) -> None:
        """Buffer several private events for the reader at once. Their sequence numbers must be consecutive."""
        fits = len(self._buffer) + len(events) <= self._buffer_max
        if events and fits and not isinstance(events[0], Reset) and events[0].prev_seq == self.seq:
            self.seq = events[-1].event_seq
            self._buffer.extend(events)
            if self._wake is not None:
                self._wake_readers()
            return
        for event in events:
            self.take(event)

    def _push(self, event: Event) -> None:
        if len(self._buffer) >= self._buffer_max:
            first = self._buffer[0].event_seq
            self._buffer.clear()
            self._reset(
                event.event_seq - 1, f"the reader is slow: events {first} to {event.event_seq - 1} were dropped"
            )
        self._put(event)

    def _reset(self, event_seq: int, reason: str) -> None:
        self.resets += 1
        self._put(Reset(event_seq, reason=reason))
