"""Stops a restore that would leave out entries, unless the operator has chosen a point.

Only the operator knows whether later entries are wanted, or hold the mistake that the restore should undo. Each error
names the `--until` that goes on without them, because a lost store must not prevent a restore.
"""

from node.backup.archive import BackupError
from node.backup.later_data import LaterData
from node.backup.log_archive import chain
from node.backup.point_in_time import gap_message
from node.backup.sources import BackupSource, Source


def check_nothing_is_left_out(source: Source, later: LaterData, last_stored: int) -> None:
    """Raise BackupError if the store goes on after the source."""
    if last_stored <= source.last:
        return
    continued = max((segment.last for segment in chain(later.segments, source.last)), default=source.last)
    if type(source) is BackupSource and continued >= later.last_restorable:
        remedy = "add `--until latest`"
    else:
        remedy = f"leave out {source.path.name}, so that the scheduled backups are used"
    raise BackupError(
        f"{source.path.name} reaches entry {source.last}, but {later.config.backup.to} has later entries, up to "
        f"{last_stored}. To restore them too, {remedy}. To give them up, use `--until {source.last}`"
    )


def check_shipped_log(source: Source, later: LaterData, has_point: bool) -> None:
    """Raise BackupError if the shipped log is missing, or goes on after a gap. With a point, only report its loss."""
    problem = _missing_log(source, later)
    if has_point:
        is_reported = bool(later.config.backup.to) and not later.has_store
        if problem and not is_reported:
            later.problems.append(problem)
    elif problem and later.backups:  # the store is readable, and a lost log looks the same as an empty one
        raise BackupError(
            f"{problem}. If its directory `log` was moved or not copied, put it back. If the exchange was idle after "
            f"entry {source.last}, or its log is lost, use `--until {source.last}`"
        )
    elif problem:
        raise BackupError(
            f"{'; '.join([problem, *later.problems])}. To restore that log too, check [backup] in {later.config.path}, "
            f"make the store readable here, and use `--until latest`. To give it up, use `--until {source.last}`"
        )
    elif gap := gap_message(source):
        raise BackupError(
            f"{gap}, so the entries after them, up to {later.last_stored}, cannot be restored. Put the missing "
            f"segments back if you can. To give up those entries, use `--until {source.last}`"
        )


def _missing_log(source: Source, later: LaterData) -> str:
    """Describe why the exchange's shipped log cannot be found. Return an empty string if it can, or if there is none.

    A backup says whether its exchange shipped the log. For an older backup or a data directory, the settings do.
    """
    settings = later.config.backup
    if isinstance(source, BackupSource) and source.archive.manifest.ships_log:
        is_missing = not later.segments
    else:
        is_missing = bool(settings.to and settings.log_every_seconds) and not (later.segments or later.backups)
    if not is_missing:
        return ""
    if later.backups:
        return f"{settings.to} has backups of the exchange in {source.path.name}, but no shipped log"
    reason = f"{settings.to} shows none of it" if settings.to else f"{later.config.path} names no backup store"
    return f"the exchange in {source.path.name} shipped its log, but {reason}"
