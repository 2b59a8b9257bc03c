"""Writes a simulated exchange as the directory of a cluster, in which `qaexchange up` can start."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import bcrypt

from consensus.config import ReplicaConfig
from consensus.log.pinned_log import Applied
from consensus.log.restore import create_data_directory
from node.backup.rebuild import Rebuilt
from node.host.config.loader import ClusterConfig, load_config
from node.host.security import certificates, disk_identity, secrets

PASSWORD: Final = "an old exchange"  # of every user


def initialise(directory: Path) -> tuple[ClusterConfig, str]:
    """Create the secrets and identities for the `cluster.toml` in `directory`. Return it with the password's hash."""
    config = load_config(directory / "cluster.toml", {})
    hashed = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(config.api.password_cost)).decode()
    secrets.make(config, secrets.Administrator(username="admin", password_hash=hashed))
    certificates.initialise(config)
    disk_identity.create_founders(config)
    return config, hashed


def write_snapshots(config: ClusterConfig, node: Rebuilt) -> None:
    """Give every node of the cluster the state of `node`."""
    state = Applied(node.index, node.term, node.time_ns, node.machine.digest())
    body = list(node.body())
    for member in config.nodes:
        replica = ReplicaConfig(member.name, config.id, config.members(member.name), config.node_dir(member.name))
        create_data_directory(replica, state, lambda: body)
