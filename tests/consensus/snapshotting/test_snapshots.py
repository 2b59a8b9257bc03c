"""Snapshots and log trimming: at startup, on real replicas, and error cases."""

from __future__ import annotations

import errno
import os
import random
import time
from pathlib import Path

import pytest
import trio

from chaos.sim.clock import virtual_time
from chaos.sim.machines import Chain
from consensus.config import ReplicaConfig
from consensus.core import Core
from consensus.errors import Fatal
from consensus.log import entry
from consensus.log.journal import Base, Journal
from consensus.members import membership
from consensus.members.membership import Membership
from consensus.ports import Member
from consensus.replica import Replica
from consensus.snapshotting.snapshots import Snapshots, check, line_up
from storage.snapshot_store import Header, Snapshot, SnapshotStore
from tests.consensus.cluster import Cluster, cluster, until
from tests.consensus.manual_cluster import Simulation

SETTINGS = {"snapshot_entries": 20, "log_entries_kept": 5}


def filled(directory: Path, count: int, committed: int) -> Journal:
    log = Journal(directory, "test/a", segment_bytes=4096)
    log.add(entry.NO_OP, 1, 0)
    for index in range(2, count + 1):
        log.add(entry.encode(index, [b"%d" % index]), index, 1)
    log.setRaftCommitIndex(committed)
    return log


def snapshot(index: int, term: int = 1, name: str = "test") -> Snapshot:
    members = membership.encode(Membership.first([Member("a", "127.0.0.1", 1, "")])).decode()
    return Snapshot(Path("x.snapshot"), Header(name, index, term, 77, "", members), 0, 0)


def test_a_snapshot_inside_the_log_leaves_the_log_alone(tmp_path: Path) -> None:
    log = filled(tmp_path, 30, 20)
    line_up(log, snapshot(20))
    assert (log.base.index, log.last_index) == (0, 30)


def test_entries_in_a_snapshot_count_as_committed(tmp_path: Path) -> None:
    log = filled(tmp_path, 30, 3)
    line_up(log, snapshot(20))
    assert log.getRaftCommitIndex() == 20
    with pytest.raises(Fatal, match="cannot truncate the log at entry 20"):
        log.deleteEntriesFrom(19)


def test_a_log_that_ends_before_the_snapshot_is_reset(tmp_path: Path) -> None:
    log = filled(tmp_path, 30, 20)
    line_up(log, snapshot(50, 4))
    log.abandon()
    again = Journal(tmp_path, "test/a", segment_bytes=4096)
    assert (again.base, again.last_index) == (Base(50, 4, 77), 50)


def test_entries_that_contradict_the_snapshot_and_were_never_committed_are_dropped(tmp_path: Path) -> None:
    log = filled(tmp_path, 30, 20)
    line_up(log, snapshot(25, 2))
    assert (log.base.index, log.last_index, log.last_term) == (25, 25, 2)


def test_committed_entries_that_contradict_the_snapshot_stop_the_node(tmp_path: Path) -> None:
    log = filled(tmp_path, 30, 25)
    with pytest.raises(Fatal, match="ends at entry 20 of term 2, but the log committed it in term 1: one of the two"):
        check(log, snapshot(20, 2), "test")
    with pytest.raises(Fatal, match="25 entries are committed"):
        line_up(log, snapshot(20, 2))
    assert log.last_index == 30


def test_a_gap_between_snapshot_and_log_is_refused(tmp_path: Path) -> None:
    log = filled(tmp_path, 30, 30)
    log.drop_prefix(20)
    with pytest.raises(Fatal, match="ends with entry 15, but the log begins after 20"):
        check(log, snapshot(15), "test")
    with pytest.raises(Fatal, match="begins after entry 20, and there is no valid snapshot"):
        check(log, None, "test")
    assert log.base.index == 20, "nothing was changed"


def test_a_snapshot_without_its_log_is_refused_because_votes_are_forgotten(tmp_path: Path) -> None:
    with pytest.raises(Fatal, match="the log was removed, and with it the votes"):
        check(Journal(tmp_path, "test/a"), snapshot(20), "test")


