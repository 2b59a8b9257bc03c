"""The composition root: builds a node from its configuration, runs it and shuts it down.

    state machine ← replica (commits, applies) → market data, client updates, metrics → API server

One root nursery holds all tasks. A failure of the replica, the history writer or the API listener stops the node. Every
other task runs under `api.supervisor`, which logs a failure, counts it and restarts the task.

Startup order: state machine, replica (listens and replays its log), API server. On shutdown, a leader first transfers
leadership while its API server still redirects clients. Then the API server closes and notifies its sockets. Last, the
replica responds to pending requests, syncs its log and closes it.

A follower that receives a snapshot from its leader (`consensus.snapshotting.snapshot_receiver`) restarts from disk. It
stays in the same process but gets a new state machine, new derived data and a new API server, so no old state survives.
A node whose history worker has died (`node.history.pipeline`) restarts the same way.
"""

from __future__ import annotations

import logging
import os
import random
import signal
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from types import UnionType
from typing import Final

import trio

from api.backend.publishing.hub import Hub
from api.backend.publishing.private import EVENTS_KEPT_MAX
from api.context import ApiContext
from api.http.tls import Handshakes
from api.http.unavailable import serve_unavailable
from api.identity import node_tokens
from api.identity.node_keys import NodeKeys
from api.identity.seals import Seals
from api.identity.tokens import KeysError, TokenKeys
from api.monitoring import problems
from api.monitoring.problem_list import current_problems
from api.ports import QueryLimits
from api.queries.risk_warnings import RiskWarnings
from api.server import serve_api
from api.sockets.cork import CORK
from api.supervisor import Supervisor
from consensus.errors import ConsensusError, Fatal
from consensus.ports import Member, Role
from consensus.replica import ReplicaConfig
from node import api_worker, cores, mail
from node.backup import log_shipping
from node.backup.divergence import DivergenceCheck
from node.backup.identity import exchange_of
from node.backup.scheduler import BackupScheduler
from node.backup.stream import Backups, Identity, Part
from node.backup.tables import ARCHIVE, ArchivePart, HistoryPart
from node.config.loader import CERTIFICATE_WARN_DAYS, ClusterConfig
from node.errors import IdentityError, SecretsError
from node.exchange import invariants
from node.exchange.codec import CodecError
from node.exchange.events import Event
from node.exchange.levels.rules import LaterRelease
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot
from node.history import pipeline as history_pipeline
from node.history.archiver import Archiver
from node.history.first_bar import first_bar_ns
from node.history.query_pool import QueryPool
from node.history.repair import HistoryRepairer
from node.history.repair_source import RepairSource
from node.history.store import DIRECTORY as HISTORY_DIRECTORY
from node.history.store import History, staggered_options
from node.live.leader import LivePrices
from node.local import ctp_port, demo_lock, fault_socket, faults
from node.market.candles import Candles
from node.market.quotes import Quotes
from node.market.summary import EntrySummary
from node.market.tape import Tape
from node.native import build as native_build
from node.native import fallback
from node.observability import tracing
from node.observability.meters import EntryMeter, OrderMeter
from node.observability.stats import NodeStats
from node.observability.tracing import SupervisedTracer, Tracer
from node.playback import opening
from node.playback.peers import SharedFiles
from node.playback.player import Player
from node.rescue.blocklist import Blocklist
from node.runtime import entropy, huge_pages, sd_notify
from node.runtime.clock import Clock, CorrectedClock, SystemClock
from node.runtime.gc import Collector, free_garbage
from node.runtime.logs import RoleLog, fields
from node.runtime.loop_clock import LoopClock
from node.security import api_tls, certificates, client_tls, disk_identity, sealing, token_key
from node.security.secrets import Administrator, load_administrator, load_signing_keys
from node.snapshots import views as snapshots_views
from node.snapshots.in_process import InProcessSnapshotter
from node.snapshots.scheduler import SnapshotScheduler
from node.snapshots.writer import Snapshotter
from node.tasks.health import api_handover
from node.tasks.health.api_handover import ApiHandover
from node.tasks.health.disk_space import DiskMonitor
from node.tasks.health.history_handover import HistoryHandover
from node.tasks.health.log_probe import LogProbe
from node.tasks.health.member_versions import MemberVersions
from node.tasks.health.port_probe import PortProbe
from node.tasks.health.shared_settings import SettingsCheck, checksums, unloaded_edits
from node.tasks.health.warnings import WarningLogger, log_lines
from node.tasks.market import bootstrap
from node.tasks.market.advance_clock import ClockAdvancer
from node.tasks.market.config_edits import ConfigEdits
from node.tasks.market.daily_settlement import DailySettlement
from node.tasks.market.generator import MarketGenerator, demo_settings
from node.tasks.market.held_orders import HoldingReplica
from node.tasks.market.long_pauses import LongPauses
from node.tasks.market.quote_probe import QuoteProbe
from node.tasks.market.rollover import Rollover
from qaexchange import poller
from qaexchange.bodies.admin.cluster import Problem
from storage.errors import StorageError
from storage.release import RELEASE

