"""Builds long response lists in chunks, and lets other tasks run between them.

The same thread also matches orders and replicates the log, so it must not be blocked for long.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final

import msgspec
import trio

CHUNK_SIZE: Final = 50  # objects rendered per event loop iteration: a millisecond or two


def chunks[T](items: Iterable[T], size: int | None = None) -> Iterator[list[T]]:
    """Split `items` lazily into lists of `size` items. Use a larger size if little work is done per item."""
    rest = iter(items)
    while chunk := list(islice(rest, size or CHUNK_SIZE)):
        yield chunk


async def pause_after(chunk: list[Any]) -> None:
    """Let other tasks run after a full chunk of a long list has been processed.

    A list shorter than one chunk is processed without a pause, so it is a consistent view of the state.
    """
    if len(chunk) == CHUNK_SIZE:
        await trio.lowlevel.checkpoint()


async def render_in_chunks[T, R](items: Iterable[T], body: Callable[[T], R]) -> list[R]:
    """Convert every item of a list to its API form, letting other tasks run between chunks."""
    bodies: list[R] = []
    for chunk in chunks(items):
        bodies += map(body, chunk)
        await pause_after(chunk)
    return bodies


async def encode_in_chunks[T](
    items: Iterable[T], body: Callable[[T], Any], encode: Callable[[Any], bytes]
) -> msgspec.Raw:
    """Convert the items to their API form and encode them as a JSON array, letting other tasks run between chunks."""
    array = bytearray(b"[")
    for chunk in chunks(items):
        if len(array) > 1:
            array += b","
        array += encode([body(item) for item in chunk])[1:-1]
        await pause_after(chunk)
    array += b"]"
    return msgspec.Raw(array)
