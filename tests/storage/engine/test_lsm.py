"""The LSM engine's reads, writes and limits. For crashes and damage, see test_lsm_crash."""

from __future__ import annotations

import errno
import os
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from storage import files
from storage.engine import block, manifest
from storage.engine.lsm import Lsm
from storage.engine.maintenance import Maintenance
from storage.engine.options import Options
from storage.engine.tables import UNUSED_S
from storage.errors import DamagedHistory, DirectoryInUse, TooManyViews, UnknownFormat, ViewExpired, WriteFailed

SMALL = Options(memtable_bytes=20_000, block_bytes=512, table_bytes=4_000, level1_bytes=16_000)


@pytest.fixture
def lsm(tmp_path: Path) -> Iterator[Lsm]:
    engine = Lsm.open(tmp_path, SMALL)
    yield engine
    engine.close()


def key(number: int) -> bytes:
    return b"row %06d" % number


def fill(lsm: Lsm, first: int, last: int, *, keys: int = 1_000_000) -> None:
    """Entry n writes row n % keys."""
    for index in range(first, last + 1):
        lsm.apply(index, [(key(index % keys), b"%d of the entry" % index)])
        if lsm.backlog():
            lsm.flush(rotate=False)
            settle(lsm)


def settle(lsm: Lsm) -> None:
    while lsm.compact_once():
        pass


def everything(lsm: Lsm) -> dict[bytes, bytes]:
    with lsm.view() as view:
        return dict(view.scan(b"", None))


def test_a_row_is_found_in_memory_in_a_table_and_after_a_compaction(lsm: Lsm) -> None:
    lsm.apply(1, [(b"a", b"1"), (b"b", b"2")])
    assert (lsm.get(b"a"), lsm.get(b"b"), lsm.get(b"c")) == (b"1", b"2", None)
    lsm.flush()
    assert (lsm.get(b"a"), lsm.get(b"b"), lsm.get(b"c")) == (b"1", b"2", None)
    fill(lsm, 2, 1500)
    lsm.flush()
    settle(lsm)
    assert lsm.stats().counters.compactions > 0
    assert (lsm.get(b"a"), lsm.get(key(700)), lsm.get(b"c")) == (b"1", b"700 of the entry", None)


@pytest.mark.skipif(not Path("/proc/self/fd").is_dir(), reason="lists open files through /proc")
def test_tables_and_blocks_that_are_no_longer_read_leave_the_memory(lsm: Lsm, tmp_path: Path) -> None:
    def open_tables() -> int:
        paths = (os.path.realpath(link) for link in Path("/proc/self/fd").iterdir())
        return sum(path.startswith(str(tmp_path)) and path.endswith(".sst") for path in paths)

    def sweep(periods: float) -> None:
        with mock.patch("storage.engine.lsm.time", monotonic=lambda: began + periods * UNUSED_S):
            lsm.sweep()

    fill(lsm, 1, 3000)
    lsm.flush()
    settle(lsm)
    rows, began = everything(lsm), time.monotonic()
    tables, block_bytes = open_tables(), lsm.stats().block_cache_bytes
    assert tables == sum(lsm.stats().tables) > 5
    for periods in (1.1, 1.2, 2.0):
        sweep(periods)
        assert (open_tables(), lsm.stats().block_cache_bytes) == (tables, block_bytes)
    assert lsm.get(key(700)) == rows[key(700)]
    sweep(2.2)
    assert open_tables() == 1
    assert 0 < lsm.stats().block_cache_bytes < 2 * SMALL.block_bytes
    sweep(3.3)
    assert (open_tables(), lsm.stats().block_cache_bytes) == (0, 0)
    assert everything(lsm) == rows


def test_the_newest_version_wins_in_every_level(lsm: Lsm) -> None:
    for index in range(1, 6):
        lsm.apply(index, [(b"a", b"%d" % index)])
        lsm.flush()
    assert lsm.stats().tables[0] == 5
    assert lsm.get(b"a") == b"5" and everything(lsm) == {b"a": b"5"}
    settle(lsm)
    assert lsm.stats().rows == 1
    assert lsm.get(b"a") == b"5" and everything(lsm) == {b"a": b"5"}


