"""The objects that all routes and sockets of an API server share."""

from __future__ import annotations

import time
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

import trio

from api.access.audit.trail import AuditTrail
from api.access.identity.attempt_limits import AttemptLimiter
from api.access.identity.forwarded import ClientAddresses
from api.access.identity.names import Names
from api.access.identity.passwords import Passwords
from api.access.identity.tokens import Tokens
from api.access.identity.unknown_users import UnknownUsers
from api.access.limits.concurrency import ConcurrencyLimiter
from api.access.limits.connections import Connections
from api.access.limits.defaults import CONSUMER_RETRY_MS, FORWARDED_MAX, FORWARDED_WAITS_MAX, METRICS_S
from api.access.limits.rate import CachedResponse, Rates
from api.base.settings import SecondFactor
from api.context.leader import Leadership
from api.context.monitoring.elections import Elections
from api.context.parts import ApiContext
from api.ctp.downloads import CtpDownloads
from api.diff.market_data.symbols import ContractsFile
from api.operations.commands.results import ResultBuilder
from api.operations.queries.all_accounts import AccountScanner
from api.operations.queries.risk_warnings import RiskWarnings
from api.socket_backend.interface import Backend
from api.transport.sockets.market import Market
from node.exchange.types import ROLES_MASK, Role

if TYPE_CHECKING:
    from api.transport.http.forwarding import Forwarder

FACTOR_ROLES: Final = {
    SecondFactor.OPTIONAL: 0,
    SecondFactor.ADMINISTRATORS: int(Role.ADMIN),
    SecondFactor.EVERYBODY: ROLES_MASK,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Services:
    """The shared objects of one API server, built by `api.server.app.services_for`."""

    context: ApiContext
    backend: Backend  # the sockets' interface to the exchange
    market: Market  # market data subscriptions
    tokens: Tokens
    factor_roles: int  # roles that require two-factor authentication
    names: Names
    passwords: Passwords
    unknown_users: UnknownUsers
    attempt_limiter: AttemptLimiter
    leadership: Leadership
    elections: Elections
    results: ResultBuilder
    in_flight: ConcurrencyLimiter
    uploads: ConcurrencyLimiter
    connections: Connections
    rates: Rates
    audit_trail: AuditTrail
    warnings: RiskWarnings
    scanner: AccountScanner
    contracts_file: ContractsFile
    client_addresses: ClientAddresses | None = None  # None: no forwarded request is accepted
    forwarder: Forwarder | None = None  # None without `[api] forward_to_leader`
    forwarding: ConcurrencyLimiter = field(
        default_factory=lambda: ConcurrencyLimiter("requests are being forwarded", FORWARDED_MAX)
    )
    # Apart from `forwarding`, so that waiting consumers of the change feed cannot keep orders out.
    forwarded_waits: ConcurrencyLimiter = field(
        default_factory=lambda: ConcurrencyLimiter(
            "forwarded requests wait for changes", FORWARDED_WAITS_MAX, retry_ms=CONSUMER_RETRY_MS
        )
    )
    metrics: CachedResponse = field(default_factory=lambda: CachedResponse(METRICS_S, time.monotonic))
    money_metrics: CachedResponse = field(default_factory=lambda: CachedResponse(METRICS_S, time.monotonic))
    pending_by_user: Counter[str] = field(default_factory=Counter)  # REST requests that await their commit
    # Held while an instrument is being listed.
    listing: trio.Lock = field(default_factory=trio.Lock)  # type: ignore[assignment]
    responses_by_status: Counter[int] = field(default_factory=Counter)  # of REST, for /metrics
    ctp: CtpDownloads = field(default_factory=CtpDownloads)
    # The locks of `api.rest.admin.serial`, for as long as a request uses them.
    locks: WeakValueDictionary[str, trio.Lock] = field(default_factory=WeakValueDictionary)
