"""Options and help of the top-level commands that log in, query the history and print client settings.

Each command imports its module only when it runs.
"""

from __future__ import annotations

from typing import Annotated

import typer

from node.cli.options import EXCHANGE, FIRST_STEPS, PROTOCOLS, AsOption, ConfigOption
lazy from node.cli.trading import changes as changes_command
lazy from node.cli.trading import fix as fix_command
lazy from node.cli.trading import login as login_command
lazy from node.cli.trading import query as query_command
lazy from node.cli.trading import tqsdk as tqsdk_command

app = typer.Typer()


@app.command(rich_help_panel=PROTOCOLS)
def tqsdk(
    user: Annotated[
        str | None, typer.Argument(metavar="[USER]", help="User to trade as; default: a demo user created for TqSdk.")
    ] = None,
    config: ConfigOption = None,
) -> None:
    """Print the settings and a sample strategy for the TqSdk trading library, and run a local proxy to the leader."""
    tqsdk_command.run(config, user)


@app.command(rich_help_panel=PROTOCOLS)
def fix(
    sender: Annotated[
        str, typer.Option("--sender", metavar="ID", help="SenderCompID of your FIX session; you choose the name.")
    ] = "CLIENT",
    drop_copy: Annotated[
        str,
        typer.Option(
            "--drop-copy",
            metavar="own|all",
            help="Configure a read-only session that receives your own execution reports, or all users'.",
        ),
    ] = "",
    config: ConfigOption = None,
) -> None:
    """Print QuickFIX settings that connect a FIX 4.4 client to the cluster's current leader."""
    fix_command.run(config, sender, drop_copy)


@app.command(rich_help_panel=FIRST_STEPS)
def login(
    name: Annotated[str | None, typer.Argument(metavar="[USER]", help="User name; prompted for if omitted.")] = None,
    config: ConfigOption = None,
) -> None:
    """Log in and save the session for later commands.

    The password is read from a prompt or a pipe.
    """
    login_command.login(config, name)


@app.command(rich_help_panel=EXCHANGE)
def logout(config: ConfigOption = None) -> None:
    """Log out, revoking all of your sessions."""
    login_command.logout(config)


@app.command(rich_help_panel=EXCHANGE)
def whoami(
    config: ConfigOption = None, json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False
) -> None:
    """Show the logged-in user; with --json, also the user's permissions."""
    login_command.whoami(config, as_json=json)


@app.command(rich_help_panel=EXCHANGE)
def query(
    sql: Annotated[
        str, typer.Argument(metavar="SQL", help="A single SELECT statement, such as 'SELECT * FROM trades'.")
    ],
    config: ConfigOption = None,
    user: AsOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print the result as JSON.")] = False,
) -> None:
    """Query the trading history with SQL."""
    query_command.run(config, sql, user, as_json=json)


@app.command(rich_help_panel=EXCHANGE)
def changes(
    after: Annotated[
        str, typer.Option("--after", metavar="CURSOR", help="Start after a cursor, or `now`; default: the first day.")
    ] = "",
    tables: Annotated[
        str, typer.Option("--tables", metavar="NAMES", help="Only these kinds of changes, such as fills,funds.")
    ] = "",
    follow: Annotated[bool, typer.Option("--follow", help="Keep printing new changes until Ctrl-C.")] = False,
    allow_gaps: Annotated[bool, typer.Option("--allow-gaps", help="Go on without pruned or lost rows.")] = False,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Print every order, fill, cash movement and statement as JSON lines."""
    changes_command.run(config, after, tables, user, follow=follow, allow_gaps=allow_gaps)
