"""Learns a deployed cluster's members and settings from its nodes, because the tester's `cluster.toml` may be old."""

import dataclasses
from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from node.host.config.loader import Address, ClusterConfig, NodeConfig
from node.host.errors import ConfigError
from node.host.status.cluster_status import MemberView, NodeView, Overview, look_once, problems
from node.server.tasks.health.shared_settings import checksums

LOOK_TIMEOUT_S: Final = 10.0


def running_config(config: ClusterConfig) -> ClusterConfig:
    """Return the configuration with the cluster's own members, and its rules for registration and deposits. Blocks.

    Raises ConfigError if no node confirms the cluster's name, or if another cluster answers at any of the addresses.
    """
    config = with_members(config, _look(config))
    return with_settings(config, _look(config).views)


def _look(config: ClusterConfig) -> Overview:
    overview = look_once(config, LOOK_TIMEOUT_S)
    if not overview.views or has_another_cluster(overview):
        raise ConfigError(f"cannot test the cluster {config.id}, so nothing was done: {problems(overview.results)}")
    return overview


def has_another_cluster(overview: Overview) -> bool:
    return any(result.is_of_another_cluster for result in overview.results)


def with_members(config: ClusterConfig, overview: Overview) -> ClusterConfig:
    """Return the configuration with the newest membership that a node reports."""
    newest = max(overview.views, key=lambda view: view.membership_version, default=None)
    if newest is None or not newest.members:
        return config
    listed = {node.name: node for node in config.nodes}
    answering = {view.node for view in overview.views}
    nodes = []
    for member in newest.members:
        node = listed.get(member.name)
        is_right = node is not None and (member.name in answering or node.api_url == member.api_url)
        nodes.append(node if node is not None and is_right else _node_of(member, type(config.nodes[0])))
    return dataclasses.replace(config, nodes=tuple(nodes))


def _node_of(member: MemberView, kind: type[NodeConfig]) -> NodeConfig:
    host, _, port = member.raft.rpartition(":")
    raft = f"[{host.strip('[]')}]:{port}" if ":" in host else member.raft
    return kind(name=member.name, raft=Address(raft), api=Address(urlsplit(member.api_url).netloc))


def with_settings(config: ClusterConfig, views: Sequence[NodeView]) -> ClusterConfig:
    """Return the configuration in which users may register, or make deposits, only if every answering node says so."""
    permissive = _with_access(config, may_register=True, may_deposit=True)
    allowed = checksums(permissive, config.backup, 0)

    def is_allowed(key: str) -> bool:
        return all(view.settings.get(key) == allowed[key] for view in views)

    return _with_access(
        config,
        may_register=is_allowed("api.open_registration"),
        may_deposit=is_allowed("accounts.self_service_funding"),
    )


def _with_access(config: ClusterConfig, *, may_register: bool, may_deposit: bool) -> ClusterConfig:
    api = replace(config.api, open_registration=may_register)
    accounts = replace(config.accounts, self_service_funding=may_deposit)
    return dataclasses.replace(config, api=api, accounts=accounts)


def raft_settings(views: Sequence[NodeView]) -> dict[str, int]:
    """Return the nodes' `[raft]` settings. One that is not the same on all of them is listed for each node."""
    settings = {}
    for key in dict.fromkeys(key for view in views for key in view.raft):
        values = {view.node: view.raft[key] for view in views if key in view.raft}
        if len(values) == len(views) and len(set(values.values())) == 1:
            settings[key] = values[views[0].node]
        else:
            settings |= {f"{key} on {node}": value for node, value in values.items()}
    return settings
