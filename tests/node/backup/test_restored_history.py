"""A restore keeps every history row up to the restored index and none after it, also when the log was trimmed."""

import shutil
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from node.backup.rebuild import Rebuilt
from node.backup.restore import into_directory
from node.backup.sources import open_source
from node.cli import main
from storage.archive import INVENTORY, Archive
from storage.engine.lsm import Lsm
from tests.node.backup.nodes import configure, history_of, records_of, rows_of, write_node
from tests.node.exchange.stream import Stream

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def traded():
    """Four trading days; returns the entries and the index at which each of the first three was about to be settled."""
    stream, closes = Stream(41, wild=0), []
    for _ in range(3):
        stream.run(500)
        closes.append(stream.machine.index)
        stream._end_of_day()
    stream.run(200)
    assert stream.told["TradeExecuted"]
    return records_of(stream.log), closes


def assert_history(restored, records, scratch):
    """Every node has the rows that replaying `records` from the first entry gives."""
    with closing(Lsm.open(scratch)) as tables:
        reference = Rebuilt(tables)
        for record in records:
            reference.apply(record)
        with tables.view() as view:
            expected = rows_of(view)
    for name in ("n1", "n3"):
        in_engine, archived, missing = history_of(restored.config.node_dir(name))
        assert not missing
        assert archived and all(day < reference.open_day for _, day in archived)
        assert archived == {place: [(row[1], row[2]) for _, row in expected[place]] for place in archived}
        assert in_engine == {place: rows for place, rows in expected.items() if place not in archived}
    assert restored.history_gaps == []


def test_a_data_directory_keeps_its_tables_and_archive_even_without_hard_links(traded, tmp_path, monkeypatch):
    monkeypatch.setattr(Path, "hardlink_to", Mock(side_effect=PermissionError))  # as on exFAT
    records, closes = traded
    config = configure(tmp_path)
    source = open_source(write_node(config, records, closes[2], tables_to=len(records) - 20))
    assert source.first == closes[2]
    assert_history(into_directory(source, source.last, config, tmp_path / "new"), records, tmp_path / "reference")


@pytest.mark.parametrize("where", ["in an archived day", "at the end of an archived day", "in the open day"])
def test_until_cuts_tables_and_archive_at_the_index(where, traded, tmp_path):
    records, closes = traded
    until = {"in an archived day": closes[1] - 30, "at the end of an archived day": closes[1]}.get(
        where, len(records) - 30
    )
    config = configure(tmp_path)
    source = open_source(write_node(config, records, closes[1] - 40))
    assert_history(into_directory(source, until, config, tmp_path / "new"), records[:until], tmp_path / "reference")


def test_verify_and_restore_name_a_truncated_day_and_a_lost_archive(traded, tmp_path, capsys):
    records, closes = traded
    config = configure(tmp_path)
    node = write_node(config, records, closes[2])
    Archive(node / "archive", inventory=node / "history" / INVENTORY).find_losses()  # as the node's start does
    assert main(["verify", str(node)]) == 0
    day = min((node / "archive" / "orders").iterdir())
    day.write_bytes(day.read_bytes()[:-1])
    assert main(["verify", str(node)]) == 1
    assert f"day {day.stem} of orders does not match its checksum" in " ".join(capsys.readouterr().err.split())
    shutil.rmtree(node / "archive")
    assert main(["verify", str(node)]) == main(["history", "verify", str(node)]) == 1
    assert (
        f"orders of {day.stem}"
        in into_directory(open_source(node), len(records), config, tmp_path / "new").history_gaps
    )


def test_damaged_and_absent_history_files_are_reported(traded, tmp_path, capsys):
    records, closes = traded
    config = configure(tmp_path)
    node = write_node(config, records, closes[2])
    day = min((node / "archive" / "orders").iterdir())
    day.unlink()
    table = max((node / "history").glob("*.sst"), key=lambda path: path.stat().st_size)
    data = bytearray(table.read_bytes())
    data[::1_000] = bytes(byte ^ 0xFF for byte in data[::1_000])
    table.write_bytes(data)
    assert main(["restore", str(node), "--config", str(config.path), "--to", str(tmp_path / "new")]) == 0
    out = capsys.readouterr().out
    assert "WARNING: the history is incomplete" in out
    assert f"orders of {day.stem}" in out
    assert "rows of entries 1 to " in out
    assert table.read_bytes() == data, "the source is only read"
