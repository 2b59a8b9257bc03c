"""The `[api]`, `[accounts]` and `[mail]` tables of `cluster.toml`.

`node.host.config.loader` validates the file against these declarations, and the API server uses the resulting objects.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated, Final, Literal

import msgspec

from node.exchange.types import TEXT_MAX

ORIGINS_MAX: Final = 100
BANKS_MAX: Final = 100
WORKERS_MAX: Final = 16
AUTO: Final = r"^auto$"
DIRECTORY: Final = r"^(/[^\x00]*)?$"  # an absolute path, or empty
PASSWORD_COST_MIN: Final = 10  # below this, a stolen hash is too easy to crack
# See `api.access.limits.request_cost`. At 500 requests per second, this many rows per request use 10% of
# the node's thread.
ROWS_PER_REQUEST: Final = 40

CtpFront = Annotated[str, msgspec.Meta(pattern=r"^tcp://[^\s/]{1,200}:[0-9]{1,5}$")]


class SecondFactor(StrEnum):
    """The setting that selects which users must use two-factor authentication."""

    OPTIONAL = "optional"
    ADMINISTRATORS = "administrators"
    EVERYBODY = "everybody"


class ApiSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Settings of the API server. `api.rest.limit_list` describes what happens when each limit is exceeded."""

    token_hours: Annotated[int, msgspec.Meta(ge=1, le=720)] = 24
    login_days: Annotated[int, msgspec.Meta(ge=1, le=3_650)] = 30  # tokens can be refreshed this long after login
    idle_minutes: Annotated[int, msgspec.Meta(ge=0, le=43_200)] = 0  # idle timeout of a login; 0 disables it
    # Users who must use 2FA. Until they set it up, their logins can do nothing else. API keys are exempt.
    second_factor: SecondFactor = SecondFactor.OPTIONAL
    password_cost: Annotated[int, msgspec.Meta(ge=PASSWORD_COST_MIN, le=16)] = 12  # bcrypt cost
    refuse_common_passwords: bool = True  # for new users; a password change always refuses them
    password_for_keys: bool = False  # a recent login never stands in for the password
    open_registration: bool = True  # anybody may register; otherwise only administrators create users
    body_bytes_max: Annotated[int, msgspec.Meta(ge=1_024, le=16_777_216)] = 1_048_576
    frame_bytes_max: Annotated[int, msgspec.Meta(ge=1_024, le=16_777_216)] = 65_536
    heartbeat_seconds: Annotated[int, msgspec.Meta(ge=1, le=300)] = 5
    user_sockets_max: Annotated[int, msgspec.Meta(ge=1, le=100_000)] = 200  # open sockets per user
    connections_max: Annotated[int, msgspec.Meta(ge=1, le=100_000)] = 2_000
    address_connections_max: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 1_500  # 0: only the total applies
    # Rate limits. 0 means no limit.
    requests_per_second: Annotated[int, msgspec.Meta(ge=0, le=1_000_000)] = 500  # per user
    address_requests_per_second: Annotated[int, msgspec.Meta(ge=0, le=1_000_000)] = 100  # unauthenticated
    # Per user, in large responses (`api.access.limits.request_cost`). "auto" is 40 times `requests_per_second`.
    rows_per_second: Annotated[int, msgspec.Meta(ge=0, le=100_000_000)] | Annotated[str, msgspec.Meta(pattern=AUTO)] = (
        "auto"
    )
    rows_busy_percent: Annotated[int, msgspec.Meta(ge=0, le=100)] = 50  # charge rows above this load; 0: always
    # Per user across all sockets, for requests other than orders, cancels and modifications.
    socket_requests_per_second: Annotated[int, msgspec.Meta(ge=0, le=10_000_000)] = 5_000
    # Per user across all connections. Twice as many cancels and modifications are allowed.
    orders_per_second: Annotated[int, msgspec.Meta(ge=0, le=10_000_000)] = 50_000
    allowed_origins: Annotated[tuple[str, ...], msgspec.Meta(max_length=ORIGINS_MAX)] = ()
    # Addresses and networks of the proxies whose X-Forwarded-For header is trusted.
    trusted_proxies: Annotated[tuple[str, ...], msgspec.Meta(max_length=ORIGINS_MAX)] = ()
    # Followers forward REST requests and `/ws` to the leader instead of answering 421: for a load balancer.
    forward_to_leader: bool = False
    # Worker processes that serve `/ws`. "auto" means none.
    workers: Annotated[int, msgspec.Meta(ge=0, le=WORKERS_MAX)] | Annotated[str, msgspec.Meta(pattern=AUTO)] = "auto"
    # Serve simple requests and WebSockets without Hypercorn and Quart, at less CPU. API workers need it.
    fast_path: bool = True
    public_fund_metrics: bool = True  # /metrics shows the insurance fund and the debts without a login
    public_market_data: bool = False  # serve quotes and charts to unauthenticated clients
    # After this long without a leader, a node may have missed revocations and rejects authenticated requests.
    stale_seconds_max: Annotated[int, msgspec.Meta(ge=1, le=86_400)] = 15
    # Directory for shared-memory market data (`api.shm`). Empty disables it.
    shared_memory: Annotated[str, msgspec.Meta(pattern=DIRECTORY, max_length=200)] = ""
    # Addresses that the web pages show to users of CTP programs.
    ctp_fronts: Annotated[tuple[CtpFront, ...], msgspec.Meta(max_length=16)] = ()

    @property
    def row_rate(self) -> int:
        """The limit on result rows per second and user, with the setting "auto" resolved to a number."""
        rows = self.rows_per_second
        return ROWS_PER_REQUEST * self.requests_per_second if isinstance(rows, str) else rows


class Bank(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A bank that users can transfer money to and from."""

    id: Annotated[str, msgspec.Meta(min_length=1, max_length=TEXT_MAX)]
    name: Annotated[str, msgspec.Meta(min_length=1, max_length=TEXT_MAX)]


class FundingSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Settings for deposits and withdrawals.

    Unless `self_service_funding` is set, funding an account requires the DepositWithdraw permission.
    """

    self_service_funding: bool = False
    banks: Annotated[tuple[Bank, ...], msgspec.Meta(max_length=BANKS_MAX)] = ()


class MailSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The SMTP server for password resets and for notices of new logins and API keys."""

    host: Annotated[str, msgspec.Meta(max_length=253)] = ""  # empty disables mail
    port: Annotated[int, msgspec.Meta(ge=1, le=65_535)] = 587
    tls: Literal["starttls", "tls", "none"] = "starttls"  # "none" is allowed only for a local server
    user: Annotated[str, msgspec.Meta(max_length=TEXT_MAX)] = ""  # empty: no SMTP authentication
    sender: Annotated[str, msgspec.Meta(max_length=254)] = ""
    pages: Annotated[str, msgspec.Meta(max_length=200)] = ""  # base URL for links; empty: the sending node
