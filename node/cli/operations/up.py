"""`qaexchange up`: run the whole cluster on this machine, with a simulated market and a live status display."""

from __future__ import annotations

import logging
import math
import os
import re
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final, Protocol, Self
from urllib.parse import urlsplit

import trio
import typer
from rich.console import Console
from rich.live import Live

from api.base import built_pages
from api.base.settings import SecondFactor
from node.cli.console.cluster_table import live_panel, notes, plain_line
from node.cli.console.elections_line import RecentElections
from node.cli.console.playback_line import PlaybackWatcher
from node.cli.operations import init
from node.exchange.levels.rules import LEVELS
from node.host.config import linux_only
from node.host.config.loader import CLASSROOM, ENVIRONMENT, LOCAL_FILE, ClusterConfig, NodeConfig, find_config
from node.host.runtime import logs, processes
from node.host.runtime.clock import SystemClock
from node.host.security import api_tls, certificates, disk_identity, sealing, secrets
from node.host.status.cluster_status import Overview, StatusPoller, compilation_status, config_warnings
from node.ops.local import ctp_front, faults
from node.ops.local.classroom import EVERY_INTERFACE, network_addresses
from node.ops.local.cluster import Launch, LocalCluster, LocalClusterError, check_free, describe_exit
from node.ops.local.demo import DemoTraders
from node.ops.local.layout import Layout, port_range
from node.ops.local.leader_proxy import LOOPBACK, LocalLeaderProxy, port_of
from node.prices.playback import opening
from node.server.up_hooks import demo_lock, fault_socket, node_faults
from qaexchange.output_queue import OUTPUT
from storage import system
lazy from node.cli.operations.up_play import PlayRequest, prepare

READY_TIMEOUT_S: Final = 120.0  # generous for busy machines; a node that exits ends the wait immediately
REFRESH_S: Final = 1.0


def run(
    path: Path | None,
    *,
    demo: bool,
    plain: bool,
    seconds: float | None,
    play: PlayRequest | None = None,
    classroom: bool = False,
    layout: Layout | None = None,
) -> int:
    """Run the cluster until a signal, or for `seconds` once ready (0: show it once). Return the exit status.

    Raises:
        ConfigError, SecretsError: nothing was started.
        LocalClusterError: the cluster failed to start, and any started nodes were stopped.
    """
    if classroom:
        os.environ[CLASSROOM] = "yes"  # for the nodes, and for the command that restarts one of them
    config = init.begin(path, layout)
    if layout is not None:
        layout.check(config)
        _announce_ports(config, layout)
    if config.path.name == LOCAL_FILE:
        typer.echo(f"The settings are in {LOCAL_FILE}, not in cluster.toml.")
    logs.configure("up", "WARNING")
    _warn_of_old_data(config)
    init.complete(config, brief=True)
    if play is not None:
        config = prepare(config, play)
    # Report invalid secrets once here, rather than in every node's log.
    secrets.load_signing_keys(config)
    secrets.load_administrator(config)
    sealing.load(config)
    console = Console()
    screen = PlainScreen(console, changes_only=not plain) if plain or not console.is_terminal else TableScreen(console)
    for warning in linux_only.warnings(config):
        say(console, f"Warning: {warning}")
    with _alone(config.data_dir):
        if renewed := certificates.renew_old(config):
            say(console, f"Renewed the certificates of {', '.join(renewed)}.")
        for node in config.nodes:
            certificates.load(config, node.name)
            api_tls.load(config, node.name)
        with demo_lock.keep(config.data_dir) if _wants_demo(config, demo) and seconds != 0 else nullcontext():
            return _run_with_queued_output(config, console, screen, demo, seconds)


def _announce_ports(config: ClusterConfig, layout: Layout) -> None:
    """Print the ports. Raises LocalClusterError if a new exchange cannot start, before its password is created."""
    if not secrets.initialised(config):
        for warning in layout.check_ports(config):
            typer.echo(f"Warning: {warning}.")
    if ports := port_range(config):
        typer.echo(f"The exchange uses the ports {ports[0]} to {ports[-1]}.")


def _warn_of_old_data(config: ClusterConfig) -> None:
    if directories := disk_identity.left_behind(config):
        names = ", ".join(directory.name for directory in directories)
        typer.echo(
            f"Warning: {config.data_dir} has the data of {names}, which {config.path.name} does not list, so the "
            f"listed nodes start an empty exchange. To continue the old one, put its names back into [[nodes]]."
        )


