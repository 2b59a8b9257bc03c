"""Loader for a cluster's configuration: reads `cluster.toml`, applies environment overrides and validates it.

Unknown keys are errors. Every error names the file, the dotted key, its value and a remedy. Decimals are read exactly.
The variables in `ENVIRONMENT` override the file; docs/configuration.md describes them.
"""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import date
from decimal import Decimal, InvalidOperation
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from api.base.schemas.trading import read_coerced
from api.base.settings import AUTO, DIRECTORY, WORKERS_MAX, ApiSettings, FundingSettings, MailSettings
from consensus.ports import Member
from node.exchange.commands import ListInstrument, SetCalendar, SetPriceBand, is_added
from node.host.config.addresses import Address, BindAddress
from node.host.config.messages import explain, without
from node.host.config.schema import (
    AUTHORITY,
    LOG_LEVELS,
    NO_BACKUPS,
    NODE_NAME,
    SECRETS_DIR,
    TIME_OF_DAY,
    TLS_DIR,
    WEB_ADDRESS,
    BackupConfig,
    ClusterTable,
    DemoConfig,
    DiskConfig,
    File,
    HistoryConfig,
    LogConfig,
    LogLevel,
    MarketConfig,
    NodeConfig,
    RaftConfig,
    SecureNodeConfig,
    TlsConfig,
    TracingConfig,
)
from node.host.config.validation import ANY_MONTH, check_majority, contradictions
from node.host.errors import ConfigError
from node.host.runtime.logs import LogFormat
from node.host.runtime.text_files import text_of
from node.terms.contracts import ContractsConfig
from node.terms.decimals import Exact, TermError
from node.terms.listings import INSTRUMENT_ID_PATTERN, InstrumentConfig, state_day
from node.terms.products import EXCHANGE_PATTERN, PRODUCT_PATTERN, shipped
from node.terms.whole_market import AddedContracts, ProductsConfig, extended

if TYPE_CHECKING:
    from node.exchange.state import State

__all__ = [
    "ANY_MONTH",
    "AUTHORITY",
    "CERTIFICATE_WARN_DAYS",
    "CLASSROOM",
    "ENVIRONMENT",
    "LOCAL_FILE",
    "NODE_NAME",
    "SECRETS_DIR",
    "Address",
    "ClusterConfig",
    "DemoConfig",
    "NodeConfig",
    "check_config",
    "config_of",
    "find_config",
    "load_config",
    "tables_of",
]

FILE_BYTES_MAX: Final = 4 * 1024 * 1024
ERRORS_MAX: Final = 20  # reported in one run
CERTIFICATE_WARN_DAYS: Final = 30
LOCAL_FILE: Final = "cluster.local.toml"  # used in place of a cluster.toml that git tracks
CLASSROOM: Final = "QAEXCHANGE_CLASSROOM"  # set by `up --classroom`
ENVIRONMENT: Final = ("QAEXCHANGE_CONFIG", "QAEXCHANGE_DATA_DIR", "QAEXCHANGE_JWT_KEYS", "QAEXCHANGE_LOG_LEVEL")

