"""`node recover` creates a lost data directory only where that node is installed."""

import shutil

import pytest

from node.cli import main
from node.cli.operations import local_disk
from node.host.config.loader import load_config
from node.host.errors import IdentityError
from node.host.security import disk_identity
from node.ops.local.ports import free_ports

pytestmark = pytest.mark.integration


def test_a_disk_is_created_on_the_nodes_machine_and_in_a_local_cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    api, raft = free_ports(2)
    assert main(["init", "--hosts", ",".join(f"127.0.0.{n}:{api}:{raft}" for n in (1, 2, 3))]) == 0
    assert main(["join", "bundles/n1.tar.gz", "--to", "machine"]) == 0
    desk, machine = load_config(), load_config(tmp_path / "machine/cluster.toml")
    disk_identity.begin(machine, "n1")
    for config in (desk, machine):
        with pytest.raises(IdentityError, match="n2 is not installed"):
            local_disk.create_if_lost(config, "n2")
        assert not config.node_dir("n2").exists()

    disk_identity.create_founders(desk)
    with pytest.raises(IdentityError, match="n2 is not installed"):
        local_disk.id_of(desk, "n2")
    disk_identity.begin(desk, "n2")  # now a cluster runs in this directory
    for config in (desk, machine):
        shutil.rmtree(config.node_dir("n1"))
        assert local_disk.create_if_lost(config, "n1")
        assert local_disk.id_of(config, "n1") == disk_identity.load(config, "n1").disk
