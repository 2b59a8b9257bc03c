"""Each format can gain a field while data from older releases is still read and rewritten unchanged."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec
import pytest

from consensus.members import membership
from consensus.network import peer_admission, protocols
from consensus.network.peer_admission import PeerInfo
from consensus.ports import Member
from node.host.security import disk_identity, secrets
from storage import archive, snapshot_store
from storage.added_fields import added_field
from storage.errors import LaterFormat
from storage.snapshot_store import Header, SnapshotStore
from tests.released.formats import CARD, HEADER, configured, read_log
from tests.released.test_formats import recorded

FIRST = recorded("0.1.0")


@dataclass(frozen=True, slots=True)
class ZonedMember(Member):
    zone: str = added_field("")


@dataclass(frozen=True, slots=True)
class ZonedCard(PeerInfo):
    zone: str = added_field("")


@dataclass(frozen=True, slots=True)
class ZonedHeader(Header):
    zone: str = added_field("")


class SortedDay(archive.Day, frozen=True):
    by: str | msgspec.UnsetType = msgspec.UNSET


class ManifestOfSorted(msgspec.Struct, frozen=True):
    format: int
    checksum: str
    tables: dict[str, dict[int, SortedDay | None]]


def put(files: dict[str, bytes], root: Path) -> None:
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
        (root / name).chmod(0o600)


def test_member_can_gain_a_field_and_old_logs_are_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old = FIRST["membership"][""]
    with monkeypatch.context() as patch:
        patch.setattr(membership, "Member", ZonedMember)
        read = membership.decode(old)
        assert read.members[0] == ZonedMember(**json.loads(old)["members"][0])
        assert membership.encode(read) == old
        put(FIRST["log"], tmp_path)
        read_log(tmp_path)
        east = membership.Membership(4, (replace(read.members[0], zone="east"), *read.members[1:]))
        new = membership.encode(east)
        assert membership.decode(new) == east
    with pytest.raises(
        LaterFormat, match="a membership with the unknown fields zone; a later release of qaexchange is needed"
    ):
        membership.decode(new)


def test_peer_info_can_gain_a_field_that_only_extensible_protocols_carry(monkeypatch: pytest.MonkeyPatch) -> None:
    old = peer_admission.encode(CARD)
    assert old in FIRST["hello"][""]
    there = ZonedMember("n1", "127.0.0.1", 7101, "", zone="east")
    said = ZonedCard(there, joining=False, version=3, zone="east")
    assert b"zone" not in peer_admission.encode(said), "a node of the first release would hang up"
    new = peer_admission.encode(said, protocols.EXTENSIBLE)
    assert new.count(b'"zone":"east"') == 2
    plain = PeerInfo(Member("n1", "127.0.0.1", 7101, ""), joining=False, version=3)
    assert peer_admission.decode_peer_info(new, "n1", protocols.EXTENSIBLE) == plain
    monkeypatch.setattr(peer_admission, "PeerInfo", ZonedCard)
    monkeypatch.setattr(peer_admission, "Member", ZonedMember)
    assert peer_admission.decode_peer_info(new, "n1", protocols.EXTENSIBLE) == said
    assert peer_admission.encode(peer_admission.decode_peer_info(old, "n1")) == old


def test_snapshot_header_can_gain_a_field(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    put(FIRST["snapshot"], tmp_path / "old")
    grown = ZonedHeader(**snapshot_store.serialized_fields(HEADER), zone="east")
    with monkeypatch.context() as patch:
        patch.setattr(snapshot_store, "Header", ZonedHeader)
        (old,) = SnapshotStore(tmp_path / "old").sound()
        assert old.header == replace(grown, zone="")
        assert snapshot_store.encode_header(old.header) in FIRST["snapshot"][old.path.name]
        store = SnapshotStore(tmp_path / "new")
        new = store.complete(store.begin(grown))
        assert new.header == grown
        # An older node may hold a snapshot from a later release, and can announce only the fields that it knows.
        elsewhere = SnapshotStore(tmp_path / "sent")
        incoming = elsewhere.receive(HEADER, new.size, new.digest)
        incoming.write(new.path.read_bytes())
        assert elsewhere.take(incoming).header == grown
    (read,) = SnapshotStore(tmp_path / "new").sound()
    assert read.header == HEADER, "this release ignores unknown fields"


def test_disk_identity_can_gain_a_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Zoned(disk_identity.DiskIdentity, frozen=True, forbid_unknown_fields=True, kw_only=True):
        zone: str | msgspec.UnsetType = msgspec.UNSET

    put(FIRST["identity of a disk"], tmp_path)
    monkeypatch.setattr(disk_identity, "DiskIdentity", Zoned)
    config = configured(tmp_path)
    path = disk_identity.path_of(config, "n1")
    before = path.read_bytes()
    assert disk_identity.load(config, "n1").zone is msgspec.UNSET  # type: ignore[attr-defined]
    disk_identity.begin(config, "n1")
    assert path.read_bytes() == before.replace(b'"began":false', b'"began":true')


def test_secret_files_can_gain_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Keys(secrets._KeysFile, frozen=True, forbid_unknown_fields=True):
        until: str | msgspec.UnsetType = msgspec.UNSET

    class Zoned(secrets.Administrator, frozen=True, forbid_unknown_fields=True):
        zone: str | msgspec.UnsetType = msgspec.UNSET

    put(FIRST["secrets"], tmp_path)
    monkeypatch.setattr(secrets, "_KeysFile", Keys)
    monkeypatch.setattr(secrets, "Administrator", Zoned)
    config = configured(tmp_path)
    active = secrets.load_signing_keys(config).active
    assert secrets.load_administrator(config).username == "admin"
    for _ in range(3):  # each of the three rotation steps rewrites the file
        secrets.rotate(config)
    kept = json.loads(config.jwt_keys_path.read_text())
    assert kept.keys() == {"active", "keys"} and kept["active"] != active


def test_archived_day_can_gain_a_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The checksum is computed by re-encoding what was read, so the bytes must not change."""
    put(FIRST["archive"], tmp_path)
    monkeypatch.setattr(archive, "_Manifest", ManifestOfSorted)
    assert archive.Archive(tmp_path).days("trades")[20_454].by is msgspec.UNSET  # type: ignore[union-attr]
