"""Restarts a node interpreted after its compiled code has raised an exception.

Compiled code checks types at run time, so it can fail where the same source runs correctly interpreted. Each process of
a node watches the exceptions that it logs or dies of, and signals the node if one came from compiled code. The node
then shuts down and executes its command line again, under the same process id, with compiled code turned off.

Nothing is stored. The next ordinary start tries the compiled code again.
"""

from __future__ import annotations

import logging
import os
import signal
import sys
import traceback
from collections.abc import Iterator
from types import TracebackType
from typing import Final, NoReturn

from node.host.native import loader

log = logging.getLogger(__name__)

# SIGURG is ignored by default, so it cannot end a process that does not expect it. Windows runs no compiled code, and
# never sends the stand-in.
SIGNAL: Final = signal.SIGILL if sys.platform == "win32" else signal.SIGURG
REASON: Final = "QAEXCHANGE_COMPILED_FAILURE"  # tells the restarted node what failed
FAILED: Final = "its compiled code failed"
RESTARTING: Final = "compiled code failed; restarting interpreted"
# Frames of compiled code have these relative paths, and those of interpreted code have absolute ones.
_FILES: Final = frozenset(map(loader.source_of, loader.ALL_MODULES))

_node_pid = 0
_failure = ""


def earlier_failure() -> str:
    """Return the failure that made this node restart interpreted, or an empty string."""
    return os.environ.get(REASON, "")


def has_failed() -> bool:
    """Return True if compiled code has failed in this process."""
    return bool(_failure)


def describe(error: BaseException, *, fatal: bool) -> str:
    """Return the type and place of an exception of compiled code, or an empty string for any other exception.

    A fatal exception counts if it passed through compiled code. Any other counts only if it was raised there, because
    the node can go on without a restart. The exception's text is left out: it may hold a user's data.
    """
    for one in _causes(error):
        frames = traceback.extract_tb(one.__traceback__)
        for frame in reversed(frames if fatal else frames[-1:]):
            if frame.filename in _FILES:
                return f"{type(one).__name__} at {frame.filename}:{frame.lineno}"
    return ""


def _causes(error: BaseException) -> Iterator[BaseException]:
    yield error
    for inner in error.exceptions if isinstance(error, BaseExceptionGroup) else ():
        yield from _causes(inner)
    if error.__cause__ is not None:
        yield from _causes(error.__cause__)


def watch(node_pid: int) -> None:
    """Report this process's failures of compiled code to the node. Call this after logging is configured."""
    global _node_pid
    _node_pid = node_pid
    logging.getLogger().addHandler(_Watcher())
    sys.excepthook = _on_uncaught


def report(error: BaseException, *, fatal: bool) -> None:
    """Signal the node if `error` came from compiled code. Does nothing in a process that is not watched."""
    global _failure
    if _node_pid and (failure := describe(error, fatal=fatal)):
        _failure = _failure or failure
        os.kill(_node_pid, SIGNAL)


class _Watcher(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1] is not None:
            report(record.exc_info[1], fatal=False)


def _on_uncaught(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    sys.__excepthook__(kind, error, trace)
    report(error, fatal=True)


def restart() -> NoReturn:
    """Start this node again interpreted, and let it know why. Raises OSError."""
    failure = _failure or "an exception in a worker process"
    log.error("%s. Report this to the qaexchange maintainers, with the traceback above: %s", RESTARTING, failure)
    os.environ[REASON] = failure
    execute_interpreted()


def execute_interpreted() -> NoReturn:
    """Replace this process with the same command line, with compiled code turned off. Raises OSError."""
    sys.stdout.flush()
    os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], {**os.environ, loader.SWITCH: "no"})  # noqa: S606
