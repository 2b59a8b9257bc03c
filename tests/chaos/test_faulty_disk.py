"""The FUSE disk behaves like a normal one until a fault, and then keeps only synced data."""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from chaos.disk import mount
from chaos.disk.mount import DiskError, MountedDisk
from chaos.disk.unsynced import PAGE
from consensus.log.flusher import Flusher
from storage.kernel_sync import open_kernel_sync
from storage.wal import Wal

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(bool(mount.why_not()), reason=f"cannot inject disk faults: {mount.why_not()}"),
]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[MountedDisk]:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "old").write_bytes(b"old")
    made = MountedDisk(tmp_path / "data", tmp_path / "behind")
    made.mount()
    try:
        yield made
    finally:
        made.close()
        assert not made.mountpoint.is_mount()
        assert any(made.mountpoint.iterdir())  # the files are back at the mountpoint


def test_missing_mount_capability_is_detected_up_front() -> None:
    ask = [sys.executable, "-c", "from chaos.disk import mount; print(mount.why_not())"]
    reported = subprocess.run(
        ["setpriv", "--bounding-set=-sys_admin", *ask], capture_output=True, text=True, check=True
    )
    assert reported.stdout.startswith("needs root (in a container, also CAP_SYS_ADMIN)")


def process_of(disk: MountedDisk) -> int:
    """Return the pid of the disk's FUSE server."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process is exiting
            if str(disk.mountpoint).encode() in (process / "cmdline").read_bytes().split(b"\0"):
                return int(process.name)
    raise AssertionError("nobody serves the disk")


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def test_mmap_lock_fallocate_and_rename_work(disk: MountedDisk) -> None:
    here = disk.mountpoint
    with (here / "new").open("w+b") as file:
        os.posix_fallocate(file.fileno(), 0, 3 * PAGE)
        os.pwrite(file.fileno(), b"written", PAGE)
        os.fdatasync(file.fileno())
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with (here / "new").open("rb") as other, pytest.raises(BlockingIOError):
            fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
            (here / "new").replace(here / "old")
            assert len(mapped) == 3 * PAGE
            assert mapped[PAGE : PAGE + 7] == b"written"
    (here / "there").mkdir()
    (here / "there" / "link").symlink_to("../old")
    assert (here / "there" / "link").read_bytes()[PAGE : PAGE + 7] == b"written"
    with (here / "old").open("ab") as file:
        file.write(b"more")
    assert (here / "old").stat().st_size == 3 * PAGE + 4
    assert sorted(path.name for path in here.iterdir()) == ["old", "there"]


def test_power_loss_discards_unsynced_data_and_names(disk: MountedDisk) -> None:
    here = disk.mountpoint
    with (here / "log").open("w+b") as log:
        log.write(b"durable")
        log.flush()
        os.fsync(log.fileno())
        sync(here)
        log.write(b", and this is not")
        log.flush()
        os.pwrite(log.fileno(), b"D", 0)
    (here / "nameless").write_bytes(b"synced, its name is not")
    sync(here / "nameless")
    (here / "old").unlink()
    evidence = disk.lose_power()
    assert (evidence.pages_lost, evidence.names_lost) == (1, 2)
    disk.mount()
    assert {path.name: path.read_bytes() for path in here.iterdir()} == {"log": b"durable", "old": b"old"}


def test_sync_interrupted_by_power_loss_has_no_effect(disk: MountedDisk) -> None:
    disk.change(sync_s=1.0)
    program = (
        "import os, sys; f = os.open(sys.argv[1], os.O_RDWR); os.pwrite(f, b'new', 0); print(flush=True); os.fsync(f)"
    )
    command = [sys.executable, "-c", program, str(disk.mountpoint / "old")]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as writer:
        assert writer.stdout is not None
        writer.stdout.readline()
        time.sleep(0.1)
        disk.change(power_fails=True)
        writer.kill()
    assert disk.lose_power().pages_lost == 1
    disk.mount()
    assert (disk.mountpoint / "old").read_bytes() == b"old"


def test_a_replaced_file_is_the_old_or_the_new_one(disk: MountedDisk) -> None:
    here = disk.mountpoint
    for content in (b"first", b"second"):
        (here / "tmp").write_bytes(content)
        sync(here / "tmp")
        (here / "tmp").replace(here / "old")
        if content == b"first":
            sync(here)
    disk.lose_power()
    disk.mount()
    assert (here / "old").read_bytes() == b"first"


def test_a_torn_write_leaves_some_sectors(disk: MountedDisk) -> None:
    here = disk.mountpoint
    (here / "log").write_bytes(b"0" * 8 * PAGE)
    sync(here / "log")
    sync(here)
    with (here / "log").open("r+b") as log:
        log.write(b"1" * 8 * PAGE)
    disk.lose_power(torn=3)
    disk.mount()
    left = (here / "log").read_bytes()
    sectors = {left[start : start + 512] for start in range(0, len(left), 512)}
    assert sectors == {b"0" * 512, b"1" * 512}


def test_failed_sync_raises_and_its_data_is_not_synced_later(disk: MountedDisk) -> None:
    here = disk.mountpoint
    with (here / "old").open("r+b") as file:
        disk.change(sync_fails=True)
        os.pwrite(file.fileno(), b"new", 0)
        with pytest.raises(OSError) as failure:
            os.fsync(file.fileno())
        assert failure.value.errno == errno.EIO
        assert disk.change(sync_fails=False).syncs_failed == 1
        os.fsync(file.fileno())
    disk.lose_power()
    disk.mount()
    assert (here / "old").read_bytes() == b"old"


def test_a_sync_through_aio_is_slow_durable_or_failed_like_any_other(disk):
    kernel = open_kernel_sync()
    with (disk.mountpoint / "old").open("r+b") as file:
        disk.change(sync_s=0.5)
        os.pwrite(file.fileno(), b"new", 0)
        assert kernel.submit(file.fileno())
        assert not kernel.wait(0)
        assert kernel.wait(None)
        disk.change(sync_s=0.0, sync_fails=True)
        os.pwrite(file.fileno(), b"bad", 0)
        assert kernel.submit(file.fileno())
        with pytest.raises(OSError) as failure:
            kernel.wait(None)
        assert failure.value.errno == errno.EIO
    disk.change(sync_fails=False)
    disk.lose_power()
    disk.mount()
    assert (disk.mountpoint / "old").read_bytes() == b"new"


async def test_a_sync_that_hangs_in_aio_blocks_no_task_and_makes_nothing_durable(disk, monkeypatch):
    wal = Wal(disk.mountpoint, lambda *_: None, lambda _: (), segment_bytes=65_536)
    try:
        position = wal.append(1, b"record")
        syncs = Flusher(wal.begin_sync, wal.finish_sync, lambda: None)
        reported = trio.Event()
        syncs.on_report = reported.set
        monkeypatch.setattr(os, "fdatasync", lambda _: pytest.fail("a thread has synced"))
        disk.change(sync_s=3.0)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(syncs.watch)
            syncs.kick(patient=True)
            await trio.sleep(0.1)
            assert wal.durable_position < position
            await reported.wait()
            nursery.cancel_scope.cancel()
        assert wal.durable_position == position
        assert await syncs.stop()
    finally:
        wal.abandon()


def test_full_disk_rejects_growth_but_allows_overwrites(disk: MountedDisk) -> None:
    here = disk.mountpoint
    disk.change(full=True)
    with (here / "old").open("r+b") as file:
        assert os.pwrite(file.fileno(), b"OLD", 0) == 3
        with pytest.raises(OSError) as failure:
            os.pwrite(file.fileno(), b"more", 3)
        assert failure.value.errno == errno.ENOSPC
    with pytest.raises(OSError, match="No space"):
        (here / "new").touch()
    assert disk.change(full=False).refused == 2
    (here / "new").touch()


def test_full_copy_on_write_disk_rejects_overwrites(disk: MountedDisk) -> None:
    disk.change(full=True, copy_on_write=True)
    with (disk.mountpoint / "old").open("r+b") as file, pytest.raises(OSError, match="No space"):
        os.pwrite(file.fileno(), b"OLD", 0)


def test_killed_server_leaves_no_mount(disk: MountedDisk) -> None:
    os.kill(process_of(disk), signal.SIGKILL)
    with pytest.raises(DiskError, match="its process is gone"):
        while True:
            disk.look()
    disk.close()
    assert str(disk.mountpoint) not in Path("/proc/mounts").read_text("utf-8")
    assert (disk.mountpoint / "old").read_bytes() == b"old"


def test_power_loss_does_not_wait_for_another_mount_namespace(disk: MountedDisk) -> None:
    (disk.mountpoint / "old").write_bytes(b"not synced")
    command = ["unshare", "--mount", "sh", "-c", "echo ready; read -r _"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"ready\n"
        assert disk.lose_power().pages_lost == 1
    disk.mount()
    assert (disk.mountpoint / "old").read_bytes() == b"old"


def test_a_silent_server_causes_an_error(disk: MountedDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mount, "ANSWER_TIMEOUT_S", 0.2)
    pid = process_of(disk)
    os.kill(pid, signal.SIGSTOP)
    os.waitid(os.P_PID, pid, os.WSTOPPED)
    with pytest.raises(DiskError, match=r"did not respond within 0\.2 s"):
        disk.lose_power()
