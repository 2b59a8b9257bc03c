"""Carries the recording that is being played into a restored cluster.

The state names the recording, but its files are only in the nodes' `recordings/` directories, not in backups. Each file
is named by its SHA-256, so a copy from any directory is the right one.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from node.backup.archive import BackupError
from node.exchange.markets.playback_state import Playback
from node.host.config.loader import ClusterConfig
from node.prices.playback import files, opening
from node.prices.playback.store import DIRECTORY, Store


def carry(playback: Playback, node_dirs: Sequence[Path], config: ClusterConfig) -> str:
    """Copy the recording from the old nodes' directories to the initial members of `config`. Blocks.

    Return a warning if files are missing, or an empty string. Raises BackupError, StorageError.
    """
    if playback.recorded_time:
        opening.mark_restored(config, playback)
    if not playback.active:
        return ""
    sources = [Store(directory / DIRECTORY) for directory in node_dirs]
    targets = [opening.store_of(config, node.name) for node in config.founders]

    def copy(digest: str) -> bytes | None:
        data = next(filter(None, (source.read(digest) for source in sources)), None)
        if data is not None:
            for target in targets:
                target.write(data)
        return data

    try:
        manifest = copy(playback.recording)
        digests = [] if manifest is None else files.decode(manifest, files.Manifest).digests()
        missing = sum(copy(digest) is None for digest in digests)
    except files.BadFile as error:
        raise BackupError(f"the recording {playback.name!r} cannot be restored: {error}") from error
    if manifest is not None and not missing:
        return ""
    lacking = "its files are" if manifest is None else f"{missing} of its {len(digests)} files are"
    return (
        f"the recording {playback.name!r} was playing, and {lacking} missing, because only the nodes' directories have "
        f"them. Copy `{DIRECTORY}/` from an old node to every new one, or stop the playback"
    )
