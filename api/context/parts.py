"""The dependencies of the API server. `node.server.parts.api_context` builds them for `api.server.app.serve_api`."""

from __future__ import annotations

import secrets
import ssl
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from datetime import date
from functools import partial
from typing import Final, NamedTuple

from cachetools import LRUCache

from api.access.identity.mail import Mailer
from api.access.identity.seals import Seals
from api.access.identity.tokens import TokenKeys
from api.access.limits.concurrency import ConcurrencyLimiter
from api.access.limits.defaults import CONSUMER_RETRY_MS, USER_WAITING_CONSUMERS_MAX, WAITING_CONSUMERS_MAX
from api.access.tls import Handshakes
from api.base.change_ports import ChangesPort
from api.base.ports import (
    BackupsPort,
    Clock,
    DiskSpace,
    HealthPort,
    LivePort,
    MemberRules,
    PlayerPort,
    QueriesPort,
    RepairSourcePort,
    ReplicaPort,
    StatsPort,
    TracerPort,
    Unmonitored,
)
from api.base.settings import ApiSettings, FundingSettings
from api.context.monitoring.server_errors import ServerErrors
from api.context.shared_standings import SharedStandings
from api.context.supervisor import Supervisor
from api.socket_backend.publishing.hub import Hub
from node.exchange.commands import Terms
from node.exchange.funds.returns import Revaluations
from node.exchange.machine import Machine
from node.terms.contracts import ContractsConfig
from node.views.tape import Tape
from qaexchange.bodies.admin.cluster import ScheduledBackups
from storage.release import RELEASE

LIST_COUNTS_MAX: Final = 20_000


class CountedRows(NamedTuple):
    """The number of rows that a list had at one time."""

    rows: int
    last_key: int  # every later row has a higher key
    time_ns: int


async def _nothing_to_prepare(*instrument_ids: str) -> bool:
    """Return True: without a generated market, an instrument's data is always complete."""
    return True


async def _no_other_members() -> Sequence[MemberRules]:
    return ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Security:
    """The node's keys, certificates and source of randomness."""

    keys: TokenKeys
    seals: Seals = field(default_factory=Seals)  # without keys, users cannot set up 2FA
    tls: Handshakes | None = None  # None: plain HTTP
    # Verifies the API certificates of other nodes.
    trust: ssl.SSLContext = field(default_factory=partial(ssl.SSLContext, ssl.PROTOCOL_TLS_CLIENT))
    peer_days_left: Callable[[], int | None] = field(default=lambda: None)  # None: peers do not use TLS
    api_days_left: Callable[[], int | None] = field(default=lambda: None)  # None: the API does not use TLS
    random_bytes: Callable[[int], bytes] = field(default=secrets.token_bytes)


