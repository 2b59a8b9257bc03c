"""Sends market data to the subscribers of `/ws`, DIFF and FIX, within a fixed share of the process's time.

Applying a log entry only posts each feed's message here, whatever the number of subscribers. A task then visits the
subscribers in a round, and each gets all its messages in one write. The round pauses often, so that orders and
heartbeats go first.

Once the share is used up, the next round waits, and feeds conflate: they publish only their newest update, when that
round starts. Trades and the snapshots of a recording are never conflated.
"""

from __future__ import annotations

import logging
import time
from collections import OrderedDict
from collections.abc import Container, Iterable, Iterator
from math import inf
from typing import Any, Final, Protocol

import trio
from msgspec.structs import replace

from api.base.frame_encoding import Encoding
from api.socket_backend.values import BookUpdate

log = logging.getLogger(__name__)

SHARE: Final = 0.25  # of one core
BURST_S: Final = 0.05  # unused CPU time that can be saved up
PAUSE_MAX_S: Final = 1.0  # between rounds, even if the share is still exceeded
SLICE_MIN_S: Final = 0.0002  # a round pauses after this long, or later if other tasks leave it less than its share
SLICE_MAX_S: Final = 0.01
LATE_S: Final = 0.1  # feeds also conflate once messages have waited this long, as when the process is short of CPU
FEW: Final = 16  # rounds with no more recipients than this never cause conflation
PLAYED_MAX: Final = 50  # with more played entries waiting, rounds exceed their share, which slows the playback down
JOINED_MAX: Final = 64  # cached results of `frames`
DELAY_WINDOW_S: Final = 15.0


class Recipient(Protocol):
    """A connection that receives market data."""

    def tell(self) -> None:
        """Send the client its market data of the current round."""
        ...

    def broken(self) -> None:
        """Disconnect the client, because updates for it may have been lost."""
        ...


class Source(Protocol):
    """A feed with subscribers."""

    def watchers(self) -> Iterable[Recipient]: ...


class ConflatingSource(Source, Protocol):
    """A feed whose newest update makes the earlier ones unnecessary."""

    def publish_update(self, update: BookUpdate) -> None: ...


