"""Installs a node or client from its installation archive (`node.ops.install.bundle`).

All startup checks run first, against a private temporary copy. The files are then written, the configuration last.
Existing files that differ are replaced only on request.
"""

from __future__ import annotations

import ipaddress
import os
import shutil
import socket
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from node.host.config.loader import LOCAL_FILE, ClusterConfig, NodeConfig, config_of
from node.host.errors import ConfigError, IdentityError, SecretsError
from node.host.security import api_tls, certificates, disk_identity, private_files, secrets
from node.ops.install import restored_data
from node.ops.install.bundle import Bundle
from node.ops.install.preflight import bind_problem
from storage.errors import StorageError
from storage.files import replace as write_over
from storage.snapshot_store import SPARE_BYTES

# Loaders for everything that a node reads at startup, except the disk id.
_LOADED: Final[tuple[Callable[[ClusterConfig, str], object], ...]] = (
    lambda config, _: secrets.load_administrator(config),
    lambda config, name: certificates.load(config, name),
    lambda config, name: api_tls.load(config, name),
    lambda config, _: secrets.load_signing_keys(config),
)


def planned_config(bundle: Bundle, directory: Path) -> ClusterConfig:
    """Return the configuration in an installation archive, with paths as if it were installed in `directory`. Raises
    ConfigError.
    """
    config = config_of(directory / "cluster.toml", bundle.config.decode())
    if config.id != bundle.manifest.cluster:
        raise ConfigError(
            f"the bundle is for cluster {bundle.manifest.cluster!r}, but its cluster.toml is for {config.id!r}"
        )
    return config


def obstacles(bundle: Bundle, config: ClusterConfig, *, replaces: bool) -> Iterator[str]:
    """Yield each problem that would stop the node or client from running here, with its remedy. Read-only."""
    local = config.path.with_name(LOCAL_FILE)
    if os.access(local, os.F_OK):
        yield f"{local}: commands read this file in place of {config.path.name}; name another directory with --to"
        return
    if bundle.restored is not None and has_disk(config, bundle.manifest.node):
        try:
            disk_identity.load(config, bundle.manifest.node)
        except IdentityError:
            yield f"{config.data_dir}: holds data from before the restore; move it and {config.path.name} away first"
            return
    if bundle.manifest.node and (problem := _other_cluster(config, bundle.manifest.node)):
        yield problem
        return
    if not replaces:
        yield from _conflicts(bundle, config)
    yield from _unwritable(config)
    if not bundle.manifest.node:
        return
    node = config.node(bundle.manifest.node)
    if not has_disk(config, node.name) and (problem := bind_problem(node)):
        yield f"{problem}; run `ss -ltnp` to find the process"
    if problem := secrets_problem(bundle, config):
        yield problem


def _other_cluster(config: ClusterConfig, name: str) -> str:
    """Return an error if the node's directory belongs to another cluster, or an empty string."""
    owner = disk_identity.cluster_of(config, name)
    if owner in ("", config.id):
        return ""
    return (
        f"the bundle is for cluster {config.id!r}, but {config.node_dir(name)} belongs to cluster {owner!r}. Make the "
        "bundle in that cluster's directory; after a restore, that is the one that `restore` wrote"
    )


def secrets_problem(bundle: Bundle, config: ClusterConfig) -> str:
    """Return why a node could not start with the secrets in its bundle, or an empty string."""
    with staged(bundle, config) as there:
        for load in _LOADED:
            try:
                load(there, bundle.manifest.node)
            except (SecretsError, ConfigError) as error:
                return str(error).replace(str(there.data_dir), str(config.data_dir))
    return ""


def has_disk(config: ClusterConfig, name: str) -> bool:
    """Return True if the node already has an identity file (`identity.json`) on this machine."""
    return disk_identity.path_of(config, name).exists()


@contextmanager
def staged(bundle: Bundle, config: ClusterConfig) -> Iterator[ClusterConfig]:
    """Yield a copy of `config` that uses the installation archive's secrets, unpacked into a private temporary
    directory.
    """
    with tempfile.TemporaryDirectory(prefix="qaexchange-") as place:
        there = replace(config, data_dir=Path(place), jwt_keys_path=Path(place) / "secrets" / "jwt.json")
        _put_secrets(bundle, there)
        yield there


