"""The HTML report and Markdown table of saved runs."""

from __future__ import annotations

import random
import re
from io import StringIO
from pathlib import Path

import pytest
from msgspec import structs
from rich.console import Console

from chaos import campaign
from chaos.checkers.availability import Availability
from chaos.checkers.base import Violation
from chaos.checkers.program import Finding, ProgramVerdict
from chaos.load.traffic import Watcher
from chaos.records import directory
from chaos.records.directory import DirectoryError, Run
from chaos.records.history import Done, Fault, History, Invoke, LoadEnded, Note, Offered, Seen, read
from chaos.results.outages import Outage
from chaos.results.report import Report, silences
from chaos.results.timeline import timeline
from chaos.results.verdict import Figure, Verdict
from chaos.run import recorded

RUN = Run(
    scenario="S02",
    name="kill the leader",
    what="The node that leads gets SIGKILL, and comes back.",
    seed=7,
    command="qaexchange chaos run S02 --seed 7",
    started="2026-12-17T18:00:00Z",
    seconds=12.0,
    commit="c5f4a62",
    machine="2 x a processor",
    means={"proxy": "", "fuse": "/dev/fuse is missing"},
)


def said(*violations: Violation, valid: bool = True, figures: dict[str, Figure] | None = None) -> Verdict:
    return Verdict(valid, valid and not violations, list(violations), figures or {})


def a_run(path: Path, verdict: Verdict | None = None, run: Run = RUN) -> None:
    """n1 leads until it is killed after 4 s; n2 leads from 4.3 s on; n1 is back after 8 s."""
    path.mkdir(parents=True)
    rng = random.Random(run.seed)
    with History.create(path / directory.HISTORY) as history:
        op = 0
        for tick in range(int(run.seconds * 100)):
            at = tick / 100
            if tick % 20 == 0:
                for node in ("n1", "n2", "n3"):
                    leads = node == ("n1" if at <= 4 else "n2" if at >= 4.3 else "")
                    if node == "n1" and 4 < at < 8:
                        history.write(Seen(at, node, problem="not running"))
                    else:
                        role = "leader" if leads else "follower"
                        history.write(Seen(at, node, role, 1 if at < 4.3 else 2, op, op, "ab"))
            if tick == 400:
                history.write(Fault(at, "SIGKILL", "n1", "injected"))
                history.write(Fault(at, "SIGKILL", "n1", "verified", "n1 ended with signal SIGKILL"))
            if tick == 800:
                history.write(Fault(at, "SIGKILL", "n1", "healed"))
                history.write(Note(at, "n1 </script> is back"))
            if not 4 <= at < 4.3:
                history.write(Invoke(at, op, "trader 1", "submit", {"volume": 1}))
                took = rng.expovariate(400) + 0.0015
                history.write(Done(at + took, op, "ok", node="n1", log_index=op + 1))
                op += 1
    directory.save(path, run)
    if verdict is not None:
        verdict.write(path)


def test_outage_is_measured_around_the_leader_fault(tmp_path: Path) -> None:
    a_run(tmp_path / "run")
    made = timeline((record for _, record in read(tmp_path / "run" / directory.HISTORY)))
    assert made.acknowledged == 1170
    (fault,) = made.blows
    assert (fault.leader, fault.evidence, fault.from_s, fault.to_s) == (True, "n1 ended with signal SIGKILL", 4.0, 8.0)
    assert fault.silence_s == made.silence_s == pytest.approx(0.31, abs=0.02)
    assert [(one.role, one.term) for one in made.nodes["n1"]] == [("leader", 1), ("", 0), ("follower", 2)]


def test_the_failover_times_have_a_file_fault_that_came_once(tmp_path):
    a_run(tmp_path / "run")
    records = [record for _, record in read(tmp_path / "run" / directory.HISTORY)]
    records = [structs.replace(record, label="kill") if isinstance(record, Fault) else record for record in records]
    assert [(kind.name, len(kind.seconds)) for kind in silences([timeline(records)])] == [("kill", 1)]