NO_MAIL: Final = MailSettings()
NO_PRODUCTS: Final = ProductsConfig()
_PATTERN_HINTS: Final = {  # error message for each regex pattern
    AUTO: f'must be "auto", or a number from 0 to {WORKERS_MAX}',
    DIRECTORY: "must be the full path of a directory, like /dev/shm/qaexchange",
    TIME_OF_DAY: 'must be a time like "15:30", or "" for manual settlement',
    WEB_ADDRESS: "must be an address like http://127.0.0.1:4318",
    NODE_NAME: "must be 1 to 32 letters, digits, - or _, the first a letter or digit",
    INSTRUMENT_ID_PATTERN: "must be EXCHANGE.code, like SHFE.cu2701",
    PRODUCT_PATTERN: "must be 1 to 16 letters or digits, like cu",
    EXCHANGE_PATTERN: "must be 2 to 8 capital letters, like SHFE",
}


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """A validated, immutable configuration. Paths are absolute."""

    path: Path  # the cluster.toml that was loaded
    id: str
    data_dir: Path
    nodes: tuple[NodeConfig, ...]
    raft: RaftConfig
    api: ApiSettings
    accounts: FundingSettings
    market: MarketConfig
    demo: DemoConfig
    history: HistoryConfig
    disk: DiskConfig
    backup: BackupConfig
    instruments: tuple[InstrumentConfig, ...]
    contracts: tuple[ContractsConfig, ...]
    log_level: LogLevel
    tls: TlsConfig
    jwt_keys_path: Path
    tracing: TracingConfig
    log_format: LogFormat = "text"
    mail: MailSettings = NO_MAIL
    classroom: bool = False  # started by `up --classroom`
    has_demo_seed: bool = False  # the file sets `demo.seed`
    declines_backups: bool = False  # the file has `[backup] to = "none"`, and `backup.to` is empty
    form_without: tuple[str, ...] = ()  # the nodes named by `serve --form-without`
    products: ProductsConfig = NO_PRODUCTS

    @property
    def is_local(self) -> bool:
        """True if all nodes share one loopback address, as those of `qaexchange up` do."""
        return all(node.raft.is_loopback and node.raft.host == self.nodes[0].raft.host for node in self.nodes)

    @property
    def founders(self) -> tuple[NodeConfig, ...]:
        """The cluster's initial members."""
        return tuple(node for node in self.nodes if not node.joins)

    @property
    def secrets_dir(self) -> Path:
        return self.data_dir / SECRETS_DIR

    @property
    def tls_dir(self) -> Path:
        return self.secrets_dir / TLS_DIR

    def check_beginning(self) -> None:
        """Raise ConfigError unless the number of initial members is valid for a new cluster."""
        try:
            check_majority(len(self.founders))
        except TermError as error:
            raise ConfigError(f"{self.path}: {error}") from None

    def node(self, name: str) -> NodeConfig:
        """Return the node called `name`. Raises ConfigError, listing the known names, if there is none."""
        for node in self.nodes:
            if node.name == name:
                return node
        raise ConfigError(f"{self.path}: no node {name!r}; it has {', '.join(node.name for node in self.nodes)}")

    def node_dir(self, name: str) -> Path:
        """Return a node's data directory."""
        return self.data_dir / self.node(name).name

    def log_path(self, name: str) -> Path:
        """Return the log file that a node writes when `qaexchange up` or another parent process starts it."""
        return self.node_dir(name) / "log" / "node.log"

    def members(self, name: str, disk: str = "", *, joining: bool = False, token_key: str = "") -> tuple[Member, ...]:
        """Return the initial Raft membership for node `name`.

        If `joining`, also include the nodes that join later, as non-voters.
        """
        return tuple(
            Member(
                name=node.name,
                host=node.raft.host,
                port=node.raft.port,
                api_url=node.api_url,
                disk=disk if node.name == name else "",
                voter=not node.joins,
                token_key=token_key if node.name == name else "",
            )
            for node in self.nodes
            if joining or not node.joins
        )

    @property
    def holidays(self) -> frozenset[date]:
        """The market holidays in `cluster.toml`, plus those bundled with this release if `[market] published_holidays`
        is true.
        """
        published = shipped().holidays if self.market.published_holidays else ()
        return frozenset((*self.market.holidays, *published))

    def standing_months(self, state: State) -> dict[str, int]:
        """Return the number of months that are always quoted, for each product to which `[products]` adds months.

        Those months stay listed if `[products]` is turned off later.
        """
        adds = self.products.applies_to(state) or any(is_added(one.terms) for one in state.instruments.values())
        tables = extended(self.contracts, self.products) if adds else ()
        return {f"{one.exchange}.{one.product}": one.own_months for one in tables if isinstance(one, AddedContracts)}

    def market_commands(self) -> list[SetCalendar | ListInstrument | SetPriceBand]:
        """Return the commands that set up the market: calendars, then instruments, then price bands.

        Contract months are not included: they depend on the date, so `node.server.tasks.market.rollover` creates them.
        """
        listed = [instrument.command() for instrument in self.instruments]
        holidays = sorted(map(state_day, self.holidays))
        known = shipped().calendars
        contracts = extended(self.contracts, self.products) if self.products.all else self.contracts
        calendars = [*(terms.calendar for terms in listed), *(contract.calendar for contract in contracts)]
        used = dict.fromkeys(calendar for calendar in calendars if calendar)
        bands = [band for instrument in self.instruments if (band := instrument.band()) is not None]
        return [*(msgspec.structs.replace(known[calendar], holidays=holidays) for calendar in used), *listed, *bands]


