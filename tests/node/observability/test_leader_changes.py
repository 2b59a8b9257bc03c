"""`status` and `doctor` count the elections that interrupted clients, from what each node saw of them."""

import random

from api.monitoring.elections import Elections
from node.observability.leader_changes import count_slow_changes
from qaexchange.bodies.admin import cluster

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
