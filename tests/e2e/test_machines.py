"""Runs the commands of docs/deployment.md on simulated machines, and loses machines and disks."""

import pytest

from chaos.lab.network import OUTSIDE
from tests.machines import deployment_steps, simulated_machines

PATIENT = {"heartbeat_ms": 200, "election_min_ms": 3_000, "election_max_ms": 6_000, "submit_timeout_ms": 15_000}
INSTALL = "qaexchange join ~/n?.tar.gz; systemctl start qaexchange-$NODE"
LOSE_DISK = "systemctl kill qaexchange-$NODE -s KILL; rm -r cluster.toml data"

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@pytest.fixture
def machines(tmp_path, qaexchange):
    with simulated_machines(tmp_path, qaexchange) as found:
        yield found


def test_documented_setup_trades_and_survives_the_loss_of_a_machine(machines):
    machines.deploy(PATIENT)
    trade, bundle, replace = deployment_steps()[3:]
    machines.run("node-c", LOSE_DISK)
    machines.wait("leads term.*can lose 0 more")
    assert "Accepted" in machines.follow(trade)
    machines.follow(bundle)
    said = machines.follow(replace)
    assert "n4 is a voter" in said and "3 voters: 2 needed, tolerates 1" in said and "remove one" not in said
    assert "lost-quorum" not in machines.run("node-d", "journalctl -u qaexchange-n4")
    for host in ("node-a", "node-b"):
        machines.run(host, "systemctl stop qaexchange-$NODE")
    machines.wait("cannot commit: 1 of 3 nodes answer, 2 needed")


@pytest.mark.slow
def test_a_cluster_forms_once_and_lost_disks_never_form_another(machines):
    machines.prepare()
    for host in ("node-a", "node-b"):
        machines.run(host, INSTALL)
    machines.wait("n2: waits for n3,")
    machines.wait("error: n1, n2: waits for n3,", "qaexchange doctor")
    for host in ("node-a", "node-b"):
        machines.run(host, "systemctl stop qaexchange-$NODE; qaexchange serve --form-without n3 &")
    machines.wait("leads term")
    machines.run("node-c", INSTALL)
    machines.wait("leads term.*can lose 1 more")
    for host in (OUTSIDE, "node-a"):
        assert "n3 is running, but not from" in machines.run(host, "qaexchange node recover n3 --as admin", 2)

    machines.run("node-c", LOSE_DISK)
    machines.wait("leads term.*can lose 0 more")
    assert "n3 is not installed in" in machines.run(OUTSIDE, "qaexchange node recover n3 --as admin", 2)
    machines.run("node-c", INSTALL)
    machines.wait("error: n3: the leader n. cannot reach it", "qaexchange doctor")

    machines.run("node-a", "systemctl stop qaexchange-n1")
    for commands in (LOSE_DISK, INSTALL):
        for host in ("node-b", "node-c"):
            machines.run(host, commands)
    machines.wait("error: n2, n3: waits for n1,", "qaexchange doctor")
    machines.run("node-a", "systemctl start qaexchange-n1")
    machines.wait("error: n2, n3: has no history, but the cluster already exists on n1", "qaexchange doctor")
    assert "no leader" in machines.run(OUTSIDE, "qaexchange status", 1)


@pytest.mark.slow
def test_a_node_that_joined_later_may_be_the_only_survivor(machines):
    machines.run(OUTSIDE, "qaexchange init --hosts node-a > created; qaexchange node bundle n4 --host node-d")
    machines.run(OUTSIDE, r"sed -n 's/.*password: //p' created > $MACHINES/typed; qaexchange node bundle n1")
    machines.run(OUTSIDE, "scp bundles/n1.tar.gz node-a:; scp bundles/n4.tar.gz node-d:")
    for host in ("node-a", "node-d"):
        machines.run(host, INSTALL)
    machines.wait("leads term.*can lose")
    machines.run("node-d", "qaexchange node add n4 --as admin\nsystemctl stop qaexchange-n4")
    machines.run("node-a", f"{LOSE_DISK}; {INSTALL}")
    machines.wait("n1: waits for n4,")
    machines.run("node-d", "systemctl start qaexchange-n4")
    machines.wait("n1: has no history, but the cluster already exists on n4")
    assert "lost-quorum.md" in machines.run(
        "node-a", "systemctl stop qaexchange-n1; qaexchange join n1.tar.gz --to new"
    )

    machines.run("node-d", "systemctl stop qaexchange-n4")
    machines.run("node-a", "qaexchange serve --form-without n4 &")
    machines.wait("leads term")
    machines.run("node-d", "systemctl start qaexchange-n4")
    machines.wait("error: n4: has another history", "qaexchange doctor")


@pytest.mark.slow
def test_a_restored_cluster_forms_with_a_node_that_must_be_added_again(machines):
    machines.run(OUTSIDE, "qaexchange init --hosts node-a | sed -n 's/.*password: //p' > $MACHINES/typed")
    machines.run(OUTSIDE, "scp bundles/n1.tar.gz node-a:; qaexchange node bundle n4 --host node-d")
    machines.run("node-a", INSTALL)
    machines.wait("^n1 leads term")
    machines.run("node-a", "systemctl stop qaexchange-n1; mv data old; rm cluster.toml")
    machines.run(OUTSIDE, "scp -r node-a:old/n1 survivor; qaexchange restore survivor --to restored; cd restored")
    machines.run(OUTSIDE, "scp bundles/n1.tar.gz node-a:; scp bundles/n4.tar.gz node-d:")
    machines.run("node-a", INSTALL)
    machines.wait("n1: waits for n4,")
    machines.run("node-d", INSTALL)
    machines.wait("^n1 leads term")
    assert "n4 is a voter" in machines.run("node-d", "qaexchange node add n4 --as admin")
