"""Each alert fires for its real cause: a fault is injected into real nodes, and the rules evaluate their metrics.

For a new alert, add a function here that injects the fault and removes it after `yield`.
"""

from __future__ import annotations

import errno
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trio

from api.access.limits.defaults import METRICS_S
from api.base.schemas.live import PlayLive
from api.context.monitoring.problems import KINDS
from consensus.errors import ConsensusError
from node.cli import main
from node.exchange.codec import encode_command
from node.exchange.commands import AdvanceClock, Deposit, PlaceOrder, SetCalendar, SetFund, SettleDay
from node.exchange.types import Direction, Offset, Phase
from node.host.config.writer import with_table
from node.host.native import fallback
from node.host.security import certificates
from node.host.status.cluster_status import StatusPoller
from node.ops.doctor.cluster import examine
from node.ops.local.cluster import LocalCluster
from node.server.app import Node
from tests.api.client.real import until
from tests.monitoring import promtool
from tests.monitoring.nodes import Disks, Nodes, OffsetClock, nodes
from tests.monitoring.scenarios import Scenario, Scrape, alerts, run_promtool, scrape
from tests.node.exchange.driver import YUAN

Cause = Callable[[Nodes], AbstractAsyncContextManager[None]]
CAUSES: list[tuple[frozenset[str], Cause]] = []

# The alerts that the nodes' lists must explain. A lagging member that is down is listed as unheard instead.
LISTED = {kind.alert for kind in KINDS.values()} - {"ExchangeFollowerLags"}

SNAPSHOT_ENTRIES = 1_000
CONNECTIONS = 50
# All nodes share this process. Despite the long timeouts, a killed node is detected because its connections close.
PATIENT = {"heartbeat_ms": 100, "election_min_ms": 2_000, "election_max_ms": 4_000, "submit_timeout_ms": 60_000}
SHARE = {
    "instrument_id": "SIM.SHARE", "name": "a share", "product": "SHARE", "volume_multiple": 1, "price_tick": 1,
    "pre_settlement": 500, "limit_rate": 0.9, "volume_min": 1, "volume_max": 2_000, "margin_long_rate": 0.1,
    "margin_short_rate": 0.1, "open_rate": 0, "close_rate": 0, "close_today_rate": 0,
}  # fmt: skip


def cause(*fires: str) -> Callable[[Callable[[Nodes], AsyncIterator[None]]], None]:
    """Register a fault with exactly the alerts that it must trigger."""

    def keep(function: Callable[[Nodes], AsyncIterator[None]]) -> None:
        CAUSES.append((frozenset(fires), asynccontextmanager(function)))

    return keep


def test_every_alert_has_a_cause() -> None:
    assert set().union(*(fires for fires, _ in CAUSES)) == set(alerts())


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_each_fault_triggers_exactly_its_alerts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    promtool()  # skip early if it is missing
    stories = []
    settings = {
        "raft": {"entry_commands_max": 1, "entries_in_flight_max": 64, "snapshot_entries": SNAPSHOT_ENTRIES} | PATIENT,
        "api": {"connections_max": CONNECTIONS},
        "instruments": [SHARE],
    }
    async with nodes(tmp_path, Disks(monkeypatch), certify_two_years_ago, **settings) as cluster:
        for fires, begin in CAUSES:
            print(f"{trio.current_time():.1f}:", *sorted(fires))  # shown if the test fails
            calm = await scrape_cluster(cluster)
            async with begin(cluster):
                trouble = await scrape_cluster(cluster, leads="ExchangeNoLeader" not in fires)
                stories.append(Scenario(", ".join(sorted(fires)), fires, calm, trouble))
                await check_that_doctor_agrees(cluster, fires & LISTED)
    assert run_promtool(stories, tmp_path) == ""


async def check_that_doctor_agrees(cluster: Nodes, fires: frozenset[str]) -> None:
    if not fires:
        return
    async with StatusPoller(cluster.config, timeout_s=30) as poller:
        with trio.fail_after(60):
            while True:
                overview = await poller.look()
                errors = [finding for finding in examine(cluster.config, overview) if finding.wrong]
                texts = {finding.text for finding in errors}
                down = {finding.nodes[0] for finding in errors if "not running" in finding.text}
                listed = [problem for view in overview.views for problem in view.problems]
                said = [problem for problem in listed if problem.text in texts or problem.node in down]
                if fires <= {KINDS[problem.kind].alert for problem in said}:
                    return
                await trio.sleep(0.1)


