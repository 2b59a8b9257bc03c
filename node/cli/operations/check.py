"""`qaexchange check`: validate a `cluster.toml` and test whether a node would start with it. Read-only."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from node.cli.cluster import fetch_overview
from node.host.config.loader import ClusterConfig, NodeConfig, check_config, find_config
from node.host.security import secrets
from node.host.terminal.screen import console, say
from node.host.terminal.tables import Columns
from node.ops.install import preflight

EXIT_BAD_CONFIG: Final = 2  # the same status as `serve`


def run(path: Path | None, name: str | None) -> int:
    """Check `cluster.toml` and print a summary with any errors and warnings.

    Return 0 if node `name` (by default, any node) can start or is already running on this machine, and 2 otherwise.
    Raises ConfigError if the file has no node `name`.
    """
    config, errors = check_config(path)
    if config is None:
        for error in errors:
            say(f"error: {error}")
        say(f"No node can start with {find_config(path)}.")
        return EXIT_BAD_CONFIG
    nodes = [config.node(name)] if name is not None else list(config.nodes)
    problems = {node.name: _startup_problem(config, node) for node in nodes}
    running = [node.name for node in nodes if not problems[node.name] and preflight.bind_problem(node)]
    _describe(config)
    for text in preflight.config_warnings(config):
        say(f"warning: {text}")
    able = [name for name, problem in problems.items() if not problem and name not in running]
    if able or running:  # nodes without a directory here belong to other machines, so ignore their problems
        away = [name for name, problem in problems.items() if problem and not config.node_dir(name).exists()]
        if away:
            say(f"On other machines: {', '.join(away)}.")
        problems = {name: problem for name, problem in problems.items() if name not in away}
    for problem in dict.fromkeys(problem for problem in problems.values() if problem):
        whose = ", ".join(name for name, other in problems.items() if other == problem)
        say(f"{'not here' if able or running else 'error'}: {whose}: {problem}")
    if running:
        say(f"Running here, and able to start again: {', '.join(running)}.")
    if able:
        say(f"Able to start here: {', '.join(able)}.")
    elif not running:
        say("No node would start here.")
    return 0 if able or running else EXIT_BAD_CONFIG


def _describe(config: ClusterConfig) -> None:
    say(f"{config.path}: cluster {config.id!r}")
    rows = [[node.name, str(node.raft), node.api_url, "joins later" if node.joins else ""] for node in config.nodes]
    console().print(Columns(["node", "Raft", "API", ""], rows))
    listed = ", ".join(instrument.instrument_id for instrument in config.instruments)
    say(f"{len(config.instruments)} instruments{': ' if listed else ''}{listed}")
    if config.contracts:
        products = ", ".join(f"{contract.exchange}.{contract.product}" for contract in config.contracts)
        say(f"contract months listed automatically for {products}")
    if config.products.all:
        where = "" if config.products.all is True else " in a new exchange"
        say(f"every actively traded product is listed{where}")
    say(f"data in {config.data_dir}")
    kept = "present" if secrets.initialised(config) else "not created yet; run `qaexchange init` or `qaexchange up`"
    say(f"secrets in {config.secrets_dir}: {kept}")


def _startup_problem(config: ClusterConfig, node: NodeConfig) -> str:
    """Return the error that `serve --node` would fail with, or an empty string."""
    problem = next(preflight.startup_problems(config, node.name), "")
    if (
        not problem
        and (problem := preflight.bind_problem(node))
        and fetch_overview(config).result_for(node.name).view is not None
    ):
        return ""  # the node itself is listening on the port
    return problem
