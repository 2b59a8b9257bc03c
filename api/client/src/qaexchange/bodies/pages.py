"""Base classes for paginated responses."""

from __future__ import annotations

import msgspec


class Page(msgspec.Struct, kw_only=True):
    """One page of a list with a stable order. `total` counts the items on all pages."""

    total: int = 0
    page: int = 1
    page_size: int = 0


class PastPage(Page, kw_only=True):
    """One page of a list that may be read from the history database instead of from memory.

    For a page from the history, pass `next_cursor` to get the next one. It is null on the last page.
    A page from memory may have none, so compare `total` with the number of items, and ask for the next `page`.
    """

    next_cursor: str | None = None  # `cursor` of the next page; null on the last page, and in lists without cursors
