"""A healthy cluster reports nothing through a week of clock jumps, with backups and a rolling restart."""

from __future__ import annotations

from contextlib import suppress
from datetime import date, timedelta
from functools import partial

import pytest
import trio

from consensus.errors import ConsensusError
from node.backup import scheduler
from node.exchange.commands import AdvanceClock, SetGenerator
from node.host.status.cluster_status import StatusPoller
from node.ops.doctor.cluster import examine
from node.ops.local.cluster import loopback_nodes
from node.server.tasks.health import port_probe
from node.server.tasks.market import daily_settlement, quote_probe, rollover
from node.terms.listings import state_day
from tests.api.client.real import until
from tests.monitoring import nodes as harness
from tests.monitoring.test_alert_faults import PATIENT
from tests.node.server.test_unattended import COPPER, offset_s, reach

DAYS = [date(2027, 1, 5) + timedelta(days) for days in range(7)]
RESTART_DAY = DAYS[2]
PROBE_S = 0.4
# These are true for a moment while a node is down or the clocks jump. Each must be gone by the end of its step.
PASSING = {"member_unheard", "member_unsynced", "clock_off", "log_ahead", "settlement_overdue", "leader_api_closed"}


async def restart_each_node(cluster):
    for name in list(cluster.alive):
        while (leader := await cluster.settled()) is cluster.alive[name]:
            with suppress(ConsensusError):
                await leader.replica.transfer()
        await cluster.restart(name)


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_a_week_raises_no_problem(tmp_path, monkeypatch):
    monkeypatch.setattr(harness, "OffsetClock", partial(harness.OffsetClock, offset_s(DAYS[0], "08:00")))
    for task in (daily_settlement, rollover, quote_probe, port_probe):
        monkeypatch.setattr(task, "POLL_S", PROBE_S)
    monkeypatch.setattr(scheduler, "POLL_INTERVAL_S", 1.0)
    store = tmp_path / "store"
    store.mkdir()
    settings = {
        "nodes": loopback_nodes(3, fix=True),
        "market": {"settle_at": "15:30", "holidays": [date(2027, 10, 1)]},
        "contracts": [COPPER | {"limit_rate": 0.03}],
        "instruments": [],
        "backup": {"to": str(store), "every_minutes": 720},
        "history": {"keep_days": 1},
        "api": {"forward_to_leader": True},
        "tls": {"links": "plain"},  # certificates would be dated by the real clock
        "raft": PATIENT,
    }
    async with harness.nodes(tmp_path, harness.Disks(monkeypatch), lambda _: None, **settings) as cluster:

        def problems():
            return [problem for node in cluster.alive.values() for problem in node.problems()]

        async def watch():
            while True:
                assert [problem for problem in problems() if problem.kind not in PASSING] == []
                await trio.sleep(0.1)

        await until(lambda: all(node.machine.trading_day for node in cluster.alive.values()))
        await cluster.apply(SetGenerator(True, 7, 0))
        backup_times = set()
        async with StatusPoller(cluster.config, timeout_s=30) as poller, trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            for day in DAYS:
                for clock_time in ("10:00", "15:31", "21:30"):
                    reach(cluster, day, clock_time)
                    await cluster.apply(AdvanceClock())
                    if (day, clock_time) == (RESTART_DAY, "10:00"):
                        await restart_each_node(cluster)
                    await trio.sleep(PROBE_S * (quote_probe.SILENT_CHECKS + 2))  # long enough for a false report
                    await until(lambda: not problems())
                    overview = await poller.look()
                    assert [finding for finding in examine(cluster.config, overview) if finding.wrong] == []
                    backup_times.add(overview.leader.backups.newest_ns)
            nursery.cancel_scope.cancel()

        leader = await cluster.settled()
        assert list(leader.machine.settlements.results) == [state_day(day) for day in DAYS if day.weekday() < 5]
        assert leader.context.tape.count > 0
        assert len(backup_times - {None}) >= 5
