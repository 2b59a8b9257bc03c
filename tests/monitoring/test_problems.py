"""Each kind of problem is caused on real nodes. The log, `status`, `doctor` and the metric must all show it, and stop
showing it when its cause ends. The kinds with alerts of their own are caused in `test_alert_faults`.
"""

from __future__ import annotations

import re
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import AsyncMock

import msgspec
import pytest
import trio

from api.access.limits import files
from api.access.limits.connections import Connections
from api.access.limits.defaults import METRICS_S
from api.base import cancellation
from api.base.errors import ApiError
from api.base.ports import Requester
from api.context import supervisor
from api.context.monitoring.health import forwarding_fault
from api.context.monitoring.problems import CRITICAL, KINDS, WARNING
from api.context.monitoring.server_errors import ServerErrors
from api.operations.queries.history_pages import run_series
from node.cli.console.cluster_table import plain_line
from node.exchange.commands import AdvanceClock, PlaceConditional, PlaySnapshot, SetGenerator, SettleDay
from node.exchange.types import Comparison, ConditionType, Offset, PriceType
from node.history import archiver, query_pool
from node.host.status.cluster_status import StatusPoller
from node.ops.doctor.cluster import examine
from node.ops.local.cluster import loopback_nodes
from node.server.tasks.health import api_handover, log_probe, port_probe, shared_settings, warnings
from node.server.tasks.market import long_pauses, quote_probe
from qaexchange import TrioClient
from tests.api.client.real import until
from tests.fork_server import start_worker
from tests.monitoring import ROOT
from tests.monitoring.nodes import Disks, nodes
from tests.monitoring.scenarios import alerts
from tests.monitoring.test_alert_faults import PATIENT, SHARE
from tests.node.exchange.driver import BUY

QUERY = {"query_type": {"Sql": {"query": "SELECT count(*) FROM trades"}}}


def kinds(node):
    return {problem.kind for problem in node.problems()}


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(warnings, "POLL_S", 0.05)

    @asynccontextmanager
    async def started(**settings):
        settings = {"nodes": 1} | settings
        async with nodes(tmp_path, Disks(monkeypatch), lambda _: None, **settings) as cluster:
            leader = await cluster.leader()
            await until(lambda: leader.context.market.is_bootstrapped() and leader.machine.trading_day)
            yield cluster, leader

    return started


@pytest.fixture
def shown(caplog):
    async def check(cluster, node, kind, words):
        await until(lambda: kind in kinds(node))
        await until(lambda: re.search(f"problem {kind}.*{re.escape(words)}", caplog.text))
        async with StatusPoller(cluster.config, timeout_s=30) as poller:
            overview = await poller.look()
        assert words in plain_line(overview, "now", [])
        assert any(finding.wrong and words in finding.text for finding in examine(cluster.config, overview))
        await trio.sleep(METRICS_S)  # a node caches its metrics for this long
        metrics = await get(cluster, node, "/metrics")
        assert re.search(rf'qaexchange_problem\{{alert="Exchange\w+",kind="{kind}".*\}} 1.0', metrics.text)

    return check


async def get(cluster, node, path):
    return await cluster.http.get(cluster.config.node(node.context.node).api_url + path)


def test_every_kind_has_an_alert_of_its_severity_and_is_explained():
    page = (ROOT / "docs" / "alerts.md").read_text("utf-8")
    for name, kind in KINDS.items():
        if kind.severity != "notice" and name != "thin_margins":
            assert alerts()[kind.alert]["labels"]["severity"] == kind.severity, name
        if kind in (CRITICAL, WARNING):
            assert f"| `{name}` |" in page


@pytest.mark.parametrize(
    ("error_minutes", "minute", "is_lasting"),
    [
        ([0, 1, 2, 3, 4], 4, True),
        ([0, 2, 4, 6, 8], 9, True),
        ([0, 2, 4, 6, 8], 10, False),
        ([0] * 1_000 + [3] * 1_000 + [6] * 1_000, 6, False),  # three failovers
        (range(0, 100, 3), 99, False),
        (range(100), 104, True),
        (range(100), 105, False),
    ],
)
def test_errors_are_lasting_in_five_of_ten_minutes(error_minutes, minute, is_lasting):
    times = iter([*error_minutes, minute])
    errors = ServerErrors(lambda: next(times) * 60.0)
    for _ in error_minutes:
        errors.count("an error")
    assert bool(errors.warning()) == is_lasting