def test_applying_an_entry_twice_is_ignored(lsm: Lsm) -> None:
    lsm.apply(7, [(b"a", b"1")])
    lsm.apply(7, [(b"a", b"2")])
    lsm.apply(6, [(b"a", b"3")])
    assert lsm.get(b"a") == b"1" and lsm.last_index == 7


def test_tombstones_are_dropped_at_the_bottom_level(lsm: Lsm) -> None:
    fill(lsm, 1, 300)
    lsm.flush()
    settle(lsm)
    lsm.apply(301, [(key(number), None) for number in range(1, 301)])
    assert everything(lsm) == {}
    lsm.flush()
    assert lsm.get(key(5)) is None and everything(lsm) == {}
    for index in range(302, 306):
        lsm.apply(index, [(b"other", b"x")])
        lsm.flush()
    settle(lsm)
    assert everything(lsm) == {b"other": b"x"}
    assert lsm.stats().rows == 1  # neither the rows nor their deletions


def test_a_tombstone_stays_while_a_deeper_level_holds_the_row(lsm: Lsm) -> None:
    fill(lsm, 1, 2500)
    lsm.flush()
    settle(lsm)
    assert lsm.stats().tables[2] > 0
    with lsm.view() as view:
        deep = next(part for part in view.tables if part.level == 2).info.min_key
    lsm.apply(2501, [(deep, None)])
    lsm.flush()
    for index in range(2502, 2505):
        lsm.apply(index, [(deep + b"!", b"x")])
        lsm.flush()
    assert lsm.compact_once()  # level 0 into level 1
    assert lsm.get(deep) is None
    settle(lsm)
    assert lsm.get(deep) is None


def test_scans_are_ordered_half_open_and_reversible(lsm: Lsm) -> None:
    fill(lsm, 1, 900)
    expected = [(key(number), b"%d of the entry" % number) for number in range(100, 800)]
    with lsm.view() as view:
        assert list(view.scan(key(100), key(800))) == expected
        assert list(view.scan(key(100), key(800), reverse=True)) == expected[::-1]
        assert list(view.scan(key(800), key(100))) == []
        assert list(view.scan(key(100), key(100))) == []


def test_scans_sort_any_number_of_new_keys(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, Options())
    with mock.patch("storage.engine.memtable.RUN_KEYS", 7):
        expected: dict[bytes, bytes] = {}
        for index, count in enumerate((0, 1, 7, 50, 3, 600), 1):
            rows = [(key(number * 7_919 % 1_000), b"%d of %d" % (number, index)) for number in range(count)]
            lsm.apply(index, [*rows, (key(5), b"once"), (key(5), b"twice")])
            expected |= {**dict(rows), key(5): b"twice"}
            with lsm.view() as view:
                assert list(view.scan(b"", None)) == sorted(expected.items())
                inside = [row for row in sorted(expected.items(), reverse=True) if key(100) <= row[0] < key(900)]
                assert list(view.scan(key(100), key(900), reverse=True)) == inside
        lsm.flush()
        assert everything(lsm) == expected
    lsm.close()


def test_a_view_is_stable_across_writes_flushes_and_compactions(lsm: Lsm) -> None:
    fill(lsm, 1, 400, keys=50)
    before = everything(lsm)
    with lsm.view() as view:
        fill(lsm, 401, 2000, keys=70)
        lsm.apply(2001, [(key(number), None) for number in range(30)])
        lsm.flush()
        settle(lsm)
        assert dict(view.scan(b"", None)) == before
        assert all(view.get(key(number)) == before.get(key(number)) for number in range(70))
        assert view.index == 400
    assert len(everything(lsm)) == 40


def test_a_hot_row_costs_one_version_and_one_more_for_every_view(lsm: Lsm) -> None:
    for index in range(1, 2000):
        lsm.apply(index, [(b"account", b"%d" % index)])
    alone = lsm.stats().memory_bytes
    assert alone < 400
    views = []
    for index in range(2000, 2005):
        views.append(lsm.view())
        for step in range(10):
            lsm.apply(index * 10 + step, [(b"account", b"%d" % index)])
    assert lsm.stats().memory_bytes < 7 * 400
    assert [view.get(b"account") for view in views] == [b"1999", b"2000", b"2001", b"2002", b"2003"]


