"""A simulated process: the event loop and sync thread of `consensus.replica`, with pauses and crashes."""

from __future__ import annotations

import random
import shutil
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Literal

from chaos.sim import disk
from chaos.sim.checkers import Checks
from chaos.sim.disk import PowerLost
from chaos.sim.machines import Outdated, SimulatedMachine
from chaos.sim.network import Network
from chaos.sim.node import SimNode
from chaos.sim.timeline import Timeline
from chaos.sim.tracing import Trace, describe, where
from consensus.config import ReplicaConfig
from consensus.errors import Fatal
from consensus.network import wire
from consensus.ports import Role
from consensus.replica import STALL_S
from consensus.snapshotting.disk_jobs import DiskJob
from storage.errors import StorageError
from storage.snapshot_store import Snapshot
from storage.wal import SyncJob

WALL_BASE_NS = 1_795_399_200 * 10**9  # Monday, 2026-11-23 10:00 in Shanghai
SNAPSHOT_POLL_S = 0.05  # interval between checks for a due snapshot
HUNG_POLL_S = 0.02  # interval between checks of a hung disk, which may be healed early
TURN_S = 20e-6  # minimum time between two iterations of the loop


def wall_ns(seconds: float) -> int:
    """Convert seconds of simulated time to the wall-clock time that a correct clock would show."""
    return WALL_BASE_NS + int(seconds * 1e9)


CrashPoint = Literal["before the sync", "before sending", "after the sync"]


