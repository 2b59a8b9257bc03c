"""Backups and restores work on disks without hard links, such as a USB stick with FAT32 or exFAT."""

import errno
import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from node.backup.tables import ArchivePart
from node.cli.storage import backup
from storage import files, system
from storage.errors import WriteFailed
from tests.node.backup.test_tables import filled


def refuse(*_):
    raise OSError(errno.EPERM, "Operation not permitted")


@pytest.fixture(autouse=True)
def no_hard_links(monkeypatch):
    monkeypatch.setattr(os, "link", refuse)
    monkeypatch.setattr(Path, "hardlink_to", refuse)


def test_a_download_gets_its_name_and_overwrites_nothing(tmp_path):
    part = tmp_path / ".part"
    target = tmp_path / "class.tar"
    part.write_bytes(b"first")
    backup._publish(part, target)
    part.write_bytes(b"second")
    with pytest.raises(FileExistsError, match=r"class\.tar"):
        backup._publish(part, target)
    assert target.read_bytes() == b"first"


def test_a_failed_rename_leaves_no_empty_backup(tmp_path, monkeypatch):
    part = tmp_path / ".part"
    part.write_bytes(b"first")
    monkeypatch.setattr(system, "rename", refuse)
    with pytest.raises(PermissionError):
        backup._publish(part, tmp_path / "class.tar")
    assert list(tmp_path.iterdir()) == [part]


def test_a_node_backs_up_its_archive(tmp_path):
    filled(tmp_path / "archive")
    with ExitStack() as stack:
        copies = dict(ArchivePart(tmp_path / "archive", tmp_path / "archive.backup").open(stack))
        assert copies["trades/20261119.parquet"].read_bytes() == b"trades 20261119"


def test_the_copy_overwrites_nothing(tmp_path):
    (tmp_path / "new").write_bytes(b"new")
    (tmp_path / "old").write_bytes(b"old")
    with pytest.raises(WriteFailed):
        files.link(tmp_path / "new", tmp_path / "old")
    assert (tmp_path / "old").read_bytes() == b"old"
