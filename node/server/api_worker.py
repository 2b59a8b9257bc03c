"""Entry point of an API worker process (`api.server.workers`), and the number of workers that a node starts.

    python -m node.server.api_worker NODE LEVEL FORMAT LINK_FD HANDOFF_FD

A worker exits whenever its node does: its link to the node closes, and a thread watches a pipe in case the event loop
is stalled. Workers ignore SIGINT and SIGTERM, because the node notifies its clients before it stops them.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import sys
from typing import Any

import trio

from node.host.native import loader as native_loader

if __name__ == "__main__":
    native_loader.use()  # before the first import of a compiled module

from api.server.workers.link import LinkClosed
from api.server.workers.worker import Worker
from node.host.config.loader import ClusterConfig
from node.host.native import fallback
from node.host.runtime import logs, parent_watch


def count(config: ClusterConfig) -> int:
    """Return the number of API worker processes of each node.

    The setting `auto` means none on any number of cores, because a worker makes batches cost the matching thread more.
    """
    return config.api.workers if config.api.fast_path and isinstance(config.api.workers, int) else 0


def command(config: ClusterConfig, name: str) -> list[str]:
    """Return the command line that starts an API worker process. The caller appends the file descriptors of the two
    sockets that connect the worker to its node.
    """
    return [sys.executable, "-P", "-m", "node.server.api_worker", name, config.log_level, config.log_format]


def main(node: str, level: str, form: Any, link: str, handoff: str) -> int:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    logs.configure(node, level, form=form)
    fallback.watch(os.getppid())
    parent_watch.exit_with_parent()
    ends = [socket.socket(fileno=int(descriptor)) for descriptor in (link, handoff)]
    ends[1].setblocking(False)
    try:
        worker = Worker(ends[0], ends[1])
    except LinkClosed:
        return 0
    gc.collect()
    gc.freeze()
    trio.run(worker.run)
    return 0


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
