"""Entry point of the diagnostics: runs all checks and merges their findings."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import trio
from msgspec import structs

from node.host.config.loader import Address, ClusterConfig, check_config
from node.host.errors import SecretsError
from node.host.runtime.clock import SystemClock
from node.host.security import certificates
from node.host.status import leader_changes
from node.host.status.cluster_status import Overview, PollResult, StatusPoller, explain
from node.host.status.distances import round_trips
from node.ops.doctor import cluster, full_server, gateways, growth, machine, nodes
from node.ops.doctor.findings import Diagnosis, Finding
from node.ops.install import preflight


def examine(path: Path | None, *, timeout_s: float) -> Diagnosis:
    """Run all checks once, giving each node `timeout_s` to respond."""
    config, errors = check_config(path)
    if config is None:
        found = [Finding("configuration", str(error)) for error in errors]
        return Diagnosis(False, "no node can start with this configuration", [*found, *machine.packages()])
    overview = _look(config, timeout_s)
    forecasts = growth.forecasts(config, [node.name for node in nodes.local_nodes(config)], SystemClock().wall_ns())
    findings = [*_joined(_findings(config, overview)), *growth.warnings(forecasts)]
    if notice := leader_changes.notice(config, overview, timeout_s):
        findings.append(Finding("cluster", notice, wrong=False))
    healthy = not any(one.wrong for one in findings)
    return Diagnosis(healthy, _summary(overview), findings, forecasts, round_trips(overview))


def _findings(config: ClusterConfig, overview: Overview) -> Iterator[Finding]:
    members = overview.leader.members if overview.leader else ()
    for text in preflight.config_warnings(config, [_address(member.raft) for member in members if member.voter]):
        yield Finding("configuration", text, wrong=False)
    yield from machine.examine(config)
    running = [result.node for result in overview.results if result.view is not None]
    yield from full_server.examine(config, running)
    yield from gateways.examine(config, running)
    here = nodes.local_nodes(config)
    if not here and not overview.views:
        links = ", ".join(node.raft for node in config.nodes)
        yield Finding(
            "configuration",
            f"{config.path}: no node has an address on this machine, and none responds: {links}; check these "
            "addresses, or start the nodes on their machines",
        )
    if here and os.access(config.tls_dir, os.X_OK) and (text := certificates.ca_key_warning(config)):
        yield Finding("secrets", text)
    local = [list(nodes.examine(config, overview.result_for(node.name))) for node in here]
    for findings in local:
        yield from findings
    if overview.views or any(nodes.has_started(config, node.name) for node in here):
        # Do not also report a node as down if its startup problem was already reported.
        ill = {node.name for node, found in zip(here, local, strict=True) if any(one.wrong for one in found)}
        silent = {result.node.name for result in overview.results if result.view is None}
        for one in cluster.examine(config, overview):
            if not one.nodes or not {*one.nodes} <= ill & silent:
                yield one


def _address(reported: str) -> Address:
    """Parse a member's address from a status report, where an IPv6 host has no brackets."""
    host, _, port = reported.rpartition(":")
    return Address(f"[{host.strip('[]')}]:{port}" if ":" in host else reported)


def _joined(findings: Iterator[Finding]) -> list[Finding]:
    """Merge identical errors and warnings of several nodes into one, and sort errors first."""
    whose: dict[Finding, tuple[str, ...]] = {}
    for one in dict.fromkeys(findings):
        same = structs.replace(one, nodes=())
        whose[same] = whose.get(same, ()) + one.nodes
    return sorted((structs.replace(one, nodes=names) for one, names in whose.items()), key=lambda one: not one.wrong)


def _summary(overview: Overview) -> str:
    return explain(overview) if overview.views else "no node responds"


def _look(config: ClusterConfig, timeout_s: float) -> Overview:
    async def ask() -> Overview:
        async with StatusPoller(config, timeout_s=timeout_s) as poller:
            return await poller.look()

    try:
        return trio.run(ask)
    except SecretsError as error:  # the CA certificate is not available
        return Overview(tuple(PollResult(node, None, str(error)) for node in config.nodes))
