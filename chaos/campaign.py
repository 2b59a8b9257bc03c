"""Runs a series of fault-injection scenarios, prints their progress and writes one HTML report."""

from __future__ import annotations

import math
import shutil
from collections import Counter
from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import trio
from rich.console import Console
from rich.markup import escape
from rich.status import Status
from rich.text import Text

from chaos.attach.file import FaultFile
from chaos.attach.run import run_on_cluster
from chaos.checkers.program import ProgramVerdict
from chaos.records import directory, history
from chaos.records.directory import Outcome
from chaos.records.history import THE_PROGRAM, AnyRecord, Done, Fault, HistoryError, Note
from chaos.results import verdict
from chaos.results.guarantees import Tested, tested
from chaos.results.junit import junit
from chaos.results.report import Report, by_importance, title
from chaos.results.timeline import timeline
from chaos.run import RunOptions, run_scenario
from chaos.scenarios import Scenario
from node.host.config.loader import ClusterConfig

VIOLATIONS_PRINTED: Final = 5
OUTAGES_PRINTED: Final = 20
OUTPUT_TAIL_BYTES: Final = 1_000  # of a program that crashed, or never met a fault
_STYLES: Final[dict[Outcome, str]] = {"passed": "green", "skipped": "yellow", "failed": "bold red", "invalid": "red"}


def run(scenarios: Sequence[Scenario], seed: int, to: Path, options: RunOptions, console: Console) -> int:
    """Run and check each chaos scenario, each in its own subdirectory of `to`, until all are done or the user
    interrupts. Return the exit status.
    """
    interrupted: list[Outcome] = []
    try:
        for scenario in scenarios:
            run_dir = to / f"{scenario.id}-{seed}"
            _print(console, f"[bold]{scenario.id}[/] {escape(scenario.name)}, seed {seed}")
            with console.status("starting a cluster") as status:
                printer = ProgressPrinter(console, status)
                trio.run(run_scenario, scenario, seed, run_dir, options, printer)
                status.update("judging")
                outcome = judge(run_dir, console)
            if outcome == "passed":
                _prune(run_dir)
    except KeyboardInterrupt:
        _print(console, "  [red]interrupted[/]")
        interrupted = ["invalid"]
    made = _show(to)
    counts = Counter(one.outcome for one in made.runs)
    caveats = {"passed": made.caveat}
    _print(
        console, "all runs: " + ", ".join(f"{count} {name}{caveats.get(name, '')}" for name, count in counts.items())
    )
    for one in made.runs:
        if one.outcome in ("failed", "invalid"):
            _print(console, "", f"  {one.outcome}; reproduce with: {one.run.command}")
    if len(made.runs) > 1:
        _print_tested(made.tested, "they", console)
    _print_failover_times(made, console)
    _print(console, "", f"{to / directory.PAGE}")
    return exit_status([*counts, *interrupted])


def exit_status(outcomes: Collection[Outcome]) -> int:
    """Return 0 if no run found a violation, 1 if one did, or 2 if a run was invalid or none passed."""
    if "failed" in outcomes:
        return 1
    return 0 if "passed" in outcomes and "invalid" not in outcomes else 2


def attach(
    config: ClusterConfig,
    seconds: float,
    seed: int,
    to: Path,
    console: Console,
    admin_token: str = "",
    file: FaultFile | None = None,
) -> int:
    """Run test clients and a file's faults on an existing cluster, check the responses, and return the exit status."""
    _print(console, "[bold]" + escape(config.id) + "[/]", f", seed {seed}")
    try:
        with console.status("looking for the leader") as status:
            printer = ProgressPrinter(console, status)
            on_unhealed = partial(_print_unhealed, console)
            trio.run(run_on_cluster, config, seconds, seed, to, printer, admin_token, file, on_unhealed)
            _print(console, "", "  checking the responses and the log, which can take half as long as the run")
            status.update("judging")
            outcome = judge(to, console)
    except KeyboardInterrupt:
        outcome = "invalid"
        is_healed = file is not None and not directory.load_run(to).unhealed
        _print(console, "  [red]interrupted[/]", "; no fault is active" if is_healed else "")
    _print_failover_times(_show(to), console)
    _print(console, "", f"{to / directory.PAGE}")
    return exit_status([outcome])


