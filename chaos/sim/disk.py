"""The virtual disk: real files in a scratch directory, plus a record of which bytes would survive a power loss.

`Disk` replaces the `os` module in `storage.files` and `storage.snapshot_store`, which do all writing. Reading, locking
and listing stay real.

* A process crash keeps everything that was written.
* A power loss keeps synced data and any sectors or prefix of the rest. Unsynced directory changes may or may not
  survive.
* Power can fail between any two writes or syncs, including during start-up (`Disk.schedule_power_loss`).
* A failed sync marks pages clean, so later syncs succeed without writing them ("fsyncgate"). The next power loss
  discards them.
"""

from __future__ import annotations

import errno
import os
import random
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

from storage import files, snapshot_store


class PowerLost(BaseException):
    """A simulated power loss. It is not an `Exception`, so product code cannot catch it."""


SECTOR_BYTES = 512
_SHADOW = ".shadow"  # subdirectory of hard links to the files present at the last directory sync


@dataclass(slots=True)
class _Inode:
    """The written size and the synced size of one append-only file."""

    written: int = 0
    synced: int = 0  # bytes below this offset are durable
    holes: list[tuple[int, int]] = field(default_factory=list)  # ranges that a failed sync left only in the page cache


@dataclass(slots=True)
class _Open:
    path: Path
    number: int  # inode number; 0 for a directory


@dataclass(slots=True)
class Marks:
    """The size of each file at the moment a simulated fsync began. Data written later is not made durable by that
    fsync.
    """

    written: dict[int, int] = field(default_factory=dict)


