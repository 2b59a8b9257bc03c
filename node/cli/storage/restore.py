"""`qaexchange restore`: create a new cluster from a backup or a node's data directory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import typer

from node.backup import restore
from node.backup.archive import BackupError
from node.backup.completeness import check_nothing_is_left_out, check_shipped_log
from node.backup.id_jump import JUMP_MAX, NO_JUMP
from node.backup.later_access import AccessReport
from node.backup.later_data import LaterData, find_later_data
from node.backup.owners import choose, successors
from node.backup.point_in_time import (
    ContinuedBackup,
    Target,
    fetch_backup,
    index_of,
    one_history,
    parse_target,
    scheduled_backups,
    shown,
)
from node.backup.sources import BackupSource, Source, open_source
from node.backup.stores import open_store
from node.cli.operations.machines import write_bundles
from node.host.config.loader import SECRETS_DIR, ClusterConfig, load_config
from node.host.errors import SecretsError
from node.host.runtime.clock import SystemClock
from node.host.runtime.processes import shell_command

GAPS_SHOWN: Final = 5


def run(
    path: Path | None,
    config_path: Path | None,
    *,
    to: Path | None,
    until: int | str | None,
    id_jump: int | None = None,
    secrets: Path | None = None,
    exchange: str | None = None,
) -> None:
    """Restore a backup or data directory as a new cluster, and print a summary. On ConfigError, BackupError or
    SecretsError, nothing is created.
    """
    if id_jump is not None and not 0 <= id_jump <= JUMP_MAX:
        raise BackupError(f"--id-jump {id_jump}: must be between 0 and {JUMP_MAX}")
    target = Target() if until is None else parse_target(str(until), SystemClock().wall_ns())
    config = load_config(config_path)
    old_secrets = _old_secrets(secrets, path, config)
    place = config.data_dir if to is None else to.absolute()
    choice, warning = None, ""
    if path is None:
        restore.check_free(place)  # fail before downloading anything
        choice = scheduled_backups(config, exchange)
        exchange, warning = choice.exchange, choice.warning
    with _scratch(place) as scratch:
        has_point = target != Target()
        source = open_source(path or fetch_backup(config, target, scratch, choice), up_to_damage=has_point)
        later = find_later_data(source, config)
        found = later.exchange.id
        if exchange is not None and found != exchange:
            raise BackupError(f"{source.path.name}: holds exchange {found or 'without users'}, not {exchange}")
        if path is not None and until is None:
            check_nothing_is_left_out(source, later, later.last_stored)
        elif later.has_store and isinstance(source, BackupSource):
            if choice is None:
                warning = _other_exchanges(source, later)
            source = ContinuedBackup(source.archive)
            source.extend(later.config, target, scratch)
            source.check_owner()
        if path is not None and not has_point:
            check_nothing_is_left_out(source, later, later.last_restorable)
        check_shipped_log(source, later, has_point)
        for problem in later.problems:  # before an error that it may explain
            typer.echo(f"WARNING: {problem}.")
        options = restore.Options(id_jump, old_secrets, later)
        index = index_of(source, target)
        if index == 0:
            raise BackupError(
                f"{source.path}: there is nothing to restore before log entry 1; create an empty cluster with "
                "`qaexchange init`"
            )
        with one_history(source):
            if isinstance(source, ContinuedBackup):
                source.check_history(index)
            if to is None:
                made = restore.into_configured(source, index, config, options)
            else:
                made = restore.into_directory(source, index, config, place, options)
    _report(made, source, options)
    if warning:
        typer.echo(f"WARNING: {warning}.")


def _other_exchanges(source: BackupSource, later: LaterData) -> str:
    """Name the restored clusters and the other exchanges in the store, such as one that began after this file."""
    config = later.config
    warning = ""
    with suppress(BackupError):
        _, warning = successors(config, open_store(config, config.backup), source.archive.manifest.time_ns)
        warning = choose(config, later.exchange.id).warning
    return warning


@contextmanager
def _scratch(place: Path) -> Iterator[Path]:
    """Create a private directory for downloads, on the same disk as the new cluster."""
    parent = next(one for one in place.parents if one.is_dir())
    try:
        directory = TemporaryDirectory(prefix=".qaexchange-restore-", dir=parent, ignore_cleanup_errors=True)
    except OSError as error:
        raise BackupError(f"{parent}: {error.strerror or error}") from error
    with directory as name:
        yield Path(name)


def _old_secrets(given: Path | None, source: Path | None, config: ClusterConfig) -> Path | None:
    """Find the old cluster's secrets directory.

    Use `given` if set, then the one next to the source node's data directory, then the one in the configuration.
    """
    if given is not None:
        if not given.is_dir():
            raise BackupError(f"--secrets {given}: not a directory; name a copy of the old cluster's data/secrets")
        return given
    beside = [source.resolve().parent / SECRETS_DIR] if source is not None and source.is_dir() else []
    return next((one for one in (*beside, config.secrets_dir) if one.is_dir()), None)


def _needs_bundles(config: ClusterConfig) -> bool:
    return config.tls.links == "mutual" and not config.is_local


def _report_access(access: AccessReport) -> None:
    for problem in access.problems:
        typer.echo(f"WARNING: {problem}.")
    if access.affected:
        typer.echo("Later entries took access away from these users, and the restore does not give it back:")
    for user in access.affected:
        typer.echo(f"  {user.username} ({user.user_id}) {'; '.join(user.losses)}")
    if access.affected:
        typer.echo("For the next steps, see docs/backups.md#access-after-a-restore.")
    typer.echo(
        f"Changes of passwords, API keys and roles are known up to entry {access.last_index}. Tokens of the old "
        "cluster are invalid."
    )
    for name in access.successors:
        typer.echo(f"The changes in {name}, which took over later, were read too.")


def _report(made: restore.Restored, source: Source, options: restore.Options) -> None:
    nodes = ", ".join(node.name for node in made.config.founders)
    typer.echo(
        f"Restored cluster {made.config.id!r} ({nodes}) at entry {made.index}, state hash {made.state_hash}, from "
        f"{source.cluster}/{source.node}. Its data is in {made.config.data_dir}."
    )
    if made.time_ns:
        typer.echo(f"The last restored command is from {shown(made.time_ns)}.")
    for name in (node.name for node in made.config.nodes if node.joins):
        typer.echo(
            f"{name} has an empty directory and is not a member yet. Start it with the others, which wait for it, "
            f"then run `qaexchange node add {name}`."
        )
    for name in made.unlisted:
        typer.echo(
            f"WARNING: {name} was a member, but is left out, because cluster.toml has no [[nodes]] table for it."
        )
    if made.new_authority:
        typer.echo(f"WARNING: {made.new_authority}.")
    if made.index > source.committed:
        typer.echo(
            f"WARNING: {source.path} records no commit after entry {source.committed}. The later entries were "
            "restored too, but they may never have reached a majority or been acknowledged."
        )
    if gaps := made.history_gaps:
        more = f" and {len(gaps) - GAPS_SHOWN} more" if len(gaps) > GAPS_SHOWN else ""
        typer.echo(
            f"WARNING: the history is incomplete. Missing or damaged in the source: {', '.join(gaps[:GAPS_SHOWN])}"
            f"{more}. Balances and positions are not affected. Another node or backup may have these rows."
        )
    if made.missing_recording:
        typer.echo(f"WARNING: {made.missing_recording}.")
    if made.jump == NO_JUMP:
        typer.echo("Id counters were not advanced: ids that the old cluster issued after this entry are issued again.")
    else:
        typer.echo(
            f"Order and trade ids skip {made.jump.trading:,} and user, account and contest ids skip "
            f"{made.jump.registry:,}, so that ids of the old cluster are not reused."
        )
    if made.carried:
        typer.echo(f"Copied from {options.secrets_dir}: {', '.join(made.carried)}.")
    place = "data/secrets on every machine" if _needs_bundles(made.config) else made.config.secrets_dir
    for message in made.missing_secrets:
        typer.echo(f"WARNING: {message}. Copy the file into {place} before you start the nodes.")
    _report_access(made.access)
    if made.administrator is not None:
        name, password = made.administrator
        typer.echo(f"Administrator: {name}   password: {password}   (shown only once)")
    typer.echo(f"Keep a copy of {made.config.path}: the next restore needs it to find this cluster's backups.")
    if _needs_bundles(made.config):
        for setting, value in made.made_absolute.items():
            typer.echo(
                f"WARNING: {setting} was a relative path, and is now {value}, a path on this computer. If the nodes "
                f"need another, edit {made.config.path}, and run `qaexchange node bundle NAME` beside it for each node."
            )
        try:
            write_bundles(made.config)
        except SecretsError as error:
            bundle = shell_command({}, ["qaexchange", "node", "bundle", "NAME", "--config", str(made.config.path)])
            typer.echo(f"WARNING: {error}. Fix that, and run `{bundle}`.")
        return
    typer.echo("If this exchange ran with `up --classroom`, use that option again, in place of `--no-demo` below.")
    typer.echo("Backups do not contain the demo traders' passwords, so start the cluster with `--no-demo`:")
    typer.echo(shell_command({}, ["qaexchange", "up", "--no-demo", "--config", str(made.config.path)]))