def _run_with_queued_output(
    config: ClusterConfig, console: Console, screen: Screen, demo: bool, seconds: float | None
) -> int:
    """Run the event loop. It also serves the proxy and the CTP front, so it must never wait for the terminal."""
    root = logging.getLogger()
    handlers = root.handlers
    root.handlers = [_QueuedHandler(handler) for handler in handlers]
    try:
        return trio.run(_run, config, console, screen, demo, seconds)
    finally:
        root.handlers = handlers
        OUTPUT.flush()


class _QueuedHandler(logging.Handler):
    def __init__(self, target: logging.Handler) -> None:
        super().__init__()
        self._target = target

    def emit(self, record: logging.LogRecord) -> None:
        OUTPUT.put(partial(self._target.handle, record))


def _wants_demo(config: ClusterConfig, demo: bool) -> bool:
    return demo and config.demo.traders > 0 and not opening.is_requested(config)


@contextmanager
def _alone(data_dir: Path) -> Iterator[None]:
    """Keep a second `up` out of a data directory. It would take the first one's starting nodes for its own."""
    descriptor = system.open_for_lock(data_dir)
    try:
        try:
            system.lock(descriptor)
        except BlockingIOError:
            raise LocalClusterError(f"another `qaexchange up` is running on {data_dir}; stop it first") from None
        yield
    finally:
        os.close(descriptor)


class Screen(Protocol):
    """The status display of `up`, used as a context manager."""

    address: str  # URL that always reaches the leader

    def __enter__(self) -> Self: ...

    def __exit__(self, *_: object) -> None: ...

    def show(self, overview: Overview, dead: dict[str, str], below: list[str]) -> None:
        """Update the display. `dead` has a message for each stopped node; `below` has extra lines to append."""
        ...


