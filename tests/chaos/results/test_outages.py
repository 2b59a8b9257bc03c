"""`max_outage` judges the longest gap between writes, and the reports show each fault's outage."""

import random
import shutil
from io import StringIO
from xml.etree import ElementTree

import msgspec
import pytest
import trio
from rich.console import Console

from chaos import campaign
from chaos import run as running
from chaos.checkers.availability import Availability
from chaos.checkers.connections import Connections
from chaos.checkers.fix_reports import FixReports
from chaos.lab.capabilities import Capability, detect
from chaos.lab.privileges import NEEDS_ROOT
from chaos.records import directory, history
from chaos.records.directory import Run
from chaos.records.history import Done, Fault, History, Invoke, LoadEnded, Majority, OutageLimit, Pushed, Seen
from chaos.results.junit import junit
from chaos.results.outages import OutageMeter
from chaos.results.report import Report
from chaos.results.timeline import timeline
from chaos.scenarios import CATALOGUE
from tests.examples.programs import EXAMPLES

RUN = Run(scenario="mine", name="the faults of mine.toml", what="", seed=1, command="")


def requests(times, action="submit", outcome="ok"):
    for at_s in times:
        op = round(at_s * 1000)
        yield from (Invoke(at_s, op, "trader", action, {}), Done(at_s, op, outcome))


def fault(label, number, from_s, to_s, target="n1"):
    phases = (("injected", from_s), ("verified", from_s), ("healed", to_s))
    return [Fault(at_s, "held connections", target, phase, "", label, number) for phase, at_s in phases if at_s]


def in_order(*records):
    return sorted(records, key=lambda record: record.at_s)


@pytest.mark.parametrize("seed", range(30))
def test_the_longest_outage_is_the_most_seconds_with_a_majority_between_two_writes(seed):
    rng = random.Random(seed)
    begin, end = rng.randrange(20), rng.randrange(80, 100)
    records = []
    has_majority = True
    waited = longest = 0
    is_measured = False
    for second in range(120):
        if second == begin:
            records.append(OutageLimit(second, 9))
            waited = 0
        if second == end:
            records.append(LoadEnded(second))
        if rng.random() < 0.1:
            has_majority = not has_majority
            records.append(Majority(second, has_majority))
        if second != begin and rng.random() < seed / 150:
            records += requests([second])
            waited = 0
            is_measured |= begin < second < end
        else:
            records += requests([second], *rng.choice((("read_account", "ok"), ("submit", "fail"), ("spy", "ok"))))
        waited += has_majority
        if begin <= second < end:
            longest = max(longest, waited)
    meter = OutageMeter()
    for record in records:
        meter.record(record)
    verdict = meter.verdict()
    assert (verdict.longest and verdict.longest.seconds) == (longest if is_measured else None)
    assert verdict.is_exceeded == (is_measured and longest > 9)


def test_each_fault_has_its_own_outage_or_a_reason():
    writes = [second for second in range(50) if not (10 < second < 14 or 20 < second < 27 or 30 < second < 32)]
    records = in_order(
        *requests(writes),
        *fault("delay", 1, 2.5, 15.5),
        *fault("isolate", 2, 10.5, 12.5),
        *fault("isolate", 3, 11.5, 13.5),
        *fault("kill-all", 4, 20.5, 24.5),
        Majority(20.5, False),
        Majority(24.5, True),
        Seen(1, "n1", "leader", 1),
        Seen(26, "n2", "leader", 2),
        *fault("reset", 5, 28.5, 28.6),
        *fault("drop-reply", 6, 40.5, 40.6, "(program)"),
        *fault("hang-disk", 7, 45.5, None),
        Fault(46, "SIGSTOP", "n2", "injected", "", "pause", 8),
        Fault(47, "SIGSTOP", "n2", "failed", "it runs", "pause", 8),
    )
    assert [(span.name, span.to_s, span.outage_text) for span in timeline(records).blows] == [
        ("delay", 15.5, "4.00 s (overlaps isolate)"),
        ("isolate", 12.5, "4.00 s (overlaps delay, isolate)"),
        ("isolate", 13.5, "4.00 s (overlaps delay, isolate)"),
        ("kill-all", 24.5, "3.00 s, not counting 4.00 s without a majority; n2 led from second 26.0"),
        ("reset", 28.6, "2.00 s"),
        ("drop-reply", 40.6, "none, because it hits only the program"),
        ("hang-disk", None, "not measured, because the run ended before the cluster had recovered"),
        ("pause", None, "not measured, because the fault did not take effect"),
    ]


@pytest.mark.parametrize(("last_end_s", "violations"), [(None, 0), (5, 1)])
def test_the_cluster_need_not_recover_while_a_fault_is_active(last_end_s, violations):
    checker = Availability()
    records = in_order(*fault("kill", 1, 1, last_end_s), *fault("pause", 2, 2, 3), *requests([60], outcome="unknown"))
    for line, record in enumerate(records, 1):
        checker.record(line, record)
    checker.finish()
    assert checker.count == violations


