"""Scripted fault sequences (traps) that provoke Raft situations that random faults rarely produce.

A trap waits for an event in the simulated cluster, and then injects ordinary faults: power loss, partitions, slow
links, and duplicated or late frames. It is chosen at random like any other fault, and has no effect if the event never
happens. Each targets a hazard in `consensus/DESIGN.md`; the injected bugs in `mutations` prove that it works.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from functools import partial

from chaos.sim import disk
from chaos.sim.network import Conditions, Network
from chaos.sim.process import Process
from chaos.sim.timeline import Timeline
from chaos.sim.workload import Client
from consensus.errors import ConsensusError
from consensus.network import wire

_SLOW = Conditions(delay_s=0.015, jitter_s=0.015)  # slow enough for elections to overlap
_POWER_CYCLE_S = 0.002  # downtime of a brief power loss
_VOTE_WITHHELD_S = 0.06  # longer than a restarted node withholds its vote
_BURSTS = 8  # enough bursts to trigger compaction
_BURST = 32  # commands per burst: more entries than a leader keeps in flight


class Traps:
    """Scripted fault sequences that provoke rare Raft situations. Only one is active at a time."""

    def __init__(
        self,
        processes: Sequence[Process],
        clients: Sequence[Client],
        timeline: Timeline,
        network: Network,
        rng: random.Random,
        start: Callable[[Process], None],
    ) -> None:
        self._processes = processes
        self._clients = clients
        self._timeline = timeline
        self._network = network
        self._rng = rng
        self._start = start
        self._set = 0  # trap counter, which invalidates the events of earlier traps
        self._saved_conditions: Conditions | None = None  # to be restored

    # Shared helpers.

    def _begin(self, for_s: float) -> None:
        self._set += 1
        self._timeline.after(for_s, partial(self._end, self._set))

    def _end(self, number: int) -> None:
        if number == self._set:
            self.release()

    def release(self) -> None:
        """Cancel the active scripted fault sequence and heal all network partitions."""
        self._set += 1
        self._network.tap = None
        self._network.heal()
        if self._saved_conditions is not None:
            self._network.conditions, self._saved_conditions = self._saved_conditions, None

    def _slow_down(self) -> None:
        if self._saved_conditions is None:
            self._saved_conditions = self._network.conditions
        self._network.conditions = _SLOW

    def _then(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` after a delay, unless the scripted fault sequence is cancelled first."""
        number = self._set
        self._timeline.after(delay_s, lambda: action() if number == self._set else None)

    def _leader(self) -> Process | None:
        leaders = [p for p in self._processes if p.node is not None and p.node.core.raft.is_leader]
        return self._rng.choice(leaders) if leaders else None

    def _others(self, *processes: Process) -> list[Process]:
        return [p for p in self._processes if p not in processes]

    def _partition(self, one: Sequence[Process], other: Sequence[Process]) -> None:
        self._network.cut(
            *((x.name, y.name) for x in one for y in other), *((y.name, x.name) for x in one for y in other)
        )

    def _power_cycle(self, process: Process) -> None:
        process.power_off(self._rng)
        self._timeline.after(_POWER_CYCLE_S, partial(self._start, process))

    # The traps. Each returns whether it could be set.

    def second_ballot(self) -> bool:
        """Try to make a node vote twice in one term: power-cycle it after its vote, then deliver the other candidate's
        request late (hazard P1 in consensus/DESIGN.md).

        Two of three nodes are cut off from each other and campaign in the same term; the third votes for one of them.
        """
        leader = self._leader()
        if leader is None or len(self._processes) != 3:
            return False
        self._begin(1.0)
        self._slow_down()
        self._partition([leader], self._others(leader)[:1])
        requests: list[tuple[str, str, bytes]] = []  # source, target
        votes = 0

        def tap(source: str, target: str, frame: bytes) -> None:
            nonlocal votes
            kind = wire.decode(frame).message["type"]
            if kind == "request_vote":
                requests.append((source, target, frame))
            elif kind == "response_vote" and votes == 0:
                votes += 1
                self._then(0.0, partial(forget, source, target))

        def forget(voter: str, elected: str) -> None:
            self._network.cut((elected, voter))  # its vote still arrives
            for process in self._processes:
                if process.name == voter:
                    self._power_cycle(process)
            self._then(_POWER_CYCLE_S + _VOTE_WITHHELD_S, partial(ask_again, voter, elected))

        def ask_again(voter: str, elected: str) -> None:
            for source, target, frame in requests:
                if target == voter and source != elected:
                    self._network.repeat(source, target, frame, 0.0)

        self._network.tap = tap
        self._power_cycle(leader)
        return True

    def split_vote(self) -> bool:
        """Cut a candidate off with a single voter, and deliver that vote twice (hazard P7 in consensus/DESIGN.md).

        The other nodes are a majority, so they elect a leader of their own in the same term.
        """
        leader = self._leader()
        if leader is None or len(self._processes) < 5:
            return False
        self._begin(2.0)
        minority: list[Process] = []

        def tap(source: str, target: str, frame: bytes) -> None:
            kind = wire.decode(frame).message["type"]
            if kind == "request_vote" and not minority:
                minority.extend(process for process in self._processes if process.name in (source, target))
                self._partition(minority, self._others(*minority))
            elif kind == "response_vote":
                self._network.repeat(source, target, frame, self._rng.uniform(0.02, 0.1))

        self._network.tap = tap
        self._power_cycle(leader)
        return True

    def false_alarm(self) -> bool:
        """Isolate a leader and reset the far ends of its connections, so that the others hold an election while its
        lease is still valid (hazard P8 in consensus/DESIGN.md).
        """
        leader = self._leader()
        if leader is None or len(self._processes) < 3:
            return False
        self._begin(0.3)
        others = self._others(leader)
        for other in others:
            self._network.reset_at_target(leader.name, other.name)
        self._partition([leader], others)
        return True

    def late_acknowledgement(self) -> bool:
        """Replay old acknowledgements to a re-elected leader (hazard P6 in consensus/DESIGN.md).

        The leader is left with one follower, which acknowledges entries that the majority then replaces. When it leads
        again without a majority, it receives those acknowledgements once more.
        """
        leader = self._leader()
        if leader is None or len(self._processes) < 5:
            return False
        self._begin(4.0)
        follower, friend, *rest = self._rng.sample(self._others(leader), len(self._processes) - 1)
        late: list[bytes] = []

        def tap(source: str, target: str, frame: bytes) -> None:
            if (source, target) == (follower.name, leader.name):
                message = wire.decode(frame).message
                if message["type"] == "next_node_idx" and message["success"]:
                    late.append(frame)

        def rejoin() -> None:
            self._network.tap = None
            self._network.heal()
            self._partition([follower], self._others(follower))
            self._then(0.05, elect)

        def elect() -> None:
            now = self._leader()
            if leader.node is not None and leader.node.core.raft.is_leader and now is not None:
                return mislead()
            if now is not None and now.node is not None and now is not leader:
                try:
                    now.node.core.transfer(leader.name, lambda outcome: None, 0.5)
                except ConsensusError:
                    pass
            self._then(0.05, elect)

        def mislead() -> None:
            self._partition([leader, friend], rest)
            self._burst(leader)
            for frame in late[-3:]:
                self._network.repeat(follower.name, leader.name, frame, 0.01)
            self._network.cuts.discard((follower.name, leader.name))  # the late frames still arrive
            self._then(0.4, self.release)

        self._network.tap = tap
        self._partition([leader, follower], [friend, *rest])
        self._burst(leader)
        for client in self._clients:
            client.hush(2.0)
        self._then(0.4, rejoin)
        return True

    def install(self) -> bool:
        """Force a snapshot transfer, with link resets and power loss on either side (hazards P2, P10, P11 and P12 in
        consensus/DESIGN.md).
        """
        leader = self._leader()
        if leader is None or len(self._processes) < 3:
            return False
        away = self._rng.choice(self._others(leader))
        if away.node is None:
            return False
        self._begin(2.0)
        away.kill()
        for number in range(_BURSTS):
            self._then(0.04 * number, partial(self._burst, leader))

        def come_back() -> None:
            self._start(away)
            for process, chance in ((away, 0.6), (leader, 0.2)):
                if self._rng.random() < chance:
                    self._schedule_power_loss(process)
            if self._rng.random() < 0.5:
                self._then(self._rng.uniform(0.05, 0.3), partial(self._network.reset, leader.name, away.name))

        self._then(0.04 * _BURSTS + self._rng.uniform(0.1, 0.4), come_back)
        return True

    def _schedule_power_loss(self, process: Process) -> None:
        disk.installed().schedule_power_loss(process.root, self._rng.randint(0, 60))

    def _burst(self, process: Process) -> None:
        self._rng.choice(self._clients).burst(process, _BURST)