class Process:
    """One simulated machine. It runs at most one node, which can be started, paused, killed or powered off."""

    def __init__(
        self,
        config: ReplicaConfig,
        program: Callable[[], SimulatedMachine],
        timeline: Timeline,
        network: Network,
        checks: Checks,
        rng: random.Random,
        trace: Trace | None,
        segment_bytes: int,
    ) -> None:
        """Create a simulated machine whose node is not started yet. A small `segment_bytes` lets even short runs rotate
        and delete log segments.
        """
        self.name = config.node
        self.node: SimNode | None = None
        self.run = 0  # incremented at each start and stop, to invalidate older events
        self.paused = False
        self.snapshots = 0  # completed, across restarts
        self.installs = 0  # snapshots installed from a leader
        self.installed_to = 0  # index of the last install; older snapshots are useless
        self.spare = config.joining  # not a member, and not running
        self.ruined = False  # its disk is damaged, so it must not start
        self.wall_offset_ns = 0
        self.sync_s = 0.001  # typical sync latency
        self.hung_until = 0.0  # no sync or other disk job finishes before this time
        self.crash_point: CrashPoint | None = None
        self.config = config
        self._disk = disk.installed()
        self._disks = 0  # disk replacements so far
        self.program = program  # the state machine for its next start
        self._timeline = timeline
        self._network = network
        self._checks = checks
        self._rng = rng
        self.trace = trace
        self._segment_bytes = segment_bytes
        self._due = 0.0
        self._turn_at: float | None = None
        self._backlog: deque[Callable[[], None]] = deque()  # events queued while the process is paused
        self.on_death: Callable[[Process], None] = lambda process: None
        self.on_outdated: Callable[[Process], None] = lambda process: None  # called when the log needs a newer release

    @property
    def root(self) -> Path:
        return self.config.data_dir

    # Life cycle.

    def start(self) -> None:
        assert self.node is None
        self._disk.failing.discard(self.root)  # the disk was repaired or replaced
        self.run += 1
        self.paused = False
        clock = self._timeline.clock
        self._backlog.clear()
        self._turn_at = None
        try:
            node = SimNode(
                self.config,
                self._checks.observed(self.name, self.program(), self._log if self.trace is not None else None),
                now=clock,
                clock_ns=lambda: wall_ns(clock()) + self.wall_offset_ns,
                rng=random.Random(self._rng.getrandbits(64)),
                wake=partial(self._wake, self.run),
                segment_bytes=self._segment_bytes,
            )
        except PowerLost as lost:
            self._log(f"{lost}; {self._disk.power_loss(self.root, self._rng)}")
            self.on_death(self)
            return
        except (Fatal, StorageError) as error:
            self._log(f"does not start: {error}")
            if isinstance(error, Outdated):
                self.on_outdated(self)
                return
            self._checks.refused_to_start(self.name, str(error), self.ruined)
            return
        self.node = node
        node.core.offer_pause = lambda: node.core.applied_index % 3 == 0  # as if a message had arrived
        self._log(f"starts: term {node.core.raft.term}, log to {node.journal.last_index}")
        self._checks.started(self.name, self.ruined)
        node.core.add_role_listener(self._on_role)
        node.core.send_early = self._send_early
        node.core.add_member_listener(partial(self._network.members_changed, self.name))
        self._due = clock()
        self._network.started(self.name)
        self._timeline.after(SNAPSHOT_POLL_S, partial(self._poll_snapshots, self.run))
        self._schedule(self._due)

    def fresh_disk(self) -> None:
        """Replace the node's disk with an empty one, so that it loses its Raft log and its votes.

        This tests hazard P22 in consensus/DESIGN.md.
        """
        assert self.node is None
        self._disk.forget(self.root)
        shutil.rmtree(self.root, ignore_errors=True)
        self._disks += 1
        me = replace(self.config.me, disk=f"disk-{self.name}-{self._disks}")
        members = tuple(me if member.name == self.name else member for member in self.config.members)
        self.config = replace(self.config, members=members, joining=True)
        self.installed_to = 0

    def kill(self) -> None:
        """Simulate SIGKILL: the page cache survives, and the kernel closes the connections."""
        if self.node is not None:
            self._log("is killed")
            self.node.crash()
            self._gone(silent=False)

    def power_off(self, rng: random.Random | None, *, flip_bit: bool = False) -> None:
        """Simulate a power loss: unsynced data may be lost, and peers are not notified."""
        if self.node is None:
            return
        self._disk.cancel_power_loss(self.root)
        if flip_bit and (where := self._disk.flip_bit(self.root / "raft", self._rng)) is not None:
            self.ruined = True
            self._log(f"loses {where}")
        self._log(f"loses power: {self.node.power_off(rng)}")
        self._gone(silent=True)

    def _die(self, error: BaseException) -> None:
        """Handle a node that stopped itself with a fatal error."""
        assert self.node is not None
        self._log(f"stops: {error}")
        node = self.node
        node.core.stop()
        node.crash()
        self._gone(silent=False)
        if isinstance(error, Outdated):
            self.on_outdated(self)
            return
        self._checks.died(self.name, str(error))
        self.on_death(self)

    def _gone(self, silent: bool) -> None:
        self.node = None
        self.run += 1
        self.paused = False
        self.crash_point = None
        self._backlog.clear()
        self._network.stopped(self.name, silent)

    def pause(self) -> None:
        if self.node is not None and not self.paused:
            self.paused = True
            self._log("is paused")

    def resume(self) -> None:
        if self.node is None or not self.paused:
            return
        self.paused = False
        self._log(f"resumes with {len(self._backlog)} queued events")
        # The readers and the main loop become runnable together, in any order.
        self._drain(self._rng.randint(0, len(self._backlog)))
        self._turn_at = None
        self._schedule(self._timeline.now)

    # The main loop.

    def _wake(self, run: int) -> None:
        if run == self.run:
            self._schedule(self._timeline.now + TURN_S)

    def _schedule(self, when: float) -> None:
        when = max(when, self._timeline.now + TURN_S)
        if self._turn_at is None or when < self._turn_at:
            self._turn_at = when
            self._timeline.at(when, partial(self._turn, self.run, when))

    def _turn(self, run: int, when: float) -> None:
        if run != self.run or self.node is None or self.paused or when != self._turn_at:
            return
        self._turn_at = None
        late = self._timeline.clock() - self._due
        core = self.node.core
        if late > STALL_S:
            core.stalled(late)
        self._drain(len(self._backlog))
        self._guard(self._run_turn)

    def _run_turn(self) -> None:
        node = self.node
        if node is None:
            return
        node.step()
        if self._crashes("before sending"):
            return
        self._network.collect(self)
        if self._crashes("before the sync"):
            return
        self._kick()
        if node.core.installed is not None:
            self._restart_from_snapshot(node.core.installed.header.index)
            return
        self._start_job()
        self._due = node.core.next_step()
        self._schedule(self._due)

    def _send_early(self) -> None:
        self._network.collect(self)
        self._kick()

    def _restart_from_snapshot(self, index: int) -> None:
        """Restart the node from the snapshot that it has received."""
        assert self.node is not None
        self.installs += 1
        self.installed_to = index
        self._log(f"restarts from a snapshot of entry {index}")
        self.node.end()
        self._gone(silent=False)
        run = self.run
        self._timeline.after(self._sync_time(), lambda: self.start() if self.run == run else None)

    def _start_job(self) -> None:
        if self.node is not None and self.node.start_job():
            self._on_disk(self._sync_time(), partial(self._job_done, self.run))

    def _job_done(self, run: int) -> None:
        if run == self.run and self.node is not None:
            self._guard(self._complete_job)

    def _complete_job(self) -> None:
        assert self.node is not None
        if (job := self.node.complete_job()) is not None:
            self.post(partial(self._report_job, job))

    def _report_job(self, job: DiskJob) -> None:
        assert self.node is not None
        self.node.core.disk_jobs.finish(job)
        self._network.collect(self)
        self._start_job()
        self._wake(self.run)

    def _kick(self) -> None:
        if self.node is not None and self.node.start_sync():
            self._on_disk(self._sync_time(), partial(self._synced, self.run))

    def _on_disk(self, seconds: float, done: Callable[[], None]) -> None:
        """Call `done` after `seconds`, or later if the disk hangs then."""

        def finish() -> None:
            if self._timeline.now < self.hung_until:
                self._timeline.after(HUNG_POLL_S, finish)
            else:
                done()

        self._timeline.after(seconds, finish)

    def _sync_time(self) -> float:
        return self.sync_s * (0.5 + self._rng.expovariate(2.0))

    def _synced(self, run: int) -> None:
        if run == self.run and self.node is not None:
            self._guard(self._complete_sync)

    def _complete_sync(self) -> None:
        assert self.node is not None
        job = self.node.complete_sync()
        if job is not None:
            self.post(partial(self._report, job))

    def _report(self, job: SyncJob) -> None:
        node = self.node
        assert node is not None
        if self._crashes("after the sync"):
            return
        node.core.synced(job)
        self._network.collect(self)
        self._kick()

    def _poll_snapshots(self, run: int) -> None:
        if run != self.run or self.node is None:
            return
        self._timeline.after(SNAPSHOT_POLL_S, partial(self._poll_snapshots, run))
        if not self.paused:
            self._guard(self._start_snapshot)

    def _start_snapshot(self) -> None:
        assert self.node is not None
        if self.node.start_snapshot():
            self._log(f"writes a snapshot of entry {self.node.core.raft.raftLastApplied}")
            self._on_disk(2 * self._sync_time(), partial(self._snapshot_written, self.run))

    def _snapshot_written(self, run: int) -> None:
        if run == self.run and self.node is not None:
            self._guard(self._complete_snapshot)

    def _complete_snapshot(self) -> None:
        assert self.node is not None
        if (snapshot := self.node.complete_snapshot()) is not None:
            self.post(partial(self._stored, snapshot))

    def _stored(self, snapshot: Snapshot) -> None:
        assert self.node is not None
        self.snapshots += 1
        self.node.core.snapshot_stored(snapshot)
        self._log(f"has a snapshot of entry {snapshot.header.index}; its log begins at {self.node.journal.first_index}")

    def _crashes(self, point: CrashPoint) -> bool:
        if self.crash_point != point:
            return False
        self._log(f"crashes {point}")
        self.kill()
        self.on_death(self)
        return True

    # External events.

    def post(self, happening: Callable[[], None]) -> None:
        """Run a callback on the simulated node now, or queue it if the node is paused."""
        if self.paused:
            self._backlog.append(happening)
        elif self.node is not None:
            self._guard(happening)

    def frame_arrived(self, sender: str, frame: bytes) -> None:
        self.post(partial(self._receive, sender, frame))

    def part_arrived(self, sender: str) -> None:
        self.post(partial(self._receive_part, sender))

    def _receive_part(self, sender: str) -> None:
        assert self.node is not None
        transport = self.node.core.transport
        if sender in transport.peers:
            transport.receive_part(transport.peers[sender])
            self._network.collect(self)

    def _receive(self, sender: str, frame: bytes) -> None:
        assert self.node is not None
        if sender not in self.node.core.transport.peers:
            return  # no longer a peer, so its link is closed
        if self.trace is not None:
            self._log(f"← {sender} {describe(frame)}")
        self.node.receive(sender, frame)
        self._kick()
        self._network.collect(self)

    def link_changed(self, other: str, *, outgoing: bool | None = None, incoming: bool | None = None) -> None:
        self.post(partial(self._link_changed, other, outgoing, incoming))

    def _link_changed(self, other: str, outgoing: bool | None, incoming: bool | None) -> None:
        assert self.node is not None
        if self.trace is not None:
            arrow, up = ("→", outgoing) if outgoing is not None else ("←", incoming)
            self._log(f"link {arrow} {other} {'up' if up else 'closed'}")
        transport = self.node.core.transport
        if (peer := transport.peers.get(other)) is not None:
            transport.link_changed(peer, outgoing=outgoing, incoming=incoming)

    def flush_soon(self) -> None:
        """Schedule the sending of queued messages, because a connection has buffer space again."""
        if not self.paused:
            self._guard(partial(self._network.collect, self))

    def _drain(self, count: int) -> None:
        for _ in range(count):
            if self._backlog:
                self._guard(self._backlog.popleft())

    def _guard(self, action: Callable[[], None]) -> None:
        if self.node is None:
            return
        try:
            action()
        except PowerLost as lost:
            self._log(str(lost))
            self.power_off(self._rng)
            self.on_death(self)
        except (Fatal, StorageError) as error:
            self._die(error)
        except wire.MalformedFrame as error:
            self._checks.malformed(self.name, str(error))

    def _on_role(self, role: Role, leader: str | None, term: int) -> None:
        self._log(f"{role} of term {term}, leader {leader or 'unknown'}")
        if role == "leader":
            self._checks.leads(self.name, term)

    def _log(self, event: str) -> None:
        if self.trace is not None:
            self.trace(self.name, where(self.node), event)
