"""S21: the follower is killed, or loses power, at every disk operation of a snapshot install."""

from __future__ import annotations

import os
import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Literal
from unittest import mock

import pytest

from chaos.sim import disk
from chaos.sim.clock import virtual_time
from tests.consensus.install_helpers import InstallCluster

pytestmark = pytest.mark.integration


DISK_CALLS = ("pwrite", "fsync", "fdatasync", "ftruncate", "posix_fallocate")
NAME_CALLS = ("rename", "replace", "unlink")


class Killed(BaseException):
    """A simulated kill of the process."""


class Fuse:
    """Kills the process once, at operation number `left` (from 0) on any path under `root`."""

    def __init__(self, root: Path, left: int) -> None:
        self.root = root
        self.left = left
        self.at: str | None = None  # the operation at which it fired

    def burn(self, call: str, path: Path) -> None:
        if self.root not in path.parents or self.at is not None:
            return
        if self.left == 0:
            self.at = f"{call} {path.name}"
            raise Killed(self.at)
        self.left -= 1


@contextmanager
def lit(fuse: Fuse) -> Iterator[None]:
    """Count every operation that modifies the disk within the block."""
    simulated = disk.installed()

    def on_fd(call: str) -> Any:
        real = getattr(simulated, call)

        def counted(fd: int, *rest: Any) -> Any:
            fuse.burn(call, simulated._open[fd].path)
            return real(fd, *rest)

        return counted

    def on_name(call: str) -> Any:
        real = getattr(Path, call)

        def counted(path: Path, *rest: Any, **options: Any) -> Any:
            fuse.burn(call, path)
            return real(path, *rest, **options)

        return counted

    real_open = simulated.open

    def counted_open(path: Path, flags: int, mode: int = 0o777) -> int:
        if flags & os.O_CREAT:
            fuse.burn("create", Path(path))
        return real_open(path, flags, mode)

    with (
        mock.patch.multiple(simulated, create=True, open=counted_open, **{call: on_fd(call) for call in DISK_CALLS}),
        mock.patch.multiple(Path, **{call: on_name(call) for call in NAME_CALLS}),
    ):
        yield


def survives(root: Path, operation: int, end: Literal["killed", "power loss", "torn"]) -> str | None:
    """Run one install with a crash before `operation`. Return where it crashed, or None if it finished first."""
    with virtual_time():
        stage = InstallCluster(root, seed=operation)
        behind = stage.leave_behind()
        node = stage.nodes[behind]
        acknowledged = node.core.raft.raftCommitIndex
        fuse = Fuse(node.config.data_dir, operation)
        stage.heal()
        with lit(fuse):
            try:
                stage.run_until(lambda: stage.installed == [behind] and stage.agreed())
                stage.trade(1)  # the first entry after the install can meet a crash too
                stage.run_until(stage.agreed)
            except Killed:
                if end != "killed":
                    rng = random.Random(operation) if end == "torn" else None
                    disk.installed().power_loss(node.config.data_dir, rng)
                if behind not in stage.ended:
                    stage.nodes[behind].journal.abandon()  # the kernel closes what a dead process had open
                stage.start(behind)
        started = stage.nodes[behind]
        assert started.core.raft.raftCommitIndex >= acknowledged
        stage.run_until(stage.agreed)
        assert not [command for command in stage.nodes[behind].machine.commands if b"stale" in command]
        assert stage.nodes[behind].machine.commands == stage.leader().machine.commands
        stage.trade(3)
        stage.run_until(stage.agreed)
        leftover = [path.name for path in (node.config.data_dir / "snapshots").glob("*.incoming")]
        assert leftover == [], "what was never finished does not stay"
        stage.close()
        return fuse.at


@pytest.mark.parametrize("end", ["killed", "power loss", "torn"])
def test_a_follower_restarts_cleanly_after_a_crash_at_any_step_of_an_install(tmp_path: Path, end: Any) -> None:
    places = []
    while (place := survives(tmp_path / str(len(places)), len(places), end)) is not None:
        places.append(place)
    # The crashes covered every step from the first byte to the reset of the log.
    assert any(place.endswith(".incoming") and place.startswith("create") for place in places)
    assert any(place.startswith("replace") and ".incoming" in place for place in places)
    assert any(place.startswith("fdatasync") and place.endswith(".wal") for place in places)
    assert len(places) > 20
