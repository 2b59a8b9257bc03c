"""`qaexchange reject-command`: make stopped nodes reject a command that raises an exception (`node.backup.rescue`)."""

from __future__ import annotations

from contextlib import ExitStack, closing
from pathlib import Path

from api.access.identity.redaction import describe_redacted
from consensus.log.journal import Journal
from consensus.log.recovery import LOG_DIRECTORY
from consensus.log.rewrite import rewrite_log
from node.backup.rescue.blocklist import Blocklist
from node.backup.rescue.search import Repair, RescueError, find_repairs
from node.backup.sources import open_source
from node.cli import cluster
from node.cli.prompts import confirm
from node.host.config.loader import ClusterConfig, load_config
from node.host.native import fallback, loader
from node.host.security import disk_identity
from node.host.terminal.screen import say
from node.ops.doctor.nodes import has_started
from storage.errors import DirectoryInUse, StorageError

SHOWN_MAX = 400  # characters of a command


def run(path: Path | None, name: str | None, *, force: bool, yes: bool) -> None:
    """Reject the failing commands in the log of node `name`, or of every node on this machine.

    Raises ConfigError, IdentityError, BackupError, RescueError or RequestFailed.
    """
    if not loader.why_not():  # a command that fails only in compiled code was executed, and must stay
        fallback.execute_interpreted()
    config = load_config(path)
    names = [name] if name else [node.name for node in config.nodes if has_started(config, node.name)]
    if not names:
        raise RescueError(f"{config.data_dir}: holds no node that has run; run this on each node's machine")
    try:
        with ExitStack() as opened:  # an open log is locked, so its node cannot start meanwhile
            logs = {one: opened.enter_context(closing(_open_log(config, one))) for one in names}
            repairs = {one: _search(config, one) for one in names}
            found = [repair for own in repairs.values() for repair in own]
            if not found:
                return
            if not force:
                unrepaired = {one: logs[one] for one in names if repairs[one]}
                _check_not_applied(config, unrepaired, min(repair.entry.index for repair in found))
            confirm("Reject these commands?", yes)
            for one, journal in logs.items():
                Blocklist(config.node_dir(one)).add(raw for repair in found for raw in repair.failing)
                if repairs[one]:
                    _rewrite(config, one, journal, repairs[one])
    except StorageError as error:
        raise RescueError(str(error)) from error
    say("Do the same on the machine of every other node. Then start the nodes.")


def _open_log(config: ClusterConfig, name: str) -> Journal:
    if not disk_identity.load(config, name).began:
        raise RescueError(f"{name} has never run on this machine, so it has no log")
    try:
        return Journal(config.node_dir(name) / LOG_DIRECTORY, f"{config.id}/{name}")
    except DirectoryInUse:
        raise RescueError(f"{name} is running; stop it first. Nothing was changed") from None


def _search(config: ClusterConfig, name: str) -> list[Repair]:
    source = open_source(config.node_dir(name))
    repairs = find_repairs(source)
    if not repairs:
        say(f"{name}: no command fails in its log, which ends with entry {source.last}")
    for repair in repairs:
        for kind, fields in map(describe_redacted, repair.failing):
            shown = " ".join([kind, *(f"{key}={value!r}" for key, value in fields.items())])
            say(f"{name}: entry {repair.entry.index} of term {repair.entry.term} fails on {shown[:SHOWN_MAX]}")
    return repairs


def _check_not_applied(config: ClusterConfig, logs: dict[str, Journal], index: int) -> None:
    """Raise RescueError if a node got past the entry, in which case clients may have its results."""
    for name, journal in logs.items():
        if journal.getRaftCommitIndex() >= index:
            raise RescueError(
                f"{name} applied entry {index} before it began to fail on it, so clients may have its results. Nothing "
                "was changed. Start the release that ran then; only if that fails on the entry too, add --force"
            )
    for view in cluster.fetch_overview(config).views:
        if view.applied_index >= index:
            raise RescueError(
                f"{view.node} has applied entry {index}, so nothing was changed. If you rejected the command there "
                f"too, add --force. Otherwise it does not fail on {view.node}: start the release that {view.node} "
                f"runs ({view.release}), or rebuild this node with `qaexchange node recover`"
            )


def _rewrite(config: ClusterConfig, name: str, journal: Journal, repairs: list[Repair]) -> None:
    directory, first = config.node_dir(name) / LOG_DIRECTORY, repairs[0].entry
    kept = directory.with_name(f"{LOG_DIRECTORY}.failed-{first.index}-{first.term}")
    contents = {repair.entry.index: repair.entry.command for repair in repairs}
    rewrite_log(journal, directory, f"{config.id}/{name}", contents, kept)
    say(f"{name}: rejected. Its old log is in {kept}")
