"""The `qaexchange chaos` commands: `run`, `failover`, `attach` and `inject` use real clusters; `sim` simulates.

The main command finds this app through an entry point in `pyproject.toml`, so the product never imports chaos. Each
command imports its dependencies lazily.
"""

from __future__ import annotations

import math
import os
import re
import shutil
import signal
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from typer.core import TyperCommand
lazy from rich.console import Console

from node.cli.options import AsOption, ConfigOption
lazy from api.ctp.errors import SetupError
lazy from api.ctp.library import launch
lazy from chaos import campaign
lazy from chaos.attach.cluster import running_config
lazy from chaos.attach.file import load
lazy from chaos.lab.capabilities import detect, why_unavailable
lazy from chaos.program.options import WAIT_S, ProgramOptions
lazy from chaos.records import directory
lazy from chaos.records.environment import now
lazy from chaos.results.junit import junit
lazy from chaos.results.report import Report
lazy from chaos.run import RunOptions
lazy from chaos.scenarios import CATALOGUE, Scenario, files
lazy from chaos.scenarios.failover import LEADER_FAULTS, repeated_failover
lazy from chaos.scenarios.steps import CLIENT, FOR_PROGRAMS
lazy from chaos.sim import cli
lazy from chaos.sim.mutations import API_MUTATIONS, MUTATIONS
lazy from chaos.sim.world import Settings
lazy from chaos.workload.clients import FUNDS
lazy from node.cli import cluster, credentials
lazy from node.cli.cluster import RequestFailed
lazy from node.host.config.loader import ClusterConfig, find_config, load_config
lazy from node.host.errors import ConfigError
lazy from node.host.status.cluster_status import explain
lazy from node.host.terminal.screen import console
lazy from node.host.terminal.tables import Columns
lazy from node.server.up_hooks import fault_socket

PROGRAM: Final = "With a program"  # a heading in the help

app = typer.Typer(
    add_completion=False,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    help="Inject faults into real or simulated clusters and check the responses that clients received.",
)


Target = Annotated[
    Path,
    typer.Argument(
        metavar="DIR", help="Directory with the results of one chaos run, or with several such directories."
    ),
]


def _threshold(metavar: str, text: str) -> Any:
    return typer.Option(min=0, metavar=metavar, help=f"Fail the run {text}.", rich_help_panel=PROGRAM)