class Disk:
    """A virtual disk that tracks which writes are durable, and replaces the `os` module in `storage.files`. All
    simulated nodes share one instance, each with its own root directory.
    """

    def __init__(self) -> None:
        self._inodes: dict[int, _Inode] = {}
        self._open: dict[int, _Open] = {}
        self._names: dict[Path, dict[str, int]] = {}  # directory → name → inode, as of its last sync
        self._marks: Marks | None = None
        self.failing: set[Path] = set()  # roots whose syncs fail
        self.injected: Counter[str] = Counter()  # counts of the faults that took effect
        self._power_loss_countdowns: dict[Path, int] = {}  # root → operations until it loses power

    def __getattr__(self, name: str) -> Any:
        return getattr(os, name)

    # The `os` functions that `storage.files` calls.

    def open(self, path: Path, flags: int, mode: int = 0o777) -> int:
        if flags & os.O_CREAT:
            self._count_down_to_power_loss(Path(path))
        fd = os.open(path, flags, mode)
        number = 0 if flags & os.O_DIRECTORY else os.fstat(fd).st_ino
        self._open[fd] = _Open(Path(path), number)
        if number:
            if os.fstat(fd).st_size == 0:
                self._inodes[number] = _Inode()  # a new file, or a reused inode number
            else:
                self._inodes.setdefault(number, _Inode(os.fstat(fd).st_size, os.fstat(fd).st_size))
        return fd

    def close(self, fd: int) -> None:
        self._open.pop(fd, None)
        os.close(fd)

    def fdatasync(self, fd: int) -> None:
        self._sync(fd)

    def fsync(self, fd: int) -> None:
        self._sync(fd)

    def ftruncate(self, fd: int, size: int) -> None:
        self._count_down_to_power_loss(self._open[fd].path)
        os.ftruncate(fd, size)
        inode = self._inodes[self._open[fd].number]
        inode.written, inode.synced = min(inode.written, size), min(inode.synced, size)

    def write(self, fd: int, data: bytes | memoryview) -> int:
        return self.pwrite(fd, data, os.lseek(fd, 0, os.SEEK_CUR), moves=True)

    def pwrite(self, fd: int, data: bytes | memoryview, offset: int, *, moves: bool = False) -> int:
        """Write data to a file and mark it as unsynced. Bytes that are already durable stay so if they are rewritten
        unchanged.
        """
        handle = self._open[fd]
        self._count_down_to_power_loss(handle.path)
        inode = self._inodes[handle.number]
        if offset < inode.synced:
            end = min(inode.synced, offset + len(data))
            same = handle.path.read_bytes()[offset:end] == bytes(data[: end - offset])
            on_disk = min((start for start, _ in inode.holes), default=end)
            inode.synced = max(offset, min(end, on_disk)) if same else offset
        count = os.write(fd, data) if moves else os.pwrite(fd, data, offset)
        inode.written = offset + count  # writes always append, though recovery may move the end back
        inode.holes = [hole for hole in inode.holes if hole[0] < offset]
        if self._marks is not None:  # written by the sync job itself, so its sync covers this
            self._marks.written[self._open[fd].number] = inode.written
        return count

    def _sync(self, fd: int) -> None:
        handle = self._open[fd]
        self._count_down_to_power_loss(handle.path)
        if not handle.number:
            self._sync_names(handle.path)
            return
        inode = self._inodes[handle.number]
        if any(root in handle.path.parents for root in self.failing):
            self.injected["sync failed"] += 1
            inode.holes.append((inode.synced, inode.written))
            inode.synced = inode.written
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        written = inode.written
        if self._marks is not None:
            written = min(written, self._marks.written.get(handle.number, written))
        inode.synced = max(inode.synced, written)

    def _sync_names(self, directory: Path) -> None:
        shadow = directory / _SHADOW
        shadow.mkdir(exist_ok=True)
        names = _listing(directory)
        self._names[directory] = names
        for number in set(names.values()):
            link = shadow / str(number)
            if not link.exists():
                os.link(next(directory / name for name, other in names.items() if other == number), link)
        for link in shadow.iterdir():
            if int(link.name) not in names.values():
                link.unlink()

    def _count_down_to_power_loss(self, path: Path) -> None:
        for root in self._power_loss_countdowns:
            if root == path or root in path.parents:
                self._power_loss_countdowns[root] -= 1
                if self._power_loss_countdowns[root] < 0:
                    del self._power_loss_countdowns[root]
                    self.injected["power lost between two disk operations"] += 1
                    raise PowerLost(f"{root.name} loses power (simulated) just before a disk operation on {path.name}")
                return

    def path_of(self, fd: int) -> Path:
        """Return the path that `fd` was opened with."""
        return self._open[fd].path

    # Faults.

    def schedule_power_loss(self, root: Path, operations: int) -> None:
        """Schedule a simulated power loss: raise PowerLost after `operations` more writes and syncs in the directory
        `root`.
        """
        self._power_loss_countdowns[root] = operations

    def forget(self, root: Path) -> None:
        """Discard what the virtual disk has recorded about the files in the directory `root`, as if the node's disk
        were replaced.
        """
        self.cancel_power_loss(root)
        self._names = {path: names for path, names in self._names.items() if root not in path.parents}

    def cancel_power_loss(self, root: Path) -> None:
        self._power_loss_countdowns.pop(root, None)

    def marks(self, root: Path) -> Marks:
        """Return how many bytes have been written so far to each file under `root`."""
        below = f"{root}/"  # runs on every sync; a prefix test is ten times faster than Path.parents
        return Marks(
            {
                handle.number: self._inodes[handle.number].written
                for handle in self._open.values()
                if handle.number and str(handle.path).startswith(below)
            }
        )

    @contextmanager
    def as_of(self, marks: Marks) -> Iterator[None]:
        """Make syncs inside the block persist only the data written up to `marks`, the file positions recorded when the
        sync began.
        """
        self._marks = marks
        try:
            yield
        finally:
            self._marks = None

    def power_loss(self, root: Path, rng: random.Random | None = None) -> str:
        """Discard unsynced data under `root`, whose files must be closed, and describe the loss for the trace.

        `rng` chooses which unsynced data survives; with None, none does.
        """
        lost = []
        for directory in _directories(root):
            self._lose_names(directory, rng)
            for name, number in _listing(directory).items():
                inode, path = self._inodes.get(number), directory / name
                if inode is None:
                    continue
                for start, end in inode.holes:
                    self.injected["bytes of a failed sync lost"] += 1
                    _zero(path, start, end)
                    lost.append(f"{name}: {end - start} bytes whose sync had failed")
                if inode.synced < inode.written:
                    self.injected["unsynced tail lost or torn"] += 1
                    kept = _lose_bytes(path, inode.synced, inode.written, rng)
                    lost.append(f"{name}: of {inode.written - inode.synced} unsynced bytes {kept}")
                written = min(inode.written, path.stat().st_size)
                self._inodes[number] = _Inode(written, written)
        return "; ".join(lost) or "everything was synced"

    def _lose_names(self, directory: Path, rng: random.Random | None) -> None:
        durable = self._names.get(directory)
        if durable is None:
            return
        present = _listing(directory)
        for name in sorted(durable.keys() | present.keys()):
            before, after = durable.get(name), present.get(name)
            if before == after or (rng is not None and rng.random() < 0.5):
                continue
            self.injected["unsynced name lost or back"] += 1
            if after is not None:
                (directory / name).unlink()
            if before is not None:
                os.link(directory / _SHADOW / str(before), directory / name)

    def flip_bit(self, directory: Path, rng: random.Random) -> str | None:
        """Flip one bit in the synced data of a file in `directory`, and return a description of the damage. Return None
        if no data has been synced.
        """
        choice = [
            (directory / name, self._inodes[number].synced)
            for name, number in (_listing(directory) if directory.is_dir() else {}).items()
            if number in self._inodes and self._inodes[number].synced > 0
        ]
        return self.flip_bit_of(*rng.choice(choice), rng) if choice else None

    def flip_bit_of(self, path: Path, size: int, rng: random.Random) -> str:
        """Flip one bit in the first `size` bytes of a file."""
        offset, bit = rng.randrange(size), rng.randrange(8)
        with path.open("r+b") as file:
            file.seek(offset)
            byte = file.read(1)[0] ^ (1 << bit)
            file.seek(offset)
            file.write(bytes([byte]))
        self.injected["bit flipped"] += 1
        return f"bit {bit} of byte {offset} of {path.name}"


