"""A self-contained HTML report of one or more runs, rendered from `report.html`.

It depends only on the run directories, so it can be regenerated at any time.
"""

from __future__ import annotations

import math
import os
import statistics
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from itertools import islice
from pathlib import Path
from typing import Final, Self

import jinja2
import msgspec

from chaos.checkers.base import Violation
from chaos.checkers.ledger import Ledger
from chaos.checkers.program import Finding, ProgramVerdict
from chaos.records import directory, history
from chaos.records.directory import Run
from chaos.records.history import HistoryError
from chaos.results.guarantees import Tested, tested
from chaos.results.outages import Outage
from chaos.results.timeline import GATES, Timeline, timeline
from chaos.results.verdict import Figure, Verdict

VIOLATIONS_MAX: Final = 50  # shown per run with excerpts; the rest are only counted
LINES_MAX: Final = 12  # history lines shown per violation
AROUND: Final = 2  # context lines before and after each
LINE_CHARS_MAX: Final = 600
_OVERLOADED: Final = " (under overload)"  # ends the name of such outages, which have the goals of their fault
_COUNTED: Final = "violations, "  # begins the name of the metric that counts a checker's violations
_LOSSES: Final = ("durability", "ledger")  # the checks of lost commands and of money
# What each checker checks. The keys are the checkers' names in verdict.json, which programs may read.
TITLES: Final = {
    "witness": "responses match the log",
    "search": "responses are linearizable",
    "ledger": "money and positions",
    "book": "order matching",
    "market": "trades and market data",
    "mirrors": "order book feed",
    "streams": "private event streams",
    "copies": "DIFF account data",
    "changes": "copies of the change feed",
    "fix": "FIX execution reports",
    "replicas": "nodes agree",
    "durability": "no acknowledged command is lost",
    "due work": "scheduled work",
    "features": "required features were used",
    "crowds": "orders under overload",
    "availability": "no request hangs, and trading resumes",
    "privacy": "users cannot reach each other's data",
    "revocations": "revoked keys and logins do not act",
    "greedy": "per-user limits",
}


def title(checker: str) -> str:
    return TITLES.get(checker, checker)


def by_importance(violations: Iterable[Violation]) -> list[Violation]:
    """Order violations so that each check's first comes before any second, and losses before the other checks."""
    counts: Counter[str] = Counter()
    ranked = []
    for violation in violations:
        counts[violation.judge] += 1
        rank = _LOSSES.index(violation.judge) if violation.judge in _LOSSES else len(_LOSSES)
        ranked.append((counts[violation.judge], rank, len(ranked), violation))
    return [violation for *_, violation in sorted(ranked)]