class _TakesProgram(TyperCommand):
    """A command that gets the words after `--` as values of its hidden option `--word`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if "--" in args:
            own, words = args[: args.index("--")], args[args.index("--") + 1 :]
            if not {word.casefold() for word in words} <= {name.casefold() for name in CATALOGUE}:  # `run -- S05`
                args = [*own, *(f"--word={word}" for word in words)]
        return super().parse_args(ctx, args)


@app.command(cls=_TakesProgram)
def run(
    scenarios: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="SCENARIO [-- COMMAND]",
            help="Ids of the scenarios to run, such as S05 or random, or TOML files of your own; default: all, or "
            "with a COMMAND, client.",
        ),
    ] = None,
    seed: Annotated[
        int, typer.Option(min=0, help="Random seed for the clients' requests and the choice of faults.")
    ] = 1,
    duration: Annotated[
        float,
        typer.Option(
            min=0, max=86_400, metavar="S", help="Keep repeating each scenario until this many seconds have passed."
        ),
    ] = 0,
    report: Annotated[
        Path | None, typer.Option(metavar="DIR", help="New directory for the results; default: chaos-TIME.")
    ] = None,
    smoke: Annotated[bool, typer.Option("--smoke", help="Run the shortest useful version of each scenario.")] = False,
    bug: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Inject this known bug into every node, to test that the checkers detect it; the names are those of "
            "`chaos sim --mutation`, and stale-credentials.",
        ),
    ] = "",
    wait: Annotated[
        float | None,
        typer.Option(
            min=1,
            max=86_400,
            metavar="S",
            help="Wait this many seconds for each of the program's orders; default: 120.",
            rich_help_panel=PROGRAM,
        ),
    ] = None,
    min_faults: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="N",
            help="Call the run invalid if fewer faults met an order; default: 1.",
            rich_help_panel=PROGRAM,
        ),
    ] = None,
    distinct_orders: Annotated[
        bool,
        typer.Option(
            "--distinct-orders",
            help="The program never means to send two equal orders, so fail on any such pair.",
            rich_help_panel=PROGRAM,
        ),
    ] = False,
    max_duplicates: Annotated[int | None, _threshold("N", "above this many probable duplicates")] = None,
    max_lost_orders: Annotated[int | None, _threshold("N", "above this many lost orders without a retry")] = None,
    max_recovery: Annotated[float | None, _threshold("S", "if the program needs longer to trade again")] = None,
    max_reconnects: Annotated[int | None, _threshold("N", "above this many new connections in one second")] = None,
    max_live_orders: Annotated[int | None, _threshold("N", "if the program leaves more orders live")] = None,
    no_ctp: Annotated[
        bool,
        typer.Option(
            "--no-ctp", help="Do not redirect CTP programs, which needs a C compiler.", rich_help_panel=PROGRAM
        ),
    ] = False,
    word: Annotated[list[str] | None, typer.Option(hidden=True, help="A word of the program's command.")] = None,
    max_reused_keys: Annotated[int | None, _threshold("N", "above this many orders with a reused key")] = None,
) -> None:
    """Start a real cluster, trade on it, inject faults and check the clients' responses.

    After `--`, give the command of your own trading program. It gets the addresses and a login in its environment,
    meets the faults, and gets a verdict of its own (docs/chaos-program.md).

    Exit status: 0 if the run passed, 1 if the exchange or the program failed, 2 if the run was invalid.
    """
    thresholds = {
        "duplicates": max_duplicates,
        "lost-orders": max_lost_orders,
        "reused-keys": max_reused_keys,
        "recovery": max_recovery,
        "reconnects": max_reconnects,
        "live-orders": max_live_orders,
    }
    limits = {check: limit for check, limit in thresholds.items() if limit is not None}
    for option, seconds in (("--wait", wait), ("--max-recovery", max_recovery)):
        if seconds is not None and not math.isfinite(seconds):
            raise typer.BadParameter(f"{option}: a number of seconds is required, not {seconds}")
    if not word and (limits or wait or min_faults or no_ctp or distinct_orders):
        raise typer.BadParameter(
            "--wait, --min-faults, --distinct-orders, --no-ctp and the thresholds apply to a program; add `-- COMMAND`"
        )
    if distinct_orders and max_duplicates is not None:
        raise typer.BadParameter("--distinct-orders fails on the first duplicate; remove it or --max-duplicates")
    if word and shutil.which(word[0]) is None:
        raise typer.BadParameter(f"COMMAND: {word[0]!r} is not an executable file, here or on the PATH")
    program = (
        ProgramOptions(word, wait or WAIT_S, min_faults or 1, limits, not no_ctp, distinct_orders) if word else None
    )
    chosen = _scenarios(scenarios or (), has_program=program is not None)
    bug = _known_bug(bug, "--bug", has_api=True) if bug else ""
    if program is not None and program.ctp:
        _require_ctp()
    if program is not None:
        _interrupt_on_sigterm()
    raise typer.Exit(campaign.run(chosen, seed, _new(report), RunOptions(smoke, duration, bug, program), Console()))


def _interrupt_on_sigterm() -> None:
    """Let a CI job that times out get its reports, as after Ctrl-C."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))


def _require_ctp() -> None:
    """Raise ConfigError if CTP cannot be redirected, because a CTP program would then trade at its real broker."""
    try:
        launch.environment([])
    except SetupError as error:
        raise ConfigError(f"cannot redirect CTP programs: {error}. If yours does not use CTP, add --no-ctp") from None


def _scenarios(names: Iterable[str], *, has_program: bool) -> list[Scenario]:
    """Return the scenarios with these ids or in these files. Raises typer.BadParameter or ConfigError."""
    known = FOR_PROGRAMS if has_program else CATALOGUE
    chosen: dict[str, Scenario] = {}
    for name in dict.fromkeys(names):
        if name.casefold() == CLIENT.id and not has_program:
            raise typer.BadParameter(f"SCENARIO: {CLIENT.id} tests your own program; add `-- COMMAND`")
        if "." in name or "/" in name:
            scenario = files.load(Path(name), has_program=has_program)
        else:
            scenario = known[_word(name, known, "SCENARIO with a program" if has_program else "SCENARIO")]
        if chosen.setdefault(scenario.id, scenario) is not scenario:
            raise typer.BadParameter(f"SCENARIO: two scenarios are named {scenario.id}; rename one file")
    return list(chosen.values()) or ([CLIENT] if has_program else list(CATALOGUE.values()))


