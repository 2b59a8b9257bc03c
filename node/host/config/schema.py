"""Schema of `cluster.toml`: the type, range and default of each key. docs/configuration.md has their meanings."""

from __future__ import annotations

from datetime import date
from typing import Annotated, Final, Literal

import msgspec

from api.base.settings import ApiSettings, FundingSettings, MailSettings
from node.exchange.markets.generator_state import HISTORY_DAYS_MAX
from node.exchange.trading_day.calendar import HOLIDAYS_MAX
from node.exchange.types import INSTRUMENTS_MAX
from node.host.config.addresses import Address, BindAddress
from node.host.runtime.logs import LogFormat
from node.terms.contracts import ContractsConfig
from node.terms.listings import InstrumentConfig
from node.terms.whole_market import ProductsConfig

CONTRACTS_MAX: Final = 200  # maximum number of [[contracts]] tables
SECRETS_DIR: Final = "secrets"
ADMIN_USERNAME: Final = "admin"  # the administrator of a new cluster
TLS_DIR: Final = "tls"  # inside SECRETS_DIR
AUTHORITY: Final = "ca"  # base name of the CA's files in TLS_DIR, so no node may use it
LogLevel = Literal["DEBUG", "INFO", "WARNING", "ERROR"]
LOG_LEVELS: Final[tuple[LogLevel, ...]] = ("DEBUG", "INFO", "WARNING", "ERROR")
NODE_NAME: Final = r"^[A-Za-z0-9][A-Za-z0-9_-]{0,31}$"
TIME_OF_DAY: Final = r"^(([01][0-9]|2[0-3]):[0-5][0-9])?\Z"
WEB_ADDRESS: Final = r"^(https?://[^\s/]+\S*)?$"
TICK_TABLES: Final = ("quotes", "books", "trades")