def test_a_fault_without_effect_is_no_sample_of_the_failover_time(tmp_path):
    a_run(tmp_path / "run")
    records = [record for _, record in read(tmp_path / "run" / directory.HISTORY)]
    (verified,) = (record for record in records if isinstance(record, Fault) and record.phase == "verified")
    records[records.index(verified)] = structs.replace(verified, phase="failed", detail="it had no visible effect")
    assert silences([timeline(records)]) == []


def test_leader_fault_while_a_node_is_down_is_not_a_failover(tmp_path: Path) -> None:
    a_run(tmp_path / "run")
    before = [Fault(3.0, "SIGSTOP", "n3", phase) for phase in ("injected", "verified")]
    made = timeline([*before, *(record for _, record in read(tmp_path / "run" / directory.HISTORY))])
    assert [fault.silence_s for fault in made.blows] == [None, None]
    assert made.silence_s > 0.3


@pytest.mark.parametrize(("next_fault_s", "silence_s"), [(4.1, None), (9.0, pytest.approx(0.26, abs=0.02))])
def test_a_file_fault_that_another_overlaps_is_no_sample_of_the_failover_time(tmp_path, next_fault_s, silence_s):
    a_run(tmp_path / "run")
    records = [record for _, record in read(tmp_path / "run" / directory.HISTORY)]
    records = [structs.replace(record, label="kill") if isinstance(record, Fault) else record for record in records]
    records += [Invoke(3.99, 9_999, "trader 2", "submit", {"volume": 1}), Done(4.04, 9_999, "ok")]  # already on its way
    records.append(Fault(next_fault_s, "delay", "n3", "injected", label="delay"))
    records.append(Fault(10.0, "delay", "n3", "healed", label="delay"))
    records.sort(key=lambda record: record.at_s)
    kill, _ = timeline(records).blows
    assert kill.silence_s == silence_s


def test_outage_is_attributed_to_the_fault_that_caused_it(tmp_path: Path) -> None:
    a_run(tmp_path / "run")
    records = [record for _, record in read(tmp_path / "run" / directory.HISTORY)]
    first = next(place for place, record in enumerate(records) if record.at_s > 3)
    records[first:first] = [Fault(3.0, "transfer", "n1", phase) for phase in ("injected", "verified", "healed")]
    transfer, kill = timeline(records).blows
    assert transfer.silence_s is not None and kill.silence_s is not None
    assert transfer.silence_s < 0.1 < kill.silence_s


@pytest.mark.parametrize(("load_end_s", "silence_s"), [(12.0, 0.31), (14.0, 2.01), (20.0, 3.01)])
def test_silence_counts_only_while_the_load_runs(tmp_path: Path, load_end_s: float, silence_s: float) -> None:
    a_run(tmp_path / "run")
    records = [record for _, record in read(tmp_path / "run" / directory.HISTORY)]
    late = [Invoke(11.995, 9_999, "trader 2", "submit", {"volume": 1}), Done(15.0, 9_999, "ok"), LoadEnded(load_end_s)]
    records += sorted(late, key=lambda record: record.at_s)
    made = timeline(records)
    assert made.blows[0].silence_s == made.silence_s == pytest.approx(silence_s, abs=0.02)
    assert made.acknowledged == 1171
    availability = Availability()
    for line, record in enumerate(records, 1):
        availability.record(line, record)
    assert availability.longest_s == made.silence_s


@pytest.mark.parametrize(
    ("load_max", "is_late", "warns"), [(37.0, True, True), (3.0, True, False), (37.0, False, False)]
)
def test_the_verdict_of_a_failed_run_mentions_a_starved_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, load_max: float, is_late: bool, warns: bool
) -> None:
    a_run(tmp_path / "run", run=structs.replace(RUN, load_max=load_max, cores=2))
    violations = [Violation("streams", "an event came late")] if is_late else []
    monkeypatch.setattr("chaos.results.verdict.judge", lambda _: said(*violations))
    printed = StringIO()
    assert campaign.judge(tmp_path / "run", Console(file=printed)) == ("failed" if is_late else "passed")
    page = Report.of(tmp_path).page()
    assert "starved" not in page.partition("</header>")[0]
    for text in (printed.getvalue(), (tmp_path / "run/verdict.json").read_text("utf-8"), page):
        assert ("starved of CPU time (load average 37 on 2 cores), but that excuses no violation" in text) == warns
        assert "repeat the run" not in text


