"""Flushes and compactions in a worker process, and compactions that copy whole blocks."""

from __future__ import annotations

import errno
import os
import random
import signal
import struct
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from storage import files
from storage.engine import block
from storage.engine.lsm import Lsm
from storage.engine.options import Options
from storage.errors import DamagedHistory, WriteFailed

HERE = Options(block_bytes=512, table_bytes=20_000, level0_tables=2, level1_bytes=30_000, level_factor=2)
IN_WORKER = replace(HERE, worker_rows_min=1)
Model = dict[bytes, bytes]


@pytest.fixture
def lsm(tmp_path: Path) -> Iterator[Lsm]:
    with closing(Lsm.open(tmp_path, IN_WORKER)) as engine:
        yield engine


def append(lsm: Lsm, model: Model, rng: random.Random, accounts: int = 3) -> None:
    """Apply an entry whose keys look like the history's: an account, then the log index."""
    index = lsm.last_index + 1
    rows = [
        (b"account %03d" % rng.randrange(accounts) + struct.pack(">QI", index, number), rng.randbytes(8) * 4)
        for number in range(600)
    ]
    lsm.apply(index, rows)
    model.update(rows)


def two_tables(lsm: Lsm) -> Model:
    model: Model = {}
    for seed in range(2):
        append(lsm, model, random.Random(seed))
        lsm.flush()
    return model


def check(lsm: Lsm, model: Model) -> None:
    with lsm.view() as view:
        assert list(view.scan(b"", None)) == sorted(model.items())
    assert all(lsm.get(key) == model[key] for key in list(model)[::17])
    assert sum(lsm.verify())


def tables(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.glob("*.sst")}


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(6))
def test_compactions_that_copy_blocks_keep_exactly_the_newest_rows(tmp_path: Path, seed: int) -> None:
    rng, model = random.Random(seed), Model()
    with closing(Lsm.open(tmp_path, replace(IN_WORKER if seed == 0 else HERE, level0_tables_max=8))) as lsm:
        for _ in range(12):
            append(lsm, model, rng, rng.choice((1, 3, 3, 200)))
            if rng.random() < 0.4:
                changed = [(key, rng.choice((b"", b"new", None))) for key in rng.sample(list(model), 3)]
                lsm.apply(lsm.last_index + 1, changed)
                model = {key: value for key, value in (model | dict(changed)).items() if value is not None}
            if rng.random() < 0.15:
                start, end = sorted(rng.sample(list(model), 2))
                lsm.delete_range(start, end)
                model = {key: value for key, value in model.items() if not start <= key < end}
            lsm.flush()
            while lsm.compact_once(hurry=rng.random() < 0.5):
                pass
        check(lsm, model)
        with lsm.view() as view:
            for part in view.tables:
                reader = lsm._tables.reader(part.info)
                keys = [key for rows in reader.scan(b"", None) for key, _ in rows]
                assert (part.info.rows, part.info.min_key, part.info.max_key) == (len(keys), keys[0], keys[-1])


def test_most_blocks_of_a_few_busy_accounts_are_not_decoded(tmp_path: Path) -> None:
    with closing(Lsm.open(tmp_path, HERE)) as lsm:
        model = two_tables(lsm)
        blocks = sum(lsm._tables.reader(info).block_count for info in lsm._state.tables())
        with mock.patch.object(block, "rows", wraps=block.rows) as decode:
            assert lsm.compact_once()
        assert 0 < decode.call_count < blocks / 5
        check(lsm, model)


@pytest.mark.integration
@pytest.mark.parametrize("quiet_accounts", [False, True])
def test_rows_of_busy_accounts_move_down_the_levels_without_being_rewritten(
    tmp_path: Path, quiet_accounts: bool
) -> None:
    rng, model = random.Random(0), Model()
    with closing(Lsm.open(tmp_path, replace(HERE, level0_tables_max=16, table_bytes=12_000))) as lsm:
        for _ in range(24):
            append(lsm, model, rng)
            if quiet_accounts:
                index = lsm.last_index + 1
                rows = [(b"account %03d+" % number + struct.pack(">QI", index, 0), b"row") for number in range(3)]
                lsm.apply(index, rows)
                model.update(rows)
            lsm.flush()
            while lsm.compact_once(hurry=True):
                pass
        stats = lsm.stats()
        assert stats.tables[3]
        assert stats.counters.compacted_bytes < 1.5 * sum(stats.bytes)
        assert sum(stats.bytes) / sum(stats.tables) > 12_000 / 4
        check(lsm, model)


def test_deeper_levels_are_compacted_while_level_0_is_deferred(tmp_path: Path) -> None:
    with closing(Lsm.open(tmp_path, replace(HERE, level1_bytes=1_000))) as lsm:
        two_tables(lsm)
        assert not lsm.compact_once(hurry=True)
        assert lsm.compact_once()
        assert lsm.compact_once(hurry=True)
        assert lsm.stats().tables[2]


@pytest.mark.integration
def test_the_worker_writes_the_same_rows_and_ends_with_the_engine(lsm: Lsm, tmp_path: Path) -> None:
    with mock.patch.object(block, "encode", side_effect=AssertionError("this process encoded a block")):
        model = two_tables(lsm)
        assert lsm.compact_once()
    check(lsm, model)
    with closing(Lsm.open(tmp_path / "here", HERE)) as here:
        two_tables(here)
        here.compact_once()
        assert here.stats().rows == lsm.stats().rows == len(model)
        check(here, model)
    pids = lsm._flush_worker.pid, lsm._compaction_worker.pid
    lsm.close()
    assert all(pid and not Path(f"/proc/{pid}").exists() for pid in pids)


@pytest.mark.integration
def test_a_killed_worker_costs_no_rows_and_is_replaced(lsm: Lsm, caplog: pytest.LogCaptureFixture) -> None:
    model = two_tables(lsm)
    killed = lsm._flush_worker.pid
    assert killed is not None
    os.kill(killed, signal.SIGKILL)
    for seed in (2, 3):
        append(lsm, model, random.Random(seed))
        lsm.flush()
    assert caplog.text.count("the node writes them itself") == 1
    assert lsm._flush_worker.pid not in (None, killed)
    check(lsm, model)


@pytest.mark.integration
def test_a_full_disk_or_damage_leaves_the_tables_unchanged(lsm: Lsm, tmp_path: Path) -> None:
    two_tables(lsm)
    before = tables(tmp_path)
    full = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    with mock.patch.object(files.os, "pwrite", side_effect=full), pytest.raises(WriteFailed) as caught:
        lsm.compact_once()
    assert caught.value.disk_full
    assert tables(tmp_path) == before
    name = min(before)
    before[name] = before[name][:3_000] + bytes([before[name][3_000] ^ 1]) + before[name][3_001:]
    (tmp_path / name).write_bytes(before[name])
    with pytest.raises(DamagedHistory, match=f"{name}.*checksum"):
        lsm.compact_once()
    assert tables(tmp_path) == before