def _print_unhealed(console: Console, advice: str) -> None:
    _print(console, "[bold red]A FAULT WAS NOT HEALED[/]", f": {advice}")


def _print_failover_times(summary: Report, console: Console) -> None:
    if summary.silences:
        _print(console, "failover time, of the faults that hit a healthy cluster's leader and overlapped no other:")
    for kind in summary.silences:
        _print(console, "", f"  {kind.name}: {kind.summary()}")


def _show(target: Path) -> Report:
    made = Report.of(target)
    (target / directory.PAGE).write_text(made.page(), "utf-8")
    (target / directory.JUNIT).write_bytes(junit(made.runs))
    return made


def replay(target: Path, console: Console) -> int:
    """Run the checkers again on saved chaos runs, and return the exit status. Raises DirectoryError."""
    outcomes = []
    for run_dir in directory.runs(target):
        saved = directory.load_run(run_dir)
        if saved.unhealed:
            _print_unhealed(console, saved.unhealed)
        _print(console, f"[bold]{saved.scenario}[/] {escape(saved.name)}, seed {saved.seed}")
        outcomes.append(judge(run_dir, console))
    return exit_status(outcomes)


def judge(place: Path, console: Console) -> Outcome:
    """Run the checkers on the directory of a chaos run, save their verdict there and print it."""
    ended = directory.load_run(place)
    result, reason = None, ended.skipped or ended.stuck or ended.broken
    if (place / directory.HISTORY).exists() and not ended.skipped:
        try:
            result = verdict.judge(place)
            warning = directory.starvation(ended, result)
            if warning:
                result.notes.append(warning)
            result.write(place)
        except HistoryError as error:  # the process was killed while writing the history
            reason = f"{reason}; {error}"
    of_program = directory.program_outcome(ended, result)
    if result is not None and result.program is not None and of_program is not None:
        caveat = directory.caveat([result]) if of_program == "passed" else ""
        _print(console, f"  the program: [{_STYLES[of_program]}]{of_program}[/]", caveat)
        _print_program(result.program, place / directory.PROGRAM_OUTPUT, console)
    outcome = directory.exchange_outcome(ended, result)
    _print(
        console,
        f"  {'the exchange: ' if of_program else ''}[{_STYLES[outcome]}]{outcome}[/]",
        f": {reason}" if reason else "",
    )
    if ended.bug:
        _print(console, "", f"  the nodes had the planted bug {ended.bug}, so this run says nothing about the release")
    if result is not None:
        _print_exchange(place, ended, result, console)
    warning = directory.starvation(ended, result)
    if warning:
        _print(console, "", f"  {warning}")
    return directory.outcome(ended, result)


def _print_exchange(place: Path, ended: directory.Run, result: verdict.Verdict, console: Console) -> None:
    has_program = result.program is not None
    is_brief = has_program and directory.exchange_outcome(ended, result) == "passed"
    if not is_brief:
        acknowledged = result.figures.get("commands acknowledged", verdict.Figure(0)).value
        _print(console, "", f"  {acknowledged:,.0f} commands acknowledged in {ended.seconds:.0f} s")
    for note in result.notes:
        if note != directory.starvation(ended, result):  # which comes last, after any violation
            _print(console, "", f"  {note}")
    _print_outages(place, console, has_program=has_program)
    if result.outage_text:
        failed = "FAILED: " if directory.exceeds_max_outage(ended, result) else ""
        _print(console, "", f"  {failed}{result.outage_text}")
    _print_tested(tested([result.tested], is_attached=ended.is_attached), "this run", console)
    missed = [name for name in result.not_run if name not in ended.unused_checks]
    if missed and not is_brief:
        _print(console, "", f"  checks not run, for lack of evidence: {'; '.join(map(title, missed))}")
    count = max(VIOLATIONS_PRINTED, len({violation.judge for violation in result.violations}))
    for violation in by_importance(result.violations)[:count]:
        where = f" (history, line {', '.join(map(str, violation.lines))})" if violation.lines else ""
        _print(console, "", f"  VIOLATION ({title(violation.judge)}): {violation.message}{where}")
    if len(result.violations) > count:
        _print(console, "", f"  and {len(result.violations) - count} more")