def test_an_invalid_run_on_a_starved_machine_should_be_repeated(tmp_path):
    a_run(tmp_path / "run", said(valid=False), structs.replace(RUN, load_max=37, cores=2))
    header = Report.of(tmp_path).page().partition("</header>")[0]
    assert "(load average 37 on 2 cores), which can cause timeouts; repeat the run" in header


def test_a_passed_run_says_what_it_did_not_test_or_judge(tmp_path, monkeypatch):
    a_run(tmp_path / "run", run=structs.replace(RUN, release="1.2.3", raft={"election_min_ms": 777}, bug="no-fsync"))
    (tmp_path / "run/scenario.toml").write_text("# <mine>\n")
    verdict = said()
    verdict.tested = {"commit": 0, "retry": 3, "reads": None}
    verdict.longest_outage = Outage(4.0, 15.0, 0.0)
    monkeypatch.setattr("chaos.results.verdict.judge", lambda _: verdict)
    printed = StringIO()
    assert campaign.judge(tmp_path / "run", Console(file=printed)) == "passed"
    page = Report.of(tmp_path).page()
    for text in (printed.getvalue(), re.sub("<[^>]+>", " ", page)):
        assert re.search("only committed commands are acknowledged +not tested; use isolate-and-kill", text)
        assert "planted bug no-fsync" in text
        assert re.search("a retry runs once +tested 3 times", text)
        assert re.search("reads are not stale +not recorded", text)
        assert "were not judged, because no scenario file set max_outage; the longest was 15.00 s" in text
    assert "1 of 7 guarantees" in page
    assert all(kept in page for kept in ("# &lt;mine&gt;", "release 1.2.3", "election_min_ms</dt><dd>777"))
    assert directory.load_verdict(tmp_path / "run").notes == []


def test_the_verdict_on_a_program_comes_first(tmp_path, monkeypatch):
    a_run(tmp_path / "run")
    verdict = said()
    verdict.program = ProgramVerdict(True, True, 1, 5, [], [], {}, [])
    monkeypatch.setattr("chaos.results.verdict.judge", lambda _: verdict)
    printed = StringIO()
    campaign.judge(tmp_path / "run", Console(file=printed))
    assert printed.getvalue().startswith("  the program: passed")
    assert "  the exchange: passed" in printed.getvalue()


async def test_a_run_saves_its_highest_load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def act(watched: Watcher) -> None:
        for at_s, load in ((6.0, 37.0), (12.0, 1.0)):
            monkeypatch.setattr("chaos.run.load_average", lambda load=load: load)
            watched(1, Note(at_s, "trading"))

    monkeypatch.setattr("chaos.run.load_average", lambda: 0.5)
    await recorded(RUN, tmp_path / "run", act, None)
    saved = directory.load_run(tmp_path / "run")
    assert saved.load_max == 37
    assert saved.cores > 0


def test_violation_is_shown_with_its_history_lines(tmp_path: Path) -> None:
    broken = Violation("durability", "order <o7> was acknowledged, and is lost", (40, 41))
    a_run(tmp_path / "S02-7", said(broken, figures={"restart": Figure(0.4, "s", 1.0, 0.3)}))
    a_run(tmp_path / "S02-8", said())
    page = Report.of(tmp_path).page()
    assert "A guarantee was violated" in page
    assert "order &lt;o7&gt; was acknowledged" in page
    lines = (tmp_path / "S02-7" / directory.HISTORY).read_text().splitlines()
    for number in (40, 41):
        (anchor,) = re.findall(rf'href="#(S02-7-1-{number})"', page)
        assert f'id="{anchor}"' in page
        assert lines[number - 1].split('"')[3] in page
    assert "qaexchange chaos run S02 --seed 7" in page
    assert "/dev/fuse is missing" in page


