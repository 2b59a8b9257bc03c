"""Merges the chart's value `config` into the `cluster.toml` that `init` wrote."""

from __future__ import annotations

import tomllib
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

from node.backup import cluster_names
from node.backup.stores import S3
from node.host.config.loader import ClusterConfig, check_config, config_of
from node.host.config.schema import NO_BACKUPS
from node.host.config.writer import to_toml
from node.host.errors import ConfigError
from node.ops.install import hosts
from node.ops.kubernetes.release import Release

FIXED_TABLES: Final = ("cluster", "nodes")
_STORE_ADVICE: Final = (
    f'Set it to a bucket, as "{S3}BUCKET/PREFIX", or to {NO_BACKUPS} for an exchange without scheduled backups; see '
    "docs/kubernetes.md#by-schedule"
)


def first_file(release: Release) -> str:
    """Return the `cluster.toml` of a new exchange, as `init --hosts` writes it."""
    name = cluster_names.first_id(release.name)  # a test cluster and a live one often have the same release name
    return hosts.new_file(name, hosts.read(",".join(release.hosts.values())), [f"{release.name}-api"])


def write(path: Path, base: str, release: Release) -> ClusterConfig:
    """Write the merged settings to `path`, and load them. Raises ConfigError with every invalid setting."""
    _check_nodes(config_of(path, base, {}), release)
    tables = _merged(tomllib.loads(base, parse_float=Decimal), _without_nulls(release.config))
    tls = tables.setdefault("tls", {})
    if isinstance(tls, dict) and isinstance(names := tls.get("names", []), list):
        tls["names"] = names + [name for name in release.public_names if name not in names]
    path.write_text(to_toml(tables), "utf-8")
    config, errors = check_config(path, {})
    if config is None:
        raise ConfigError("\n".join(str(error).replace(f"{path}: ", "config.", 1) for error in errors))
    if config.tls.clients != "tls" or config.tls.certificate or config.tls.authority:
        raise ConfigError(
            'config.tls: the chart needs clients = "tls", without `certificate` or `authority`. To show clients a '
            "certificate of your own, put an Ingress in front of the Service"
        )
    return config


def check_backup_chosen(config: ClusterConfig, release: Release) -> None:
    """Raise ConfigError unless the values of a new exchange name a bucket, or say that it has no backups."""
    if not _chosen_store(release):
        raise ConfigError(f"config.backup.to: a new exchange needs this value. {_STORE_ADVICE}")
    _check_no_directory(config)


def check_backup_change(config: ClusterConfig, current: str, release: Release) -> None:
    """Raise ConfigError if the values move the backups to a directory. `current` is the nodes' `cluster.toml`."""
    if _chosen_store(release) and config.backup.to != tomllib.loads(current).get("backup", {}).get("to"):
        _check_no_directory(config)


def _check_no_directory(config: ClusterConfig) -> None:
    if config.backup.to and not config.backup.to.startswith(S3):
        raise ConfigError(
            f"config.backup.to = {config.backup.to!r}: a pod has no directory that outlasts its volume. {_STORE_ADVICE}"
        )


def _chosen_store(release: Release) -> object:
    backup = release.config.get("backup")
    return backup.get("to") if isinstance(backup, dict) else None


def _merged(tables: dict[str, Any], overrides: dict[str, Any]) -> dict[str, Any]:
    """Replace single keys of a table, and a list of tables as a whole."""
    merged = dict(tables)
    for name, override in overrides.items():
        if name in FIXED_TABLES:
            raise ConfigError(f"config.{name}: the chart writes this table itself; remove it from the values")
        if isinstance(override, dict):
            old = tables.get(name)
            merged[name] = old | override if isinstance(old, dict) else override
        elif isinstance(override, list) and all(isinstance(table, dict) for table in override):
            merged[name] = override
        else:
            raise ConfigError(f"config.{name} = {override!r}: must be a table of settings, or a list of tables")
    return merged


def _without_nulls(value: Any) -> Any:
    """Leave out nulls, which mean "not set" in Helm and do not exist in TOML."""
    if isinstance(value, dict):
        return {key: _without_nulls(one) for key, one in value.items() if one is not None}
    if isinstance(value, list):
        return [_without_nulls(one) for one in value if one is not None]
    return value


def _check_nodes(config: ClusterConfig, release: Release) -> None:
    if len(config.nodes) != release.nodes:
        raise ConfigError(
            f"nodes = {release.nodes}: this exchange has {len(config.nodes)} nodes, and the chart cannot change that "
            "number; see docs/kubernetes.md#change-the-number-of-nodes"
        )
    found = {node.name: f"{node.api} and {node.raft}" for node in config.nodes}
    for name, host in release.hosts.items():
        wanted = f"{host}:{hosts.API_PORT} and {host}:{hosts.RAFT_PORT}"
        if found.get(name) != wanted:
            raise ConfigError(f"cluster.toml in the Secret {release.keys}: needs a node {name} at {wanted}")