@app.command()
def inject(
    fault: Annotated[
        str,
        typer.Argument(metavar="FAULT", help="kill, pause or isolate a node, or drop-reply to the next order."),
    ],
    seconds: Annotated[
        float | None,
        typer.Option(
            min=0.1, max=600, metavar="S", help="Heal the fault after this many seconds; default: 5, for drop-reply 60."
        ),
    ] = None,
    config: ConfigOption = None,
    node: Annotated[
        str,
        typer.Option(metavar="NAME", help="Node to kill, pause or isolate: leader, follower, or a name such as n2."),
    ] = "leader",
) -> None:
    """Inject one fault into a node of your running `qaexchange up`. It heals by itself."""
    kind: Any = _word(fault, ("kill", "pause", "isolate", "drop-reply"), "FAULT")
    if seconds is not None and math.isnan(seconds):
        raise typer.BadParameter(f"--seconds: a number from 0.1 to 600 is required, not {seconds}")
    loaded = load_config(config)
    node = _word(node, ("leader", "follower", *(known.name for known in loaded.nodes)), "--node")
    if kind == "drop-reply" and node != "leader":
        raise typer.BadParameter(f"--node {node}: only the leader replies to orders; use drop-reply without --node")
    if node in ("leader", "follower"):
        node = _node_with_role(loaded, node)
    request = fault_socket.Request(kind, node, seconds or (60 if kind == "drop-reply" else 5))
    typer.echo(fault_socket.ask(loaded.data_dir, request))


def _node_with_role(config: ClusterConfig, role: str) -> str:
    """Return the name of the leader, or of a node that follows it. Raises RequestFailed."""
    overview = cluster.fetch_overview(config)
    leader = overview.busy_leader if overview.leader is None else overview.leader.node
    if leader is not None:
        if role == "leader":
            return leader
        for view in overview.views:
            if view.role == "follower" and view.leader == leader:
                return view.node
    raise cluster.RequestFailed(f"there is no {role} to inject a fault into: {explain(overview)}")


@app.command()
def attach(
    file: Annotated[
        Path | None,
        typer.Argument(metavar="[FILE]", help="TOML file with your commands that cause and heal faults."),
    ] = None,
    config: Annotated[
        Path | None,
        typer.Option("--config", metavar="FILE", help="The running cluster's settings; default: this directory's."),
    ] = None,
    seed: Annotated[int, typer.Option(min=0, help="Random seed for the test clients' requests.")] = 1,
    duration: Annotated[
        float | None,
        typer.Option(
            min=1,
            max=86_400,
            metavar="S",
            help="Number of seconds for which the test clients trade; default: 30. With a FILE, keep repeating its "
            "faults for this long.",
        ),
    ] = None,
    report: Annotated[
        Path | None, typer.Option(metavar="DIR", help="New directory for the results; default: chaos-TIME.")
    ] = None,
    user: AsOption = None,
    confirm: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Allow the test on the cluster with this id, without asking."),
    ] = None,
) -> None:
    """Trade on a running cluster while your commands or other tools inject faults, and check the result.

    Do not use this on a live market: it creates users, deposits large amounts and trades against any open order.
    Log in as an administrator, or add `--as admin`. The administrator creates the users, funds the accounts, and
    downloads each node's log for the checks. The result names every check that could not run.

    Exit status: 0 if the run passed, 1 if it failed, 2 if it was invalid.
    """
    if duration is not None and math.isnan(duration):
        raise typer.BadParameter(f"--duration: a number from 1 to 86,400 is required, not {duration}")
    to = _new(report)
    config = find_config(config, {})  # a forgotten variable must not aim the test at another cluster
    os.environ.pop(credentials.URL, None)  # nor send the administrator's password there
    loaded = running_config(load_config(config))
    faults = None if file is None else load(file, [node.name for node in loaded.nodes])
    if faults is not None or confirm is not None or not _is_open_to_all(loaded):
        _confirm_cluster(loaded, confirm, has_faults=faults is not None)
        running_config(load_config(config))  # another cluster may have taken an address while the user was asked
    try:
        token = _admin_token(loaded, user)
    except RequestFailed as error:  # its own exit status would stand for a violation
        raise ConfigError(f"cannot log in as an administrator: {error}") from None
    _interrupt_on_sigterm()
    seconds = duration or (30 if faults is None else 0)
    raise typer.Exit(campaign.attach(loaded, seconds, seed, to, Console(), token, faults))