@pytest.mark.parametrize("violations", [0, 1])
def test_the_report_on_a_program_is_about_that_program(violations: int, tmp_path: Path) -> None:
    figures = {"violations, ledger": Figure(violations), "commands acknowledged per second": Figure(97)}
    verdict = said(*[Violation("ledger", "7 more")] * violations, figures=figures)
    findings = [Finding("duplicates", False, "order O2 duplicates O1", 4.1, 0)]
    verdict.program = ProgramVerdict(True, True, 1, 5, [], findings, {}, [], {"SELF_TRADE": 3}, {2: 5}, {6: 3})
    a_run(tmp_path / "run", verdict)
    page = Report.of(tmp_path).page()
    assert "<b>5</b><span>orders of the program accepted" in page and "rejected: 3 (3 SELF_TRADE)" in page
    assert '"accepted":{"2":5},"rejected":{"6":3}' in page
    assert ("The program passed</span>, with 1 suspected finding" in page) == (not violations)
    for detail in ("<dt>money and positions", "<h3>Metrics"):
        assert (detail in page) == bool(violations)


def test_page_is_self_contained_and_escapes_run_text(tmp_path: Path) -> None:
    a_run(tmp_path / "run", said())
    page = Report.of(tmp_path / "run").page()
    assert set(re.findall(r"https?://[^\"' ]+", page)) == {"http://www.w3.org/2000/svg"}
    assert "No violation found" in page
    assert page.count("</script>") == 2


@pytest.mark.parametrize(
    ("run", "verdict", "outcome"),
    [
        (RUN, said(), "passed"),
        (RUN, said(Violation("ledger", "7 more")), "failed"),
        (RUN, said(valid=False), "invalid"),
        (RUN, None, "invalid"),
        (
            Run(**{name: getattr(RUN, name) for name in RUN.__struct_fields__} | {"broken": "no leader"}),
            said(),
            "invalid",
        ),
    ],
)
def test_only_a_complete_checked_run_without_violations_passes(run: Run, verdict: Verdict | None, outcome: str) -> None:
    assert directory.outcome(run, verdict) == outcome


def test_killed_run_is_shown_with_the_others(tmp_path: Path) -> None:
    for seed in (7, 8):
        a_run(tmp_path / f"S02-{seed}", said())
    with (tmp_path / "S02-8" / directory.HISTORY).open("ab") as file:
        file.write(b'{"kind":"inv')
    assert [one.timeline is None for one in Report.of(tmp_path).runs] == [False, True]


def test_a_directory_without_a_run_is_refused(tmp_path: Path) -> None:
    with pytest.raises(DirectoryError, match=r"no run\.json"):
        Report.of(tmp_path)


def test_table_shows_results_with_their_goals(tmp_path: Path) -> None:
    a_run(tmp_path / "S02-7", said())
    table = Report.of(tmp_path).table()
    assert "| S02 | 7 | kill the leader | passed | 1,170 | 1 | 0 | 0.31 s |" in table
    assert "| SIGKILL | 1 | 0.31 (0.5) |  |" in table


def test_an_outage_under_overload_has_its_own_row_and_a_missed_goal_is_marked(tmp_path: Path) -> None:
    a_run(tmp_path / "S02-7", said())
    overload = tmp_path / "S26-7"
    a_run(overload, said(), structs.replace(RUN, scenario="S26"))
    flood = Offered(13.2, "A", 1.0, 2.0, 12, 13, 2, 2, 8, 1, (9.0, 20.0), (5.0, 11.0), 400.0, 1, 1)
    with (overload / directory.HISTORY).open("ab") as file:
        history = History(file)
        history.write(Invoke(12.0, 9_999, "trader 1", "submit", {"volume": 1}))
        history.write(Done(13.2, 9_999, "ok", node="n2", log_index=9_999))
        history.write(flood)
    report = Report.of(tmp_path)
    table = report.table()
    assert "| SIGKILL | 1 | 0.31 (0.5) |  | S02 |" in table
    slow = "1.20 (0.5) MISSED | "
    assert f"| SIGKILL (under overload) | 1 | {slow} | S26 |" in table
    assert "goal 0.5 missed" in report.page()
    assert "stretch goal" not in report.page() and "<th>p99" not in report.page()


def test_table_says_which_build_the_nodes_ran(tmp_path: Path) -> None:
    a_run(tmp_path / "S02-7", said())
    for compiled, builds in ((True, "compiled"), (False, "compiled and interpreted")):
        with (tmp_path / "S02-7" / directory.HISTORY).open("ab") as file:
            History(file).write(Seen(RUN.seconds, "n3", "follower", 2, compiled=compiled))
        assert f" s | {builds} |" in Report.of(tmp_path).table()
