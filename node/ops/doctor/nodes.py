"""Checks of the nodes on this machine: startup problems, expiring certificates and fatal errors in their logs."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from node.backup.rescue.blocklist import Blocklist
from node.host.config.loader import ClusterConfig, NodeConfig
from node.host.errors import SecretsError
from node.host.runtime.clock import SystemClock
from node.host.security import api_tls, certificates, secrets
from node.host.security.disk_identity import has_started as has_started
from node.host.status.cluster_status import PollResult
from node.ops.doctor import disks, ports
from node.ops.doctor.findings import Finding
from node.ops.install import preflight, systemd_unit

LOG_TAIL_BYTES: Final = 16_384


def local_nodes(config: ClusterConfig) -> list[NodeConfig]:
    """Return the nodes that should run on this machine.

    Initial members are recognized by their address, and nodes added later by their data directory.
    """
    return [
        node for node in config.nodes if (_is_local(node.raft.host) and not node.joins) or _has_directory(config, node)
    ]


def _has_directory(config: ClusterConfig, node: NodeConfig) -> bool:
    """Return True if the node has a data directory on this machine and appears to run here.

    The directory alone is not enough, because `qaexchange init` creates one for every initial cluster member.
    """
    there = os.access(config.node_dir(node.name), os.F_OK)
    return there and (_is_local(node.raft.host) or (node.raft_listen is not None and _is_only(config, node)))


def _is_only(config: ClusterConfig, node: NodeConfig) -> bool:
    others = (one for one in config.nodes if one is not node)
    return not any(os.access(config.node_dir(one.name), os.F_OK) for one in others)


def examine(config: ClusterConfig, seen: PollResult) -> Iterator[Finding]:
    """Yield the errors and warnings for one node on this machine. `seen` is the result of polling its status."""
    node, runs = seen.node, seen.view is not None
    if problem := disks.access_problem(config, node.name):
        yield Finding("disk", problem, (node.name,), wrong=not runs)
        return
    if (runs or seen.timed_out) and not config.node_dir(node.name).exists():
        return  # it is running with another data_dir, so the local files are not its own
    problems = list(preflight.startup_problems(config, node.name))
    for problem in problems if secrets.initialised(config) else problems[:1]:  # the first one suggests `init`
        yield Finding("secrets", problem, (node.name,))
    yield from _expiring_certificates(config, node.name, runs)
    if config.node_dir(node.name).exists():
        yield from disks.examine(config, node.name)
        if blocklist := Blocklist(config.node_dir(node.name)):
            yield Finding("cluster", blocklist.warning(), (node.name,), wrong=False)
    yield from ports.examine(node, runs=runs, timed_out=seen.timed_out)
    if not runs and (message := fatal_log_line(config.log_path(node.name))):
        yield Finding(
            "cluster",
            f"exited with `{message}`; once that is fixed, {systemd_unit.how_to_start(node.name)}",
            (node.name,),
        )


def fatal_log_line(log: Path) -> str:
    """Return the last line of a node's log file if it is a CRITICAL record, or an empty string."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - LOG_TAIL_BYTES))
            lines = [line for line in file.read().decode("utf-8", "replace").splitlines() if line[:1] not in ("", " ")]
    except OSError:
        return ""
    return lines[-1] if lines and ("Z CRITICAL " in lines[-1] or '"level":"CRITICAL"' in lines[-1]) else ""


def _expiring_certificates(config: ClusterConfig, name: str, runs: bool) -> Iterator[Finding]:
    """Report certificates that expire soon. A running node reports its peer certificate itself."""
    clock = SystemClock()
    try:
        credentials = None if runs else certificates.load(config, name)
        shown = api_tls.load(config, name)
    except SecretsError:  # already reported as a startup problem
        return
    for text in (one.warning(clock) for one in (credentials, shown) if one is not None):
        if text:
            yield Finding("secrets", text, (name,))


def _is_local(host: str) -> bool:
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.bind((host, 0))
    except OSError:
        return False
    return True
