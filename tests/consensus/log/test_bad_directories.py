"""Unusable data directories are rejected with the cause and the remedy, and are left unchanged."""

from __future__ import annotations

import os
import random
import re
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import google_crc32c
import pytest
import trio

from chaos.sim.machines import Chain
from consensus.config import ReplicaConfig
from consensus.errors import Fatal
from consensus.log import entry
from consensus.log.journal import Journal
from consensus.log.log_records import ENTRY, encode_entry
from consensus.log.recovery import open_node
from consensus.members import membership
from consensus.members.membership import Membership
from consensus.replica import Replica
from storage import record, snapshot_store
from storage.snapshot_store import SnapshotStore
from tests.consensus.cluster import cluster, members, until

SEGMENT = 4096


@pytest.fixture(scope="module")
def sound(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of node test/a: several segments, the oldest dropped, and two snapshots."""
    root = tmp_path_factory.mktemp("sound")

    async def fill() -> None:
        async with cluster(root, 1, snapshot_entries=20, log_entries_kept=5) as nodes:
            await nodes.start()
            journal = nodes.replicas["a"]._core._journal  # type: ignore[union-attr]
            while journal.base.index < 60 or len(list((root / "a" / "raft").glob("*.wal"))) < 4:
                await nodes.submit(random.Random(journal.last_index).randbytes(400))
            await until(lambda: not list((root / "a" / "snapshots").glob("*.tmp")))
            await nodes.stop("a")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("consensus.replica.open_node", partial(open_node, segment_bytes=SEGMENT))
        trio.run(fill)
    return root / "a"


@dataclass(frozen=True)
class Bad:
    """A change to a valid directory or configuration, and the expected error."""

    said: str
    done: Callable[[Path], object] = lambda _root: None
    settings: dict[str, Any] = field(default_factory=dict)
    quarantine: bool = False  # damaged snapshots are renamed but not modified


def segments(root: Path) -> list[Path]:
    return sorted((root / "raft").glob("*.wal"))


def snapshots(root: Path) -> list[Path]:
    return sorted((root / "snapshots").glob("*.snapshot"))


def flip(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 4
    path.write_bytes(data)


def reframe(path: Path, old: bytes, new: bytes) -> None:
    """Rewrite the first record of a segment as a version with another format would write it."""
    data = path.read_bytes()
    (first, *_), _ = record.scan(data, int.from_bytes(data[record.HEADER.size + 16 :][:8], "little"))
    made = record.frame(first.position, first.kind, first.payload.replace(old, new))
    path.write_bytes(made + data[len(made) :])


def append(root: Path, kind: int) -> None:
    log = Journal(root / "raft", "test/a", segment_bytes=SEGMENT)
    log._wal.append(kind, bytes(8))
    log.close()


def append_entry(root: Path, body: bytes) -> None:
    """Append a correctly framed entry to the log."""
    log = Journal(root / "raft", "test/a", segment_bytes=SEGMENT)
    command = body + google_crc32c.value(body).to_bytes(4, "little")
    log._wal.append(ENTRY, encode_entry(log.last_index + 1, log.last_term, command))
    log.close()


def other_snapshot(root: Path, state: bytes = b"", **changes: object) -> None:
    """Replace the newest snapshot with one from another cluster or version."""
    newest = SnapshotStore(root / "snapshots").sound()[0]
    body = state or b"".join(newest.body())
    newest.path.unlink()
    with pytest.MonkeyPatch.context() as patch:
        if "format" in changes:
            patch.setattr(snapshot_store, "FORMAT", changes.pop("format"))
        draft = SnapshotStore(root / "snapshots").begin(replace(newest.header, **changes))  # type: ignore[arg-type]
        os.write(draft.fd, body)
        draft.finish()


def restart_the_log(root: Path) -> None:
    """Replace the log with one that ends before the original began."""
    shutil.rmtree(root / "raft")
    log = Journal(root / "raft", "test/a")
    log.add(entry.NO_OP, 1, 0)
    log.setRaftCommitIndex(1)
    log._wal.append(6, (7).to_bytes(8, "little"))
    log.close()


ZONED = (
    membership.encode(Membership(7, members(1))).replace(b"{", b'{"zone":"east",', 2).replace(b'"zone":"east",', b"", 1)
)
BAD = {
    "of another node": Bad(
        "holds the log of test/a, and this node is test/b: .*Correct the name", settings={"node": "b"}
    ),
    "of another cluster": Bad(
        "holds the log of test/a, and this node is prod/a: .*Correct the name", settings={"cluster": "prod"}
    ),
    "a snapshot of another cluster": Bad(
        "snapshot belongs to cluster prod, but this node belongs to test",
        lambda root: other_snapshot(root, cluster="prod"),
    ),
    "a log of a newer format": Bad(
        r"\.wal: a log of format 3; a later release of qaexchange is needed: .* reads format 2\. Start the",
        lambda root: reframe(segments(root)[0], b"QAXWAL\x00\x02", b"QAXWAL\x00\x03"),
    ),
    "a newest segment of a newer format": Bad(
        r"\.wal: a log of format 3; a later release of qaexchange is needed: .* reads format 2\. Start the",
        lambda root: reframe(segments(root)[-1], b"QAXWAL\x00\x02", b"QAXWAL\x00\x03"),
    ),
    "a record of a newer version": Bad(
        r"\.wal: a record of kind 99; a later release of qaexchange is needed.*Start the release that wrote it",
        lambda root: append(root, 99),
    ),
    "a snapshot of a newer format": Bad(
        r"\.snapshot: a snapshot of format 2; a later release .*reads format 1\. Start the release that wrote it",
        lambda root: other_snapshot(root, format=2),
    ),
    "a snapshot of a newer format beside a damaged one": Bad(
        r"\.snapshot: a snapshot of format 2; a later release",
        lambda root: [
            other_snapshot(root, format=2),
            (root / "snapshots" / "99999999999999999999-1.snapshot").write_bytes(b"cut short"),
        ],
    ),
    "a snapshot behind its log, of a state that a newer version knows": Bad(
        r"\.snapshot: the state machine cannot load this snapshot .*start the release that wrote it",
        lambda root: other_snapshot(root, b'{"newer": []}', index=9_000, term=9),
    ),
    "a snapshot with members of a newer version": Bad(
        r"\.snapshot: a membership with the unknown fields zone; a later release",
        lambda root: other_snapshot(root, index=9_000, term=9, membership=ZONED.decode()),
    ),
    "an entry of a newer version": Bad(
        r"\.wal: entry type 0, version 2; a later release", lambda root: append_entry(root, b"\x00\x02" + bytes(30))
    ),
    "an entry of a newer kind": Bad(
        r"\.wal: entry type 17, version 1; a later release", lambda root: append_entry(root, b"\x11\x01" + bytes(30))
    ),
    "a membership of a newer version": Bad(
        r"\.wal: a membership with the unknown fields zone; a later release",
        lambda root: append_entry(root, b"\x10\x01" + ZONED),
    ),
    "without the segments behind its snapshot": Bad(
        "ends with entry .*, but the log begins after .*bring this node back as a new member",
        lambda root: [path.unlink() for path in (*segments(root)[:-1], *snapshots(root)[1:])],
    ),
    "without a segment in the middle": Bad(
        r"\.wal, offset 0: the segment is missing.*Keep a copy", lambda root: segments(root)[1].unlink()
    ),
    "without the newest segment": Bad(
        r"\.wal, offset 0: the segment is missing.*Keep a copy", lambda root: segments(root)[-1].unlink()
    ),
    "without its log": Bad(
        r"found .*\.snapshot but no log: .*Put it back, or bring this node back as a new member",
        lambda root: shutil.rmtree(root / "raft"),
    ),
    "a log that lost what was committed": Bad("entry 7 was committed; the log ends at 1.*Keep a copy", restart_the_log),
    "without snapshots": Bad(
        "the log begins after entry .*, and there is no valid snapshot of the earlier entries",
        lambda root: [path.unlink() for path in snapshots(root)],
    ),
    "with every snapshot damaged": Bad(
        "the log begins after entry .*, and there is no valid snapshot of the earlier entries",
        lambda root: [flip(path, 300) for path in snapshots(root)],
        quarantine=True,
    ),
    "with a flipped bit in an old segment": Bad(
        r"\.wal, offset \d+: the checksum of .*Keep a copy", lambda root: flip(segments(root)[0], 1000)
    ),
    "with a flipped bit in the newest segment": Bad(
        r"\.wal, offset \d+: the checksum of .*Keep a copy", lambda root: flip(segments(root)[-1], 200)
    ),
    "with a flipped bit in the first bytes": Bad(
        r"\.wal, offset 0: .*Keep a copy", lambda root: flip(segments(root)[0], record.HEADER.size + 7)
    ),
    "with a segment cut short": Bad(
        r"\.wal, offset \d+: the file ends inside a record", lambda root: os.truncate(segments(root)[0], 3000)
    ),
    "with two segments exchanged": Bad(
        r"\.wal, offset 0: ", lambda root: shutil.copyfile(segments(root)[1], segments(root)[2])
    ),
}


def content(root: Path, *, quarantine: bool = False) -> dict[str, bytes]:
    """Return the content of every file except the empty lock file."""
    return {
        str(path.relative_to(root)).removesuffix(".damaged" if quarantine else ""): path.read_bytes()
        for path in root.rglob("*")
        if path.is_file() and path.name != "lock"
    }


@pytest.mark.integration
@pytest.mark.parametrize("bad", BAD.values(), ids=BAD)
async def test_a_bad_directory_is_rejected_with_a_remedy_and_left_unchanged(
    tmp_path: Path, sound: Path, bad: Bad
) -> None:
    root = tmp_path / "a"
    shutil.copytree(sound, root)
    bad.done(root)
    (root / "raft").mkdir(exist_ok=True)
    (root / "raft" / "99999999.wal.new").write_bytes(b"left by a crash")  # no segment here gets that far
    before = content(root)
    member = replace(members(1)[0], name=bad.settings.get("node", "a"))
    settings = {"node": "a", "cluster": "test", "members": (member,), "data_dir": root} | bad.settings
    for _ in range(2):  # a second attempt gives the same error
        one = Replica(ReplicaConfig(**settings), Chain(), clock_ns=time.time_ns, rng=random.Random(1))
        with pytest.raises(Fatal) as refusal, trio.fail_after(100):
            await one.run()
        assert re.search(bad.said, str(refusal.value))
        assert content(root, quarantine=bad.quarantine) == before


async def test_the_unmodified_directory_is_accepted(tmp_path: Path, sound: Path) -> None:
    shutil.copytree(sound, tmp_path / "a")
    async with cluster(tmp_path, 1) as nodes:
        await nodes.start()
        await nodes.submit(b"x")
        assert len(nodes.machines["a"].commands) > 60