def _is_open_to_all(config: ClusterConfig) -> bool:
    """Return True if anybody may register and deposit practice money, as the test clients do."""
    return config.api.open_registration and config.accounts.self_service_funding


def _confirm_cluster(config: ClusterConfig, name: str | None, *, has_faults: bool) -> None:
    """Say what the test does, and raise ConfigError unless the user gives the cluster's name."""
    hosts = ", ".join(dict.fromkeys(node.api.host for node in config.nodes))
    typer.echo(
        f"This test will {'break nodes of' if has_faults else 'trade on'} the cluster {config.id} on {hosts}. It "
        f"leaves behind three users named chaos-…, deposits of {FUNDS:,} yuan in each of up to six accounts, their "
        "positions, and their trades with anybody's open orders. Nothing undoes those trades.",
        err=True,
    )
    if name is None and (sys.stdin is None or not sys.stdin.isatty()):
        raise ConfigError("nothing was done; to allow the test, add --confirm with the cluster's name")
    if name is None:
        try:
            name = typer.prompt("To allow that, type the cluster's name", err=True)
        except typer.Abort:
            raise ConfigError("the cluster's name was not confirmed; nothing was done") from None
    if name != config.id:
        raise ConfigError(f"{config.path} is for the cluster {config.id}, not {name!r}; nothing was done")


def _admin_token(config: ClusterConfig, user: str | None) -> str:
    """Return an administrator's token, or an empty string if there is no such login and the test clients need none."""
    path = config.path
    if user is not None or not _is_open_to_all(config):
        with credentials.connected(path, user=user, operates=True, timeout_s=60) as client:
            if credentials.MANAGE_CLUSTER not in client.me().permissions:
                raise RequestFailed(f"this command needs an administrator, and {client.me().username} is not one")
            return client.token or ""
    if os.environ.get(credentials.TOKEN) or credentials.load(config):
        with suppress(RequestFailed), credentials.connected(path) as client:
            if credentials.MANAGE_CLUSTER in client.me().permissions:
                return client.token or ""
    return ""


@app.command("list")
def list_scenarios() -> None:
    """List the scenarios and show which ones can run on this machine."""
    rows = [
        [scenario.id, scenario.name, why_unavailable(detect(), scenario.needs) or "yes"]
        for scenario in CATALOGUE.values()
    ]
    rows.append([CLIENT.id, f"{CLIENT.name} (add `-- COMMAND`)", "yes"])
    console().print(Columns(["scenario", "what is done", "on this machine"], rows))


@app.command()
def replay(target: Target) -> None:
    """Run the checkers again on saved chaos runs, without a cluster. The same directory always gives the same
    verdict, which replaces its verdict.json.
    """
    raise typer.Exit(campaign.replay(target, Console()))


@app.command()
def report(
    target: Target,
    table: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Also write the results to this file as Markdown.")
    ] = None,
) -> None:
    """Regenerate the HTML report and the JUnit XML of saved chaos runs."""
    made = Report.of(target)
    (target / directory.PAGE).write_text(made.page(), "utf-8")
    (target / directory.JUNIT).write_bytes(junit(made.runs))
    if table is not None:
        table.write_text(made.table(), "utf-8")
    typer.echo(target / directory.PAGE)


