"""A consumer of the change feed that only counts its changes, so that the node is what is measured."""

from __future__ import annotations

import http.client
import re
from typing import Final

import msgspec

from api.base.schemas.changes import LIMIT_MAX

_END: Final = re.compile(rb'"cursor":"([^"]+)","has_more":(true|false)')
_END_BYTES: Final = 200


class _Page(msgspec.Struct):
    changes: list[msgspec.Raw]


class _Response(msgspec.Struct):
    data: _Page


class Consumer:
    def __init__(self, port: int, token: str, tables: str = "") -> None:
        self.body = b""  # of the last response
        self.has_more = True
        self._cursor = ""
        self._tables = tables
        self._headers = {"Authorization": f"Bearer {token}"}
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)

    def skip_to_now(self) -> None:
        self._cursor = "now"
        self.ask()
        self.receive()

    def ask(self, wait_ms: int = 0) -> None:
        query = f"after={self._cursor}&tables={self._tables}&limit={LIMIT_MAX}&wait_ms={wait_ms}"
        self._connection.request("GET", f"/api/data/changes?{query}", headers=self._headers)

    def receive(self) -> int:
        """Wait for the response, and return its number of changes."""
        self.body = self._connection.getresponse().read()
        end = _END.search(self.body[-_END_BYTES:])
        assert end is not None, self.body[:500]
        self._cursor = end[1].decode()
        self.has_more = end[2] == b"true"
        return self.body.count(b'{"table":')

    @staticmethod
    def changes_in(body: bytes) -> list[msgspec.Raw]:
        return msgspec.json.decode(body, type=_Response).data.changes
