"""A cluster of real node processes on this machine, for `up`, replays, tests, benchmarks and chaos runs.

    async with LocalCluster(config) as cluster:
        await cluster.wait_until_ready()
        cluster.kill("n1")
        await cluster.restart("n1")

Each node runs `python -m node serve --node NAME --config FILE` with its own log file. A `LocalCluster` signals only the
processes that it started, by pid. It ignores a replacement node that was started by hand.

**No orphans.** Each child's standard input is a pipe from the parent (`serve --lifeline`). The child exits at end of
file, which the kernel delivers however the parent dies. PR_SET_PDEATHSIG would not work: it fires when the *thread*
that started the child exits, and worker threads are short-lived.

Each child has its own process group. Ctrl-C in a terminal therefore reaches only the parent, which shuts the nodes down
cleanly. Also, a node that is paused (SIGSTOP) when its parent dies gets SIGHUP and SIGCONT from the kernel and exits.
Windows has its own ways for these signals (`node.host.runtime.processes`).
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import IO, Any, Final, Self

import trio

from api.base.settings import PASSWORD_COST_MIN
from consensus.network.system import reuse_address
from node.host.config import default as config_default
from node.host.config.loader import ANY_MONTH, ClusterConfig, NodeConfig, load_config, tables_of
from node.host.config.writer import to_toml
from node.host.errors import LocalClusterError
from node.host.runtime import log_file, processes
from node.host.security import certificates, disk_identity, secrets
from node.host.status.cluster_status import Overview, StatusPoller, explain, problems
from node.ops.local.ports import free_ports
from node.terms.listings import TermsConfig
from storage import system

STOP_GRACE_S: Final = 5.0  # time between SIGTERM and SIGKILL
ORPHAN_GRACE_S: Final = 2.0  # time for the children of a dead node to close its sockets
POLL_S: Final = 0.1
LOG_TAIL_LINES: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """Options for starting a node. The default is `python -m node` with this interpreter and environment."""

    python: str = sys.executable
    module: str = "node"  # must accept the same arguments as `node`
    environ: Mapping[str, str] = field(default_factory=dict)  # added to this process's environment
    # context to start it in, such as a network namespace
    within: Callable[[], AbstractContextManager[object]] = nullcontext


@dataclass(slots=True)
class _Child:
    process: subprocess.Popen[bytes]
    paused: bool = False
    dismissed: bool = False  # stopped on purpose, so its exit is not a failure


class LocalCluster:
    """Starts, stops and signals the node processes of a cluster on this machine. Not thread-safe; use it from one trio
    task at a time.
    """

    def __init__(self, config: ClusterConfig) -> None:
        self.config = config
        self.administrator_password: str | None = None  # set by `temporary`
        self.launches: dict[str, Launch] = {}  # by node name; applies to its next start
        self._children: dict[str, _Child] = {}

    @classmethod
    def temporary(
        cls,
        directory: Path,
        nodes: int | Sequence[Mapping[str, str]] = 3,
        *,
        base: Path | None = None,
        **overrides: Mapping[str, Any] | Sequence[Any],
    ) -> Self:
        """Create a cluster with its secrets in `directory`, without starting it.

        `nodes` is a number of nodes on free ports of 127.0.0.1, or a list of `[[nodes]]` tables. All other settings
        come from `base`, by default the shipped `cluster.toml` with the cheapest password hashing, a fixed demo
        seed, a fixed margin for copper, and trades at the resting order's price. `overrides` change keys of a table
        (`raft={"heartbeat_ms": 20}`) or replace an array (`instruments=[…]`, with tables as mappings).

        To behave the same on any date and at any time, the cluster lists one non-expiring instrument for each
        `[[contracts]]` table and no other products, and settles automatically only if `overrides` set `settle_at`.
        """
        raw = tables_of(base or config_default.path())
        raw["instruments"] = [*map(_non_expiring, raw.pop("contracts", [])), *raw.get("instruments", [])]
        raw.pop("products", None)
        for key in ("published_holidays", "settle_at"):
            raw.get("market", {}).pop(key, None)
        raw["cluster"] = {**raw["cluster"], "data_dir": "data"}
        raw["tls"] = {name: raw["tls"][name] for name in ("links", "clients") if name in raw.get("tls", {})}
        raw["nodes"] = loopback_nodes(nodes) if isinstance(nodes, int) else list(nodes)
        if base is None:  # a custom file may be for an older release that lacks this key
            raw["api"]["password_cost"] = PASSWORD_COST_MIN
            raw["demo"]["seed"] = 7
            for instrument in raw["instruments"]:
                instrument.pop("trade_price", None)  # callers' tests expect the resting order's price
                if instrument.get("product") == "cu":  # and a margin that does not follow the price
                    del instrument["margin_long_rate"], instrument["margin_short_rate"]
                    instrument.update(margin_long_amount=35_000, margin_short_amount=35_000)
        for table, change in overrides.items():
            raw[table] = {**raw.get(table, {}), **change} if isinstance(change, Mapping) else list(change)
        directory.mkdir(parents=True, exist_ok=True)
        path = directory / "cluster.toml"
        path.write_text(to_toml(raw), "utf-8")
        # Ignore the caller's environment variables, which describe a different cluster.
        config = load_config(path, environ={})
        password = secrets.initialise(config)
        if certificates.needed(config):
            certificates.initialise(config)
        disk_identity.create_founders(config)
        cluster = cls(config)
        cluster.administrator_password = password
        return cluster

    async def __aenter__(self) -> Self:
        """Start every node. Raises LocalClusterError."""
        try:
            self.start()
        except BaseException:
            with trio.CancelScope(shield=True):
                await self.stop()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with trio.CancelScope(shield=True):
            await self.stop()

    # --- starting and stopping ---------------------------------------------------------------------------------------

    def start(self, *names: str) -> None:
        """Start the named nodes, or all. Raises LocalClusterError if an address is in use or a node is running.

        A restart blocks for up to `ORPHAN_GRACE_S` while an address is in use.
        """
        for node in self._select(names):
            if self.is_running(node.name):
                raise LocalClusterError(f"{node.name} is already running (pid {self.pid(node.name)})")
            launch = self.launches.get(node.name, Launch())
            with launch.within():
                if node.name in self._children:
                    _wait_for_orphans(node)
                check_free(node)
                self._children[node.name] = _Child(self._spawn(node, launch))

    async def stop(self, *names: str) -> None:
        """Stop the named nodes, or all, with SIGTERM and then SIGKILL after `STOP_GRACE_S`."""
        chosen = [name for name in self._names(names) if self.is_running(name)]
        for name in chosen:
            self.resume(name)
            self._children[name].dismissed = True
            processes.ask_to_stop(self._children[name].process)
        with trio.move_on_after(STOP_GRACE_S):
            while any(self.is_running(name) for name in chosen):  # noqa: ASYNC110 (a process has no trio.Event)
                await trio.sleep(POLL_S / 4)
        for name in chosen:
            if self.is_running(name):
                self.kill(name)
        for name in self._names(names):
            self._release(name)

    def kill(self, name: str) -> None:
        """Send SIGKILL to simulate a crash. Raises LocalClusterError if the node is not running."""
        child = self._running(name)
        child.dismissed = True
        processes.kill(child.process)
        child.process.wait()  # returns promptly after SIGKILL; the pid cannot be reused until it is reaped
        self._release(name)

    def pause(self, name: str) -> None:
        """Send SIGSTOP. The process freezes and its connections stay open."""
        child = self._running(name)
        processes.pause(child.process)
        child.paused = True

    def resume(self, name: str) -> None:
        """Send SIGCONT if the node is paused."""
        child = self._running(name)
        if child.paused:
            processes.resume(child.process)
            child.paused = False

    async def restart(self, name: str) -> None:
        """Stop the node if it is running, then start it from its data on disk."""
        if self.is_running(name):
            await self.stop(name)
        self.start(name)

    # --- status ------------------------------------------------------------------------------------------------------

    def is_running(self, name: str) -> bool:
        """Return True if the process that this object started for the node is alive, even if paused."""
        self.config.node(name)
        child = self._children.get(name)
        return child is not None and child.process.poll() is None

    def pid(self, name: str) -> int:
        """Return the node's process id. Raises LocalClusterError if it is not running."""
        return self._running(name).process.pid

    def exit_status(self, name: str) -> int | None:
        """Return the exit status of the node's last process, which is negative if a signal ended it.

        Return None if the process is still running or was never started.
        """
        child = self._children.get(name)
        return None if child is None else child.process.poll()

    def log_path(self, name: str) -> Path:
        return self.config.log_path(name)

    def log_tail(self, name: str) -> str:
        """Return the last lines of the node's log, indented for an error message."""
        try:
            with system.open_shared(self.log_path(name)) as file:
                file.seek(max(0, os.fstat(file.fileno()).st_size - 8_192))
                lines = file.read().decode(errors="replace").splitlines()
        except OSError:
            return "    (no log)"
        return "\n".join(f"    {line}" for line in lines[-LOG_TAIL_LINES:]) or "    (empty log)"

    async def wait_until_ready(self, timeout_s: float = 60.0) -> Overview:
        """Wait until every running node responds and follows the same leader, and that leader can commit.

        Raises:
            LocalClusterError: a node exited unexpectedly (SIGKILL counts as deliberate), or the timeout expired. The
                message includes the end of the logs.
        """
        overview: Overview | None = None
        async with StatusPoller(self.config) as poller:
            with trio.move_on_after(timeout_s):
                while True:
                    self._check_alive()
                    overview = await poller.look()
                    leader = overview.leader
                    if leader is not None and self._all_follow(leader.node, overview):
                        node = self.config.node(leader.node)
                        if overview.can_commit and await poller.is_ready(node):
                            return overview
                    await trio.sleep(POLL_S)
        summary = "no node was polled" if overview is None else explain(overview)
        trouble = "" if overview is None else problems(overview.results)
        logs = "".join(f"\n  {name}, {self.log_path(name)}:\n{self.log_tail(name)}" for name in self._children)
        raise LocalClusterError(f"not ready after {timeout_s:g} s: {summary}{'; ' if trouble else ''}{trouble}{logs}")

    def _all_follow(self, leader: str, overview: Overview) -> bool:
        for name, child in self._children.items():
            if child.process.poll() is None and not child.paused:
                view = overview.result_for(name).view
                if view is None or view.leader != leader:
                    return False
        return True

    def _check_alive(self) -> None:
        for name, child in self._children.items():
            status = child.process.poll()
            if status is not None and not child.dismissed and status != processes.KILLED:
                where = self.log_path(name)
                raise LocalClusterError(
                    f"{name} ended with {describe_exit(status)}; the end of {where}:\n{self.log_tail(name)}"
                )

    # --- processes ---------------------------------------------------------------------------------------------------

    def _spawn(self, node: NodeConfig, launch: Launch) -> subprocess.Popen[bytes]:
        log = self.log_path(node.name)
        environ = {
            **os.environ,
            **launch.environ,
            "QAEXCHANGE_DATA_DIR": str(self.config.data_dir),
            "QAEXCHANGE_JWT_KEYS": str(self.config.jwt_keys_path),
            "QAEXCHANGE_LOG_LEVEL": self.config.log_level,
        }
        # -P keeps the working directory off sys.path.
        command = [launch.python, "-P", "-m", launch.module]
        command += ["serve", "--node", node.name, "--config", str(self.config.path)]
        try:
            log.parent.mkdir(parents=True, exist_ok=True)
            if log.exists() and log.stat().st_size > log_file.BYTES_MAX:  # left by a release without log rotation
                system.rename(log, log_file.previous(log))
            with system.open_shared(log, "ab") as output:
                return start_process([*command, "--lifeline"], output, environ)
        except OSError as error:
            raise LocalClusterError(f"{node.name} cannot be started: {error}") from error

    def _running(self, name: str) -> _Child:
        if not self.is_running(name):
            raise LocalClusterError(f"{name} is not running")
        return self._children[name]

    def _release(self, name: str) -> None:
        """Close the parent's end of the pipe to an exited process."""
        child = self._children.get(name)
        if child is not None and child.process.stdin is not None:
            child.process.stdin.close()

    def _names(self, names: Sequence[str]) -> list[str]:
        return [node.name for node in self._select(names)]

    def _select(self, names: Sequence[str]) -> list[NodeConfig]:
        return [self.config.node(name) for name in names] if names else list(self.config.nodes)