class TableScreen:
    """A table that is redrawn in place, for terminals."""

    def __init__(self, console: Console) -> None:
        self.address = ""
        self._live = Live(console=console, auto_refresh=False)
        self._clock = SystemClock()
        self._elections = RecentElections()

    def __enter__(self) -> Self:
        OUTPUT.put(self._live.start, may_drop=False)
        return self

    def __exit__(self, *_: object) -> None:
        OUTPUT.put(self._live.stop, may_drop=False)  # shows the cursor again

    def show(self, overview: Overview, dead: dict[str, str], below: list[str]) -> None:
        if overview.leader is not None:
            now = datetime.fromtimestamp(self._clock.wall_ns() // 10**9)
            self._elections.observe(overview.leader.node, overview.leader.term, now)
        if OUTPUT.is_busy:
            return  # the table would be outdated when it appears
        panel = live_panel(overview, dead, [*self._elections.lines(), *below, _hint(overview, self.address)])
        OUTPUT.put(partial(self._live.update, panel, refresh=True))


class PlainScreen:
    """One line per update, for pipes and logs. A node's restart command is printed once, when it exits, and so is
    each step of compiling. With `changes_only`, an update in which only counters have moved is not printed.
    """

    def __init__(self, console: Console, *, changes_only: bool = False) -> None:
        self._changes_only = changes_only
        self._shown: object = None
        self.address = ""
        self._console = console
        self._clock = SystemClock()
        self._reported: set[str] = set()
        self._compilation: set[str] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def show(self, overview: Overview, dead: dict[str, str], below: list[str]) -> None:
        for name in self._reported - dead.keys():
            self._reported.remove(name)
        for name, text in dead.items():
            if name not in self._reported:
                self._reported.add(name)
                say(self._console, text)
        for line in compilation_status(overview):
            if (step := line.partition(": ")[2]) not in self._compilation:
                self._compilation.add(step)
                say(self._console, line)
        before, self._shown = self._shown, _without_counters(overview, below)
        if self._changes_only and before == self._shown:
            return
        if self._changes_only and self.address:
            below = [*below, _hint(overview, self.address)]  # these lines would otherwise push the address out of sight
        now = datetime.fromtimestamp(self._clock.wall_ns() // 10**9, UTC)
        say(self._console, plain_line(overview, f"{now:%H:%M:%S}Z", below))


def _without_counters(overview: Overview, below: list[str]) -> object:
    """Return the parts of the status that stay the same while a cluster trades undisturbed."""
    texts = [*(note for view in overview.views for note in notes(view)), *below]
    return (
        [(view.node, view.role, view.term) for view in overview.views],
        overview.can_commit,
        bool(overview.disagreements),
        [re.sub(r"\d[\d,.]*", "", text) for text in texts],
    )


def say(console: Console, text: str) -> None:
    """Print a line without markup or wrapping, or queue it if the output is blocked."""
    OUTPUT.put(partial(console.print, text, markup=False, highlight=False, soft_wrap=True))


@contextmanager
def _spinner(console: Console, text: str) -> Iterator[None]:
    status = console.status(text)
    OUTPUT.put(status.start, may_drop=False)
    try:
        yield
    finally:
        OUTPUT.put(status.stop, may_drop=False)


async def _run(config: ClusterConfig, console: Console, screen: Screen, demo: bool, seconds: float | None) -> int:
    async with trio.open_nursery() as nursery:
        await nursery.start(_cancel_on_signal, nursery.cancel_scope)
        say(
            console, f"Starting {', '.join(node.name for node in config.nodes)}; logs: {config.data_dir}/*/log/node.log"
        )
        cluster = LocalCluster(config)
        cluster.launches = {node.name: Launch(environ={node_faults.SWITCH: "yes"}) for node in config.nodes}
        try:
            async with cluster:
                with _spinner(console, "Waiting for a leader") if isinstance(screen, TableScreen) else nullcontext():
                    await cluster.wait_until_ready(READY_TIMEOUT_S)
                await _trade_and_show(cluster, console, screen, demo, seconds)
        finally:
            say(console, "Stopped.")
        nursery.cancel_scope.cancel()
    return 0


async def _cancel_on_signal(
    scope: trio.CancelScope, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Cancel `scope` on the first stop signal. Later signals have no effect, since shutdown has its own deadline."""
    with trio.open_signal_receiver(*processes.stop_signals()) as signals:
        task_status.started()
        async for _ in signals:
            scope.cancel()


async def _trade_and_show(
    cluster: LocalCluster, console: Console, screen: Screen, demo: bool, seconds: float | None
) -> None:
    """Run the simulated market and the demo traders, and update the status display every second, for `seconds` or until
    cancelled.

    The traders stop before the nodes do, so that they do not report the shutdown as an error.
    """
    until = trio.current_time() + (math.inf if seconds is None else seconds)
    traders: DemoTraders | PlaybackWatcher | None = None
    warned = False
    try:
        async with trio.open_nursery() as nursery, StatusPoller(cluster.config) as poller:
            injected = faults.ProcessFaults(cluster, partial(say, console))
            nursery.start_soon(fault_socket.serve, cluster.config.data_dir, fault_socket.UP, injected.inject)
            host = EVERY_INTERFACE if cluster.config.classroom else LOOPBACK
            relay = LocalLeaderProxy(cluster.config, host)
            await nursery.start(relay.run)
            screen.address = _announce_address(console, cluster.config, relay.port)
            ctp_port = await nursery.start(partial(ctp_front.run, cluster.config, host))
            _explain_port(console, "the CTP front", ctp_front.port_of(cluster.config), ctp_port)
            say(console, f"CTP programs: the front is tcp://{urlsplit(screen.address).hostname}:{ctp_port}.")
            wanted = _wants_demo(cluster.config, demo) and await _may_simulate(poller, console)
            generated = wanted and seconds != 0 and await _start_market(cluster.config, poller, console, nursery)
            can_log_in = cluster.config.api.second_factor is not SecondFactor.EVERYBODY  # demo traders have no 2FA
            if opening.is_requested(cluster.config):
                traders = PlaybackWatcher(cluster.config)
                nursery.start_soon(traders.run)
            elif wanted and can_log_in and not cluster.config.classroom:  # a classroom forbids self-funding
                traders = DemoTraders(cluster.config, generated=generated)
                nursery.start_soon(traders.run)
            if isinstance(traders, DemoTraders) and _has_guest_button(cluster.config):
                say(console, f'Next: click "Try it now" at {screen.address} to trade. Ctrl-C stops the exchange.')
            with screen:
                while True:
                    overview = await poller.look()
                    if not warned:
                        for text in config_warnings(overview):
                            warned = True
                            say(console, f"Warning: {text}")
                    dead = _dead(cluster, overview) | injected.active
                    screen.show(overview, dead, traders.lines() if traders is not None else [])
                    due = trio.current_time() + REFRESH_S
                    if due > until:
                        break
                    await trio.sleep_until(due)
            nursery.cancel_scope.cancel()
    finally:
        for node in cluster.config.nodes:
            if not cluster.is_running(node.name) and _is_listening(node):
                say(console, f"{node.name} was started by a separate `qaexchange serve` and is still running.")


def _is_listening(node: NodeConfig) -> bool:
    try:
        check_free(node)
    except LocalClusterError:
        return True
    return False


def _has_guest_button(config: ClusterConfig) -> bool:
    return config.accounts.self_service_funding and config.api.open_registration and not built_pages.warning()


def _explain_port(console: Console, service: str, usual: int, actual: int) -> None:
    if actual != usual:
        say(console, f"Warning: port {usual} is in use or reserved, so {service} has port {actual} for this run.")


def _announce_address(console: Console, config: ClusterConfig, port: int) -> str:
    """Print the URL that always reaches the leader, and return it."""
    _explain_port(console, "the exchange", port_of(config), port)
    if missing := built_pages.warning():
        say(console, f"Warning: {missing}")
    elif outdated := built_pages.outdated_warning():
        say(console, f"Warning: {outdated}")
    if config.classroom:
        return _announce_classroom(console, port)
    address = f"http://{LOOPBACK}:{port}"
    say(console, f"Open {address} in a browser: it always reaches the leader.")
    return address


def _announce_classroom(console: Console, port: int) -> str:
    """Print the teacher's and the students' URLs for `up --classroom`, and return the students' URL."""
    first, *others = [f"http://{host}:{port}" for host in network_addresses()] or [f"http://{LOOPBACK}:{port}"]
    if LOOPBACK in first:
        say(console, "This computer has no network address, so other computers cannot reach it.")
    say(console, f"Teacher: open {first}/#/admin/contests, log in as {secrets.ADMIN_USERNAME}, and paste your roster.")
    say(console, f"Students: {' or '.join((first, *others))}. If it does not load, allow port {port} in the firewall.")
    say(console, "The connection is not encrypted, so use this only on a network that you trust.")
    return first


async def _may_simulate(poller: StatusPoller, console: Console) -> bool:
    """Return False, and say why, if invented prices would fill orders that users have placed at real ones."""
    views = (await poller.look()).views
    deadline = trio.current_time() + READY_TIMEOUT_S
    while not any(view.can_commit for view in views) and trio.current_time() < deadline:  # a poll can time out
        await trio.sleep(REFRESH_S)
        views = (await poller.look()).views
    if not views:
        return True
    newest = max(views, key=lambda view: view.applied_index)
    if newest.plays_only_recording:
        say(console, "A recording is playing or paused, so the simulated market and the demo traders stay stopped.")
        return False
    if not newest.has_real_prices:
        return True
    say(console, "This exchange's latest prices came from a live feed, so no simulated market or demo traders start.")
    say(console, "`qaexchange market follow` continues with real prices; `qaexchange market generate` simulates them.")
    return False


async def _start_market(config: ClusterConfig, poller: StatusPoller, console: Console, nursery: trio.Nursery) -> bool:
    """Make the nodes run the simulated market until `nursery` exits. Return False if the cluster's active rules are too
    old to support it.
    """

    async def ask() -> None:
        with demo_lock.hold(config.data_dir):
            await trio.sleep_forever()

    nursery.start_soon(ask)
    levels = [view.rules.level for view in (await poller.look()).views]
    if levels and max(levels) <= len(LEVELS) and not LEVELS[max(levels) - 1].has_market:
        say(console, "The simulated market needs newer rules; run `qaexchange upgrade` to start it.")
        return False
    say(console, "Prices and their history are simulated; try `qaexchange market scenario --help`.")
    return True


def _hint(overview: Overview, address: str) -> str:
    """Return the footer line, with the URL to open and how to stop."""
    if overview.leader is None:
        return "no node accepts orders right now; Ctrl-C stops `up`"
    return f"Open {address} in a browser or a program; Ctrl-C stops `up`"


def _dead(cluster: LocalCluster, overview: Overview) -> dict[str, str]:
    """Return the exit reason and restart command of each node that is not running here or elsewhere."""
    return {
        name: f"{name} exited with {describe_exit(cluster.exit_status(name))}; restart it from another terminal: "
        f"{serve_command(cluster.config, name)}"
        for name in (result.node.name for result in overview.results if result.view is None)
        if not cluster.is_running(name)
    }


def serve_command(config: ClusterConfig, name: str) -> str:
    """Return the shell command that runs node `name` from the current directory."""
    program = "qaexchange"
    if shutil.which(program) is None and Path(sys.argv[0]).stem == program:
        program = sys.argv[0]  # the virtual environment is not activated, so reuse the typed path
    words = [program, "serve", "--node", name]
    if config.path != find_config().absolute():
        words += ["--config", str(config.path)]
    variables = {key: os.environ[key] for key in (*ENVIRONMENT, CLASSROOM) if os.environ.get(key)}
    return processes.shell_command(variables, words)
