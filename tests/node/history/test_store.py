"""The history store under crashes, snapshots and backpressure."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest
import trio

from consensus.errors import Overloaded
from node.exchange.machine import Machine
from node.history import store
from node.history.store import History, staggered_options
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import history, keys
from storage.engine.options import Options
from tests.node.exchange.stream import Entries, run

Rows = list[tuple[bytes, bytes]]


@pytest.fixture(scope="module")
def log() -> Entries:
    return run(21, 2_000)[1]


class Site:
    """A machine with its on-disk history. `crash` discards what is in memory."""

    def __init__(self, directory: Path, machine: Machine | None = None, *, backlog: int = 20_000) -> None:
        self.machine = machine or Machine()
        self.candles, self.quotes = Candles(), Quotes()
        options = Options(memtable_bytes=96 * 1024, memtables_max=2, level0_tables_max=4)
        self.history = History(
            directory,
            self.machine,
            self.candles,
            self.quotes,
            options=options,
            backlog_commands=backlog,
        )
        self.history.open()

    def apply(self, log: Entries) -> None:
        for index, time_ns, raws in log:
            self.history.observe(index, time_ns, raws, self.machine.apply(index, time_ns, raws))

    def rows(self) -> Rows:
        self.history.drain()
        with self.history.lsm.view() as view:
            return [row for table in history.TABLES for row in view.scan(table.prefix(), keys.after(table.prefix()))]

    def gaps(self) -> list[tuple[int, int]]:
        return [(missing.first_index, missing.last_index) for missing in self.history.missing()]

    def crash(self) -> None:
        self.history.close()


@pytest.fixture
def sites() -> Iterator[list[Site]]:
    opened: list[Site] = []
    yield opened
    for site in opened:
        site.history.close()


@pytest.mark.integration
def test_replay_after_a_crash_rebuilds_unflushed_rows_without_duplicates(
    tmp_path: Path, log: Entries, sites: list[Site]
) -> None:
    whole = Site(tmp_path / "whole")
    sites.append(whole)
    whole.apply(log)
    expected = whole.rows()
    for cut, flushed in ((300, 0), (300, 200), (500, 500)):
        directory = tmp_path / f"crashed{cut}-{flushed}"
        first = Site(directory)
        first.apply(log[:flushed])
        first.history.drain()
        first.history.lsm.flush()
        first.apply(log[flushed:cut])
        first.history.drain()
        first.crash()
        again = Site(directory)
        sites.append(again)
        again.apply(log)
        assert again.rows() == expected
        assert again.gaps() == []
        with again.history.lsm.view() as view:  # queries read each source separately (`storage.queries.dataframes`)
            sources = [view.memory_scan(b"", None), *(part.scan() for part in view.tables)]
            assert sum(1 for source in sources for _ in source) == len(expected)


@pytest.mark.integration
def test_installing_a_snapshot_records_the_gap(tmp_path: Path, log: Entries, sites: list[Site]) -> None:
    whole = Site(tmp_path / "whole")
    sites.append(whole)
    whole.apply(log)
    first = Site(tmp_path / "lagging")
    first.apply(log[:100])
    first.history.drain()
    first.history.lsm.flush()
    first.crash()
    leader = Site(tmp_path / "leader")
    sites.append(leader)
    leader.apply(log[:300])
    leader.history.drain()
    installed = Site(tmp_path / "lagging", Machine.restore(list(leader.machine.snapshot())))
    sites.append(installed)
    installed.candles.restore(leader.candles.held(), leader.candles.opened_ns)
    installed.quotes.restore(leader.quotes.held())
    installed.history.begin()
    installed.apply(log[300:])
    last, restored = log[99][0], log[299][0]
    assert installed.gaps() == [(last + 1, restored)]
    assert installed.rows() == [row for row in whole.rows() if not last < keys.tail_of(row[0])[0] <= restored]
    installed.history.lsm.flush()
    installed.crash()
    assert gaps_of(tmp_path / "lagging", sites) == [(last + 1, restored)]


def gaps_of(directory: Path, sites: list[Site]) -> list[tuple[int, int]]:
    again = Site(directory)
    sites.append(again)
    return again.gaps()


async def test_a_snapshot_is_complete_only_when_the_history_is_durable(
    tmp_path: Path, log: Entries, sites: list[Site]
) -> None:
    site = Site(tmp_path)
    sites.append(site)
    index = log[99][0]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(site.history.run)
        site.apply(log[:100])
        site.history.drain()
        assert site.history.lsm.durable_index < index
        with trio.fail_after(100):
            await site.history.flushed(index)
        assert site.history.lsm.durable_index >= index
        nursery.cancel_scope.cancel()


@pytest.mark.integration
async def test_the_task_writes_in_slices_and_a_reader_waits_for_its_entry(
    tmp_path: Path, log: Entries, sites: list[Site]
) -> None:
    site = Site(tmp_path)
    sites.append(site)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(site.history.run)
        site.apply(log)
        assert site.history.index < log[-1][0]
        with trio.fail_after(100):
            await site.history.reached(log[-1][0])
        nursery.cancel_scope.cancel()


@pytest.mark.integration
def test_backlog_rejects_commands_and_builds_rows_inline_at_twice_the_limit(
    tmp_path: Path, log: Entries, sites: list[Site]
) -> None:
    site = Site(tmp_path, backlog=50)
    sites.append(site)
    assert site.history.overload() is None
    refused = 0
    for entry in log:
        site.apply([entry])
        refused += isinstance(site.history.overload(), Overloaded)
        assert site.history._waiting <= 100  # the hard limit
    assert refused
    site.history.drain()
    pressed = site.history.overload()  # the disk falls behind, because nothing flushes here
    assert "the disk of this node does not keep up with its history" in str(pressed)
    site.history.lsm.flush()
    while site.history.lsm.compact_once():
        pass
    assert site.history.overload() is None
    assert site.history.index == log[-1][0]


@pytest.fixture
def small_batch(monkeypatch):
    """Entries whose rows are all built in one time slice."""
    monkeypatch.setattr(store, "SLICE_S", 100.0)
    entries = run(21, 150)[1]
    assert len(entries) > 15
    return entries


def test_rows_that_are_built_in_spare_time_are_the_same_and_appear_together(tmp_path, small_batch, sites):
    sites += [Site(tmp_path / "spare" / "history"), Site(tmp_path / "whole" / "history")]
    spare, whole = sites
    for entry in small_batch:
        spare.apply([entry])
        spare.history.use_spare_time(lambda: False)
        assert not spare.candles.is_behind
    assert spare.history.index == 0
    whole.apply(small_batch)
    assert spare.rows() == whole.rows() != []
    assert spare.history.waiting == 0


@pytest.mark.parametrize(
    ("pauses", "slice_s", "built"),
    [([True], 100.0, 0), ([False, False, True], 100.0, 2), ([False], 0.0, 1)],
    ids=["a message waits", "a message arrives", "the slice ends"],
)
def test_spare_time_ends_with_a_message_or_a_time_slice(
    tmp_path, small_batch, sites, monkeypatch, pauses, slice_s, built
):
    monkeypatch.setattr(store, "SLICE_S", slice_s)
    sites.append(Site(tmp_path))
    sites[0].apply(small_batch)
    sites[0].history.use_spare_time(mock.Mock(side_effect=pauses))
    assert len(sites[0].history._rows._notes) == len(small_batch) - built


async def test_a_failure_in_spare_time_stops_the_task_and_stores_nothing(tmp_path, small_batch, sites):
    sites.append(Site(tmp_path))
    site = sites[0]
    site.apply(small_batch)
    with mock.patch.object(site.history._rows._recorder, "observe", side_effect=OSError("a row is lost")):
        site.history.use_spare_time(lambda: False)
    site.history.use_spare_time(lambda: False)
    with pytest.raises(OSError, match="a row is lost"):
        await site.history.run()
    assert site.history.index == 0


def test_neighbouring_nodes_flush_at_different_sizes() -> None:
    sizes = [staggered_options(position).memtable_bytes for position in range(7)]
    assert sizes[0] == Options().memtable_bytes
    assert all(len(set(sizes[first : first + 3])) == 3 for first in range(5))
    assert max(sizes) < 2 * sizes[0]