@pytest.mark.parametrize(("healed_s", "is_late"), [(None, False), (2, True)])
def test_a_run_that_breaks_off_during_a_fault_blames_no_late_event_on_the_exchange(healed_s, is_late):
    connections = Connections()
    ends = [Pushed(0, "trader", {"type": "connected"}), Pushed(60, "trader", {"type": "disconnected"})]
    for line, record in enumerate(in_order(*ends, *fault("pause", 1, 1, healed_s)), 1):
        connections.record(line, record)
    assert connections.timed_out("trader", 1) == is_late


@pytest.mark.parametrize(
    ("name", "reason", "violations"), [("clock +600 s", "10", 0), ("clock +600 s", "5", 1), ("SIGKILL", "10", 1)]
)
def test_only_a_wrong_clock_excuses_a_rejected_fix_sending_time(name, reason, violations):
    checker = FixReports()
    checker.record(1, Fault(1, name, "n1, n2", "injected"))
    checker.record(2, Pushed(2, "trader", {"type": "fix", "fields": {"35": "3", "373": reason}}))
    assert checker.count == violations


def saved(run, into, limit_s=None, *, ends=True, **fields):
    """Copy a recorded run, and add a fault after which nothing is acknowledged for the last 100 seconds."""
    shutil.copytree(run, into, ignore=shutil.ignore_patterns("nodes", "verdict.json"))
    records = [record for _, record in history.read(run / directory.HISTORY)]
    end_s = records[-1].at_s
    limit = [] if limit_s is None else [OutageLimit(0, limit_s)]
    with (into / directory.HISTORY).open("wb") as file:
        writer = History(file)
        for record in (*limit, *records, *fault("isolate", 1, end_s, end_s + 1), *[LoadEnded(end_s + 100)] * ends):
            writer.write(record)
    directory.save(into, msgspec.structs.replace(RUN, **fields))
    printed = StringIO()
    status = campaign.replay(into, Console(file=printed))
    return status, printed.getvalue(), Report.of(into)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("limit_s", "options", "status", "result", "words"),
    [
        (200, {}, 0, [], "is within max_outage = 200"),
        (99, {}, 1, ["failure"], "FAILED: the longest outage exceeds max_outage = 99"),
        (99, {"broken": "no follower is left"}, 2, ["error", "skipped"], "invalid: no follower is left"),
        (200, {"ends": False}, 2, ["error", "skipped"], "max_outage = 200 was not checked"),
    ],
)
def test_replay_applies_the_saved_limit_apart_from_the_guarantees(
    limit_s, options, status, result, words, run, tmp_path
):
    ended, printed, report = saved(run, tmp_path / "run", limit_s, **options)
    assert (ended, words in printed) == (status, True), printed
    cases = ElementTree.fromstring(junit(report.runs)).iter("testcase")
    marks = [(case.get("name"), mark) for case in cases for mark in case if mark.tag != "system-out"]
    assert [mark.tag for _, mark in marks if "lack of evidence" not in (mark.text or "")] == result
    assert [name for name, mark in marks if mark.tag == "failure"] == ["no outage exceeds max_outage"] * (status == 1)
    assert ("An outage exceeded max_outage" in report.page()) == (status == 1)
    assert "A guarantee was violated" not in report.page()


@pytest.mark.integration
def test_the_reports_use_the_files_names_and_the_terminal_omits_checks_that_do_not_apply(run, tmp_path):
    _, printed, report = saved(run, tmp_path / "run")
    assert "isolate n1: 10" in printed
    assert "<td>isolate</td>" in report.page()
    assert "held connections" not in printed + report.page()
    assert "checks not run, for lack of evidence: FIX execution reports\n" in printed
    assert directory.load_verdict(tmp_path / "run").not_run == ["fix", "crowds", "greedy"]
    assert report.page().count("not run, for lack of evidence") == 3
    _, printed, _ = saved(run, tmp_path / "other", unused_checks=["fix", "crowds", "greedy"])
    assert "not run" not in printed


@pytest.mark.parametrize(
    ("name", "unused"),
    [
        ("S01", {"crowds", "greedy"}),
        ("S23", {"crowds", "greedy", "search"}),
        ("S25", {"crowds", "greedy"}),
    ],
)
def test_a_scenario_knows_which_checks_do_not_apply(name, unused):
    assert set(running._unused_checks(CATALOGUE[name], CATALOGUE[name].size)) == unused
    assert "crowds" not in running._unused_checks(CATALOGUE["S26"], CATALOGUE["S26"].size)


def test_s05_without_root_names_an_example_that_exists(tmp_path, monkeypatch):
    monkeypatch.setattr("chaos.lab.harness.detect", lambda: {**detect(), "namespaces": Capability("", NEEDS_ROOT)})
    trio.run(running.run_scenario, CATALOGUE["S05"], 1, tmp_path / "run")
    reason = directory.load_run(tmp_path / "run").skipped
    assert reason.endswith("without root, use `qaexchange chaos run examples/chaos/isolated-leader.toml`")
    assert (EXAMPLES / "chaos/isolated-leader.toml").exists()