@dataclass(frozen=True)
class RunView:
    """The data about one chaos run that the HTML report's template displays."""

    key: str
    path: str  # run directory, relative to the page
    run: Run
    verdict: Verdict | None
    outcome: directory.Outcome
    timeline: Timeline | None
    excerpts: dict[int, str]  # line → text
    file_text: str = ""  # of its scenario file

    @property
    def tested(self) -> list[Tested]:
        return tested([self.verdict.tested], is_attached=self.run.is_attached) if self.verdict else []

    @property
    def violations(self) -> Sequence[Violation]:
        return self.verdict.violations if self.verdict else ()

    @property
    def checks(self) -> dict[str, int | None]:
        """Return each checker's number of violations, or None if it was not run."""
        if self.verdict is None:
            return {}
        counted = ((name, one) for name, one in self.verdict.figures.items() if name.startswith(_COUNTED))
        ran = {name.removeprefix(_COUNTED): int(one.value) for name, one in counted}
        return {**ran, **dict.fromkeys(self.verdict.not_run)}

    @property
    def metrics(self) -> dict[str, Figure]:
        figures = self.verdict.figures if self.verdict else {}
        return {name: one for name, one in figures.items() if not name.startswith(_COUNTED)}

    @property
    def requires_features(self) -> bool:
        return any(name.startswith("feature: ") for name in self.metrics)

    @property
    def exchange_outcome(self) -> directory.Outcome:
        return directory.exchange_outcome(self.run, self.verdict)

    @property
    def breaks_guarantee(self) -> bool:
        return directory.breaks_guarantee(self.run, self.verdict)

    @property
    def exceeds_max_outage(self) -> bool:
        return directory.exceeds_max_outage(self.run, self.verdict)

    @property
    def program_outcome(self) -> directory.Outcome | None:
        return directory.program_outcome(self.run, self.verdict)

    @property
    def program(self) -> ProgramVerdict | None:
        return self.verdict.program if self.verdict else None

    @property
    def caveat(self) -> str:
        return directory.caveat([self.verdict]) if self.outcome == "passed" else ""

    @property
    def starvation(self) -> str:
        return directory.starvation(self.run, self.verdict)

    @property
    def is_brief(self) -> bool:
        """Return True if the run is about a user's program, and there is nothing to say about the exchange."""
        return self.program is not None and self.exchange_outcome == "passed"

    def findings_of(self, fault: int | None) -> list[Finding]:
        """Return the findings on the program that follow the fault with this number, or no fault."""
        return [one for one in self.program.findings if one.fault == fault] if self.program else []

    @property
    def lacks_log(self) -> bool:
        return self.verdict is not None and Ledger.name in self.verdict.not_run

    @property
    def shown_violations(self) -> Sequence[Violation]:
        return by_importance(self.violations)[:VIOLATIONS_MAX]

    def excerpt(self, violation: Violation) -> list[tuple[int, str, bool]]:
        """Return the lines of the history file that prove a violation, with the lines around them, each as (line
        number, text, highlighted).
        """
        meant = set(violation.lines[:LINES_MAX])
        return [(line, self.excerpts[line], line in meant) for line in _around(meant) if line in self.excerpts]

    @property
    def drawing(self) -> str:
        """Return the chart data as JSON that is safe to embed in HTML."""
        more: dict[str, object] = {"findings": self.program.findings if self.program else []}
        if self.program and (self.program.accepted_by_second or self.program.rejected_by_second):
            more |= {"accepted": self.program.accepted_by_second, "rejected": self.program.rejected_by_second}
        encoded = msgspec.json.encode(asdict(self.timeline) | more if self.timeline else None).decode()
        return encoded.replace("<", "\\u003c")


@dataclass(frozen=True)
class Outages:
    """The outage durations measured after one kind of leader fault. An outage is a period in which no request was
    acknowledged.
    """

    name: str
    seconds: list[float]  # ascending
    has_goals: bool = True  # the goals do not apply to a scenario file, which has its own timeouts and limit

    @property
    def figures(self) -> dict[str, Figure]:
        goals = GATES if self.has_goals else {}
        gates = goals.get(self.name.removesuffix(_OVERLOADED), ((None, None),) * 3)
        values = {"p50": _rank(self.seconds, 0.5), "p99": _rank(self.seconds, 0.99), "max": self.seconds[-1]}
        return {
            name: Figure(value, "s", gate, aim)
            for (name, value), (gate, aim) in zip(values.items(), gates, strict=True)
        }

    @property
    def strictest(self) -> Figure:
        """The figure with the strictest goal. One outage has no percentiles, and must meet that goal."""
        return min(self.figures.values(), key=lambda figure: figure.gate or math.inf)

    def summary(self) -> str:
        """Describe the outages for the terminal: one number, or a median and a maximum, and each missed goal."""
        if len(self.seconds) == 1:
            text = f"{self.seconds[0]:.2f} s"
            judged = {"this": self.strictest}
        else:
            median, p99, maximum = self.figures.values()
            median = msgspec.structs.replace(median, value=statistics.median(self.seconds))
            if p99.value == maximum.value and p99.gate is not None:  # then its stricter goal applies
                maximum = p99
            text = f"median {median.value:.2f} s, maximum {maximum.value:.2f} s, of {len(self.seconds)} faults"
            judged = {"the median": median, "the maximum": maximum}
        missed = [
            f"{name} exceeds the goal of {figure.gate:g} s"
            for name, figure in judged.items()
            if grade(figure) == "over"
        ]
        if missed:
            text += f"; {', and '.join(missed)}, which does not fail the run"
        return text

    def words(self) -> list[str]:
        """Format the median, 99th percentile and maximum outage, each with its goal, and mark a missed goal."""
        return [_with_goal(figure) for figure in self.figures.values()]


