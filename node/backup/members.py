"""Chooses the initial members of a restored cluster. The log says who was a member, and `cluster.toml` where."""

from __future__ import annotations

from typing import Any

from consensus.log import entry
from consensus.members import membership
from consensus.members.membership import Membership
from node.backup.archive import BackupError
from node.backup.sources import Source
from storage.errors import StorageError


def logged_at(source: Source, index: int) -> Membership | None:
    """Return the membership that the log had recorded by entry `index`, if any. Blocks. Raises BackupError."""
    if not source.first <= index <= source.last:
        return None
    header = next((one.header for one in source.snapshots if one.header.index <= index), None)
    try:
        found = membership.decode(header.membership.encode()) if header else None
        for item in source.entries(header.index + 1 if header else 1, index):
            if entry.is_membership(item.command):
                found = entry.decode_membership(item.command)
    except (StorageError, ValueError) as error:
        raise BackupError(f"{source.path}: {error}") from error
    return found if found is not None and found.version else None


def node_tables(tables: list[dict[str, Any]], logged: Membership | None) -> list[dict[str, Any]]:
    """Return the `[[nodes]]` tables of the restored cluster, given those of the old one.

    Removed nodes are left out, and nodes that joined later become initial members, as far as the result is an odd
    number of initial members.
    """
    members = logged.names if logged else frozenset()
    removed = {one.name for one in logged.removed} - members if logged else set()
    names = {table["name"] for table in tables}
    founders = {table["name"] for table in tables if not table.get("joins")}
    choices = ((founders | (members & names)) - removed, founders - removed, names - removed, founders)
    chosen = next((one for one in choices if len(one) % 2), names)
    return [
        {key: value for key, value in table.items() if key != "joins" or table["name"] not in chosen}
        for table in tables
        if table["name"] in chosen or table["name"] not in removed
    ]
