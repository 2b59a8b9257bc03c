"""Disk identity files, and the errors for a directory that has none or belongs to another node."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from node.cli import main
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import ConfigError, IdentityError
from node.host.security import disk_identity
from node.server.app import run_node

NODE = '[[nodes]]\nname = "n{0}"\nraft = "127.0.0.1:710{0}"\napi = "127.0.0.1:810{0}"\n'
TEXT = '[cluster]\nid = "t"\n' + "".join(map(NODE.format, (1, 2, 3)))
JOINS = NODE.format(4) + "joins = true\n"


def configure(directory: Path, text: str = TEXT) -> ClusterConfig:
    path = directory / "cluster.toml"
    path.write_text(text)
    return load_config(path, {})


@pytest.fixture
def config(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> ClusterConfig:
    """Return a cluster after `qaexchange init`."""
    config = configure(tmp_path)
    assert main(["init", "--config", str(config.path)]) == 0
    capsys.readouterr()
    return config


def test_init_gives_each_initial_member_a_unique_disk_id(config: ClusterConfig) -> None:
    made = [disk_identity.load(config, name) for name in ("n1", "n2", "n3")]
    assert len({one.disk for one in made}) == 3
    assert not any(one.joining or one.began for one in made)


def test_node_created_later_is_marked_as_joining(config: ClusterConfig, capsys: pytest.CaptureFixture[str]) -> None:
    wider = configure(config.path.parent, TEXT + JOINS)
    assert main(["init", "--node", "n4", "--config", str(wider.path)]) == 0
    assert "`qaexchange node add n4`" in capsys.readouterr().out
    identity = disk_identity.load(wider, "n4")
    assert identity.joining
    members = wider.members("n4", identity.disk, joining=True)
    assert {member.name: member.voter for member in members} == {"n1": True, "n2": True, "n3": True, "n4": False}
    assert [member.name for member in wider.members("n1")] == ["n1", "n2", "n3"], "it is not an initial member"


def test_new_disk_of_an_initial_member_is_marked_as_joining(
    config: ClusterConfig, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.rmtree(config.node_dir("n2"))
    assert main(["init", "--node", "n2", "--config", str(config.path)]) == 0
    assert "`qaexchange node recover n2`" in capsys.readouterr().out
    assert disk_identity.load(config, "n2").joining


def test_directory_without_an_identity_is_rejected_with_a_remedy(
    config: ClusterConfig, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.rmtree(config.node_dir("n2"))
    assert main(["serve", "--node", "n2", "--config", str(config.path)]) == 2
    reported = capsys.readouterr().err
    assert "identity.json: missing" in reported and "`qaexchange node recover n2`" in reported


def test_directory_of_another_node_or_cluster_is_rejected(config: ClusterConfig) -> None:
    one, other = config.node_dir("n1"), config.node_dir("n2")
    aside = one.with_name("aside")
    one.rename(aside)
    other.rename(one)
    aside.rename(other)
    with pytest.raises(IdentityError, match=r"this is the disk of t/n2, not of t/n1; correct --node, data_dir"):
        run_node(config, "n1")
    elsewhere = configure(config.path.parent, TEXT.replace('id = "t"', 'id = "u"'))
    with pytest.raises(IdentityError, match="disk of t/n3, not of u/n3"):
        disk_identity.load(elsewhere, "n3")


@pytest.mark.parametrize(
    "change", [{"disk": "short"}, {"format": 0}, {"joining": "no"}], ids=lambda change: next(iter(change))
)
def test_damaged_identity_is_rejected(config: ClusterConfig, change: dict[str, object]) -> None:
    path = disk_identity.path_of(config, "n1")
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    with pytest.raises(IdentityError, match="it was changed or damaged"):
        disk_identity.load(config, "n1")


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"format": 2}, "format 2, where format 1 is known; a later release of qaexchange is needed"),
        ({"zone": "east"}, "unknown key zone; a later release of qaexchange is needed"),
        ({"zone": "east", "needs": "9.1"}, "unknown key zone; release 9.1 of qaexchange or a later one is needed"),
    ],
    ids=["another format", "another key", "with what it needs"],
)
def test_identity_from_a_later_release_is_rejected_and_unchanged(
    config: ClusterConfig, capsys: pytest.CaptureFixture[str], change: dict[str, object], expected: str
) -> None:
    path = disk_identity.path_of(config, "n1")
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    before = {one: one.read_bytes() for one in config.data_dir.rglob("*") if one.is_file()}
    assert main(["serve", "--node", "n1", "--config", str(config.path)]) == 2
    assert f"{path}: {expected}, this is " in capsys.readouterr().err
    assert {one: one.read_bytes() for one in config.data_dir.rglob("*") if one.is_file()} == before


def test_directory_that_lost_its_log_is_not_treated_as_new(config: ClusterConfig) -> None:
    disk_identity.begin(config, "n1")
    disk_identity.begin(config, "n1")
    assert disk_identity.load(config, "n1").began
    shutil.rmtree(config.node_dir("n1") / disk_identity.LOG)
    with pytest.raises(IdentityError, match="the log is gone, and with it the votes of n1"):
        disk_identity.load(config, "n1")


def test_log_without_an_identity_is_not_adopted(config: ClusterConfig) -> None:
    disk_identity.begin(config, "n1")
    disk_identity.path_of(config, "n1").unlink()
    with pytest.raises(IdentityError, match="holds the log of an unknown node"):
        disk_identity.join(config, "n1")


def test_existing_identity_is_never_replaced(config: ClusterConfig) -> None:
    before = disk_identity.load(config, "n1")
    with pytest.raises(IdentityError, match="exists already"):
        disk_identity.join(config, "n1")
    assert disk_identity.load(config, "n1") == before


def test_initial_member_cannot_be_configured_to_join(config: ClusterConfig) -> None:
    tables = NODE.format(1) + "joins = true\n" + "".join(map(NODE.format, (2, 3, 4)))
    changed = configure(config.path.parent, '[cluster]\nid = "t"\n' + tables)
    with pytest.raises(
        IdentityError, match=r"n1 is an initial cluster member; remove joins = true from its \[\[nodes\]\] table"
    ):
        disk_identity.load(changed, "n1")


def test_configuration_without_initial_members_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="every node has joins = true"):
        configure(tmp_path, '[cluster]\nid = "t"\n' + JOINS)


def test_up_names_the_data_of_renamed_nodes(config: ClusterConfig, capsys: pytest.CaptureFixture[str]) -> None:
    disk_identity.begin(config, "n1")
    assert disk_identity.left_behind(configure(config.path.parent, TEXT.replace('"n2"', '"beta"'))) == []
    renamed = configure(config.path.parent, TEXT.replace('name = "n', 'name = "alpha'))
    assert main(["up", "--once", "--config", str(renamed.path)]) == 2  # the new names have no certificates yet
    assert "has the data of n1, which cluster.toml does not list" in capsys.readouterr().out
