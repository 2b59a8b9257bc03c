"""One simulated run: a cluster, its clients and its faults, all determined by the seed.

    prologue (no faults) → faults → healing → sometimes a hung leader → convergence within `CONVERGE_S` → final checks

Call `simulate` inside `clock.virtual_time`.
"""

from __future__ import annotations

import logging
import random
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import Any, Final, Literal
from unittest import mock

from chaos.sim import clock, disk, tracing
from chaos.sim.checkers import Checks, Violation
from chaos.sim.clock import Clock
from chaos.sim.machines import Chain, Exchange, SimulatedMachine
from chaos.sim.nemesis import HEAL, Nemesis
from chaos.sim.network import Network
from chaos.sim.operator import Operator
from chaos.sim.process import Process, wall_ns
from chaos.sim.releases import IndexFutures, Upgrade
from chaos.sim.timeline import Timeline
from chaos.sim.workload import Auditor, Client, Orders, Requests, Texts
from consensus.config import ReplicaConfig
from consensus.ports import Member
from consensus.snapshotting import snapshot_sender

Kind = Literal["exchange", "chain"]

PROLOGUE_S: Final = 20.0  # deadline for the first election and the prologue
CONVERGE_S: Final = 15.0  # deadline after healing
CLIENTS: Final = 4
LOOK_S: Final = 0.05
RETRY_S: Final = 1.0  # short, so that a damaged snapshot is resent within a run
CHANGING: Final = 0.3  # fraction of runs with membership changes
SPARES: Final = 2  # spare machines in those runs
CLOCKLESS: Final = 0.2  # fraction of runs in which any number of clocks may be wrong
UPGRADING: Final = 0.2  # fraction of exchange runs that mix two releases
HANGING: Final = 0.2  # fraction of runs in which the leader's disk hangs after everything else has healed
HAND_OVER_S: Final = 5.0  # deadline for the clients to be answered again in those runs
TIMING: Final[dict[str, Any]] = {"heartbeat_ms": 30, "election_min_ms": 150, "election_max_ms": 300}
_LOGGERS: Final = tuple(logging.getLogger(name) for name in ("consensus", "storage", "pysyncobj"))
_MACHINES: Final[dict[Kind, tuple[Callable[[], SimulatedMachine], Callable[[], Requests]]]] = {
    "exchange": (Exchange, Orders),
    "chain": (Chain, Texts),
}


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of one simulated run."""

    seed: int
    violation: str | None
    evidence: list[str]  # each node's state at the violation
    simulated_s: float
    acknowledged: int
    reads: int
    terms: int
    snapshots: int  # snapshots taken
    restores: int  # starts from a snapshot
    installs: int  # snapshots installed from a leader
    changes: int  # committed membership changes
    faults: dict[str, int]  # faults started, by kind
    injected: dict[str, int]  # their effects on frames, links, bytes and syncs

    @property
    def valid(self) -> bool:
        """Return True if at least one fault was injected. A simulation without faults proves nothing."""
        return any(name != HEAL for name in self.faults)


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of a simulation, other than its random seed."""

    nodes: int = 3
    seconds: float = 6.0  # length of the fault phase
    kind: Kind = "exchange"
    liveness: bool = False  # check the promises of `liveness` instead of injecting passing faults


def simulate(seed: int, settings: Settings, trace: Callable[[str], None] | None = None) -> Verdict:
    """Simulate a cluster with one random seed and return the result. `trace` receives a line for each event (see
    `tracing`).
    """
    violation, proof = None, list[str]()
    with scratch_directory() as root:
        world = World(root, seed, settings, trace)
        try:
            with traced_logs(world.say), mock.patch.object(snapshot_sender, "RETRY_S", RETRY_S):
                world.run()
        except Violation as error:
            violation = world.shorten(str(error))
            proof = tracing.evidence(world.processes, error.index)
            world.say("*", "", f"VIOLATION {violation}")
        finally:
            world.close()
    return world.verdict(violation, proof)


@contextmanager
def scratch_directory() -> Iterator[Path]:
    shared = Path("/dev/shm")  # noqa: S108 - memory, where there is some: the files live for seconds
    with tempfile.TemporaryDirectory(prefix="qaexchange-sim-", dir=shared if shared.is_dir() else None) as root:
        yield Path(root)


