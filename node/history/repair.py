"""Fetches the rows that are missing from this node's history tables from the other nodes.

Rows go missing when a file is damaged, or when the node installs a snapshot and skips the entries before it
(`History.missing`). All nodes build identical rows from the log, so any peer can supply them. They are fetched in
chunks, each made durable before the next is requested, so repair resumes after a crash. Rows that no node has are
reported as gaps in query results and requested again periodically.

The repairer also records which peers lack each range. Health checks and the removal of a member depend on that.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

import msgspec
import trio

from consensus.loop.ticks import next_tick
from consensus.ports import Member
from node.history import repair_source
from node.history.repair_source import RepairResponse
from node.history.store import History, delete_quarantined
from node.host.runtime import lazy_import
from node.host.runtime.logs import fields
from storage.archive import Day, digest_of
from storage.engine.manifest import Missing
from storage.errors import DamagedHistory, WriteFailed
from storage.files import AppendFile
from storage.history import BY_NAME
from storage.keys import after
from storage.queries import jobs
from storage.schema import DAY_BYTES

if TYPE_CHECKING:
    import httpx

log = logging.getLogger(__name__)

POLL_INTERVAL_S: Final = 1.0  # interval between checks for missing rows
RETRY_S: Final = 10.0  # retry interval while a peer is unreachable
FAILING_S: Final = 60.0  # how long a range is still expected from a peer that responds with errors
UNRECOVERABLE_RETRY_S: Final = 600.0  # retry interval when all peers respond but lack the rows too
TIMEOUT_S: Final = 30.0
PAUSE_MAX_S: Final = 2.0  # between two chunks of rows, which may come with minutes of archived days
WRITE_BYTES: Final = 1024 * 1024
RESPONSE_BYTES_MAX: Final = 64 * 1024 * 1024


class Unreachable(Exception):
    """The peer did not respond, or cannot serve the request right now."""


class NotOnPeer(Unreachable):
    """The peer responded, but does not have the requested data."""


class NoResponse(Unreachable):
    """The peer is down, or the network failed."""


class HistoryRepairer:
    """Background task that fetches missing history rows from the other nodes.

    `others` returns those nodes, `token` returns this node's bearer token, and `trust` verifies their certificates if
    their API uses TLS.
    """

    def __init__(
        self,
        history: History,
        others: Callable[[], Sequence[Member]],
        token: Callable[[], str],
        trust: ssl.SSLContext,
    ) -> None:
        self._history = history
        self._others = others
        self._token = token
        self._trust = trust
        self._unrecoverable: list[Missing] = []  # ranges that all peers have lost too
        self._lacking: dict[Missing, set[str]] = {}  # the peers that said that they lack a range
        self._stalled: set[Missing] = set()  # ranges that no responding peer could supply at the last attempt
        self._failing_since: dict[Missing, float] = {}  # when a peer first responded to a range with an error
        self._asked: frozenset[str] = frozenset()  # the peers at the last attempt

    def waits(self) -> bool:
        """Return whether missing history rows may still arrive from other nodes.

        Archiving must wait until they have.
        """
        return any(one not in self._unrecoverable for one in self._history.lsm.missing)

    def fetching(self) -> bool:
        """Return whether this node is missing history rows that it expects to get from a running node.

        Rows that the responding nodes lack too, or keep failing to send, do not count, so they never keep a node from
        serving clients.
        """
        return any(one not in self._stalled for one in self._history.missing())

    def sources(self) -> list[str]:
        """Return the names of the other nodes that may have history rows that this node is missing."""
        names, missing = self._names(), self._history.missing()
        lacking = self._lacking if self._asked <= names else {}  # a node that left may have passed its rows on
        return sorted(name for name in names if any(name not in lacking.get(one, ()) for one in missing))

    def _names(self) -> frozenset[str]:
        return frozenset(other.name for other in self._others())

    async def run(self) -> None:
        """Fetch missing history rows from other nodes until cancelled. Raises StorageError if they cannot be
        written.
        """
        whole = False
        while True:
            if self._history.missing():
                whole = False
                try:
                    await self.once()
                except WriteFailed as error:
                    if not error.disk_full:
                        raise
                    log.warning("%s; history repair resumes when disk space is available", error)
                if self._history.missing():
                    soon = self.waits() or self._history.archive.damaged()
                    await self._wait_for_change(RETRY_S if soon else UNRECOVERABLE_RETRY_S)
            elif not whole:
                whole = True
                await trio.to_thread.run_sync(delete_quarantined, self._history.directory)
            await trio.sleep_until(next_tick(POLL_INTERVAL_S))

    async def _wait_for_change(self, timeout_s: float) -> None:
        """Wait until the members or the missing ranges change, for at most `timeout_s`."""
        missing = self._history.missing()
        with trio.move_on_after(timeout_s):
            while self._names() == self._asked and self._history.missing() == missing:  # noqa: ASYNC110 (no event)
                await trio.sleep(POLL_INTERVAL_S)

    async def once(self) -> None:
        """Fetch all missing history that the other nodes can supply. Raises StorageError."""
        await lazy_import.load("httpx")
        import httpx

        history, others = self._history, list(self._others())
        names, ranges = frozenset(other.name for other in others), history.missing()
        self._lacking = {one: self._lacking.get(one, set()) for one in ranges if self._asked <= names}
        self._stalled &= set(ranges)
        self._failing_since = {one: since for one, since in self._failing_since.items() if one in ranges}
        self._asked = names
        unrecoverable: list[Missing] = []
        async with httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=False, verify=self._trust) as http:
            for name, trading_day, entry in history.archive.damaged():
                await self._replace_day(http, others, name, trading_day, entry)
            for missing in history.lsm.missing:
                left = await self._fill(http, others, missing)
                if left is not None:
                    unrecoverable.append(left)
        for one in unrecoverable:
            if one not in self._unrecoverable:
                log.warning(
                    "no other node has the history rows that this node is missing; a backup may have them",
                    extra=fields(first=one.first_index, last=one.last_index),
                )
        self._unrecoverable = unrecoverable

    async def _fill(self, http: httpx.AsyncClient, others: Sequence[Member], missing: Missing) -> Missing | None:
        """Fetch a range of missing history rows in chunks, from any peer that has them.

        Return the part of the range that no peer has, or None.
        """
        count = 0
        while True:
            began = trio.current_time()
            lost: list[Missing] = []  # ranges that peers lack
            silent = 0
            for other in others:
                try:
                    share = await self._ask(http, other, missing)
                    if share.lacks is not None:
                        lost.append(share.lacks)
                        continue
                    self._stalled.discard(missing)
                    await self._take_pruned(http, [one for one in others if one is not other], share)
                    count += await self._take(http, other, missing, share)
                except Unreachable as reason:
                    log.info("cannot fetch history rows from %s now: %s", other.name, reason)
                    silent += isinstance(reason, NoResponse)
                    continue
                break
            else:
                for one in lost:
                    if await trio.to_thread.run_sync(self._history.lsm.divide, missing, one):
                        return None  # the range was split; the next round fetches the rest
                self._note_stall(missing, len(others), len(lost), silent)
                return missing if len(lost) == len(others) else None
            if share.until is None or share.until == missing.end:
                span = fields(rows=count, first=missing.first_index, last=missing.last_index, source=other.name)
                log.info("fetched the missing history rows", extra=span)
                return None
            missing = Missing(share.until, missing.end, missing.first_index, missing.last_index)
            if missing not in self._history.lsm.missing:  # coalesced with other ranges; left to the next round
                return None
            await trio.sleep(min(trio.current_time() - began, PAUSE_MAX_S))  # leaves half of the time to the peer

    def _note_stall(self, missing: Missing, peers: int, without: int, silent: int) -> None:
        """Stop expecting a range if all responding peers are `without` it. If none responds, this node may be the one
        that is cut off. A peer that responds with errors may only be busy, so it gets `FAILING_S` to recover.
        """
        if without + silent == peers:
            self._failing_since.pop(missing, None)
            if without or not peers:
                self._stalled.add(missing)
        elif trio.current_time() - self._failing_since.setdefault(missing, trio.current_time()) >= FAILING_S:
            self._stalled.add(missing)

    async def _ask(self, http: httpx.AsyncClient, other: Member, missing: Missing) -> RepairResponse:
        """Request a range of rows from a peer, and record whether it lacks all of them. Raises Unreachable."""
        body = {
            "start": missing.start.hex(),
            "end": None if missing.end is None else missing.end.hex(),
            "first_index": missing.first_index,
            "last_index": missing.last_index,
        }
        data = bytearray()
        async with self._post(http, other, "/admin/history/rows", body) as answer:
            async for chunk in answer.aiter_bytes():
                data += chunk
                if len(data) > RESPONSE_BYTES_MAX:
                    raise Unreachable(f"the response exceeds {RESPONSE_BYTES_MAX} bytes")
        try:
            share = repair_source.decode(data)
        except msgspec.MsgspecError as error:
            raise Unreachable(f"cannot decode the peer's response: {error}") from None
        lacking = self._lacking.setdefault(missing, set())
        if share.lacks is not None and len(missing.divided(share.lacks)) == 1:
            lacking.add(other.name)
        else:
            lacking.discard(other.name)
        return share

    async def _take(self, http: httpx.AsyncClient, other: Member, missing: Missing, share: RepairResponse) -> int:
        """Store one chunk of rows from a peer durably, and return the number of rows added. Raises Unreachable."""
        archive = self._history.archive
        for name, days in share.archived.items():
            for trading_day in days:
                if trading_day not in archive.days(name):
                    await self._take_day(http, other, name, trading_day)
        elsewhere = {BY_NAME[name].prefix(day) for name in BY_NAME for day in archive.days(name)}

        def work() -> int:
            rows = [
                row for piece in share.rows for row in jobs.decode_rows(piece) if row[0][:DAY_BYTES] not in elsewhere
            ]
            return self._history.lsm.fill(missing, share.until, rows)

        try:
            return await trio.to_thread.run_sync(work)
        except DamagedHistory as damage:
            await trio.to_thread.run_sync(self._history.repair, damage.path)
            raise Unreachable("this node found more damage in its own history while storing the fetched rows") from None
        except (msgspec.MsgspecError, ValueError) as error:
            raise Unreachable(str(error)) from None

    async def _take_pruned(self, http: httpx.AsyncClient, others: Sequence[Member], share: RepairResponse) -> None:
        """Download archived trading days from the peers in `others`, because the first peer asked has already deleted
        them.

        Days that no reachable node has are marked as pruned here too, so that queries report them.
        """
        archive, reachable, gone = self._history.archive, list(others), list[tuple[str, int]]()
        for name, days in (share.pruned or {}).items():
            for trading_day in sorted(set(days) - set(archive.days(name))):
                for other in list(reachable):
                    try:
                        await self._take_day(http, other, name, trading_day)
                    except NotOnPeer:
                        continue
                    except Unreachable:
                        reachable.remove(other)
                    else:
                        break
                else:
                    gone.append((name, trading_day))
        if gone:
            await trio.to_thread.run_sync(archive.prune, gone)

    async def _replace_day(
        self, http: httpx.AsyncClient, others: Sequence[Member], name: str, trading_day: int, entry: Day
    ) -> None:
        """Replace the damaged file of an archived day with a peer's copy."""
        prefix = BY_NAME[name].prefix(trading_day)
        missing = Missing(prefix, after(prefix), entry.first_index, entry.last_index)
        without = silent = 0
        for other in others:
            try:
                await self._take_day(http, other, name, trading_day)
            except Unreachable as reason:
                log.info("%s did not supply archived day %d of %s: %s", other.name, trading_day, name, reason)
                silent += isinstance(reason, NoResponse)
                if isinstance(reason, NotOnPeer):
                    without += 1
                    with suppress(Unreachable):  # the peer may still have the rows, and archive them later
                        if (await self._ask(http, other, missing)).pruned:
                            self._lacking[missing].add(other.name)
            else:
                return
        self._note_stall(missing, len(others), without, silent)

    async def _take_day(self, http: httpx.AsyncClient, other: Member, name: str, trading_day: int) -> None:
        """Download an archived day from a peer and add it to the archive. Raises Unreachable, StorageError."""
        archive = self._history.archive
        path = await trio.to_thread.run_sync(archive.path, name, trading_day)
        temporary = path.with_name(path.name + ".tmp")
        temporary.unlink(missing_ok=True)
        async with self._post(http, other, "/admin/history/day", {"table": name, "trading_day": trading_day}) as answer:
            file = AppendFile(temporary, create=True)
            try:
                entry = msgspec.json.decode(answer.headers.get("X-Day", ""), type=Day)
                async for chunk in answer.aiter_bytes(WRITE_BYTES):
                    await trio.to_thread.run_sync(file.write, chunk)
                    if file.size > entry.bytes:
                        break
                await trio.to_thread.run_sync(file.datasync)
                if await trio.to_thread.run_sync(digest_of, temporary) != entry.digest:
                    raise Unreachable("the downloaded file does not match its checksum")
                await trio.to_thread.run_sync(file.rename, path)
            except msgspec.MsgspecError as error:
                raise Unreachable(f"cannot decode the peer's response: {error}") from None
            finally:
                file.close()
                temporary.unlink(missing_ok=True)  # still there if the download failed
        await trio.to_thread.run_sync(archive.add, name, trading_day, entry)
        log.info(
            "fetched an archived day", extra=fields(table=name, day=trading_day, rows=entry.rows, source=other.name)
        )

    @asynccontextmanager
    async def _post(
        self, http: httpx.AsyncClient, other: Member, path: str, body: dict[str, Any]
    ) -> AsyncIterator[httpx.Response]:
        """Send a POST request to a peer and yield the streaming response. Raises Unreachable."""
        import httpx

        try:
            headers = {"Authorization": f"Bearer {self._token()}"}
            async with http.stream("POST", other.api_url + path, json=body, headers=headers) as answer:
                if answer.status_code != httpx.codes.OK:
                    text = (await answer.aread())[:500].decode("utf-8", "replace")
                    kind = NotOnPeer if answer.status_code == httpx.codes.BAD_REQUEST else Unreachable
                    raise kind(f"{answer.status_code} {text}")
                yield answer
        except httpx.HTTPError as error:
            raise NoResponse(f"{type(error).__name__} {error}") from None