def find_config(path: Path | None = None, environ: Mapping[str, str] | None = None) -> Path:
    """Return the path of the configuration file: `path` if given, else $QAEXCHANGE_CONFIG, else `./cluster.local.toml`
    if it exists, else `./cluster.toml`.
    """
    environ = os.environ if environ is None else environ
    if path is not None:
        return path
    if env_path := environ.get("QAEXCHANGE_CONFIG"):
        return Path(env_path)
    return Path(LOCAL_FILE if os.access(LOCAL_FILE, os.F_OK) else "cluster.toml")


def load_config(path: Path | None = None, environ: Mapping[str, str] | None = None) -> ClusterConfig:
    """Load and validate a configuration. Raises ConfigError for the first problem."""
    config, errors = check_config(path, environ)
    if config is None:
        raise errors[0]
    return config


def check_config(
    path: Path | None = None, environ: Mapping[str, str] | None = None
) -> tuple[ClusterConfig | None, list[ConfigError]]:
    """Load and validate a configuration. Return it, or None and up to ERRORS_MAX errors."""
    environ = os.environ if environ is None else environ
    found = find_config(path, environ)
    try:
        return _check(found.absolute(), tables_of(found), environ)
    except ConfigError as error:
        return None, [error]


def config_of(path: Path, text: str, environ: Mapping[str, str] | None = None) -> ClusterConfig:
    """Validate `text` as if it were the content of `path`, and return the configuration. Raises ConfigError."""
    config, errors = _check(path.absolute(), _tables(path, text), os.environ if environ is None else environ)
    if config is None:
        raise errors[0]
    return config


def tables_of(path: Path) -> dict[str, Any]:
    """Parse a `cluster.toml` without validating it, keeping decimals exact. Raises ConfigError."""
    return _tables(path, _read(path))


def _tables(path: Path, text: str) -> dict[str, Any]:
    try:
        return tomllib.loads(text, parse_float=Decimal)
    except (tomllib.TOMLDecodeError, InvalidOperation, RecursionError) as error:
        raise ConfigError(f"{path}: not valid TOML: {error}") from error


def _read(path: Path) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        raise ConfigError(
            f"{path}: no such file; run this in the directory of cluster.toml, or use --config or QAEXCHANGE_CONFIG"
        ) from None
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror or error}") from error
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{path}: larger than {FILE_BYTES_MAX} bytes")
    try:
        return text_of(data)
    except ValueError as error:
        raise ConfigError(f"{path}: {error}") from None


def _check(
    path: Path, raw: dict[str, Any], environ: Mapping[str, str]
) -> tuple[ClusterConfig | None, list[ConfigError]]:
    """Validate parsed TOML and apply overrides. Raises ConfigError only for an invalid environment variable."""
    raw = _without_removed_keys(raw)
    try:
        file = _converted(raw)
    except msgspec.ValidationError:
        return None, [ConfigError(f"{path}: {message}") for message in _schema_errors(raw)]
    errors = [ConfigError(f"{path}: {error}") for error in contradictions(file)]
    if errors:
        return None, errors[:ERRORS_MAX]
    data_dir = environ.get("QAEXCHANGE_DATA_DIR")
    where = Path(data_dir).absolute() if data_dir else path.parent / file.cluster.data_dir
    keys = environ.get("QAEXCHANGE_JWT_KEYS")
    api, accounts, classroom = file.api, file.accounts, environ.get(CLASSROOM) == "yes"
    if classroom:  # students reach only the proxy of `up`, so every node must serve every request
        api = msgspec.structs.replace(api, forward_to_leader=True, trusted_proxies=())
        accounts = msgspec.structs.replace(accounts, self_service_funding=False)
    declines_backups = file.backup.to == NO_BACKUPS
    config = ClusterConfig(
        path=path,
        id=file.cluster.id,
        data_dir=where,
        nodes=tuple(map(_secure, file.nodes)) if file.tls.clients == "tls" else file.nodes,
        raft=file.raft,
        api=api,
        accounts=accounts,
        classroom=classroom,
        market=file.market,
        demo=file.demo,
        has_demo_seed="seed" in raw.get("demo", {}),
        history=file.history,
        instruments=file.instruments,
        contracts=file.contracts,
        products=file.products,
        log_level=_log_level(environ, file.log.level),
        tls=file.tls,
        jwt_keys_path=Path(keys).absolute() if keys else where / SECRETS_DIR / "jwt.json",
        log_format=file.log.format,
        disk=file.disk,
        backup=msgspec.structs.replace(file.backup, to="") if declines_backups else file.backup,
        declines_backups=declines_backups,
        tracing=file.tracing,
        mail=file.mail,
    )
    return config, []


