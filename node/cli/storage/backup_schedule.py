"""The commands that configure, download and test scheduled backups: `qaexchange backup schedule`, `fetch` and
`drill`.
"""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import msgspec
import typer

from node.backup.archive import BackupError
from node.backup.drill import Drill, drill
from node.backup.identity import local_exchange
from node.backup.owners import Owners, choose
from node.backup.point_in_time import shown
from node.backup.stores import S3, Store, StoredBackup, backups_in, fetch, fingerprint, open_store
from node.cli.durations import duration_seconds
from node.host.config.loader import ClusterConfig, config_of, find_config, load_config
from node.host.config.schema import NO_BACKUPS
from node.host.config.writer import with_table
from node.host.errors import OperatorError, SecretsError
from node.host.runtime.text_files import text_of
from node.host.security import owners
from node.host.status.cluster_status import NodeView, look_once
from node.host.terminal.screen import console, print_json
from node.host.terminal.tables import Columns
from node.ops.install import bundle, replaced_config
from storage.files import replace

SHOWN: Final = 20
POLL_TIMEOUT_S: Final = 5.0


class ScheduleError(OperatorError):
    """The requested backup schedule is invalid; nothing was changed."""


def parse_minutes(text: str) -> int:
    """Parse a duration into minutes.

    >>> parse_minutes("90m"), parse_minutes("6h"), parse_minutes("1d")
    (90, 360, 1440)
    """
    seconds = duration_seconds(text)
    if seconds is None or seconds % 60:
        raise ScheduleError(f"--every {text!r}: must be a number of minutes, hours or days, like 30m, 6h or 1d")
    return int(seconds // 60)


def schedule(path: Path | None, changes: dict[str, Any], *, as_json: bool) -> None:
    """Write `changes` to the `[backup]` table of `cluster.toml`, and show the resulting backup schedule. Raises
    ConfigError or BackupError.
    """
    found = find_config(path)
    if changes:
        values = ", ".join(f"config.backup.{key}: {_chart_value(key, value)}" for key, value in changes.items())
        replaced_config.refuse_temporary_edit(f"set {values} in values.yaml; see docs/kubernetes.md#by-schedule")
        is_directory = changes.get("to", "") not in ("", NO_BACKUPS) and "://" not in changes["to"]
        if is_directory and found.absolute().parent != Path.cwd():
            changes["to"] = str(Path(changes["to"]).absolute())  # nodes resolve it relative to the file
        before = load_config(found)
        text = with_table(text_of(found.read_bytes()), "backup", changes)
        config = config_of(found, text)  # validate before writing
        if config.backup.to:
            list(open_store(config, config.backup).names())  # check that the destination is reachable
        old_file = found.stat()
        replace(found, text.encode())
        found.chmod(old_file.st_mode)  # the nodes may run as another user
        owners.give_to(old_file, found)
        has_bundles = (found.parent / bundle.DIRECTORY).is_dir()
        if has_bundles or len({node.api.host for node in before.nodes}) > 1:
            typer.echo(
                "Only this cluster.toml has changed. Every node needs the change, and so does the computer that makes "
                "their bundles; see docs/operating.md#change-a-setting.",
                err=as_json,
            )
    config = load_config(found)
    is_store_new = "to" in changes or "endpoint" in changes  # the nodes have not read the file yet
    _show(config, as_json, [] if is_store_new else _nodes_with_another_store(config))


def _chart_value(key: str, value: object) -> str:
    if key == "to" and not str(value).startswith(S3):
        return f'"{S3}BUCKET/PREFIX"' if value not in ("", NO_BACKUPS) else NO_BACKUPS
    return msgspec.json.encode(value).decode()


def _nodes_with_another_store(config: ClusterConfig) -> list[str]:
    if not config.backup.to:
        return []
    stores = {view.node: view.backups.store for view in _running_nodes(config) if view.backups is not None}
    return [name for name, store in stores.items() if store not in ("", fingerprint(config.backup))]


def _show(config: ClusterConfig, as_json: bool, elsewhere: list[str]) -> None:
    settings = config.backup
    stored, exchange = list[StoredBackup](), None
    if settings.to:
        store, local = open_store(config, settings), local_exchange(config)
        stored, exchange = Owners(store).identify(backups_in(store, config.id)), local.id if local else None
    if as_json:
        backups = [one._asdict() for one in stored]
        output = {"schedule": settings, "backups": backups, "exchange": exchange, "other_store_nodes": elsewhere}
        print_json(msgspec.json.encode(output))
        return
    if not settings.to:
        typer.echo("No backups are scheduled. Enable them with `qaexchange backup schedule --to DIR`.")
        return
    kept = f"the newest {settings.keep_last}" + (
        f" and all from the last {settings.keep_days} days" if settings.keep_days else ""
    )
    typer.echo(
        f"A backup is scheduled to go to {settings.to} every {_period(settings.every_minutes)}; {kept} are kept."
    )
    if settings.log_every_seconds:
        typer.echo(f"Once a backup is there, running nodes add the log every {settings.log_every_seconds} s.")
    if exchange is not None:
        typer.echo(f"The exchange in {config.data_dir} has the identity {exchange}.")
    if elsewhere:
        typer.echo(
            f"Another store is configured on {', '.join(elsewhere)}. Backups go to that store too. To "
            "change that, see docs/operating.md#change-a-setting."
        )
    if not stored:
        typer.echo("The store has no backups. If none appears, `qaexchange status` shows why.")
        return
    console().print(
        Columns(
            ["made", "node", "entry", "MiB", "verified", "exchange", "name"], map(_row, stored[:SHOWN]), right=(2, 3)
        )
    )
    if len(stored) > SHOWN:
        typer.echo(f"and {len(stored) - SHOWN} older ones")
    if len(found := {exchange or "", *(one.exchange for one in stored)} - {""}) > 1:
        typer.echo(
            f"WARNING: several exchanges named {config.id} use this store: {', '.join(sorted(found))}. Each counts and "
            "deletes only its own files. Note which one is yours: `qaexchange restore --exchange ID` chooses it."
        )


def _row(one: StoredBackup) -> list[str]:
    made = datetime.fromtimestamp(one.made_ns // 10**9, UTC).strftime("%Y-%m-%d %H:%M:%SZ")
    size, verified = f"{one.size / 2**20:,.1f}", "yes" if one.verified else "no"
    return [made, one.node, str(one.entry), size, verified, one.exchange or "unknown", one.name]


def _period(minutes: int) -> str:
    for unit, length in (("day", 1_440), ("hour", 60)):
        if minutes % length == 0:
            return unit if minutes == length else f"{minutes // length} {unit}s"
    return f"{minutes} minutes"


def _find_backup(path: Path | None, name: str | None, exchange: str | None) -> tuple[ClusterConfig, Store, str]:
    """Find the scheduled backup `name`, or the newest one. Raises ConfigError or BackupError."""
    config = load_config(path)
    if not config.backup.to:
        raise BackupError(
            f"{config.path}: [backup] has no destination; set one with `qaexchange backup schedule --to PLACE`"
        )
    choice = choose(config, exchange, name)
    if choice.warning:
        typer.echo(f"WARNING: {choice.warning}.", err=True)
    return config, choice.store, name or choice.backups[0].name


def run_fetch(path: Path | None, name: str | None, to: Path, exchange: str | None = None) -> None:
    """Download a scheduled backup. Raises ConfigError or BackupError."""
    _, store, name = _find_backup(path, name, exchange)
    target = to / name if to.is_dir() else to
    size = fetch(store, name, target)
    command = f"qaexchange restore {target} --to DIR --until latest"
    typer.echo(f"{target}: {size / 2**20:,.1f} MiB, verified. Restore it, and the log after it, with `{command}`.")


def _running_nodes(config: ClusterConfig) -> list[NodeView]:
    try:
        return look_once(config, POLL_TIMEOUT_S).views
    except SecretsError:  # a drill also runs on a machine without the CA certificate
        return []


def run_drill(
    path: Path | None, name: str | None, scratch: Path | None, *, as_json: bool, exchange: str | None = None
) -> None:
    """Test-restore a scheduled backup and print the result. Raises ConfigError, or BackupError if the drill fails."""
    config, store, name = _find_backup(path, name, exchange)
    done = drill(store, name, config, scratch, lambda: _running_nodes(config))
    if as_json:
        print_json(msgspec.json.encode(done))
    else:
        _report_drill(done)
    if done.gap is not None:
        raise BackupError(
            f"the drill failed: the shipped log lacks entries {done.gap[0]} to {done.gap[1]}, so a restore of "
            f"{done.name} stops at entry {done.log_index}; see docs/backups-reference.md#the-shipped-log-has-a-gap"
        )


def _report_drill(done: Drill) -> None:
    total = done.fetch_s + done.restore_s
    typer.echo(f"{done.name} was restored successfully, at entry {done.index} with state hash {done.state_hash}.")
    typer.echo(
        f"It took {total:.1f} s: {done.fetch_s:.1f} s to fetch {done.bytes / 2**20:,.1f} MiB and "
        f"{done.restore_s:.1f} s to create the nodes. Replaying its {done.entries:,} entries took another "
        f"{done.replay_s:.1f} s."
    )
    if done.log_index > done.index:
        typer.echo(f"That includes the shipped log up to entry {done.log_index}.")
    if done.not_compared:
        typer.echo(f"It could not be compared with a running cluster: {done.not_compared}.")
    else:
        typer.echo(f"The running cluster had the same state at entry {done.log_index}.")
    typer.echo("`qaexchange restore --until` can reach:")
    for window in done.windows:
        entries = f"entries {window.first_index} to {window.last_index}"
        typer.echo(f"  {shown(window.first_ns)} to {shown(window.last_ns)} ({entries})")
    if done.history_gaps:
        typer.echo(f"WARNING: the history in this backup is incomplete in {len(done.history_gaps)} place(s).")
    for message in filter(None, (*done.missing_secrets, done.missing_recording)):
        typer.echo(f"WARNING: {message}.")
