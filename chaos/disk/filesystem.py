"""The FUSE server for one disk: `python -m chaos.disk.filesystem DIRECTORY MOUNTPOINT ATTIC`.

It reads `Behaviour` lines from standard input and answers each with `Evidence`. At end of input, including when its
parent dies, it unmounts and exits.
"""

from __future__ import annotations

import errno
import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import mfusepy
import msgspec

from chaos.disk.behaviour import Behaviour, Evidence
from chaos.disk.unsynced import Unsynced

ALLOCATE: Final = 0  # the only supported fallocate mode


class Disk(mfusepy.Operations):  # type: ignore[misc]
    """A FUSE file system that passes operations through to one real directory and injects disk faults."""

    use_ns = True

    def __init__(self, directory: Path, attic: Path) -> None:
        self._directory = directory
        self._unsynced = Unsynced(attic)
        self._lock = threading.Lock()  # libfuse calls from several threads
        self.behaviour = Behaviour()
        self.evidence = Evidence()

    def behave(self, behaviour: Behaviour) -> Evidence:
        """Set which faults the disk injects, and return its fault counters. The counters are reset if the settings
        change.
        """
        with self._lock:
            seen = self.evidence
            seen.pages_unsynced = self._unsynced.pages
            if behaviour != self.behaviour:
                self.behaviour, self.evidence = behaviour, Evidence()
            return seen

    def end(self) -> None:
        """After the file system is unmounted, discard its unsynced data if a power loss was requested."""
        if self.behaviour.power_fails:
            torn = None if self.behaviour.torn is None else random.Random(self.behaviour.torn)  # noqa: S311 (a seed)
            lost = self._unsynced.lose(torn)
            self.evidence.pages_lost, self.evidence.names_lost = lost.pages, lost.names

    def _at(self, path: str) -> Path:
        return self._directory / path[1:]

    def _need_room(self, more: bool = True) -> None:
        if more and self.behaviour.full:
            self.evidence.refused += 1
            raise mfusepy.FuseOSError(errno.ENOSPC)

    # Files.

    def create(self, path: str, mode: int, fi: Any = None) -> int:
        with self._lock:
            self._need_room()
            descriptor = os.open(self._at(path), os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
            self._unsynced.made(self._at(path))
            return descriptor

    def open(self, path: str, flags: int) -> int:
        writes = flags & os.O_ACCMODE != os.O_RDONLY
        descriptor = os.open(self._at(path), (os.O_RDWR if writes else os.O_RDONLY) | os.O_CLOEXEC)
        if flags & os.O_TRUNC:
            self.truncate(path, 0, descriptor)
        return descriptor

    def read(self, path: str, size: int, offset: int, fh: int) -> bytes:
        return os.pread(fh, size, offset)

    def write(self, path: str, data: bytes, offset: int, fh: int) -> int:
        with self._lock:
            self._need_room(self.behaviour.copy_on_write or offset + len(data) > os.fstat(fh).st_size)
            self._unsynced.changing(fh, offset, offset + len(data))
            return os.pwrite(fh, data, offset)

    def truncate(self, path: str, length: int, fh: int | None = None) -> int:
        if fh is None:
            descriptor = os.open(self._at(path), os.O_RDWR | os.O_CLOEXEC)
            try:
                return self.truncate(path, length, descriptor)
            finally:
                os.close(descriptor)
        with self._lock:
            self._unsynced.resizing(fh, length)
            os.ftruncate(fh, length)
            return 0

    def fallocate(self, path: str, mode: int, offset: int, size: int, fh: int) -> int:
        if mode != ALLOCATE:
            raise mfusepy.FuseOSError(errno.EOPNOTSUPP)
        with self._lock:
            end = os.fstat(fh).st_size
            self._need_room(offset + size > end)
            if offset + size > end:
                self._unsynced.resizing(fh, end)  # records the old size
                os.posix_fallocate(fh, offset, size)
            return 0

    def fsync(self, path: str, datasync: int, fh: int) -> int:
        behaviour = self.behaviour
        if behaviour.sync_s:
            time.sleep(behaviour.sync_s)
        with self._lock:
            if self.behaviour.power_fails:  # power failed during this sync
                raise mfusepy.FuseOSError(errno.EIO)
            self.evidence.syncs += 1
            self.evidence.syncs_slow += behaviour.sync_s > 0
            if behaviour.sync_fails:
                self.evidence.syncs_failed += 1
                self._unsynced.sync_failed(fh)
                raise mfusepy.FuseOSError(errno.EIO)
            self._unsynced.synced(fh)
            return 0

    def flush(self, path: str, fh: int) -> int:
        return 0

    def release(self, path: str, fh: int) -> int:
        os.close(fh)
        return 0

    # Names.

    def mkdir(self, path: str, mode: int) -> int:
        with self._lock:
            self._need_room()
            self._at(path).mkdir(mode)
            self._unsynced.made(self._at(path))
            return 0

    def symlink(self, target: str, source: str) -> int:
        with self._lock:
            self._need_room()
            self._at(target).symlink_to(source)
            self._unsynced.made(self._at(target))
            return 0

    def link(self, target: str, source: str) -> int:
        with self._lock:
            self._need_room()
            os.link(self._at(source), self._at(target))
            self._unsynced.made(self._at(target))
            return 0

    def unlink(self, path: str) -> int:
        with self._lock:
            self._unsynced.removing(self._at(path))
            self._at(path).unlink()
            return 0

    def rmdir(self, path: str) -> int:
        with self._lock:
            here = self._at(path)
            here.rmdir()
            self._unsynced.removed_directory(here)
            return 0

    def rename(self, old: str, new: str) -> int:
        with self._lock:
            self._unsynced.renaming(self._at(old), self._at(new))
            self._at(old).replace(self._at(new))
            return 0

    def fsyncdir(self, path: str, datasync: int, fh: int) -> int:
        with self._lock:
            self._unsynced.directory_synced(self._at(path))
            return 0

    # Metadata.

    def getattr(self, path: str, fh: int | None = None) -> dict[str, Any]:
        status = os.lstat(self._at(path)) if fh is None else os.fstat(fh)
        found = {name: getattr(status, name) for name in _ATTRIBUTES}
        return found | {name: getattr(status, f"{name}_ns") for name in ("st_atime", "st_mtime", "st_ctime")}

    def readdir(self, path: str, fh: int) -> Iterator[tuple[str, dict[str, int], int]]:
        for name in (".", "..", *sorted(os.listdir(self._at(path)))):  # noqa: PTH208 (names are wanted)
            status = (self._at(path) / name).lstat()
            yield name, {"st_ino": status.st_ino, "st_mode": status.st_mode}, 0  # entries without an inode are ignored

    def readlink(self, path: str) -> str:
        return os.readlink(self._at(path))  # noqa: PTH115 (as it is written)

    def statfs(self, path: str) -> dict[str, int]:
        status = os.statvfs(self._at(path))
        return {name: getattr(status, name) for name in _ROOM}

    def chmod(self, path: str, mode: int) -> int:
        self._at(path).chmod(mode)
        return 0

    def chown(self, path: str, uid: int, gid: int) -> int:
        os.chown(self._at(path), uid, gid, follow_symlinks=False)
        return 0

    def utimens(self, path: str, times: tuple[int, int] | None = None) -> int:
        now = time.time_ns()
        os.utime(self._at(path), ns=times or (now, now), follow_symlinks=False)
        return 0


_ATTRIBUTES: Final = ("st_ino", "st_mode", "st_nlink", "st_uid", "st_gid", "st_size", "st_blocks")
_ROOM: Final = ("f_bsize", "f_frsize", "f_blocks", "f_bfree", "f_bavail", "f_files", "f_ffree", "f_favail", "f_namemax")


def _listen(disk: Disk, mountpoint: str) -> None:
    for line in sys.stdin:
        _say(disk.behave(msgspec.json.decode(line, type=Behaviour)))
    subprocess.run(["umount", "--lazy", mountpoint], check=False, stderr=subprocess.DEVNULL)  # noqa: S603, S607


def _say(evidence: Evidence) -> None:
    sys.stdout.write(msgspec.json.encode(evidence).decode() + "\n")
    sys.stdout.flush()


def main(directory: str, mountpoint: str, attic: str) -> None:
    disk = Disk(Path(directory), Path(attic))
    threading.Thread(target=_listen, args=(disk, mountpoint), daemon=True).start()
    mfusepy.FUSE(disk, mountpoint, foreground=True, fsname="qaexchange-chaos", hard_remove=True, use_ino=True)
    disk.end()
    _say(disk.evidence)
    sys.stdout.flush()
    os._exit(0)  # the input thread is still blocked on stdin


if __name__ == "__main__":
    main(*sys.argv[1:])
