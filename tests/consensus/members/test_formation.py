"""A cluster forms only when every initial member has answered that it has no history."""

from contextlib import ExitStack, closing

import pytest

from chaos.sim.clock import virtual_time
from tests.consensus.manual_cluster import Simulation


@pytest.fixture
def cluster(tmp_path):
    with virtual_time(), ExitStack() as stack:
        yield lambda waiting="abc": stack.enter_context(closing(Simulation(tmp_path, 1, disks=True, waiting=waiting)))


def run(sim, *, without=""):
    """Run for several election timeouts with some nodes cut off, and return the leaders among the others."""
    sim.cut = {pair for pair in sim.pairs() if pair & set(without)}
    for pair in sim.cut:
        sim.link(pair, False)
    sim.dial()
    sim.run_calmly(1.0)
    return [name for name, node in sim.nodes.items() if node in sim.leaders() and name not in without]


def install_again(sim, names):
    for name in names:
        sim.disks[name] += "-new"
        sim.restart(name)


def forming(sim, name):
    return sim.nodes[name].core.status(None).forming


def test_members_wait_for_a_late_one_and_afterwards_need_only_a_majority(cluster, caplog):
    sim = cluster()
    assert not run(sim, without="c")
    assert forming(sim, "a").startswith("waits for c,") and caplog.text.count("waits for c,") == 2
    assert run(sim) and not any(forming(sim, name) for name in "abc")
    for name in "abc":
        sim.restart(name)
    assert run(sim, without="c")


@pytest.mark.parametrize("waiting", ["abc", "b"], ids=["one release", "with an earlier release"])
@pytest.mark.parametrize("absent", ["", "a"], ids=["survivor runs", "survivor is down"])
def test_two_empty_disks_elect_no_leader(cluster, waiting, absent):
    sim = cluster(waiting)
    assert run(sim)
    run(sim, without=absent)
    install_again(sim, "bc")
    assert not run(sim, without=absent)
    assert ("waits for a," if absent else "already exists on a.") in forming(sim, "b")
    assert "lost-quorum.md" in forming(sim, "b") and "dead-node.md" not in forming(sim, "b")


def test_a_link_is_not_an_answer(cluster):
    sim = cluster()
    for _ in range(200):
        sim.turn(0.005, without=sim.nodes["c"])
        sim.deliver("a", "b", 100)
        sim.deliver("b", "a", 100)
    assert not sim.leaders()


def test_the_wait_can_be_skipped_and_the_late_member_votes_at_once(cluster):
    sim = cluster()
    sim.awaited |= {"a": ("b",), "b": ("a",)}
    install_again(sim, "ab")
    (leader,) = run(sim, without="c")
    assert run(sim, without=leader)


def test_skipping_the_wait_does_not_overrule_a_survivor_that_answers(cluster):
    sim = cluster()
    assert run(sim)
    sim.awaited |= {"a": ("b",), "b": ("a",)}
    install_again(sim, "ab")
    assert not run(sim)
    install_again(sim, "c")
    assert run(sim), "an operator who empties every disk gets a new cluster"


@pytest.mark.parametrize("turns", range(3))
@pytest.mark.parametrize("crashed", "abc")
def test_a_crash_during_the_first_election_only_delays_it(cluster, turns, crashed):
    sim = cluster()
    while not any(node.core.raft.term for node in sim.nodes.values()):
        sim.run_calmly(0.001)
    for _ in range(turns):
        sim.run_calmly(0.001)
    sim.restart(crashed)
    run(sim, without=crashed)
    assert len(run(sim)) == 1 and all(node.core.ready() for node in sim.nodes.values())
