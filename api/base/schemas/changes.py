"""The query string of the change feed."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta

from api.base.schemas.trading import ReadQuery

LIMIT_MAX: Final = 20_000
WAIT_MS_MAX: Final = 30_000


class ChangesQuery(ReadQuery, frozen=True, kw_only=True):
    # The `cursor` of your last page. Leave it out to start on the exchange's first day. `now` returns no changes, and
    # a cursor for everything that follows.
    after: Annotated[str, Meta(max_length=64)] = ""
    # The kinds of changes, separated by commas, such as `fills,funds`; by default all that your roles allow.
    tables: Annotated[str, Meta(max_length=256)] = ""
    # The page ends with the log entry that brings it to this many changes, or earlier.
    limit: Annotated[int, Meta(ge=1, le=LIMIT_MAX)] = 1_000
    wait_ms: Annotated[int, Meta(ge=0, le=WAIT_MS_MAX)] = 0  # The longest wait for a change, if there is none yet.
    # Go on without the rows that were pruned, that no running node has, or that you may no longer see.
    allow_gaps: bool = False
