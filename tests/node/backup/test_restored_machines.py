"""A cluster on several machines is restored with its CA and its members, and reaches them in bundles."""

import os
import tarfile
from contextlib import closing

import pytest

from consensus.log import entry
from consensus.log.journal import Journal
from consensus.members.membership import Membership
from consensus.ports import Member
from node.cli import main
from node.exchange.commands import RegisterUser
from node.exchange.levels.rules import LEVELS
from node.host.config.loader import load_config
from node.host.config.writer import with_table
from node.host.security import disk_identity, private_files, secrets
from node.ops.install import bundle, preflight
from node.ops.local.ports import free_ports
from tests.node.backup.nodes import TERM, records_of, write_node
from tests.node.exchange.driver import Driver
from tests.node.ops.install.test_bundles import tree

pytestmark = pytest.mark.integration


@pytest.fixture
def old(tmp_path, monkeypatch):
    """The operator's directory, with a copy of one node's data in `survivor`."""
    monkeypatch.chdir(tmp_path)
    api, raft = free_ports(2)
    assert main(["init", "--id", "old", "--hosts", ",".join(f"127.0.0.{n}:{api}:{raft}" for n in (1, 2, 3))]) == 0
    exchange = Driver(level=len(LEVELS))
    exchange.do(RegisterUser("ada", "hash"))
    records = records_of([(index, time_ns, [raw]) for index, time_ns, raw in exchange.log])
    write_node(config := load_config(), records, len(records)).rename("survivor")
    return config


def restore(old, *options, to="new"):
    assert main(["restore", "survivor", "--to", to, *options]) == 0
    return load_config(old.path.parent / to / "cluster.toml")


def test_the_ca_is_kept_or_its_loss_is_reported(old, capsys):
    trusted = (old.tls_dir / "ca.pem").read_bytes()
    new = restore(old)
    assert (new.tls_dir / "ca.pem").read_bytes() == trusted and "WARNING" not in capsys.readouterr().out
    assert not secrets.load_signing_keys(new).keys, "the nodes still share no token key"
    key = old.tls_dir / "ca.key"
    for why, lose in (("cannot be used", lambda: key.write_text("damaged")), ("was not found", key.unlink)):
        lose()
        assert (restore(old, to=why).tls_dir / "ca.pem").read_bytes() != trusted
        (warning,) = (line for line in capsys.readouterr().out.splitlines() if "WARNING" in line)
        assert why in warning and "needs the new ca.pem" in warning


def test_a_bundle_carries_the_data_but_no_disk_identity(old, tmp_path):
    private_files.replace(old.secrets_dir, {"mail_password": b"a password"})
    new = restore(old)
    (new.node_dir("n2") / "history/large").write_bytes(bytes(bundle.BYTES_MAX + 1))
    assert main(["node", "bundle", "n2", "--config", str(new.path)]) == 0
    assert main(["join", "new/bundles/n2.tar.gz", "--to", "machine"]) == 0
    there = load_config(tmp_path / "machine/cluster.toml")
    sent, received = tree(new.node_dir("n2")), tree(there.node_dir("n2"))
    assert sent.pop("identity.json") != received.pop("identity.json") and sent == received
    assert not list(preflight.startup_problems(there, "n2")) and (there.secrets_dir / "mail_password").exists()
    assert disk_identity.awaited_members(there, disk_identity.load(there, "n2")) == ("n1", "n3")


