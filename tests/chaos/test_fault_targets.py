"""A fault hits the node that its user chose, and the terminal describes it in plain words."""

import random
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from chaos.disk import mount
from chaos.faults.orders import InsteadOfReply
from chaos.lab import network
from chaos.lab.capabilities import Capability, why_unavailable
from chaos.results.report import Outages
from chaos.scenarios.injectors import fault_of
from chaos.scenarios.targets import Step, with_names
from node.cli import cluster, main
from node.host.config import default
from node.server.up_hooks import fault_socket

TARGETS = [("leader", {"n2"}), ("follower", {"n1", "n3"}), ("n2", {"n2"}), ("n3", {"n3"})]


@pytest.mark.parametrize("name", ["kill", "pause", "isolate"])
@pytest.mark.parametrize(("node", "allowed"), TARGETS)
def test_a_step_hits_its_node_and_only_the_leaders_death_drops_a_reply(name, node, allowed):
    rng = random.Random(1)
    steps = [with_names(Step(name, nodes=(node,)), "n2", [], ["n1", "n2", "n3"], rng) for _ in range(20)]
    faults = [fault_of(step, "n2", MagicMock(), can_commit=True) for step in steps]
    assert {fault.target for fault in faults} == allowed
    assert {isinstance(fault, InsteadOfReply) for fault in faults} == {name == "kill" and allowed == {"n2"}}
    assert faults[0].name == {"kill": "SIGKILL", "pause": "SIGSTOP", "isolate": "held connections"}[name]


@pytest.mark.parametrize(
    ("line", "status", "words"),
    [
        ("kill", 0, "kill n2"),
        ("pause --node follower", 0, "pause n3"),
        ("isolate --node N1", 0, "isolate n1"),
        ("kill --node n4", 2, "'n4'"),
        ("drop-reply --node follower", 2, "only the leader"),
    ],
)
def test_inject_chooses_its_node(line, status, words, monkeypatch, capsys):
    isolated = SimpleNamespace(node="n1", role="follower", leader=None)
    leader = SimpleNamespace(node="n2", role="leader", leader="n2")
    follower = SimpleNamespace(node="n3", role="follower", leader="n2")
    overview = SimpleNamespace(leader=leader, views=[isolated, leader, follower])
    monkeypatch.setattr(cluster, "fetch_overview", lambda config: overview)
    monkeypatch.setattr(fault_socket, "ask", lambda data_dir, request: f"{request.fault} {request.node}")
    assert main(["chaos", "inject", *line.split(), "--config", str(default.path())]) == status
    assert words in "".join(capsys.readouterr())


def test_inject_hits_a_leader_that_is_too_slow_to_answer(monkeypatch, capsys):
    overview = SimpleNamespace(leader=None, busy_leader="n2", views=[])
    monkeypatch.setattr(cluster, "fetch_overview", lambda config: overview)
    monkeypatch.setattr(fault_socket, "ask", lambda data_dir, request: f"{request.fault} {request.node}")
    assert main(["chaos", "inject", "kill", "--config", str(default.path())]) == 0
    assert capsys.readouterr().out == "kill n2\n"


@pytest.mark.parametrize("module", [network, mount])
def test_the_need_for_root_comes_before_any_missing_tool(module, monkeypatch):
    monkeypatch.setattr(module, "is_privileged", lambda: False)
    monkeypatch.setenv("PATH", "")
    found = {"clocks": Capability("clocks", "no compiler"), "other": Capability("other", module.why_not())}
    reasons = why_unavailable(found, found)
    assert reasons.startswith("needs root")
    assert reasons.endswith("; clocks: no compiler")


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        ([0.31], "0.31 s"),
        ([1.09], "1.09 s; this exceeds the goal of 0.5 s, which does not fail the run"),
        ([0.1, 0.7], "median 0.40 s, maximum 0.70 s, of 2 faults"),
        (
            [0.1, 0.2, 2],
            "median 0.20 s, maximum 2.00 s, of 3 faults; the maximum exceeds the goal of 1 s, which does not fail "
            "the run",
        ),
    ],
)
def test_an_outage_is_one_number_or_a_median_and_a_maximum(seconds, text):
    assert Outages("SIGKILL", seconds).summary() == text
