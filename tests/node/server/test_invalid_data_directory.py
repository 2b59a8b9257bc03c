"""A node started on an unusable data directory prints the reason, exits with status 70 and changes nothing."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from unittest import mock

import pytest
import trio

from node.ops.local.cluster import LocalCluster
from node.server.process import EXIT_FATAL
from storage import archive, record, snapshot_store
from storage.engine import manifest, sstable
from storage.engine.lsm import Lsm
from storage.snapshot_store import Header, SnapshotStore

pytestmark = pytest.mark.integration


def log_of(data: Path, name: str) -> Path:
    return data / name / "raft" / "00000000.wal"


@pytest.fixture(scope="module")
def lived(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory of a cluster whose node n1 has been started and stopped once."""
    directory = tmp_path_factory.mktemp("lived")
    cluster = LocalCluster.temporary(directory, instruments=[])
    path = log_of(cluster.config.data_dir, "n1")

    async def live() -> None:
        cluster.start("n1")
        with trio.fail_after(100):
            while not (path.exists() and record.written_bytes(path.read_bytes())):  # noqa: ASYNC110
                await trio.sleep(0.05)
        await cluster.stop()

    trio.run(live)
    return directory


def move_to_n2(data: Path) -> None:
    shutil.move(data / "n1" / "raft", data / "n2" / "raft")


def flip_a_bit(data: Path) -> None:
    path = log_of(data, "n1")
    whole = bytearray(path.read_bytes())
    whole[record.HEADER.size + 4] ^= 0x20
    path.write_bytes(whole)


def write_as_a_newer_version(data: Path) -> None:
    path = log_of(data, "n1")
    whole = path.read_bytes()
    (first, *_), _ = record.scan(whole, 0)
    newer = record.frame(0, first.kind, first.payload.replace(b"QAXWAL\0\x02", b"QAXWAL\0\x03"))
    path.write_bytes(newer + whole[len(newer) :])


def a_later_snapshot(data: Path) -> None:
    with mock.patch.object(snapshot_store, "FORMAT", 2):
        draft = SnapshotStore(data / "n1" / "snapshots").begin(Header("local", 900, 3, 5, "", ""))
        draft.finish()


def a_later_history(data: Path) -> None:
    with mock.patch.object(manifest, "FORMAT", 3):
        Lsm.open(data / "n1" / "history").close()


def a_later_table(data: Path) -> None:
    with mock.patch.object(sstable, "VERSION", 2):
        history = Lsm.open(data / "n1" / "history")
        history.apply(history.last_index + 1, [(b"key", b"value")])
        history.flush()
        history.close()


def a_later_archive(data: Path) -> None:
    with mock.patch.object(archive, "FORMAT", 3):
        archive.Archive(data / "n1" / "archive").add("trades", 20_454, archive.Day(1, 1, "", 1, 1))


LATER = "; a later release of qaexchange is needed: this is .* reads "
BAD: dict[str, tuple[str, Callable[[Path], object], str]] = {
    "of another node": (
        "n2",
        move_to_n2,
        r"holds the log of local/n1, and this node is local/n2: .*Correct the name, the cluster or the data directory",
    ),
    "with a flipped bit": (
        "n1",
        flip_a_bit,
        r"00000000\.wal, offset 0: .*Keep a copy, move the data directory away and bring the node back as a new member",
    ),
    "of a newer version": (
        "n1",
        write_as_a_newer_version,
        rf"00000000\.wal: a log of format 3{LATER}format 2\. Start the release that wrote it",
    ),
    "with a snapshot of a newer version": (
        "n1",
        a_later_snapshot,
        rf"900-3\.snapshot: a snapshot of format 2{LATER}format 1\.",
    ),
    "with a history of a newer version": (
        "n1",
        a_later_history,
        rf"history/manifest: a history of format 3{LATER}formats up to 2\.",
    ),
    "with a table of a newer version": ("n1", a_later_table, rf"\.sst: a table of format 2{LATER}formats up to 1\."),
    "with an archive of a newer version": (
        "n1",
        a_later_archive,
        rf"archive/manifest\.json: an archive of format 3{LATER}formats up to 2\.",
    ),
}


def content(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize(("name", "damage", "expected"), BAD.values(), ids=BAD)
def test_unusable_directory_exits_with_70_and_is_unchanged(
    lived: Path, tmp_path: Path, name: str, damage: Callable[[Path], object], expected: str, qaexchange: Path
) -> None:
    cluster = tmp_path / "cluster"
    shutil.copytree(lived, cluster)
    data = cluster / "data"
    damage(data)
    before = content(data)
    command = [qaexchange, "serve", "--node", name, "--config", str(cluster / "cluster.toml")]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == EXIT_FATAL, ended.stderr
    assert re.search(expected, ended.stderr)
    assert "Traceback" not in ended.stderr
    assert content(data) == before