@dataclass(frozen=True)
class Report:
    """An HTML or Markdown report on chaos runs that were made on one machine and git commit."""

    runs: Sequence[RunView]

    @classmethod
    def of(cls, target: Path) -> Self:
        """Build the report for one chaos run, or for all runs in a directory. Raises DirectoryError."""
        return cls([_show(path, target) for path in directory.runs(target)])

    @property
    def silences(self) -> list[Outages]:
        """The outages of the runs without a user's program. Those with one use longer election timeouts."""
        return silences(one.timeline for one in self.runs if one.program is None)

    @property
    def caveat(self) -> str:
        return directory.caveat(one.verdict for one in self.runs if one.outcome == "passed")

    @property
    def tested(self) -> list[Tested]:
        is_attached = all(run_report.run.is_attached for run_report in self.runs)
        return tested(
            (run_report.verdict.tested for run_report in self.runs if run_report.verdict), is_attached=is_attached
        )

    @property
    def longest_outage(self) -> Outage | None:
        outages = (view.verdict.longest_outage for view in self.runs if view.verdict and view.program is None)
        return max(filter(None, outages), key=lambda outage: outage.seconds, default=None)

    @property
    def builds(self) -> list[str]:
        return sorted({build for one in self.runs if one.timeline for build in one.timeline.builds})

    def page(self) -> str:
        """Render the HTML page. Its links are relative to the report's directory."""
        environment = jinja2.Environment(
            loader=jinja2.PackageLoader("chaos.results", "."), autoescape=True, trim_blocks=True, lstrip_blocks=True
        )
        environment.filters["number"] = number
        environment.filters["grade"] = grade
        environment.filters["check_title"] = title
        return environment.get_template("report.html").render(
            runs=self.runs,
            silences=self.silences,
            longest_outage=self.longest_outage,
            builds=self.builds,
            caveat=self.caveat,
            tested=self.tested,
        )

    def table(self) -> str:
        """Render the results as Markdown."""
        first = self.runs[0].run
        commits = dict.fromkeys(one.run.commit or "unknown" for one in self.runs)
        where = f"{first.started[:10]}, commit {', '.join(commits)}, {first.machine}"
        lines = [
            "# Results of the chaos scenarios",
            "",
            f"Written by `qaexchange chaos report DIR --table`. {where}. Each was run like `{first.command}`.",
            "",
            "A run has passed if it found no violation. The goals for outages, below, never fail a run.",
            "",
            "| | seed | what is done | result | acknowledged | faults | violations | longest silence | build |",
            "|---|---|---|---|---|---|---|---|---|",
        ]
        for one in self.runs:
            seen = one.timeline
            cells = [one.run.scenario, str(one.run.seed), one.run.name, one.outcome + one.caveat]
            cells += [number(seen.acknowledged), str(len(seen.blows))] if seen else ["", ""]
            cells += [str(len(one.violations)), f"{number(seen.silence_s)} s" if seen else ""]
            cells.append(" and ".join(sorted(seen.builds)) if seen else "")
            lines.append(f"| {' | '.join(cells)} |")
        lines += ["", "Seconds without an acknowledgement after a leader fault (and the goal):", ""]
        lines += ["| leader fault | times | median | maximum | slowest in |", "|---|---|---|---|---|"]
        for kind in self.silences:
            median, _, maximum = kind.words()  # a few outages have no 99th percentile
            times = [median, maximum]
            if len(kind.seconds) == 1:
                times = [_with_goal(kind.strictest), ""]
            cells = [kind.name, str(len(kind.seconds)), *times, self._slowest_scenario(kind)]
            lines.append(f"| {' | '.join(cells)} |")
        lines += ["", "| guarantee | in all runs |", "|---|---|"]
        lines += [f"| {row.guarantee.title} | {row.text} |" for row in self.tested]
        for one in self.runs:
            why = one.run.skipped or one.run.broken or one.run.stuck
            if why:
                lines += ["", f"{one.run.scenario}, {one.outcome}: {why}"]
        return "\n".join(lines) + "\n"

    def _slowest_scenario(self, kind: Outages) -> str:
        """Return the scenario that had the longest of these outages."""
        for view in self.runs:
            for own in silences([view.timeline]):
                if own.name == kind.name and own.seconds[-1] == kind.seconds[-1]:
                    return view.run.scenario
        return ""


