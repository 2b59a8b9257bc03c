"""The chart's second Job, against simulated pods that fail and recover at random, and have no disruption budget."""

import random
from dataclasses import dataclass

import pytest

from node.host.errors import OperatorError
from node.ops.kubernetes import pods, prepare, roll
from node.ops.kubernetes.client import ApiUnavailable
from node.ops.kubernetes.pods import Pod
from node.ops.kubernetes.roll import Roll
from tests.node.ops.kubernetes.api_server import ApiServer, release
from tests.node.ops.kubernetes.test_prepare import QUICK


@dataclass
class Node:
    state: str = "ready"  # or "gone", "stopped", "lagging", or "dead": off, while Kubernetes still calls it ready
    is_new: bool = False


class Cluster:
    def __init__(self, size, seed=0, fault_rate=0.0):
        self.nodes = {f"ours-{number}": Node() for number in range(size)}
        self.rng, self.fault_rate = random.Random(seed), fault_rate
        self.leader = self.rng.choice(list(self.nodes))
        self.stuck = set()  # pods that do not recover
        self.rejects_bundles = False
        self.is_forming = False
        self.stops = []
        self.time_s = 0.0

    def roll(self):
        Roll(self, release(nodes=len(self.nodes)), self.look, lambda: self.time_s, self.sleep).run()

    def sleep(self, seconds):
        self.time_s += seconds
        for name, node in self.nodes.items():
            if node.state == "ready" and self.rng.random() < self.fault_rate:
                node.state = self.rng.choice(["stopped", "lagging", "dead"])
            elif node.state != "ready" and name not in self.stuck and self.rng.random() < 0.7:
                node.state = {"gone": "stopped", "stopped": "lagging"}.get(node.state, "ready")

    def look(self):
        if self.rng.random() < self.fault_rate:
            raise ApiUnavailable("no answer")
        return [
            Pod(
                name=name,
                manifest=None if node.state == "gone" else {"name": name},
                is_ready=node.state in ("ready", "dead"),
                has_old_template=node.state != "gone" and not node.is_new,
                has_old_bundle=node.state == "ready" and self.rejects_bundles,
                responds=node.state in ("ready", "lagging"),
                leads=name == self.leader and node.state == "ready",
                problem="" if node.state == "ready" else f"is {node.state}",
            )
            for name, node in self.nodes.items()
        ]

    def with_retries(self, seconds):
        return self

    def get(self, resource, name):
        return {} if self.is_forming else None

    def delete_config_map(self, name):
        assert any(node.state == "ready" for node in self.nodes.values())
        self.is_forming = False

    def evict(self, pod):
        name = pod["name"]
        if self.nodes[name].state != "stopped":
            assert all(node.state == "ready" for other, node in self.nodes.items() if other != name)
        self.nodes[name] = Node("gone", is_new=True)
        self.stops.append(name)
        return True

    delete_unchanged = evict


@pytest.mark.parametrize("size", [3, 5])
def test_a_running_node_stops_only_while_all_others_are_ready(size):
    for seed in range(200):
        cluster = Cluster(size, seed, fault_rate=0.04)
        cluster.roll()
        assert sorted(cluster.stops) == list(cluster.nodes), seed
        assert all(node == Node("ready", is_new=True) for node in cluster.nodes.values()), seed


def test_the_leader_goes_last():
    for seed in range(10):
        cluster = Cluster(5, seed)
        cluster.roll()
        assert cluster.stops[-1] == cluster.leader


@pytest.mark.parametrize("state", ["stopped", "lagging", "dead"])
def test_a_pod_that_stays_down_stops_the_upgrade(state):
    cluster = Cluster(3)
    cluster.nodes["ours-1"].state = state
    cluster.stuck = {"ours-1"}
    with pytest.raises(OperatorError, match="stopped after waiting 60 s: ours-1 is"):
        cluster.roll()
    assert cluster.stops == ["ours-1"]


def test_paused_pods_are_replaced_without_waiting_for_each_other():
    cluster = Cluster(3)
    cluster.nodes = {name: Node("stopped") for name in cluster.nodes}
    cluster.stuck = set(cluster.nodes)
    with pytest.raises(OperatorError):
        cluster.roll()
    assert sorted(cluster.stops) == list(cluster.nodes)


def test_a_node_that_keeps_its_old_settings_fails_the_upgrade():
    cluster = Cluster(3)
    cluster.rejects_bundles = True
    with pytest.raises(OperatorError, match="rejected its new bundle"):
        cluster.roll()
    assert len(cluster.stops) == 1


def test_a_cluster_that_forms_late_is_recorded():
    cluster = Cluster(3)
    cluster.nodes = {name: Node("stopped", is_new=True) for name in cluster.nodes}
    cluster.stuck, cluster.is_forming = set(cluster.nodes), True

    def sleep(seconds):
        if cluster.time_s > 3600:
            cluster.stuck = set()
        Cluster.sleep(cluster, seconds)

    cluster.sleep = sleep
    cluster.roll()
    assert not cluster.is_forming


@pytest.mark.parametrize("name", ["ours-public", "ours-forming"])
def test_the_first_reads_are_retried_until_the_time_limit(name, tmp_path_factory, monkeypatch):
    server = ApiServer()
    prepare.run(server.client, release(config=QUICK), tmp_path_factory.mktemp("prepare"))
    monkeypatch.setattr("node.ops.kubernetes.client.RETRY_PAUSE_S", 0)
    monkeypatch.setattr(pods, "look", lambda *_: [Pod(name="ours-0", manifest={}, is_ready=True)])

    server.fails = lambda path: path == f"configmaps/{name}"
    with pytest.raises(ApiUnavailable):
        roll.run(server.client, release(wait_seconds=0), tmp_path_factory.mktemp("roll"))

    failures = iter([True, True])
    server.fails = lambda path: path == f"configmaps/{name}" and next(failures, False)
    roll.run(server.client, release(), tmp_path_factory.mktemp("roll"))
    assert "configmaps/ours-forming" not in server.objects