def _conflicts(bundle: Bundle, config: ClusterConfig) -> Iterator[str]:
    """Yield an error for each existing file that differs from its copy in the installation archive."""
    files: Mapping[Path, bytes] = {
        config.path: bundle.config,
        **{config.secrets_dir / name: data for name, data in bundle.secrets.items()},
    }
    for path, data in files.items():
        try:
            there = path.read_bytes() if path.exists() else data
        except OSError as error:
            yield f"{path}: cannot be read: {error.strerror}"
            continue
        if there != data:
            yield f"{path}: already exists and differs; join in another directory, or overwrite it with --replace"


def _unwritable(config: ClusterConfig) -> Iterator[str]:
    for path in dict.fromkeys((config.path.parent, config.data_dir)):
        there = next(part for part in (path, *path.parents) if part.exists())
        if not os.access(there, os.W_OK | os.X_OK):
            yield (
                f"{there}: this user cannot write there; run this command as the directory's owner, or name "
                "another directory with --to"
            )
        elif shutil.disk_usage(there).free < SPARE_BYTES:
            yield f"{there}: has less than {SPARE_BYTES // 2**20} MB free; a node needs more for its first snapshot"


def unknown_hosts(config: ClusterConfig) -> Iterator[str]:
    """Yield a warning for each host that does not resolve. Its machine may be gone, or may not have started yet."""
    hosts = {address.host: node for node in config.nodes for address in (node.raft, node.api)}
    for host, node in hosts.items():
        if not addresses_of(host):
            yield (
                f"{host}, the host of {node.name}, does not resolve on this machine; unless that node is gone, add it "
                "to DNS or /etc/hosts"
            )


def addresses_of(host: str) -> list[str]:
    """Resolve a host name to its addresses; return an empty list if it is unknown."""
    try:
        return sorted({str(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)})
    except OSError:
        return []


def address_warning(node: NodeConfig) -> str:
    """Return a warning if the node's advertised address is not local, or an empty string."""
    for address in addresses_of(node.raft.host):
        with socket.socket(socket.AF_INET6 if ipaddress.ip_address(address).version == 6 else socket.AF_INET) as probe:
            try:
                probe.bind((address, 0))
            except OSError:
                continue
            return ""
    return (
        f"{node.raft.host} is not an address of this machine. That is fine behind NAT or in a container if ports "
        f"{node.raft.port} and {node.api.port} are forwarded here; otherwise this bundle is for another machine"
    )


def install(bundle: Bundle, config: ClusterConfig, *, known: bool) -> bool:
    """Write the files of an installation archive. Return True if the node also got a new identity file
    (`identity.json`).

    Set `known` if the cluster already has a different disk id on record for this node; the node must then be
    readmitted. Raises SecretsError, IdentityError or ConfigError.
    """
    name = bundle.manifest.node
    try:
        config.data_dir.mkdir(parents=True, exist_ok=True)
        config.path.parent.mkdir(parents=True, exist_ok=True)
        new = bool(name) and not has_disk(config, name)
        if new and (known or config.node(name).joins):
            disk_identity.join(config, name)  # the leader sends it newer data than any in the bundle
        elif new:
            if bundle.restored is not None:
                restored_data.unpack(bundle.restored, config, name)
            disk_identity.create_founder(config, name, restored=bundle.restored is not None)
        _put_secrets(bundle, config)
        write_over(config.path, bundle.config)
        config.path.chmod(0o644)
    except OSError as error:
        raise SecretsError(f"{error.filename or config.data_dir}: cannot be written: {error.strerror}") from error
    except StorageError as error:
        raise IdentityError(str(error)) from error
    return new


def _put_secrets(bundle: Bundle, config: ClusterConfig) -> None:
    """Write the secrets from an installation archive into the configured directories. Raises OSError."""
    for directory in (config.secrets_dir, config.tls_dir):
        prefix = "" if directory == config.secrets_dir else f"{directory.name}/"
        files = {
            name.removeprefix(prefix): data
            for name, data in bundle.secrets.items()
            if name.startswith(prefix) and "/" not in name.removeprefix(prefix)
        }
        if directory.exists():
            private_files.replace(directory, files)
        else:
            private_files.make_directory(directory, files)