def test_a_snapshot_of_another_cluster_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Fatal, match="belongs to cluster other"):
        check(filled(tmp_path, 30, 30), snapshot(20, name="other"), "test")


def core_of(nodes: Cluster, name: str) -> Core:
    core = nodes.replicas[name]._core
    assert core is not None
    return core


def held(nodes: Cluster, name: str) -> Journal:
    return core_of(nodes, name)._journal


async def trade(nodes: Cluster, count: int) -> None:
    for number in range(count):
        await nodes.submit(b"command %d" % number)


async def trade_until_trimmed(nodes: Cluster, names: str, index: int) -> None:
    """Submit commands until the named nodes have trimmed their logs up to at least `index`."""
    with trio.fail_after(100):
        while any(held(nodes, name).base.index < index for name in names):
            await trade(nodes, 10)
            await trio.sleep(0.02)


@pytest.mark.integration
async def test_a_node_restarts_from_its_snapshot_with_the_same_state_and_a_short_log(tmp_path: Path) -> None:
    async with cluster(tmp_path, **SETTINGS) as nodes:
        await nodes.start()
        await trade_until_trimmed(nodes, "abc", 40)
        await nodes.agree()
        expected = nodes.machines["a"].commands
        await nodes.stop("a", "b", "c")
        assert all(len(list((tmp_path / name / "snapshots").glob("*.snapshot"))) == 2 for name in "abc")
        await nodes.start()
        for name in "abc":
            assert nodes.machines[name].commands, "restored before anybody led"
        await trade(nodes, 5)
        await nodes.agree()
        for name in "abc":
            assert nodes.machines[name].commands[: len(expected)] == expected
            assert len(nodes.machines[name].commands) == len(expected) + 5
            assert held(nodes, name).base.index >= 40


