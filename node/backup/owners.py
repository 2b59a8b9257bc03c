"""Decides which exchange owns each backup in a store, and which exchange a command means. All functions block."""

from __future__ import annotations

import time
from collections.abc import Generator, Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

from node.backup import log_archive
from node.backup.archive import BackupError
from node.backup.cluster_names import may_descend
from node.backup.identity import UNIDENTIFIED, local_exchange, read_exchange
from node.backup.stores import Store, StoredBackup, backups_in, clusters_in, open_store
from node.host.config.loader import ClusterConfig

RETRY_S: Final = 600.0  # after a backup could not be downloaded


class Owners:
    """Finds the owners of backups from releases before 0.11.0, whose names have no identity. Each is read once."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._known: dict[str, str] = {}
        self._again_at: dict[str, float] = {}

    def identify(self, backups: Iterable[StoredBackup]) -> list[StoredBackup]:
        """Return the backups with `exchange` set. It stays empty if a backup is damaged or cannot be downloaded."""
        return [one if one.exchange else one._replace(exchange=self._owner(one.name)) for one in backups]

    def split(self, backups: Sequence[StoredBackup], exchange: str) -> tuple[list[StoredBackup], list[StoredBackup]]:
        """Return the backups of `exchange`, and all others."""
        found = self.identify(backups) if exchange else backups
        return [one for one in found if one.exchange == exchange], [one for one in found if one.exchange != exchange]

    def _owner(self, name: str) -> str:
        if name not in self._known and time.monotonic() >= self._again_at.get(name, 0.0):
            pieces = self._store.read(name)
            try:
                self._known[name] = (read_exchange(pieces) or UNIDENTIFIED).id
            except BackupError:  # an old backup in cold storage, for example, must not prevent new ones
                self._again_at[name] = time.monotonic() + RETRY_S
            finally:
                if isinstance(pieces, Generator):
                    pieces.close()  # ends the download
        return self._known.get(name, "")


class Span(NamedTuple):
    """The time from an exchange's oldest backup in a store to its newest backup or log segment."""

    last_ns: int
    first_ns: int
    exchange: str
    backups: int

    def __str__(self) -> str:
        first, last = (datetime.fromtimestamp(one // 10**9, UTC) for one in (self.first_ns, self.last_ns))
        return f"{self.exchange} ({self.backups} backup(s), {first:%Y-%m-%d %H:%M:%SZ} to {last:%Y-%m-%d %H:%M:%SZ})"


class Choice(NamedTuple):
    """The exchange that a command works on, and its scheduled backups, newest first."""

    store: Store
    exchange: str
    backups: list[StoredBackup]
    warning: str  # names the other exchanges in the store; empty if there are none


def choose(config: ClusterConfig, exchange: str | None = None, name: str | None = None) -> Choice:
    """Choose among the exchanges that have scheduled backups under this cluster's name.

    The choice is the first of: `exchange`, the owner of the backup `name`, the exchange whose data is on this machine,
    and the one whose backups began after all others had ended. Raises BackupError if there is none, or if the last
    rule would pass over a restored cluster with newer data.
    """
    store = open_store(config, config.backup)
    backups = Owners(store).identify(backups_in(store, config.id))
    later_ns, later = successors(config, store, backups[-1].made_ns if backups else 0)
    if not backups:
        advice = later or _other_clusters(store)
        raise BackupError(f"{store.place}: no backup of {config.id} was found{advice and '. '}{advice}")
    if name is not None:
        owner = next((one.exchange for one in backups if one.name == name), None)
        if owner is None:
            raise BackupError(
                f"{store.place}: {name} is not a backup of {config.id}; list them with `qaexchange backup schedule`"
            )
        exchange = exchange or owner
    spans = _spans(config, backups, with_log=bool(later) or len({one.exchange for one in backups} - {""}) > 1)
    listed = "; ".join(map(str, spans)) or "none"
    if exchange is not None:
        reason = "you chose it"
    elif (local := local_exchange(config)) is not None:
        exchange, reason = local.id, f"its data is in {config.data_dir}"
    elif spans and later_ns > spans[0].last_ns:
        raise BackupError(
            f"{store.place}: the newest data is not that of {config.id}. {later}. For the older data of {config.id}, "
            f"add `--exchange {spans[0].exchange}` or choose another of: {listed}"
        )
    elif all(one.last_ns < spans[0].first_ns for one in spans[1:]):
        exchange, reason = spans[0].exchange if spans else "", "it is the newest"
    else:
        raise BackupError(
            f"{store.place}: several exchanges named {config.id} made backups during the same time: {listed}. Choose "
            "one with `--exchange ID`"
        )
    if spans and exchange not in {"", *(one.exchange for one in spans)}:
        raise BackupError(
            f"{store.place}: exchange {exchange} has no backup here, and was chosen because {reason}. The exchanges "
            f"with backups are: {listed}. Choose one with `--exchange ID`{later and '. '}{later}"
        )
    warning = ""
    if others := "; ".join(str(one) for one in spans if one.exchange != exchange):
        warning = (
            f"{store.place} holds several exchanges named {config.id}. This is exchange {exchange}, because {reason}. "
            f"`--exchange ID` chooses another: {others}"
        )
        if spans[0].exchange != exchange:
            warning += f". Exchange {spans[0].exchange} has newer data, so a rollback may have abandoned this one"
    warning = ". ".join(filter(None, (warning, later)))
    # Damaged backups without an owner stay in the list, so that the command reports the damage.
    return Choice(store, exchange, [one for one in backups if one.exchange in (exchange, "")], warning)


def successors(config: ClusterConfig, store: Store, since_ns: int) -> tuple[int, str]:
    """Find the clusters that were restored from this one, directly or not, and have stored data after `since_ns`.

    They are recognized by their names. Return the time of their newest data and a message that says how to restore
    them, or 0 and an empty string.
    """
    found: list[tuple[Span, str]] = []
    for cluster in clusters_in(store):
        if may_descend(cluster, config.id):
            spans = _spans(replace(config, id=cluster), Owners(store).identify(backups_in(store, cluster)))
            found += [(span, cluster) for span in spans if span.last_ns > since_ns]
    if not found:
        return 0, ""
    found.sort(reverse=True)
    newest, name = found[0]
    listed = "; ".join(f"{cluster}, exchange {span}" for span, cluster in found)
    return newest.last_ns, (
        f"The store holds backups of clusters that were restored from {config.id}: {listed}. To use the newest of "
        f'them, run this command with its cluster.toml, or set `id = "{name}"` under [cluster] in a copy of '
        f"{config.path}"
    )


def _other_clusters(store: Store) -> str:
    """Return a message that names the clusters with backups in the store, or an empty string if there are none."""
    names = ", ".join(sorted(clusters_in(store)))
    return names and f"The store holds backups of: {names}. To use one, set `id` under [cluster] to its name"


def _spans(config: ClusterConfig, backups: Sequence[StoredBackup], *, with_log: bool = True) -> list[Span]:
    """Return the span of each exchange that has a backup, newest first. Listing the log takes many requests."""
    exchanges = {one.exchange for one in backups} - {""}
    segments = log_archive.list_segments(config, log_archive.open_log_store(config)) if with_log else []
    spans = []
    for exchange in exchanges:
        made = [one.made_ns for one in backups if one.exchange == exchange]
        shipped = [one.time_ns for one in segments if one.exchange == exchange]
        spans.append(Span(max(made + shipped), min(made), exchange, len(made)))
    return sorted(spans, reverse=True)
