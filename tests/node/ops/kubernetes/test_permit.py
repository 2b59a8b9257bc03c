"""Empty volumes start a new exchange only once, even if the Job `roll` never runs."""

import copy
import json
import random
import shutil

import pytest

from node.cli.operations import machines
from node.host.errors import OperatorError
from node.host.status.cluster_status import Overview
from node.ops.kubernetes import permit
from tests.node.ops.kubernetes.api_server import ApiServer
from tests.node.ops.kubernetes.test_prepare import run

NODES = ("n1", "n2", "n3")


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(permit, "RETRY_S", 0)
    server = ApiServer()
    run(server)
    return server


def start_pod(server, root, node):
    """Run the init container. Return whether the volume may form a cluster."""
    (root / node).mkdir(parents=True, exist_ok=True)
    server.objects[f"persistentvolumeclaims/data-ours-{NODES.index(node)}"] = {}
    permit.use(server.client, "ours-forming", node, root / node)
    return (root / node / "data" / node / "identity.json").exists()


def lose_volume(server, root, node):
    shutil.rmtree(root / node, ignore_errors=True)
    server.objects.pop(f"persistentvolumeclaims/data-ours-{NODES.index(node)}", None)


def test_once_every_node_has_run_no_empty_volume_may_form_a_cluster(server, tmp_path):
    installed = copy.deepcopy(server.objects)
    for seed in range(30):
        rng, root = random.Random(seed), tmp_path / str(seed)
        server.objects = copy.deepcopy(installed)
        running = set()
        while len(running) < len(NODES):
            node, chance = rng.choice(NODES), rng.random()
            if chance < 0.1:
                lose_volume(server, root, node)
                running.discard(node)
            elif chance < 0.15:
                run(server)
            else:
                server.writes_left = rng.choice([0, 1])
                try:
                    start_pod(server, root, node)
                    running.add(node)
                except OperatorError:
                    running.discard(node)
                server.writes_left = float("inf")
        for node in NODES:
            lose_volume(server, root, node)
        if rng.random() < 0.5:
            run(server)
        assert not any(start_pod(server, root, node) for node in NODES), seed


def test_an_install_that_never_formed_can_be_repeated_on_new_volumes(server, tmp_path):
    assert start_pod(server, tmp_path, "n1")
    lose_volume(server, tmp_path, "n1")
    run(server)
    assert all(start_pod(server, tmp_path, node) for node in NODES)


def test_a_pod_keeps_its_right_to_form_if_the_api_fails_and_its_bundle_is_installed(server, tmp_path, monkeypatch):
    monkeypatch.setattr(machines, "_ask_cluster", lambda *_: Overview(()))
    monkeypatch.setattr("node.ops.install.join.addresses_of", lambda _: [])
    monkeypatch.setattr("node.ops.install.join.bind_problem", lambda _: "")
    bundle = tmp_path / "n1.tar.gz"
    bundle.touch(mode=0o600)
    bundle.write_bytes(server.secret("ours-nodes")["n1.tar.gz"])

    def is_joining():
        start_pod(server, tmp_path, "n1")
        machines.join(bundle, tmp_path / "n1", replace=True, formed=True)  # as `deploy/start` does
        return json.loads((tmp_path / "n1/data/n1/identity.json").read_bytes())["joining"]

    server.writes_left = 0
    with pytest.raises(OperatorError):
        start_pod(server, tmp_path, "n1")
    server.writes_left = float("inf")
    assert not is_joining()
    lose_volume(server, tmp_path, "n1")
    assert is_joining()
