"""Options and help of the top-level commands that work on backups and stored data.

Each command imports its module only when it runs.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import typer

from node.cli.options import STORAGE, AsOption, ConfigOption, RewindSection, Source
lazy from node.cli.storage import backup as backup_command
lazy from node.cli.storage import backup_schedule, history, wal
lazy from node.cli.storage import history_prune as history_prune_command
lazy from node.cli.storage import reject_command as rejection
lazy from node.cli.storage import restore as restore_command
lazy from node.cli.storage import rewind as rewind_command
lazy from node.cli.storage import verify as verify_command

app = typer.Typer()


backups = typer.Typer(
    invoke_without_command=True, help="Back up a running node (with --to), or manage scheduled backups."
)
app.add_typer(backups, name="backup", rich_help_panel=STORAGE)


@backups.callback()
def backup(
    context: typer.Context,
    to: Annotated[
        Path | None, typer.Option("--to", metavar="FILE_OR_DIR", help="File to create, or a directory to create it in.")
    ] = None,
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="NAME", help="Node to back up; default: the most up-to-date follower."),
    ] = None,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Back up a running node's snapshots, log and history to one verified file (administrators only)."""
    if context.invoked_subcommand is not None:
        return
    if to is None:
        context.fail("Missing option '--to'.")
    backup_command.run(config, to=to, node=node, user=user)


