"""Streams a backup of everything that the node had applied when the backup started.

The node keeps running. Open descriptors pin the snapshot files and `Replica.hold_log` pins the log, so that neither
pruning nor a new snapshot removes anything. Both are released when the stream ends, is abandoned or exceeds
`SECONDS_MAX`. Only one chunk is in memory at a time. Reading and hashing run in a worker thread, in chunks small enough
not to stall the event loop.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import ExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

import msgspec
import trio

from consensus.log.log_records import LogEntryRecord
from consensus.log.pinned_log import PinnedLog
from consensus.log.recovery import SNAPSHOTS_DIRECTORY
from consensus.replica import Replica
from node.backup.archive import CHUNK_BYTES, FORMAT, FORMAT_FILE, SNAPSHOTS, FormatFile, Manifest, Packer, SnapshotEntry
from storage import snapshot_store, system
from storage.errors import StorageError, WriteFailed
from storage.snapshot_store import DamagedSnapshot, Reader, Snapshot

PIECE_BYTES: Final = 128 * 1024  # approximate size of one chunk of log entries
SECONDS_MAX: Final = 3_600.0  # time limit of a backup, because it pins the log on disk
LOG_STREAMS_MAX: Final = 4  # at once; further ones wait
_TRIES: Final = 3  # attempts to open the snapshots before newer ones replace them


class BackupFailed(Exception):
    """The backup was aborted before its final checksum was written, so the file is incomplete."""


class Part(Protocol):
    """A set of files that a backup includes besides the snapshots and the log, such as the history.

    The files do not change while the set is open.
    """

    name: str

    def open(self, stack: ExitStack) -> Sequence[tuple[str, Path]]:
        """Return the relative name and path of each file to add to the backup. Register any cleanup on `stack`, which
        is closed when the backup ends. Blocks.
        """
        ...


@dataclass(frozen=True, slots=True)
class Identity:
    """The cluster, node and release that a backup comes from."""

    cluster: str
    node: str
    version: str  # the qaexchange release


class Backups:
    """Streams backups of one node, one at a time."""

    def __init__(
        self,
        replica: Replica,
        identity: Identity,
        data_dir: Path,
        now_ns: Callable[[], int],
        parts: Sequence[Part] = (),
        on_end: Callable[[int, str], None] = lambda index, state_hash: None,
        ships_log: Callable[[], bool] = lambda: False,
    ) -> None:
        """Set up the backups. `on_end` receives the last entry of each, and the state hash after it."""
        self._on_end = on_end
        self._ships_log = ships_log
        self._replica = replica
        self._identity = identity
        self._snapshots = data_dir / SNAPSHOTS_DIRECTORY
        self._now_ns = now_ns
        self._parts = parts
        self._turn = trio.Lock()
        self._log_streams = trio.Semaphore(LOG_STREAMS_MAX)
        self.newest_ns: int | None = None  # start time of the newest completely streamed backup

    @property
    def busy(self) -> bool:
        """True while a backup is being streamed."""
        return self._turn.locked()

    @asynccontextmanager
    async def open(self, *, record: bool = True) -> AsyncIterator[AsyncIterator[bytes]]:
        """Wait for any running backup to finish, then yield an iterator over the bytes of a new backup.

        The node keeps the snapshots and log entries that the backup needs until the block ends. With `record`,
        `newest_ns` is updated after the last chunk; the scheduler instead records its own time once it has verified the
        upload. Iterating raises BackupFailed, StorageError or ConsensusError.
        """
        async with self._turn:
            with ExitStack() as stack:
                async with aclosing(self._stream(stack, record)) as chunks:
                    yield chunks

    @asynccontextmanager
    async def open_log(self, first: int) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yield an iterator over an archive of the applied entries from index `first` on. It counts as no backup.

        If the log no longer has that entry, or `first` is 0, the archive has the snapshots and the entries after them.
        """
        async with self._log_streams:
            with ExitStack() as stack:
                async with aclosing(self._stream_log(stack, first)) as chunks:
                    yield chunks

    async def _stream_log(self, stack: ExitStack, first: int) -> AsyncGenerator[bytes]:
        deadline = trio.current_time() + SECONDS_MAX
        packer = Packer()
        held = stack.enter_context(self._replica.hold_log())
        opened = []
        if first <= held.base.index:
            opened = await trio.to_thread.run_sync(self._open_snapshots, stack, held)
            first = _first_entry(opened)
        async with aclosing(self._pack_log(packer, held, opened, first, deadline)) as chunks:
            async for chunk in chunks:
                yield chunk
        manifest = self._manifest(packer, held, [snapshot for snapshot, _ in opened], first)
        yield packer.finish(msgspec.structs.replace(manifest, parts=[]))

    async def _stream(self, stack: ExitStack, record: bool) -> AsyncGenerator[bytes]:
        deadline, began_ns = trio.current_time() + SECONDS_MAX, self._now_ns()
        packer = Packer()
        # Open the parts first, so that none is ahead of the log and the log holds whatever they lack.
        stack.enter_context(self._replica.hold_log())
        parts = [(part.name, await trio.to_thread.run_sync(part.open, stack)) for part in self._parts]
        held = stack.enter_context(self._replica.hold_log())
        opened = await trio.to_thread.run_sync(self._open_snapshots, stack, held)
        first = _first_entry(opened)
        async with aclosing(self._pack_log(packer, held, opened, first, deadline)) as chunks:
            async for chunk in chunks:
                yield chunk
        for part_name, files in parts:
            for name, path in files:
                size = (await trio.Path(path).stat()).st_size
                yield packer.begin(f"{part_name}/{name}", size)
                for offset in range(0, size, CHUNK_BYTES):
                    _check_time(deadline)
                    yield await trio.to_thread.run_sync(_piece_of_file, packer, path, offset, size)
        self._on_end(held.end.index, held.end.digest.hex())
        yield packer.finish(self._manifest(packer, held, [snapshot for snapshot, _ in opened], first))
        if record:
            self.newest_ns = began_ns  # reached only after the consumer has taken the last chunk

    async def _pack_log(
        self, packer: Packer, held: PinnedLog, opened: list[tuple[Snapshot, Reader]], first: int, deadline: float
    ) -> AsyncGenerator[bytes]:
        """Yield the beginning of an archive: its format, the snapshots, and the entries from index `first` on."""
        head = FormatFile(FORMAT, self._identity.version)
        yield packer.file(FORMAT_FILE, msgspec.json.encode(head))
        for snapshot, reader in opened:
            yield packer.begin(f"{SNAPSHOTS}{snapshot.path.name}", snapshot.size)
            for offset in range(0, snapshot.size, CHUNK_BYTES):
                _check_time(deadline)
                yield await trio.to_thread.run_sync(_piece, packer, reader, snapshot, offset)
        due = first
        while entries := held.entries(due, PIECE_BYTES):
            _check_time(deadline)
            due = entries[-1][1] + 1
            piece = [LogEntryRecord(index, term, command) for command, index, term in entries]
            yield await trio.to_thread.run_sync(packer.entries, piece)

    def _manifest(self, packer: Packer, held: PinnedLog, snapshots: list[Snapshot], first: int) -> Manifest:
        end = held.end
        return Manifest(
            format=FORMAT,
            qaexchange=self._identity.version,
            cluster=self._identity.cluster,
            node=self._identity.node,
            created_ns=self._now_ns(),
            snapshots=[
                SnapshotEntry(f"{SNAPSHOTS}{one.path.name}", one.header.index, one.header.term, one.header.digest)
                for one in snapshots
            ],
            log_first=first,
            log_last=end.index,
            index=end.index,
            term=end.term,
            time_ns=end.time_ns,
            state_hash=end.digest.hex(),
            parts=[part.name for part in self._parts],
            members=packer.members,
            ships_log=self._ships_log() or msgspec.UNSET,
        )

    def _open_snapshots(self, stack: ExitStack, held: PinnedLog) -> list[tuple[Snapshot, Reader]]:
        """Verify and open the snapshots from which this backup's log entries can be replayed, newest first."""
        problem = "there are no snapshots"
        for _ in range(_TRIES):
            found: list[tuple[Snapshot, Reader]] = []
            for path in sorted(self._snapshots.glob("*.snapshot"), reverse=True):
                try:
                    snapshot = snapshot_store.verify(path)
                    reader = Reader(snapshot)
                except (WriteFailed, DamagedSnapshot) as error:  # replaced by a newer one, or damaged
                    problem = str(error)
                    continue
                stack.callback(reader.close)
                if held.base.index <= snapshot.header.index <= held.end.index:
                    found.append((snapshot, reader))
            if found or held.base.index == 0:
                return found
        raise BackupFailed(
            f"cannot make a backup: the log begins after entry {held.base.index}, and no valid snapshot covers that "
            f"entry: {problem}"
        )


def _first_entry(opened: list[tuple[Snapshot, Reader]]) -> int:
    """Return the index that follows the oldest snapshot."""
    return (opened[-1][0].header.index if opened else 0) + 1


def _piece(packer: Packer, reader: Reader, snapshot: Snapshot, offset: int) -> bytes:
    count = min(CHUNK_BYTES, snapshot.size - offset)
    return packer.feed(_whole(reader.read(offset, count), count, snapshot.path))


def _piece_of_file(packer: Packer, path: Path, offset: int, size: int) -> bytes:
    count = min(CHUNK_BYTES, size - offset)
    with system.open_shared(path) as file:
        file.seek(offset)
        return packer.feed(_whole(file.read(count), count, path))


def _whole(data: bytes, count: int, path: Path) -> bytes:
    if len(data) != count:
        raise StorageError(f"{path}: became shorter while it was read")
    return data


def _check_time(deadline: float) -> None:
    if trio.current_time() > deadline:
        raise BackupFailed(f"the backup took longer than {SECONDS_MAX:g} s and was aborted")
