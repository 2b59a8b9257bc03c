"""Generator of a multi-machine `cluster.toml` from a list of hosts.

It starts from the default file (`node.host.config.default`), and replaces the nodes and the settings that suit only a
demo.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

import tomlkit
from tomlkit.items import AoT, Table, Whitespace

from node.host.config import default as config_default
from node.host.config.addresses import Address
from node.host.config.schema import NodeConfig
from node.host.config.writer import with_table
from node.host.errors import ConfigError

RAFT_PORT: Final = 7101
API_PORT: Final = 8101
_TITLE: Final = "# A qaexchange cluster: its nodes and its market."


class Host(NamedTuple):
    """The advertised addresses of one node."""

    raft: Address
    api: Address

    @property
    def everywhere(self) -> str:
        """The wildcard address on which this node listens: `0.0.0.0`, or `[::]` for IPv6. It works whichever local IP
        address the node's host name resolves to.
        """
        return "[::]" if ":" in self.raft.host else "0.0.0.0"  # noqa: S104 (both listeners use TLS)


def read(text: str, others: Iterable[Host] = ()) -> list[Host]:
    """Parse `HOST[:API_PORT[:RAFT_PORT]]` items, such as `a,b:8443,10.0.0.3:8443:7443`. Raises ConfigError.

    Nodes that share a host get consecutive default ports.
    """
    found = list(others)
    known = len(found)
    for part in text.split(","):
        match = re.fullmatch(r"(\[[^\]]*\]|[^:]*)(?::(\d+))?(?::(\d+))?", part.strip())
        if match is None or not match[1]:
            raise ConfigError(
                f"{part.strip()!r}: must be HOST, HOST:API_PORT or HOST:API_PORT:RAFT_PORT, like "
                f"node-a.example.com:{API_PORT}:{RAFT_PORT}; put IPv6 addresses in brackets"
            )
        host, api, raft = match.groups()
        before = sum(one.api.host == host.strip("[]") for one in found)
        try:
            found.append(
                Host(
                    Address(f"{host}:{raft or RAFT_PORT + before}"),
                    Address(f"{host}:{api or API_PORT + before}"),
                )
            )
        except ValueError as error:
            raise ConfigError(f"{part.strip()!r}: {error}") from None
    return found[known:]


def table(name: str, host: Host, *, joins: bool = False) -> str:
    """Return the text of one `[[nodes]]` table."""
    lines = [
        "[[nodes]]",
        f'name = "{name}"',
        f'raft = "{host.raft}"  # Address for the other nodes.',
        f'api = "{host.api}"  # Address for clients.',
        *(
            []
            if host.raft.is_loopback
            else [
                f'raft_listen = "{host.everywhere}:{host.raft.port}"  # Listen on all interfaces.',
                f'api_listen = "{host.everywhere}:{host.api.port}"',
            ]
        ),
        *(["joins = true  # Not an initial member; add it with `qaexchange node add`."] if joins else []),
    ]
    return "\n".join([*lines, "", ""])


def new_file(cluster: str, hosts: Sequence[Host], public: Sequence[str] = ()) -> str:
    """Return the text of a `cluster.toml` with one node per host, named n1, n2, …

    `public` lists host names shared by all nodes, such as a load balancer's. If there are any, they are added to the
    TLS certificates, and followers are configured to forward requests to the leader.
    """
    document = tomlkit.parse(config_default.path().read_text("utf-8"))
    document.body[0][1].trivia.comment = _TITLE
    nodes: Any = document["nodes"]
    del nodes[:]
    for number, host in enumerate(hosts, 1):
        nodes.append(_parsed(table(f"n{number}", host)))
    text = with_table(document.as_string(), "cluster", {"id": cluster})
    text = with_table(text, "tls", {"clients": "tls"})
    text = with_table(text, "accounts", {"self_service_funding": False})
    text = with_table(text, "api", {"open_registration": False, "public_fund_metrics": False})
    text = with_table(text, "history", {"new_exchange_tick_days": 0})
    if public:
        text = with_table(text, "tls", {"names": list(public)})
        text = with_table(text, "api", {"forward_to_leader": True})
    return text


def with_node(text: str, name: str, host: Host, others: Sequence[NodeConfig] = ()) -> str:
    """Return the text of a `cluster.toml` with one more node appended. It serves FIX if any of the `others` does."""
    document = tomlkit.parse(text if text.endswith("\n") else f"{text}\n")
    nodes: Any = document["nodes"]
    added = table(name, host, joins=True).rstrip("\n") + "\n" + _fix_settings(host, others)
    if isinstance(nodes, AoT):
        nodes.append(_parsed(added + _take_trailer(nodes[-1])))
    else:  # written as `nodes = [{...}]`
        inline = tomlkit.inline_table()
        inline.update(_parsed(added).unwrap())
        nodes.append(inline)
    return document.as_string()


def _fix_settings(host: Host, others: Sequence[NodeConfig]) -> str:
    """Return the FIX lines of a new node's table, modelled on the first node that has them."""
    model = next((node for node in others if node.fix), None)
    if model is None or model.fix is None:
        return ""
    is_private = model.fix.is_loopback and model.is_public and model.api.host != "localhost"
    where = model.fix if is_private else host.api
    used = [*host, *(one for node in others for one in (node.raft, node.api, node.fix) if one)]
    port = model.fix.port
    while any((one.host, one.port) == (where.host, port) for one in used):
        port += 1
    text = f'fix = "{where.rpartition(":")[0]}:{port}"\n'
    if listen := model.fix_listen:
        interface = (listen if listen.is_loopback or listen.host == "localhost" else where).rpartition(":")[0]
        if listen.host in ("0.0.0.0", "::"):  # noqa: S104 (as on the other nodes)
            interface = host.everywhere
        text += f'fix_listen = "{interface}:{listen.port + port - model.fix.port}"\n'
    return text


def _parsed(text: str) -> Table:
    nodes: Any = tomlkit.parse(text)["nodes"]
    return nodes[0]


def _take_trailer(node: Table) -> str:
    """Remove the trailing blank line and comments from a TOML table and return them. They describe the next table."""
    body = node.value.body
    end = max(at for at, (key, _) in enumerate(body) if key is not None) + 1
    blank = next((at for at in range(end, len(body)) if isinstance(body[at][1], Whitespace)), len(body))
    trailer = "".join(item.as_string() for _, item in body[blank:])
    body[blank:] = [(None, Whitespace("\n"))]
    return trailer
