"""A backup holds the same files on every system, however many backups came before it."""

from contextlib import ExitStack

from node.backup.tables import HistoryPart
from storage import files, system


class OpenTables:
    """Stands in for a storage engine, whose tables stay open while backups link to them."""

    def __init__(self, table):
        self._table = table

    def checkpoint(self, directory):
        files.make_directory(directory / "day")
        files.link(self._table, directory / "day" / self._table.name)


def test_repeated_backups_link_to_a_table_that_stays_open(tmp_path):
    table = tmp_path / "1.sst"
    table.write_bytes(b"rows")
    scratch = tmp_path / "history.backup"
    part = HistoryPart(lambda: OpenTables(table), scratch)
    with system.open_shared(table) as reader:
        OpenTables(table).checkpoint(scratch)  # left over from a backup that crashed
        for _ in range(3):
            with ExitStack() as stack:
                ((name, path),) = part.open(stack)
                with system.open_shared(path) as link:
                    assert link.read() == b"rows"
                assert name == "day/1.sst"
            assert not scratch.exists()
        assert reader.read() == b"rows"
    assert list(tmp_path.iterdir()) == [table]
    assert table.read_bytes() == b"rows"
