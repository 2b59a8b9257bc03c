"""Layout of a run directory, which is the only input of the checkers and the report.

run.json        the scenario, time, machine and the command to reproduce it (`Run`)
scenario.toml   a copy of the scenario file, if there was one
history.jsonl   all recorded events, one per line (`chaos.records.history`)
log/            the replicated log, collected from the nodes' disks (`chaos.records.replicated_log`)
cluster/        cluster.toml and the nodes' data directories; deleted if the run passes
logs/           the nodes' log output
verdict.json    the checkers' result (`chaos.results.verdict`)
commands.log    the output of the commands that `chaos attach` ran
heal.sh         heals the active fault of `chaos attach`; deleted once the nodes have recovered
program.log     the output of a user's program
fills.jsonl     that program's own record of its fills (`chaos.checkers.own_records`)
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Literal

import msgspec

from chaos.results.verdict import VERDICT, Verdict
from node.host.errors import OperatorError

RUN: Final = "run.json"
SCENARIO: Final = "scenario.toml"
HISTORY: Final = "history.jsonl"
PAGE: Final = "report.html"
JUNIT: Final = "junit.xml"
PROGRAM_OUTPUT: Final = "program.log"
COMMAND_OUTPUT: Final = "commands.log"
HEAL_SCRIPT: Final = "heal.sh"
ATTACHED: Final = "attached"  # the scenario id of every run of `chaos attach`
CLUSTER: Final = "cluster"
LOG: Final = "log"
PRINTED: Final = "logs"
TRACEBACK: Final = "traceback.txt"  # written if chaos itself crashes
STARVED_LOAD_PER_CORE: Final = 4
SPECIAL_CHECKS: Final = ("crowds", "greedy")  # only a scenario with its own clients provides their evidence

Outcome = Literal["passed", "failed", "invalid", "skipped"]


class DirectoryError(OperatorError):
    """The directory with the results of a chaos run is missing or unreadable."""

    exit_status = 2


class Run(msgspec.Struct, frozen=True, kw_only=True):
    """The description of a chaos run (scenario, seed, machine and errors), saved in run.json at its start and again at
    its end.
    """

    scenario: str  # S02
    name: str  # kill a follower
    what: str  # one-sentence description
    seed: int
    command: str  # reproduces the run
    started: str = ""  # UTC, ISO 8601
    seconds: float = 0.0  # length of the history; 0 if there is none
    commit: str = ""
    machine: str = ""
    means: Mapping[str, str] = {}  # capability → why it is unavailable, or empty
    skipped: str = ""  # why the run was skipped
    broken: str = ""  # why a fault could not be injected
    stuck: str = ""  # how the cluster failed to recover after all faults were healed
    load_max: float = 0.0  # the machine's highest one-minute load average during the run
    cores: int = 0  # of the machine
    unused_checks: Sequence[str] = SPECIAL_CHECKS  # the checkers for which the scenario provides no evidence
    release: str = ""  # of qaexchange; for `attach`, of the nodes
    raft: Mapping[str, int] = {}  # all `[raft]` settings of the nodes
    hosts: Mapping[str, str] = {}  # for `attach`: each node's API address; `machine` then ran only the test clients
    bug: str = ""  # planted in the nodes
    unhealed: str = ""  # which fault is still active on the user's cluster, and how to heal it

    @property
    def is_attached(self) -> bool:
        return self.scenario == ATTACHED


def outcome(run: Run, verdict: Verdict | None) -> Outcome:
    """Return the overall outcome of a chaos run, which is the worse of the exchange's and the program's."""
    both = (exchange_outcome(run, verdict), program_outcome(run, verdict))
    return "failed" if "failed" in both else "invalid" if "invalid" in both else both[0]


def caveat(verdicts: Iterable[Verdict | None]) -> str:
    """Return the words that must follow "passed" if these verdicts suspect a program of anything."""
    count = sum(one.program.suspected for one in verdicts if one is not None and one.program is not None)
    return f", with {count} suspected finding{'s' if count > 1 else ''}" if count else ""


def starvation(run: Run, verdict: Verdict | None) -> str:
    """Return a warning if a run failed or is invalid, and its machine had far more work than cores."""
    is_starved = run.cores > 0 and run.load_max >= STARVED_LOAD_PER_CORE * run.cores
    if not is_starved or outcome(run, verdict) in ("passed", "skipped"):
        return ""
    cores = "1 core" if run.cores == 1 else f"{run.cores} cores"
    starved = f"the machine was starved of CPU time (load average {run.load_max:.0f} on {cores})"
    findings = verdict.program.findings if verdict is not None and verdict.program is not None else ()
    if (verdict is not None and verdict.violations) or any(finding.proven for finding in findings):
        return f"{starved}, but that excuses no violation: wrong or lost data is a bug under any load"
    return f"{starved}, which can cause timeouts; repeat the run on a quieter machine"


def program_outcome(run: Run, verdict: Verdict | None) -> Outcome | None:
    """Return the outcome for a user's program, or None if none was started."""
    if verdict is None or verdict.program is None:
        return None
    if run.broken or run.stuck or not verdict.program.valid:
        return "invalid"
    return "passed" if verdict.program.passed else "failed"


def breaks_guarantee(run: Run, verdict: Verdict | None) -> bool:
    return bool(run.stuck or (verdict is not None and verdict.violations))


def exceeds_max_outage(run: Run, verdict: Verdict | None) -> bool:
    """Return True if a valid run had a longer outage than its scenario file allows."""
    if verdict is None or verdict.outage is None:
        return False
    return verdict.outage.is_exceeded and verdict.valid and not run.broken


def exchange_outcome(run: Run, verdict: Verdict | None) -> Outcome:
    """Return the outcome for the exchange. A violated guarantee fails the run even if it is also invalid."""
    if run.skipped:
        return "skipped"
    if breaks_guarantee(run, verdict) or exceeds_max_outage(run, verdict):
        return "failed"
    return "passed" if verdict is not None and verdict.passed and not run.broken else "invalid"


def save(directory: Path, run: Run) -> None:
    (directory / RUN).write_bytes(msgspec.json.format(msgspec.json.encode(run), indent=1) + b"\n")


def load_run(directory: Path) -> Run:
    """Read the description of a chaos run from its run.json. Raises DirectoryError."""
    run: Run = _load(directory / RUN, Run)
    return run


def load_verdict(directory: Path) -> Verdict | None:
    """Read the checkers' saved verdict on a chaos run, or return None if the run has not been checked. Raises
    DirectoryError.
    """
    return _load(directory / VERDICT, Verdict) if (directory / VERDICT).exists() else None


def runs(directory: Path) -> list[Path]:
    """List the chaos runs in `directory`: the directory itself if it holds one run, and otherwise its subdirectories
    that do, sorted. Raises DirectoryError.
    """
    found = [directory] if (directory / RUN).exists() else sorted(path.parent for path in directory.glob(f"*/{RUN}"))
    if not found:
        raise DirectoryError(
            f"{directory}: no {RUN} in this directory or its subdirectories; give a directory that a chaos run wrote"
        )
    return found


def _load(path: Path, kind: type[Run | Verdict]) -> Any:
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except OSError as error:
        raise DirectoryError(f"{path}: {error.strerror}") from error
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise DirectoryError(f"{path}: {error}") from error
