"""A verdict counts a guarantee as tested only if the run's evidence shows its situation.

`test_file_runs` checks the counts against planted bugs on real clusters.
"""

import random
from types import SimpleNamespace

import pytest

from chaos.checkers.coverage import Coverage
from chaos.records.history import Done, Fault, Invoke, Majority, OutageLimit, Seen, Setup
from chaos.results import guarantees
from node.exchange import commands
from node.exchange.events import RequestRepeated

NAMES = ["n1", "n2", "n3"]
SETUP = Setup(0, {f"http://{name}": name for name in NAMES})
MINOR_TARGETS = ["n3", "n3, 80 ms away"]  # a fault there cannot depose n1
WRITE = Invoke(0, 0, "trader", "deposit", {"account_id": "A"})


def counts(records, steps=(), installs=(), setup=SETUP, has_log=True):
    coverage = Coverage()
    for line, record in enumerate([setup, *records], 1):
        coverage.record(line, record)
    for step in steps:
        coverage.step(step)
    return coverage.counts(installs, has_log=has_log)


def entry(index, term, command=None, event=None):
    logged = SimpleNamespace(index=index, term=term)
    if command is None:
        return SimpleNamespace(entry=logged, commands=[], results=[])
    return SimpleNamespace(entry=logged, commands=[command], results=[[event]], machine=None)


def down(at_s, node):
    return Seen(at_s, node, problem="not running")


def fault(number, name, target, from_s, to_s, label="from a file"):
    phases = ((from_s, "injected"), (from_s, "verified"), (to_s, "healed"))
    return [Fault(at_s, name, target, phase, "", label, number) for at_s, phase in phases]


def in_order(records):
    return sorted(records, key=lambda record: record.at_s)


@pytest.mark.parametrize(("unlinked", "count"), [((), 0), (("n3",), 0), (("n2",), 1)])
def test_on_other_machines_a_refused_connection_is_a_restart_only_if_the_leader_agrees(unlinked, count):
    records = []
    for index in (1, 2):
        records += [Seen(index, "n1", "leader", 1, index, leads_to=index, unlinked=unlinked), down(index, "n2")]
    records.append(Seen(3, "n2", "follower", 1, 2))
    assert counts(records, setup=Setup(0, SETUP.nodes, is_attached=True))["catch-up"] == count


def test_missing_evidence_is_not_recorded():
    assert [key for key, count in counts([]).items() if count != 0] == ["revocation"]
    assert set(counts([], setup=WRITE).values()) == {None}  # a run of an earlier release
    attached = counts([], setup=Setup(0, SETUP.nodes, is_attached=True), has_log=False)
    assert [key for key, count in attached.items() if count is not None] == ["reads", "catch-up"]
    assert list(attached) == [guarantee.key for guarantee in guarantees.GUARANTEES]


@pytest.mark.parametrize(
    ("runs", "text"),
    [
        ([0, 0], "not tested; use isolate-and-kill"),
        ([0, None], "not recorded"),
        ([1, None], "tested once"),
        ([1, 0, 2], "tested 3 times"),
    ],
)
def test_the_counts_of_several_runs_add_up(runs, text):
    assert guarantees.tested({"commit": count} for count in runs)[0].text == text


@pytest.mark.parametrize("seed", range(100))
def test_a_leader_counts_if_an_entry_that_it_showed_is_not_in_the_final_log(seed):
    rng = random.Random(seed)
    log, records, shown = [], [WRITE], {}
    for term in range(1, 7):
        log += [term] * rng.randint(1, 4)
        if rng.random() < 0.8:
            shown[term] = list(log)
            records.append(Seen(term, "n1", "leader", term, leads_to=len(log)))
        del log[max(0, len(log) - rng.choice((0, 0, 1, 5))) :]  # what the next leader lacks
    log.append(7)
    expected = sum(log[: len(own)] != own for own in shown.values())
    steps = [entry(index, term) for index, term in enumerate(log, 1)]
    assert counts(records, steps)["commit"] == expected
    assert counts(records[1:], steps)["commit"] == 0  # no client was waiting


@pytest.mark.parametrize(("account", "code", "expected"), [("A", 0, 1), ("A", 2001, 0), ("another user's", 0, 0)])
def test_a_retry_counts_if_a_test_clients_command_had_run(account, code, expected):
    repeated = RequestRepeated(*(code if name == "code" else 0 for name in RequestRepeated.__struct_fields__))
    steps = [entry(2, 1, commands.Deposit(account, 1, "key"), repeated)]
    assert counts([WRITE], steps)["retry"] == expected


ACKNOWLEDGED = Done(1, 0, "ok", "http://a-proxy-of-n2", log_index=20)
READ = Invoke(2, 1, "reader of http://n1", "read_account", {}, "linearizable")
REFUSED = Done(2.01, 1, "fail", "http://n1", code=7002)