def start_process(command: Sequence[str], output: IO[bytes], environ: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Start a child in its own process group, with a pipe as its standard input. Raises OSError."""
    return processes.start(command, output, environ)


def describe_exit(status: int | None) -> str:
    """Format an exit status, for example `exit status 1` or `signal SIGKILL`."""
    if status is None:
        return "no exit status"
    if status < 0:
        try:
            return f"signal {signal.Signals(-status).name}"
        except ValueError:
            return f"signal {-status}"
    return f"exit status {status}"


def loopback_nodes(count: int, *, fix: bool = False) -> list[dict[str, str]]:
    """Return the `[[nodes]]` tables of a cluster on free ports of 127.0.0.1, optionally with FIX."""
    keys = ("raft", "api", "fix") if fix else ("raft", "api")
    ports = iter(free_ports(len(keys) * count))
    return [{"name": f"n{n}", **{key: f"127.0.0.1:{next(ports)}" for key in keys}} for n in range(1, count + 1)]


def _non_expiring(contract: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a product's `[[contracts]]` table in `cluster.toml` to an `[[instruments]]` table for a single contract
    that never expires.
    """
    terms = {name: value for name, value in contract.items() if name in TermsConfig.__struct_fields__}
    code = ANY_MONTH.code(contract["exchange"], contract["product"])
    if "name" in terms:
        terms["name"] += code.removeprefix(contract["product"])
    return {"instrument_id": f"{contract['exchange']}.{code}", **terms}


def _wait_for_orphans(node: NodeConfig) -> None:
    """Wait briefly for the addresses of a node that has died. A snapshot process that it had just forked holds them."""
    deadline = time.monotonic() + ORPHAN_GRACE_S
    while time.monotonic() < deadline:
        try:
            check_free(node)
        except LocalClusterError:
            time.sleep(POLL_S / 10)
        else:
            return


def check_free(node: NodeConfig, remedy: str = "") -> None:
    """Raise LocalClusterError if one of the node's addresses is in use or denied, so that it could not start."""
    for key, address in (("raft", node.raft_bind), ("api", node.api_bind), ("fix", node.fix_bind)):
        if address is None:
            continue
        family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
        with socket.socket(family) as probe:
            reuse_address(probe)  # matches the node's own socket options
            try:
                probe.bind((address.host, address.port))
            except OSError as error:
                advice = "is another `qaexchange up` or `serve` running?"
                if isinstance(error, PermissionError):  # such as a port that Hyper-V has reserved
                    advice = "choose another port in cluster.toml"
                advice = remedy or advice
                raise LocalClusterError(
                    f"{node.name}: {key} address {address} cannot be used: {error.strerror or error}; {advice}"
                ) from None