class Section(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Base class for the tables of `cluster.toml`."""


class NodeConfig(Section, frozen=True):
    """One `[[nodes]]` table: a node's name, Raft address and API address.

    Nodes without `joins` are the initial members and must be the same in every copy of the file. After that, the log
    defines the membership (`consensus.members.membership`), and these tables only supply addresses.
    """

    name: Annotated[str, msgspec.Meta(pattern=NODE_NAME)]
    raft: Address
    api: Address
    joins: bool = False  # added to an existing cluster with `qaexchange node add`
    # Bind addresses, if they differ from the advertised ones, as behind NAT or in a container.
    raft_listen: BindAddress | None = None
    api_listen: BindAddress | None = None
    fix: Address | None = None  # None: this node does not serve FIX
    fix_listen: BindAddress | None = None

    @property
    def raft_bind(self) -> Address:
        """The bind address for peer connections."""
        return self.raft_listen or self.raft

    @property
    def api_bind(self) -> Address:
        """The bind address of the API server."""
        return self.api_listen or self.api

    @property
    def fix_bind(self) -> Address | None:
        """The bind address of the FIX acceptor, or None if FIX is off."""
        return self.fix_listen or self.fix

    @property
    def is_public(self) -> bool:
        """True if other machines can reach the API server."""
        address = self.api_bind
        return not (address.is_loopback or address.host == "localhost")

    @property
    def api_url(self) -> str:
        return f"http://{self.api}"


class SecureNodeConfig(NodeConfig, frozen=True):
    """A node whose API uses TLS, as set for all nodes by `[tls] clients`."""

    @property
    def api_url(self) -> str:
        return f"https://{self.api}"


class RaftConfig(Section, frozen=True):
    """The `[raft]` table: timeouts, group commit limits and log retention."""

    heartbeat_ms: Annotated[int, msgspec.Meta(ge=5, le=5_000)] = 40
    election_min_ms: Annotated[int, msgspec.Meta(ge=20, le=60_000)] = 300
    election_max_ms: Annotated[int, msgspec.Meta(ge=20, le=60_000)] = 600
    submit_timeout_ms: Annotated[int, msgspec.Meta(ge=50, le=60_000)] = 1_500
    entry_commands_max: Annotated[int, msgspec.Meta(ge=1, le=4_096)] = 512
    entry_bytes_max: Annotated[int, msgspec.Meta(ge=1_024, le=65_536)] = 65_536
    entries_in_flight_max: Annotated[int, msgspec.Meta(ge=1, le=64)] = 8
    waiting_commands_max: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 20_000
    snapshot_entries: Annotated[int, msgspec.Meta(ge=10, le=100_000_000)] = 100_000
    snapshot_bytes: Annotated[int, msgspec.Meta(ge=65_536, le=2**40)] = 134_217_728
    log_entries_kept: Annotated[int, msgspec.Meta(ge=0, le=100_000_000)] = 20_000
    log_entries_max: Annotated[int, msgspec.Meta(ge=1, le=1_000_000_000)] = 1_000_000
    log_bytes_max: Annotated[int, msgspec.Meta(ge=16_777_216, le=2**40)] = 536_870_912
    install_bytes_max: Annotated[int, msgspec.Meta(ge=65_536, le=2**50)] = 68_719_476_736
    install_patience_ms: Annotated[int, msgspec.Meta(ge=1_000, le=86_400_000)] = 120_000


class MarketConfig(Section, frozen=True):
    """The `[market]` table: holidays, the settlement time and checks that apply to all instruments."""

    holidays: Annotated[tuple[date, ...], msgspec.Meta(max_length=HOLIDAYS_MAX)] = ()  # besides weekends
    published_holidays: bool = False  # also use the holidays in `products.toml`
    settle_at: Annotated[str, msgspec.Meta(pattern=TIME_OF_DAY)] = ""  # in Shanghai; empty: manual settlement
    margins_cover_a_day: bool = False  # reject instruments whose margin is below the largest daily move


class DemoConfig(Section, frozen=True):
    """The `[demo]` table: the simulated market and the demo traders of `qaexchange up`."""

    traders: Annotated[int, msgspec.Meta(ge=0, le=200)] = 4
    orders_per_second: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 20  # total for all traders
    seed: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)] = 7
    history_days: Annotated[int, msgspec.Meta(ge=0, le=HISTORY_DAYS_MAX)] = 60
    ctp_port: Annotated[int, msgspec.Meta(ge=0, le=65_535)] = 0  # 0: derived from the API ports


class TlsConfig(Section, frozen=True):
    """The `[tls]` table: security of peer and client connections.

    Plain peer connections are unauthenticated, so they must be chosen explicitly and stay on loopback. Paths name PEM
    files relative to the configuration. Without them, the cluster's own CA also issues the API certificates
    (`node.host.security.api_tls`).
    """

    links: Literal["mutual", "plain"] = "mutual"
    clients: Literal["plain", "tls"] = "plain"
    allow_unencrypted: bool = False  # see `node.host.security.exposure`
    certificate: Annotated[str, msgspec.Meta(max_length=4_096)] = ""
    key: Annotated[str, msgspec.Meta(max_length=4_096)] = ""
    authority: Annotated[str, msgspec.Meta(max_length=4_096)] = ""  # CA of `certificate`, if not trusted already
    # Extra host names and IP addresses for the certificates that `qaexchange init` issues, such as a load balancer's.
    names: Annotated[tuple[str, ...], msgspec.Meta(max_length=100)] = ()


class HistoryConfig(Section, frozen=True):
    """The `[history]` table: retention and query limits."""

    keep_days: Annotated[int, msgspec.Meta(ge=1, le=1_000)] = 5  # older settled days are archived
    archive_days: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 0  # 0: keep all
    queries_max: Annotated[int, msgspec.Meta(ge=1, le=16)] = (
        2  # concurrent query processes; two more are reserved (`node.history.query_quota`)
    )
    query_seconds: Annotated[int, msgspec.Meta(ge=1, le=600)] = 20
    query_rows_max: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 10_000
    query_megabytes: Annotated[int, msgspec.Meta(ge=256, le=1_048_576)] = 1_024  # per query process
    query_threads: Annotated[int, msgspec.Meta(ge=1, le=64)] = 1  # per query process
    export_rows_max: Annotated[int, msgspec.Meta(ge=1, le=10_000_000)] = 1_000_000
    export_megabytes: Annotated[int, msgspec.Meta(ge=1, le=1_024)] = 64
    archive_days_by_table: dict[str, int] = {}  # overrides `archive_days`
    new_exchange_tick_days: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 0  # 0: like the other tables

    def retention(self, created_at_level: int) -> dict[str, int]:
        """Return the archived days to keep for each table that does not follow `archive_days`.

        `created_at_level` is from the exchange's state. It is 0 if a release before 0.11.0 created the exchange.
        """
        days = self.new_exchange_tick_days if created_at_level else 0
        return dict.fromkeys(TICK_TABLES if days else (), days) | self.archive_days_by_table


class DiskConfig(Section, frozen=True):
    """The `[disk]` table: free space thresholds (`node.server.tasks.health.disk_space`); 0 disables a threshold."""

    low_megabytes: Annotated[int, msgspec.Meta(ge=0, le=2**30)] = 2_048  # warn below this
    full_megabytes: Annotated[int, msgspec.Meta(ge=0, le=2**30)] = 256  # reject orders below this


NO_BACKUPS: Final = "none"  # as `[backup] to`: the operator has chosen to have none


class BackupConfig(Section, frozen=True):
    """The `[backup]` table: the destination, schedule and retention of backups (`node.backup.scheduler`).

    A backup is kept if it is one of the newest `keep_last`, or younger than `keep_days`.
    """

    to: Annotated[str, msgspec.Meta(max_length=4_096)] = ""  # a directory or s3://BUCKET/PREFIX; empty: off
    every_minutes: Annotated[int, msgspec.Meta(ge=1, le=527_040)] = 1_440
    keep_last: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 7
    keep_days: Annotated[int, msgspec.Meta(ge=0, le=36_500)] = 0
    endpoint: Annotated[str, msgspec.Meta(max_length=1_024)] = ""  # URL of the S3-compatible storage
    region: Annotated[str, msgspec.Meta(min_length=1, max_length=64)] = "us-east-1"
    addressing: Literal["path", "virtual"] = "path"  # the bucket's name goes in the URL's path, or in its host
    log_every_seconds: Annotated[int, msgspec.Meta(ge=0, le=3_600)] = 60  # `node.backup.log_shipping`; 0: off
    keep_log_days: Annotated[int, msgspec.Meta(ge=0, le=90)] = 7  # the newest backup's log is always kept


class LogConfig(Section, frozen=True):
    level: LogLevel = "INFO"
    format: LogFormat = "text"


class TracingConfig(Section, frozen=True):
    """The `[tracing]` table. Tracing is off unless `endpoint` or OTEL_EXPORTER_OTLP_ENDPOINT is set."""

    endpoint: Annotated[str, msgspec.Meta(pattern=WEB_ADDRESS, max_length=4_096)] = ""
    one_in: Annotated[int, msgspec.Meta(ge=0, le=1_000_000_000)] = 1_000  # sampling rate for untraced requests


class ClusterTable(Section, frozen=True):
    id: Annotated[str, msgspec.Meta(pattern=NODE_NAME)]
    data_dir: Annotated[str, msgspec.Meta(min_length=1, max_length=4_096)] = "data"


class File(Section, frozen=True):
    """The whole `cluster.toml` document."""

    cluster: ClusterTable
    nodes: Annotated[tuple[NodeConfig, ...], msgspec.Meta(min_length=1)]
    raft: RaftConfig = RaftConfig()
    api: ApiSettings = ApiSettings()
    accounts: FundingSettings = FundingSettings()
    market: MarketConfig = MarketConfig()
    demo: DemoConfig = DemoConfig()
    history: HistoryConfig = HistoryConfig()
    disk: DiskConfig = DiskConfig()
    backup: BackupConfig = BackupConfig()
    log: LogConfig = LogConfig()
    tls: TlsConfig = TlsConfig()
    tracing: TracingConfig = TracingConfig()
    mail: MailSettings = MailSettings()
    instruments: Annotated[tuple[InstrumentConfig, ...], msgspec.Meta(max_length=INSTRUMENTS_MAX)] = ()
    contracts: Annotated[tuple[ContractsConfig, ...], msgspec.Meta(max_length=CONTRACTS_MAX)] = ()
    products: ProductsConfig = ProductsConfig()