def silences(timelines: Iterable[Timeline | None]) -> list[Outages]:
    """Group the outage durations of all runs by the kind of fault that caused them, and by overload."""
    found: dict[tuple[str, bool], list[float]] = {(name, True): [] for name in GATES}
    for made in timelines:
        if made is None:
            continue
        suffix = _OVERLOADED if made.overloaded else ""
        for fault in made.blows:
            if fault.silence_s is not None:
                found.setdefault((fault.kind + suffix, not fault.is_labelled), []).append(fault.silence_s)
    return [Outages(name, sorted(seconds), has_goals) for (name, has_goals), seconds in found.items() if seconds]


def grade(figure: Figure) -> str:
    """Grade a measurement: `gate` if it meets its goal, `over` if it misses it, or "" if it has none."""
    if figure.gate is None:
        return ""
    return "gate" if figure.value <= figure.gate else "over"


def _with_goal(figure: Figure) -> str:
    if figure.gate is None:
        return f"{figure.value:.2f}"
    missed = " MISSED" if grade(figure) == "over" else ""
    return f"{figure.value:.2f} ({number(figure.gate)}){missed}"


def _show(path: Path, beside: Path) -> RunView:
    run, verdict = directory.load_run(path), directory.load_verdict(path)
    kept = path / directory.HISTORY
    made = None
    with suppress(HistoryError):  # a killed run's history ends mid-line
        made = timeline(record for _, record in history.read(kept)) if kept.exists() else None
    violations = by_importance(verdict.violations)[:VIOLATIONS_MAX] if verdict else ()
    excerpts = _lines(kept, {line for one in violations for line in _around(one.lines[:LINES_MAX])})
    where = os.path.relpath(path, beside)
    file = path / directory.SCENARIO
    file_text = file.read_text("utf-8", "replace") if file.exists() else ""
    outcome = directory.outcome(run, verdict)
    return RunView(f"{run.scenario}-{run.seed}", where, run, verdict, outcome, made, excerpts, file_text)


def _around(lines: Iterable[int]) -> list[int]:
    return sorted({near for line in lines for near in range(line - AROUND, line + AROUND + 1)})


def _lines(path: Path, wanted: set[int]) -> dict[int, str]:
    """Return the lines of a file that have the given line numbers, each truncated for display."""
    if not wanted:
        return {}
    with path.open(encoding="utf-8", errors="replace") as file:
        numbered = enumerate(islice(file, max(wanted)), 1)
        return {line: text.rstrip()[:LINE_CHARS_MAX] for line, text in numbered if line in wanted}


def _rank(ordered: Sequence[float], share: float) -> float:
    """Return a percentile by the nearest-rank method."""
    return ordered[max(0, math.ceil(len(ordered) * share) - 1)]


def number(value: float | None) -> str:
    """Format a number with a few significant digits, or in full if it is large."""
    if value is None:
        return "–"
    if value == int(value) or value >= 1_000:
        return f"{value:,.0f}"
    return f"{value:.2g}" if value < 1 else f"{value:.1f}"
