"""Finds an exchange's data from after a restore's source: in its store, and in its nodes' data directories on this
machine. Unreadable data is reported, and never stops the restore. All functions block.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass, field, replace

from consensus.log.recovery import LOG_DIRECTORY
from node.backup import log_archive
from node.backup.archive import BackupError
from node.backup.identity import UNIDENTIFIED, Exchange, exchange_in, read_exchange
from node.backup.log_archive import Segment
from node.backup.owners import Owners
from node.backup.sources import NodeSource, Source, open_source
from node.backup.stores import Store, StoredBackup, backups_in, clusters_in, open_store
from node.host.config.loader import ClusterConfig
from node.host.errors import SecretsError


@dataclass(slots=True)
class LaterData:
    """The backups, log segments and data directories of one exchange."""

    config: ClusterConfig  # with the name of the source's cluster, by which the store knows it
    exchange: Exchange
    has_store: bool = False  # the configuration names a store, and it could be listed
    backups: list[StoredBackup] = field(default_factory=list)
    segments: list[Segment] = field(default_factory=list)  # in log order
    disks: list[NodeSource] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    @property
    def last_stored(self) -> int:
        """The last entry in the store, which may lie beyond a gap."""
        return max([0, *(backup.entry for backup in self.backups), *(segment.last for segment in self.segments)])

    @property
    def last_restorable(self) -> int:
        """The last entry that a restore from the scheduled backups can reach."""
        return max((window.last_index for window in log_archive.windows(self.backups, self.segments)), default=0)


def find_later_data(source: Source, config: ClusterConfig) -> LaterData:
    """List the data of the exchange in `source`. No backup or segment is downloaded."""
    later = LaterData(replace(config, id=source.cluster), exchange_in(source) or UNIDENTIFIED)
    if config.backup.to:
        try:
            _list_store(later)
        except (BackupError, SecretsError) as error:
            later.problems.append(f"the backup store cannot be read, and may have later entries: {error}")
    for directory in (config.node_dir(node.name) for node in config.nodes):
        try:
            if not (directory / LOG_DIRECTORY).is_dir() or directory.samefile(source.path):
                continue
            disk = open_source(directory, up_to_damage=True)
            if isinstance(disk, NodeSource) and (disk.cluster, exchange_in(disk)) == (source.cluster, later.exchange):
                later.disks.append(disk)
        except (BackupError, OSError) as error:
            later.problems.append(f"a node's data cannot be read, and may have later entries: {error}")
    later.problems += [disk.unread for disk in (source, *later.disks) if isinstance(disk, NodeSource) and disk.unread]
    return later


def _list_store(later: LaterData) -> None:
    config = later.config
    store = open_store(config, config.backup)
    backups, _ = Owners(store).split(backups_in(store, config.id), later.exchange.id)
    segments = log_archive.list_segments(config, log_archive.open_log_store(config))
    later.backups = backups
    later.segments = log_archive.restorable(segments, *later.exchange)
    later.has_store = True


def find_successors(later: LaterData, restored_ns: int) -> list[LaterData]:
    """List the exchanges that have taken over from this one, through a restore or a rollback.

    A successor has the same first user, and has stored nothing before this exchange ended. An exchange that ran at the
    same time is a test copy, whose changes do not count. Raises BackupError, SecretsError.
    """
    store = open_store(later.config, later.config.backup)
    ended_ns = max([restored_ns, *(one.made_ns for one in later.backups), *(one.time_ns for one in later.segments)])
    successors = []
    for cluster in sorted(clusters_in(store)):
        all_backups = backups_in(store, cluster)
        for exchange_id in sorted({backup.exchange for backup in all_backups} - {"", later.exchange.id}):
            backups = [backup for backup in all_backups if backup.exchange == exchange_id]
            began_ns = backups[-1].made_ns + 10**9  # a file's name has whole seconds
            if began_ns <= ended_ns or _is_unrelated(store, backups[0], later.exchange):
                continue
            config = replace(later.config, id=cluster)
            shipped = log_archive.list_segments(config, log_archive.open_log_store(config))
            segments = [one for one in shipped if one.exchange == exchange_id and one.last > backups[0].entry]
            exchange = Exchange(exchange_id, later.exchange.created_ns)
            successors.append(LaterData(config, exchange, has_store=True, backups=backups, segments=segments))
    return successors


def _is_unrelated(store: Store, backup: StoredBackup, exchange: Exchange) -> bool:
    """Return True if the beginning of a backup shows another first user. A replay reports an unreadable backup."""
    pieces = store.read(backup.name)
    try:
        owner = read_exchange(pieces)
    except BackupError:
        return False
    finally:
        if isinstance(pieces, Generator):
            pieces.close()  # ends the download
    return owner is not None and owner.created_ns != exchange.created_ns