def test_tables_and_memory_scan_add_up_to_the_view(lsm: Lsm) -> None:
    """Read the view as a query worker does: the newest source that has a key wins."""
    fill(lsm, 1, 2500, keys=900)
    lsm.apply(2501, [(key(number), None) for number in range(0, 900, 7)])
    with lsm.view() as view:
        rows: dict[bytes, bytes | None] = {}
        for part in reversed(view.tables):
            assert part.info.rows == len(list(part.scan()))
            rows.update(part.scan())
        rows.update(view.memory_scan(b"", None))
        assert {name: value for name, value in rows.items() if value is not None} == dict(view.scan(b"", None))
        assert len({part.id for part in view.tables}) == len(view.tables)


def test_an_open_view_keeps_its_tables_on_disk(lsm: Lsm, tmp_path: Path) -> None:
    for index in range(1, 5):
        lsm.apply(index, [(b"a", b"%d" % index)])
        lsm.flush()
    with lsm.view() as view:
        assert lsm.compact_once()
        assert len(list(tmp_path.glob("*.sst"))) == 5 and lsm.stats().obsolete_tables == 4
        assert view.get(b"a") == b"4"
    lsm.sweep()
    assert len(list(tmp_path.glob("*.sst"))) == 1 and lsm.stats().obsolete_tables == 0


def test_old_views_expire(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, Options(view_seconds=0.0, block_bytes=512))
    lsm.apply(1, [(key(number), b"x") for number in range(1000)])
    view = lsm.view()
    rows = view.scan(b"", None)
    next(rows)
    lsm.sweep()
    with pytest.raises(ViewExpired, match="try again"):
        list(rows)
    with pytest.raises(ViewExpired):
        view.get(b"a")
    view.close()
    lsm.close()


def test_the_number_of_views_is_limited(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, Options(views_max=2))
    with lsm.view(), lsm.view(), pytest.raises(TooManyViews):
        lsm.view()
    lsm.view().close()
    lsm.close()


def test_writes_block_only_when_all_memtables_are_full(lsm: Lsm) -> None:
    index = 0
    while not lsm.backlog():
        index += 1
        lsm.apply(index, [(key(index), b"x" * 100)])
    assert lsm.needs_flush() and lsm.stats().frozen == 4 and lsm.stats().tables[0] == 0
    while lsm.stats().tables[0] == 0:
        index += 1
        lsm.apply(index, [(key(index), b"x" * 100)])
    assert lsm.stats().memory_bytes < 3 * SMALL.memtable_bytes
    assert len(everything(lsm)) == index


def test_delete_range_hides_old_rows_at_once_and_keeps_new_ones(lsm: Lsm, tmp_path: Path) -> None:
    fill(lsm, 1, 2000)
    with lsm.view() as before:
        lsm.delete_range(key(0), key(1500))
        assert len(list(before.scan(b"", None))) == 2000
    lsm.apply(2001, [(key(3), b"new")])
    rows = {key(number): b"%d of the entry" % number for number in range(1500, 2001)} | {key(3): b"new"}
    for _ in range(2):
        assert everything(lsm) == rows
        with lsm.view() as view:
            assert dict(view.scan(b"", None, reverse=True)) == rows
        assert lsm.get(key(2)) is None and lsm.get(key(1499)) is None and lsm.get(key(1500)) is not None
        lsm.flush()
        settle(lsm)
    lsm.close()
    lsm = Lsm.open(tmp_path, SMALL)
    assert everything(lsm) == rows
    lsm.delete_range(b"", b"z")
    assert everything(lsm) == {} and sum(lsm.stats().tables) == 0
    lsm.close()


def test_entries_without_rows_become_durable_too(lsm: Lsm) -> None:
    lsm.apply(5, [])
    assert lsm.durable_index == 0
    lsm.flush()
    assert lsm.durable_index == 5 and sum(lsm.stats().tables) == 0


def test_a_checkpoint_opens_as_an_independent_engine(lsm: Lsm, tmp_path: Path) -> None:
    fill(lsm, 1, 1500)
    lsm.flush()
    rows = everything(lsm)
    state = lsm.checkpoint(tmp_path / "copy")
    fill(lsm, 1501, 3000)
    lsm.flush()
    settle(lsm)
    copy = Lsm.open(tmp_path / "copy", SMALL)
    assert copy.last_index == copy.durable_index == state.durable_index == 1500
    assert everything(copy) == rows
    assert sum(copy.verify()) > 0
    copy.close()