class Fanout:
    """The market data of one process that waits to be sent. A task must execute `run`.

    Messages are numbered in the order of posting. Each recipient keeps the number up to which it has read them.
    """

    def __init__(self) -> None:
        self.posted = 0  # the number of the next message
        self.round_end = 0  # the current round sends the messages below this number
        self.delivered = 0  # every recipient has the messages below this number
        self._messages: list[tuple[Source, Any]] = []  # from `delivered` on
        self._joined: dict[tuple[object, ...], bytes] = {}
        self._held: OrderedDict[ConflatingSource, BookUpdate] = OrderedDict()  # in the order of their log entries
        self._moved: dict[Source, None] = {}
        self._played: set[int] = set()  # the waiting log entries that played a snapshot
        self._waiting_since: float | None = None
        self._wake = trio.Event()
        self._pause: trio.CancelScope | None = None
        self._next_round_at = -inf  # when the time that was spent is within the share again
        self._has_many = False  # the last round had more than `FEW` recipients
        self._is_slow = False  # it took longer than `LATE_S`
        self._delays: dict[int, float] = {}  # the longest of each recent window
        self.worker_delays: dict[int, float] = {}  # `delay_s` of each API worker

    # Feeds

    @property
    def is_conflating(self) -> bool:
        if not self._has_many:
            return False
        if self._is_slow and self.delivered < self.round_end:  # a new message would be outdated before its round
            return True
        now, since = trio.current_time(), self._waiting_since
        return now < self._next_round_at or (since is not None and now - since > LATE_S)

    def offer(self, source: ConflatingSource, update: BookUpdate, *, conflate: bool) -> None:
        """Have a feed publish an update now, or with `conflate` when the next round starts.

        Read `is_conflating` once for all feeds whose messages must stay in order.
        """
        if (older := self._held.pop(source, None)) is not None:
            update = replace(update, trades=update.trades or older.trades, busted=update.busted or older.busted)
        if conflate and not update.played:
            self._held[source] = update
            self._request_round()
            return
        source.publish_update(update)
        if update.played and self._moved:
            self._played.add(update.log_index)
            if len(self._played) > PLAYED_MAX and self._pause is not None:
                self._pause.cancel()

    def holds(self, source: ConflatingSource) -> bool:
        """Return True if a feed has yet to publish the newest update."""
        return source in self._held

    def release(self, source: ConflatingSource) -> None:
        """Have a feed publish its conflated update now, if it has one."""
        if (update := self._held.pop(source, None)) is not None:
            source.publish_update(update)

    def post(self, source: Source, message: Any) -> None:
        """Queue a message for the subscribers of a feed."""
        self._messages.append((source, message))
        self.posted += 1
        self.moved(source)

    def moved(self, source: Source) -> None:
        """Include the subscribers of a feed in the next round."""
        self._moved[source] = None
        self._request_round()

    def _request_round(self) -> None:
        if self._waiting_since is None:
            self._waiting_since = trio.current_time()
            self._wake.set()

    # Recipients

    def messages(self, sources: Container[Any], start: int, end: int) -> list[tuple[Any, Any]]:
        """Return the messages of some feeds that are numbered from `start` to below `end`, each after its feed."""
        first = self.delivered
        return [one for one in self._messages[max(0, start - first) : end - first] if one[0] in sources]

    def frames(self, sources: frozenset[Any], start: int, end: int, encoding: Encoding) -> bytes:
        """Return the same messages as WebSocket frames. Sockets with the same subscriptions share the result."""
        key = sources, start, end, encoding
        frames = self._joined.get(key)
        if frames is None:
            if len(self._joined) == JOINED_MAX:
                self._joined.clear()
            parts = [message.frames(encoding) for _, message in self.messages(sources, start, end)]
            frames = self._joined[key] = b"".join(parts)
        return frames

    def spend(self, seconds: float) -> None:
        """Count CPU time against the share."""
        now = trio.current_time()
        earliest = now - seconds - BURST_S / SHARE
        self._next_round_at = min(max(self._next_round_at, earliest) + seconds / SHARE, now + PAUSE_MAX_S)

    # Rounds

    async def run(self) -> None:
        """Send market data until cancelled."""
        while True:
            await self._wake.wait()
            if trio.current_time() < self._next_round_at and len(self._played) <= PLAYED_MAX:
                with trio.move_on_at(self._next_round_at) as self._pause:
                    await trio.sleep_forever()
            await self._run_in_slices(self._round(), is_urgent=len(self._played) > PLAYED_MAX)

    async def _run_in_slices(self, steps: Iterator[None], *, is_urgent: bool) -> None:
        now = time.perf_counter
        cpu_s, until = time.thread_time(), now() + SLICE_MIN_S
        for _ in steps:
            if now() >= until:
                is_urgent = is_urgent or len(self._played) > PLAYED_MAX
                self.spend(0.0 if is_urgent else time.thread_time() - cpu_s)
                paused_at = now()
                await trio.lowlevel.checkpoint()
                earned_s = inf if is_urgent else (now() - paused_at) * SHARE / (1 - SHARE)
                cpu_s, until = time.thread_time(), now() + min(SLICE_MAX_S, max(SLICE_MIN_S, earned_s))
        self.spend(0.0 if is_urgent else time.thread_time() - cpu_s)

    def _round(self) -> Iterator[None]:
        """Send everything that waits. Yield wherever other tasks may run."""
        yield from self._release_all()
        since, self._waiting_since, self._wake = self._waiting_since, None, trio.Event()
        moved, self._moved, self.round_end = self._moved, {}, self.posted
        self._played.clear()
        if self._held:
            self._request_round()
        recipients: dict[Recipient, None] = {}
        for source in moved:
            recipients |= dict.fromkeys(source.watchers())
            yield
        self._has_many, began = len(recipients) > FEW, trio.current_time()
        for recipient in recipients:
            try:
                recipient.tell()
            except Exception:
                log.exception("failed to send market data to a client; disconnecting it")
                recipient.broken()
            yield
        self._is_slow = trio.current_time() - began > LATE_S
        del self._messages[: self.round_end - self.delivered]
        self.delivered = self.round_end
        self._joined.clear()
        if since is not None:
            self._record_delay(trio.current_time() - since)

    def _release_all(self) -> Iterator[None]:
        for _ in range(len(self._held)):
            if (source := next(iter(self._held), None)) is None:
                return
            try:
                self.release(source)
            except Exception:
                log.exception("failed to publish market data; disconnecting its subscribers")
                for recipient in tuple(source.watchers()):
                    recipient.broken()
            yield

    # The metric

    def _record_delay(self, seconds: float) -> None:
        window = int(trio.current_time() / DELAY_WINDOW_S)
        if seconds > self._delays.get(window, 0.0):
            self._delays = {window - 1: self._delays.get(window - 1, 0.0), window: seconds}

    @property
    def delay_s(self) -> float:
        """The longest recent time from a change of the market until its last subscriber was sent it."""
        window = int(trio.current_time() / DELAY_WINDOW_S)
        return max(self._delays.get(window, 0.0), self._delays.get(window - 1, 0.0), *self.worker_delays.values())
