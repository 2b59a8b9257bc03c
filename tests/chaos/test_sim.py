"""The simulator: guarantees hold under faults, seeds are reproducible, and planted bugs are found."""

from __future__ import annotations

import hashlib
import logging
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from chaos.sim import cli
from chaos.sim.clock import virtual_time
from chaos.sim.mutations import MUTATIONS, Mutation, hunt, named
from chaos.sim.world import Settings, Verdict, simulate

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def _virtual() -> Iterator[None]:
    with virtual_time():
        yield


def run(seeds: Sequence[int], settings: Settings) -> list[Verdict]:
    verdicts = [simulate(seed, settings) for seed in seeds]
    assert [(v.seed, v.violation) for v in verdicts if v.violation is not None] == []
    return verdicts


@pytest.mark.parametrize(
    ("seeds", "settings"),
    [
        (range(5), Settings(nodes=5, seconds=2.0)),
        (range(1000, 1010), Settings(seconds=2.0, kind="chain")),
        (range(5), Settings(nodes=1)),
    ],
    ids=["five nodes", "chain", "one node"],
)
def test_seeded_schedules_pass(seeds: Sequence[int], settings: Settings) -> None:
    verdicts = run(seeds, settings)
    assert all(v.valid for v in verdicts)
    assert sum(v.acknowledged for v in verdicts) > 50 * len(seeds)
    assert sum(v.reads for v in verdicts) > 10 * len(seeds)


@pytest.mark.timeout(900)
def test_every_fault_kind_occurs_and_passes() -> None:
    """Run seeds until every fault has occurred, since any product change alters the schedules."""
    missing, verdicts = {*FAULTS, *INJECTED, *COUNTED}, list[Verdict]()
    for seed in dict.fromkeys((*RARE, *range(110, 400))):
        (verdict,) = run([seed], Settings(seconds=2.0))
        verdicts.append(verdict)
        met = {**verdict.faults, **verdict.injected, **{name: getattr(verdict, name) for name in COUNTED}}
        missing -= {name for name, times in met.items() if times}
        if not missing and len(verdicts) >= 20:
            break
    assert missing == set()
    assert all(v.valid for v in verdicts)
    assert sum(v.acknowledged for v in verdicts) > 50 * len(verdicts)


FAULTS = (
    "kill", "crash in a turn", "power loss", "power loss of all", "power loss between two disk operations", "reset",
    "isolate", "cut a pair", "cut one way", "pause", "slow disk", "jump of the wall clock", "failed sync",
    "flipped bit", "flipped bit in a snapshot", "flipped bit in a snapshot that is in use", "transfer",
    "power loss behind a cut", "contested election", "long absence", "trap: second ballot", "trap: false alarm",
    "trap: install", "add a member", "remove a member", "lose a disk for good", "another program", "raised rules",
    "stop before unknown rules", "hung disk", "all disks hung",
)  # fmt: skip
RARE = (  # together these covered every fault twice
    174, 243, 253, 267, 285, 312, 337, 346, 358, 363, 372, 376, 379, 397,
)  # fmt: skip
COUNTED = ("snapshots", "restores", "installs", "changes")
INJECTED = (
    "frame held back by a cut", "frame lost in a reset", "frame of an earlier link lost", "frame repeated",
    "late duplicate", "unsynced tail lost or torn", "unsynced name lost or back", "sync failed", "bit flipped",
    "power lost between two disk operations",
)  # fmt: skip


# Each of these seeds once showed a bug, on the commit that fixed it (a later change may turn it into another run):
#   10, 12   a log that was read after a failed sync was taken for durable, and was not
#   33, 125  a record of which a short piece was not written was taken for damage, and the node refused to start
#   30080    a member that lost power in the middle of an install was sent more than its window (seconds: 3);
#            later, it accepted late chunks of the interrupted attempt
#   566      a late acknowledgement of snapshot chunks reopened a finished transfer (five nodes)
#   180336   the simulator repeated a lost disk's acknowledgements on the link of the node that replaced it
@pytest.mark.parametrize(
    ("seed", "seconds", "nodes"),
    [(10, 6.0, 3), (12, 6.0, 3), (33, 6.0, 3), (125, 6.0, 3), (30080, 3.0, 3), (566, 6.0, 5), (180336, 6.0, 3)],
)
def test_regression_seeds_pass(seed: int, seconds: float, nodes: int) -> None:
    run(range(seed, seed + 1), Settings(nodes=nodes, seconds=seconds))


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("half", [0, 1])  # two workers share the seeds
def test_long_run_passes(nodes: int, half: int) -> None:
    first, last = map(int, os.environ.get("QAEXCHANGE_SEEDS", "100..1099").split(".."))  # .ci/release sets new ones
    run(range(first + half, last + 1, 2), Settings(nodes=nodes))


def fingerprint(seed: int) -> str:
    digest = hashlib.sha256()
    simulate(seed, Settings(seconds=2.0), lambda line: digest.update(line.encode()))
    return digest.hexdigest()


def test_trace_is_independent_of_process_and_hash_seed(
    caplog: pytest.LogCaptureFixture,
) -> None:
    root = Path(__file__).parents[2]
    program = (
        "from chaos.sim.clock import virtual_time; from tests.chaos.test_sim import fingerprint\n"
        "with virtual_time(): print(*(fingerprint(seed) for seed in (3, 4)))"
    )
    outputs = set()
    for hash_seed in ("0", "1"):  # this process has a third one
        environment = os.environ | {"PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(root)}
        command = [sys.executable, "-c", program]
        done = subprocess.run(command, capture_output=True, text=True, env=environment, cwd=root, check=True)
        outputs.add(done.stdout)
    assert len(outputs) == 1
    caplog.set_level(logging.DEBUG)  # an in-process node may have changed the level
    here = [fingerprint(3), fingerprint(4)]
    assert outputs.pop().split() == here, "also after other runs in the same process"
    assert here[0] != here[1]


def test_failing_trace_ends_with_the_violation_evidence_and_command(
    capsys: pytest.CaptureFixture[str],
) -> None:
    settings = Settings()
    mutation = named("applied-before-commit")
    verdict = hunt(mutation, range(60))
    assert verdict is not None
    assert not cli.run(range(verdict.seed, verdict.seed + 1), settings, True, mutation.name)
    lines = capsys.readouterr().out.splitlines()
    (failed,) = [number for number, line in enumerate(lines) if line.startswith(f"seed {verdict.seed} FAILED")]
    assert "VIOLATION" in lines[failed - 1]
    assert [line.split(":")[0].strip() for line in lines[failed + 1 : failed + 4]] == ["n1", "n2", "n3"]
    again = f"qaexchange chaos sim --seed {verdict.seed} --nodes {settings.nodes} --seconds 6 --machine exchange"
    assert f"{again} --mutation {mutation.name} --trace" in lines[failed + 1 + len(verdict.evidence)]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutation", [m for m in MUTATIONS if m.quick], ids=lambda mutation: mutation.name)
def test_quick_planted_bug_is_found_in_a_few_seeds(mutation: Mutation) -> None:
    assert hunt(mutation, range(60)) is not None


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutation", [m for m in MUTATIONS if not m.quick], ids=lambda mutation: mutation.name)
def test_a_planted_bug_is_found_within_two_hundred_seeds(mutation: Mutation) -> None:
    assert hunt(mutation) is not None
