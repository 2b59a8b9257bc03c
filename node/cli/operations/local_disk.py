"""Finds the disk that `node add`, `replace` and `recover` admit, and makes sure that it is the node's own.

Admitting a directory on another computer would shut the real node out.
"""

from __future__ import annotations

from typing import Final

from node.host.config.loader import ClusterConfig
from node.host.errors import IdentityError
from node.host.security import certificates, disk_identity
from node.host.security.disk_identity import has_started
from node.host.status.cluster_status import look_once

STATUS_TIMEOUT_S: Final = 2.0


def id_of(config: ClusterConfig, name: str) -> str:
    """Return the id of the node's data directory on this machine. Raises IdentityError."""
    _check_not_elsewhere(config, name)
    identity = disk_identity.load(config, name)
    if not (identity.began or identity.joining or _is_its_machine(config, name)):  # left here by `init` or `restore`
        raise _not_installed(config, name)
    return identity.disk


def create_if_lost(config: ClusterConfig, name: str) -> bool:
    """Give a node that is installed here a new data directory if it has none. Raises IdentityError."""
    if disk_identity.path_of(config, name).exists():
        return False
    _check_not_elsewhere(config, name)
    if not _is_its_machine(config, name):
        raise _not_installed(config, name)
    disk_identity.join(config, name)
    return True


def _check_not_elsewhere(config: ClusterConfig, name: str) -> None:
    if has_started(config, name):
        return
    views = look_once(config, STATUS_TIMEOUT_S).views
    runs = any(member.name == name and member.connected for view in views for member in view.members)
    if runs and not has_started(config, name):  # it may have started here meanwhile
        raise IdentityError(
            f"{name} is running, but not from {config.node_dir(name)}; nothing was changed. If it has a new disk, run "
            "this command on its machine"
        )


def _is_its_machine(config: ClusterConfig, name: str) -> bool:
    """Return True in the directory of a whole local cluster, or in one that was set up for this node alone."""
    if any(has_started(config, node.name) for node in config.nodes if node.name != name):
        return config.node(name).raft.is_loopback and (config.is_local or certificates.authority_key_is_here(config))
    return (config.tls_dir / f"{name}.key").exists() and not certificates.authority_key_is_here(config)


def _not_installed(config: ClusterConfig, name: str) -> IdentityError:
    return IdentityError(
        f"{name} is not installed in {config.data_dir}; nothing was changed. On its machine, run `qaexchange join "
        f"{name}.tar.gz` (or `qaexchange init --node {name}`), start it, and run this command there"
    )
