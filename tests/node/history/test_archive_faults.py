"""A node's history copes with corrupt archive files, and with a crash while it prunes."""

from unittest import mock

import msgspec
import pytest

from storage.archive import Archive, Day, digest_of
from storage.history import AUDIT
from tests.node.history.test_archiver import ALL, site
from tests.storage.days import Days


def archive_audit(archive, folder):
    """Archive five days of 40 rows, and return their paths by day."""
    paths = {}
    for day in Days(folder, 8).archived[AUDIT.name]:
        path = paths[day] = (folder / f"audit-{day}.parquet").rename(archive.path("audit", day))
        archive.add("audit", day, Day(40, path.stat().st_size, digest_of(path), day, day))
    return paths


@pytest.mark.integration
async def test_a_query_reports_a_gap_for_each_corrupt_file(tmp_path):
    async with site(tmp_path) as built:
        paths = archive_audit(built.history.archive, tmp_path)
        corrupt = list(paths)[1:4]
        for day in corrupt:
            paths[day].write_bytes(paths[day].read_bytes()[::-1])
        request = msgspec.json.encode({"query_type": {"Sql": {"query": "SELECT timestamp FROM audit"}}})
        answer = await built.queries.ask(request, ALL)
        assert answer.row_count == 80
        assert answer.gaps == [(day, day) for day in corrupt]


async def test_a_start_deletes_only_the_files_of_pruned_days(tmp_path):
    archive = Archive(tmp_path / "archive")
    paths = archive_audit(archive, tmp_path)
    unlisted = archive.path("audit", 20200101)
    unlisted.touch()
    with mock.patch("storage.archive.remove", side_effect=SystemExit), pytest.raises(SystemExit):
        archive.prune([("audit", day) for day in list(paths)[:3]])
    async with site(tmp_path):
        assert sorted(unlisted.parent.iterdir()) == [unlisted, *list(paths.values())[3:]]
