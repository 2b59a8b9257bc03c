"""Manually stepped snapshot installs with disconnects, leader changes, damage and races."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from api.context.monitoring.health import member_fault
from chaos.sim.clock import virtual_time
from chaos.sim.node import SimNode
from consensus.network import wire
from consensus.snapshotting.snapshot_sender import RETRY_S, transfer_id
from storage.snapshot_store import encode_header
from tests.consensus.install_helpers import CHUNK_BYTES, InstallCluster, small_pieces


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[InstallCluster]:
    with virtual_time(), small_pieces():
        stage = InstallCluster(tmp_path)
        yield stage
        stage.close()


def test_stale_uncommitted_entries_are_dropped_and_never_applied(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stale = [stage.nodes[behind].journal.at(i)[0] for i in range(1, stage.nodes[behind].journal.last_index + 1)][-3:]
    assert all(b"stale" in command for command in stale)
    vote = stage.nodes[behind].journal.getCurrentTerm(), stage.nodes[behind].journal.getVotedForNodeId()
    stage.heal()
    stage.run_until(stage.agreed)
    node = stage.nodes[behind]
    assert stage.installed == [behind]
    assert not [command for command in node.machine.commands if b"stale" in command]
    assert node.machine.commands == stage.leader().machine.commands
    assert node.journal.getCurrentTerm() >= vote[0]
    stage.trade(30)
    stage.run_until(stage.agreed)


def test_term_and_vote_survive_an_install(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: stage.pieces)
    journal = stage.nodes[behind].journal
    before = journal.getCurrentTerm(), journal.getVotedForNodeId()
    stage.run_until(lambda: stage.installed == [behind])
    journal = stage.nodes[behind].journal
    assert (journal.getCurrentTerm(), journal.getVotedForNodeId()) == before


def test_an_interrupted_install_resumes_at_the_end_of_the_file(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    leader = stage.leader().name
    stage.run_until(lambda: held(stage, behind) >= 3 * CHUNK_BYTES)
    had = held(stage, behind)
    pair = frozenset((leader, behind))
    stage.link(pair, False)
    stage.pieces.clear()
    stage.run_calmly(0.02)
    stage.link(pair, True)
    stage.run_until(stage.agreed)
    assert stage.installed == [behind]
    assert min(offset for _, _, offset in stage.pieces) >= had, "nothing was sent twice"


def test_a_new_leader_takes_over_in_the_middle(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    first = stage.leader().name
    stage.run_until(lambda: held(stage, behind) >= 3 * CHUNK_BYTES)
    stage.isolate(first)
    stage.run_until(lambda: any(n.core.raft.is_leader for n in stage.nodes.values() if n.name not in (first, behind)))
    stage.run_until(lambda: stage.installed == [behind])
    assert {source for source, _, _ in stage.pieces} == set(stage.nodes) - {behind}, "both have sent"
    stage.heal()
    stage.run_until(stage.agreed)


def test_a_stalled_install_blocks_no_heartbeats_or_commits_and_queues_stay_short(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.idle_disks.add(behind)
    stage.heal()
    leader = stage.leader()
    term, acked = leader.core.raft.term, []
    stage.run_until(lambda: stage.nodes[behind].core.receiving.installs())
    for _ in range(60):
        leader.core.propose([b"meanwhile"], lambda _outcome: None, 2.0)
        stage.turn(0.002)
        assert not any(entries_in(frame) for frame in stage.queues[leader.name, behind]), "they would be refused"
        stage.run_calmly(0.02)
        node, peer = stage.nodes[behind], leader.core.transport.peers[behind]
        acked.append(peer.progress.acked)
        assert len(node.core.disk_jobs) <= 2
        assert len(leader.core.disk_jobs) <= 3
    assert leader.core.raft.is_leader and leader.core.raft.term == term
    assert leader.core.raft.raftCommitIndex == leader.journal.last_index
    assert set(acked) == {0}, "it acknowledged nothing that it does not hold"
    stage.idle_disks.clear()
    stage.run_until(stage.agreed)


def test_at_most_one_window_is_in_flight_to_a_slow_disk(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: held(stage, behind) >= CHUNK_BYTES)
    stage.idle_disks.add(behind)
    stage.pieces.clear()
    stage.run_calmly(1.0)
    arriving = stage.nodes[behind].core.receiving._arriving
    assert arriving is not None
    assert sum(map(len, arriving.pieces)) <= 5 * CHUNK_BYTES
    assert len(stage.pieces) <= 5
    assert len(stage.nodes[behind].core.disk_jobs) <= 1
    stage.idle_disks.clear()
    stage.run_until(stage.agreed)


def test_a_member_that_lost_its_partial_file_is_resent_at_most_one_window(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: held(stage, behind) >= 8 * CHUNK_BYTES)
    stage.restart(behind)
    stage.idle_disks.add(behind)
    stage.run_until(lambda: len(stage.nodes[behind].core.disk_jobs))
    stage.nodes[behind].finish_jobs()  # the file is there, and nothing will be written to it
    stage.pieces.clear()
    stage.run_calmly(0.5)
    assert 0 < len(stage.pieces) <= 5
    stage.idle_disks.clear()
    stage.run_until(stage.agreed)
    assert stage.installed == [behind]


def test_data_beyond_the_window_is_rejected(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: held(stage, behind) >= CHUNK_BYTES)
    stage.idle_disks.add(behind)
    stage.run_calmly(0.1)
    receiving = stage.nodes[behind].core.receiving
    arriving = receiving._arriving
    assert arriving is not None
    piece = {"number": arriving.number, "data": bytes(CHUNK_BYTES)}
    with pytest.raises(wire.MalformedFrame, match="are written"):
        for _ in range(20):
            receiving.piece(piece | {"offset": arriving.received})


@pytest.mark.integration
def test_a_corrupted_chunk_is_detected_and_the_snapshot_is_resent(
    stage: InstallCluster, caplog: pytest.LogCaptureFixture
) -> None:
    behind = stage.leave_behind()
    stage.heal()
    changed = 0
    while not changed:
        stage.turn(0.005)
        for (source, target), queue in list(stage.queues.items()):
            for place, frame in enumerate(queue):
                if target == behind and wire.decode(frame).message["type"] == "install_chunk" and not changed:
                    queue[place] = frame[:-1] + bytes([frame[-1] ^ 4])
                    changed += 1
            stage.deliver(source, target, 1 << 30)
    log = list(stage.nodes[behind].journal)
    stage.run_until(lambda: "rejected the snapshot" in caplog.text)
    assert "its checksum is wrong" in caplog.text or "its length or its checksum" in caplog.text
    directory = stage.nodes[behind].config.data_dir / "snapshots"
    stage.run_calmly(0.1)
    assert [path for path in directory.iterdir() if path.is_file()] == []
    assert list(stage.nodes[behind].journal) == log
    assert stage.installed == []
    stage.run_until(stage.agreed, RETRY_S + 10)
    assert stage.installed == [behind]


@pytest.mark.integration
def test_a_damaged_snapshot_on_the_leader_is_quarantined_and_another_is_sent(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    leader = stage.leader()
    newest = max((leader.config.data_dir / "snapshots").glob("*.snapshot"))
    data = bytearray(newest.read_bytes())
    data[len(data) // 2] ^= 8
    newest.write_bytes(data)
    stage.heal()
    stage.run_until(lambda: stage.installed == [behind], RETRY_S + 10)
    assert stage.leader() is leader
    assert newest.with_name(newest.name + ".damaged").exists()
    assert stage.indexes != [int(newest.name.partition("-")[0])]
    stage.run_until(stage.agreed)


def offer(stage: InstallCluster, behind: str, **changes: object) -> None:
    """Make the leader offer its snapshot to `behind` with a modified header."""
    leader = stage.leader()
    snapshot = leader.core.snapshots.newest
    assert snapshot is not None
    header = encode_header(replace(snapshot.header, **changes))  # type: ignore[arg-type]
    receiving = stage.nodes[behind].core.receiving
    message = {"size": snapshot.size, "digest": bytes(32), "header": header}
    receiving.offered(stage.nodes[behind].core.transport.peers[leader.name], message, 1)


def test_a_snapshot_of_another_cluster_is_refused(stage: InstallCluster, caplog: pytest.LogCaptureFixture) -> None:
    stage.trade(40)
    follower = next(node for node in stage.nodes.values() if node is not stage.leader())
    offer(stage, follower.name, cluster="other", index=1000)
    assert "it belongs to cluster other, but this node belongs to sim" in caplog.text
    assert stage.nodes[follower.name].core.receiving.installs() == []


def test_a_snapshot_of_an_entry_that_is_committed_here_is_not_needed(stage: InstallCluster) -> None:
    stage.trade(40)
    follower = next(node for node in stage.nodes.values() if node is not stage.leader())
    offer(stage, follower.name)
    assert follower.core.receiving.installs() == []
    (answer,) = [
        message
        for frame in follower.take_frames(follower.core.transport.peers[stage.leader().name])
        if (message := wire.decode(frame).message)["type"] == "install_ack"
    ]
    assert answer["verdict"] == "not needed"


def test_a_snapshot_that_is_too_large_is_refused_with_the_setting_to_change(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with virtual_time(), small_pieces():
        stage = InstallCluster(tmp_path, install_bytes_max=1000)
        behind = stage.leave_behind()
        stage.heal()
        stage.run_until(lambda: "install_bytes_max = 1000; raise that" in caplog.text)
        stage.run_calmly(1.0)
        assert caplog.text.count("rejected the snapshot") == 1, "it is not asked again at once"
        assert stage.pieces == []
        assert stage.nodes[behind].core.elections.hears_leader(stage.clock())
        stage.close()


def test_the_log_after_a_sent_snapshot_is_kept_until_the_member_catches_up(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.idle_disks.add(behind)
    stage.heal()
    leader = stage.leader()
    stage.run_until(lambda: leader.core.sending.installs())
    (install,) = leader.core.sending.installs()
    stage.trade(50)  # newer snapshots are taken, and the log could be trimmed far beyond
    assert leader.core.snapshots.trim_to(1 << 60, None) > install.index
    assert leader.journal.base.index <= install.index
    stage.idle_disks.clear()
    stage.run_until(lambda: stage.installed == [behind])
    assert stage.indexes == [install.index]
    stage.run_until(stage.agreed)
    stage.trade(5)
    stage.run_until(lambda: leader.journal.base.index > install.index)
    assert stage.installed == [behind], "one was enough"


def test_unshipped_entries_are_kept_within_the_limit_for_lagging_members(stage: InstallCluster) -> None:
    stage.trade(1)
    leader = stage.leader()
    leader.core.unshipped_after = shipped = leader.journal.last_index
    stage.trade(50)
    assert leader.journal.base.index <= shipped < leader.core.snapshots.trim_to(1 << 60, None)
    stage.trade(60)  # more than log_entries_max = 60
    assert leader.journal.base.index > shipped


def test_an_outdated_install_restarts_with_a_newer_snapshot(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    leader = stage.leader()
    stage.run_until(lambda: held(stage, behind) > 0)
    stage.idle_disks.add(behind)
    (install,) = leader.core.sending.installs()
    stage.trade(110)  # more than log_entries_max = 60
    assert leader.journal.base.index > install.index, "the log does not grow without bound"
    stage.idle_disks.clear()
    stage.run_until(stage.agreed)
    assert stage.installed == [behind]
    assert stage.indexes[0] > install.index


def test_a_snapshot_deleted_before_it_is_opened_is_replaced_by_a_newer_one(
    stage: InstallCluster,
) -> None:
    behind = stage.leave_behind()
    leader = stage.leader()
    stage.idle_disks.add(leader.name)
    stage.heal()
    stage.run_until(lambda: behind in leader.core.sending._outgoing)
    out = leader.core.sending._outgoing[behind]
    while out.snapshot.path.exists():
        stage.trade(1)
    stage.idle_disks.clear()
    stage.run_until(lambda: behind in stage.installed and stage.agreed(), RETRY_S / 3)


@pytest.mark.integration
def test_a_stalled_install_is_abandoned_and_releases_the_log(tmp_path: Path) -> None:
    with virtual_time(), small_pieces():
        stage = InstallCluster(tmp_path, install_patience_ms=5000, log_entries_max=100_000)
        behind = stage.leave_behind()
        stage.heal()
        leader = stage.leader()
        stage.run_until(lambda: held(stage, behind) > 0)
        (install,) = leader.core.sending.installs()
        stage.isolate(behind)
        stage.run_calmly(5.5)
        assert leader.core.sending.installs() == []
        assert stage.nodes[behind].core.receiving.installs() == []
        stage.trade(50)
        assert leader.journal.base.index > install.index
        assert not list((stage.nodes[behind].config.data_dir / "snapshots").glob("*.incoming"))
        stage.heal()
        stage.run_until(stage.agreed)
        stage.close()


def test_trimming_while_a_member_catches_up_by_entries_ends_in_a_snapshot(tmp_path: Path) -> None:
    with virtual_time(), small_pieces():
        stage = InstallCluster(tmp_path, log_entries_max=30)
        stage.trade(10)
        behind = next(node for node in stage.nodes.values() if node is not stage.leader()).name
        stage.isolate(behind)
        stage.trade(12)  # few enough to be sent as entries
        stage.heal()
        leader = stage.leader()
        pair = (leader.name, behind)
        while leader.journal.base.index <= stage.nodes[behind].journal.last_index:
            leader.core.propose([b"x"], lambda _outcome: None, 2.0)
            stage.turn(0.01)
            for source, target in list(stage.queues):
                if (source, target) != pair:  # frames to the lagging member stay in flight
                    stage.deliver(source, target, 1 << 30)
                elif len(stage.queues[pair]) > 3 and leader.journal.last_index % 4 == 0:
                    stage.deliver(source, target, 1)
        stage.run_until(stage.agreed)
        assert not [command for command in stage.nodes[behind].machine.commands if b"stale" in command]
        stage.close()


def test_a_response_lost_with_the_connection_is_harmless(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: stage.pieces)
    leader = stage.leader()
    while stage.installed == []:
        stage.turn(0.005)
        for source, target in list(stage.queues):
            queue = stage.queues[source, target]
            if source == behind:  # the final response never arrives
                for frame in [f for f in queue if wire.decode(f).message.get("verdict") == "whole"]:
                    queue.remove(frame)
            stage.deliver(source, target, 1 << 30)
    stage.run_until(stage.agreed)
    stage.run_until(lambda: not leader.core.sending.installs())
    assert stage.installed == [behind]


def test_chunks_yield_to_other_queued_frames(stage: InstallCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: held(stage, behind) >= CHUNK_BYTES)
    leader = stage.leader()
    peer = leader.core.transport.peers[behind]
    take = leader.take_frames
    monkeypatch.setattr(leader, "take_frames", lambda to: [] if to is peer else take(to))
    stage.run_calmly(0.2)
    kinds = [wire.decode(data[wire.LENGTH.size :]).message["type"] for data, _ in peer.outbox._frames]
    assert kinds.count("install_chunk") <= 1
    assert kinds[-1] != "install_chunk", "a heartbeat never waits behind more"
    monkeypatch.undo()
    stage.run_until(stage.agreed)


def test_an_offer_that_was_lost_is_repeated(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    leader = stage.leader()
    lost = 0
    while not lost:
        stage.turn(0.005)
        for source, target in list(stage.queues):
            queue = stage.queues[source, target]
            for frame in [f for f in queue if wire.decode(f).message["type"] == "install_begin"]:
                queue.remove(frame)
                lost += 1
            stage.deliver(source, target, 1 << 30)
    stage.run_until(lambda: stage.installed == [behind])
    assert stage.leader() is leader


def test_a_response_to_an_older_offer_is_ignored(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.heal()
    stage.run_until(lambda: held(stage, behind) >= CHUNK_BYTES)
    leader = stage.leader()
    out = leader.core.sending._outgoing[behind]
    before = (out.stage, out.sent, out.held)
    answer = {"number": transfer_id(out.snapshot.digest), "offset": 0, "verdict": "receiving", "reason": ""}
    for verdict in ("receiving", "whole", "not needed", "refused"):
        leader.core.sending.answered(out.peer, answer | {"verdict": verdict}, out.offers - 1)
    assert (out.stage, out.sent, out.held) == before
    assert leader.core.sending._outgoing[behind] is out


def test_a_leader_that_was_replaced_sends_nothing_more(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    stage.idle_disks.add(behind)
    stage.heal()
    first = stage.leader()
    stage.run_until(lambda: first.core.sending.installs())
    stage.isolate(first.name)
    stage.run_until(lambda: not first.core.raft.is_leader)
    assert first.core.sending.installs() == []
    assert first.core.sending.kept_from() is None
    stage.idle_disks.clear()
    stage.heal()
    stage.run_until(stage.agreed)


def test_chunks_count_as_heartbeats(stage: InstallCluster) -> None:
    stage.trade(10)
    leader = stage.leader()
    follower = next(node for node in stage.nodes.values() if node is not leader)
    piece = {"type": "install_chunk", "number": 1, "offset": 0, "data": b"x"}
    frame = wire.encode(piece, leader.core.raft.term, 1)[wire.LENGTH.size :]
    transport = follower.core.transport
    for _ in range(40):  # heartbeats queue behind the chunks for two seconds
        stage.clock.seconds += 0.05
        transport.receive(transport.peers[leader.name], frame)
        follower.step()
        assert follower.core.elections.hears_leader(stage.clock())
    assert follower.core.raft.term == leader.core.raft.term
    older = wire.encode(piece, leader.core.raft.term - 1, 1)[wire.LENGTH.size :]
    stage.clock.seconds += 10
    transport.receive(transport.peers[leader.name], older)
    assert not follower.core.elections.hears_leader(stage.clock()), "not that of an earlier term"


def refuse(stage: InstallCluster, leader: SimNode, name: str, asked: int) -> None:
    """Deliver to `leader` a rejection from `name` of its newest request, asking for entry `asked`."""
    transport = leader.core.transport
    message = {"type": "next_node_idx", "next_node_idx": asked, "reset": True, "success": False}
    transport.sequence += 1
    frame = wire.encode(message, leader.core.raft.term, transport.sequence)[wire.LENGTH.size :]
    transport.receive(transport.peers[name], frame)


def test_a_member_is_asked_about_the_base_before_it_is_sent_a_snapshot(stage: InstallCluster) -> None:
    behind = stage.leave_behind()
    leader = stage.leader()
    peer = leader.core.transport.peers[behind]
    peer.outgoing = True
    refuse(stage, leader, behind, 9)
    assert leader.core.sending.installs() == [], "it may have the base and not know it"
    refuse(stage, leader, behind, 9)
    assert [install.target for install in leader.core.sending.installs()] == [behind]


def test_a_member_that_lost_acknowledged_entries_is_sent_nothing(
    stage: InstallCluster, caplog: pytest.LogCaptureFixture
) -> None:
    stage.leave_behind()
    leader = stage.leader()
    follower = next(name for name, peer in leader.core.transport.peers.items() if peer.progress.acked > 0)
    for _ in range(5):
        refuse(stage, leader, follower, 3)
    assert caplog.text.count(f"{follower} asks for entry 3, but had acknowledged") == 1
    assert "it has lost its disk" in caplog.text
    status = leader.core.status(None)
    member = next(one for one in status.members if one.name == follower)
    assert f"`qaexchange node recover {follower}`" in member_fault(status, member)
    assert leader.core.sending.installs() == []


def entries_in(frame: bytes) -> int:
    return len(wire.decode(frame).message.get("entries", ()))


def held(stage: InstallCluster, name: str) -> int:
    """Return the number of snapshot bytes that `name` has written."""
    return sum(install.bytes_held for install in stage.nodes[name].core.receiving.installs())
