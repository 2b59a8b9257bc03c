"""The change feed, for all REST clients. A cursor means the same on every node, so a failover only means a retry."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from qaexchange import errors
from qaexchange.bodies.changes import ChangePage
from qaexchange.operation import Caller
from qaexchange.retry import QUESTION, Flow, Pause, Request

PAGE_SIZE: Final = 10_000
WAIT_S: Final = 5.0  # for a new change, in one request
RETRY_S: Final = 0.5

log = logging.getLogger("qaexchange.client")
_decode: Final = msgspec.json.Decoder(ChangePage, float_hook=Decimal).decode


def changes(
    caller: Caller,
    after: str | None = None,
    *,
    tables: Sequence[str] = (),
    limit: int = PAGE_SIZE,
    wait_ms: int = 0,
    allow_gaps: bool = False,
) -> Flow[ChangePage]:
    """Return one page of the changes after the cursor `after`, by default from the exchange's first day.

    `after="now"` returns only a cursor. If there is no change yet, the call waits up to `wait_ms` for one, on top of
    the client's timeout. `iter_changes` fetches page after page.
    """
    names = tables if isinstance(tables, str) else ",".join(tables)
    query = {"after": after or "", "tables": names, "limit": limit, "wait_ms": wait_ms, "level": caller.level}
    query["allow_gaps"] = "true" if allow_gaps else "false"
    request = Request("GET", f"/api/data/changes?{urlencode(query)}", "changes", share=QUESTION)
    response = yield from caller.session.call(request, caller.deadline + wait_ms / 1000)
    try:
        return _decode(response.data)
    except msgspec.DecodeError as error:
        raise errors.ProtocolError(f"the response is not a page of changes: {error}", asked=request.asked) from None


@dataclass(slots=True)
class ChangePages:
    """The pages of the change feed. Use `for` with a `SyncClient`, and `async for` with the other clients.

    `cursor` is that of the last page. Another loop over the same object continues there.
    """

    client: Any
    cursor: str
    tables: Sequence[str]
    limit: int
    follow: bool
    allow_gaps: bool

    def __iter__(self) -> Iterator[ChangePage]:
        if not hasattr(self.client, "__enter__"):
            raise TypeError("use `async for` with a TrioClient or an AsyncClient")
        while True:
            page = self.client.carry_out(self._next_page())
            if self._advance(page):
                yield page
            if not (self.follow or page.has_more):
                return

    async def __aiter__(self) -> AsyncIterator[ChangePage]:
        if not hasattr(self.client, "__aenter__"):
            raise TypeError("use `for` with a SyncClient")
        while True:
            page = await self.client.carry_out(self._next_page())
            if self._advance(page):
                yield page
            if not (self.follow or page.has_more):
                return

    def _advance(self, page: ChangePage) -> bool:
        """Move the cursor, and return True if the page has anything to store."""
        is_new = page.cursor != self.cursor
        self.cursor = page.cursor
        return is_new

    def _next_page(self) -> Flow[ChangePage]:
        wait_ms = round(WAIT_S * 1000) if self.follow else 0
        while True:
            try:
                return (
                    yield from changes(
                        self.client.caller(),
                        self.cursor,
                        tables=self.tables,
                        limit=self.limit,
                        wait_ms=wait_ms,
                        allow_gaps=self.allow_gaps,
                    )
                )
            except (errors.Unavailable, errors.RateLimited) as error:
                is_lost = error.name == "CHANGES_MISSING" and not error.details.get("is_fetching")
                if is_lost or not self.follow:
                    raise
                log.warning("the change feed is interrupted, and keeps trying: %s", error.message)
                yield Pause(error.retry_after_s or RETRY_S)