def test_the_directory_is_locked(lsm: Lsm, tmp_path: Path) -> None:
    with pytest.raises(DirectoryInUse):
        Lsm.open(tmp_path)


def test_an_oversized_key_or_value_rejects_the_whole_entry(lsm: Lsm) -> None:
    for row in ((b"", b"x"), (b"k" * 5000, b"x"), (b"k", b"x" * (8 * 1024 * 1024 + 1))):
        with pytest.raises(ValueError, match=r"entry 1: a (key|value) of"):
            lsm.apply(1, [(b"a", b"1"), row])
    assert lsm.last_index == 0 and lsm.get(b"a") is None


def test_a_newer_format_is_refused_and_not_touched(tmp_path: Path) -> None:
    Lsm.open(tmp_path).close()
    with mock.patch.object(manifest, "FORMAT", 3):
        files.replace(tmp_path / "manifest", manifest.pack_state(manifest.State()))
    before = (tmp_path / "manifest").read_bytes()
    with pytest.raises(UnknownFormat, match=r"a history of format 3; a later release .* reads formats up to 2"):
        Lsm.open(tmp_path)
    assert (tmp_path / "manifest").read_bytes() == before


def test_tables_without_a_manifest_are_damage(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path)
    lsm.apply(1, [(b"a", b"1")])
    lsm.flush()
    lsm.close()
    (tmp_path / "manifest").unlink()
    with pytest.raises(DamagedHistory, match="the manifest is missing"):
        Lsm.open(tmp_path)
    assert len(list(tmp_path.glob("*.sst"))) == 1


@pytest.mark.integration
def test_maintenance_runs_concurrently_with_readers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.engine.maintenance.BUSY_S", 0.1)  # the scrubber waits this long after the last write
    lsm = Lsm.open(tmp_path, SMALL)
    errors: list[Exception] = []
    maintenance = Maintenance(
        lsm, errors.append, bytes_per_second=10**9, scrub_bytes_per_second=10**9, scrub_pause_s=0.0
    )
    maintenance.start()
    done = threading.Event()

    def read() -> None:
        try:
            while not done.is_set():
                with lsm.view() as view:
                    rows = [int(value) for _, value in view.scan(b"", None)]
                    # Entry n writes n under one of 300 keys: a view holds exactly the newest 300 entries.
                    first = max(1, view.index - 299)
                    assert sorted(rows) == list(range(first, view.index + 1))
        except Exception as error:
            errors.append(error)

    readers = [threading.Thread(target=read) for _ in range(2)]
    for reader in readers:
        reader.start()
    for index in range(1, 2501):
        lsm.apply(index, [(key(index % 300), b"%d" % index)])
        while lsm.backlog():
            time.sleep(0.001)
    maintenance.request_flush()
    while lsm.durable_index < 2500 or maintenance.scrubber.rounds < 2:
        assert not errors, errors
        time.sleep(0.01)
    done.set()
    for reader in readers:
        reader.join()
    maintenance.stop()
    assert not errors, errors
    assert lsm.stats().counters.compactions > 0
    lsm.close()


def test_compaction_is_deferred_under_heavy_writes(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, replace(SMALL, level0_tables=2, level0_tables_max=24))
    maintenance, index = Maintenance(lsm, lambda error: pytest.fail(str(error)), scrub_pause_s=1e9), 0

    def flushed() -> int:
        """Fill one more memtable, wait for the thread to go idle, and return the number of level 0 tables."""
        nonlocal index
        while not lsm.needs_flush():
            index += 1
            lsm.apply(index, [(key(index), b"x" * 100)])
        while maintenance._step():
            pass
        return lsm.stats().tables[0]

    assert [flushed() for _ in range(9)] == [1, 2, 3, 4, 5, 0, 1, 2, 3]
    maintenance._busy_until = 0.0  # a lull
    while maintenance._step():
        pass
    assert lsm.stats().tables[0] == 0 and len(everything(lsm)) == index
    lsm.close()


def test_compaction_under_heavy_writes_speeds_up_as_level_0_fills(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, replace(SMALL, level0_tables_max=8))
    maintenance = Maintenance(lsm, lambda error: pytest.fail(str(error)))

    def slowdown() -> float:
        with mock.patch.object(maintenance._compaction, "spend") as spend:
            maintenance._pace_compaction(100_000)
        return round(sum(call.args[0] for call in spend.call_args_list) / 100_000, 1)

    assert slowdown() == 1  # no heavy writes
    maintenance._busy_until, found = float("inf"), []
    for index in range(1, 8):
        fill(lsm, index, index)
        lsm.flush()
        found.append(slowdown())
    assert found == [64, 64, 22.6, 8, 2.8, 1, 1]
    lsm.close()


