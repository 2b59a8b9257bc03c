"""A file's faults start, overlap and heal as written. The cluster is a fake, and the clock is virtual."""

import random
from contextlib import suppress
from io import BytesIO
from itertools import combinations
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import tomlkit
import trio

from chaos.context import ScenarioContext
from chaos.faults import NotInjected
from chaos.faults.disk import FullDisk
from chaos.faults.process import Kill
from chaos.faults.tcp import Delay, Hold, HoldAll, RoundTrip
from chaos.lab.capabilities import Capability, detect
from chaos.lab.harness import Harness, NoLeader
from chaos.lab.tcp_proxy import TcpProxy
from chaos.program.session import NoMoreOrders
from chaos.records.history import Fault, History, Majority, Unchecked
from chaos.scenarios import files, schedule
from node.host.errors import ConfigError
from tests.chaos import random_scenarios

RECOVERY_S = 3  # two seconds of `Cluster.settle`, and the pause for a program's retry
PROCESS = {"kill", "pause", "stop", "power-loss", "kill-all"}
DISK = {"hang-disk", "slow-disk", "fill-disk", "power-loss"}
NOT_WORKING = PROCESS | {"hang-disk", "fill-disk"}
EXTRA_KEYS = {"delay": {"ms": 5}, "slow-disk": {"ms": 5}, "clock": {"offset": 60}, "lose-packets": {"percent": 50}}


class Cluster(ScenarioContext):
    """A fake on which every fault works at once. The leader is n1."""

    def __init__(self, count, seed=1):
        config = SimpleNamespace(nodes=[SimpleNamespace(name=f"n{n + 1}") for n in range(count)])
        rig = Mock(config=config, leader=AsyncMock(return_value="n1"), current_leader=AsyncMock(return_value=None))
        history = History(BytesIO(), trio.current_time)
        super().__init__(rig, SimpleNamespace(history=history), random.Random(seed), smoke=False)
        self.records = []
        self.recoveries = []
        history.recorded = lambda _, record: self.records.append(record)

    async def settle(self):
        self.recoveries.append(self.traffic.history.now())
        await trio.sleep(2)

    def faults(self, phase):
        found = [record for record in self.records if isinstance(record, Fault) and record.phase == phase]
        return sorted(found, key=lambda record: record.number)

    def times(self):
        return [(a.at_s, b.at_s) for a, b in zip(self.faults("injected"), self.faults("healed"), strict=True)]