def _without_removed_keys(raw: dict[str, Any]) -> dict[str, Any]:
    """Drop `[history] workers`, which the files that came with 0.19.0 and earlier releases set."""
    history = raw.get("history")
    if not isinstance(history, dict):
        return raw
    return raw | {"history": {key: value for key, value in history.items() if key != "workers"}}


def _converted(raw: dict[str, Any]) -> File:
    """Convert parsed TOML to `File`, accepting enum values in any letter case. Raises msgspec.ValidationError."""
    try:
        return msgspec.convert(raw, File, dec_hook=_decode_own)
    except msgspec.ValidationError as error:
        again = partial(msgspec.convert, type=File, dec_hook=_decode_own)
        file: File = read_coerced(raw, File, error, again)
        return file


def _schema_errors(raw: dict[str, Any]) -> Iterator[str]:
    """Yield all key and type errors. msgspec stops at the first, so remove each invalid key and convert again."""
    seen: set[str] = set()
    while len(seen) < ERRORS_MAX:
        try:
            _converted(raw)
        except msgspec.ValidationError as error:
            key, message = explain(str(error), raw, _TABLES, _PATTERN_HINTS)
            if key not in seen:
                seen.add(key)
                yield message
                raw = without(raw, key)
                continue
            table = re.split(r"[.\[]", key)[0]  # the key is required: replace its table with a valid sample
            if raw.get(table) == _SAMPLES.get(table):
                return
            raw = {**raw, table: _SAMPLES.get(table, {})}
        else:
            return


def _secure(node: NodeConfig) -> NodeConfig:
    return SecureNodeConfig(**msgspec.structs.asdict(node))


def _decode_own(kind: type, value: object) -> object:
    """Decode the custom scalar types. msgspec adds the value's path to any error raised here."""
    if kind is Exact:
        return Exact.of(value)
    if kind in (Address, BindAddress):
        if not isinstance(value, str):
            raise ValueError(f"expected a string, got {type(value).__name__}")
        return kind(value)
    raise NotImplementedError(kind)


def _log_level(environ: Mapping[str, str], configured: LogLevel) -> LogLevel:
    wanted = environ.get("QAEXCHANGE_LOG_LEVEL")
    if not wanted:
        return configured
    for level in LOG_LEVELS:
        if level == wanted.upper():
            return level
    raise ConfigError(f"QAEXCHANGE_LOG_LEVEL = {wanted!r}: must be one of {', '.join(LOG_LEVELS)}")


_SAMPLES: Final[dict[str, Any]] = {
    "cluster": {"id": "sample"},
    "nodes": [{"name": "n1", "raft": "127.0.0.1:1", "api": "127.0.0.1:2"}],
    "instruments": [],
}
_TABLES: Final[dict[str, type[msgspec.Struct]]] = {
    "": File,
    "cluster": ClusterTable,
    "nodes": NodeConfig,
    "raft": RaftConfig,
    "api": ApiSettings,
    "accounts": FundingSettings,
    "market": MarketConfig,
    "products": ProductsConfig,
    "demo": DemoConfig,
    "history": HistoryConfig,
    "disk": DiskConfig,
    "backup": BackupConfig,
    "log": LogConfig,
    "tls": TlsConfig,
    "tracing": TracingConfig,
    "instruments": InstrumentConfig,
    "contracts": ContractsConfig,
}
