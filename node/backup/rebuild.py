"""Rebuilds the state at a log index by replaying entries on top of a snapshot.

Wherever the source records a state hash (at snapshots and at the end of a backup), the rebuilt state must match it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from api.socket_backend.publishing.hub import Hub
from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup.archive import BackupError
from node.backup.sources import Source
from node.exchange.codec import CodecError
from node.exchange.events import Event
from node.exchange.levels.rules import LaterRelease
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot as machine_snapshot
from node.exchange.snapshots.snapshot_frames import SnapshotError
from node.history.rows import Recorder
from node.history.snapshots import views as snapshots_views
from node.views.candles import Candles
from node.views.quote_types import Quote
from node.views.quotes import Quotes
from node.views.tape import Tape
from storage.engine.lsm import Lsm
from storage.errors import StorageError
from storage.snapshot_store import Snapshot

Observe = Callable[["Rebuilt"], None]


class Diverged(BackupError):
    """A replay met an entry or a state hash that does not continue the entries before it."""

    def __init__(self, message: str, index: int, agreed: int) -> None:
        super().__init__(message)
        self.index = index
        self.agreed = agreed  # the last entry whose recorded state hash matched


class Rebuilt:
    """An offline copy of the exchange's state machine and market data, to which log entries are applied as in a
    node.
    """

    def __init__(self, tables: Lsm | None = None) -> None:
        """Create an empty state. If `tables` is given, the history rows of replayed entries are written to it."""
        self._tables = tables
        self.machine = Machine()
        self.tape = Tape(self.machine)
        self.candles, self.quotes = Candles(), Quotes()
        self.hub = Hub(self.machine, self.candles, self.quotes)
        self._recorder = Recorder(self.candles)
        self.index = 0  # the log index; the machine's index lags while entries carry no commands
        self.term = 0
        self.time_ns = 0

    @property
    def state_hash(self) -> str:
        return self.machine.digest().hex()

    @property
    def open_day(self) -> int:
        """The current trading day, to which the next history rows will belong."""
        return self._recorder.trading_day

    def restore(self, snapshot: Snapshot) -> None:
        """Load a snapshot. Raises ValueError (SnapshotError, ViewsError), StorageError."""
        views = snapshots_views.restore(self.hub, self.tape, self.candles, self.quotes, snapshot.body())
        machine_snapshot.restore(self.machine, views)
        self._recorder.begin(self.machine)
        self.quotes.begin(self.machine)
        if self._tables is not None:
            self._tables.skip(self.machine.index)
        header = snapshot.header
        self.index, self.term, self.time_ns = header.index, header.term, header.time_ns

    def apply(self, item: LogEntryRecord) -> list[list[Event]]:
        """Apply the next entry and return its events. Raises CodecError, LaterRelease."""
        self.index, self.term = item.index, item.term
        if not entry.is_commands(item.command):
            return []
        self.time_ns, commands = entry.decode(item.command)
        results, quotes = self.execute(item.index, self.time_ns, commands)
        exchange_ns = self.machine.time_ns
        tables = self._tables
        writing = tables is not None and item.index > tables.last_index
        rows = self._recorder.observe(item.index, exchange_ns, commands, results, quotes, writing=writing)
        if tables is not None:
            tables.apply(item.index, rows)
        return results

    def execute(self, index: int, time_ns: int, commands: Sequence[bytes]) -> tuple[list[list[Event]], Sequence[Quote]]:
        """Do the part of `apply` that a node finishes before it responds, which leaves out the history."""
        results = self.machine.apply(index, time_ns, commands)
        exchange_ns = self.machine.time_ns
        self.tape.observe(index, exchange_ns, results)
        self.hub.observe(index, exchange_ns, self.machine.digest(), results, commands)
        return results, self.quotes.observe(self.machine, exchange_ns, results)

    def body(self) -> Iterator[bytes]:
        """Serialize the exchange's state and its derived market data in the snapshot format."""
        yield from snapshots_views.write(self.hub, self.tape, self.candles, self.quotes)
        yield from self.machine.snapshot()


