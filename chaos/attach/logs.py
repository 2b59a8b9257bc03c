"""Downloads the logs of a deployed cluster's nodes while `chaos attach` runs, before snapshots let the nodes trim them.

A node's first download has its snapshots and its log. Each later one starts with the last entry that we have. If that
entry has changed or is gone, the node starts a new copy, as it does for `LogCollector` after losing its disk.

A copy that stops before the run's end would look like lost data. So the copies are kept apart until the last download.
"""

import shutil
import ssl
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import httpx
import trio

from chaos.records import directory
from chaos.records.replicated_log import BACKUP, LATER_ENTRIES
from consensus.log.log_records import LogEntryRecord
from consensus.log.recovery import LOG_DIRECTORY
from node.backup.archive import BackupError, open_archive
from node.host.config.loader import ClusterConfig, NodeConfig
from qaexchange import ClientError, TrioClient
from storage.errors import DirectoryInUse, WriteFailed
from storage.files import DirectoryLock

ROUTE: Final = "/admin/cluster/log"
UNFINISHED: Final = "log.part"  # in the run directory
INTERVAL_S: Final = 2.0  # a node keeps 20,000 entries behind its snapshot by default
TIMEOUT_S: Final = 15.0  # for each read
LAST_ATTEMPTS: Final = 3
RENEWAL_S: Final = 60.0  # between two calls of the administrator's client, which renews its token when that is due


class DownloadFailed(Exception):
    """A node did not send its log."""


def remote_nodes(config: ClusterConfig) -> list[NodeConfig]:
    """Return the nodes whose log is not on this machine."""
    return [node for node in config.nodes if not _is_in_use(config.node_dir(node.name) / LOG_DIRECTORY)]


def _is_in_use(log_directory: Path) -> bool:
    """Return True if a running node holds this log. Any other may be left over from an earlier cluster."""
    try:
        DirectoryLock(log_directory).release()
    except DirectoryInUse:
        return True
    except WriteFailed:  # it does not exist, or belongs to another user
        return False
    return False


@dataclass(frozen=True, slots=True)
class _Piece:
    """The extent of one download."""

    first_index: int
    first: LogEntryRecord | None  # None if it has no entries
    last: LogEntryRecord | None


class NodeLog:
    """The downloaded log of one node. Use it from one task at a time."""

    def __init__(self, node: NodeConfig, http: httpx.AsyncClient, unfinished: Path) -> None:
        self._node = node
        self._http = http
        self._directory = unfinished / node.name
        self._download = self._directory / "download"
        self._copies: list[Path] = []
        self._last: LogEntryRecord | None = None

    async def update(self, *, is_final: bool = False) -> None:
        """Download the entries that are new. Raises DownloadFailed."""
        if self._last is None:
            self._start_copy(await self._fetch(0))
            return
        piece = await self._fetch(self._last.index)
        if piece.first_index != self._last.index:  # the node has trimmed that entry, and sent all that it has
            self._start_copy(piece)
        elif piece.first == self._last:
            self._extend_copy(piece)
        elif piece.first is not None or is_final:  # otherwise the node may still be replaying its log
            self._start_copy(await self._fetch(0))

    def publish(self, into: Path) -> None:
        """Move the copies to where the checkers read them."""
        into.mkdir(mode=0o700, exist_ok=True)
        for copy in self._copies:
            copy.rename(into / copy.name)

    def _start_copy(self, piece: _Piece) -> None:
        copy = self._directory / f"{self._node.name}.{len(self._copies) + 1}"
        copy.mkdir(mode=0o700)
        self._download.rename(copy / BACKUP)
        self._copies.append(copy)
        self._last = piece.last

    def _extend_copy(self, piece: _Piece) -> None:
        if piece.last != self._last:
            self._download.rename(self._copies[-1] / LATER_ENTRIES.replace("*", f"{piece.first_index:020}"))
            self._last = piece.last

    async def _fetch(self, first_index: int) -> _Piece:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            async with self._http.stream("POST", self._node.api_url + ROUTE, params={"first": first_index}) as response:
                if response.status_code == httpx.codes.NOT_FOUND:
                    raise DownloadFailed("it runs a release before 0.21.0; upgrade it")
                if not response.is_success:
                    raise DownloadFailed(f"POST {ROUTE} returned status {response.status_code}")
                async with await trio.open_file(self._download, "wb") as file:
                    async for chunk in response.aiter_bytes():
                        await file.write(chunk)
            return await trio.to_thread.run_sync(_verify, self._download)
        except (httpx.HTTPError, BackupError) as error:
            raise DownloadFailed(f"{type(error).__name__}: {error}") from error


def _verify(path: Path) -> _Piece:
    archive = open_archive(path)
    first, last = archive.manifest.log_first, archive.manifest.log_last
    if first > last:
        return _Piece(first, None, None)
    return _Piece(first, next(archive.entries(first, first)), next(archive.entries(last, last)))


class LogDownloader:
    """Call `start` before the clients start, keep `run` running, and call `finish` once the nodes have caught up."""

    def __init__(self, nodes: list[NodeConfig], admin: TrioClient, trust: ssl.SSLContext | None, to: Path) -> None:
        self._to = to
        self._admin = admin
        self._http = httpx.AsyncClient(
            auth=self._authorize,
            timeout=TIMEOUT_S,
            limits=httpx.Limits(max_keepalive_connections=0),  # a fault would leave dead ones
            trust_env=False,
            verify=trust or True,
        )
        self._logs = {node.name: NodeLog(node, self._http, to / UNFINISHED) for node in nodes}

    def _authorize(self, request: httpx.Request) -> httpx.Request:
        request.headers["Authorization"] = f"Bearer {self._admin.token}"
        return request

    async def aclose(self) -> None:
        shutil.rmtree(self._to / UNFINISHED, ignore_errors=True)
        await self._http.aclose()

    async def start(self) -> list[str]:
        """Download each log for the first time. Return the reason for each node that did not send it."""
        reasons = []

        async def download(name: str) -> None:
            if problem := await _try_update(self._logs[name]):
                reasons.append(f"cannot read the log of {name}: {problem}")

        async with trio.open_nursery() as nursery:
            for name in self._logs:
                nursery.start_soon(download, name)
        return sorted(reasons)

    async def run(self) -> None:
        async def follow(log: NodeLog) -> None:
            while True:
                await trio.sleep(INTERVAL_S)
                await _try_update(log)

        async with trio.open_nursery() as nursery:
            for log in self._logs.values():
                nursery.start_soon(follow, log)
            while self._logs:
                await trio.sleep(RENEWAL_S)
                with suppress(ClientError):
                    await self._admin.me()

    async def finish(self) -> list[str]:
        """Download the rest of each log. Return the reason for each node whose log is left out."""
        reasons = []
        for name, log in self._logs.items():
            problem = ""
            for attempt in range(LAST_ATTEMPTS):
                await trio.sleep(INTERVAL_S if attempt else 0)
                problem = await _try_update(log, is_final=True)
                if not problem:
                    log.publish(self._to / directory.LOG)
                    break
            if problem:
                reasons.append(f"cannot read the log of {name}: {problem}")
        return reasons


async def _try_update(log: NodeLog, *, is_final: bool = False) -> str:
    """Return why a node did not send its log, or an empty string."""
    try:
        await log.update(is_final=is_final)
    except DownloadFailed as error:
        return str(error)
    return ""