class Harmless:
    name = "harmless"

    def __init__(self, step, *_, **__):
        self.affected = (*step.nodes, *step.to)
        self.target = " ".join(self.affected)

    async def inject(self, harness):
        pass

    async def verify(self, harness):
        return "it works"

    heal = inject


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that saves and loads a file, on a machine that can do everything."""
    monkeypatch.setattr(files, "detect", lambda: {name: Capability(name) for name in detect()})
    monkeypatch.setattr(schedule, "fault_of", Harmless)

    def load(faults, nodes=3, has_program=False):
        text = faults if isinstance(faults, str) else tomlkit.dumps({"nodes": nodes, "faults": faults})
        (tmp_path / "mine.toml").write_text(text)
        return files.load(tmp_path / "mine.toml", has_program=has_program)

    return load


def random_faults(rng, names):
    faults, at = [], 0
    for _ in range(rng.randint(2, 6)):
        name = rng.choice(sorted(PROCESS | DISK | {*EXTRA_KEYS, "isolate", "lose-majority", "one-way", "cut"}))
        at += rng.choice((0, 0, 1, 4))
        # No fault starts at the very moment at which another ends.
        fault = {"fault": name, "at": at, "seconds": rng.randint(1, 6) + rng.randint(1, 9) / 128}
        fault |= {"overlap": rng.random() < 0.75, **EXTRA_KEYS.get(name, {})}
        if name in ("one-way", "cut"):
            fault["node"], fault["to"] = ([node] for node in rng.sample(names, 2))
        elif name not in ("kill-all", "lose-majority", "lose-packets"):
            fault["node"] = rng.sample(names, rng.randint(1, 2))
        faults.append(fault)
    return faults


def expected_times(faults):
    times, start = [], 0
    for fault in faults:
        if times and not fault["overlap"]:
            start = max(end for _, end in times) + RECOVERY_S
        start = max(start, fault["at"])
        times.append((start, start + fault["seconds"]))
    return times


def first_conflict(faults, times, names):
    for second, (start, _) in enumerate(times):
        for first in range(second):
            pair = {faults[first]["fault"], faults[second]["fault"]}
            shared = set(faults[first].get("node", names)) & set(faults[second].get("node", names))
            if times[first][1] > start and shared and (pair <= PROCESS or pair <= DISK or pair == {"clock"}):
                return second
    return None


def can_commit(active, names):
    """Try every smallest majority with every leader."""

    def arrives(source, target):
        return not any(
            fault["fault"] == "lose-majority"
            or (fault["fault"] == "isolate" and (source in fault["node"]) != (target in fault["node"]))
            or (fault["fault"] in ("one-way", "cut") and [source] == fault["node"] and [target] == fault["to"])
            for fault in active
        )

    broken = {node for fault in active if fault["fault"] in NOT_WORKING for node in fault.get("node", names)}
    return any(
        all(arrives(leader, other) and arrives(other, leader) for other in group if other != leader)
        for group in combinations(set(names) - broken, len(names) // 2 + 1)
        for leader in group
    )


@pytest.mark.parametrize("first_seed", range(0, 200, 50))
async def test_random_files_run_as_written_or_name_the_conflict(first_seed, load, tmp_path, autojump_clock):
    outcomes = set()
    for seed in range(first_seed, first_seed + 50):
        rng = random.Random(seed)
        names = [f"n{n + 1}" for n in range(rng.choice((3, 5, 7)))]
        faults = random_faults(rng, names)
        times = expected_times(faults)
        conflict = first_conflict(faults, times, names)
        cluster = Cluster(len(names))
        try:
            await load(faults, len(names)).script(cluster)
        except (ConfigError, NotInjected) as error:
            lines = (tmp_path / "mine.toml").read_text().splitlines()
            headers = [number for number, line in enumerate(lines, 1) if line == "[[faults]]"]
            assert conflict is not None, (seed, error)
            if isinstance(error, NotInjected):  # the file alone cannot show how long a recovery takes
                assert f"line {headers[conflict]}: " in str(error), seed
            else:
                assert any(f"line {header}: " in str(error) for header in headers[conflict:]), seed
            outcomes.add("rejected")
            continue
        assert conflict is None, seed
        assert not any(isinstance(record, Unchecked) for record in cluster.records), seed
        assert cluster.times() == [pytest.approx(pair, abs=1e-5) for pair in times], seed
        waits = [index for index, fault in enumerate(faults) if index and not fault["overlap"]]
        quiet = [max(end for _, end in times[:index]) for index in (*waits, len(faults))]
        assert cluster.recoveries == pytest.approx(quiet, abs=1e-5), seed
        changes = [record for record in cluster.records if isinstance(record, Majority)]
        for moment in (edge + 0.001 for pair in times for edge in pair):
            active = [fault for fault, (start, end) in zip(faults, times, strict=True) if start < moment < end]
            recorded = [True, *(change.exists for change in changes if change.at_s < moment)][-1]
            assert recorded == can_commit(active, names), (seed, moment)
            outcomes.add(recorded)
    assert outcomes == {"rejected", True, False}


@pytest.mark.parametrize("seed", range(5))
async def test_a_follower_is_one_that_no_active_fault_has_hit(seed, load, autojump_clock):
    faults = [
        {"fault": "delay", "node": ["n4", "n5"], "ms": 80},
        {"fault": "kill", "node": "follower", "overlap": True},
        {"fault": "hang-disk", "node": ["leader", "follower"], "overlap": True},
        {"fault": "pause", "node": ["follower"] * 4},
    ]
    cluster = Cluster(5, seed)
    await load(faults, 5).script(cluster)
    _, killed, hung, paused = (record.target for record in cluster.faults("injected"))
    assert (killed, hung) in (("n2", "n1 n3"), ("n3", "n1 n2"))
    assert sorted(paused.split()) == ["n2", "n3", "n4", "n5"]


@pytest.mark.parametrize(
    ("first", "second", "words"),
    [
        ({"fault": "hang-disk"}, {"fault": "fill-disk", "node": "n1"}, "hang-disk is still active on n1"),
        ({"fault": "clock", "node": ["n2", "n3"], "offset": 60}, {"fault": "kill", "node": "follower"}, "no follower"),
        ({"fault": "lose-majority"}, {"fault": "kill"}, "leave no leader"),
        ({"fault": "pause", "node": "n2"}, {"fault": "one-way", "to": "n1"}, "both the leader and n1"),
    ],
)
async def test_a_fault_that_cannot_start_ends_the_run_on_a_healed_cluster(first, second, words, load, autojump_clock):
    cluster = Cluster(3)
    scenario = load([first | {"seconds": 600}, second | {"overlap": True, "at": 7}, {"fault": "kill"}])
    with pytest.raises(NotInjected, match=rf"mine.toml, line \d+: {second['fault']} cannot start: .*{words}"):
        await scenario.script(cluster)
    assert cluster.times() == [(0, 7)]
    assert cluster.recoveries == [7]
    assert [record.label for record in cluster.faults("failed")] == [second["fault"]], "it makes the verdict invalid"


async def test_a_missing_leader_blames_the_exchange_only_after_a_recovery(load, autojump_clock):
    cluster = Cluster(3)
    cluster.rig.leader.side_effect = NoLeader("no node led")
    with pytest.raises(NotInjected, match="no node led"):
        await load([{"fault": "lose-packets", "percent": 99}, {"fault": "kill", "overlap": True}]).script(cluster)
    with pytest.raises(NotInjected, match="no node led"):
        await load([{"fault": "kill-all"}, {"fault": "kill", "at": 3, "overlap": True}]).script(cluster)
    with pytest.RaisesGroup(NoLeader):
        await load([{"fault": "kill"}]).script(cluster)


@pytest.mark.parametrize("is_ever_reached", [True, False])
async def test_a_fault_on_a_dead_node_is_verified_later_and_delays_no_other(
    is_ever_reached, load, monkeypatch, autojump_clock
):
    async def verify(self, harness):
        if self.target == "n2 n3":
            await trio.sleep(20)
            if cluster.traffic.history.now() < 110 or not is_ever_reached:
                raise NotInjected("no sync came")
        return "it works"

    monkeypatch.setattr(Harmless, "verify", verify)
    faults = [
        {"fault": "kill", "node": "n2", "seconds": 70},
        {"fault": "hang-disk", "node": ["n2", "n3"], "overlap": True},
        {"fault": "pause", "node": "n4", "at": 2, "overlap": True},
    ]
    cluster = Cluster(5)
    with suppress(ExceptionGroup):
        await load(faults, 5).script(cluster)
    if is_ever_reached:
        assert cluster.times() == [(0, 70), (0, 120), (2, 5)]
    else:
        assert [record.detail for record in cluster.faults("failed")] == ["no sync came"]


async def test_active_faults_are_healed_when_the_program_has_no_more_orders(load, autojump_clock):
    cluster = Cluster(3)
    cluster.program = Mock(catch=AsyncMock(side_effect=[None, NoMoreOrders]))
    faults = [{"fault": "pause", "seconds": 9}, {"fault": "drop-reply", "overlap": True}, {"fault": "kill"}]
    with pytest.raises(NoMoreOrders):
        await load(faults, has_program=True).script(cluster)
    assert cluster.times() == [(0, 9)]


@pytest.mark.parametrize("seed", range(5))
async def test_in_a_proxy_delays_add_up_and_any_hold_holds(seed):
    rng = random.Random(seed)
    names = ["n1", "n2", "n3", "n4", "n5"]
    wires = {(a, b): TcpProxy("127.0.0.1", 1, rng) for a in (*names, "outside") for b in names if a != b}
    harness = SimpleNamespace(wires=wires)
    active = []
    for _ in range(120):
        if active and rng.random() < 0.5:
            await active.pop(rng.randrange(len(active))).heal(harness)
        else:
            nodes = rng.sample(names, rng.randint(1, 2))
            active.append(rng.choice((RoundTrip(nodes, 0.08), Hold(nodes), HoldAll(names), Delay(0.01))))
            await active[-1].inject(harness)
        for ends, wire in wires.items():
            between_nodes = [] if "outside" in ends else [fault for fault in active if fault.name != "delay"]
            crossing = [fault.name for fault in between_nodes if len(set(ends) - set(fault.nodes)) == 1]
            everywhere = [fault.name for fault in active].count("delay")
            is_held = "held connections" in crossing or any(fault.name == "lost majority" for fault in between_nodes)
            for way in (wire.there, wire.back):
                assert way.delay_s == pytest.approx(0.04 * crossing.count("distance") + 0.01 * everywhere)
                assert way.held == is_held


@pytest.fixture
def silent_node(monkeypatch):
    """Return a harness whose node n1 answers no status request."""
    poller = AsyncMock()
    poller.__aenter__.return_value.ask.return_value.view = None
    monkeypatch.setattr("chaos.faults.disk.StatusPoller", lambda _: poller)
    return Harness(Mock(is_running=lambda _: False, exit_status=lambda _: 70), disks={"n1": Mock()})


async def test_a_healed_disk_does_not_restart_a_node_that_another_fault_has_killed(silent_node, autojump_clock):
    full, kill = FullDisk("n1"), Kill("n1")
    await full.inject(silent_node)
    await kill.inject(silent_node)
    await full.heal(silent_node)
    silent_node.cluster.start.assert_not_called()
    await kill.heal(silent_node)
    silent_node.cluster.start.assert_called_once_with("n1")


@pytest.mark.parametrize(("status", "restarts"), [(70, 1), (1, 0), (-11, 0)])
async def test_a_node_that_exits_just_after_its_disk_has_healed_is_restarted_unless_it_crashed(
    status, restarts, silent_node
):
    running = [True, True, False]
    silent_node.cluster.is_running = lambda _: running.pop(0)
    silent_node.cluster.exit_status = lambda _: None if running else status
    await FullDisk("n1").heal(silent_node)
    assert silent_node.cluster.start.call_count == restarts


async def test_a_slow_healing_counts_as_recovery(load, monkeypatch, autojump_clock):
    async def heal(self, harness):
        await trio.sleep(10)

    monkeypatch.setattr(Harmless, "heal", heal)
    cluster = Cluster(3)
    await load([{"fault": "fill-disk", "node": ["n1", "n2"], "seconds": 4}]).script(cluster)
    assert [record for record in cluster.records if isinstance(record, Majority)] == [
        Majority(0, False),
        Majority(4, True),
    ]


@pytest.mark.parametrize(("election_s", "notes"), [(1, 0), (3, 1)])
async def test_the_verdict_says_if_an_overlap_was_missed(election_s, notes, load, autojump_clock):
    async def leader():
        await trio.sleep(election_s)
        return "n2"

    cluster = Cluster(3)
    cluster.rig.leader = leader
    await load([{"fault": "kill", "node": "n1", "seconds": 2}, {"fault": "pause", "overlap": True}]).script(cluster)
    missed = [record.why for record in cluster.records if isinstance(record, Unchecked)]
    assert ["pause could start only after kill had ended" in why for why in missed] == [True] * notes


@pytest.mark.integration
async def test_generated_files_are_valid_and_overlap(load, autojump_clock):
    used = set()
    for seed in range(60):
        scenario = load(random_scenarios.scenario(seed))
        cluster = Cluster(scenario.nodes)
        cluster.rig.current_leader.return_value = "n1"
        with suppress(NotInjected):  # this fake's leader survives its death
            await scenario.script(cluster)
            (_, first_end), (second_start, _), *_ = cluster.times()
            assert second_start < first_end
            used.update(record.label for record in cluster.faults("injected"))
    assert used == {name for name, kind in files.FAULTS.items() if not kind.needs_program}
