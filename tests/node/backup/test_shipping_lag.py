"""A node says how long its log has waited to be shipped, and an idle exchange never waits."""

import random
import re
from types import SimpleNamespace

import pytest
import trio

from api.access.limits.defaults import METRICS_S
from node.backup.shipping_lag import ShippingLag
from node.cli.console.backups_line import backups_line
from node.host.status.cluster_status import StatusPoller
from qaexchange.bodies.admin.cluster import ScheduledBackups
from tests.node.backup.running import running_exchange
from tests.node.backup.test_store_watch import refuse


@pytest.mark.parametrize("seed", range(20))
def test_the_figure_covers_the_oldest_waiting_entry_and_a_working_store_keeps_it_short(seed):
    rng = random.Random(seed)
    applied_at = []  # the time of each entry
    now_s = stored = 0
    lag = ShippingLag(lambda: len(applied_at), lambda: now_s)
    assert lag.seconds() is None
    lag.observe(0, 0)
    worked_at = 0
    for now_s in range(1, 3_000):
        if now_s % 300 == 1:
            is_idle, is_hung = rng.random() < 0.3, rng.random() < 0.3
        if not is_idle and rng.random() < 0.1:
            applied_at.append(now_s)
        if now_s % 60 == 0:
            lag.begin_poll()
            if not is_hung:
                stored, worked_at = len(applied_at), now_s
                lag.observe(stored, 1)
        if waiting := applied_at[stored:]:
            assert now_s - waiting[0] <= lag.seconds() <= now_s - worked_at
        else:
            assert lag.seconds() == 0


@pytest.mark.integration
async def test_a_store_that_takes_no_log_is_reported_only_once_entries_wait(tmp_path, monkeypatch):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1), size=1) as exchange:
        node = exchange.members["n1"]
        shipper = node.parts.backups.shipper
        now_s = 0
        shipper.lag._now_s = lambda: now_s

        def is_reported():
            return "log_unshipped" in {problem.kind for problem in node.problems()}

        async def status_line():
            async with StatusPoller(exchange.config, timeout_s=30) as poller:
                return backups_line((await poller.look()).views)

        assert await status_line() == "newest backup: none seen yet; last shipped log entry: none seen yet"
        await exchange.back_up()
        await exchange.trade(1)
        await exchange.poll_until(lambda: shipper.lag.seconds() == 0)
        assert re.fullmatch(r"newest backup: [\d :+-]{25}; last shipped log entry: [\d :+-]{25}", await status_line())

        with monkeypatch.context() as patch:
            patch.setattr(shipper, "_upload", refuse)
            await exchange.trade(1)
            for now_s, expected in ((210, False), (211, True)):
                await exchange.poll()
                assert is_reported() == expected, now_s
            await trio.sleep(METRICS_S)
            metrics = await exchange.cluster.http.get(exchange.config.nodes[0].api_url + "/metrics")
            assert "qaexchange_log_unshipped_seconds 211.0" in metrics.text

        def is_idle_for_a_day():
            nonlocal now_s
            now_s += 86_400  # while the clock stands still, the figure is 0 even if an entry waits
            return shipper.lag.seconds() == 0 and not is_reported()

        await exchange.poll_until(is_idle_for_a_day)


def test_a_store_that_hangs_from_the_start_is_noticed_once_entries_wait():
    applied, now_s = 7, 1_000
    lag = ShippingLag(lambda: applied, lambda: now_s)
    lag.begin_poll()
    now_s += 300
    assert lag.seconds() == 0
    applied += 1
    assert lag.seconds() == 300

    lag.reset()  # the store has answered, and has no backup
    lag.begin_poll()
    assert lag.seconds() is None


@pytest.mark.parametrize(("stored", "expected_s"), [(5, 100), (7, 0)])
def test_a_restart_does_not_shorten_the_wait_while_shipping_fails(stored, expected_s):
    applied = 7
    lag = ShippingLag(lambda: applied, lambda: 1_000)
    lag.begin_poll()
    lag.observe(stored, shipped_ns=900 * 10**9)
    applied += 1
    lag.note_failure(1_000 * 10**9)
    assert lag.seconds() == expected_s


def test_status_keeps_the_times_of_different_stores_apart():
    new = ScheduledBackups(store="new", newest_ns=60 * 10**9, shipped_ns=120 * 10**9)
    old = ScheduledBackups(store="old", newest_ns=60 * 10**9, second_hand=True, shipped_ns=180 * 10**9)
    views = [SimpleNamespace(node=node, backups=backups) for node, backups in (("n1", new), ("n2", new), ("n3", old))]
    first, second = backups_line(views).replace("1970-01-01 ", "").replace(":00+08:00", "").splitlines()
    assert first == "in the store of n1, n2: newest backup: 08:01; last shipped log entry: 08:02"
    assert second == "in the store of n3: newest backup: none seen yet; last shipped log entry: 08:03"