log = logging.getLogger(__name__)

KEYS_POLL_S: Final = 5.0
HAND_OVER_S: Final = 1.0  # time allowed for the leadership transfer on shutdown
SNAPSHOT_STALL_S: Final = 30.0
SNAPSHOT_TOTAL_S: Final = 600.0
EXIT_FATAL: Final = 70  # EX_SOFTWARE: continuing could lose or fork acknowledged data; the log gives the remedy


class ExchangeStateMachine:
    """The adapter through which Raft applies log entries to the exchange and to derived data, such as market data.

    The components that build the derived data run inside `apply` and must not block.
    """

    def __init__(
        self,
        machine: Machine,
        tape: Tape,
        hub: Hub,
        meter: OrderMeter,
        entries: EntryMeter,
        collector: Collector,
        candles: Candles,
        quotes: Quotes,
        history: History,
        tracer: Tracer | SupervisedTracer | None = None,
        injected: faults.NodeFaults | None = None,
    ) -> None:
        self._injected = injected
        self._machine = machine
        self._tape = tape
        self._hub = hub
        self._meter = meter
        self._entries = entries
        self._collector = collector
        self._candles = candles
        self._quotes = quotes
        self._history = history
        self._tracer = tracer
        snapshotter = Snapshotter if sys.platform == "linux" else InProcessSnapshotter
        self._snapshotter = snapshotter(stall_s=SNAPSHOT_STALL_S, total_s=SNAPSHOT_TOTAL_S, checked=self._checked)
        self.replay_s = 0.0
        self.broken_invariant = ""  # found in the last snapshot that this node wrote or loaded

    @property
    def snapshot_s(self) -> float:
        return self._snapshotter.cpu_s

    def apply(self, index: int, term: int, time_ns: int, commands: Sequence[bytes]) -> list[list[Event]]:
        used = time.thread_time()
        self._collector.applied(len(commands))  # first, so that a collection need not scan this entry's events
        began = time.perf_counter()
        try:
            results = self._machine.apply(index, time_ns, commands)
        except LaterRelease as later:
            raise Fatal(str(later)) from None
        except CodecError as error:
            raise Fatal(
                f"qaexchange {RELEASE} cannot read entry {index} ({error}): a later release wrote it, or it is "
                "damaged. Start the release that the other nodes run: nothing is lost"
            ) from None
        applied, digest = time.perf_counter(), self._machine.digest()
        if self._tracer is not None:
            self._tracer.applied(index, applied - began)
        if self._injected is not None and self._injected.is_armed:
            self._injected.applied(commands)
        exchange_ns = self._machine.time_ns  # differs from the entry's time if the clock follows a recording
        summary = EntrySummary(results)
        self._tape.observe(index, exchange_ns, [summary.notable])
        self._hub.publish(index, exchange_ns, digest, summary, commands)
        self._meter.count(time_ns, summary)
        self._history.observe(index, exchange_ns, commands, results, summary.notable)
        self._entries.observe(index, time_ns, digest, applied - began, time.perf_counter() - applied)
        self.replay_s += time.thread_time() - used
        return results

    def digest(self) -> bytes:
        return self._machine.digest()

    async def snapshot(self, fd: int) -> None:
        """Write a snapshot of the current state, on Linux from a forked child (`node.snapshots.writer`).

        The log before a snapshot may be deleted, and history is built from the log. This method therefore returns only
        once history is durable up to the snapshot's index.
        """
        self._history.drain()  # brings the open candles up to the same index
        index = self._machine.index
        views = partial(snapshots_views.write, self._hub, self._tape, self._candles, self._quotes)
        held_s = self.replay_s
        await self._snapshotter.write(self._machine, fd, views)
        await self._history.flushed(index)
        self.replay_s -= held_s

    def restore(self, index: int, chunks: Iterable[bytes]) -> None:
        """Load a snapshot into the existing state machine and the data derived from it, which must still be empty."""
        views = snapshots_views.restore(self._hub, self._tape, self._candles, self._quotes, chunks)
        snapshot.restore(self._machine, views)
        self._checked(invariants.violation(self._machine))
        self._history.begin()

    def _checked(self, broken: str) -> None:
        if broken and broken != self.broken_invariant:
            log.error(
                "the exchange's state breaks an invariant: %s; see docs/alerts.md#exchangeinvariantbroken", broken
            )
        self.broken_invariant = broken


