"""The interfaces through which the API server uses the rest of its node."""

from __future__ import annotations

import math
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from datetime import date
from typing import Literal, NamedTuple, Protocol

from api.base.schemas.live import PlayLive
from consensus.errors import ConsensusError, Overloaded
from consensus.ports import (
    Changed,
    Durations,
    LoggedEntry,
    Member,
    MemberChange,
    ReadBasis,
    Receipt,
    ReplicaStatus,
    Role,
    Timings,
)
from node.exchange.commands import StartPlayback
from qaexchange.bodies.admin.cluster import Problem, ScheduledBackups

Outcome = list[Receipt] | ConsensusError


class ReplicaPort(Protocol):
    """The part of `consensus.replica.Replica` that the API server uses. The methods are documented there."""

    def propose(
        self, commands: Sequence[bytes], done: Callable[[Outcome], None], *, timeout_s: float | None = None
    ) -> None: ...

    async def submit(self, commands: Sequence[bytes], *, timeout_s: float | None = None) -> list[Receipt]: ...

    async def turn(self) -> None: ...

    def turn_at_once(self) -> bool: ...

    async def rest(self) -> None: ...

    def check_admission(self, count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None: ...

    def waiting_commands(self, part: bytes) -> list[bytes]: ...

    def can_search_waiting(self) -> bool: ...

    def crowded_out(self, count: int) -> None: ...

    async def read_barrier(self, *, timeout_s: float = 1.0) -> int: ...

    async def read_now(self, *, timeout_s: float = 1.0) -> ReadBasis: ...

    async def catch_up(self) -> bool: ...

    def holds_lease(self) -> bool: ...

    def time_ns(self) -> int: ...

    def log_time_ns(self) -> int: ...

    async def transfer(self, target: str | None = None, *, timeout_s: float = 2.0) -> str: ...

    async def transfer_through_leader(self, target: str | None, command: bytes) -> str: ...

    async def take_snapshot(self) -> int: ...

    async def change_members(self, change: MemberChange, *, timeout_s: float = 5.0) -> Changed: ...

    def status(self) -> ReplicaStatus: ...

    def members(self) -> tuple[Member, ...]: ...

    def timings(self) -> Timings | None: ...

    def entry(self, index: int) -> LoggedEntry | None: ...

    def add_role_listener(self, listener: Callable[[Role, str | None, int], None]) -> None: ...


class BackupsPort(Protocol):
    """The interface through which the API server streams backups. `node.backup.stream` implements and documents it."""

    @property
    def busy(self) -> bool: ...

    @property
    def newest_ns(self) -> int | None: ...

    def open(self, *, record: bool = True) -> AbstractAsyncContextManager[AsyncIterator[bytes]]: ...

    def open_log(self, first: int) -> AbstractAsyncContextManager[AsyncIterator[bytes]]: ...


# "page" is for lists (`api.operations.queries.history_pages.page`), and "series" for charts
# (`api.diff.market_data.history`).
Form = Literal["rows", "csv", "parquet", "json", "page", "series"]
Refusal = Literal["bad", "forbidden", "too_much", "failed", "busy", "too_long"]


class QueryRefused(Exception):
    """A history query was rejected or failed. `ended` means that it was killed for using too much time or memory."""

    def __init__(self, kind: Refusal, text: str, *, retry_ms: int = 500, ended: bool = False) -> None:
        super().__init__(text)
        self.kind = kind
        self.retry_ms = retry_ms
        self.ended = ended


class OwnQueryLimit(QueryRefused):
    """A history query was rejected because of the same user's other queries."""


@dataclass(frozen=True, slots=True)
class Requester:
    """The user who runs a history query. `routine` is True if the server built the query rather than the user."""

    user_id: str = ""
    routine: bool = False
    administrator: bool = False
    wait_s: float = math.inf  # the longest wait for a slot that the caller accepts
    is_bulk: bool = False  # one page of a long download, so other queries may overtake it


@dataclass(frozen=True, slots=True)
class QueryOutput:
    """The result of a query on the history database. `body` holds the chunks of a JSON array or of an export file.

    `truncated` is true if a row limit, the node's or the request's, cut off rows. `gaps` lists the inclusive ranges of
    log entries up to `log_index` that are missing from this node's history. For `notes`, `pruned` and `withheld`, see
    `qaexchange.bodies.history.QueryResult`.
    """

    columns: list[str]
    dtypes: list[str]
    body: list[bytes]
    row_count: int
    truncated: bool
    elapsed_ms: float
    log_index: int
    gaps: list[tuple[int, int]]
    notes: list[str] = field(default_factory=list)
    pruned: dict[str, tuple[int, int]] = field(default_factory=dict)
    withheld: list[str] = field(default_factory=list)
    total: int = 0  # length of the list that a page belongs to
    approximated: int = 0  # rows of a series that stand in for pruned trades


@dataclass(frozen=True, slots=True)
class QueryLimits:
    """The limits on history queries on one node."""

    processes: int = 2  # concurrent user queries; more are rejected (`node.history.query_quota`)
    seconds: float = 20.0  # per query
    rows_max: int = 10_000  # per response
    bytes_max: int = 8 * 1024 * 1024  # per response
    export_rows_max: int = 1_000_000
    export_bytes_max: int = 64 * 1024 * 1024
    memory_bytes: int = 1024 * 1024 * 1024  # per process, including its cache
    threads: int = 1  # polars threads per process


class SettledScope(NamedTuple):
    """Restricts a history query for a user who may see other users' past trading days, but not the current one.

    The user sees all rows of their `own` accounts, and rows of other accounts up to the trading day `until`. If the
    list `of` is given, the query is further limited to the accounts in it.
    """

    until: int
    own: list[str]
    of: list[str] | None = None


Scope = Mapping[str, list[str] | SettledScope | None]  # table -> visible accounts, or None for all


class QueriesPort(Protocol):
    """The interface for querying the history database. `node.history.query_pool` implements and documents it."""

    limits: QueryLimits

    async def ask(
        self, request: bytes, scope: Scope, form: Form = "rows", requester: Requester = ...
    ) -> QueryOutput: ...


class RepairSourcePort(Protocol):
    """Serves history rows to nodes that lack them. Implemented and documented in `node.history.repair_source`."""

    async def rows(self, start: bytes, end: bytes | None, first_index: int, last_index: int) -> bytes: ...

    def day(self, table: str, trading_day: int) -> tuple[str, AbstractAsyncContextManager[AsyncIterator[bytes]]]: ...


@dataclass(frozen=True, slots=True)
class HistoryStats:
    """Statistics of a node's history store. `waiting` counts applied commands that are not yet written as rows."""

    last_index: int
    durable_index: int
    waiting: int
    waiting_max: int  # above this, the node admits no new commands
    rows: int  # in files on disk
    bytes: int
    files: int
    memory_rows: int
    memory_bytes: int
    pending_bytes: int  # waiting for compaction
    archived_days: int
    archived_rows: int
    archived_bytes: int


@dataclass(frozen=True, slots=True)
class DiskStats:
    """The size and free space of the file system that holds the node's data directory."""

    total_bytes: int
    free_bytes: int  # available to non-root users


DiskLevel = Literal["plenty", "low", "full"]


class RecordingRefused(Exception):
    """A file of a market data recording cannot be stored, or the recording is incomplete or damaged."""


class PlayerPort(Protocol):
    """The interface for storing recorded market data and playing it back (`node.server.tasks.market.player`)."""

    problem: str  # why the playback cannot continue, or ""

    def reached_speed(self) -> float | None:
        """Return the playback's recent actual speed as a multiple of real time, or None if it is not known yet."""
        ...

    async def upload(self, content: bytes, *, copy: bool) -> str:
        """Store a file of recorded market data and return its digest. With `copy`, store it on the other nodes too.

        Raises RecordingRefused.
        """
        ...

    async def download(self, digest: str) -> bytes | None:
        """Return the content of a file of recorded market data, or None if this node does not have it."""
        ...

    async def start_command(self, digest: str, speed: int, paused: bool, request_id: str, by: str) -> StartPlayback:
        """Return the command that starts playing back recorded market data.

        Raises RecordingRefused if this node lacks one of the recording's files.
        """
        ...

    async def changed(self) -> None:
        """Wait for the next log entry that may have changed the status of the market data playback."""
        ...


class LivePort(Protocol):
    """The interface for playing live prices (`node.server.tasks.market.live_prices`)."""

    def is_silent(self) -> bool:
        """Return True while users are told that the live feed is lost."""
        ...

    def holidays(self) -> dict[str, list[date]]:
        """Return `LiveStatus.holidays`."""
        ...

    async def play(self, request: PlayLive, by: str) -> dict[str, str]:
        """Play a source's snapshots, and return `LiveStatus.skipped`. Raises ConsensusError."""
        ...

    async def stop(self, instrument_ids: Sequence[str]) -> None:
        """Withdraw the live quotes of these contracts, and stop watching them. Raises ConsensusError."""
        ...


class DiskSpace(NamedTuple):
    """The disk usage of a node. `refusal` is the reason for rejecting orders, or empty if they are accepted."""

    room: DiskLevel = "plenty"
    warning: str = ""
    refusal: str = ""


@dataclass(frozen=True, slots=True)
class StateMark:
    """The hash of the exchange's state after a selected log entry.

    Every node selects the same entries, so the hashes can be compared between nodes.
    """

    index: int
    digest: bytes


@dataclass(frozen=True, slots=True)
class WorkTimings:
    """The time that a node takes to apply log entries, publish their events and answer requests.

    Log replay at startup is not measured.
    """

    apply: Durations  # executing a committed entry
    fan_out: Durations  # passing its events to streams, books, bars and history
    answer: Durations  # handling a REST request, from its last byte to the response


class StatsPort(Protocol):
    """The interface for reading a node's statistics other than those of Raft (`node.server.observability.stats`)."""

    @property
    def started_ns(self) -> int: ...

    @property
    def orders(self) -> int: ...

    @property
    def rejects(self) -> Mapping[int, int]: ...

    @property
    def interpreted_because(self) -> str: ...

    @property
    def compiled_failed(self) -> bool: ...

    def orders_per_second(self) -> float | None: ...

    def history(self) -> HistoryStats: ...

    def disk(self) -> DiskStats: ...

    def answered(self, duration_s: float) -> None: ...

    def timings(self) -> WorkTimings: ...

    @property
    def mark(self) -> StateMark | None: ...


@dataclass(slots=True)
class Trace:
    """A traced request: one OpenTelemetry span, with a child span for the commit."""

    name: str
    trace_id: int
    span_id: int
    parent_id: int  # 0 for a root span
    began_ns: int  # wall clock
    submitted_ns: int = 0
    committed_ns: int = 0
    index: int = 0  # log index of its entry

    @property
    def traceparent(self) -> str:
        """The `traceparent` header value (https://www.w3.org/TR/trace-context/)."""
        return f"00-{self.trace_id:032x}-{self.span_id:016x}-01"

    def submits(self) -> None:
        self.submitted_ns = time.time_ns()

    def commits(self, index: int) -> None:
        self.index, self.committed_ns = index, time.time_ns()


class TracerPort(Protocol):
    """Request tracing, implemented and documented in `node.server.observability.tracing`."""

    def begin(self, name: str, traceparent: str = "", age_s: float = 0.0) -> Trace | None: ...

    def end(self, trace: Trace, status: int, *, failed: bool) -> None: ...


@dataclass(frozen=True, slots=True)
class MemberHistory:
    """The extent of a cluster member's history."""

    applied_index: int
    membership_version: int
    gaps: Sequence[tuple[int, int]] = ()  # ranges of log entries of which it lacks rows
    sources: Sequence[str] = ()  # the members that may have those rows
    fetching: bool = False  # it expects to get them from a running member


@dataclass(frozen=True, slots=True)
class MemberRules:
    """A cluster member's software release, and the newest version of the trading rules that it supports (`known`).

    `known` is 0 if the member did not report it, and `problem` then says why. `room` says how full its disk is, if
    reported.
    """

    name: str
    release: str = ""
    known: int = 0
    problem: str = ""
    room: str = ""
    leads: bool = False
    backups: ScheduledBackups | None = None  # None: it has no backup schedule
    history: MemberHistory | None = None  # None if it did not respond
    keeps_up: bool = True  # False if it says that its history is behind, or has stalled lately
    is_stalled: bool = False  # it says that its history or the disk of its log is stalled now
    settings: dict[str, str] | None = None  # checksums by key; None if it did not send them


class HealthPort(Protocol):
    """The interface through which the API reads the node's health."""

    def problems(self, status: ReplicaStatus) -> list[Problem]:
        """Return the node's current problems, the most severe first."""

    def is_fetching_history(self) -> bool:
        """Return True if missing history is expected from a running node."""

    def history_sources(self) -> Sequence[str]:
        """Return the members that may have the missing history."""

    def is_invariant_broken(self) -> bool:
        """Return True if the last snapshot that was written or loaded breaks an invariant."""

    def pause_warning(self) -> str:
        """Name the contracts whose stops have waited long for quotes, or return an empty string."""

    def blocked_commands(self) -> int:
        """Return the number of failed commands whose repeats this node rejects."""

    def settings_checksums(self) -> dict[str, str]:
        """Return the checksums of the settings that the leader compares."""

    def count_connection(self, is_full: bool) -> None:
        """Count an accepted connection. `is_full` means that the node is at its limit, or holds connections back."""


class Unmonitored:
    """The `HealthPort` of an API server that runs without a node around it."""

    def problems(self, status: ReplicaStatus) -> list[Problem]:
        return []

    def is_fetching_history(self) -> bool:
        return False

    def history_sources(self) -> Sequence[str]:
        return ()

    def is_invariant_broken(self) -> bool:
        return False

    def pause_warning(self) -> str:
        return ""

    def blocked_commands(self) -> int:
        return 0

    def settings_checksums(self) -> dict[str, str]:
        return {}

    def count_connection(self, is_full: bool) -> None:
        pass


class Clock(Protocol):
    """Wall-clock time, used for token expiry. Commands and timers use log time (`ReplicaPort.log_time_ns`)."""

    def wall_ns(self) -> int: ...
