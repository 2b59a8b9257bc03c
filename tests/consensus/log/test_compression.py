"""Older log entries are compressed in memory, and still read, replayed and replicated whole."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from chaos.sim.clock import virtual_time
from consensus.log import compression, entry
from consensus.log.journal import Journal
from tests.consensus.manual_cluster import Simulation


@pytest.fixture(autouse=True)
def few_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "NEWEST_KEPT", 3)


def batch(index: int, term: int = 1) -> bytes:
    return entry.encode(index, [b"order %d of entry %d in term %d" % (one, index, term) for one in range(300)])


def test_a_long_log_takes_a_fraction_of_its_size_in_memory(tmp_path: Path) -> None:
    log = Journal(tmp_path, "test/a")
    for index in range(1, 201):
        log.add(batch(index), index, 1)
    log.close()
    tracemalloc.start()
    try:
        again = Journal(tmp_path, "test/a")
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < again.size_bytes / 3
    assert [again.at(index) for index in range(1, 201)] == [(batch(index), index, 1) for index in range(1, 201)]
    again.close()


def test_entries_that_replace_or_follow_dropped_ones_read_whole(tmp_path: Path) -> None:
    log = Journal(tmp_path, "test/a")
    for index in range(1, 21):
        log.add(batch(index), index, 1)
    log.deleteEntriesFrom(10)
    log.setRaftCommitIndex(10)
    for index in range(11, 31):
        log.add(batch(index, 2), index, 2)
        log.setRaftCommitIndex(index)
        log.drop_prefix(index - 1 if index == 15 else 0)
    assert [log.at(index) for index in range(15, 31)] == [(batch(index, 2), index, 2) for index in range(15, 31)]
    log.close()


@pytest.fixture
def simulation(tmp_path: Path) -> Iterator[Simulation]:
    with virtual_time(), closing(Simulation(tmp_path, 1)) as simulation:
        yield simulation


def test_a_lagging_follower_catches_up_from_compressed_entries(simulation: Simulation) -> None:
    simulation.run_calmly(1.0)
    (leader,) = simulation.leaders()
    behind = next(node for node in simulation.nodes.values() if node is not leader)
    pair = frozenset((leader.name, behind.name))
    simulation.cut.add(pair)
    simulation.link(pair, False)
    for number in range(10):
        leader.core.propose([b"%d" % number * 600], lambda _: None, 5.0)
        simulation.run_calmly(0.02)
    assert leader.journal.compressed_to > behind.journal.last_index
    simulation.cut.clear()
    simulation.dial()
    simulation.run_calmly(1.0)
    assert behind.core.applied_index == leader.core.applied_index == leader.journal.last_index
    assert behind.machine.digest() == leader.machine.digest()
