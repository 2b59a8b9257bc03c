"""Detects a lost or swapped data directory by giving each one a random disk id (hazard P22 in consensus/DESIGN.md).

A node that loses its disk keeps its name but loses its votes and acknowledged entries. To detect this, each node
directory gets a random id when it is created, in `<data_dir>/<node>/identity.json`:

    {"format": 1, "cluster": id, "node": name, "disk": 32 hexadecimal digits, "joining": bool, "began": bool}

Members know each other's disk ids (`consensus.members.membership`) and reject a known name with a different id.
`joining` marks a directory created after the cluster: that node waits to be added, regardless of its `cluster.toml`.
Other directories may form a new cluster (`awaited_members`). `began` records that a log exists, so a directory that
lost only its log is not mistaken for a new one. See `json_files` before adding keys.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec

from consensus.errors import Fatal
from consensus.log.journal import Journal
from consensus.ports import Member
from node.host.config.loader import ClusterConfig
from node.host.errors import ConfigError, IdentityError
from node.host.runtime import entropy, json_files
from node.host.security import owners
from storage.errors import StorageError
from storage.files import make_directory, replace

FILE: Final = "identity.json"
FORMAT: Final = 1
LOG: Final = "raft"  # subdirectory of the node directory
DISK_BYTES: Final = 16
FILE_BYTES_MAX: Final = 4_096


class DiskIdentity(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The content of a node's `identity.json`, which ties its data directory to a cluster and a node name."""

    format: Literal[1] = FORMAT
    cluster: str
    node: str
    disk: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{32}$")]
    joining: bool
    began: bool = False


def path_of(config: ClusterConfig, name: str) -> Path:
    """Return the path of the identity file. Raises ConfigError if the node is not configured."""
    return config.node_dir(name) / FILE


def create_founders(config: ClusterConfig, *, older: bool = False) -> None:
    """Create the `identity.json` file of every initial member of a new cluster. Raises IdentityError.

    With `older`, also accept existing data directories from a release that had no identity files.
    """
    for node in config.founders:
        _make(config, node.name, joining=False, adopt=older)


def missing(config: ClusterConfig) -> bool:
    """Return True if no initial member has an identity file on this machine."""
    return not any(path_of(config, node.name).exists() for node in config.founders)


def left_behind(config: ClusterConfig) -> list[Path]:
    """Return the directories with a log that belong to no configured node, unless a configured node has run too."""
    if any(has_started(config, node.name) for node in config.nodes):
        return []
    configured = {config.node_dir(node.name) for node in config.nodes}
    found = (path.parent for path in config.data_dir.glob(f"*/{FILE}"))
    return sorted(directory for directory in found if directory not in configured and (directory / LOG).exists())


def awaited_members(config: ClusterConfig, own: DiskIdentity) -> tuple[str, ...] | None:
    """Return the members that must answer before this node forms a cluster (`consensus.members.formation`).

    Return None for a cluster in one directory, whose nodes cannot lose their disks separately.
    """
    names = [node.name for node in config.founders]
    nodes = config.founders if config.is_local else config.nodes
    if all(node.raft.is_loopback and os.access(path_of(config, node.name), os.F_OK) for node in nodes):
        return None
    return () if own.joining else tuple(name for name in names if name not in (own.node, *config.form_without))


def awaited_later(config: ClusterConfig, own: DiskIdentity) -> tuple[Member, ...]:
    """Return the nodes with `joins = true` that must answer before this node forms a cluster."""
    if own.joining or awaited_members(config, own) is None:
        return ()
    nodes = config.members(own.node, joining=True)
    return tuple(node for node in nodes if not node.voter and node.name not in config.form_without)


def only_local_node(config: ClusterConfig) -> str:
    """Return the name of the only node with a directory here. Raises IdentityError if there are several or none."""
    here = [node.name for node in config.nodes if path_of(config, node.name).exists()]
    if len(here) != 1:
        found = ", ".join(here) or "no node"
        raise IdentityError(
            f"{config.data_dir}: holds {found}; select one with --node, because there is a default only if "
            "exactly one node has a directory here"
        )
    return here[0]


def join(config: ClusterConfig, name: str) -> DiskIdentity:
    """Create the `identity.json` file of a node that will be added to a cluster, or that rejoins with a new disk.

    Raises:
        IdentityError: the directory already has an identity or a log.
    """
    return _make(config, name, joining=True)