@pytest.mark.integration
async def test_a_damaged_newest_snapshot_costs_a_longer_replay_and_nothing_else(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1, **SETTINGS) as nodes:
        await nodes.start()
        await trade_until_trimmed(nodes, "a", 40)
        expected = list(nodes.machines["a"].commands)
        await nodes.stop("a")
        newest = max((tmp_path / "a" / "snapshots").glob("*.snapshot"))
        data = bytearray(newest.read_bytes())
        data[len(data) // 2] ^= 1
        newest.write_bytes(data)
        await nodes.start()
        await nodes.leader()
        assert nodes.machines["a"].commands == expected


async def trade_past(nodes: Cluster, names: str, index: int) -> None:
    """Submit commands until the named nodes could trim past `index` if no member needed those entries."""
    with trio.fail_after(100):
        while any(core_of(nodes, name).snapshots.trim_to(1 << 60, None) < index for name in names):
            await trade(nodes, 10)
            await trio.sleep(0.02)


def lag(nodes: Cluster, name: str, others: str) -> None:
    """Make `name` stay connected but never acknowledge anything."""
    for other in others:
        transport = core_of(nodes, other).transport
        transport._handlers["next_node_idx"] = lambda peer, frame, real=transport._on_acknowledgement: (  # type: ignore[misc]
            None if peer.member.name == name else real(peer, frame)
        )


async def lag_a_follower(nodes: Cluster) -> str:
    """Make one follower lag, and return the names of the other nodes."""
    follower = "b" if await nodes.leader() == "c" else "c"
    others = "abc".replace(follower, "")
    lag(nodes, follower, others)
    return others


async def test_entries_are_kept_for_a_connected_lagging_member(
    tmp_path: Path,
) -> None:
    async with cluster(tmp_path, **SETTINGS) as nodes:
        await nodes.start()
        await nodes.leader()
        await trade(nodes, 10)
        others = await lag_a_follower(nodes)
        await trade_past(nodes, others, 60)
        await trio.sleep(0.7)  # the members learn which index all of them have
        assert max(held(nodes, name).base.index for name in others) < 15


async def test_a_log_is_not_kept_for_a_member_that_lacks_more_than_log_entries_max(tmp_path: Path) -> None:
    async with cluster(tmp_path, log_entries_max=60, **SETTINGS) as nodes:
        await nodes.start()
        await nodes.leader()
        await trade(nodes, 10)
        others = await lag_a_follower(nodes)
        await trade_until_trimmed(nodes, others, 60)


def test_a_log_over_its_memory_limit_is_trimmed_to_the_older_snapshot(tmp_path: Path) -> None:
    log = filled(tmp_path, 400, 400)
    member = Member("a", "127.0.0.1", 1, "")
    bounds = (log.size_bytes, log.size_bytes - 1)
    kept, trimmed = (
        Snapshots(
            ReplicaConfig(
                "a", "test", (member,), tmp_path, snapshot_entries=100, log_entries_kept=5, log_bytes_max=bound
            ),
            log,
            [snapshot(300), snapshot(200)],
        )
        for bound in bounds
    )
    assert (kept.trim_to(10, None), kept.trim_to(400, None)) == (10, 195)
    assert trimmed.trim_to(10, None) == 200
    assert trimmed.trim_to(10, 100) == 100, "what a snapshot on its way ends with is still needed"
    size = log.size_bytes
    log.drop_prefix(200)
    assert log.size_bytes < size * 2 / 3


def test_frequent_snapshots_do_not_shorten_the_log(tmp_path: Path) -> None:
    log = filled(tmp_path, 400, 400)
    member = Member("a", "127.0.0.1", 1, "")

    def trimmed_to(**bounds: int) -> int:
        config = ReplicaConfig("a", "test", (member,), tmp_path, snapshot_entries=100, log_entries_kept=5, **bounds)
        return Snapshots(config, log, [snapshot(399), snapshot(395)]).trim_to(400, None)

    assert trimmed_to() == 300
    assert trimmed_to(snapshot_bytes=log.size_bytes // 2 - 1) == 390, "it takes as much memory as they allow"


async def test_a_machine_that_rejects_its_snapshot_stops_the_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with cluster(tmp_path, 1, **SETTINGS) as nodes:
        await nodes.start()
        await trade(nodes, 40)
        store = tmp_path / "a" / "snapshots"
        await until(lambda: list(store.glob("*.snapshot")))
        await nodes.stop("a")
        with monkeypatch.context() as patch:
            patch.setattr("chaos.sim.machines.Chain.restore", lambda _self, _index, _chunks: None)
            with pytest.raises(Fatal, match="hash of the restored state differs"):
                await fresh(nodes).run()
        assert SnapshotStore(store).sound(), "and nothing was touched"


def fresh(nodes: Cluster) -> Replica:
    return Replica(nodes.config("a"), Chain(), clock_ns=time.time_ns, rng=random.Random(1))


@pytest.mark.integration
@pytest.mark.parametrize("full", [False, True], ids=["no process", "no room"])
async def test_a_failed_snapshot_is_reported_and_the_node_continues(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, full: bool
) -> None:
    async def fails(_self: object, _fd: int) -> None:
        raise OSError("no process can be made")

    def has_no_room(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    if full:
        monkeypatch.setattr("storage.snapshot_store.os.write", has_no_room)  # nothing else uses it here
    else:
        monkeypatch.setattr("chaos.sim.machines.Chain.snapshot", fails)
    async with cluster(tmp_path, 1, **SETTINGS) as nodes:
        await nodes.start()
        await trade(nodes, 40)
        await until(lambda: "no snapshot was written" in caplog.text)
        await trade(nodes, 5)
        assert list((tmp_path / "a" / "snapshots").iterdir()) == []
        assert held(nodes, "a").base.index == 0


def test_a_leader_never_reads_trimmed_entries(tmp_path: Path) -> None:
    with virtual_time():
        simulation = Simulation(tmp_path, 3)
        simulation.run_calmly(1.0)
        (leader,) = simulation.leaders()
        for number in range(10):
            leader.core.propose([b"%d" % number], lambda _outcome: None, 2.0)
            simulation.run_calmly(0.1)
        raft = leader.core.raft
        for node in raft.otherNodes:
            raft._SyncObj__raftNextIndex[node] = 3
        raft.drop_prefix(8)
        simulation.run_calmly(0.5)  # PySyncObj would send its own dump, which the wire format cannot encode
        assert leader.core.raft.is_leader
        simulation.close()
