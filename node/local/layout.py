"""The nodes and ports of the `cluster.toml` that `qaexchange up` writes.

`--nodes` and `--port` only shape a new file. An existing file belongs to its user, and its members may have data.
"""

from __future__ import annotations

import re
import socket
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Final, cast

import tomlkit
from tomlkit.items import AoT, Comment, Table

from consensus.network.system import reuse_address
from node.config import default as config_default
from node.config.loader import Address, ClusterConfig
from node.config.validation import NODES_MAX
from node.errors import ConfigError, LocalClusterError
from node.local.leader_proxy import LOOPBACK, port_of

NODE_COUNTS: Final = {1: "one node", 3: "three nodes", 5: "five nodes", 7: "seven nodes"}
SHIPPED_NODES: Final = 3
PORT_SPAN: Final = 1_000  # a node's Raft port is this far below its API port, and its FIX port as far above
PORT_MIN: Final = 1_024 + PORT_SPAN
PORT_MAX: Final = 65_535 - PORT_SPAN - NODES_MAX
_ADDRESS_KEYS: Final = ("raft", "api", "fix", "raft_listen", "api_listen", "fix_listen")
_QUOTED_ADDRESS: Final = re.compile(r'(?<=")[\d.]+:\d+(?=")')


@dataclass(frozen=True)
class Layout:
    """The values of `--nodes` and `--port`, or None for an option that was not given. Raises ConfigError."""

    nodes: int | None = None
    port: int | None = None

    def __post_init__(self) -> None:
        if self.nodes is not None and self.nodes not in NODE_COUNTS:
            raise ConfigError(f"--nodes {self.nodes}: use 1, 3, 5 or 7")
        if self.port is not None and not PORT_MIN <= self.port <= PORT_MAX:
            raise ConfigError(
                f"--port {self.port}: use a port from {PORT_MIN} to {PORT_MAX}, because the nodes take ports about "
                f"{PORT_SPAN} below and above it"
            )

    @property
    def size(self) -> str:
        return NODE_COUNTS[self.nodes or SHIPPED_NODES]

    def text(self) -> str:
        """Return the shipped file with these nodes and ports, and with all its comments."""
        text = config_default.path().read_text("utf-8")
        if self == Layout():
            return text  # in a clone, its user may have edited the nodes
        document = tomlkit.parse(text.replace(NODE_COUNTS[SHIPPED_NODES], self.size, 1))  # in the opening comment
        nodes = cast(AoT, document["nodes"])
        if self.nodes is not None:
            _resize(nodes, self.nodes)
        if self.port is not None:
            shift = self.port + 1 - Address(nodes[0]["api"]).port
            for node in nodes:
                _shift_ports(node, shift)
        return tomlkit.dumps(document)

    def write(self, target: Path) -> bool:
        """Write the file and return True, or return False if it exists.

        Raises ConfigError, or LocalClusterError if a port is in use. Nothing is written then, so that the user can try
        another port in the same directory.
        """
        if target.exists():
            return False
        text = self.text()
        nodes = tomllib.loads(text)["nodes"]
        if self.port is not None:
            _require_free(self.port, "the exchange's address")
        for node in nodes:
            _require_free(Address(node["api"]).port, f"the API of {node['name']}")
            _require_free(Address(node["raft"]).port, f"the Raft connections of {node['name']}")
        return config_default.write(target, text)

    def check(self, config: ClusterConfig) -> None:
        """Raise ConfigError if the configuration has other nodes or ports."""
        for option, wanted, actual in (
            ("--nodes", self.nodes, len(config.nodes)),
            ("--port", self.port, port_of(config)),
        ):
            if wanted not in (None, actual):
                raise ConfigError(
                    f"{option} {wanted}: {config.path} has {actual}, and `up` never edits that file; run this command "
                    "in an empty directory to create another exchange"
                )


def _resize(nodes: AoT, count: int) -> None:
    """Remove the last nodes, or add nodes on the ports after those of the last one."""
    del nodes[count:]
    while len(nodes) < count:
        node = tomlkit.table()
        node["name"] = f"n{len(nodes) + 1}"
        node["raft"] = _shifted(nodes[-1]["raft"], 1)
        node["api"] = _shifted(nodes[-1]["api"], 1)
        node.add(tomlkit.nl())
        nodes.append(node)


def _shift_ports(node: Table, shift: int) -> None:
    """Move a node's addresses, and those in the comments that a user may turn into settings."""
    for key in _ADDRESS_KEYS:
        if key in node:
            node[key] = _shifted(node[key], shift)
    for _, item in node.value.body:
        if isinstance(item, Comment):
            item.trivia.comment = _QUOTED_ADDRESS.sub(lambda found: _shifted(found[0], shift), item.trivia.comment)


def _shifted(address: str, shift: int) -> str:
    host, _, port = address.rpartition(":")
    return f"{host}:{int(port) + shift}"


def _require_free(port: int, purpose: str) -> None:
    with socket.socket() as probe:
        reuse_address(probe)
        try:
            probe.bind((LOOPBACK, port))
        except OSError as error:
            raise LocalClusterError(
                f"port {port}, for {purpose}, cannot be used: {error.strerror or error}; choose other ports with --port"
            ) from None
