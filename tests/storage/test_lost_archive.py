"""An archive knows what it has lost, whichever of its files are gone."""

import shutil

import pytest

from storage.archive import INVENTORY, Archive, Day, digest_of
from storage.engine.inspection import damaged_days


def opened(directory):
    archive = Archive(directory / "archive", inventory=directory / INVENTORY)
    archive.find_losses()
    archive.find_returned()
    return archive


def add(archive, day):
    path = archive.path("fills", day)
    path.write_text(str(day))
    archive.add("fills", day, Day(1, 1, digest_of(path), day, day))


def lost(archive):
    return sorted(day for _, day, _ in archive.damaged())


@pytest.fixture
def archive(tmp_path):
    """Day 1 is pruned. Days 1 and 2 are from a release without the inventory, whose manifest is in `older`."""
    old = Archive(tmp_path / "archive")
    add(old, 1)
    add(old, 2)
    shutil.copytree(old.directory, tmp_path / "older", ignore=shutil.ignore_patterns("1.parquet"))
    archive = opened(tmp_path)
    add(archive, 3)
    archive.drop("fills", 1)
    return archive


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize(("files", "days"), [("*.*", [2, 3]), ("2.parquet", [2]), ("manifest*", [])])
def test_lost_days_are_damaged_and_pruned_days_stay_pruned(archive, tmp_path, files, days, is_running):
    for path in archive.directory.rglob(files):
        path.unlink()
    assert [int(one.path.stem) for one in damaged_days(archive.directory, tmp_path / INVENTORY)] == days
    if is_running:
        archive.find_losses()
    else:
        opened(tmp_path)
    stored = Archive(archive.directory)
    assert (lost(stored), stored.pruned(), len(stored.days("fills"))) == (days, {"fills": [1]}, 3)


def test_an_older_copy_of_the_folder_lacks_the_later_days(archive, tmp_path):
    shutil.rmtree(archive.directory)
    (tmp_path / "older").rename(archive.directory)
    archive = opened(tmp_path)
    assert (lost(archive), archive.pruned()) == ([3], {"fills": [1]})


def test_files_that_are_put_back_count_again(archive, tmp_path):
    archive.directory.rename(tmp_path / "away")
    assert lost(opened(tmp_path)) == [2, 3]
    (tmp_path / "away/fills").rename(archive.directory / "fills")
    assert lost(opened(tmp_path)) == []


def test_the_first_start_writes_the_inventory_and_replaces_a_damaged_one(archive, tmp_path):
    (tmp_path / INVENTORY).write_text("{")
    assert lost(opened(tmp_path)) == []
    shutil.rmtree(archive.directory)
    assert lost(opened(tmp_path)) == [2, 3]