@contextmanager
def traced_logs(say: tracing.Trace) -> Iterator[None]:
    """Redirect the product's log messages into the trace."""
    product = _TraceHandler(say)
    levels = [logger.level for logger in _LOGGERS]
    try:
        for logger in _LOGGERS:
            logger.addHandler(product)
            logger.propagate = False
            logger.setLevel(logging.WARNING)  # fixed, so that the trace depends only on the seed
        yield
    finally:
        for logger, level in zip(_LOGGERS, levels, strict=True):
            logger.removeHandler(product)
            logger.propagate = True
            logger.setLevel(level)


class _TraceHandler(logging.Handler):
    def __init__(self, say: tracing.Trace) -> None:
        super().__init__()
        self._say = say

    def emit(self, record: logging.LogRecord) -> None:
        self._say("*", "", f"{record.levelname}: {record.getMessage()}")


def _member(name: str) -> Member:
    number = int(name[1:])
    return Member(name, "127.0.0.1", number, f"http://127.0.0.1:{number + 1000}", f"disk-{name}-0")


class World:
    """The simulated cluster of one run, with its clients, its operator and its faults."""

    def __init__(self, root: Path, seed: int, settings: Settings, trace: Callable[[str], None] | None) -> None:
        self._seed = seed
        self._root = root
        self._settings = settings
        self._trace = trace
        self.timeline = Timeline(Clock())
        self._began = self.timeline.now
        agreeing = settings.nodes > 1 and self._rng("clocks").random() >= CLOCKLESS
        self.checks = Checks(self._right_ns if agreeing else None)
        clock.use(self.timeline.clock)
        names = [f"n{number}" for number in range(1, settings.nodes + 1)]
        rng = self._rng("members")
        changing = settings.nodes >= 3 and rng.random() < CHANGING
        spares = [f"n{settings.nodes + number}" for number in range(1, 1 + changing * SPARES)]
        program, requests = _MACHINES[settings.kind]
        rng = self._rng("releases")
        upgrading = settings.kind == "exchange" and rng.random() < UPGRADING
        if upgrading:
            requests = IndexFutures
        disk.installed().injected.clear()
        # Most runs take frequent snapshots and keep little of the log; some take none.
        rng = self._rng("snapshots")
        log: dict[str, Any] = {
            "entry_commands_max": 4,
            "snapshot_entries": rng.choice((5, 10, 30, 10**6)),
            "log_entries_kept": rng.choice((0, 0, 10)),
            "log_entries_max": rng.choice((5, 20, 10**6)),
            "install_patience_ms": 2000,
        }
        segment_bytes = rng.choice((8, 64)) * 1024
        self.network = Network(self.timeline, self._rng("network"))
        say = None if trace is None else self.say
        self.processes = [
            Process(
                ReplicaConfig(
                    name,
                    "sim",
                    tuple(map(_member, names if name in names else [*names, name])),
                    root / name,
                    joining=name in spares,
                    **log,
                    **TIMING,
                ),
                program,
                self.timeline,
                self.network,
                self.checks,
                self._rng(name),
                say,
                segment_bytes,
            )
            for name in [*names, *spares]
        ]
        self.operator = Operator(self.processes, frozenset(names), self.timeline, rng, say)
        self.network.attach({process.name: process for process in self.processes})
        pause_s = self._rng("pace").choice((0.01, 0.03, 0.1))
        self._requests = requests()
        self.clients = [
            Client(
                number,
                self._requests,
                self.processes,
                self.timeline,
                self.checks,
                self._rng(f"client{number}"),
                pause_s,
            )
            for number in range(CLIENTS)
        ]
        self.upgrade = None
        if upgrading:
            self.upgrade = Upgrade(
                self.processes, self.clients[0], self.timeline, self._rng("upgrade"), settings.seconds, say
            )
        self.nemesis = Nemesis(
            self.processes,
            self.timeline,
            self.network,
            disk.installed(),
            self.checks,
            self.clients,
            self.operator if changing else None,
            self._rng("nemesis"),
            say,
        )
        self.auditor = Auditor(self.processes, self.timeline, self.checks)

    def _rng(self, name: str) -> random.Random:
        """Return a separate random generator for one component of the simulation, so that changing that component does
        not affect the others' random numbers.
        """
        return random.Random(f"{self._seed}/{name}")

    def _right_ns(self) -> int:
        return wall_ns(self.timeline.now)

    def say(self, node: str, where: str, event: str) -> None:
        if self._trace is not None:
            self._trace(tracing.line(self.timeline.now - self._began, node, where, self.shorten(event)))

    def shorten(self, text: str) -> str:
        """Remove the path of the temporary directory from `text`, so that the output of a seed is the same in every
        run.
        """
        return text.replace(f"{self._root}/", "")

    def run(self) -> None:
        """Run the simulation: setup, faults, healing, convergence and final checks. Raises Violation."""
        for process in self.processes:
            if not process.spare:
                process.start()
        first, *others = self.clients
        first.begin(self._requests.prologue())
        self._until(lambda: first.idle, PROLOGUE_S, "the setup commands were not committed")
        for client in others:
            client.begin()
        self.auditor.look()
        self.operator.look()
        self.nemesis.begin()
        if self.upgrade is not None:
            self.upgrade.begin()
        self.timeline.run_until(self.timeline.now + self._settings.seconds)
        self.nemesis.end()
        self._until_answered(CONVERGE_S, "after everything healed, a client was never answered")
        if self._rng("hang").random() < HANGING:
            self._hang_the_leader()
        for client in self.clients:
            client.stopped = True
        self.auditor.stopped = True
        self._until(self._converged, CONVERGE_S, "after everything healed, the nodes did not converge")
        self.checks.final(self._members(), len(self.operator.voters) // 2 + 1)

    def _hang_the_leader(self) -> None:
        """Hang the leader's disk, if the other voters are a healthy majority, and require that they carry on."""
        for process in self._members():
            status = process.node.core.status(None) if process.node is not None else None
            if status is not None and status.can_commit and status.in_sync > status.quorum and self.operator.idle:
                self.say("*", "", f"the disk of the leader {process.name} hangs")
                process.hung_until = inf
                self.timeline.run_until(self.timeline.now + LOOK_S)  # responses that were on their way do not count
                self._until_answered(HAND_OVER_S, "after the leader's disk hung, a client was not answered")
                process.hung_until = 0.0
                return

    def _until_answered(self, within_s: float, otherwise: str) -> None:
        completed = [client.completed for client in self.clients]
        self._until(
            lambda: all(client.completed > count for client, count in zip(self.clients, completed, strict=True)),
            within_s,
            otherwise,
        )

    def _until(self, condition: Callable[[], bool], within_s: float, otherwise: str) -> None:
        end = self.timeline.now + within_s
        while not condition():
            if self.timeline.now >= end:
                raise Violation(f"{otherwise} within {within_s:g} s")
            self.timeline.run_until(self.timeline.now + LOOK_S)

    def _members(self) -> list[Process]:
        return [process for process in self.processes if process.name in self.operator.members and not process.ruined]

    def _converged(self) -> bool:
        if not self.operator.idle:
            return False
        nodes = [process.node for process in self._members()]
        if any(client.idle is False for client in self.clients):
            return False
        seen = {None if node is None else (node.core.raft.raftLastApplied, node.journal.last_index) for node in nodes}
        return len(seen) == 1 and all(applied == last for applied, last in (pair or (0, -1) for pair in seen))

    def verdict(self, violation: str | None, evidence: list[str]) -> Verdict:
        return Verdict(
            self._seed,
            violation,
            evidence,
            self.timeline.now - self._began,
            self.checks.acknowledgements,
            self.checks.reads,
            self.checks.terms,
            sum(process.snapshots for process in self.processes),
            self.checks.restores,
            sum(process.installs for process in self.processes),
            self.operator.done,
            self.nemesis.faults | ({} if self.upgrade is None else self.upgrade.happened),
            dict(self.network.injected + disk.installed().injected),
        )

    def close(self) -> None:
        for process in self.processes:
            if process.node is not None:
                process.node.crash()