async def scrape_cluster(cluster: Nodes, *, leads: bool = True) -> Scrape:
    """Scrape the cluster, retrying because a leader on a busy machine may briefly lack a confirmed quorum."""
    if leads:
        await cluster.settled()
    await trio.sleep(METRICS_S)  # a node caches its metrics for this long
    return await scrape(cluster.config, cluster.http)


# --- the causes, in the order in which they happen -------------------------------------------------------------------


def certify_two_years_ago(cluster: LocalCluster) -> None:
    """Backdate the CA, so that it can sign certificates that expire soon. All nodes get new certificates."""
    tls = cluster.config.tls_dir
    for file in tls.iterdir():
        file.unlink()
    tls.rmdir()
    certificates.initialise(cluster.config, _long_ago())
    for node in cluster.config.nodes:
        certificates.issue(cluster.config, node.name)


def _long_ago() -> OffsetClock:
    return OffsetClock(-(certificates.NODE_LIFE - timedelta(days=20)).total_seconds())


@cause("ExchangeAllClocksOff")
async def all_clocks_are_ten_minutes_ahead(cluster: Nodes) -> AsyncIterator[None]:
    machine = (await cluster.leader()).machine
    await until(lambda: machine.trading_day > 0)
    for clock in cluster.clocks.values():
        clock.ahead_s += 600
    await until(lambda: all(abs(node.replica.status().clock_off_ms) < 1_000 for node in cluster.alive.values()))
    yield


@cause("ExchangeSettlementOverdue", "ExchangeBackupTooOld")
async def nobody_settles_for_five_days(cluster: Nodes) -> AsyncIterator[None]:
    machine = (await cluster.leader()).machine
    await until(lambda: machine.trading_day > 0)
    for clock in cluster.clocks.values():
        clock.ahead_s += 5 * 86_400
    await until(lambda: all(node.context.schedule.settlement_overdue_s() for node in cluster.alive.values()))
    yield
    await cluster.apply(SettleDay(machine.trading_day))


@cause("ExchangeBackupTooOld")
async def no_backup_is_taken(cluster: Nodes) -> AsyncIterator[None]:
    yield
    # Later causes restart n3, which would forget the time of its backup.
    while (leader := await cluster.settled()) is cluster.alive["n3"]:
        with suppress(ConsensusError):
            await leader.replica.transfer()
    await cluster.administer("/admin/cluster/backup")


@cause("ExchangeBackupFailed")
async def the_backup_directory_is_not_mounted(cluster: Nodes) -> AsyncIterator[None]:
    file = cluster.config.path
    text = file.read_text()
    file.write_text(with_table(text, "backup", {"to": "not-mounted"}))
    for _ in range(2):  # the first check only announces that the node takes part
        await cluster.alive["n3"].parts.backups.scheduler.look()
    yield
    file.write_text(text)
    for node in cluster.alive.values():
        await node.parts.backups.scheduler.look()


@cause("ExchangeLeaderUnsteady")
async def leaders_change(cluster: Nodes) -> AsyncIterator[None]:
    before = (await cluster.settled()).replica.status().term
    while (leader := await cluster.settled()).replica.status().term < before + 3:
        with suppress(ConsensusError):
            await leader.replica.transfer()
    yield


@cause("ExchangeClockOff")
async def a_clock_is_wrong(cluster: Nodes) -> AsyncIterator[None]:
    cluster.clocks["n3"].ahead_s -= 3.0
    yield
    cluster.clocks["n3"].ahead_s += 3.0


@cause("ExchangeCertificateEnds")
async def a_certificate_is_not_renewed(cluster: Nodes) -> AsyncIterator[None]:
    certificates.issue(cluster.config, "n3", _long_ago())
    await cluster.restart("n3")
    yield
    certificates.issue(cluster.config, "n3")
    await cluster.restart("n3")


@cause("ExchangeReleasesDiffer")
async def an_upgrade_is_not_finished(cluster: Nodes) -> AsyncIterator[None]:
    def is_older(node: Node) -> None:
        node.context = replace(node.context, release="0.5.0")

    await cluster.restart("n3", is_older)
    yield
    await cluster.restart("n3")


@cause("ExchangeTaskFailing")
async def a_background_task_raises(cluster: Nodes) -> AsyncIterator[None]:
    async def broken() -> None:
        raise RuntimeError("injected")

    await cluster.restart("n3", lambda node: setattr(node.parts.market.rollover, "run", broken))
    yield
    await cluster.restart("n3")


