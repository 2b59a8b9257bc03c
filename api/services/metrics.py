"""A node's scalar metrics, declared once for `/metrics`, `/admin/monitoring/…` and `/api/cluster`.

Values are read on request, so hot paths at most increment an integer. Metrics with a variable set of labels, such as
rejections by code, are declared where they are served.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Final

from api.access.identity.passwords import WAITING_MAX
from api.base.ports import DiskStats, HistoryStats
from api.services.shared import Services
from consensus.ports import Timings
from node.exchange.types import MONEY_SCALE

MS: Final = 1_000
DAY_S: Final = 86_400


class NodeSample:
    """A node's state at the time that its metrics are collected. Expensive values are read lazily and only once."""

    def __init__(self, services: Services) -> None:
        self.services = services
        self.context = services.context
        self.machine = services.context.machine
        self.stats = services.context.monitoring.stats
        self.status = services.context.replica.status()

    @cached_property
    def history(self) -> HistoryStats:
        return self.stats.history()

    @cached_property
    def timings(self) -> Timings | None:
        return self.context.replica.timings()

    @cached_property
    def disk(self) -> DiskStats:
        return self.stats.disk()

    def backup_failed(self) -> float | None:
        backups = self.context.backups.scheduled()
        return None if backups is None else float(backups.problem is not None)

    def unshipped_s(self) -> float | None:
        backups = self.context.backups.scheduled()
        return None if backups is None else backups.unshipped_s

    def backup_s(self) -> float | None:
        scheduled = self.context.backups.scheduled()
        times_ns = (self.context.backups.streams.newest_ns, scheduled.newest_ns if scheduled else None)
        return max((ns / 1e9 for ns in times_ns if ns is not None), default=None)

    def missing_entries(self) -> int:
        return sum(last - first + 1 for first, last in self.context.history.gaps())

    def snapshot_age_s(self) -> float | None:
        if not self.status.snapshot_index:
            return None
        return max(0.0, (self.context.clock.wall_ns() - self.status.snapshot_time_ns) / 1e9)


@dataclass(frozen=True, slots=True)
class MetricSpec:
    """The definition of one scalar metric.

    `places` are its keys in JSON responses: `performance.loop_lag_ms` is `loop_lag_ms` in
    `/admin/monitoring/performance`, and `cluster.…` is in `/api/cluster`. Its Prometheus name is `metric`, or is
    derived from the first of these keys, with milliseconds converted to seconds.
    """

    text: str
    read: Callable[[NodeSample], float | None]  # returns None if nothing has been measured yet
    places: tuple[str, ...] = ()
    metric: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    counts: bool = False  # a counter, which only grows during the life of the process

    @property
    def name(self) -> str:
        """The metric's Prometheus name, without the `qaexchange_` prefix."""
        if self.metric:
            return self.metric
        name = self.places[0].partition(".")[2].replace(".", "_")
        return name.removesuffix("_ms") + "_seconds" if self.in_ms else name

    @property
    def in_ms(self) -> bool:
        return bool(self.places) and self.places[0].endswith("_ms")


def _seconds(days: int | None) -> int | None:
    return None if days is None else days * DAY_S


def _labelled(
    metric: str, label: str, text: str, *rows: tuple[str, Callable[[NodeSample], float | None], str]
) -> list[MetricSpec]:
    """Define a Prometheus metric with one label, and return one definition per label value.

    Each of `rows` holds the label value, the function that reads the metric, and its keys in JSON responses.
    """
    return [MetricSpec(text, read, tuple(places.split()), metric, ((label, value),)) for value, read, places in rows]


def _fix_messages(kind: str, seen: NodeSample) -> int:
    return seen.context.hub.fix.counts[kind]


