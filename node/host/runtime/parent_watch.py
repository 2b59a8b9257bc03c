"""Watchdog that stops a child process when its parent dies, using a pipe (see `node.ops.local.cluster`)."""

from __future__ import annotations

import logging
import os
import stat
import threading
from typing import Final

from node.host.errors import LifelineError
from node.host.runtime import processes

STOP_GRACE_S: Final = 10.0  # time between SIGTERM and a forced exit

log = logging.getLogger(__name__)


def exit_with_parent(descriptor: int = 0) -> None:
    """Stop this process when the pipe at `descriptor` closes: first with SIGTERM, then by force.

    Uses a thread, so that a stalled event loop cannot keep an orphan alive.

    Raises:
        LifelineError: `descriptor` is not a pipe.
    """
    try:
        is_pipe = stat.S_ISFIFO(os.fstat(descriptor).st_mode)
    except OSError:
        is_pipe = False
    if not is_pipe:
        raise LifelineError("--lifeline needs a pipe as standard input; it is for processes that start nodes")
    lifeline = processes.take_input(descriptor)
    threading.Thread(target=_wait, args=(lifeline,), name="lifeline", daemon=True).start()


def _wait(descriptor: int) -> None:
    last = b""
    while data := os.read(descriptor, 4_096):
        last = data
    if last != processes.STOP_REQUEST:
        log.warning("the parent process has exited; stopping")
    processes.terminate_self()
    threading.Event().wait(STOP_GRACE_S)
    os._exit(1)
