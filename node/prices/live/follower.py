"""Sends a source's ticks to the exchange, from a thread of its own."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final, Self

from api.base.schemas.live import CONTRACTS_MAX, SILENCE_S, SILENCE_S_MAX, SNAPSHOTS_MAX
from api.ctp.records.common import is_visible
from node.prices.live.recorder import Recorder
from node.prices.live.ticks import LiveTick
from node.prices.live.tracker import Pending, Tracker, Unusable
from node.recordings.contracts import identify
from node.terms.products import Product
from qaexchange import Instrument, OutcomeUnknown, RateLimited, ServerError, SyncClient, Unavailable
from qaexchange.bodies.admin.live import LiveSnapshot, LiveStatus

log = logging.getLogger(__name__)

HEARTBEAT_S: Final = 1.0
NAMING_S: Final = 5.0  # how often a busy source names its contracts, so that a new leader knows whose they are
PAUSE_S: Final = 0.01  # between requests, so that ticks share log entries
RETRY_S: Final = 0.5
REQUEST_S: Final = 5.0
CONTRACTS_S: Final = 60.0  # how often it looks for new months
UNUSED_MAX: Final = 20  # ticks of a contract in a row that may be stale or out of hours without a warning
TEMPORARY: Final = (Unavailable, OutcomeUnknown, RateLimited, ServerError)


def _is_failure(error: BaseException | None) -> bool:
    """Return whether a source has failed. A cancellation is no failure, because asyncio turns Ctrl-C into one."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(_is_failure, error.exceptions))
    if isinstance(error, SystemExit):
        return error.code not in (None, 0)
    return isinstance(error, Exception)