@pytest.mark.integration
async def test_server_errors_count_but_health_checks_and_bad_requests_do_not(start, shown, monkeypatch):
    async with start() as (cluster, node):
        minutes = [0]
        node.context.monitoring.server_errors._now_s = lambda: minutes[0] * 60
        user, _ = await cluster.trader(1)

        async def for_five_minutes(request, status):
            for _ in range(5):
                assert "server_errors" not in kinds(node)
                minutes[0] += 1
                assert (await request()).status_code == status

        def failing(error):
            async def answer(*_):
                raise error

            monkeypatch.setattr(node.queries, "_retrying", answer)
            return lambda: cluster.ask(user, "/api/data/query", QUERY)

        status = replace(node.replica.status(), can_commit=False)
        with monkeypatch.context() as patch:
            patch.setattr(node.replica, "status", lambda: status)
            for path in ("/readyz", "/health", "/health/caught-up"):
                await for_five_minutes(lambda path=path: get(cluster, node, path), 503)
        await for_five_minutes(lambda: cluster.ask(user, "/api/data/query", {}), 400)

        await for_five_minutes(failing(query_pool.QueryRefused("failed", "private")), 503)
        await shown(cluster, node, "server_errors", "SERVICE_UNAVAILABLE from POST /api/data/query")
        minutes[0] += 10
        await for_five_minutes(failing(RuntimeError("private")), 500)
        async with TrioClient([cluster.config.nodes[0].api_url]) as client:
            texts = {problem["kind"]: problem["text"] for problem in (await client.cluster())["problems"]}
        assert "an exception in api.server.http_servers" in texts["server_errors"]
        assert "private" not in texts["server_errors"]


@pytest.mark.integration
async def test_a_users_own_limits_and_disconnects_are_no_server_errors(start, monkeypatch):
    async with start() as (cluster, node):
        counted = []
        monkeypatch.setattr(node.context.monitoring.server_errors, "count", counted.append)
        user, _ = await cluster.trader(1)
        slots = node.queries._slots
        with slots.take(Requester(user)):
            assert (await cluster.ask(user, "/api/data/query", QUERY)).status_code == 503
        assert not counted

        async def never_answers(*_):
            await trio.sleep_forever()

        async def client_leaves(_descriptor, scope):
            scope.cancel()

        with monkeypatch.context() as patch:
            patch.setattr(cancellation, "_cancel_when_left", client_leaves)
            patch.setattr(node.queries, "ask", never_answers)
            assert "closed the connection" in (await cluster.ask(user, "/api/data/query", QUERY)).text
        assert not counted

        with slots.take(Requester("first")), slots.take(Requester("second")):
            assert (await cluster.ask(user, "/api/data/query", QUERY)).status_code == 503
        assert len(counted) == 1, "a full node is not this user's doing"
        slots.pause(Requester(user))
        assert (await cluster.ask(user, "/api/data/query", QUERY)).status_code == 503
        assert len(counted) == 1


@pytest.mark.integration
async def test_the_charts_of_sockets_fail(start, shown, monkeypatch):
    async with start() as (cluster, node):
        minutes = [0]
        node.context.monitoring.server_errors._now_s = lambda: minutes[0] * 60
        for kind in ("busy", "too_long", "too_much", "failed", "bad", "too_long"):
            assert "server_errors" not in kinds(node)
            minutes[0] += 1
            monkeypatch.setattr(node.queries, "ask", AsyncMock(side_effect=query_pool.QueryRefused(kind, "private")))
            with pytest.raises(ApiError):
                await run_series(node.context, {}, {}, "")
        assert "server_errors" in kinds(node)
        await shown(cluster, node, "server_errors", "a chart that exceeded [history] query_seconds")