@cause("ExchangeCompiledCodeFailed")
async def a_node_has_restarted_interpreted(cluster: Nodes) -> AsyncIterator[None]:
    """The restart itself needs a process of its own: see tests/e2e/test_failing_command.py."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(fallback.REASON, "TypeError at node/exchange/execution/book.py:1")
        yield


@cause("ExchangeInvariantBroken")
async def money_is_not_conserved(cluster: Nodes) -> AsyncIterator[None]:
    """The node also restarts from that snapshot, and `doctor` reports it."""

    async def change_the_deposits(units: int) -> None:
        cluster.alive[name].machine.external_units += units
        await cluster.apply(AdvanceClock())
        await cluster.settled()
        await cluster.alive[name].replica.take_snapshot()

    name = "n3"
    await change_the_deposits(1)
    await cluster.restart(name)
    await cluster.settled()
    async with StatusPoller(cluster.config, timeout_s=10) as poller:
        findings = list(examine(cluster.config, await poller.look()))
    assert [one.nodes for one in findings if "breaks an invariant" in one.text] == [(name,)]
    yield
    await change_the_deposits(-1)


@cause("ExchangeLivePricesSilent")
async def a_live_feed_sends_nothing(cluster: Nodes) -> AsyncIterator[None]:
    request = PlayLive(instruments=[SHARE["instrument_id"]], silence_s=1, any_time=True)
    while not all(node.context.market.live.is_silent() for node in cluster.alive.values()):
        await (await cluster.settled()).context.market.live.play(request, "")
        await trio.sleep(0.1)
    yield
    await (await cluster.settled()).context.market.live.stop(request.instruments)


@cause("ExchangeCalendarEnds")
async def holidays_of_the_year_are_unknown(cluster: Nodes) -> AsyncIterator[None]:
    day, year = [(32_400, 54_000, int(Phase.CONTINUOUS))], datetime.now(UTC).year
    await cluster.apply(SetCalendar("SHFE.day", "SHFE", day, holidays=[(year - 1) * 10_000 + 101]))
    yield
    await cluster.apply(SetCalendar("SHFE.day", "SHFE", day, holidays=[(year + 1) * 10_000 + 101]))


@cause("ExchangeDiskNearlyFull")
async def a_disk_fills(cluster: Nodes) -> AsyncIterator[None]:
    cluster.disks.full = cluster.config.node_dir("n3")
    yield
    cluster.disks.full = None


@cause("ExchangeProblem", "ExchangeCriticalProblem")
async def disks_pass_the_configured_limits(cluster: Nodes) -> AsyncIterator[None]:
    leader = await cluster.settled()
    low, full = (node.parts.cluster.disk for node in cluster.alive.values() if node is not leader)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(low, "_free", lambda _: (low._limits.low_megabytes - 1) * 2**20)
        patch.setattr(full, "_free", lambda _: 0)
        await low.check()
        await full.check()
        yield
    await low.check()
    await full.check()


@cause("ExchangeQueueNearlyFull")
async def a_client_holds_connections(cluster: Nodes) -> AsyncIterator[None]:
    server = cluster.config.node("n2").api
    async with AsyncExitStack() as held:
        for _ in range(CONNECTIONS * 9 // 10):
            await held.enter_async_context(await trio.open_tcp_stream(server.host, server.port))
        yield


@cause("ExchangeDebtsBeyondFund")
async def an_account_defaults(cluster: Nodes) -> AsyncIterator[None]:
    """The user is liquidated into the original seller's bid."""
    winner, loser, third = [(await cluster.trader(cash))[1] for cash in (120_000, 120_000, 6_000)]
    for account, side, lots, price, offset in (
        (winner, Direction.SELL, 1_000, 900, Offset.OPEN),
        (loser, Direction.BUY, 1_000, 900, Offset.OPEN),
        (winner, Direction.BUY, 1_001, 60, Offset.OPEN),
        (third, Direction.SELL, 1, 60, Offset.OPEN),
    ):
        await cluster.apply(PlaceOrder(account, "SIM.SHARE", side, offset, lots, 0, price))
    machine = (await cluster.leader()).machine
    await until(lambda: machine.fund.debts > 0)
    yield
    await cluster.apply(SetFund(machine.fund.debts))


