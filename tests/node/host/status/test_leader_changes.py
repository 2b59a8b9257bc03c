"""`status` and `doctor` count the elections that interrupted clients, from what each node saw of them."""

import random
import time

import msgspec
import pytest

from api.context.monitoring.elections import Elections
from node.cli import main
from node.cli.operations import status
from node.host.config import default as config_default
from node.host.status import leader_changes
from node.host.status.leader_changes import count_slow_changes
from node.ops.doctor import diagnose
from qaexchange.bodies.admin import cluster
from tests.node.host.status.test_cluster_status import LEADER, overview, view

NAMES = ("n1", "n2", "n3")


def test_failovers_count_once_and_handovers_do_not():
    for seed in range(100):
        check_random_changes(random.Random(seed))


def check_random_changes(rng):
    now_s, silent_s, leader = 0.0, 0.0, "n1"
    lists = {
        name: Elections(lambda: int(now_s * 1e9), lambda: now_s, lambda old, name=name: silent_s * (old != name))
        for name in NAMES
    }
    for seen in lists.values():
        seen.changed("follower", leader, 1)
    failovers_s = []
    for term in range(2, 12):
        now_s += rng.uniform(1, 300)
        is_failover = rng.random() < 0.5
        silent_s = rng.uniform(0.31, 5) if is_failover else rng.uniform(0.005, 0.1)
        leader = rng.choice([name for name in NAMES if name != leader])
        failovers_s += [now_s] * is_failover
        for seen in lists.values():
            seen.changed("candidate", None, term)
            seen.changed("follower", leader, term)
        # One follower loses the leader for a while, and finds the same one again.
        cut_off, silent_s = lists[rng.choice([name for name in NAMES if name != leader])], 10.0
        cut_off.changed("follower", None, term)
        cut_off.changed("follower", leader, term)
    since_s = now_s - 900
    reported = [cluster.Elections(name, list(reversed(seen.kept))) for name, seen in lists.items()]
    assert count_slow_changes(reported, int(since_s * 1e9), 300) == sum(one >= since_s for one in failovers_s)


@pytest.mark.parametrize(("minutes_ago", "is_reported"), [((1, 2, 14), True), ((1, 2, 16), False)])
def test_status_and_doctor_warn_without_failing(minutes_ago, is_reported, tmp_path, monkeypatch, capsys):
    elections = [
        cluster.Election(time.time_ns() - minutes * 60 * 10**9, 4 - number, "n1", "follower", 900.0)
        for number, minutes in enumerate((*minutes_ago, 60))
    ]
    body = msgspec.json.encode({"data": cluster.Elections("n2", elections)})
    leader = msgspec.structs.replace(LEADER, term=4)
    seen = overview(leader, view("n2", term=4), view("n3", term=4))
    monkeypatch.setattr(leader_changes, "get_from_all", lambda *_: {"n2": (200, body, ""), "n3": (0, b"", "down")})
    monkeypatch.setattr(status, "look_once", lambda *_: seen)
    monkeypatch.setattr(diagnose, "_look", lambda *_: seen)
    monkeypatch.setattr(diagnose, "_findings", lambda *_: iter(()))
    monkeypatch.chdir(tmp_path)
    config_default.write(tmp_path / "cluster.toml")
    for command in ("status", "doctor"):
        assert main([command]) == 0
        said = " ".join(capsys.readouterr().out.split())
        assert ("the leader has changed 3 times" in said and "election_min_ms" in said) == is_reported
