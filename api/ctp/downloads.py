"""Builds the CTP libraries for the web pages, in the background and once for each system.

A node imports the rest of `api.ctp` only when somebody opens the page, and never on its event loop.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from dataclasses import dataclass, field
from typing import Final

import trio

log = logging.getLogger(__name__)

RETRY_S: Final = 600  # after a failed build


@dataclass(slots=True)
class Build:
    """The libraries of one system: zip files by CTP version."""

    archives: dict[str, bytes] = field(default_factory=dict)
    failed_at: float = math.inf

    @property
    def has_failed(self) -> bool:
        return self.failed_at < math.inf


class CtpDownloads:
    def __init__(self) -> None:
        self._builds: dict[str, Build] = {}
        self._versions: list[str] = []
        self._one_thread = trio.CapacityLimiter(1)

    async def offered(self) -> tuple[list[str], list[str]]:
        """Return the CTP versions, and the systems for which this node has a compiler."""
        return await trio.to_thread.run_sync(self._offered, limiter=self._one_thread)

    def _offered(self) -> tuple[list[str], list[str]]:
        from api.ctp.errors import SetupError
        from api.ctp.interface import table
        from api.ctp.library import downloads

        try:
            self._versions = self._versions or list(table.versions())
        except SetupError as error:
            log.warning("the CTP libraries are not offered: %s", error)
        return self._versions, downloads.systems()

    def build(self, system: str) -> Build:
        """Return a system's build, which may still be running. Start it if there is none, or it failed long ago."""
        build = self._builds.get(system)
        if build is None or time.monotonic() > build.failed_at + RETRY_S:
            build = self._builds[system] = Build()
            threading.Thread(target=_run, args=(build, system), name="ctp-build", daemon=True).start()
        return build


def _run(build: Build, system: str) -> None:
    from api.ctp.library import downloads

    try:
        archives = downloads.archives(system)
    except Exception:
        log.exception("the CTP library for %s cannot be built", system)
        build.failed_at = time.monotonic()
    else:
        build.archives = archives
