"""Copies the files of recorded market data between nodes, so that any node can play them when it becomes the leader."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeVar

import msgspec
import trio

from consensus.ports import Member
from node.host.runtime import lazy_import
from node.prices.playback import files
from node.prices.playback.files import BadFile
from node.prices.playback.store import Store

if TYPE_CHECKING:
    import httpx

log = logging.getLogger(__name__)
T = TypeVar("T")

TIMEOUT_S: Final = 2.0
AVOIDED_S: Final = 10.0  # uploads skip a peer for this long after it fails


class _File(msgspec.Struct):
    content: bytes


class _Response(msgspec.Struct):
    data: _File


class SharedFiles:
    """This node's files of recorded market data. Missing files are fetched from the other nodes, and new files are
    copied to them.
    """

    def __init__(
        self, store: Store, others: Callable[[], Sequence[Member]], token: Callable[[], str], trust: ssl.SSLContext
    ) -> None:
        self.store = store
        self._others = others
        self._token = token
        self._trust = trust
        self._failed_at: dict[str, float] = {}

    async def load(self, digest: str, kind: type[T]) -> T:
        """Read and decode one file of a market recording, fetching it from another node if necessary. Raises
        BadFile.
        """
        return files.decode(await self.read(digest), kind)

    async def read(self, digest: str) -> bytes:
        """Return the bytes of one file of a market recording, fetching it from another node if necessary. Raises
        BadFile if no reachable node has it.
        """
        data = await trio.to_thread.run_sync(self.store.read, digest)
        if data is not None:
            return data
        for member in self._others():
            response = await self._post(member, "/admin/recordings/read", {"digest": digest})
            try:
                data = None if response is None else msgspec.json.decode(response.content, type=_Response).data.content
            except msgspec.MsgspecError:
                continue
            if data is not None and files.digest_of(data) == digest:
                await trio.to_thread.run_sync(self.store.write, data)
                return data
        raise BadFile(f"no reachable node has the file {digest} of the recording")

    async def write(self, data: bytes) -> str:
        """Store one file of a market recording on this node and on every reachable member. Return its name, which is
        its SHA-256. Raises BadFile.
        """
        digest = await trio.to_thread.run_sync(self.store.write, data)
        async with trio.open_nursery() as nursery:
            for member in self._others():
                if trio.current_time() >= self._failed_at.get(member.name, -AVOIDED_S) + AVOIDED_S:
                    nursery.start_soon(self._post, member, "/admin/recordings/write", {"content": data})
        return digest

    async def _post(self, member: Member, path: str, body: Mapping[str, object]) -> httpx.Response | None:
        """Send a request to a peer. Return its response, or None if it failed."""
        await lazy_import.load("httpx")
        import httpx

        headers = {"Authorization": f"Bearer {self._token()}", "Content-Type": "application/json"}
        try:
            async with httpx.AsyncClient(timeout=TIMEOUT_S, trust_env=False, verify=self._trust) as http:
                response = await http.post(member.api_url + path, content=msgspec.json.encode(body), headers=headers)
        except httpx.HTTPError as error:
            self._failed_at[member.name] = trio.current_time()
            log.debug("cannot copy recorded market data to or from %s: %r", member.name, error)
            return None
        return response if response.is_success else None