@cause("ExchangeSyncsSlow", "ExchangeCommitsSlow", "ExchangeOverloaded")
async def disks_are_slow(cluster: Nodes) -> AsyncIterator[None]:
    """Orders queue behind the slow syncs, and the leader sheds some of them."""
    leader = await cluster.settled()
    cluster.disks.sync_s = 0.3
    user, account = await cluster.trader(cash=100_000)
    order = {"instrument_id": "SIM.SHARE", "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 500}
    orders = {"account_id": account, "orders": 100 * [order]}
    async with trio.open_nursery() as nursery:
        while not leader.replica.status().crowded_out:
            nursery.start_soon(cluster.ask, user, "/api/order/batch", orders)
            await trio.sleep(0.1)
    cluster.disks.sync_s = 0.0
    await cluster.settled()
    yield


@cause("ExchangeMemberUnsynced")
async def the_leaders_disk_hangs(cluster: Nodes) -> AsyncIterator[None]:
    """Another node takes over."""
    sick = await cluster.settled()
    cluster.disks.hung = [cluster.config.node_dir(sick.context.node) / "raft"]
    sick.replica.propose([encode_command(AdvanceClock())], lambda outcome: None)
    await until(lambda: not sick.replica.leads())
    await cluster.leader()
    yield
    cluster.disks.hung = []


@cause("ExchangeNoLeader", "ExchangeMemberUnsynced")
async def all_disks_hang(cluster: Nodes) -> AsyncIterator[None]:
    leader = await cluster.settled()
    cluster.disks.hung = [cluster.config.node_dir(name) / "raft" for name in cluster.alive]
    leader.replica.propose([encode_command(AdvanceClock())], lambda outcome: None)
    await until(lambda: not leader.replica.status().can_commit)
    yield
    cluster.disks.hung = []


@cause("ExchangeHistoryStalled")
async def the_leaders_history_stalls(cluster: Nodes) -> AsyncIterator[None]:
    """Another node takes over."""
    sick = await cluster.settled()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sick.history.lsm, "backlog", lambda: True)
        await until(lambda: not sick.replica.leads())
        await cluster.apply(AdvanceClock())
        yield


@cause("ExchangeNodeDown", "ExchangeMemberUnheard")
async def a_follower_is_killed(cluster: Nodes) -> AsyncIterator[None]:
    name = await cluster.kill_a_follower()
    await cluster.misses(name)
    yield
    await cluster.start(name)


@cause("ExchangeNodeDown", "ExchangeNoLeader")
async def most_nodes_are_killed(cluster: Nodes) -> AsyncIterator[None]:
    names = [await cluster.kill_a_follower()]
    names.append(await cluster.kill_a_follower())
    (alone,) = cluster.alive.values()
    await until(lambda: not alone.replica.status().can_commit)
    yield
    for name in names:
        await cluster.start(name)


@cause("ExchangeNodeDown", "ExchangeNoLeader", "ExchangeHistoryIncomplete")
async def history_cannot_be_repaired(cluster: Nodes) -> AsyncIterator[None]:
    """A node loses its history while the nodes that have the rows before its snapshot are down."""
    leader = await cluster.settled()
    await cluster.administer("/admin/cluster/snapshot")
    names = list(cluster.alive)
    await cluster.kill(*names)
    name = leader.context.node
    assert await trio.to_thread.run_sync(main, ["history", "rebuild", str(cluster.config.node_dir(name))]) == 0
    await cluster.start(name)
    yield
    for other in names:
        if other != name:
            await cluster.start(other)
    await cluster.restart(name)  # makes it ask the others immediately
    await until(lambda: not cluster.alive[name].history.missing())


@cause("ExchangeStatesDiffer")
async def memory_is_corrupted(cluster: Nodes) -> AsyncIterator[None]:
    _, account = await cluster.trader(cash=1)
    cluster.alive["n3"].machine.accounts[account].deposit += 1
    await cluster.apply(Deposit(account, YUAN))
    for clock in cluster.clocks.values():
        clock.ahead_s += 61  # state hashes are compared once a minute
    await cluster.apply(Deposit(account, YUAN))
    await cluster.settled()
    yield
    await cluster.restart("n3")  # its data on disk is intact
    await cluster.apply(Deposit(account, YUAN))


@cause("ExchangeNodeDown", "ExchangeMemberUnheard", "ExchangeFollowerLags", "ExchangeNoSnapshots")
async def a_follower_falls_behind(cluster: Nodes) -> AsyncIterator[None]:
    """Forking also fails, so no node can write a snapshot."""

    def refuse() -> int:
        raise OSError(errno.ENOMEM, os.strerror(errno.ENOMEM))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fork", refuse)
        _, account = await cluster.trader(cash=1)
        name = await cluster.kill_a_follower()
        for _ in range(11):
            await cluster.apply(*(SNAPSHOT_ENTRIES // 2) * [Deposit(account, YUAN)])
        await cluster.misses(name)
        yield