def test_a_compaction_is_urgent_while_an_erasure_waits_for_it(lsm: Lsm) -> None:
    for index in range(1, 5):
        fill(lsm, index, index)
        lsm.flush()
    eraser = threading.Thread(target=lsm.delete_range, args=(key(1), key(2)))

    def pace(_size: int) -> None:
        if eraser.ident is None:
            assert lsm.compaction_urgency() == 0
            eraser.start()
            deadline = time.monotonic() + 60
            while lsm.compaction_urgency() < 1:
                assert time.monotonic() < deadline
                time.sleep(0.001)

    assert lsm.compact_once(pace=pace)
    eraser.join()
    assert lsm.compaction_urgency() == 0 and len(everything(lsm)) == 3


@pytest.mark.integration
def test_a_full_disk_loses_nothing_and_is_tried_again(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, SMALL)
    fill(lsm, 1, 100)
    full = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    for name in ("pwrite", "fdatasync", "open"):
        with mock.patch.object(files.os, name, side_effect=full), pytest.raises(WriteFailed) as caught:
            lsm.flush()
        assert caught.value.disk_full
        assert lsm.durable_index == 0 and len(everything(lsm)) == 100
        assert [path for path in tmp_path.glob("*.sst") if path.stat().st_size] == []
    errors: list[Exception] = []
    maintenance = Maintenance(lsm, errors.append)
    with mock.patch.object(files.os, "pwrite", side_effect=full):
        maintenance.start()
        while not maintenance.disk_full:
            time.sleep(0.001)
    while maintenance.disk_full or lsm.needs_flush():
        time.sleep(0.001)
    maintenance.stop()
    assert errors == [] and lsm.durable_index == 100 and len(everything(lsm)) == 100
    lsm.close()


def test_the_next_commit_settles_a_half_failed_commit(tmp_path: Path) -> None:
    """The manifest sync fails on a full disk. The edit may or may not survive a crash, so its table must stay."""
    lsm = Lsm.open(tmp_path, SMALL)
    lsm.apply(1, [(b"a", b"1")])
    real, calls = os.fdatasync, []

    def fdatasync(fd: int) -> None:
        calls.append(fd)
        if len(calls) == 2:  # the first sync is the table's
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        real(fd)

    with mock.patch.object(files.os, "fdatasync", fdatasync), pytest.raises(WriteFailed):
        lsm.flush()
    crashed = manifest.load(tmp_path / manifest.NAME)
    assert crashed is not None and [info.number for info in crashed.tables()] == [1]
    assert (tmp_path / "00000001.sst").exists()
    lsm.flush()
    lsm.sweep()
    assert [path.name for path in tmp_path.glob("*.sst")] == ["00000002.sst"]
    lsm.close()
    lsm = Lsm.open(tmp_path, SMALL)
    assert lsm.durable_index == 1 and lsm.get(b"a") == b"1"
    lsm.close()


def test_a_disk_error_ends_maintenance_and_is_reported_once(tmp_path: Path) -> None:
    lsm = Lsm.open(tmp_path, SMALL)
    fill(lsm, 1, 100)
    errors: list[Exception] = []
    maintenance = Maintenance(lsm, errors.append)
    maintenance.request_flush()
    with mock.patch.object(files.os, "fdatasync", side_effect=OSError(errno.EIO, os.strerror(errno.EIO))):
        maintenance.start()
        while not errors:
            time.sleep(0.001)
    maintenance.stop()
    assert len(errors) == 1 and isinstance(errors[0], WriteFailed) and not errors[0].disk_full
    assert lsm.durable_index == 0 and len(everything(lsm)) == 100
    lsm.close()