def _directories(root: Path) -> list[Path]:
    if not root.is_dir():
        return []
    return sorted(Path(path) for path, _, _ in os.walk(root) if Path(path).name != _SHADOW)


def _listing(directory: Path) -> dict[str, int]:
    """Return a directory's files and their inodes, sorted by name."""
    with os.scandir(directory) as entries:
        return dict(sorted((entry.name, entry.inode()) for entry in entries if entry.is_file(follow_symlinks=False)))


def _lose_bytes(path: Path, synced: int, written: int, rng: random.Random | None) -> str:
    """Simulate a power loss for one file by dropping some or all of its unsynced bytes."""
    dice = 0.0 if rng is None else rng.random()
    if rng is None or dice < 0.6:
        kept = synced if rng is None or dice < 0.3 else rng.randint(synced, written)
        if dice * 10 % 1 < 0.5:
            os.truncate(path, kept)  # the new length was not durable either
        else:
            _zero(path, kept, written)
        return f"{kept - synced} survived"
    # A torn write: some sectors hold the new data and the rest read as zeros.
    zeroed, start = 0, synced
    while start < written:
        end = min(written, (start // SECTOR_BYTES + 1) * SECTOR_BYTES)
        if rng.random() < 0.5:
            _zero(path, start, end)
            zeroed += end - start
        start = end
    return f"{zeroed} became zeros"


def _zero(path: Path, start: int, end: int) -> None:
    with path.open("r+b") as file:
        file.seek(start)
        file.write(bytes(max(0, end - start)))


@contextmanager
def recording() -> Iterator[Disk]:
    """Make the `storage` package write through a virtual disk until the `with` block ends."""
    disk = Disk()
    with mock.patch.object(files, "os", disk), mock.patch.object(snapshot_store, "os", disk):
        yield disk


def installed() -> Disk:
    """Return the virtual disk that the surrounding `recording` or `virtual_time` block has installed."""
    disk = vars(files)["os"]
    if not isinstance(disk, Disk):
        raise RuntimeError("a simulated node needs a virtual disk: use it inside chaos.sim.clock.virtual_time")  # noqa: TRY004
    return disk
