"""Backup stores: a directory, and a bucket on a server that checks signatures. Both must behave alike."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from node.backup import bucket
from node.backup.archive import BackupError
from node.backup.bucket import Bucket
from node.backup.s3_keys import Keys
from node.backup.stores import (
    DirectoryStore,
    Store,
    StoredBackup,
    backups_in,
    expired_backups,
    fetch,
    made_by,
    marker_of,
    name_of,
    open_store,
    orphaned_markers,
)
from node.host.config.loader import load_config
from tests.s3_server import BUCKET, REGION, s3_server

DAY_NS = 86_400 * 10**9
MADE_NS = 1_800_000_000 * 10**9


@pytest.fixture(scope="module")
def server() -> Iterator[tuple[str, Keys]]:
    with s3_server() as found:
        yield found


@pytest.fixture(params=["directory", "bucket"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Store:
    if request.param == "directory":
        return DirectoryStore(tmp_path)
    endpoint, keys = request.getfixturevalue("server")
    return Bucket(f"s3://{BUCKET}/of {tmp_path.name}/é", endpoint, REGION, lambda: keys)  # these need escaping


@pytest.mark.integration
def test_a_backup_appears_only_when_it_is_complete(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bucket, "PART_BYTES", 5 * 1024 * 1024)  # the minimum part size of S3
    pieces = [bytes([number]) * 1_000_003 for number in range(12)]  # three parts
    name = name_of("local", "n2", 42, MADE_NS)
    writer = store.writer(name)
    for piece in pieces:
        writer.write(piece)
    assert backups_in(store, "local") == []
    writer.close()
    assert backups_in(store, "local") == [StoredBackup(MADE_NS, "n2", 42, name, 12 * 1_000_003, verified=False)]
    store.touch(marker_of(name))
    assert [one.verified for one in backups_in(store, "local")] == [True]
    assert orphaned_markers(store, "local") == []
    assert b"".join(store.read(name)) == b"".join(pieces)
    assert backups_in(store, "loca") == backups_in(store, "other") == []

    left, given_up = store.writer(name_of("local", "n2", 43, MADE_NS)), store.writer(name_of("local", "n3", 1, MADE_NS))
    for one in (left, given_up):
        one.write(pieces[0] * 6)
    given_up.abort()
    store.clean(partial(made_by, "local", "n3"))
    store.clean(partial(made_by, "loc", "n2"))
    left.write(pieces[0] * 5)  # another node's upload, still running
    store.clean(partial(made_by, "local", "n2"))  # as after a crash
    with pytest.raises(BackupError):
        left.close()
    store.delete(name)
    assert (orphaned_markers(store, "local"), orphaned_markers(store, "other")) == ([marker_of(name)], [])
    store.delete(marker_of(name))
    assert list(store.names()) == []


def test_a_small_file_can_be_overwritten(store: Store) -> None:
    for data in (b"a long one", b"short"):
        store.put("head", data)
        assert b"".join(store.read("head")) == data


def test_fetch_leaves_a_complete_copy_or_none(tmp_path: Path) -> None:
    (tmp_path / "a.tar").write_bytes(b"no seal" * 1_000)
    with pytest.raises(BackupError, match=r"a\.tar is damaged; use another backup"):
        fetch(DirectoryStore(tmp_path), "a.tar", tmp_path / "b.tar")
    with pytest.raises(BackupError, match="already exists"):
        fetch(DirectoryStore(tmp_path), "a.tar", tmp_path / "a.tar")
    assert [path.name for path in tmp_path.iterdir()] == ["a.tar"]


def test_foreign_files_are_not_listed_as_backups(tmp_path: Path) -> None:
    made = name_of("a-b", "n1", 7, MADE_NS)
    for name in (made, "a-b-n1-7.tar", f"x{made}", f"{made}.part", "a-b-20279999T000000Z-n1-7.tar", "notes.txt"):
        (tmp_path / name).write_bytes(b"")
    (tmp_path / name_of("a-b", "n1", 8, MADE_NS)).mkdir()
    assert [one.name for one in backups_in(DirectoryStore(tmp_path), "a-b")] == [made]


def test_retention_keeps_the_newest_and_the_recent_backups() -> None:
    stored = [StoredBackup(MADE_NS - day * DAY_NS, "n1", 1, str(day), 0) for day in range(10)]

    def gone(keep_last: int, keep_days: int, later_days: int = 0) -> list[str]:
        return [one.name for one in expired_backups(stored, keep_last, keep_days, MADE_NS + later_days * DAY_NS)]

    assert gone(7, 0) == ["7", "8", "9"]
    assert gone(2, 5) == ["6", "7", "8", "9"]
    assert gone(3, 1, later_days=400) == ["3", "4", "5", "6", "7", "8", "9"]  # a stopped cluster keeps its last backups
    assert gone(20, 0) == []
    stored[1:5] = [one._replace(verified=False) for one in stored[1:5]]
    assert gone(3, 0) == ["3", "4", "7", "8", "9"]  # the three newest verified ones stay


def test_a_missing_directory_is_not_created(tmp_path: Path) -> None:
    with pytest.raises(BackupError, match="does not exist; create or mount it"):
        backups_in(DirectoryStore(tmp_path / "mnt"), "local")
    assert not (tmp_path / "mnt").exists()


def test_a_long_list_is_read_to_its_end(server: tuple[str, Keys], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bucket, "PAGE_KEYS", 2)
    endpoint, keys = server
    store = Bucket(f"s3://{BUCKET}/many", endpoint, REGION, lambda: keys)
    for number in range(5):
        store.put(f"{number} + ü", b"x" * number)
        store.touch(f"log/{number}")  # not listed
    assert list(store.names()) == [(f"{number} + ü", number) for number in range(5)]


def test_errors_include_the_reason_from_the_storage(server: tuple[str, Keys]) -> None:
    endpoint, keys = server
    wrong = keys._replace(secret_access_key="x" * 40)
    with pytest.raises(BackupError, match=f"s3://{BUCKET} at 127.0.0.1:.*403 SignatureDoesNotMatch"):
        list(Bucket(f"s3://{BUCKET}", endpoint, REGION, lambda: wrong).names())
    with pytest.raises(BackupError, match="404 NoSuchBucket"):
        list(Bucket("s3://nowhere", endpoint, REGION, lambda: keys).names())


def test_rotated_keys_apply_to_an_open_store(server: tuple[str, Keys], tmp_path: Path) -> None:
    endpoint, keys = server
    nodes = '[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "127.0.0.1:8101"\n'
    backup = f'[backup]\nto = "s3://{BUCKET}/rotated"\nendpoint = "{endpoint}"\nregion = "{REGION}"\n'
    (tmp_path / "cluster.toml").write_text(f'[cluster]\nid = "test"\n{nodes}{backup}')
    config = load_config(tmp_path / "cluster.toml", {})
    config.secrets_dir.mkdir(0o700, parents=True)
    file = config.secrets_dir / "s3.json"
    file.touch(0o600)
    file.write_text(json.dumps(keys._replace(secret_access_key="x" * 40)._asdict()))
    store = open_store(config, config.backup)
    with pytest.raises(BackupError, match="403"):
        list(store.names())
    file.write_text(json.dumps({name: f" {key}\n" for name, key in keys._asdict().items()}))  # as pasted
    assert list(store.names()) == []