@app.command()
def failover(
    rounds: Annotated[int, typer.Option(min=1, max=1_000, help="Number of failovers to force and measure.")] = 10,
    fault: Annotated[
        str,
        typer.Option(
            metavar="KIND",
            help="How to force each failover: SIGKILL, SIGSTOP, SIGTERM or transfer (a planned handover).",
        ),
    ] = "SIGKILL",
    traders: Annotated[int, typer.Option(min=1, max=50, help="Number of clients that trade during the run.")] = 4,
    seed: Annotated[int, typer.Option(min=0, help="Random seed for the test clients' orders.")] = 1,
    report: Annotated[
        Path | None, typer.Option(metavar="DIR", help="New directory for the results; default: chaos-TIME.")
    ] = None,
) -> None:
    """Force repeated failovers on a real cluster and measure how long clients wait."""
    chosen = repeated_failover(_word(fault, LEADER_FAULTS, "--fault"), rounds, traders=traders)
    raise typer.Exit(campaign.run([chosen], seed, _new(report), RunOptions(), Console()))


@app.command()
def sim(
    seeds: Annotated[
        str,
        typer.Option(metavar="A-B", help="Range of random seeds to simulate, one run each, with both ends included."),
    ] = "0-99",
    seed: Annotated[
        int | None, typer.Option(min=0, metavar="N", help="Simulate only this random seed, instead of a range.")
    ] = None,
    trace: Annotated[
        bool, typer.Option("--trace", help="Print every event on every simulated node, one per line; requires --seed.")
    ] = False,
    nodes: Annotated[int, typer.Option(min=1, max=9, metavar="N", help="Number of nodes in the cluster.")] = 3,
    seconds: Annotated[
        float,
        typer.Option(
            min=0.5,
            max=3600,
            metavar="S",
            help="Length of the fault injection phase of each run, in simulated seconds.",
        ),
    ] = 6.0,
    machine: Annotated[
        str, typer.Option(metavar="KIND", help="State machine to replicate: exchange, or chain (a faster hash chain).")
    ] = "exchange",
    mutations: Annotated[
        bool,
        typer.Option(
            "--mutations",
            help="Test the checkers: inject each known bug in turn, and require it to be detected within 200 seeds.",
        ),
    ] = False,
    mutation: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Inject the known bug with this name into the simulated nodes, to test that the checkers detect it.",
        ),
    ] = None,
    liveness: Annotated[
        bool,
        typer.Option(
            "--liveness",
            help="Instead of passing faults, give each link and disk a lasting speed, and check that commits resume.",
        ),
    ] = False,
) -> None:
    """Simulate clusters on a virtual clock, network and disk, with seeded faults.

    The same seed reproduces a run event for event. The exit status is 0 only if no violation was found (with
    --mutations: if every planted bug was found).
    """
    machine = _word(machine, ("exchange", "chain"), "--machine")
    if trace and seed is None:
        raise typer.BadParameter("--trace needs a single run; choose one with --seed N")
    if mutation is not None:
        mutation = _known_bug(mutation, "--mutation", has_api=False)
    settings = Settings(nodes, seconds, "exchange" if machine == "exchange" else "chain", liveness)
    if mutations:
        passed = cli.hunt_all()
    else:
        passed = cli.run(_range(seeds) if seed is None else range(seed, seed + 1), settings, trace, mutation)
    raise typer.Exit(0 if passed else 1)


def _new(report: Path | None) -> Path:
    to = report or Path(f"chaos-{now().replace(':', '').rstrip('Z')}")
    if to.exists():
        raise typer.BadParameter(f"--report: {to} exists already; give a new directory")
    return to


def _known_bug(name: str, option: str, *, has_api: bool) -> str:
    known = (*MUTATIONS, *API_MUTATIONS) if has_api else MUTATIONS
    return _word(name, [planted.name for planted in known], option)


def _word(text: str, words: Iterable[str], option: str) -> str:
    """Return the entry of `words` that matches `text`, ignoring case. Raises typer.BadParameter listing the choices."""
    found = next((word for word in words if word.casefold() == text.casefold()), None)
    if found is None:
        raise typer.BadParameter(f"{option}: one of {', '.join(words)} is required, not {text!r}")
    return found


def _range(text: str) -> range:
    match = re.fullmatch(r"(\d+)-(\d+)", text)
    if match is None or int(match[1]) > int(match[2]):
        raise typer.BadParameter(f"--seeds: two numbers A-B with A <= B are required, such as 0-99, not {text!r}")
    return range(int(match[1]), int(match[2]) + 1)