@pytest.mark.parametrize("damage", ["cut", "changed", "data/n1/../../../outside", "data/secrets/tls/ca.key"])
def test_damaged_data_is_not_installed(old, tmp_path, capsys, damage):
    new = restore(old)
    (new.node_dir("n1") / "snapshots/last").write_bytes(os.urandom(500_000))
    path = bundle.write(new, "n1")
    whole = path.read_bytes()
    if "/" in damage:
        with tarfile.open(path.rename("whole")) as source, tarfile.open(path, "w:gz") as target:
            for member in source:
                target.addfile(member, source.extractfile(member))
            target.addfile(tarfile.TarInfo(damage))
        path.chmod(0o600)
    else:
        path.write_bytes(whole[:-100_000] + (b"" if damage == "cut" else bytes(8) + whole[-99_992:]))
    assert main(["join", str(path), "--to", "machine"]) == 2 and "copy it again" in capsys.readouterr().err
    assert not tree(tmp_path / "machine")
    path.write_bytes(whole)
    assert main(["join", str(path), "--to", "machine"]) == 0


def test_the_old_node_is_not_overwritten(old, tmp_path, capsys):
    assert main(["join", "bundles/n1.tar.gz", "--to", "machine"]) == 0
    before = tree(tmp_path / "machine")
    restore(old)
    assert main(["join", "new/bundles/n1.tar.gz", "--to", "machine", "--replace"]) == 1
    assert "holds data from before the restore" in capsys.readouterr().err and tree(tmp_path / "machine") == before


def test_the_members_are_those_of_the_log_at_the_restored_entry(old, tmp_path, capsys):
    n4 = Member("n4", "127.0.0.4", 7101, "https://127.0.0.4:8101", "new disk")
    replaced = Membership.first(old.members("n1")).replacing("n2", n4).promoting("n4")
    with closing(Journal(tmp_path / "survivor/raft", "old/n1")) as journal:
        before = journal.last_index
        journal.add(entry.encode_membership(replaced), before + 1, TERM)
    restore(old, to="unlisted")
    assert "WARNING: n4 was a member" in capsys.readouterr().out
    assert main(["node", "bundle", "n4", "--host", "127.0.0.4"]) == 0
    assert [(node.name, node.joins) for node in restore(old).nodes] == [("n1", False), ("n3", False), ("n4", False)]
    assert [node.name for node in restore(old, "--until", str(before), to="earlier").founders] == ["n1", "n2", "n3"]


def test_a_second_restore_of_the_same_backup_is_another_cluster(old, capsys):
    first = restore(old)
    assert main(["join", "new/bundles/n1.tar.gz", "--to", "machine"]) == 0
    second = restore(old, "--config", str(first.path), to="again")
    assert main(["join", "again/bundles/n1.tar.gz", "--to", "machine", "--replace"]) == 1
    assert "holds data from before the restore" in capsys.readouterr().err and second.id != first.id


def test_join_says_when_it_leaves_out_the_restored_data(old, capsys):
    restore(old)
    for has_data in (False, True):
        assert main(["join", "new/bundles/n1.tar.gz", "--to", "machine"]) == 0
        assert ("was not installed" in capsys.readouterr().out) == has_data


def test_a_node_that_must_be_added_again_gets_the_secrets(old):
    private_files.replace(old.secrets_dir, carried := {"mail_password": b"a password", "s3.json": b"{}"})
    assert main(["node", "bundle", "n4", "--host", "127.0.0.4"]) == 0
    new = restore(old)
    assert new.node("n4").joins
    assert carried.items() <= bundle.read(new.path.parent / "bundles/n4.tar.gz").secrets.items()
    assert list(bundle.read(new.path.parent / "bundles/clients.tar.gz").secrets) == ["tls/ca.pem"]


def test_a_path_of_this_computer_in_the_bundles_gets_a_warning(old, tmp_path, capsys):
    old.path.write_text(with_table(old.path.read_text(), "backup", {"to": "store", "log_every_seconds": 0}))
    restore(old)
    assert f"WARNING: [backup] to was a relative path, and is now {tmp_path}/store" in capsys.readouterr().out


def test_join_names_the_option_that_left_out_the_restored_data(old, capsys):
    restore(old)
    assert main(["join", "new/bundles/n1.tar.gz", "--to", "machine", "--formed"]) == 0
    assert "was not installed, because --formed" in capsys.readouterr().out