@backups.command("schedule")
def schedule_backups(
    to: Annotated[
        str | None,
        typer.Option(
            "--to", metavar="PLACE", help="Destination: a directory or s3://BUCKET/PREFIX; '' turns backups off."
        ),
    ] = None,
    every: Annotated[
        str | None, typer.Option("--every", metavar="TIME", help="Interval between backups, such as 30m, 6h or 1d.")
    ] = None,
    keep: Annotated[
        int | None,
        typer.Option("--keep", metavar="N", help="Number of most recent backups to keep, regardless of age."),
    ] = None,
    keep_days: Annotated[
        int | None, typer.Option("--keep-days", metavar="N", help="Also keep all backups from the last N days.")
    ] = None,
    log_every: Annotated[
        int | None,
        typer.Option(
            "--log-every",
            metavar="SECONDS",
            help="Seconds between uploads of the Raft log for point-in-time recovery; 0: off.",
        ),
    ] = None,
    keep_log_days: Annotated[
        int | None,
        typer.Option(
            "--keep-log-days",
            metavar="N",
            help="Keep the uploaded Raft log for point-in-time recovery from any backup of the last N days.",
        ),
    ] = None,
    endpoint: Annotated[
        str | None, typer.Option("--endpoint", metavar="URL", help="URL of the S3-compatible storage.")
    ] = None,
    region: Annotated[str | None, typer.Option("--region", metavar="NAME", help="Region of the S3 bucket.")] = None,
    addressing: Annotated[
        Literal["path", "virtual"] | None,
        typer.Option(
            "--addressing",
            help="Put the S3 bucket name in the URL's path, or in its host name (Alibaba OSS, Tencent COS).",
        ),
    ] = None,
    config: ConfigOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Show the backup schedule and stored backups. With options, change the schedule in cluster.toml."""
    given = {
        "to": to,
        "every_minutes": None if every is None else backup_schedule.parse_minutes(every),
        "keep_last": keep,
        "keep_days": keep_days,
        "log_every_seconds": log_every,
        "keep_log_days": keep_log_days,
        "endpoint": endpoint,
        "region": region,
        "addressing": addressing,
    }
    backup_schedule.schedule(config, {key: value for key, value in given.items() if value is not None}, as_json=json)


ExchangeOption = Annotated[
    str | None,
    typer.Option(
        "--exchange", metavar="ID", help="Identity of the exchange, if several share the store; see `backup schedule`."
    ),
]


@backups.command("fetch")
def fetch_backup(
    name: Annotated[
        str | None, typer.Argument(metavar="[NAME]", help="Name of the backup; default: the newest.")
    ] = None,
    to: Annotated[
        Path, typer.Option("--to", metavar="FILE_OR_DIR", help="File to create, or a directory to create it in.")
    ] = Path(),
    config: ConfigOption = None,
    exchange: ExchangeOption = None,
) -> None:
    """Download a scheduled backup for `restore`. No node needs to be running."""
    backup_schedule.run_fetch(config, name, to, exchange)


@backups.command("drill")
def drill_backups(
    name: Annotated[
        str | None, typer.Argument(metavar="[NAME]", help="Name of the backup; default: the newest.")
    ] = None,
    scratch: Annotated[
        Path | None,
        typer.Option(
            "--in", metavar="DIR", help="Directory for the test restore; default: the system's temporary directory."
        ),
    ] = None,
    config: ConfigOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
    exchange: ExchangeOption = None,
) -> None:
    """Test a scheduled backup: restore it in a scratch directory, replay it and compare state hashes."""
    backup_schedule.run_drill(config, name, scratch, as_json=json, exchange=exchange)


@app.command(rich_help_panel=STORAGE)
def restore(
    source: Annotated[
        Path | None,
        typer.Argument(metavar="[SOURCE]", help="A backup or a node's data directory; default: the scheduled backups."),
    ] = None,
    config: ConfigOption = None,
    to: Annotated[
        Path | None,
        typer.Option(
            "--to",
            metavar="DIR",
            help="New directory for the data and a new cluster.toml; default: your cluster.toml's data directory.",
        ),
    ] = None,
    until: Annotated[
        str | None,
        typer.Option(
            "--until",
            metavar="INDEX|TIME",
            help="Restore up to a log index, a time (14:30:05 or '2027-01-05 14:30:05', China time), or 'latest'. "
            "Required if the backup store has entries after SOURCE.",
        ),
    ] = None,
    id_jump: Annotated[
        int | None,
        typer.Option(
            "--id-jump",
            metavar="N",
            help="Skip N order, trade, user and other ids, so that none issued after the backup is reused. "
            "Default: based on the backup's age.",
        ),
    ] = None,
    secrets: Annotated[
        Path | None,
        typer.Option(
            "--secrets",
            metavar="DIR",
            help="The old cluster's data/secrets directory, from which its encryption keys (sealing.json) are copied.",
        ),
    ] = None,
    exchange: ExchangeOption = None,
) -> None:
    """Create a new cluster from a backup or a node's data directory. Nothing is overwritten."""
    restore_command.run(source, config, to=to, until=until, id_jump=id_jump, secrets=secrets, exchange=exchange)


@app.command(rich_help_panel=STORAGE)
def rewind(
    to: Annotated[
        int, typer.Option("--to", metavar="INDEX", help="Raft log index at which to show the exchange's state.")
    ],
    source: Annotated[
        Path | None,
        typer.Option(
            "--from", metavar="SOURCE", help="A backup or a node's data directory; default: a node on this machine."
        ),
    ] = None,
    what: Annotated[
        list[RewindSection] | None,
        typer.Option("--show", case_sensitive=False, help="Show only this kind of record, such as orders; repeatable."),
    ] = None,
    account: Annotated[str | None, typer.Option("--account", metavar="ID", help="Show only this account.")] = None,
    config: ConfigOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object with all fields.")] = False,
) -> None:
    """Show accounts, orders, positions and instruments as of a log index. Read-only."""
    rewind_command.run(config, to=to, source_path=source, what=what or [], account=account, as_json=json)


@app.command("reject-command", rich_help_panel=STORAGE)
def reject_command(
    node: Annotated[
        str | None, typer.Option("--node", metavar="NAME", help="Node to change; default: all on this machine.")
    ] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Reject it although a node seems to have applied it; see the runbook.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    config: ConfigOption = None,
) -> None:
    """Reject a logged command that stops every node with an exception.

    Run this on each machine while its nodes are stopped. It finds the command by replaying the log.
    """
    rejection.run(config, node, force=force, yes=yes)


@app.command(rich_help_panel=STORAGE)
def verify(
    source: Source,
    to: Annotated[
        int | None,
        typer.Option("--to", metavar="INDEX", help="Replay only up to this log index; default: the end of the log."),
    ] = None,
    every: Annotated[
        int, typer.Option("--every", min=1, metavar="N", help="Show the state hash every N entries.")
    ] = 100_000,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")] = False,
) -> None:
    """Verify a backup or data directory by replaying its log and comparing state hashes.

    Exits with 1 at the first difference, or if the state breaks an invariant of the exchange.
    """
    verify_command.run(source, to=to, every=every, as_json=json)


wal_app = typer.Typer(help="Inspect or verify a node's write-ahead log. Read-only.", no_args_is_help=True)
app.add_typer(wal_app, name="wal", rich_help_panel=STORAGE)

LogDirectory = Annotated[Path, typer.Argument(metavar="DIR", help="A node's data directory, like data/n1.")]


@wal_app.command("inspect")
def wal_inspect(
    directory: LogDirectory,
    records: Annotated[
        str | None,
        typer.Option(
            "--records", metavar="FROM-TO", help="Print the log entries in this index range, with their commands."
        ),
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print JSON: one object, or one per entry.")] = False,
    follow: Annotated[bool, typer.Option("--follow", help="Print entries as they are written, until Ctrl-C.")] = False,
) -> None:
    """Show the segment files or the entries of a node's write-ahead log. The node may be running."""
    raise typer.Exit(wal.inspect(directory, records=records, as_json=json, follow=follow))


@wal_app.command("verify")
def wal_verify(directory: LogDirectory) -> None:
    """Check a write-ahead log's checksums and entry order. If it is damaged, suggest a remedy and exit with 1."""
    raise typer.Exit(wal.verify(directory))


history_app = typer.Typer(help="Verify, prune or rebuild a node's stored trading history.", no_args_is_help=True)
app.add_typer(history_app, name="history", rich_help_panel=STORAGE)

NodeDirectory = Annotated[Path, typer.Argument(metavar="NODE_DIR", help="A node's data directory, like data/n1.")]


@history_app.command("verify")
def history_verify(node_dir: NodeDirectory) -> None:
    """Check a node's trading history, and exit with 1 if data is damaged or missing. The node may be running."""
    raise typer.Exit(history.verify(node_dir))


@history_app.command("prune")
def history_prune(
    node_dir: NodeDirectory,
    before: Annotated[
        str, typer.Option("--before", metavar="DAY", help="Delete the archived history of the trading days before DAY.")
    ],
    table: Annotated[
        list[str] | None,
        typer.Option(
            "--table", metavar="NAME", help="History table to prune, or all; repeatable. Default: quotes and books."
        ),
    ] = None,
    export: Annotated[
        Path | None,
        typer.Option(
            "--export",
            metavar="DIR",
            help="Copy the archived Parquet files to this directory and verify them before deleting them.",
        ),
    ] = None,
    no_export: Annotated[
        bool, typer.Option("--no-export", help="Delete the archived trading days without keeping a copy.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show which archived history would be deleted, and delete nothing.")
    ] = False,
) -> None:
    """Export and delete the archived history of old trading days, to free disk space. The node may be running."""
    history_prune_command.run(node_dir, before, table or (), export, no_export=no_export, dry_run=dry_run)


@history_app.command("rebuild")
def history_rebuild(node_dir: NodeDirectory) -> None:
    """Make a stopped node rebuild its history from its log and the other nodes at its next start."""
    history.rebuild(node_dir)