@pytest.mark.integration
async def test_query_processes_cannot_load_a_library(start, shown, tmp_path, monkeypatch):
    monkeypatch.setattr(query_pool, "START_RETRY_S", 1.0)
    monkeypatch.setattr(archiver, "POLL_INTERVAL_S", 0.1)
    site = tmp_path / "site"
    site.mkdir()
    libraries = [site / "polars.py", site / "pyarrow.py"]
    for library in libraries:
        library.write_text("raise ImportError('a bad update')")
    monkeypatch.setenv("PYTHONPATH", str(site))
    monkeypatch.setattr(query_pool.QueryProcess, "start", start_worker)  # a forked one has loaded its libraries
    async with start(history={"keep_days": 1}) as (cluster, node):
        for _ in range(2):
            await cluster.trader(1)
            await cluster.apply(SettleDay(node.machine.trading_day))
        await shown(cluster, node, "task_failing", "`archive`")
        assert (await cluster.ask("", "/api/data/query", QUERY)).status_code == 503
        await shown(cluster, node, "queries_failing", "cannot start a query process")

        for library in libraries:
            library.unlink()
        await until(lambda: "queries_failing" not in kinds(node))  # without another query
        monkeypatch.setattr(supervisor, "TASK_FAILING_S", 0)
        assert kinds(node) & {"task_failing", "task_failed"} == {"task_failed"}
        monkeypatch.setattr(supervisor, "TASK_FAILED_S", 0)
        assert "task_failed" not in kinds(node)


@pytest.mark.integration
async def test_the_generator_hangs(start, shown):
    async with start() as (cluster, node):

        def pass_three_minutes():
            for _ in range(quote_probe.SILENT_CHECKS + 1):
                node.parts.market.quote_probe.check()

        def has_recovered():
            node.parts.market.quote_probe.check()
            return "generator_silent" not in kinds(node)

        pass_three_minutes()
        assert "generator_silent" not in kinds(node), "it has not been started"
        released = trio.Event()
        node.parts.market.generator.step = released.wait
        await cluster.apply(SetGenerator(True, 7, 0))
        pass_three_minutes()
        await shown(cluster, node, "generator_silent", "has not quoted")
        del node.parts.market.generator.step
        released.set()
        await until(has_recovered)


@pytest.mark.integration
async def test_a_stop_waits_for_quotes(start, shown, monkeypatch):
    monkeypatch.setattr(long_pauses, "LONG_MINUTES", 0)
    name = SHARE["instrument_id"]
    async with start(instruments=[SHARE]) as (cluster, node):
        node.parts.market.generator.step = trio.sleep_forever
        node.replica.before_proposal = lambda _commands: None
        _, account = await cluster.trader(1_000_000)
        ticks = node.machine.instruments[name].pre_settlement_ticks
        book = [(ticks, 5)], [(ticks + 1, 5)]
        terms = PriceType.MARKET, 0, ConditionType.STOP_LOSS, Comparison.AT_OR_ABOVE, ticks + 5
        await cluster.apply(
            SetGenerator(True, 7, 0),
            PlaySnapshot(name, 1, *book, []),
            PlaceConditional(account, name, BUY, Offset.OPEN, 1, *terms),
            PlaySnapshot(name, 2, [], [], []),
        )
        node.parts.market.long_pauses.check()
        assert "stops_waiting" in kinds(node)
        await shown(cluster, node, "stops_waiting", "stops or liquidations have waited")
        await cluster.apply(PlaySnapshot(name, 3, *book, []))
        node.parts.market.long_pauses.check()
        assert "stops_waiting" not in kinds(node)


@pytest.mark.integration
async def test_the_log_files_are_deleted(start, shown, monkeypatch):
    monkeypatch.setattr(log_probe, "POLL_S", 0.05)
    async with start() as (cluster, node):
        assert not node.parts.cluster.log_probe._is_empty()
        for path in cluster.config.node_dir("n1").glob("raft/*.wal"):
            path.unlink()
        await shown(cluster, node, "log_deleted", "log files were deleted")
        async with node.context.backups.streams.open() as chunks:  # the advised remedy still works
            assert [chunk async for chunk in chunks]


