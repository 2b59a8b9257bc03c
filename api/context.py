"""The dependencies of the API server. `node.parts.api_context` builds them for `api.server.serve_api`."""

from __future__ import annotations

import secrets
import ssl
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from datetime import date
from functools import partial

from api.backend.publishing.hub import Hub
from api.http.tls import Handshakes
from api.identity.seals import Seals
from api.identity.tokens import TokenKeys
from api.mail import Mailer
from api.monitoring.server_errors import ServerErrors
from api.ports import (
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
from api.settings import ApiSettings, FundingSettings
from api.supervisor import Supervisor
from node.exchange.commands import Terms
from node.exchange.funds.returns import Revaluations
from node.exchange.machine import Machine
from node.market.tape import Tape
from qaexchange.bodies.admin.cluster import ScheduledBackups
from storage.release import RELEASE


async def _nothing_to_prepare(*instrument_ids: str) -> bool:
    """Return True: without a generated market, an instrument's data is always complete."""
    return True


async def _no_other_members() -> Sequence[MemberRules]:
    return ()


@dataclass(frozen=True, slots=True)
class ApiContext:
    """The parts of a node that its API server uses.

    `hub`, which distributes events to clients, must be given every log entry that the state machine applies, from the
    start of the log (`Hub.observe`).
    """

    node: str
    cluster: str
    machine: Machine
    tape: Tape
    hub: Hub
    replica: ReplicaPort
    backups: BackupsPort
    queries: QueriesPort
    sharing: RepairSourcePort
    vitals: StatsPort
    settings: ApiSettings
    funding: FundingSettings
    keys: TokenKeys
    clock: Clock
    random_bytes: Callable[[int], bytes] = field(default=secrets.token_bytes)
    seals: Seals = field(default_factory=Seals)  # without keys, users cannot set up 2FA
    post: Mailer | None = None  # None: mail is disabled
    certificate_days_left: Callable[[], int | None] = field(default=lambda: None)  # None: peers do not use TLS
    shown_days_left: Callable[[], int | None] = field(default=lambda: None)  # for the API certificate; None: no TLS
    tls: Handshakes | None = None  # None: plain HTTP
    # Verifies the API certificates of other nodes.
    trust: ssl.SSLContext = field(default_factory=partial(ssl.SSLContext, ssl.PROTOCOL_TLS_CLIENT))
    history_gaps: Callable[[], Sequence[tuple[int, int]]] = field(default=tuple)  # log ranges missing from history
    release: str = RELEASE
    demo: bool = False  # demo mode: bots trade, and any user may fund an account
    # asks the other members for their rules level
    ask_members: Callable[[], Awaitable[Sequence[MemberRules]]] = _no_other_members
    holiday_warning: Callable[[], str] = field(default=str)  # names calendars that are running out of holidays
    settlement_overdue_s: Callable[[], int] = field(default=int)
    settlement_warning: Callable[[], str] = field(default=str)  # empty unless the settlement is overdue
    margins_cover_a_day: bool = False  # reject instruments whose margin does not cover a day's price limit
    disk: Callable[[], DiskSpace] = field(default=DiskSpace)  # orders are rejected when the disk is full
    scheduled_backups: Callable[[], ScheduledBackups | None] = field(default=lambda: None)
    supervisor: Supervisor = field(default_factory=Supervisor)  # runs the tasks that safety does not depend on
    tracer: TracerPort | None = None  # None: nothing is traced
    player: PlayerPort | None = None  # None: recordings cannot be played
    workers: int = 0  # number of API worker processes
    worker_command: Sequence[str] = ()  # command line that starts an API worker
    begun: Callable[[], bool] = field(default=lambda: True)  # whether the exchange has been bootstrapped
    # Programs may pass the fields above by position, so new ones go below.
    health: HealthPort = field(default_factory=Unmonitored)
    evicted_counts: dict[bytes, int] = field(default_factory=dict)  # the cache of `api.queries.evicted_orders`
    ctp_port: Callable[[], int | None] = field(default=lambda: None)  # of the CTP front of `qaexchange up`
    live: LivePort | None = None  # None: live prices cannot be played
    # Await these before reading an instrument's quotes or chart. The generated market makes them on first use.
    prepare_quotes: Callable[..., Awaitable[object]] = _nothing_to_prepare  # takes any number of instrument ids
    prepare_chart: Callable[[str], Awaitable[bool]] = _nothing_to_prepare  # False: try again
    holidays: frozenset[date] = frozenset()  # of `cluster.toml`, for a calendar that a request adds
    # Returns the terms that `cluster.toml` gives the new months of EXCHANGE.product, or None if it lists none.
    configured_terms: Callable[[str], Terms | None] = field(default=lambda _product_id: None)
    password_threads: int = 1  # passwords that may be hashed at once
    next_settlement_ns: Callable[[], int] = field(default=int)  # of `[market] settle_at`; 0: none is scheduled
    # Takes a trading day and the time of its settlement. Returns True if the leader had to settle it by then.
    is_settlement_automatic: Callable[[int, int], bool] = field(default=lambda _day, _time_ns: False)
    # The cache of `api.queries.flow_values`: trading day -> the version of its history, and the result.
    revaluations: dict[int, tuple[object, Revaluations]] = field(default_factory=dict)
    server_errors: ServerErrors = field(default_factory=ServerErrors)