def _print_tested(rows: Sequence[Tested], subject: str, console: Console) -> None:
    _print(console, "", f"  what {subject} tested:")
    width = max(len(row.guarantee.title) for row in rows)
    for row in rows:
        _print(console, "", f"    {row.guarantee.title:{width}}  {row.text}")


def _print_outages(place: Path, console: Console, *, has_program: bool) -> None:
    """Print each fault's outage, unless the summary of the failover times will have it."""
    faults = timeline(record for _, record in history.read(place / directory.HISTORY)).blows
    faults = [fault for fault in faults if fault.is_labelled or has_program or fault.silence_s is None]
    faults = [fault for fault in faults if fault.target != THE_PROGRAM]
    faults.sort(key=lambda fault: fault.outage.seconds if fault.outage else math.inf, reverse=True)
    if faults:
        _print(console, "", "  outage of each fault (the longest time without an acknowledged write):")
    for fault in sorted(faults[:OUTAGES_PRINTED], key=lambda fault: fault.from_s):
        _print(console, "", f"  {fault.from_s:6.1f} s  {fault.name} {fault.target}: {fault.outage_text}")
    if len(faults) > OUTAGES_PRINTED:
        _print(console, "", f"    and {len(faults) - OUTAGES_PRINTED} shorter ones, which the report has")


def _print_program(program: ProgramVerdict, output: Path, console: Console) -> None:
    orders = f"orders accepted: {program.orders:,}; rejected: {program.rejections_text}"
    lines = [f"faults that met an order: {program.faults}; {orders}", *program.notes]
    for check in program.checks:
        value = "not checked" if check.value is None else f"{round(check.value, 1):g}"
        limit = "" if check.limit is None else f" (threshold {check.limit:g})"
        lines.append(f"{'FAILED ' if check.failed else ''}{check.title}: {value}{limit}")
        lines += [f"  {one.text}" for one in program.findings if one.check == check.name][:VIOLATIONS_PRINTED]
    if output.exists() and (not program.valid or any(one.check == "stopped" for one in program.findings)):
        with output.open("rb") as file:
            file.seek(max(0, output.stat().st_size - OUTPUT_TAIL_BYTES))
            tail = file.read().decode(errors="replace").splitlines()[-VIOLATIONS_PRINTED:]
        lines += [f"the end of {output}:", *(f"  {line}" for line in tail)] if tail else []
    for line in lines:
        _print(console, "", f"    {line}")


class ProgressPrinter:
    """Prints the progress of a chaos run: one line per fault, and a request count beside the spinner."""

    def __init__(self, console: Console, status: Status) -> None:
        self._console = console
        self._status = status
        self._answers = 0

    def __call__(self, _line: int, record: AnyRecord) -> None:
        if isinstance(record, Done):
            self._answers += 1
            if self._answers % 100 == 1:
                self._status.update(f"{record.at_s:.0f} s, requests answered: {self._answers:,}")
        elif isinstance(record, Fault) and record.phase != "injected":
            name = record.label or record.name
            what = name if record.target == THE_PROGRAM else f"{name} {record.target}"
            self._tell(record.at_s, f"{what}: {record.detail or record.phase}")
        elif isinstance(record, Note) and not record.is_routine:
            self._tell(record.at_s, record.text)

    def _tell(self, at_s: float, text: str) -> None:
        _print(self._console, "", f"  {at_s:6.1f} s  {text}")


def _print(console: Console, markup: str, text: str = "") -> None:
    """Print `markup` with Rich styling, followed by `text` verbatim."""
    console.print(Text.from_markup(markup) + Text(text), highlight=False, soft_wrap=True)


def _prune(place: Path) -> None:
    """Delete the nodes' data directories after a chaos run has passed, but keep their log output."""
    for printed in (place / directory.CLUSTER / "data").glob("*/log/node.log*"):
        (place / directory.PRINTED).mkdir(exist_ok=True)
        shutil.copyfile(printed, place / directory.PRINTED / printed.name.replace("node", printed.parents[1].name, 1))
    shutil.rmtree(place / directory.CLUSTER)
