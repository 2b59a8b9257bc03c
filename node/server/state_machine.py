"""The adapter between Raft and the exchange: it applies log entries, and writes and loads snapshots."""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from api.socket_backend.publishing.hub import Hub
from consensus.errors import Fatal
from node.exchange import invariants
from node.exchange.codec import CodecError
from node.exchange.events import Event
from node.exchange.levels.rules import LaterRelease
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot
from node.history.snapshots import views as snapshots_views
from node.history.snapshots.in_process import InProcessSnapshotter
from node.history.snapshots.writer import Snapshotter
from node.history.store import History
from node.host.runtime.gc import Collector
from node.server.observability.meters import EntryMeter, OrderMeter
from node.server.observability.tracing import SupervisedTracer, Tracer
from node.server.up_hooks.node_faults import NodeFaults
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.summary import EntrySummary
from node.views.tape import Tape
from storage.release import RELEASE

log = logging.getLogger(__name__)

SNAPSHOT_STALL_S: Final = 30.0
SNAPSHOT_TOTAL_S: Final = 600.0


class ExchangeStateMachine:
    """The adapter through which Raft applies log entries to the exchange and to derived data, such as market data.

    The components that build the derived data run inside `apply` and must not block.
    """

    def __init__(
        self,
        machine: Machine,
        tape: Tape,
        hub: Hub,
        meter: OrderMeter,
        entries: EntryMeter,
        collector: Collector,
        candles: Candles,
        quotes: Quotes,
        history: History,
        tracer: Tracer | SupervisedTracer | None = None,
        injected: NodeFaults | None = None,
    ) -> None:
        self._injected = injected
        self._machine = machine
        self._tape = tape
        self._hub = hub
        self._meter = meter
        self._entries = entries
        self._collector = collector
        self._candles = candles
        self._quotes = quotes
        self._history = history
        self._tracer = tracer
        snapshotter = Snapshotter if sys.platform == "linux" else InProcessSnapshotter
        self._snapshotter = snapshotter(stall_s=SNAPSHOT_STALL_S, total_s=SNAPSHOT_TOTAL_S, checked=self._checked)
        self.replay_s = 0.0
        self.broken_invariant = ""  # found in the last snapshot that this node wrote or loaded

    @property
    def snapshot_s(self) -> float:
        return self._snapshotter.cpu_s

    def apply(self, index: int, term: int, time_ns: int, commands: Sequence[bytes]) -> list[list[Event]]:
        used = time.thread_time()
        self._collector.applied(len(commands))  # first, so that a collection need not scan this entry's events
        began = time.perf_counter()
        try:
            results = self._machine.apply(index, time_ns, commands)
        except LaterRelease as later:
            raise Fatal(str(later)) from None
        except CodecError as error:
            raise Fatal(
                f"qaexchange {RELEASE} cannot read entry {index} ({error}): a later release wrote it, or it is "
                "damaged. Start the release that the other nodes run: nothing is lost"
            ) from None
        applied, digest = time.perf_counter(), self._machine.digest()
        if self._tracer is not None:
            self._tracer.applied(index, applied - began)
        if self._injected is not None and self._injected.is_armed:
            self._injected.applied(commands)
        exchange_ns = self._machine.time_ns  # differs from the entry's time if the clock follows a recording
        summary = EntrySummary(results)
        self._tape.observe(index, exchange_ns, [summary.notable])
        self._hub.publish(index, exchange_ns, digest, summary, commands)
        self._meter.count(time_ns, summary)
        self._history.observe(index, exchange_ns, commands, results, summary.notable)
        self._entries.observe(index, time_ns, digest, applied - began, time.perf_counter() - applied)
        self.replay_s += time.thread_time() - used
        return results

    def digest(self) -> bytes:
        return self._machine.digest()

    async def snapshot(self, fd: int) -> None:
        """Write a snapshot of the current state, on Linux from a forked child (`node.history.snapshots.writer`).

        The log before a snapshot may be deleted, and history is built from the log. This method therefore returns only
        once history is durable up to the snapshot's index.
        """
        self._history.drain()  # brings the open candles up to the same index
        index = self._machine.index
        views = partial(snapshots_views.write, self._hub, self._tape, self._candles, self._quotes)
        held_s = self.replay_s
        await self._snapshotter.write(self._machine, fd, views)
        await self._history.flushed(index)
        self.replay_s -= held_s

    def restore(self, index: int, chunks: Iterable[bytes]) -> None:
        """Load a snapshot into the existing state machine and the data derived from it, which must still be empty."""
        views = snapshots_views.restore(self._hub, self._tape, self._candles, self._quotes, chunks)
        snapshot.restore(self._machine, views)
        self._checked(invariants.violation(self._machine))
        self._history.begin()
        self._collector.loaded()

    def _checked(self, broken: str) -> None:
        if broken and broken != self.broken_invariant:
            log.error(
                "the exchange's state breaks an invariant: %s; see docs/alerts.md#exchangeinvariantbroken", broken
            )
        self.broken_invariant = broken