def test_the_scrubber_finds_a_bit_that_flipped_while_the_engine_was_open(lsm: Lsm, tmp_path: Path) -> None:
    fill(lsm, 1, 100)
    lsm.flush()
    assert len(everything(lsm)) == 100  # every block was checked once
    path = tmp_path / "00000001.sst"
    with path.open("r+b") as file:
        file.seek(100)
        byte = file.read(1)[0]
        file.seek(100)
        file.write(bytes([byte ^ 4]))
    errors: list[Exception] = []
    maintenance = Maintenance(lsm, errors.append)
    maintenance.start()
    while not errors:
        time.sleep(0.001)
    maintenance.stop()
    assert isinstance(errors[0], DamagedHistory) and errors[0].path == path


def decoded_blocks(lsm):
    """Verify the engine, and return how many blocks that decoded."""
    with mock.patch.object(block, "rows", wraps=block.rows) as rows:
        sum(lsm.verify())
    return rows.call_count


def test_verification_decodes_each_table_once(lsm):
    fill(lsm, 1, 100)
    lsm.flush()
    assert decoded_blocks(lsm) > 1
    assert decoded_blocks(lsm) == 0
    fill(lsm, 101, 101)
    lsm.flush()
    assert decoded_blocks(lsm) == 1


def test_a_later_verification_finds_damage_at_every_byte(lsm, tmp_path):
    fill(lsm, 1, 40)
    lsm.flush()
    sizes = list(lsm.verify())
    assert list(lsm.verify()) == sizes
    path = tmp_path / "00000001.sst"
    intact = path.read_bytes()
    for offset in range(len(intact)):
        damaged = bytearray(intact)
        damaged[offset] ^= 4
        with path.open("r+b") as file:
            file.write(damaged)
        with pytest.raises(DamagedHistory):
            sum(lsm.verify())


def test_stop_aborts_a_running_compaction(lsm: Lsm, tmp_path: Path) -> None:
    for index in range(1, 5):
        lsm.apply(index, [(key(number), b"%d" % index) for number in range(200)])
        lsm.flush()
    maintenance = Maintenance(lsm, lambda error: pytest.fail(str(error)), bytes_per_second=1)  # a block takes minutes
    maintenance.start()
    while len(list(tmp_path.glob("*.sst"))) < 5:
        time.sleep(0.001)
    maintenance.stop()
    assert lsm.stats().tables[0] == 4 and len(list(tmp_path.glob("*.sst"))) == 4
    settle(lsm)
    assert everything(lsm) == {key(number): b"4" for number in range(200)}


def test_blocks_are_compressed_by_level_and_by_prefix(tmp_path: Path) -> None:
    options = Options(zstd_levels=(0, 1), zstd_by_prefix=((b"fast", 0),), level0_tables=1)
    sizes = {}
    for prefix in (b"fast", b"slow"):
        lsm = Lsm.open(tmp_path / prefix.decode(), options)
        lsm.apply(1, [(prefix + b"%06d" % number, b"the same value" * 5) for number in range(2000)])
        lsm.flush()
        sizes[prefix, 0] = lsm.stats().bytes[0]
        assert lsm.compact_once()
        sizes[prefix, 1] = lsm.stats().bytes[1]
        assert len(everything(lsm)) == 2000
        lsm.close()
    assert sizes[b"fast", 0] == sizes[b"fast", 1] == sizes[b"slow", 0] > 5 * sizes[b"slow", 1]


def test_compaction_splits_output_at_the_table_size(lsm: Lsm) -> None:
    fill(lsm, 1, 3000)
    lsm.flush()
    settle(lsm)
    with lsm.view() as view:
        deep = [part.info.size for part in view.tables if part.level > 0]
    assert len(deep) > 3 and max(deep) < 2 * SMALL.table_bytes


@pytest.mark.parametrize(
    ("field", "value"), [("memtable_bytes", 0), ("level0_tables_max", 1), ("level_factor", 1), ("table_bytes", -1)]
)
def test_an_invalid_option_is_rejected_by_name(field: str, value: int) -> None:
    with pytest.raises(ValueError, match=f"{field} is {value}"):
        Options(**{field: value})


def test_a_closed_engine_has_no_file_open(tmp_path):
    """Windows cannot rename a directory with an open file, and may not be able to delete it."""
    lsm = Lsm.open(tmp_path)
    lsm.apply(1, [(b"key", b"value")])
    lsm.flush()
    lsm.close()
    lsm = Lsm.open(tmp_path)  # opens every table
    lsm.close()
    assert [path for path in Path("/proc/self/fd").iterdir() if path.resolve().is_relative_to(tmp_path)] == []
