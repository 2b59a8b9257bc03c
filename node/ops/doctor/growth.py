"""Estimates when the history will fill a disk, from what the nodes on it have stored so far."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus.log.recovery import SNAPSHOTS_DIRECTORY
from node.backup.identity import first_row
from node.backup.sources import ARCHIVE, HISTORY
from node.host.config.loader import ClusterConfig
from node.host.config.schema import HistoryConfig
from node.ops.doctor.findings import Finding, Forecast
from storage import archive, snapshot_store
from storage.errors import StorageError
from storage.schema import is_import_part

WEEK: Final = 5  # trading days
DAY_NS: Final = 86_400 * 10**9
DAYS_MAX: Final = 3_650  # a later date is not worth naming
WARNING_DAYS: Final = 30


class Growth(NamedTuple):
    """The bytes that a table adds per calendar day, and the days until its retention ends that."""

    bytes_per_day: float
    days: float = DAYS_MAX


def forecasts(config: ClusterConfig, names: Sequence[str], now_ns: int) -> list[Forecast]:
    """Return an estimate for each disk that holds one of these nodes with at least a day of history."""
    disks: dict[int, dict[str, list[Growth]]] = defaultdict(dict)
    for name in names:
        directory = config.node_dir(name)
        with suppress(OSError, ValueError, StorageError):  # other checks report what cannot be read
            if growth := _of_archive(directory, config.history) or _of_tables(directory, now_ns):
                disks[directory.stat().st_dev][name] = growth
    found = []
    for nodes in disks.values():
        disk = os.statvfs(config.node_dir(next(iter(nodes))))
        free, growth = disk.f_bavail * disk.f_frsize, [one for tables in nodes.values() for one in tables]
        rate = round(sum(one.bytes_per_day for one in growth if one.days > 0))
        found.append(Forecast(tuple(nodes), free, rate, _days_until_full(free, growth)))
    return found


def warnings(found: Sequence[Forecast]) -> Iterator[Finding]:
    """Yield a warning for each disk that will be full soon."""
    for one in found:
        if one.days_left is not None and one.days_left < WARNING_DAYS:
            remedy = "set `archive_days_by_table` in [history], run `qaexchange history prune`, or enlarge the disk"
            yield Finding("disk", f"the disk has room for less than {WARNING_DAYS} days; {remedy}", one.nodes, False)


def describe(one: Forecast) -> str:
    end = "has room for more than ten years" if one.days_left is None else f"is full in about {one.days_left:,} days"
    rate, free = one.bytes_per_day / 10**6, one.free_bytes / 10**9
    return f"the history grows by {rate:,.1f} MB a day; with {free:,.1f} GB free, the disk {end}"


def _of_archive(directory: Path, settings: HistoryConfig) -> list[Growth]:
    """Return the growth of each table over the newest week in a node's archive. Imported rows are left out."""
    sizes = {
        table: {day: entry.bytes for day, entry in days.items() if entry and not is_import_part(day)}
        for table, days in archive.load(directory / ARCHIVE / archive.NAME).items()
    }
    sizes = _without_early_days(sizes, settings.keep_days)
    week = sorted({day for days in sizes.values() for day in days})[-WEEK:]
    growth, retention = [], settings.retention(_in_snapshot(directory, "state").get("created_at_level", 0))
    for table, days in sizes.items():
        if recent := sum(days.get(day, 0) for day in week):
            kept = retention.get(table, settings.archive_days)
            remaining = max(0, kept - len(days)) * 7 / WEEK if kept else DAYS_MAX
            growth.append(Growth(recent / len(week) * WEEK / 7, remaining))
    return growth


def _without_early_days(sizes: dict[str, dict[int, int]], keep_days: int) -> dict[str, dict[int, int]]:
    """Leave out the newest days, which only large tables have archived, and which retention does not count yet.
    `settlements` is never large, so it shows where they begin.
    """
    if not sizes.get("settlements"):
        return sizes
    complete_until = max(sizes["settlements"])
    later = {day for days in sizes.values() for day in days if day > complete_until}
    early = set(sorted(later)[-keep_days:])
    return {table: {day: size for day, size in days.items() if day not in early} for table, days in sizes.items()}


def _of_tables(directory: Path, now_ns: int) -> list[Growth]:
    """Return the average growth of a node's tables since the exchange was created, if that was over a day ago."""
    age_ns = now_ns - _in_snapshot(directory, "users").get("created_ns", now_ns)
    if age_ns < DAY_NS:
        return []
    size = sum(path.stat().st_size for path in (directory / HISTORY).glob("*.sst"))
    return [Growth(size * DAY_NS / age_ns)]


def _in_snapshot(directory: Path, section: str) -> dict[str, Any]:
    """Return the first row of a section in a node's newest snapshot, or an empty dict."""
    newest = max((directory / SNAPSHOTS_DIRECTORY).glob("*.snapshot"), default=None)
    if newest is None:
        return {}
    with newest.open("rb") as file:
        return first_row(snapshot_store.unverified_body(file), section) or {}


def _days_until_full(free: int, growth: Sequence[Growth]) -> int | None:
    for day in range(DAYS_MAX):
        if sum(one.bytes_per_day * min(day + 1, one.days) for one in growth) > free:
            return day
    return None