@dataclass(frozen=True, slots=True, kw_only=True)
class HistorySources:
    """The node's history, and cached results of its queries."""

    queries: QueriesPort
    changes: ChangesPort
    waiting_consumers: ConcurrencyLimiter = field(
        default_factory=partial(
            ConcurrencyLimiter,
            "requests wait for changes",
            WAITING_CONSUMERS_MAX,
            USER_WAITING_CONSUMERS_MAX,
            retry_ms=CONSUMER_RETRY_MS,
        )
    )
    repair_source: RepairSourcePort  # serves rows to members that lack them
    gaps: Callable[[], Sequence[tuple[int, int]]] = field(default=tuple)  # ranges of log entries that it lacks
    # The cache of `api.operations.queries.whole_lists`, by a digest of the list.
    list_counts: LRUCache[bytes, CountedRows] = field(default_factory=lambda: LRUCache(LIST_COUNTS_MAX))
    # The cache of `api.operations.queries.flow_values`: trading day -> the version of its history, and the result.
    revaluations: dict[int, tuple[object, Revaluations]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSources:
    """The backups that clients download, and the status of the scheduled ones."""

    streams: BackupsPort
    scheduled: Callable[[], ScheduledBackups | None] = field(default=lambda: None)


@dataclass(frozen=True, slots=True, kw_only=True)
class MarketSources:
    """The generated, recorded and live markets."""

    is_bootstrapped: Callable[[], bool] = field(default=lambda: True)  # has its administrator and instruments
    player: PlayerPort | None = None  # None: recordings cannot be played
    live: LivePort | None = None  # None: live prices cannot be played
    # Await these before reading an instrument's quotes or chart. The generated market makes them on first use.
    prepare_quotes: Callable[..., Awaitable[object]] = _nothing_to_prepare  # takes any number of instrument ids
    prepare_chart: Callable[[str], Awaitable[bool]] = _nothing_to_prepare  # False: try again


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """The holidays and the automatic settlement."""

    holidays: frozenset[date] = frozenset()  # of `cluster.toml`, for a calendar that a request adds
    holiday_warning: Callable[[], str] = field(default=str)  # names calendars that are running out of holidays
    next_settlement_ns: Callable[[], int] = field(default=int)  # of `[market] settle_at`; 0: none is scheduled
    settlement_overdue_s: Callable[[], int] = field(default=int)
    settlement_warning: Callable[[], str] = field(default=str)  # empty unless the settlement is overdue
    # Takes a trading day and the time of its settlement. Returns True if the leader had to settle it by then.
    is_settlement_automatic: Callable[[int, int], bool] = field(default=lambda _day, _time_ns: False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """The settings in `cluster.toml` for funding and for instruments' terms, and those that the status shows."""

    funding: FundingSettings
    raft: dict[str, int] = field(default_factory=dict)  # the `[raft]` table
    demo: bool = False  # bots trade, and any user may fund an account
    margins_cover_a_day: bool = False  # reject instruments whose margin does not cover a day's price limit
    # Returns the terms of the new months of EXCHANGE.product, or None if the file lists none.
    configured_terms: Callable[[str], Terms | None] = field(default=lambda _product_id: None)
    # Returns the table from which the exchange lists the months of EXCHANGE.product, or None if it lists none.
    configured_product: Callable[[str], ContractsConfig | None] = field(default=lambda _product_id: None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Monitoring:
    """The health, statistics and traces of the node, and the state of the other members."""

    stats: StatsPort
    health: HealthPort = field(default_factory=Unmonitored)
    server_errors: ServerErrors = field(default_factory=ServerErrors)
    disk: Callable[[], DiskSpace] = field(default=DiskSpace)  # orders are rejected when the disk is full
    ask_members: Callable[[], Awaitable[Sequence[MemberRules]]] = _no_other_members
    tracer: TracerPort | None = None  # None: nothing is traced


@dataclass(frozen=True, slots=True, kw_only=True)
class Process:
    """The node's background tasks, threads and child processes."""

    supervisor: Supervisor = field(default_factory=Supervisor)  # runs the tasks that safety does not depend on
    mailer: Mailer | None = None  # None: mail is disabled
    boot_id: str = ""  # changes when the machine starts
    workers: int = 0  # number of API worker processes
    worker_command: Sequence[str] = ()  # command line that starts an API worker
    password_threads: int = 1  # passwords that may be hashed at once
    ctp_port: Callable[[], int | None] = field(default=lambda: None)  # of the CTP front of `qaexchange up`


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiContext:
    """The parts of a node that its API server uses.

    `hub`, which distributes events to clients, must be given every log entry that the state machine applies, from the
    start of the log (`Hub.observe`).
    """

    node: str
    cluster: str
    release: str = RELEASE
    settings: ApiSettings
    clock: Clock

    machine: Machine
    tape: Tape
    hub: Hub
    replica: ReplicaPort

    security: Security
    history: HistorySources
    backups: BackupSources
    policy: Policy
    monitoring: Monitoring
    market: MarketSources = field(default_factory=MarketSources)
    schedule: Schedule = field(default_factory=Schedule)
    process: Process = field(default_factory=Process)
    standings: SharedStandings = field(default_factory=SharedStandings)
