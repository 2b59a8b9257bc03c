"""Checks two promises about progress, under random but steady links and disks.

1. If a majority has working disks, and links among them with `GOOD_BYTES_PER_S` and round trips of at most two thirds
   of `election_min_ms`, then commits resume within `RESUME_S`, and go on. The other links and disks may be in any
   state. A member of that majority that was away adds the time to copy what it lacks over a limited link.
2. If the leader says that the cluster "can lose N more", then commits resume within `RESUME_S` of losing any N voters.
   A slow disk may still count, and then adds the time of `SLOW_SYNCS` syncs.

The safety checks of `checkers` run throughout. Call `simulate` inside `clock.virtual_time`.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from itertools import combinations
from math import inf
from typing import Final

from chaos.sim import clock, disk, tracing
from chaos.sim.checkers import Violation
from chaos.sim.network import Conditions
from chaos.sim.sites import Sites
from chaos.sim.workload import Auditor
from chaos.sim.world import Settings, Verdict, scratch_directory, traced_logs

RESUME_S: Final = 10.0
STEADY_S: Final = 6.0  # health has this long to notice the conditions
GOOD_ROUND_TRIP_S: Final = 0.2
GOOD_BYTES_PER_S: Final = 50_000
THIN_BYTES_PER_S: Final = (500, 3_000, 10_000)
WRITE_BYTES: Final = (0, 200, 1_000)  # ten times a second
WORKING_SYNCS_S: Final = (0.001, 0.001, 0.001, 0.02, 0.3)  # typical sync times
SLOW_SYNCS_S: Final = (0.7, 2.0, 5.0)
SLOW_SYNCS: Final = 10  # in a row, to compare the disks, elect a leader and commit
WITH_MAJORITY: Final = 0.8  # share of runs that meet the condition of the first promise


def simulate(seed: int, settings: Settings, trace: Callable[[str], None] | None = None) -> Verdict:
    """Check both promises with one random seed. Of the settings, only the number of nodes matters."""
    rng = random.Random(f"{seed}/liveness")
    violation = None
    evidence: list[str] = []
    with scratch_directory() as root:
        sites = Sites(
            root,
            seed,
            settings.nodes,
            trace,
            snapshot_entries=rng.choice((20, 10**6)),
            log_entries_kept=0,
            log_entries_max=rng.choice((5, 10**6)),
        )
        run = _Run(sites, rng)
        try:
            with traced_logs(sites.say), clock.snapshot_chunks():
                run.check_promises()
        except Violation as error:
            violation = str(error)
            evidence = [*run.conditions, *tracing.evidence(sites.processes.values(), error.index)]
            sites.say("*", "", f"VIOLATION {violation}")
        finally:
            sites.close()
    return Verdict(
        seed=seed,
        violation=violation,
        evidence=evidence,
        simulated_s=sites.elapsed_s,
        acknowledged=sites.checks.acknowledgements,
        reads=sites.checks.reads,
        terms=sites.checks.terms,
        snapshots=sum(process.snapshots for process in sites.processes.values()),
        restores=sites.checks.restores,
        installs=sum(process.installs for process in sites.processes.values()),
        changes=0,
        faults=dict(run.faults),
        injected=dict(sites.network.injected + disk.installed().injected),
    )


class _Run:
    """Draws the conditions and the losses of one run. `conditions` describes them."""

    def __init__(self, sites: Sites, rng: random.Random) -> None:
        self._sites = sites
        self._rng = rng
        self._names = list(sites.processes)
        self._absent: str | None = None
        self.conditions: list[str] = []
        self.faults: Counter[str] = Counter()

    def check_promises(self) -> None:
        sites = self._sites
        sites.write_bytes = self._rng.choice(WRITE_BYTES)
        self.conditions.append(f"commands of {sites.write_bytes} bytes")
        sites.start()
        if self._rng.random() < 0.3:  # its reads hide the idle paths, so most runs do without
            Auditor(list(sites.processes.values()), sites.timeline, sites.checks).look()
        if len(self._names) > 2 and self._rng.random() < 0.2:
            self._leave_one_behind()
        majority = []
        if self._rng.random() < WITH_MAJORITY:
            majority = self._rng.sample(self._names, len(self._names) // 2 + 1)
        self._change_conditions(majority)
        steady_at = sites.timeline.now + STEADY_S
        if majority:
            otherwise = f"{', '.join(sorted(majority))} have working disks and links, but nothing committed"
            sites.await_commits(RESUME_S + self._copying_s(majority), otherwise)
            while sites.timeline.now < steady_at:
                sites.await_commits(RESUME_S, otherwise)
        sites.timeline.run_until(steady_at)
        self._lose_what_can_be_lost()
        sites.check_not_executed()

    def _record(self, kind: str, subject: str) -> None:
        self.faults[kind] += 1
        self.conditions.append(f"{kind}: {subject}")
        self._sites.say("*", "", self.conditions[-1])

    def _leave_one_behind(self) -> None:
        """Stop a node for so long that it may need a snapshot under the new conditions."""
        process = self._sites.processes[self._rng.choice(self._names)]
        self._record("long absence", process.name)
        self._absent = process.name
        process.kill()
        self._sites.run(6.0)
        process.start()

    def _copying_s(self, majority: list[str]) -> float:
        """Return how long the state takes to reach the node that was away, if the majority needs it."""
        if self._absent is None or self._absent not in majority:
            return 0.0
        sites = self._sites
        state_bytes = 2 * sites.checks.acknowledgements * sites.write_bytes  # a snapshot has the commands in hex
        routes = [sites.network.routes[name, self._absent] for name in majority if name != self._absent]
        spare_bytes_per_s = min(route.bytes_per_s for route in routes) / 2  # the log may grow by the other half
        return state_bytes / spare_bytes_per_s

    def _change_conditions(self, majority: list[str]) -> None:
        broken_share = self._rng.choice((0.0, 0.3, 0.8))  # of the links and disks that the majority does not need
        for first, second in combinations(self._names, 2):
            is_needed = first in majority and second in majority
            if is_needed or self._rng.random() >= broken_share:
                self._delay(first, second, self._rng.choice((0.001, GOOD_ROUND_TRIP_S, self._rng.uniform(0, 0.2))))
                if self._rng.random() < 0.5:
                    self._narrow(first, second, self._rng.choice((GOOD_BYTES_PER_S, 5 * GOOD_BYTES_PER_S)))
            elif self._rng.random() < 0.25:
                self._delay(first, second, self._rng.uniform(0, GOOD_ROUND_TRIP_S))
                self._narrow(first, second, self._rng.choice(THIN_BYTES_PER_S))
            elif self._rng.random() < 0.6:
                self._delay(first, second, self._rng.uniform(GOOD_ROUND_TRIP_S, self._rng.choice((0.4, 0.8, 3.0))))
            else:
                self._cut(first, second)
        for name, process in self._sites.processes.items():
            if name in majority or self._rng.random() >= broken_share:
                process.sync_s = self._rng.choice(WORKING_SYNCS_S)
                self._record("working disk", f"{name}, {process.sync_s:g} s")
            elif self._rng.random() < 0.5:
                process.sync_s = self._rng.choice(SLOW_SYNCS_S)
                self._record("slow disk", f"{name}, {process.sync_s:g} s")
            else:
                process.hung_until = inf
                self._record("hung disk", name)

    def _delay(self, first: str, second: str, round_trip_s: float) -> None:
        there_s = round_trip_s * self._rng.choice((0.5, self._rng.random()))
        jitter_s = round_trip_s * self._rng.choice((0.0, 0.03))
        loss = self._rng.choice((0.0, 0.0, 0.01))
        routes = self._sites.network.routes
        routes[first, second] = Conditions(there_s, jitter_s, loss=loss)
        routes[second, first] = Conditions(round_trip_s - there_s, jitter_s, loss=loss)
        subject = f"{first} to {second} {there_s * 1000:.0f} ms, round trip {round_trip_s * 1000:.0f} ms, loss {loss:g}"
        self._record("delay" if round_trip_s <= GOOD_ROUND_TRIP_S else "long delay", subject)

    def _narrow(self, first: str, second: str, bytes_per_s: int) -> None:
        routes = self._sites.network.routes
        routes[first, second].bytes_per_s = bytes_per_s
        routes[second, first].bytes_per_s = bytes_per_s
        kind = "limited bandwidth" if bytes_per_s >= GOOD_BYTES_PER_S else "too little bandwidth"
        self._record(kind, f"{first} and {second}, {bytes_per_s} bytes a second")

    def _cut(self, first: str, second: str) -> None:
        directions = self._rng.sample([(first, second), (second, first)], self._rng.randint(1, 2))
        self._sites.network.cut(*directions)
        self._record("cut", " and ".join(f"{source} to {target}" for source, target in directions))

    def _lose_what_can_be_lost(self) -> None:
        status = self._sites.leader()
        if status is None or not status.can_commit or status.in_sync <= status.quorum:
            return
        lost = self._rng.sample(self._names, status.in_sync - status.quorum)
        for name in lost:
            process = self._sites.processes[name]
            how = self._rng.choice(("kill", "power loss", "disk hangs"))
            self._record(how, name)
            if how == "kill":
                process.kill()
            elif how == "power loss":
                process.power_off(self._rng)
            else:
                process.hung_until = inf
        promise = f'{status.node} said "can lose {len(lost)} more"'
        counted = set(self._names) - set(lost) - set(status.member_faults)
        syncs_s = [self._sites.processes[name].sync_s for name in counted]
        slow_sync_s = max((seconds for seconds in syncs_s if seconds in SLOW_SYNCS_S), default=0.0)
        self._sites.await_commits(
            RESUME_S + SLOW_SYNCS * slow_sync_s, f"{promise}, but without {', '.join(lost)} nothing committed"
        )