class Node:
    """All components of one node. The constructor builds them and `run` starts them."""

    def __init__(self, config: ClusterConfig, name: str, *, clock: Clock, rng: random.Random) -> None:
        """Build the components of node `name`.

        Raises SecretsError or IdentityError if the files from `qaexchange init` are missing or invalid.
        """
        self._config = config
        self._node = config.node(name)
        self._clock = clock
        self._administrator: Administrator = load_administrator(config)
        self._credentials = certificates.load(config, name, clock)
        self._api_certificate = api_tls.load(config, name)
        disk = disk_identity.load(config, name)
        self._on_recorded_dates = opening.is_requested(config)
        self._market = [] if self._on_recorded_dates else config.market_commands()
        keys = load_signing_keys(config)
        self._own_key = own_key = token_key.load_or_generate(config, name)
        self._supervisor = Supervisor()
        self.machine = Machine()
        self._collector = Collector()
        candles, quotes = Candles(), Quotes()
        tape, hub, meter = Tape(self.machine), Hub(self.machine, candles, quotes), OrderMeter(clock)
        entries = EntryMeter(clock)
        history_config = config.history
        rows = history_pipeline.create_row_builder(config, name, candles)
        options = staggered_options(config.nodes.index(self._node))
        directory = config.node_dir(name) / HISTORY_DIRECTORY
        self.history = History(directory, self.machine, candles, quotes, rows=rows, options=options)
        self.queries = QueryPool(
            self.machine,
            self.history,
            QueryLimits(
                processes=history_config.queries_max,
                seconds=history_config.query_seconds,
                rows_max=history_config.query_rows_max,
                export_rows_max=history_config.export_rows_max,
                export_bytes_max=history_config.export_megabytes * 1024 * 1024,
                memory_bytes=history_config.query_megabytes * 1024 * 1024,
                threads=history_config.query_threads,
            ),
        )
        self._spans = tracing.exporter(config.tracing.endpoint, name, config.id)
        tracer = None
        if self._spans is not None:
            self._spans.on_failure = partial(self._supervisor.count, tracing.TASK)
            unsupervised = Tracer(config.tracing.one_in, self._spans.send, lambda note: self.replica.tell(note))
            tracer = SupervisedTracer(unsupervised, self._supervisor)
        raft = config.raft
        self._faults = None
        if os.environ.get(faults.SWITCH):
            self._faults = faults.NodeFaults(
                self._node, self.machine, has_workers=config.api.workers not in ("auto", 0)
            )
        exchange = ExchangeStateMachine(
            self.machine,
            tape,
            hub,
            meter,
            entries,
            self._collector,
            candles,
            quotes,
            self.history,
            tracer,
            self._faults,
        )
        self.replica = HoldingReplica(
            ReplicaConfig(
                node=name,
                cluster=config.id,
                members=config.members(name, disk.disk, joining=disk.joining, token_key=own_key.public),
                later_members=tuple(node.name for node in config.nodes if node.joins),
                joining=disk.joining,
                awaited=disk_identity.awaited_members(config, disk),
                awaited_later=disk_identity.awaited_later(config, disk),
                listens=(self._node.raft_bind.host, self._node.raft_bind.port),
                data_dir=config.node_dir(name),
                heartbeat_ms=raft.heartbeat_ms,
                election_min_ms=raft.election_min_ms,
                election_max_ms=raft.election_max_ms,
                entry_commands_max=raft.entry_commands_max,
                entry_bytes_max=raft.entry_bytes_max,
                entries_in_flight_max=raft.entries_in_flight_max,
                waiting_max=raft.waiting_commands_max,
                submit_timeout_ms=raft.submit_timeout_ms,
                snapshot_entries=raft.snapshot_entries,
                snapshot_bytes=raft.snapshot_bytes,
                log_entries_kept=raft.log_entries_kept,
                log_entries_max=raft.log_entries_max,
                log_bytes_max=raft.log_bytes_max,
                install_bytes_max=raft.install_bytes_max,
                install_patience_ms=raft.install_patience_ms,
                tls=self._credentials.files if self._credentials is not None else None,
            ),
            exchange,
            self.machine,
            clock_ns=clock.wall_ns,
            rng=rng,
            pressed=self.history.overload,
            remembers=lambda: self.machine.rules.remembers_removed,
            extends=lambda: self.machine.rules.extends_members,
        )
        self.replica.around_steps = CORK
        self._blocklist = Blocklist(config.node_dir(name))
        self.replica.screen = self._blocklist.screen if self._blocklist else None
        if tracer is not None:
            self.replica.on_note(tracer.on_note)
            self.replica.on_sync(tracer.synced)
        self._checkpoints = SnapshotScheduler(
            exchange, self.history, self.replica.take_snapshot, self.replica.snapshot_turn, lambda: tape.packed_bytes
        )
        self._history_repair = HistoryRepairer(self.history, self._others, self._own_token, client_tls.trust(config))
        self._archiver = Archiver(
            self.history,
            self.queries,
            keep_days=history_config.keep_days,
            archive_days=history_config.archive_days,
            waits=self._history_repair.waits,
            table_days=lambda: history_config.retention(self.machine.created_at_level),
            rules_level=lambda: self.machine.rules.level,
            count_failure=partial(self._supervisor.count, "archive"),
        )
        self._member_versions = MemberVersions(self._others, client_tls.trust(config))
        self._api_handover = ApiHandover(self.replica, partial(api_handover.responds, client_tls.trust(config)))
        self._disk = DiskMonitor(name, config.node_dir(name), config.disk, self.replica, self._member_versions.ask)
        self.replica.disk_room = lambda: self._disk.now.room
        count_failure = partial(self._supervisor.count, log_shipping.TASK)
        self._divergence = DivergenceCheck(self.replica, self.machine, hub, self._member_versions.ask, count_failure)
        backups, identity = self._backups(), partial(exchange_of, self.machine)
        self._backup_scheduler = BackupScheduler(
            name,
            config,
            backups,
            self.replica,
            self._member_versions.ask,
            self.replica.time_ns,
            identity,
            self._divergence,
            has_gaps=lambda: bool(self.history.missing()),
            check_archive=self.history.check_archive,
        )
        self._log_shipper = log_shipping.LogShipper(
            name,
            self.replica,
            lambda: self._backup_scheduler.config,
            lambda: backups.busy,
            count_failure,
            identity,
            self._divergence,
            is_current=lambda: self.replica.status().is_current,
            watch=self._backup_scheduler.watch,
        )
        node_keys = NodeKeys(own_key, self.replica.members, partial(self.replica.members, committed=True))
        recordings = SharedFiles(
            opening.store_of(config, name), self._others, self._own_token, client_tls.trust(config)
        )
        log_clock = CorrectedClock(clock, self.replica.log_time_ns)
        self._player = Player(self.replica, self.machine, recordings, config.data_dir, log_clock)
        hub.on_published(self._player.entry_applied)
        self._live = LivePrices(self.replica, self.machine, log_clock, config.contracts, config.holidays)
        self._long_pauses = LongPauses(self.machine, self._live.expects_quotes)
        self.context = ApiContext(
            node=name,
            cluster=config.id,
            machine=self.machine,
            tape=tape,
            hub=hub,
            replica=self.replica,
            backups=backups,
            queries=self.queries,
            sharing=RepairSource(self.history, self.queries),
            vitals=NodeStats(meter, entries, self.history, config.node_dir(name), clock),
            settings=config.api,
            funding=config.accounts,
            demo=config.accounts.self_service_funding and config.demo.traders > 0,
            keys=TokenKeys(keys.active, keys.keys, node_keys),
            seals=Seals(*sealing.load(config), entropy.random_bytes),
            clock=CorrectedClock(clock, self.replica.time_ns),
            post=mail.create_sender(config),
            random_bytes=entropy.random_bytes,
            certificate_days_left=self._certificate_days_left,
            shown_days_left=lambda: (
                self._api_certificate.days_left(clock) if self._api_certificate is not None else None
            ),
            tls=Handshakes(self._api_certificate.context, self._api_certificate.files)
            if self._api_certificate is not None
            else None,
            trust=client_tls.trust(config),
            history_gaps=lambda: [(one.first_index, one.last_index) for one in self.history.missing()],
            history_fetching=self._history_repair.fetching,
            invariant_broken=lambda: bool(exchange.broken_invariant),
            history_sources=self._history_repair.sources,
            ask_members=self._member_versions.ask,
            holiday_warning=lambda: self._rollover.calendar_warning(),
            settlement_overdue_s=lambda: self._settlement.overdue_s(),
            config_warnings=self._config_warnings,
            configured_terms=lambda product_id: self._config_edits.configured_terms(product_id),
            settlement_warning=lambda: self._settlement.warning(),
            is_settlement_automatic=lambda day, time_ns: self._settlement.is_automatic(day, time_ns),
            pause_warning=self._long_pauses.warning,
            margins_cover_a_day=config.market.margins_cover_a_day,
            holidays=config.holidays,
            disk=lambda: self._disk.now,
            scheduled_backups=self._backup_scheduler.status,
            workers=api_worker.count(config, name),
            password_threads=cores.password_threads(config, name, api_worker.count(config, name)),
            worker_command=api_worker.command(config, name),
            ctp_port=partial(ctp_port.announced, config.data_dir),
            begun=self._is_bootstrapped,
            supervisor=self._supervisor,
            tracer=tracer,
            player=self._player,
            blocked_commands=len(self._blocklist),
            count_connection=self._api_handover.count_connection,
            live=self._live,
            more_problems=self._own_problems,
            shared_settings=self._shared_settings,
            prepare_quotes=lambda *instrument_ids: self._generator.prepare_quotes(*instrument_ids),
            prepare_chart=lambda instrument_id: self._generator.prepare_chart(instrument_id),
        )
        self._bootstrap_committed = False  # this node has committed the bootstrap commands
        self._restart_from = ""  # if set, the node restarts in-process; names the source of its state for the log
        self._clock_advancer = ClockAdvancer(
            self.replica,
            self.machine,
            log_clock,
            self._is_bootstrapped,
            lambda: candles.due_ns,
            lambda: quotes.due_ns,
            self.replica.pulse,
        )
        self._rollover = Rollover(
            self.replica,
            self.machine,
            log_clock,
            self._is_bootstrapped,
            config.contracts,
            config.holidays,
            config.products,
        )
        self._config_edits = ConfigEdits(config, name, self.machine, log_clock)
        self._settlement = DailySettlement(self.replica, self.machine, log_clock, config.market.settle_at)
        self._generator = MarketGenerator(
            self.replica,
            self.machine,
            log_clock,
            self._may_generate,
            demo_settings(config.demo, classroom=bool(config.classroom), has_seed=config.has_demo_seed),
            partial(demo_lock.current_run, config.data_dir),
            hub.market.subscribed,
            config.standing_months,
            partial(first_bar_ns, self.context, candles),
            partial(demo_lock.is_kept, config.data_dir),
        )
        self.replica.before_proposal = self._supervisor.guard("generator", self._generator.before_proposal)
        self._quote_probe = QuoteProbe(self.machine, lambda: self.replica.status().can_commit and self._may_generate())
        self._port_probe = PortProbe(config, name, self.replica.status)
        self._settings_check = SettingsCheck(name, self._shared_settings, self._member_versions.ask, self.replica.leads)
        self._log_probe = LogProbe(name, config.node_dir(name))
        self._risks = RiskWarnings(self.machine)
        self._role_changed = trio.Event()
        self.replica.add_role_listener(RoleLog(name).changed)
        self.replica.add_role_listener(self._on_role)

    def _may_generate(self) -> bool:
        return self._is_bootstrapped() and not self._disk.now.refusal and not self._live.is_following

    def _others(self) -> list[Member]:
        return [member for member in self.replica.status().members if member.name != self._node.name]

    def _shared_settings(self) -> dict[str, str]:
        return checksums(self._config, self._backup_scheduler.config.backup, self.machine.created_at_level)

    def _config_warnings(self) -> list[str]:
        reloaded = self._backup_scheduler.config
        in_file = checksums(reloaded, reloaded.backup, self.machine.created_at_level)
        return self._config_edits.warnings() + unloaded_edits(self._node.name, self._shared_settings(), in_file)

    def _own_token(self) -> str:
        now_s = self.context.clock.wall_ns() / 1e9
        return node_tokens.issue(self.context.keys, cluster=self._config.id, node=self._node.name, now_s=now_s)

    def _on_role(self, role: Role, leader: str | None, term: int) -> None:
        self._role_changed.set()
        self._clock_advancer.role_changed()

    def _backups(self) -> Backups:
        config, name = self._config, self._node.name
        directory = config.node_dir(name)
        parts: list[Part] = [
            HistoryPart(lambda: self.history.lsm, directory / "history.backup"),
            ArchivePart(directory / ARCHIVE, directory / "archive.backup", self.history.check_archive),
        ]
        identity = Identity(config.id, name, RELEASE)
        return Backups(self.replica, identity, directory, self.replica.time_ns, parts, self._divergence.publish)

    async def run(self, stop: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> bool:
        """Run the node until `stop` is set. Raises Fatal or OSError.

        Calls `task_status.started()` once the node listens for peers and clients. Returns True if the caller must build
        and run a new `Node`, because this one received a snapshot or lost its history worker.
        """
        self._warn_about_certificates()
        try:
            await trio.to_thread.run_sync(disk_identity.begin, self._config, self._node.name)
            await trio.to_thread.run_sync(self.history.open)
            with poller.on_reading(self.replica.set_reading_clients), self.context.server_errors.counting_exceptions():
                await self._run(stop, task_status)
        except StorageError as error:
            raise Fatal(str(error)) from error
        finally:
            with trio.CancelScope(shield=True):
                await self.queries.close()
                await trio.to_thread.run_sync(self.history.close)
                if self._spans is not None:
                    await trio.to_thread.run_sync(self._spans.stop)
        if self._restart_from and not stop.is_set():
            log.info("restarting from %s", self._restart_from)
            return True
        return False

    async def _run(self, stop: trio.Event, task_status: trio.TaskStatus[None]) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._write_history, nursery.cancel_scope)
            await self._start_replica(nursery)
            nursery.start_soon(self.replica.release)
            # Clients can resume only from retained events, so older ones need only be counted during replay. An
            # accepted order produces two events.
            older = self.replica.status().last_index - EVENTS_KEPT_MAX // 2
            self.context.hub.private.count_before(older)
            for name, task in self._background_tasks().items():
                nursery.start_soon(self._supervisor.run, name, task)
            if self._faults is not None:
                inject = partial(self._faults.inject, self.replica)
                nursery.start_soon(fault_socket.serve, self._config.data_dir, self._node.name, inject)
            address = self._node.api_bind
            async with trio.open_nursery() as api_server:  # exits first, so no request reaches a stopped replica
                fix = None if (bind := self._node.fix_bind) is None else (bind.host, bind.port)
                await api_server.start(partial(serve_api, self.context, host=address.host, port=address.port, fix=fix))
                log.info(
                    "listens",
                    extra=fields(
                        api=self._node.api_url, raft=self._node.raft, data=self._config.node_dir(self._node.name)
                    ),
                )
                task_status.started()
                sd_notify.ready(f"{self._node.name} of {self._config.id} serves {self._node.api_url}")
                await stop.wait()
                await self._transfer_leadership()
                api_server.cancel_scope.cancel()
            nursery.cancel_scope.cancel()

    def _background_tasks(self) -> dict[str, Callable[[], Awaitable[None]]]:
        """Return the background tasks that are restarted after a failure, keyed by their label in the metric
        `qaexchange_task_failures_total`.
        """
        return {
            "garbage_collection": self._collect,
            "huge_pages": huge_pages.run,
            "bootstrap": self._bootstrap,
            "clock": self._clock_advancer.run,
            "rollover": self._rollover.run,
            "settlement": self._settlement.run,
            "playback": self._player.run,
            "recordings": self._player.keep_files,
            "generator": self._generator.run,
            "live_prices": self._live.run,
            "long_pauses": self._long_pauses.run,
            "disk_space": self._disk.run,
            "history_handover": HistoryHandover(
                self.replica, lambda: self.history.overload() is not None, self._member_versions.ask
            ).run,
            "api_handover": self._api_handover.run,
            "backups": self._backup_scheduler.run,
            log_shipping.TASK: self._ship_log,
            "snapshots": self._write_snapshots,
            "config_edits": partial(self._config_edits.run, self.replica),
            "warnings": WarningLogger(lambda: log_lines(self.problems())).run,
            "log_probe": self._log_probe.run,
            "port_probe": self._port_probe.run,
            "query_probe": self.queries.retry_starts,
            "quote_probe": self._quote_probe.run,
            "settings_check": self._settings_check.run,
            "key_reload": self._reload_keys,
            "certificate_reload": self._reload_certificate,
            "compilation": native_build.run,
        }

    async def _reload_keys(self) -> None:
        """Reload the signing and encryption keys when their files change (`qaexchange rotate-keys`)."""
        last_error = ""
        while True:
            await trio.sleep(KEYS_POLL_S)
            try:
                found = load_signing_keys(self._config)
                if (found.active, found.keys) != (self.context.keys.active, self.context.keys.keys):
                    self.context.keys.take(found.active, found.keys)
                    log.info("reloaded the signing keys", extra=fields(active=found.active, known=len(found.keys)))
                self.context.seals.take(*sealing.load(self._config))
                last_error = ""
            except (SecretsError, KeysError) as error:
                if str(error) != last_error:
                    log.warning("cannot reload the signing keys; keeping the current ones: %s", error)
                last_error = str(error)

    async def _reload_certificate(self) -> None:
        """Reload the API certificate when its files change. New connections get the new certificate."""
        logged = ""
        while self._api_certificate is not None and self.context.tls is not None:
            text = ""
            try:
                found = await trio.to_thread.run_sync(
                    api_tls.load, self._config, self._node.name, self._api_certificate
                )
                if found is not None and found is not self._api_certificate:
                    self._api_certificate = found
                    self.context.tls.context, self.context.tls.shown = found.context, found.files
                    log.info("reloaded the API certificate", extra=fields(expires=found.expires))
                    continue
            except SecretsError as error:
                text = f"cannot reload the API certificate; keeping the current one: {error}"
            if text and text != logged:
                log.warning(text)
            logged = text
            await trio.sleep(KEYS_POLL_S)

    async def _write_history(self, everything: trio.CancelScope) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.history.run)
                await self.replica.wait_ready()
                for name, task in (("archive", self._archiver.run), ("history_repair", self._history_repair.run)):
                    nursery.start_soon(self._supervisor.run, name, partial(_stop_on_storage_error, task))
        except* StorageError as group:
            raise Fatal(str(_first(group, StorageError))) from group
        except* history_pipeline.HistoryWorkerKilled as group:
            log.warning("%s; restarting to rebuild the history", _first(group, history_pipeline.HistoryWorkerKilled))
            await self._transfer_leadership()
            self._restart_from = "its log"
            everything.cancel()

    async def _start_replica(self, nursery: trio.Nursery) -> None:
        """Start the Raft replica and return once it listens. Meanwhile, tell API clients that the node is starting."""
        async with trio.open_nursery() as closed:
            reason = f"{self._node.name} is starting: loading its latest snapshot and its log"
            address, tls = self._node.api_bind, self.context.tls
            await closed.start(partial(serve_unavailable, reason, host=address.host, port=address.port, tls=tls))
            await nursery.start(self._replicate, nursery.cancel_scope)
            await trio.to_thread.run_sync(token_key.save_if_new, self._config, self._own_key)
            closed.cancel_scope.cancel()

    async def _replicate(
        self, everything: trio.CancelScope, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        await self.replica.run(task_status=task_status)
        self._restart_from = "the leader's snapshot"
        everything.cancel()

    async def _transfer_leadership(self) -> None:
        """Transfer leadership before shutdown, which interrupts trading for less time than an election."""
        status = self.replica.status()
        if status.role != "leader" or status.voters == 1:
            return
        try:
            leader = await self.replica.transfer(timeout_s=HAND_OVER_S)
        except ConsensusError as error:
            log.warning("leadership transfer failed; stopping as the leader", extra=fields(why=error))
        else:
            log.info("transferred leadership", extra=fields(leader=leader))

    def _certificate_days_left(self) -> int | None:
        return self._credentials.days_left(self._clock) if self._credentials is not None else None

    def problems(self) -> list[Problem]:
        return current_problems(self.context, self.replica.status(), self._risks)

    def _own_problems(self) -> Iterator[Problem]:
        """Yield the problems of the parts that the API does not know."""
        name = self._node.name
        yield from problems.peer_certificate(name, self._certificate_days_left(), CERTIFICATE_WARN_DAYS)
        if self._api_certificate is not None:
            yield from problems.report("api_certificate", self._api_certificate.warning(self._clock), name)
        if self.queries.cannot_start:
            text = "cannot start a query process, so charts and history queries fail; its log has the reason"
            yield from problems.report("queries_failing", text, name)
        yield from self._log_probe.problems()
        yield from self._port_probe.problems()
        yield from self._quote_probe.problems()
        yield from self._settings_check.problems()

    def _warn_about_certificates(self) -> None:
        if self.context.tls is None and self._node.is_public:
            log.warning(
                '%s: passwords and tokens are sent unencrypted; set [tls] clients = "tls", or put a TLS proxy in front',
                self._node.api_url,
            )
        if exposure := certificates.ca_key_warning(self._config):
            log.warning(exposure)

    async def _collect(self) -> None:
        await self.replica.wait_ready()  # wait until the log has been replayed
        await self._collector.run(lambda: self.replica.status().role != "leader")

    async def _ship_log(self) -> None:
        await self.replica.wait_ready()
        await self._log_shipper.run()

    async def _write_snapshots(self) -> None:
        await self.replica.wait_ready()
        await self._checkpoints.run()

    def _is_bootstrapped(self) -> bool:
        """Return True once the initial market and administrator have been set up, even if some setup commands were
        rejected.
        """
        return self._bootstrap_committed or not bootstrap.missing(self.machine, self._market, self._administrator)

    async def _bootstrap(self) -> None:
        """Each time this node becomes the leader, propose any setup commands that a new cluster still needs, such as
        creating the administrator.
        """
        while True:
            self._role_changed = trio.Event()
            while self.replica.status().role == "leader":
                if self.replica.status().can_commit and await bootstrap.propose(
                    self.replica,
                    self.machine,
                    self._market,
                    self._administrator,
                    self._member_versions.initial_rules_level,
                    self._rollover.first,
                    partial(opening.commands, self._config, self._node.name) if self._on_recorded_dates else None,
                    self._rollover.batches,
                ):
                    self._bootstrap_committed = True
                    break
                await trio.sleep(0.05)
            await self._role_changed.wait()


async def _stop_on_storage_error(task: Callable[[], Awaitable[None]]) -> None:
    """Run `task` and make storage errors fatal. Retrying is unsafe: the disk may have lost acknowledged writes."""
    try:
        await task()
    except* StorageError as group:
        raise Fatal(str(_first(group, StorageError))) from group


def run_node(config: ClusterConfig, name: str, build: Callable[[], Node] | None = None) -> int:
    """Run node `name` until SIGTERM or SIGINT and return the exit status. Raises SecretsError, IdentityError.

    If compiled code fails while `node.native.fallback` watches this process, the process starts again interpreted.
    """
    build = build or partial(Node, config, name, clock=SystemClock(), rng=random.SystemRandom())
    received: list[int] = []

    def to_restart() -> bool:
        return set(received) == {fallback.SIGNAL} or (not received and fallback.has_failed())

    try:
        trio.run(_until_signalled, build, received, clock=LoopClock())
    except BaseException as error:
        fallback.report(error, fatal=True)
        if to_restart():
            log.exception("stopping after an exception")
            fallback.restart()
        unusable = _first(error, SecretsError) or _first(error, IdentityError)
        if unusable is not None:
            raise unusable from None
        failure = _first(error, Fatal) or _first(error, OSError)
        if failure is None:
            raise
        if failure.__cause__ is not None and _first(failure.__cause__, StorageError | OSError) is None:
            log.exception("a bug stops this node", exc_info=failure.__cause__)
        log.critical("stopping after a fatal error", extra=fields(why=failure))
        sd_notify.stopping(f"stopped: {failure}")
        return EXIT_FATAL if isinstance(failure, Fatal) else 1
    if to_restart():
        fallback.restart()
    log.info("stopped")
    return 0


async def _until_signalled(build: Callable[[], Node], received: list[int]) -> None:
    stop = trio.Event()
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT, fallback.SIGNAL) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_note_signals, signals, received, stop)
            await _run_with_restarts(build, stop)
            nursery.cancel_scope.cancel()


async def _run_with_restarts(build: Callable[[], Node], stop: trio.Event) -> None:
    """Run the node, and rebuild it from disk each time it asks for a restart."""
    while await (node := build()).run(stop):
        # Free the old state before loading the new one, or memory use would double.
        node.machine.discard()
        del node
        free_garbage()


async def _note_signals(signals: AsyncIterator[int], received: list[int], stop: trio.Event) -> None:
    async for number in signals:
        if number != fallback.SIGNAL:  # systemd must not take a restart for a shutdown
            log.info("received a stop signal", extra=fields(signal=signal.Signals(number).name))
            sd_notify.stopping("shutting down")
        received.append(number)
        stop.set()


def _first(error: BaseException, kind: type[BaseException] | UnionType) -> BaseException | None:
    """Return the first error of type `kind` in nested exception groups."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            found = _first(inner, kind)
            if found is not None:
                return found
        return None
    return error if isinstance(error, kind) else None
