"""Finds the commands in a node's log that raise an exception when they are applied. All functions block.

The result depends only on the log, so every node that holds an entry finds the same commands in it.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from dataclasses import replace
from typing import NamedTuple

from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup.rebuild import Rebuilt, rebuild, replay
from node.backup.rescue.blocklist import rejection_of
from node.backup.sources import Source
from node.exchange.codec import CodecError
from node.exchange.levels.rules import LaterRelease
from node.host.errors import OperatorError


class RescueError(OperatorError):
    """A failing command cannot be rejected."""


class Repair(NamedTuple):
    """A log entry in which RejectCommand replaces the failing commands."""

    entry: LogEntryRecord
    failing: list[bytes]


def find_repairs(source: Source) -> list[Repair]:
    """Replay a log to its end, and return the entries that must change. Raises BackupError or RescueError."""
    first = _first_failing_entry(source)
    if first is None:
        return []
    rebuilt, repairs = rebuild(source, first - 1), []
    for item in source.entries(first, source.last):
        if entry.is_commands(item.command) and (repair := _repair(rebuilt, item)).failing:
            repairs.append(repair)
            item = repair.entry
        try:
            rebuilt.apply(item)
        except Exception as error:
            raise RescueError(
                f"entry {item.index} fails only after it was executed ({error!r}). Clients may have its results, so "
                "it cannot be rejected. Keep the data directories, and report this to the qaexchange maintainers"
            ) from error
    return repairs


def _first_failing_entry(source: Source) -> int | None:
    passed = None
    try:
        for step in replay(source, source.last):
            passed = step.rebuilt.index
    except OperatorError:  # the log or a snapshot is damaged, or from a later release
        raise
    except Exception:
        if passed is None:
            raise
        return passed + 1
    return None


def _repair(rebuilt: Rebuilt, item: LogEntryRecord) -> Repair:
    time_ns, logged = entry.decode(item.command)
    commands, failing = list(logged), []
    while _fails(rebuilt, item.index, time_ns, commands):
        # The culprit ends the shortest part of the entry that fails.
        at = bisect_left(
            range(len(commands)), True, key=lambda n: _fails(rebuilt, item.index, time_ns, commands[: n + 1])
        )
        if commands[at] != logged[at]:
            raise RescueError(
                f"entry {item.index} fails even if its command {at + 1} is rejected. Keep the data directories, and "
                "report this to the qaexchange maintainers"
            )
        failing.append(commands[at])
        commands[at] = rejection_of(commands[at])
    return Repair(replace(item, command=entry.encode(time_ns, commands)), failing)


def _fails(rebuilt: Rebuilt, index: int, time_ns: int, commands: list[bytes]) -> bool:
    """Try commands in a forked child, because an exception leaves the state half changed."""
    if not (pid := os.fork()):
        status = 2
        try:
            rebuilt.execute(index, time_ns, commands)
            status = 0
        except Exception as error:
            status = 2 if isinstance(error, MemoryError | CodecError | LaterRelease) else 1
        finally:
            os._exit(status)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if status not in (0, 1):  # another node would not come to the same result
        raise RescueError(f"cannot try entry {index}: it needs more memory or a later release. Nothing was changed")
    return status == 1
