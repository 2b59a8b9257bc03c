"""Mounts a fault-injecting FUSE file system, and controls the process that serves it."""

from __future__ import annotations

import importlib.util
import os
import select
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from chaos.disk.behaviour import Behaviour, Evidence
from chaos.lab.privileges import NEEDS_ROOT, is_privileged

MOUNT_TIMEOUT_S: Final = 30.0
END_TIMEOUT_S: Final = 30.0
ANSWER_TIMEOUT_S: Final = 30.0


class DiskError(Exception):
    """The FUSE server failed or is not running."""


def why_not() -> str:
    """Return the reason why FUSE disks are unavailable here, or an empty string."""
    if not is_privileged():
        return NEEDS_ROOT
    if importlib.util.find_spec("mfusepy") is None:
        return "the package mfusepy is missing: pip install -c constraints.txt -e '.[chaos]'"
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        return "this process has no permission to open /dev/fuse"
    if shutil.which("fusermount3") is None:
        return "`fusermount3` is missing: apt-get install fuse3"
    return ""


class MountedDisk:
    """A directory served through a fault-injecting file system. Its methods block, so call them in a thread."""

    def __init__(self, mountpoint: Path, behind: Path) -> None:
        """Prepare a FUSE disk: move the files in `mountpoint` to the new directory `behind`, which stores them until
        `close`.
        """
        self.mountpoint = mountpoint
        self._behind = behind
        self._content = behind / "disk"
        self._process: subprocess.Popen[bytes] | None = None
        self._behaviour = Behaviour()
        behind.mkdir(parents=True)
        mountpoint.rename(self._content)
        mountpoint.mkdir()

    def mount(self) -> None:
        """Start the FUSE server process and wait until the file system is mounted. Raises DiskError."""
        attic = Path(tempfile.mkdtemp(prefix="attic-", dir=self._behind))
        command = [sys.executable, "-P", "-m", "chaos.disk.filesystem"]
        command += [str(path) for path in (self._content, self.mountpoint, attic)]
        with (self._behind / "filesystem.log").open("ab") as log:
            self._process = subprocess.Popen(  # noqa: S603 (our own interpreter and module)
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, process_group=0
            )
        deadline = time.monotonic() + MOUNT_TIMEOUT_S
        while not self.mountpoint.is_mount():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self._end()
                log_tail = (self._behind / "filesystem.log").read_text("utf-8", "replace")[-2_000:]
                raise DiskError(f"{self.mountpoint}: cannot be mounted as a FUSE disk: {log_tail}")
            time.sleep(0.01)

    def change(self, **behaviour: Any) -> Evidence:
        """Change the disk's fault settings, given as fields of `Behaviour`. Return the fault counters since the
        previous change.
        """
        self._behaviour = msgspec.structs.replace(self._behaviour, **behaviour)
        return self.look()

    def look(self) -> Evidence:
        """Return the disk's fault counters since its settings last changed."""
        process = self._running()
        assert process.stdin is not None
        with suppress(BrokenPipeError):  # reading the response reports the failure
            process.stdin.write(msgspec.json.encode(self._behaviour) + b"\n")
            process.stdin.flush()
        return self._answer(process)

    def lose_power(self, torn: int | None = None) -> Evidence:
        """Simulate a power loss: unmount the idle disk and discard its unsynced data. If the random seed `torn` is
        given, some unsynced sectors survive.

        Call `mount` to serve the surviving data.
        """
        self.change(power_fails=True, torn=torn)
        process = self._running()
        _unmount(self.mountpoint)
        evidence = self._answer(process)
        self._behaviour = Behaviour()
        self._end()
        return evidence

    def close(self) -> None:
        """Stop the FUSE server and unmount its file system, whatever state they are in. Then move the files back to the
        mountpoint.
        """
        self._end()
        if self._content.exists():
            self.mountpoint.rmdir()
            self._content.rename(self.mountpoint)

    def _end(self) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        assert process.stdin is not None
        assert process.stdout is not None
        with suppress(BrokenPipeError):
            process.stdin.close()  # makes the server unmount and exit
        try:
            process.wait(END_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            with suppress(subprocess.TimeoutExpired):  # it is stuck in the kernel, on the real disk
                process.wait(END_TIMEOUT_S)
        process.stdout.close()
        _unmount(self.mountpoint)  # a killed server leaves a mount that cannot be detected

    def _running(self) -> subprocess.Popen[bytes]:
        if self._process is None:
            raise DiskError(f"{self.mountpoint}: is not mounted; call mount() before using this FUSE disk")
        return self._process

    def _answer(self, process: subprocess.Popen[bytes]) -> Evidence:
        assert process.stdout is not None
        poll = select.poll()
        poll.register(process.stdout, select.POLLIN)
        if not poll.poll(1000 * ANSWER_TIMEOUT_S):
            process.kill()  # which also releases the processes that wait for the disk
            raise DiskError(
                f"{self.mountpoint}: the FUSE disk did not respond within {ANSWER_TIMEOUT_S:g} s; see "
                f"{self._behind / 'filesystem.log'}"
            )
        line = process.stdout.readline()
        if not line:
            raise DiskError(
                f"{self.mountpoint}: the FUSE disk does not respond because its process is gone; see "
                f"{self._behind / 'filesystem.log'}"
            )
        return msgspec.json.decode(line, type=Evidence)


def _unmount(mountpoint: Path) -> None:
    """Unmount a FUSE disk. `--force` ends its server even if a file is open, or another mount namespace has a copy."""
    try:
        for options in (["--force", "--lazy"], ["--lazy"]):  # a user namespace may not allow the first
            command = ["umount", *options, str(mountpoint)]
            if subprocess.run(command, check=False, capture_output=True, timeout=END_TIMEOUT_S).returncode == 0:  # noqa: S603
                return
    except subprocess.TimeoutExpired:
        raise DiskError(f"{mountpoint}: the FUSE disk could not be unmounted within {END_TIMEOUT_S:g} s") from None