@pytest.mark.integration
async def test_the_clock_is_set_back(start, shown):
    async with start() as (cluster, node):
        await cluster.apply(AdvanceClock())
        cluster.clocks["n1"].ahead_s -= 600
        await shown(cluster, node, "log_ahead", "ahead of the clocks")
        cluster.clocks["n1"].ahead_s += 600
        await until(lambda: "log_ahead" not in kinds(node))


@pytest.mark.integration
async def test_a_firewall_closes_ports(start, shown, monkeypatch):
    monkeypatch.setattr(port_probe, "POLL_S", 0.1)
    monkeypatch.setattr(api_handover, "POLL_S", 0.5)
    monkeypatch.setattr(api_handover, "CLOSED_S", 3_600)
    (front,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    address = f"tcp://127.0.0.1:{front.socket.getsockname()[1]}"
    api = {"forward_to_leader": True, "ctp_fronts": [address]}
    async with front, start(nodes=loopback_nodes(3, fix=True), api=api, raft=PATIENT) as (cluster, leader):
        follower = next(node for node in cluster.alive.values() if node is not leader)
        for node in cluster.alive.values():
            for _ in range(port_probe.CLOSED_CHECKS):
                await node.parts.cluster.port_probe.check()
        await until(lambda: not (kinds(leader) | kinds(follower)) & {"fix_closed", "ctp_closed"})
        fix = cluster.config.node(leader.context.node).fix
        connect = trio.open_tcp_stream

        async def firewall(host, port, **options):
            if port == fix.port:
                raise OSError("no route to host")
            return await connect(host, port, **options)

        async def never_responds(url):
            return False

        with monkeypatch.context() as patch:
            patch.setattr(trio, "open_tcp_stream", firewall)
            patch.setattr(follower.parts.cluster.api_handover, "_responds", never_responds)
            await front.aclose()
            await shown(cluster, follower, "fix_closed", f"FIX port {fix} is closed")
            await shown(cluster, leader, "ctp_closed", f"{address} is closed")
            await shown(cluster, follower, "leader_api_closed", "the requests that it forwards fail")
            assert (await get(cluster, follower, "/health/caught-up")).status_code == 503
            redirecting = msgspec.structs.replace(follower.context.settings, forward_to_leader=False)
            assert forwarding_fault(redirecting, follower.replica.status()) == ""
        await until(lambda: not kinds(follower) & {"fix_closed", "leader_api_closed"})


@pytest.mark.integration
async def test_a_follower_has_other_settings_and_refuses_sockets(start, shown, monkeypatch):
    monkeypatch.setattr(shared_settings, "POLL_S", 0.2)
    monkeypatch.setattr(shared_settings, "WARN_AFTER_S", 0.0)
    async with start(nodes=3, raft=PATIENT) as (cluster, leader):
        follower = next(node for node in cluster.alive.values() if node is not leader)
        closed = msgspec.structs.replace(cluster.config.api, open_registration=False)
        follower.parts.settings._config = replace(cluster.config, api=closed)
        await shown(cluster, leader, "settings_differ", "`[api] open_registration`")
        follower.parts.settings._config = cluster.config
        await until(lambda: "settings_differ" not in kinds(leader))

        monkeypatch.setattr(files, "has_room", lambda: False)
        minute = 0
        follower.context.monitoring.server_errors._now_s = lambda: minute * 60
        url = cluster.config.node(follower.context.node).api_url + "/ws/diff"
        for _ in range(5):
            minute += 1
            response = await cluster.http.get(url, headers={"Connection": "Upgrade", "Upgrade": "websocket"})
            assert response.status_code == 503
        await shown(cluster, follower, "server_errors", "open-file limit")
        minute += 10
        assert "server_errors" not in kinds(follower)


async def test_only_refused_connections_count_and_their_address_stays_private():
    counted = []
    connections = Connections(10, 1, counted.append)
    with connections.enter("192.0.2.1"), connections.enter("192.0.2.2"), connections.enter("192.0.2.1"):
        assert counted == ["a connection that was refused at `[api] address_connections_max`"]
