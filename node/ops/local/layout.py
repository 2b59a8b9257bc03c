"""The nodes and ports of the settings file that `qaexchange up` writes.

`--nodes` and `--port` only shape a new file for a new exchange. An existing file belongs to its user or to git, and its
members may have data.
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
from node.host.config import default as config_default
from node.host.config.loader import LOCAL_FILE, Address, ClusterConfig, config_of, load_config, tables_of
from node.host.config.validation import NODES_MAX
from node.host.config.writer import with_table
from node.host.errors import ConfigError, LocalClusterError
from node.host.runtime.text_files import text_of
from node.ops.local import ctp_front, leader_proxy
from node.ops.local.cluster import check_free

NODE_COUNTS: Final = {1: "one node", 3: "three nodes", 5: "five nodes", 7: "seven nodes"}
SHIPPED_NODES: Final = 3
PORT_MIN: Final = 1_024
PORT_MAX: Final = 65_535 - 3 * NODES_MAX - 1  # leaves room for each node's API, Raft and FIX, and for the CTP front
_ADDRESS_LINE: Final = re.compile(r'(raft|api|fix)(?:_listen)? = "[\d.]+:(\d+)"')


@dataclass(frozen=True)
class Layout:
    """The values of `--nodes` and `--port`, or None for an option that was not given. Raises ConfigError."""

    nodes: int | None = None
    port: int | None = None

    def __post_init__(self) -> None:
        if self.nodes is not None and self.nodes not in NODE_COUNTS:
            raise ConfigError(f"--nodes {self.nodes}: use 1, 3, 5 or 7")
        if self.port is not None and not PORT_MIN <= self.port <= PORT_MAX:
            raise ConfigError(f"--port {self.port}: use a port from {PORT_MIN} to {PORT_MAX}")

    @property
    def size(self) -> str:
        return NODE_COUNTS[self.nodes or SHIPPED_NODES]

    def text(self, source: Path | None = None) -> str:
        """Return `source`, or the shipped file, with these nodes and ports, and with all its comments."""
        text = text_of((source or config_default.path()).read_bytes())
        if self == Layout():
            return text  # in a clone, its user may have edited the nodes
        document = tomlkit.parse(text.replace(NODE_COUNTS[SHIPPED_NODES], self.size, 1))  # in the opening comment
        nodes = cast(AoT, document["nodes"])
        if self.nodes is not None:
            _resize(nodes, self.nodes)
        if self.port is None:
            return tomlkit.dumps(document)
        ctp_port = self.port + 2 * len(nodes) + 1
        for number, node in enumerate(nodes, 1):
            api_port = self.port + number
            _set_ports(node, {"api": api_port, "raft": api_port + len(nodes), "fix": ctp_port + number})
        return with_table(tomlkit.dumps(document), "demo", {"ctp_port": ctp_port})

    def write(self, config_path: Path) -> Path | None:
        """Write the settings of a new exchange, and return their path. Return None if `config_path` is to be used.

        Raises ConfigError, or LocalClusterError if a port is in use. Nothing is written then, so that the user can try
        another port in the same directory.
        """
        if not config_path.exists():
            source = config_default.path()
            target = config_path
            text = self.text()
        elif self._needs_copy(config_path):
            source = config_path
            target = config_path.with_name(LOCAL_FILE)
            text = self.text(config_path)
            text = f"# Commands in this directory read this file in place of {config_path.name}.\n{text}"
        else:
            return None
        self.check_ports(config_of(source, text))
        return target if config_default.write(target, text) else None

    def _needs_copy(self, config_path: Path) -> bool:
        """Return True if the file has the shipped nodes and no exchange, as in a fresh clone, but others are wanted."""
        if self == Layout() or config_path.name == LOCAL_FILE:
            return False
        config = load_config(config_path)
        has_exchange = config.secrets_dir.exists() or load_config(config_path, {}).secrets_dir.exists()
        shipped = tomllib.loads(Layout().text())
        return (
            bool(self._difference(config)) and not has_exchange and tables_of(config_path)["nodes"] == shipped["nodes"]
        )

    def check(self, config: ClusterConfig) -> None:
        """Raise ConfigError if the configuration has other nodes or ports."""
        if difference := self._difference(config):
            remedy = "run this command in an empty directory to create another exchange"
            if config.path.name == LOCAL_FILE and not config.secrets_dir.exists():
                remedy = "delete it to choose again"
            raise ConfigError(f"{difference}, and `up` never edits that file; {remedy}")

    def _difference(self, config: ClusterConfig) -> str:
        for option, requested, actual in (
            ("--nodes", self.nodes, len(config.nodes)),
            ("--port", self.port, leader_proxy.port_of(config)),
        ):
            if requested not in (None, actual):
                return f"{option} {requested}: {config.path} has {actual}"
        return ""

    def check_ports(self, config: ClusterConfig) -> list[str]:
        """Raise LocalClusterError if a port that a new exchange needs is taken.

        Without `--port`, the address for browsers and the CTP front can move. Return a warning for each that must.
        """
        advice = f"choose other ports with --port N, which uses N to N+{2 * len(config.nodes) + 1}"
        for node in config.nodes:
            check_free(node, advice)
        if self.port is None:  # `up` goes on, and an exchange keeps the ports that it was created with
            advice = f"another port takes its place. To start afresh, delete {config.data_dir} and {advice}"
        warnings = []
        for service, port in _own_ports(config).items():
            if problem := _bind_problem(port):
                warnings.append(f"port {port}, for {service}, cannot be used: {problem}; {advice}")
        if warnings and self.port is not None:
            raise LocalClusterError(warnings[0])
        return warnings


def port_range(config: ClusterConfig) -> range | None:
    """Return the exchange's ports if they are consecutive, as `--port` makes them."""
    ports = {address.port for node in config.nodes for address in (node.api, node.raft, node.fix) if address}
    ports.update(_own_ports(config).values())
    span = range(min(ports), max(ports) + 1)
    return span if len(span) == len(ports) else None


def _own_ports(config: ClusterConfig) -> dict[str, int]:
    """Return the ports on which `up` itself listens."""
    return {"the exchange's address": leader_proxy.port_of(config), "the CTP front": ctp_front.port_of(config)}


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


def _set_ports(node: Table, ports: dict[str, int]) -> None:
    """Change a node's addresses, and those in the comments that a user may turn into settings."""
    for kind, port in ports.items():
        for key in (kind, f"{kind}_listen"):
            if key in node:
                node[key] = _with_port(node[key], port)
    for _, item in node.value.body:
        if isinstance(item, Comment) and (match := _ADDRESS_LINE.search(item.trivia.comment)):
            item.trivia.comment = item.trivia.comment.replace(f':{match[2]}"', f':{ports[match[1]]}"', 1)


def _shifted(address: str, shift: int) -> str:
    return _with_port(address, Address(address).port + shift)


def _with_port(address: str, port: int) -> str:
    return f"{address.rpartition(':')[0]}:{port}"


def _bind_problem(port: int) -> str:
    with socket.socket() as probe:
        reuse_address(probe)
        try:
            probe.bind((leader_proxy.LOOPBACK, port))
        except (OSError, OverflowError) as error:
            return str(getattr(error, "strerror", None) or error)
    return ""