def rebuild(
    source: Source, to: int, *, whole: bool = False, tables: Lsm | None = None, observe: Observe = lambda _: None
) -> Rebuilt:
    """Replay the log of a backup or data directory, and return the exchange state after entry `to`. Blocks. Raises
    BackupError.

    With `whole`, start from the oldest snapshot instead of the nearest. If the history database `tables` is given, its
    missing rows up to `to` are added. `observe` is called with the initial state and after every entry.
    """
    for step in replay(source, to, whole=whole, tables=tables):
        observe(step.rebuilt)
    return step.rebuilt


class Step(NamedTuple):
    """One step of a replay: the state after a log entry, and that entry's events. The first step is the initial
    state.
    """

    rebuilt: Rebuilt
    entry: LogEntryRecord | None = None
    results: Sequence[Sequence[Event]] = ()


def replay(source: Source, to: int, *, whole: bool = False, tables: Lsm | None = None) -> Iterator[Step]:
    """Replay the log of a backup or data directory up to entry `to`, yielding the state after every entry. Each yielded
    state is valid only until the next one is requested.

    Raises BackupError if `to` is out of range or a state hash differs from the recorded one.
    """
    if not source.first <= to <= source.last:
        reach = f"{source.first} to {source.last}"
        raise BackupError(
            f"{source.path}: cannot replay to entry {to}; only entries {reach} are available, so choose a log index "
            "in that range"
        )
    rebuilt = Rebuilt(tables)
    agreed = 0
    try:
        begin = _snapshot_for(source, to, whole, tables)
        if begin is not None:
            rebuilt.restore(begin)
            agreed = _compare(source, rebuilt, agreed)
        yield Step(rebuilt)
        for item in source.entries(rebuilt.index + 1, to):
            time_ns = entry.time_of(item.command)
            if time_ns is not None and time_ns <= rebuilt.machine.real_ns:
                raise Diverged(f"{source.path}: entry {item.index} is older than the one before", item.index, agreed)
            results = rebuilt.apply(item)
            agreed = _compare(source, rebuilt, agreed)
            yield Step(rebuilt, item, results)
    except (SnapshotError, snapshots_views.ViewsError, CodecError) as error:
        raise BackupError(
            f"{source.path}: after entry {rebuilt.index}: {error}; was it written by another version of qaexchange?"
        ) from error
    except LaterRelease as error:
        raise BackupError(f"{source.path}: {error}") from error
    except StorageError as error:
        raise BackupError(str(error)) from error


def _snapshot_for(source: Source, to: int, whole: bool, tables: Lsm | None) -> Snapshot | None:
    """Return the snapshot from which to replay up to entry `to`, or None to replay the log from its start.

    Prefer the newest snapshot that is at or before both `to` and the last entry in the history database `tables`. If
    there is none, or `whole` is true, start as early as possible.
    """
    within = [snapshot for snapshot in source.snapshots if snapshot.header.index <= to]
    if not whole:
        reached = [one for one in within if tables is None or one.header.index <= tables.last_index]
        if reached:
            return reached[0]
    return within[-1] if source.first and within else None


def _compare(source: Source, rebuilt: Rebuilt, agreed: int) -> int:
    """Compare the rebuilt state hash with the one that the source recorded at this log index, if it recorded one.

    Return the newest index at which the hashes matched.
    """
    expected = source.hashes.get(rebuilt.index)
    if expected is None:
        return agreed
    if expected != rebuilt.state_hash:
        raise Diverged(
            f"{source.path}: at entry {rebuilt.index} the state is {rebuilt.state_hash}, and should be {expected} "
            f"according to the recorded state hash; up to entry {agreed} they agree. Compare the state hashes of the "
            "nodes (`qaexchange status`), and report this as a bug to the qaexchange maintainers",
            rebuilt.index,
            agreed,
        )
    return rebuilt.index
