"""Prepares a process of a sweep. This module must not import the exchange, which would then run interpreted."""

from __future__ import annotations

import multiprocessing
import os
import signal
import threading

from node.host.native import loader


def prepare() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    loader.use()


def _exit_with_parent() -> None:
    if (parent := multiprocessing.parent_process()) is not None:
        parent.join()
        os._exit(1)
