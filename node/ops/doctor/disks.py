"""Checks of local node directories: free space, permissions and file system type."""

from __future__ import annotations

import os
import shlex
import stat
from collections.abc import Iterator
from itertools import chain, islice
from pathlib import Path
from typing import Final, NamedTuple

from node.host.config.loader import ClusterConfig
from node.host.security.owners import user_name
from node.ops.doctor.findings import Finding
from storage.snapshot_store import SPARE_BYTES

FILES_LOOKED_AT_MAX: Final = 10_000
FILES_FREE_MIN: Final = 1_000  # free inodes
_VOLATILE: Final = {
    "tmpfs": "is held in memory, so its data is lost on reboot",
    "ramfs": "is held in memory, so its data is lost on reboot",
    "overlay": "is a container layer, so its data is lost with the container unless it is on a volume",
}
_REMOTE: Final = frozenset(("nfs", "nfs4", "cifs", "smb3", "9p", "ceph", "glusterfs", "fuse.sshfs", "fuse.glusterfs"))


class Mount(NamedTuple):
    """A mounted file system."""

    point: Path
    kind: str
    read_only: bool


def examine(config: ClusterConfig, name: str) -> Iterator[Finding]:
    """Yield the errors and warnings about a node's data directory: its file system, ownership and free space."""
    directory = config.node_dir(name)
    mount = mount_of(directory)
    if mount is not None and mount.read_only:
        text = (
            f"{directory}: {mount.point} is mounted read-only; run `mount -o remount,rw "
            f"{shlex.quote(str(mount.point))}`"
        )
        yield Finding("disk", f"{text} after finding the cause (`dmesg`)", (name,))
    elif problem := ownership_problem(config, directory, directory.stat().st_uid):
        yield Finding("disk", problem, (name,))
    if mount is not None and (text := kind_problem(mount)):
        yield Finding("disk", f"{directory}: {text}", (name,), wrong=False)
    if text := _backups(config, directory):
        yield Finding("disk", text, (name,), wrong=False)
    if problem := _space_problem(config, directory):
        yield Finding("disk", problem, (name,))


def mount_of(path: Path) -> Mount | None:
    """Return the mount that contains `path`. If several mounts share a mount point, return the last one."""
    import psutil  # other commands import this module too

    path, best = path.resolve(), None
    for partition in psutil.disk_partitions(all=True):
        point = Path(partition.mountpoint)
        if path.is_relative_to(point) and (best is None or len(point.parts) >= len(best.point.parts)):
            best = Mount(point, partition.fstype, "ro" in partition.opts.split(","))
    return best


def kind_problem(mount: Mount) -> str:
    """Return a warning if this file system may lose acknowledged writes, or an empty string."""
    if mount.kind in _REMOTE:
        return (
            f"{mount.kind} is a network file system: each commit waits for it, and its locks and syncs may be "
            "unreliable; give the node a local disk"
        )
    reason = _VOLATILE.get(mount.kind)
    return f"{mount.kind} {reason}; use a disk (`data_dir` in cluster.toml)" if reason else ""


def access_problem(config: ClusterConfig, name: str) -> str:
    """Return a message if the current user cannot access a node's existing directories, or an empty string."""
    directory = config.node_dir(name)
    for path in (config.data_dir, config.secrets_dir, directory):
        wanted = os.R_OK | os.X_OK | (os.W_OK if path == directory else 0)
        try:
            owner = path.stat().st_uid
        except FileNotFoundError:
            return ""
        except PermissionError:
            owner = _owner_above(path)
        if not os.access(path, wanted, effective_ids=True):
            who, me = user_name(owner), user_name(os.geteuid())
            return (
                f"{path} belongs to {who} and is not accessible to {me}; run this command and the node as {who} "
                f"(`sudo -u {who} …`)"
            )
    return ""


def _owner_above(path: Path) -> int:
    """Return the user id of the owner of the nearest parent directory that this process may stat."""
    for parent in path.parents:
        try:
            return parent.stat().st_uid
        except PermissionError:
            pass
    return 0


def ownership_problem(config: ClusterConfig, directory: Path, user: int) -> str:
    """Return a message about the first file that a node running as `user` could not use, or an empty string."""
    if user == 0:
        return ""
    own = chain([directory], directory.glob("*"), directory.glob("*/*"))
    secret = chain([config.secrets_dir], config.secrets_dir.glob("*"), config.tls_dir.glob("*"))
    for path in islice(chain(own, secret), FILES_LOOKED_AT_MAX):
        try:
            has = path.stat()
        except OSError:  # deleted in the meantime
            continue
        inside = path.is_relative_to(directory)
        if has.st_uid != user and (inside or not has.st_mode & stat.S_IROTH):
            name = user_name(user)
            return (
                f"{path} belongs to {user_name(has.st_uid)}, and a node that runs as {name} cannot use it; run "
                f"`chown -R {name} {shlex.quote(str(directory if inside else config.secrets_dir))}`"
            )
    return ""


def _backups(config: ClusterConfig, directory: Path) -> str:
    """Return a warning if the backup directory is missing or on the node's own disk, or an empty string."""
    to = config.backup.to
    if not to or "://" in to:
        return ""
    place = config.path.parent / to
    if not place.is_dir():
        return f"{place}: the [backup] destination does not exist; create or mount it"
    if place.stat().st_dev == directory.stat().st_dev:
        return (
            f"{place}: backups are on the node's own disk and would be lost with it; move them with `qaexchange "
            "backup schedule --to`"
        )
    return ""


def _space_problem(config: ClusterConfig, directory: Path) -> str:
    """Return an error if the disk lacks inodes, or space for a full log and one more snapshot; else an empty string."""
    disk = os.statvfs(directory)
    free = disk.f_bavail * disk.f_frsize
    log = _size(directory / "raft")
    snapshot = max((path.stat().st_size for path in (directory / "snapshots").glob("*.snapshot")), default=0)
    wanted = max(0, config.raft.log_bytes_max - log) + snapshot + SPARE_BYTES
    if free < wanted:
        return (
            f"{directory}: {free >> 20:,} MiB are free, but the log and the next snapshot may need {wanted >> 20:,} "
            f"MiB; free some space (`du -a -h {shlex.quote(str(directory))} | sort -h | tail`), or enlarge the disk"
        )
    if disk.f_files and disk.f_favail < FILES_FREE_MIN:
        return f"{directory}: the file system has only {disk.f_favail} free inodes (`df -i`); delete some files"
    return ""


def _size(directory: Path) -> int:
    return sum(path.stat().st_size for path in directory.glob("*"))
