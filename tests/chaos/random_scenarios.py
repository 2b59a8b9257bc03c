"""Writes seeded scenario files with overlapping faults, on three and five nodes. Most of them need root.

    python -m tests.chaos.random_scenarios 0 9 scenarios
    qaexchange chaos run scenarios/*.toml

A file has two bursts of overlapping faults. A burst uses either names or roles, because a role could turn out to be a
named node. It also avoids the other combinations that would make a run invalid.
"""

import random
import sys
from pathlib import Path

import tomlkit

from chaos.scenarios.fault_table import FAULTS

MAX_OUTAGE_S = 20  # allows for restarts on a busy machine
TIMEOUTS = ({}, {"election_min_ms": 600, "election_max_ms": 1200}, {"election_min_ms": 1000, "election_max_ms": 1500})
SHORT_LOGS = {"snapshot_entries": 60, "log_entries_kept": 0}  # a node that returns then needs a snapshot
VALUES = {
    "delay": ("ms", (20, 80, 150)),
    "slow-disk": ("ms", (20, 100, 200)),
    "clock": ("offset", (-3600, -90, 90, 3600)),
    "lose-packets": ("percent", (2, 10, 25)),
}
HARMLESS = ("delay", "clock", "reset")  # these leave every node and link working
FREQUENT = ["kill", "kill", "pause", "pause", "isolate", "hang-disk", "transfer", "transfer", "reset", "delay", "delay"]
DEPOSING = ("isolate-and-kill", "isolate-and-pause", "revoke-and-kill")
ENDS_BURST = ("transfer", "kill-all", "lose-majority")


def scenario(seed):
    rng = random.Random(seed)
    count = 5 if seed % 2 else 3
    raft = {**rng.choice(TIMEOUTS), **rng.choice(({}, SHORT_LOGS))}
    faults = [*Burst(rng, count).faults(at=0), *Burst(rng, count).faults(at=8)]
    return tomlkit.dumps({"nodes": count, "max_outage": MAX_OUTAGE_S, "raft": raft, "faults": faults})


class Burst:
    def __init__(self, rng, count):
        self.rng = rng
        self.count = count
        self.uses_roles = rng.random() < 0.6
        self.chosen = []

    def faults(self, at):
        names = [name for name, kind in FAULTS.items() if not kind.needs_program] + FREQUENT
        for _ in range(self.rng.randint(2, 4)):
            candidates = (self.draw(name) for name in self.rng.sample(names, len(names)))
            fault = next(filter(self.fits, candidates))
            self.chosen.append({**fault, "at": round(at, 1), "overlap": bool(self.chosen)})
            at += self.rng.uniform(0, 1)
            if fault["fault"] in ENDS_BURST:
                break
        return self.chosen

    def draw(self, name):
        fault = {"fault": name}
        kind = FAULTS[name]
        if "node" in kind.keys:
            size = 2 if "to" in kind.keys else self.rng.choice((1, 1, 2))
            pool = ["leader", "follower", "follower"] if self.uses_roles else [f"n{n + 1}" for n in range(self.count)]
            fault["node"] = self.rng.sample(pool, size)
        if "to" in kind.keys:
            fault["to"] = fault["node"].pop()
        if name in VALUES:
            key, values = VALUES[name]
            fault[key] = self.rng.choice(values)
        if kind.seconds:
            fault["seconds"] = round(self.rng.uniform(2 if self.chosen else 3, 5), 1)
        return fault

    def fits(self, fault):
        name = fault["fault"]
        if not self.chosen:
            return name not in ENDS_BURST and name != "reset"  # the first fault must last
        if name in DEPOSING:  # these need a leader that can commit
            return False
        if self.chosen[0]["fault"] in DEPOSING:  # any name could be its victim, and no role is certain
            return name in ("lose-packets", "lose-majority") or (name == "cut" and not self.uses_roles)
        if name == "transfer":  # it needs a healthy follower
            return all(other["fault"] in HARMLESS for other in self.chosen)
        for other in self.chosen:
            may_share_node = self.uses_roles or name == "kill-all" or set(nodes_of(fault)) & set(nodes_of(other))
            if may_share_node and self.conflicts(fault, other):
                return False
        return not self.uses_roles or self.has_targets(fault)

    def conflicts(self, fault, other):
        name = fault["fault"]
        other_groups = set(FAULTS[other["fault"]].groups)
        if name in ("stop", "reset"):  # the node must have started, and to stop in time it needs its disk
            return bool(other_groups & {"process", "disk"})
        shared = other_groups & set(FAULTS[name].groups)
        if self.uses_roles and name != "kill-all" and other["fault"] not in ("stop", "power-loss"):
            shared.discard("process")  # a dead or frozen node has no role
        return bool(shared)

    def has_targets(self, fault):
        """Return True if the earlier faults certainly leave a leader, and enough followers that they have not hit."""
        hit = sum(len(nodes_of(other)) for other in self.chosen)
        harmed = sum(len(other.get("node", ())) for other in self.chosen if other["fault"] not in HARMLESS)
        followers = nodes_of(fault).count("follower")
        if "leader" in nodes_of(fault) and 2 * harmed > self.count:
            return False
        return not followers or hit + followers < self.count


def nodes_of(fault):
    return [*fault.get("node", ()), *([fault["to"]] if "to" in fault else ())]


if __name__ == "__main__":
    first, last, folder = int(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3])
    folder.mkdir(parents=True, exist_ok=True)
    for seed in range(first, last + 1):
        (folder / f"random-{seed}.toml").write_text(scenario(seed), "utf-8")