METRICS: Final = (
    MetricSpec("current Raft term of this node", lambda seen: seen.status.term, ("cluster.term",), "raft_term"),
    MetricSpec("1 if this node leads a majority and is not stalled", lambda seen: seen.status.can_commit,
               metric="raft_can_commit"),
    MetricSpec("number of voting members", lambda seen: seen.status.voters, metric="raft_voters"),
    MetricSpec("voting members that this node can reach, including itself", lambda seen: seen.status.reachable,
               ("cluster.reachable",), "raft_voters_reachable"),
    MetricSpec("1 if the history has been too far behind for seconds, so that this node could not take writes",
               lambda seen: seen.status.backpressure is not None, metric="history_stalled"),
    *_labelled(
        "raft_index", "stage", "log index on this node, by stage",
        ("first", lambda seen: seen.status.first_index, "storage.log.first_index"),
        ("last", lambda seen: seen.status.last_index, "storage.log.last_index cluster.last_index"),
        ("durable", lambda seen: seen.status.durable_index, "storage.log.durable_index cluster.durable_index"),
        ("commit", lambda seen: seen.status.commit_index, "cluster.commit_index"),
        ("applied", lambda seen: seen.status.applied_index, ""),
    ),
    MetricSpec("commands applied by this process, excluding replay at startup",
               lambda seen: seen.status.commands_applied,
               ("performance.commands_applied", "cluster.commands_applied"), counts=True),
    *_labelled(
        "commit_latency_seconds", "percentile",
        "latency from submission to apply, over the last few thousand submissions",
        ("50", lambda seen: seen.status.commit_p50_ms, "performance.commit_p50_ms cluster.commit_p50_ms"),
        ("99", lambda seen: seen.status.commit_p99_ms, "performance.commit_p99_ms cluster.commit_p99_ms"),
    ),
    MetricSpec("log syncs to disk", lambda seen: seen.status.syncs, ("storage.log.syncs",), "log_syncs",
               counts=True),
    *_labelled(
        "log_sync_latency_seconds", "percentile", "duration of a log sync, over the last few thousand",
        ("50", lambda seen: seen.status.sync_p50_ms, "storage.log.sync_p50_ms performance.sync_p50_ms"),
        ("99", lambda seen: seen.status.sync_p99_ms, "storage.log.sync_p99_ms performance.sync_p99_ms"),
    ),
    MetricSpec("size of the entries in the log", lambda seen: seen.status.log_bytes, ("storage.log.bytes",)),
    MetricSpec("longest recent event loop delay", lambda seen: seen.status.loop_lag_ms,
               ("performance.loop_lag_ms", "cluster.loop_lag_ms")),
    MetricSpec("how far the log's time is ahead of the members' clocks", lambda seen: seen.status.log_ahead_ms,
               ("cluster.log_ahead_ms",)),
    MetricSpec("time since this node last heard from a leader or led with a majority, or else since it started",
               lambda seen: seen.status.leaderless_ms / MS, metric="raft_leaderless_seconds"),
    MetricSpec("how far this node's clock is ahead of the majority's", lambda seen: seen.status.clock_off_ms / MS,
               metric="clock_off_seconds"),
    MetricSpec("Unix time by the majority's clocks", lambda seen: seen.context.clock.wall_ns() / 1e9,
               metric="clock_seconds"),
    *_labelled(
        "certificate_remaining_seconds", "shown_to", "time until this node's certificate expires, rounded to days",
        ("members", lambda seen: _seconds(seen.context.security.peer_days_left()), ""),
        ("clients", lambda seen: _seconds(seen.context.security.api_days_left()), ""),
    ),
    MetricSpec("start time of the newest verified scheduled backup or backup downloaded from this node; absent if none",
               NodeSample.backup_s, metric="backup_timestamp_seconds"),
    MetricSpec("longest time that a log entry may have waited to be shipped; 0 if none waits, absent without shipping",
               NodeSample.unshipped_s, metric="log_unshipped_seconds"),
    MetricSpec("last log index in the newest snapshot; 0 if there is none", lambda seen: seen.status.snapshot_index,
               metric="snapshot_index"),
    MetricSpec("number of new log entries that triggers a snapshot", lambda seen: seen.status.snapshot_entries,
               metric="snapshot_entries"),
    MetricSpec("age of the last entry in the newest snapshot", NodeSample.snapshot_age_s,
               metric="snapshot_age_seconds"),
    # Nodes with the same `state_mark_index` hash the same entry, so different hashes mean diverged states.
    MetricSpec("index of the first entry in the latest minute of the log",
               lambda seen: seen.stats.mark.index if seen.stats.mark else None, metric="state_mark_index"),
    MetricSpec("first 48 bits of the state hash after the entry at state_mark_index",
               lambda seen: int.from_bytes(seen.stats.mark.digest[:6], "big") if seen.stats.mark else None,
               metric="state_mark_hash"),
    # The exchange.
    MetricSpec("current rules level", lambda seen: seen.machine.rules.level, metric="rules_level"),
    MetricSpec("1 if the exchange runs compiled; 0 if interpreted, which makes orders take twice as long",
               lambda seen: not seen.stats.interpreted_because, metric="compiled"),
    MetricSpec("1 if the node restarted interpreted because its compiled code failed",
               lambda seen: seen.stats.compiled_failed, metric="compiled_failed"),
    MetricSpec("1 if the last snapshot that the node wrote or loaded breaks an invariant of the exchange",
               lambda seen: seen.context.monitoring.health.is_invariant_broken(), metric="invariant_broken"),
    MetricSpec("1 if a calendar's list of holidays is about to run out",
               lambda seen: bool(seen.context.schedule.holiday_warning()),
               metric="calendar_ends"),
    MetricSpec("time by which the settlement of the open trading day is overdue; 0 if it is not",
               lambda seen: seen.context.schedule.settlement_overdue_s(), metric="settlement_overdue_seconds"),
    MetricSpec("1 while an administrator has halted the whole market",
               lambda seen: bool(seen.machine.switch.halted_index), metric="market_halted"),
    MetricSpec("1 while the quotes of a live feed are withdrawn because it is silent in trading hours",
               lambda seen: seen.context.market.live is not None and seen.context.market.live.is_silent(),
               metric="live_prices_silent"),
    MetricSpec("orders accepted per second, over the last few seconds", lambda seen: seen.stats.orders_per_second(),
               ("performance.orders_per_second", "cluster.orders_per_second")),
    MetricSpec("orders accepted", lambda seen: seen.stats.orders, ("performance.orders_accepted",), "orders",
               counts=True),
    MetricSpec("trades since the start of the log", lambda seen: seen.context.tape.count, ("system.trades",),
               counts=True),
    MetricSpec("registered users", lambda seen: len(seen.machine.users), ("system.users",)),
    MetricSpec("accounts, including closed ones", lambda seen: len(seen.machine.accounts), ("system.accounts",)),
    MetricSpec("instruments, including delisted ones", lambda seen: len(seen.machine.instruments),
               ("system.instruments",)),
    MetricSpec("open and finished orders in memory", lambda seen: len(seen.machine.orders), ("system.orders_held",)),
    MetricSpec("accounts that are being liquidated", lambda seen: len(seen.machine.liquidations.running),
               metric="liquidations_running"),
    MetricSpec("balance of the insurance fund", lambda seen: seen.machine.fund.units / MONEY_SCALE,
               metric="fund_yuan"),
    MetricSpec("total debt of accounts with a negative balance", lambda seen: seen.machine.fund.debts / MONEY_SCALE,
               metric="debts_yuan"),
    # The API server and queues.
    MetricSpec("client commands shed by admission control because queueing delay was too high",
               lambda seen: seen.status.crowded_out, metric="commands_crowded_out", counts=True),
    MetricSpec("authenticated WebSocket connections", lambda seen: seen.context.hub.socket_count(),
               ("system.ws_connections", "cluster.sockets"), "sockets"),
    MetricSpec("longest time from a market change until its last subscriber was sent it, over the last 15 to 30 s",
               lambda seen: seen.services.market.fanout.delay_s, metric="market_data_delay_seconds"),
    MetricSpec("FIX sessions that are logged on", lambda seen: len(seen.context.hub.fix.listeners),
               metric="fix_connections"),
    MetricSpec("FIX sessions, connected or not", lambda seen: seen.context.hub.fix.count, metric="fix_sessions"),
    MetricSpec("FIX reports kept for resending, for all sessions", lambda seen: seen.context.hub.fix.kept,
               metric="fix_reports_kept"),
    *(
        MetricSpec("FIX messages; `resent` includes gap fills, `rejected` counts Rejects, and `refused` Logons",
                   partial(_fix_messages, kind), metric="fix_messages", labels=(("kind", kind),), counts=True)
        for kind in ("received", "sent", "resent", "rejected", "garbled", "refused")
    ),
    *_labelled(
        "queue", "queue", "current length of each queue",
        ("connections", lambda seen: seen.services.connections.count, "system.connections"),
        ("http_requests", lambda seen: seen.services.in_flight.count, "performance.requests_in_progress"),
        ("http_bodies", lambda seen: seen.services.uploads.count, ""),
        ("passwords", lambda seen: seen.services.passwords.waiting, ""),
        ("commands", lambda seen: seen.status.waiting, "performance.commands_waiting cluster.waiting"),
        ("history", lambda seen: seen.history.waiting, "storage.history.waiting_commands"),
    ),
    *_labelled(
        "queue_max", "queue", "capacity of each queue; work beyond it is rejected",
        ("connections", lambda seen: seen.services.connections.limit, "system.connections_max"),
        ("http_requests", lambda seen: seen.services.in_flight.limit, "performance.requests_in_progress_max"),
        ("http_bodies", lambda seen: seen.services.uploads.limit, ""),
        ("passwords", lambda _: WAITING_MAX, ""),
        ("commands", lambda seen: seen.status.waiting_max, "performance.commands_waiting_max"),
        ("history", lambda seen: seen.history.waiting_max, "storage.history.waiting_commands_max"),
    ),
    # The history and the disk.
    *_labelled(
        "history_index", "stage", "last log index written to the history, and last one that is durable there",
        ("last", lambda seen: seen.history.last_index, "storage.history.last_index"),
        ("durable", lambda seen: seen.history.durable_index, "storage.history.durable_index"),
    ),
    MetricSpec("log entries missing from this node's history until it fetches them from another node",
               NodeSample.missing_entries,
               metric="history_missing_entries"),
    *_labelled(
        "history_bytes", "place", "size of the history, by storage location",
        ("memory", lambda seen: seen.history.memory_bytes, "storage.history.memory_bytes"),
        ("tables", lambda seen: seen.history.bytes, "storage.history.bytes"),
        ("archive", lambda seen: seen.history.archived_bytes, "storage.archive.bytes"),
    ),
    MetricSpec("history rows not yet archived", lambda seen: seen.history.rows + seen.history.memory_rows,
               ("storage.history.rows",)),
    MetricSpec("files in the history store", lambda seen: seen.history.files, ("storage.history.files",)),
    MetricSpec("size of the history tables waiting for compaction", lambda seen: seen.history.pending_bytes,
               ("storage.history.pending_bytes",)),
    MetricSpec("archive files, one per table and day", lambda seen: seen.history.archived_days,
               ("storage.archive.days",), "archive_files"),
    MetricSpec("archived rows", lambda seen: seen.history.archived_rows, ("storage.archive.rows",)),
    MetricSpec("size of the file system that holds the data directory", lambda seen: seen.disk.total_bytes,
               ("storage.disk.total_bytes",),
               "disk_bytes"),
    MetricSpec("free space on the file system that holds the data directory", lambda seen: seen.disk.free_bytes,
               ("storage.disk.free_bytes",)),
    MetricSpec("1 if free space is below [disk] low_megabytes",
               lambda seen: seen.context.monitoring.disk().room != "plenty",
               metric="disk_low"),
    MetricSpec("1 if free space is below [disk] full_megabytes, so orders are rejected",
               lambda seen: seen.context.monitoring.disk().room == "full",
               metric="disk_full"),
    MetricSpec("1 if a scheduled backup failed on this node", NodeSample.backup_failed, metric="backup_failed"),
)  # fmt: skip


def _by_page() -> dict[str, list[tuple[list[str], MetricSpec]]]:
    pages: dict[str, list[tuple[list[str], MetricSpec]]] = {}
    for figure in METRICS:
        for place in figure.places:
            page, *path = place.split(".")
            pages.setdefault(page, []).append((path, figure))
    return pages


_PAGES: Final = _by_page()


def json_metrics(page: str, seen: NodeSample) -> dict[str, Any]:
    """Return the metrics that belong in one JSON monitoring response, as dicts nested by their dotted names."""
    answer: dict[str, Any] = {}
    for (*parts, key), figure in _PAGES[page]:
        part = answer
        for name in parts:
            part = part.setdefault(name, {})
        part[key] = figure.read(seen)
    return answer
