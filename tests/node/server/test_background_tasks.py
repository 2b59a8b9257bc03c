"""A failure in a background task is logged, counted and retried, and the node keeps trading."""

from __future__ import annotations

import pytest
import trio

from api.access.identity.mail import Mailer
from api.context import supervisor
from api.context.supervisor import Supervisor
from api.diff.market_data.main_contracts import MainContractTracker
from api.diff.peek_reader import PeekReader
from api.diff.push_scheduler import PushScheduler
from api.server.workers.pool import WorkerPool
from api.services import login_watch
from api.shm.publisher import Publisher
from api.socket_backend.disconnects import SessionRegistry
from api.transport.sockets.fanout import Fanout
from api.transport.sockets.klines import Klines
from consensus.errors import Fatal
from node.backup.log_shipping import LogShipper
from node.backup.scheduler import BackupScheduler
from node.history.archiver import Archiver
from node.history.query_pool import QueryPool
from node.history.repair import HistoryRepairer
from node.history.snapshots.scheduler import SnapshotScheduler
from node.host.native import build
from node.host.runtime import huge_pages
from node.host.runtime.gc import Collector
from node.server.parts.history import _stop_on_storage_error
from node.server.parts.market import MarketPart
from node.server.parts.security import SecurityPart
from node.server.tasks.health.api_handover import ApiHandover
from node.server.tasks.health.disk_space import DiskMonitor
from node.server.tasks.health.history_handover import HistoryHandover
from node.server.tasks.health.log_probe import LogProbe
from node.server.tasks.health.port_probe import PortProbe
from node.server.tasks.health.shared_settings import SettingsCheck
from node.server.tasks.health.warnings import WarningLogger
from node.server.tasks.market.advance_clock import ClockAdvancer
from node.server.tasks.market.config_edits import ConfigEdits
from node.server.tasks.market.daily_settlement import DailySettlement
from node.server.tasks.market.generator import MarketGenerator
from node.server.tasks.market.live_prices import LivePrices
from node.server.tasks.market.long_pauses import LongPauses
from node.server.tasks.market.player import Player
from node.server.tasks.market.quote_probe import QuoteProbe
from node.server.tasks.market.rollover import Rollover
from storage.errors import StorageError
from tests.monitoring import ROOT
from tests.monitoring.nodes import Disks, nodes

TASKS = {
    "api_workers": (WorkerPool, "_share_rates"),
    "archive": (Archiver, "run"),
    "backups": (BackupScheduler, "run"),
    "log_shipping": (LogShipper, "run"),
    "bootstrap": (MarketPart, "_bootstrap"),
    "cancel_on_disconnect": (SessionRegistry, "run"),
    "config_edits": (ConfigEdits, "run"),
    "certificate_reload": (SecurityPart, "_reload_certificate"),
    "clock": (ClockAdvancer, "run"),
    "compilation": (build, "run"),
    "diff_main_contracts": (MainContractTracker, "run"),
    "diff_peeks": (PeekReader, "run"),
    "diff_push": (PushScheduler, "_push"),
    "diff_revaluation": (PushScheduler, "_revalue"),
    "disk_space": (DiskMonitor, "run"),
    "garbage_collection": (Collector, "run"),
    "generator": (MarketGenerator, "run"),
    "history_handover": (HistoryHandover, "run"),
    "api_handover": (ApiHandover, "run"),
    "history_repair": (HistoryRepairer, "run"),
    "huge_pages": (huge_pages, "run"),
    "key_reload": (SecurityPart, "_reload_keys"),
    "klines": (Klines, "run"),
    "live_prices": (LivePrices, "run"),
    "logins": (login_watch, "run"),
    "long_pauses": (LongPauses, "run"),
    "mail": (Mailer, "run"),
    "market_data": (Fanout, "run"),
    "playback": (Player, "run"),
    "log_probe": (LogProbe, "run"),
    "port_probe": (PortProbe, "run"),
    "query_probe": (QueryPool, "retry_starts"),
    "quote_probe": (QuoteProbe, "run"),
    "settings_check": (SettingsCheck, "run"),
    "recordings": (Player, "keep_files"),
    "rollover": (Rollover, "run"),
    "settlement": (DailySettlement, "run"),
    "shared_memory": (Publisher, "_publish"),
    "snapshots": (SnapshotScheduler, "run"),
    "warnings": (WarningLogger, "run"),
}


def test_the_manual_explains_every_task():
    page = (ROOT / "docs" / "alerts.md").read_text("utf-8")
    assert [name for name in TASKS if f"`{name}`" not in page and not name.startswith("diff_")] == []


def failing_twice(name, task, calls):
    async def run(*args):
        calls[name] += 1
        if calls[name] <= 2:
            raise RuntimeError(f"injected into {name}")
        await task(*args)

    return run


@pytest.mark.integration
async def test_every_background_task_is_restarted_and_the_node_keeps_serving(tmp_path, monkeypatch, caplog):
    calls = dict.fromkeys(TASKS, 0)
    for name, (owner, method) in TASKS.items():
        monkeypatch.setattr(owner, method, failing_twice(name, getattr(owner, method), calls))
    monkeypatch.setattr(supervisor, "BACKOFF_MIN_S", 0.01)
    settings = {
        "api": {"workers": 1, "shared_memory": str(tmp_path / "memory")},
        "mail": {"host": "127.0.0.1", "sender": "exchange@example.com"},
    }
    async with nodes(tmp_path, Disks(monkeypatch), lambda _: None, nodes=1, **settings) as cluster:
        node = await cluster.leader()
        with trio.fail_after(60):
            while min(calls.values()) < 3 or not node.context.market.is_bootstrapped():  # noqa: ASYNC110
                await trio.sleep(0.02)
        await cluster.trader(1_000)
        metrics = (await cluster.http.get(f"{cluster.config.nodes[0].api_url}/metrics")).text
    assert node.context.process.supervisor.failures == dict.fromkeys(TASKS, 2)  # so a new task has to be added to TASKS
    for name in TASKS:
        assert f'qaexchange_task_failures_total{{task="{name}"}} 2.0' in metrics
        assert f"background task {name} failed" in caplog.text
        assert f"RuntimeError: injected into {name}" in caplog.text


async def test_the_delay_doubles_up_to_a_minute_and_resets_after_a_healthy_run(autojump_clock):
    delays, failed_at = [], 0.0

    async def task():
        nonlocal failed_at
        delays.append(trio.current_time() - failed_at)
        if len(delays) == 10:
            return
        if len(delays) == 9:
            await trio.sleep(3_600)
        failed_at = trio.current_time()
        raise ExceptionGroup("from a nursery", [KeyError("etag")])

    await Supervisor().run("backups", task)
    assert delays == [0, 1, 2, 4, 8, 16, 32, 60, 60, 1]


@pytest.mark.parametrize("error", [Fatal("the log is damaged"), StorageError("the history cannot be written")])
async def test_a_fatal_error_or_a_failed_history_write_is_not_retried(error):
    async def task():
        raise error

    with pytest.RaisesGroup(pytest.RaisesExc(Fatal, match=str(error)), allow_unwrapped=True, flatten_subgroups=True):
        await Supervisor().run("archive", lambda: _stop_on_storage_error(task))


def test_a_guarded_callback_counts_every_failure_and_logs_the_first(caplog):
    tasks = Supervisor()
    divide = tasks.guard("tracing", lambda by: 6 // by)
    assert [divide(2), divide(0), divide(0), divide(3)] == [3, None, None, 2]
    assert tasks.failures == {"tracing": 2}
    assert caplog.text.count("background task tracing failed") == 1