class LiveMarket:
    """Plays live ticks on the exchange of `client`, which must be logged in as an administrator.

        with LiveMarket(client, ["rb2705", "au"]) as market:
            for tick in source:
                market.put(tick)

    * `contracts` are codes, or products for all their listed months. Without any, it follows every listed future.
    * `silence_s`: the exchange withdraws the quotes after so many seconds without any tick in trading hours.
    * `save` is a folder in which to record the ticks.
    * `any_time` plays ticks whatever their date and time, as a test feed needs. Settlement prices are then ignored.

    Raises ValueError, OSError or ClientError. The end of the block withdraws the quotes, as do Ctrl-C and
    `sys.exit(0)`. If an error or another exit status ends it, the exchange treats that as a lost feed.
    """

    def __init__(
        self,
        client: SyncClient,
        contracts: Iterable[str] = (),
        *,
        silence_s: int = SILENCE_S,
        save: Path | str | None = None,
        any_time: bool = False,
    ) -> None:
        if not 1 <= silence_s <= SILENCE_S_MAX:
            raise ValueError(f"silence_s must be from 1 to {SILENCE_S_MAX}; got {silence_s}")
        self._client = client.with_options(timeout_s=REQUEST_S)
        self._wanted = [contracts] if isinstance(contracts, str) else list(contracts)
        self._silence_s, self._any_time = int(silence_s), any_time
        self._trackers: dict[str, Tracker] = {}  # by instrument id
        self._by_name: dict[str, Tracker] = {}  # also by code
        self._changed = threading.Condition()  # guards the trackers' queues
        self._busy: dict[Tracker, None] = {}  # those with something to send, longest waiting first
        self._unused: dict[Tracker, int] = {}
        self._volumes: dict[Tracker, int] = {}  # of the latest ticks
        self._warned: dict[str, str] = {}
        self._is_sending = self._is_closed = False
        self._error: Exception | None = None
        self._index = 0
        self._naming_due = 0.0
        self._note(client.play_live(silence_s=self._silence_s, any_time=any_time))
        self._load_contracts(client)
        self._recorder = None if save is None else Recorder(Path(save))
        self._thread = threading.Thread(target=self._run, name="live prices", daemon=True)
        self._thread.start()

    @property
    def contracts(self) -> list[str]:
        """The ids of the contracts that it follows. The list grows when the exchange lists a new month."""
        return list(self._trackers)

    def put(self, tick: LiveTick) -> None:
        """Queue a tick, from any thread and without waiting for the exchange. Ticks of other contracts are ignored.

        Raises ClientError if the exchange has refused the source for good, as when its login has ended.
        """
        with self._changed:
            self._check()
            if self._is_closed or (tracker := self._by_name.get(tick.contract)) is None:
                return
            tracker.holidays = self._holidays.get(tracker.instrument_id.partition(".")[0], frozenset())
            try:
                is_used = tracker.accept(tick, time.time_ns() + self._offset_ns)
            except Unusable as error:
                return self._warn(tracker.instrument_id, "off the grid", f"a tick is left out, because {error}")
            is_repeat = self._volumes.get(tracker) == tick.volume  # CFFEX sends such rows long after its close
            self._volumes[tracker] = tick.volume
            if not is_used:
                if not is_repeat:
                    self._count_unused(tracker)
                return
            if self._recorder is not None:
                self._recorder.write(tracker.instrument_id, tick)
            if not self._busy:
                self._changed.notify_all()
            self._busy[tracker] = None

    def flush(self, timeout_s: float | None = None) -> bool:
        """Wait until the exchange has all queued ticks. Return False after `timeout_s`. Raises ClientError as `put`."""
        with self._changed:
            done = self._changed.wait_for(lambda: self._error or not (self._busy or self._is_sending), timeout_s)
            self._check()
            return bool(done)

    def close(self) -> None:
        """Send the queued ticks, and withdraw the quotes. Raises ClientError."""
        try:
            self.flush(REQUEST_S)
        finally:
            self._end()
        self._client.stop_live(self.contracts)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None = None, *_: object) -> None:
        if _is_failure(error):
            self._end()
        else:
            self.close()

    def _end(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        self._thread.join()
        if self._recorder is not None:
            self._recorder.close()

    def _check(self) -> None:
        if self._error is not None:
            raise self._error

    def _warn(self, subject: str, kind: str, text: str) -> None:
        """Log a problem once, however many ticks have it."""
        if self._warned.get(subject) != kind:
            log.warning("%s: %s", subject, text)
        self._warned[subject] = kind

    def _count_unused(self, tracker: Tracker) -> None:
        self._unused[tracker] = self._unused.get(tracker, 0) + 1
        if self._unused[tracker] > UNUSED_MAX:
            text = "its ticks are left out, because they are not of the current trading hours"
            advice = "Check the exchange's clock, and that its last day is settled. A test feed needs --any-time"
            self._warn("the feed", f"stale on {self._day}", f"{tracker.instrument_id}: {text}. {advice}")

    def _load_contracts(self, client: SyncClient) -> None:
        listed: dict[str, dict[str, Instrument | Product]] = {}  # by each name that a user may give them
        terms: dict[str, Instrument | Product] = {}
        for one in client.instruments(live=True):
            name = one.instrument_id
            for key in (name, name.partition(".")[2], f"{one.exchange_id}.{one.product}"):
                listed.setdefault(key, {})[name] = one
            if not self._wanted and is_visible(name):
                terms[name] = one
        for text in self._wanted:
            symbol = identify(text)
            found = listed.get(symbol.instrument_id if symbol else text, {})
            if not found and symbol and symbol.product and symbol.instrument_id[-1].isdigit():
                found = {symbol.instrument_id: symbol.product}  # the exchange lists it at its first tick
            if not (found or self._trackers):
                raise ValueError(f"{text!r} is neither a futures contract, such as rb2705, nor a listed product")
            terms |= found
        if not 0 < len(terms) <= CONTRACTS_MAX and not self._trackers:
            raise ValueError(f"there are {len(terms)} contracts to follow; name from 1 to {CONTRACTS_MAX:,}")
        trackers = {
            name: self._tracker(name, float(one.price_tick), one.volume_multiple) for name, one in terms.items()
        }
        self._by_name = trackers | {name.partition(".")[2]: one for name, one in trackers.items()}
        self._trackers, self._loaded_at = trackers, time.monotonic()

    def _tracker(self, name: str, price_tick: float, multiplier: int) -> Tracker:
        known = self._trackers.get(name)
        if known is not None and (known.price_tick, known.multiplier) == (price_tick, multiplier):
            return known
        return Tracker(name, price_tick, multiplier, any_time=self._any_time)

    # The sending thread

    def _run(self) -> None:
        try:
            while True:
                with self._changed:
                    self._is_sending = False
                    self._changed.notify_all()
                    self._changed.wait_for(lambda: self._busy or self._is_closed, HEARTBEAT_S)
                    if self._is_closed:
                        return
                    self._is_sending = True
                self._step()
        except Exception as error:
            with self._changed:
                self._error = error
                self._changed.notify_all()

    def _step(self) -> None:
        try:
            self._send()
            self._maintain()
        except TEMPORARY as error:
            self._warn("the exchange", "unavailable", f"{error.message}; still trying")
            time.sleep(RETRY_S)
        else:
            if self._warned.pop("the exchange", None):
                log.info("the exchange takes ticks again")
            if not self._busy:
                time.sleep(PAUSE_S)

    def _send(self) -> None:
        """Send one snapshot of each contract. A tick gets one of its own unless it is late."""
        with self._changed:
            chosen = list(self._busy)[:SNAPSHOTS_MAX]
            taken = {tracker: found for tracker in chosen if (found := self._take(tracker))}
            batch = {tracker: pending for tracker, (pending, _) in taken.items()}
            snapshots = [snapshot for _, snapshot in taken.values()]
            prices = {one: one.settlement for one in chosen if one.settlement[0] == self._day and not one.waiting}
        names_contracts = not snapshots or time.monotonic() >= self._naming_due
        try:
            status = self._client.play_live(
                trading_day=self._status.trading_day,
                after_index=self._index,
                snapshots=snapshots,
                settlements=[(tracker.instrument_id, price) for tracker, (_, price) in prices.items()],
                instruments=self.contracts if names_contracts else [],
                silence_s=self._silence_s,
                any_time=self._any_time,
            )
        except TEMPORARY:
            with self._changed:
                self._keep_newest(batch, chosen)
            raise
        if names_contracts:
            self._naming_due = time.monotonic() + NAMING_S
        with self._changed:
            for tracker, pending in batch.items():
                reason = status.skipped.get(tracker.instrument_id)
                if reason is None:  # otherwise its trades go into the next snapshot
                    tracker.played(pending)
                    self._unused.pop(tracker, None)
                elif reason:
                    self._warn(tracker.instrument_id, "rejected", reason)
            for tracker, sent in prices.items():
                if tracker.settlement == sent:
                    tracker.settlement = (0, 0)
            self._note(status)

    def _take(self, tracker: Tracker) -> tuple[Pending, LiveSnapshot] | None:
        del self._busy[tracker]
        taken = tracker.take() if tracker.waiting else None
        if tracker.waiting:
            self._busy[tracker] = None
        if taken is None or self._any_time or taken[0].day == self._day:
            return taken
        return self._count_unused(tracker)

    def _keep_newest(self, batch: dict[Tracker, Pending], chosen: list[Tracker]) -> None:
        """After an outage, users must not trade on the quotes of meanwhile."""
        self._busy = dict.fromkeys(chosen) | self._busy  # they may have been played, and need the same `after_index`
        for tracker in self._busy:
            if tracker.waiting:
                newest = tracker.waiting.pop()
                tracker.waiting.clear()
                tracker.waiting.append(newest)
            elif tracker in batch:
                tracker.waiting.append(batch[tracker])

    def _note(self, status: LiveStatus) -> None:
        self._index = max(self._index, status.log_index)
        self._status, self._offset_ns = status, status.time_ns - time.time_ns()
        self._holidays = {exchange: frozenset(days) for exchange, days in status.holidays.items()}
        self._day = int((status.trading_day or "0").replace("-", ""))

    def _maintain(self) -> None:
        if time.monotonic() >= self._loaded_at + CONTRACTS_S:
            self._load_contracts(self._client)