def claim(at_s, commit_index=10, role="leader"):
    return Seen(at_s, "n1", role, 1, commit_index)


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        ([ACKNOWLEDGED, READ, claim(3), claim(3.2), claim(3.4)], 1),
        ([ACKNOWLEDGED, READ, REFUSED, claim(3), claim(3.2)], 1),
        ([ACKNOWLEDGED, READ, Done(3, 1, "ok", "http://n1", applied_index=10)], 1),
        ([READ, ACKNOWLEDGED, claim(3), claim(3.2)], 0),  # the read may have come first
        ([ACKNOWLEDGED, claim(1.5), claim(1.7), READ, claim(3, role="follower")], 0),  # it had stepped down
        ([ACKNOWLEDGED, READ, claim(3), claim(3.001), claim(3.2, role="follower")], 0),  # it stepped down at once
        ([ACKNOWLEDGED, READ, Done(2.5, 1, "fail", error="ReadTimeout"), claim(3), claim(3.2)], 0),
        ([ACKNOWLEDGED, READ, claim(3, 25), claim(3.2, 30)], 0),  # it leads again
    ],
)
def test_a_read_counts_if_a_deposed_leader_had_to_handle_it(records, expected):
    assert counts([claim(0.5), Seen(0.9, "n2", "leader", 2, 19), *records])["reads"] == expected


def test_a_new_leader_that_has_not_committed_yet_is_not_deposed():
    old = Seen(0.5, "n2", "leader", 1, 20)
    new = [Seen(at_s, "n1", "leader", 2, 19) for at_s in (3, 3.2, 3.4)]
    assert counts([old, ACKNOWLEDGED, READ, *new])["reads"] == 0


@pytest.mark.parametrize(("target", "expected"), [("n3, n1, n2", 1), ("n1, n2", 0)])
def test_a_power_cut_counts_if_it_hits_all_nodes(target, expected):
    assert counts(fault(1, "power loss", target, 5, 7))["power-cut"] == expected


@pytest.mark.parametrize(("nodes", "expected"), [(("n3", "n1", "n2"), 1), (("n1", "n2"), 0)])
def test_the_nodes_of_a_fault_do_not_depend_on_its_text(nodes, expected):
    records = [Fault(5, "power loss", "some machines", phase, nodes=nodes) for phase in ("injected", "verified")]
    assert counts(records)["power-cut"] == expected


@pytest.mark.parametrize("first_seed", [0, 200])
def test_a_hung_disk_counts_if_a_leader_that_stayed_would_exceed_the_limit(first_seed):
    outcomes = set()
    for seed in range(first_seed, first_seed + 200):
        rng = random.Random(seed)
        limit_s, hung = rng.randint(1, 6), rng.choice(["n1", "n1", "n1", "n2"])
        hang = range(10, 10 + rng.randint(1, 9))
        records = [OutageLimit(0, limit_s), Seen(0, "n1", "leader", 1)]
        records += fault(1, "hung disk", hung, hang.start, hang.stop)
        excused = set()  # the seconds in which the leader could have changed anyway, or no node could have led
        for number in range(2, rng.randint(2, 4)):
            target = rng.choice([*MINOR_TARGETS, "n1", "n2, n3", "9% between all nodes"])
            start = rng.randint(5, 20)
            records += fault(number, "other", target, start + 0.25, start + 2.75)
            excused.update(range(start, start + 3) if target not in MINOR_TARGETS else ())
        if rng.random() < 0.3:
            start = rng.randint(5, 20)
            records += [Majority(start + 0.25, exists=False), Majority(start + 0.75, exists=True)]
            excused.add(start)
        clean_s = next((second + 0.25 for second in hang if second in excused), hang.stop) - hang.start
        expected = hung == "n1" and clean_s > limit_s
        assert counts(in_order(records))["hung-leader"] == expected, seed
        outcomes.add(expected)
    assert outcomes == {True, False}


@pytest.mark.parametrize(("leader", "term", "expected"), [("n2", 2, 1), ("n1", 1, 0)])
def test_a_hung_leader_that_goes_on_committing_was_not_replaced(leader, term, expected):
    records = [OutageLimit(0, 3), Seen(0, "n1", "leader", 1), *fault(1, "hung disk", "n1", 1, 9)]
    records += [Seen(7, leader, "leader", term), Done(8, 0, "ok", log_index=20)]
    assert counts(in_order(records))["hung-leader"] == expected


@pytest.mark.parametrize(("label", "target", "expected"), [("hang-disk", "n1", 0), ("", "n1", 1), ("", "n1, n2", 0)])
def test_without_a_limit_only_a_built_in_scenario_tests_a_hung_leader(label, target, expected):
    records = [Seen(0, "n1", "leader", 1), *fault(1, "hung disk", target, 1, 60, label)]
    assert counts(records)["hung-leader"] == expected


def test_a_node_catches_up_after_missed_commits_or_a_snapshot():
    def leader(at_s, commit_index):
        return Seen(at_s, "n1", "leader", 1, commit_index)

    back = Seen(5, "n2", "follower", 1, 10)
    assert counts([leader(1, 10), down(2, "n2"), leader(3, 20), down(4, "n2"), back])["catch-up"] == 1
    assert counts([leader(1, 10), down(2, "n2"), leader(3, 20), down(4, "n2")])["catch-up"] == 0
    assert counts([leader(1, 10), down(2, "n2"), leader(3, 10), down(4, "n2"), back])["catch-up"] == 0
    assert counts([leader(1, 10)], installs=[7, 500])["catch-up"] == 1  # the first came before the run
