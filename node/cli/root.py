"""Assembles the top-level commands of `qaexchange`, and imports each only when it is used."""

from __future__ import annotations

from copy import copy
from importlib import import_module
from typing import Annotated, Any, Final
lazy from importlib.metadata import EntryPoint, entry_points

import typer
from typer.core import TyperGroup, TyperOption
from typer.models import CommandInfo

from node.cli.invalid_values import add_rejected_value
from node.cli.operations import commands as operation_commands
from node.cli.options import ADMINISTRATION, EXCHANGE, OPERATION, PROTOCOLS, TESTING
from node.cli.storage import commands as storage_commands
from node.cli.trading import commands as trading_commands

COMMANDS: Final = "qaexchange.commands"  # entry point group through which other packages add commands
HELP_OPTIONS: Final = ["-h", "--help"]


# Commands that have their own typer app, imported on use. Values: module, app attribute, summary for the help.
_LAZY_COMMANDS: Final = {
    "user": ("admin.user", "app", "Manage users: register, import, set roles, freeze, reset passwords."),
    "session": ("trading.session", "app", "Manage your login sessions: list, revoke."),
    "key": ("trading.key", "app", "Manage your API keys: create, list, revoke."),
    "second-factor": ("trading.second_factor", "app", "Manage your two-factor authentication: enable, show, disable."),
    "account": ("trading.account", "app", "Manage accounts: open, deposit, withdraw, view statements, freeze."),
    "order": ("trading.order", "app", "Submit, cancel, modify and list orders, including conditional orders."),
    "watch": ("trading.watch", "app", "Print your orders and fills, or a contract's trades, as they happen."),
    "backtest": ("trading.backtest", "app", "Test a strategy on recorded or generated data, and write a report."),
    "run": ("trading.run", "app", "Run a strategy on the exchange."),
    "market": (
        "markets.market",
        "app",
        "View market data, manage instruments, and play a recorded or simulated market.",
    ),
    "risk": ("admin.risk", "app", "Monitor account risk, liquidate accounts and manage the insurance fund."),
    "correct": ("admin.correct", "app", "Correct administrative mistakes: cancel orders, adjust cash, bust trades."),
    "contest": (
        "admin.contest",
        "app",
        "Run a class or trading contest: add entrants, start it, and export the result.",
    ),
    "settle": ("admin.settle", "app", "Settle a trading day."),
    "settlements": ("admin.settle", "history", "List the settled trading days."),
    "announce": ("admin.announce", "app", "Publish an announcement to all users (administrators only)."),
    "fix-session": ("admin.fix_sessions", "app", "Manage FIX sessions: list, disconnect, reset, delete."),
    "ctp": ("trading.ctp", "app", "Let unmodified CTP programs trade on this exchange: run, swap, serve."),
    "limits": ("trading.limits", "app", "Show your limits and current usage."),
    "announcements": ("admin.announce", "listed", "List announcements."),
    "service": ("operations.service", "app", "Run nodes as systemd services: install, show, uninstall."),
    "monitoring": (
        "operations.monitoring",
        "app",
        "Generate Prometheus rules and configuration, and Grafana dashboards.",
    ),
}
# The panels of lazy commands. The others are listed under EXCHANGE.
_PANELS: Final = {
    **dict.fromkeys(("user", "contest", "announce", "risk", "settle", "correct"), ADMINISTRATION),
    **dict.fromkeys(("service", "monitoring"), OPERATION),
    **dict.fromkeys(("ctp", "fix-session"), PROTOCOLS),
}
# The order in the help, from what a newcomer needs first to what few need. Each panel appears with its first command.
_ORDER: Final = (
    "up", "status", "login",
    "account", "order", "watch", "market", "backtest", "run", "query", "changes", "key", "limits", "announcements",
    "settlements", "whoami", "logout", "session", "second-factor",
    "user", "contest", "announce", "risk", "settle", "correct",
    "init", "join", "check", "serve", "service", "doctor", "monitoring", "node", "transfer", "upgrade", "rotate-keys",
    "reset-admin-password", "compile", "completion", "version",
    "backup", "verify", "restore", "rewind", "history", "wal", "reject-command",
    "ctp", "tqsdk", "fix", "fix-session",
)  # fmt: skip


