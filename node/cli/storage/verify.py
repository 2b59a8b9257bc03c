"""`qaexchange verify`: replay stored data through the exchange's state machine and compare state hashes."""

from __future__ import annotations

from pathlib import Path

import msgspec
import typer

from node.backup.archive import BackupError
from node.backup.rebuild import Rebuilt, rebuild
from node.backup.sources import BackupSource, NodeSource, open_source
from node.exchange import invariants
from node.host.terminal.screen import print_json
from storage.errors import StorageError


class Milestone(msgspec.Struct, frozen=True):
    """One line of the output of `verify`: the state hash at a log index."""

    index: int
    term: int
    time_ns: int
    state_hash: str
    committed: bool  # according to the source


def run(path: Path, *, to: int | None, every: int, as_json: bool) -> None:
    """Verify the checksums of a backup or data directory, then replay its log and compare state hashes. Check the
    invariants at each snapshot and at the end, and then the history. Raises BackupError for the first problem.
    """
    source = open_source(path)
    what = "backup" if isinstance(source, BackupSource) else "data directory"
    end = source.last if to is None else to
    checked = {end, *(snapshot.header.index for snapshot in source.snapshots)}
    broken: dict[int, str] = {}  # by log index

    def show(rebuilt: Rebuilt) -> None:
        if rebuilt.index % every == 0 or rebuilt.index == end or rebuilt.index == source.first:
            _show(rebuilt, rebuilt.index <= source.committed, as_json)
        if rebuilt.index in checked and (violation := invariants.violation(rebuilt.machine)):
            broken[rebuilt.index] = violation

    rebuilt = rebuild(source, end, whole=True, observe=show)
    if not isinstance(source, BackupSource) and source.damaged:
        raise BackupError(
            f"damaged snapshot: {'; '.join(source.damaged)}. The other files replay to state {rebuilt.state_hash} at "
            f"entry {rebuilt.index}, so `qaexchange restore` can still use this directory"
        )
    if broken:
        index, violation = broken.popitem()
        later = "" if index == end else f" All invariants hold again at entry {end}."
        raise BackupError(
            f"{path}: the {what} is intact and can be loaded, but its state at entry {index} breaks an invariant: "
            f"{violation}.{later} See docs/alerts.md#exchangeinvariantbroken"
        )
    _check_history(source, rebuilt)
    if not as_json:
        compared = [str(index) for index in sorted(source.hashes) if source.first < index <= end]
        typer.echo(
            f"{path}: the {what} of {source.cluster}/{source.node} is intact, and its log replays to state "
            f"{rebuilt.state_hash} at entry {rebuilt.index}"
        )
        if compared:
            typer.echo(f"The state matches the hash recorded at entry {', '.join(compared)}.")


def _check_history(source: BackupSource | NodeSource, rebuilt: Rebuilt) -> None:
    try:
        damage = list(source.history_damage())
    except StorageError as error:
        raise BackupError(f"{source.path}: its history cannot be checked: {error}") from error
    if damage:
        raise BackupError(
            f"{source.path}: its history is damaged in {len(damage)} place(s). The first: {damage[0]}. The log replays "
            f"to state {rebuilt.state_hash} at entry {rebuilt.index}, so `qaexchange restore` can still use it, "
            "without those rows. Another node or backup may have them"
        )


def _show(rebuilt: Rebuilt, committed: bool, as_json: bool) -> None:
    line = Milestone(rebuilt.index, rebuilt.term, rebuilt.time_ns, rebuilt.state_hash, committed)
    if as_json:
        print_json(msgspec.json.encode(line))
    else:
        note = "" if committed else "  not known to be committed"
        typer.echo(f"{line.index:>12}  term {line.term:>4}  {line.state_hash}{note}")