def create_founder(config: ClusterConfig, name: str, *, restored: bool = False) -> DiskIdentity:
    """Create `identity.json` for one initial member of a new cluster, on that member's own machine.

    Raises IdentityError if the node's directory already has an identity file, or a Raft log that was not `restored`.
    """
    return _make(config, name, joining=False, adopt=restored)


def load(config: ClusterConfig, name: str) -> DiskIdentity:
    """Load and validate the identity of node `name`. Raises IdentityError with a remedy."""
    path = path_of(config, name)
    try:
        with path.open("rb") as file:
            identity = json_files.decode(file.read(FILE_BYTES_MAX), DiskIdentity, newest=FORMAT)
    except FileNotFoundError:
        raise IdentityError(
            f"{path}: missing, so this is not a node directory. If {name} has lost its disk, run `qaexchange node "
            f"recover {name}`; if it is new, `qaexchange init --node {name}` and `qaexchange node add {name}`; for a "
            "new cluster, run `qaexchange init`. If most nodes lost their disks, see chaos/runbooks/lost-quorum.md"
        ) from None
    except PermissionError as error:
        advice = owners.access_advice(path, path.parent)
        raise IdentityError(f"{path}: cannot be read: {error.strerror}; {advice}") from error
    except OSError as error:
        raise IdentityError(f"{path}: cannot be read: {error.strerror or error}") from error
    except json_files.LaterFile as error:
        raise IdentityError(f"{path}: {error}; nothing was changed") from error
    except msgspec.DecodeError as error:
        raise IdentityError(
            f"{path}: {error}; it was changed or damaged. Restore it from a copy of this directory, or bring the node "
            f"back with `qaexchange node recover {name}`"
        ) from error
    if (identity.cluster, identity.node) != (config.id, name):
        raise IdentityError(
            f"{path}: this is the disk of {identity.cluster}/{identity.node}, not of {config.id}/{name}; correct "
            "--node, data_dir or what is mounted there"
        )
    if identity.began and not any((path.parent / LOG).glob("*")):
        raise IdentityError(
            f"{path.parent / LOG}: the log is gone, and with it the votes of {name} in Raft elections. Restore the "
            f"log directory, or move what is left in {path.parent} away and run `qaexchange node recover {name}`"
        )
    if config.node(name).joins and not identity.joining:
        raise IdentityError(
            f"{path}: {name} is an initial cluster member; remove joins = true from its [[nodes]] table"
        )
    return identity


def cluster_of(config: ClusterConfig, name: str) -> str:
    """Return the cluster id in a node's identity file, or an empty string if the file is missing or unusable."""
    try:
        with path_of(config, name).open("rb") as file:
            return json_files.decode(file.read(FILE_BYTES_MAX), DiskIdentity, newest=FORMAT).cluster
    except OSError, UnicodeDecodeError, json_files.LaterFile, msgspec.DecodeError:
        return ""


def begin(config: ClusterConfig, name: str) -> None:
    """Create the Raft log on a node's first start, and record in `identity.json` that it exists. This call blocks.

    Raises IdentityError for an invalid identity file, or Fatal if the log cannot be created or used.
    """
    identity = load(config, name)
    if identity.began:
        return
    try:
        Journal(config.node_dir(name) / LOG, f"{config.id}/{name}").close()
        replace(path_of(config, name), _encode(msgspec.structs.replace(identity, began=True)))
    except StorageError as error:
        raise Fatal(str(error)) from error


def _encode(identity: DiskIdentity) -> bytes:
    return msgspec.json.encode(identity) + b"\n"


def _make(config: ClusterConfig, name: str, *, joining: bool, adopt: bool = False) -> DiskIdentity:
    path = path_of(config, name)
    if path.exists():
        raise IdentityError(
            f"{path}: exists already, and the other nodes know {name} by the disk id in this file; nothing was changed"
        )
    if (path.parent / LOG).exists() and not adopt:
        raise IdentityError(
            f"{path}: missing, and {path.parent} holds the log of an unknown node. Restore the file from a copy, or "
            "move the directory away and start with an empty one"
        )
    disk = entropy.random_bytes(DISK_BYTES).hex()
    identity = DiskIdentity(cluster=config.id, node=name, disk=disk, joining=joining)
    try:
        make_directory(path.parent)
        replace(path, _encode(identity))
        owners.match_directory(path.parent)  # with any restored data
        owners.match_directory(path)  # in a directory that existed
    except StorageError as error:
        raise IdentityError(str(error)) from error
    return identity


def has_started(config: ClusterConfig, name: str) -> bool:
    """Return True if the node has ever run."""
    try:
        return load(config, name).began
    except IdentityError, ConfigError:
        return False