class _LazyGroup(TyperGroup):
    """The top-level command group. It imports subcommands only when they are used, including those that other packages
    add through entry points.

    Entry points let `chaos` add its commands without the product importing it.
    """

    def list_commands(self, ctx: Any) -> list[str]:
        names = {*super().list_commands(ctx), *_LAZY_COMMANDS, *_plugins()}
        ordered = [name for name in _ORDER if name in names]
        return ordered + sorted(names.difference(_ORDER))

    def invoke(self, ctx: Any) -> Any:
        """Parse and run the subcommand. If an argument is invalid, name its value in the error."""
        try:
            return super().invoke(ctx)
        except typer.BadParameter as error:
            add_rejected_value(error)
            raise

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Return the command to run, importing it if necessary."""
        if args and args[0] in _LAZY_COMMANDS:
            module, app_name, _ = _LAZY_COMMANDS[args[0]]
            lazy_app = getattr(import_module(f"node.cli.{module}"), app_name)
            is_group = len(lazy_app.registered_commands) > 1
            chosen = _only(lazy_app, args[1]) if is_group and args[1:] else None
            command = typer.main.get_command(lazy_app) if chosen is None else typer.main.get_group(chosen)
            command.name = args[0]
            return args[0], _hide_flag_types(command), args[1:]
        return super().resolve_command(ctx, args)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name in _LAZY_COMMANDS:  # a placeholder for the help listing
            return typer.core.TyperCommand(
                cmd_name, help=_LAZY_COMMANDS[cmd_name][2], rich_help_panel=_PANELS.get(cmd_name, EXCHANGE)
            )
        own = super().get_command(ctx, cmd_name)
        added = _plugins().get(cmd_name) if own is None else None
        if added is None:
            return own
        command = typer.main.get_group(added.load())
        command.name, command.rich_help_panel = cmd_name, TESTING
        return _hide_flag_types(command)


def _hide_flag_types(command: Any) -> Any:
    """Keep typer's help from showing `<bool>` after flags, which take no value. Return the command."""
    for parameter in command.get_params(typer.Context(command, help_option_names=HELP_OPTIONS)):
        if isinstance(parameter, TyperOption) and parameter.is_flag:
            parameter.metavar = ""
    for subcommand in getattr(command, "commands", {}).values():
        _hide_flag_types(subcommand)
    return command


def _plugins() -> dict[str, EntryPoint]:
    return {entry_point.name: entry_point for entry_point in entry_points(group=COMMANDS)}


app = typer.Typer(
    cls=_LazyGroup,
    help="A futures exchange, replicated through Raft. Start with `qaexchange up`; add -h to any command for help.",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": HELP_OPTIONS},
)
for _part in (operation_commands, storage_commands, trading_commands):
    app.registered_commands += _part.app.registered_commands
    app.registered_groups += _part.app.registered_groups


def _show_version(wanted: bool) -> None:
    if wanted:
        operation_commands.version()
        raise typer.Exit


@app.callback()
def _options(
    release: Annotated[
        bool, typer.Option("--version", callback=_show_version, is_eager=True, help="Show the version and exit.")
    ] = False,
) -> None:
    pass


def command(word: str) -> TyperGroup:
    """Return the top-level command group, with only the subcommand `word` if there is one of that name.

    This saves startup time: typer inspects the parameters of every command that it is given.
    """
    chosen = _only(app, word)
    if word in _LAZY_COMMANDS:
        chosen = copy(app)
        chosen.registered_commands, chosen.registered_groups = [], []
    return _hide_flag_types(typer.main.get_group(chosen or app))


def _only(group: typer.Typer, word: str) -> typer.Typer | None:
    """Return a copy of a group with only the subcommand `word`, or None if it has none of that name."""
    chosen = copy(group)
    chosen.registered_commands = [one for one in group.registered_commands if _name(one) == word]
    chosen.registered_groups = [one for one in group.registered_groups if one.name == word]
    return chosen if chosen.registered_commands or chosen.registered_groups else None


def _name(one: CommandInfo) -> str:
    return one.name or (one.callback.__name__ if one.callback is not None else "")
