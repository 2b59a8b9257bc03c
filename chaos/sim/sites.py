"""A simulated cluster whose links and disks each have their own speed, with the shipped timeouts and a steady writer.

Use it inside `clock.virtual_time`.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, Final

from chaos.sim import clock, disk, tracing
from chaos.sim.checkers import Checks, Violation
from chaos.sim.clock import Clock
from chaos.sim.machines import Chain
from chaos.sim.network import Conditions, Network
from chaos.sim.process import Process
from chaos.sim.timeline import Timeline
from consensus.config import ReplicaConfig
from consensus.errors import ConsensusError, OutcomeUnknown
from consensus.flow_control.group_commit import Outcome
from consensus.ports import Member, ReplicaStatus

WRITE_TIMEOUT_S: Final = 5.0
LOOK_S: Final = 0.1
_SEGMENT_BYTES: Final = 16_384


class Sites:
    """The nodes `n1`, `n2` and so on, at first all near each other. `settings` are those of `ReplicaConfig`."""

    def __init__(
        self, root: Path, seed: int, nodes: int, trace: Callable[[str], None] | None = None, **settings: Any
    ) -> None:
        self._root = root
        self._trace = trace
        self.timeline = Timeline(Clock())
        self._began = self.timeline.now
        clock.use(self.timeline.clock)
        disk.installed().injected.clear()
        self.checks = Checks()
        self.network = Network(self.timeline, random.Random(f"{seed}/network"))
        self.write_every_s = 0.1
        self.write_bytes = 0  # commands are padded to this size
        self.latencies_s: list[float] = []  # of the acknowledged writes
        self.errors: list[ConsensusError] = []
        self.acknowledged_sent_at = self.timeline.now  # when the newest acknowledged write was sent
        self._written = 0
        self._not_executed: list[bytes] = []
        members = tuple(
            Member(f"n{number}", "127.0.0.1", number, f"http://127.0.0.1:{1000 + number}", f"disk-n{number}-0")
            for number in range(1, nodes + 1)
        )
        self.processes = {
            member.name: Process(
                ReplicaConfig(member.name, "sim", members, root / member.name, **settings),
                Chain,
                self.timeline,
                self.network,
                self.checks,
                random.Random(f"{seed}/{member.name}"),
                None if trace is None else self.say,
                _SEGMENT_BYTES,
            )
            for member in members
        }
        self.network.attach(self.processes)

    def say(self, node: str, where: str, event: str) -> None:
        if self._trace is not None:
            event = event.replace(f"{self._root}/", "")
            self._trace(tracing.line(self.elapsed_s, node, where, event))

    @property
    def elapsed_s(self) -> float:
        return self.timeline.now - self._began

    def start(self) -> None:
        """Start the nodes and the writer, and wait for the first commits."""
        for process in self.processes.values():
            process.start()
        self._write()
        self.await_commits(20.0, "the new cluster did not commit")

    def set_round_trip(self, first: str, second: str, seconds: float, bytes_per_s: float = inf) -> None:
        self.network.routes[first, second] = Conditions(seconds / 2, bytes_per_s=bytes_per_s)
        self.network.routes[second, first] = Conditions(seconds / 2, bytes_per_s=bytes_per_s)

    def run(self, seconds: float) -> None:
        self.timeline.run_until(self.timeline.now + seconds)

    def await_commits(self, within_s: float, otherwise: str) -> float:
        """Run until a write that is sent from now on is acknowledged, and return the time taken. Raises Violation."""
        began = self.timeline.now
        while self.acknowledged_sent_at <= began:
            if self.timeline.now - began >= within_s:
                raise Violation(f"{otherwise} within {within_s:g} s")
            self.run(LOOK_S)
        return self.timeline.now - began

    def leader(self) -> ReplicaStatus | None:
        """Return the status of the leader with the highest term."""
        cores = [process.node.core for process in self.processes.values() if process.node is not None]
        leaders = [core.status(None) for core in cores if core.raft.is_leader]
        return max(leaders, key=lambda status: status.term, default=None)

    def check_not_executed(self) -> None:
        """Raise Violation if a command was executed although its error said that it was not logged."""
        for command in self._not_executed:
            self.checks.refused(command)

    def close(self) -> None:
        for process in self.processes.values():
            if process.node is not None:
                process.node.crash()

    def _write(self) -> None:
        """Send a command to every node that believes that it leads."""
        self.timeline.after(self.write_every_s, self._write)
        for process in self.processes.values():
            if process.node is not None and process.node.core.raft.is_leader:
                process.post(partial(self._propose, process))

    def _propose(self, process: Process) -> None:
        assert process.node is not None
        self._written += 1
        command = (b"%d" % self._written).ljust(self.write_bytes)
        done = partial(self._done, process.name, command, self.timeline.now)
        try:
            refusal = process.node.core.health.backpressure() or process.node.core.admission.refusal()
            if refusal is not None:
                raise refusal
            process.node.core.propose([command], done, WRITE_TIMEOUT_S)
        except ConsensusError as error:
            done(error)

    def _done(self, node: str, command: bytes, sent_at: float, outcome: Outcome) -> None:
        if isinstance(outcome, ConsensusError):
            self.errors.append(outcome)
            if not isinstance(outcome, OutcomeUnknown):
                self._not_executed.append(command)
            return
        self.checks.acknowledge(node, command, outcome[0])
        self.latencies_s.append(self.timeline.now - sent_at)
        self.acknowledged_sent_at = max(self.acknowledged_sent_at, sent_at)
