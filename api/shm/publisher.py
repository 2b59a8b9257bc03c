"""Publishes market data to shared memory. Every node, including followers, does so as it applies log entries.

While the shared-memory file has readers, the publisher subscribes to every instrument as a WebSocket client would. It
has its own feeds, which are never delayed or conflated. They are passive: the simulated market quotes a contract for a
reader only if that reader subscribes to it on a socket, or locks the file as an active reader.

The heartbeat says that the data is current, so it stops while this node is behind its leader.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from itertools import count
from pathlib import Path
from typing import Final

import trio

from api.base.frame_encoding import Broadcast, Update, payload_of
from api.base.schemas.trading import PERIODS
from api.services.shared import Services
from api.shm.writer import MarketFile
from api.socket_backend.queries import AllListed
from api.socket_backend.values import Announced
from api.transport.sockets.feed import Feed, FeedKey
from api.transport.sockets.market import Market, open_muted_feed
from api.ws import channels
from api.ws.codec import JSON
from qaexchange.market_file import STALE_S
from qaexchange.shm import BOOK_DEPTH, KLINE_PERIOD

log = logging.getLogger(__name__)

TASK: Final = "shared_memory"
PREFIX: Final = "shm."  # of the channel in a feed's key
BEAT_S: Final = 0.25
LAG_BEATS: Final = 3  # a current node has applied what was committed at the first of this many heartbeats
SCAN_EVERY: Final = 4  # heartbeats between checks for new instruments and a deleted file
BATCH_SIZE: Final = 10  # instruments handled before yielding
CHANNELS: Final[dict[str, FeedKey]] = {
    "orderbook": ("orderbook", BOOK_DEPTH),
    "tick": ("tick", 0),
    "last_price": ("last_price", 0),
    "trades": ("trades", 0),
}
BARS: Final[FeedKey] = ("kline", PERIODS[KLINE_PERIOD])
INTEREST: Final[FeedKey] = (PREFIX + "interest", 0)


class ShmSubscriber:
    """A market data subscriber that writes one channel of one instrument to the shared-memory file."""

    congested = False

    def __init__(self, file: MarketFile, topic: str) -> None:
        self._file = file
        self._topic = topic.encode()

    def send(self, message: Broadcast) -> None:
        self._file.append(self._topic, payload_of(message.array(JSON)))

    def announced(self, update: Update[Announced]) -> None:
        """Do nothing: announcements are not published in shared memory."""

    def left_out(self, feed: Feed) -> None:
        """Ignore the notice of a skipped update. The shared-memory writer never falls behind, so none is skipped."""

    def broken(self) -> None:
        self._file.mark_gap()


class BarSubscriber(ShmSubscriber):
    """Writes candlestick bars to shared memory.

    Bars are sent on a timer, not after each log entry, so this class wakes the readers itself.
    """

    def send(self, message: Broadcast) -> None:
        super().send(message)
        self._file.publish()


class Publisher:
    """Publishes market data to a shared-memory file in the directory set by `[api] shared_memory`."""

    _file: MarketFile  # set while running

    def __init__(self, services: Services, directory: str) -> None:
        self._services = services
        self._market = services.market
        self._directory = directory
        self._lines: dict[str, dict[FeedKey, ShmSubscriber]] = {}  # by instrument
        self._quoted: set[str] = set()  # the instruments that are subscribed for an active reader
        self._committed: deque[int] = deque(maxlen=LAG_BEATS)  # the leader's commit index at the last heartbeats
        self._is_current = False
        context = services.context
        context.hub.on_published(context.process.supervisor.guard(TASK, self._published))

    async def run(self) -> None:
        """Publish market data to shared memory until cancelled.

        After a failure, readers fall back on their WebSockets until a new shared-memory file has been created.
        """
        await self._services.context.process.supervisor.run(TASK, self._publish)

    async def _publish(self) -> None:
        try:
            self._file = MarketFile(Path(self._directory), self._services.context.node)
        except OSError as error:
            detail = f"[api] shared_memory = {self._directory!r}: {error.strerror}"
            raise OSError(error.errno, detail, error.filename) from None
        try:
            log.info("publishing market data to shared memory in %s", self._file.path)
            while not self._has_caught_up():  # noqa: ASYNC110 (no event signals it)
                await trio.sleep(BEAT_S)
            for beat in count():
                self._check_progress()
                self._beat()
                scan_due = beat % SCAN_EVERY == 0
                if scan_due:
                    self._file.keep()
                if not self._file.is_read():
                    await self._in_batches(self._leave, list(self._lines))
                elif scan_due or not self._lines:
                    listed = self._services.backend.ask(AllListed()).instrument_ids
                    await self._in_batches(self._enter, [name for name in listed if name not in self._lines])
                if self._file.has_active_reader():
                    await self._in_batches(self._quote, [name for name in self._lines if name not in self._quoted])
                else:
                    await self._in_batches(self._stop_quoting, list(self._quoted))
                await trio.sleep(BEAT_S)
        finally:
            for instrument_id in list(self._lines):
                self._leave(instrument_id)
            self._file.close()

    def _published(self, whole: bool) -> None:
        """Wake the shared-memory readers once, after all market data of a log entry has been written."""
        if self._lines:
            if not whole:
                self._file.mark_gap()
            self._file.publish()

    def _has_caught_up(self) -> bool:
        """Return True once the node has applied all committed log entries. Until then its market data is old, and must
        not be published.
        """
        status = self._services.context.replica.status()
        return status.leader is not None and status.applied_index >= status.commit_index

    def _check_progress(self) -> None:
        status = self._services.context.replica.status()
        self._committed.append(max(status.commit_index, status.leader_commit_index))
        hears_leader = status.leader is not None and status.leaderless_ms < STALE_S * 1000
        self._is_current = hears_leader and status.applied_index >= self._committed[0]

    def _beat(self) -> None:
        if self._is_current:
            self._file.beat()

    async def _in_batches(self, change: Callable[[str], None], instrument_ids: Sequence[str]) -> None:
        for number, instrument_id in enumerate(instrument_ids, 1):
            change(instrument_id)
            if number % BATCH_SIZE == 0:
                self._beat()
                await trio.lowlevel.checkpoint()

    def _enter(self, instrument_id: str) -> None:
        """Start publishing an instrument's market data to shared memory.

        This costs as much CPU as a subscribed socket, so publishing stops when the last reader closes the file.
        """
        lines = {key: ShmSubscriber(self._file, f"{channel} {instrument_id}") for channel, key in CHANNELS.items()}
        lines[BARS] = BarSubscriber(self._file, f"kline {instrument_id} {KLINE_PERIOD}")
        for key, line in lines.items():
            self._market.subscribe(line, instrument_id, (PREFIX + key[0], key[1]), _open_feed)
        self._lines[instrument_id] = lines

    def _quote(self, instrument_id: str) -> None:
        self._quoted.add(instrument_id)
        self._market.subscribe(self._lines[instrument_id][BARS], instrument_id, INTEREST, open_muted_feed)

    def _stop_quoting(self, instrument_id: str) -> None:
        self._quoted.discard(instrument_id)
        self._market.unsubscribe(self._lines[instrument_id][BARS], instrument_id, INTEREST)

    def _leave(self, instrument_id: str) -> None:
        self._stop_quoting(instrument_id)
        for key, line in self._lines.pop(instrument_id).items():
            self._market.unsubscribe(line, instrument_id, (PREFIX + key[0], key[1]))


def _open_feed(market: Market, instrument_id: str, key: FeedKey) -> Feed:
    feed = channels.open_feed(market, instrument_id, (key[0].removeprefix(PREFIX), key[1]))
    feed.passive = True
    return feed
