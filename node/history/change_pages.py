"""Builds a page of the change feed from the tail in memory.

This runs on the matching thread. So it works in short slices, and decodes little more than the page's own rows.
"""

import time
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from api.access.limits import pacing
from api.base.change_ports import Changes
from node.history.change_tail import Batch, Filter
from storage import changes
from storage.changes import ROWS_PER_PIECE, Change, Entry, Stored, estimate_rows, index_of

SLICE_S: Final = 0.002
GROUP_ROWS: Final = 500  # decoded in one call


class _Slices:
    def __init__(self) -> None:
        self._end = time.perf_counter() + SLICE_S

    async def pause_if_due(self) -> None:
        if time.perf_counter() >= self._end:
            await pacing.pace()  # unlike a checkpoint, it also limits the slices of many consumers together
            self._end = time.perf_counter() + SLICE_S


async def read_page(batches: Sequence[Batch], after: Entry, row_filter: Filter, limit: int) -> Changes:
    """Return the first wanted changes after an entry. The batches reach up to the tail's end."""
    slices = _Slices()
    pieces: list[bytes] = []
    count = 0
    rows: list[Stored] = []
    estimate = 0
    for part, is_last in _parts(batches, after, row_filter):
        rows += part
        estimate += _estimate(part)
        if is_last or estimate >= min(GROUP_ROWS, limit - count):
            decoded = await _decode(rows, slices)
            is_cut = changes.keep_first_entries(decoded, limit - count)
            pieces += await _encode(decoded, slices)
            count += len(decoded)
            if is_cut or (count >= limit and not is_last):
                return Changes(pieces, count, Entry(decoded[-1].log_index, decoded[-1].timestamp), has_more=True)
            rows = []
            estimate = 0
        await slices.pause_if_due()
    return Changes(pieces, count, changes.entry_of(batches[-1].rows[-1]) if batches else after, has_more=False)


def _parts(batches: Sequence[Batch], after: Entry, row_filter: Filter) -> Iterator[tuple[list[Stored], bool]]:
    """Yield the wanted rows of each batch, or of each entry in a large one, and whether they are the last."""
    for batch in batches:
        rows = batch.select(row_filter)
        if batch is batches[0]:
            rows = [row for row in rows if index_of(row) > after.log_index]
        parts = [rows]
        if _estimate(rows) > GROUP_ROWS:
            parts = [list(entry) for _, entry in groupby(sorted(rows, key=index_of), index_of)]
        for part in parts:
            yield part, batch is batches[-1] and part is parts[-1]


def _estimate(rows: Sequence[Stored]) -> int:
    return sum(estimate_rows(value) for _, value in rows)


async def _decode(rows: Sequence[Stored], slices: _Slices) -> list[Change]:
    """Decode rows in groups, because a single entry can have many thousands."""
    decoded: list[Change] = []
    start = 0
    estimate = 0
    for end, (_, value) in enumerate(rows, 1):
        estimate += estimate_rows(value)
        if estimate >= GROUP_ROWS or end == len(rows):
            decoded += changes.from_stored(rows[start:end])
            start = end
            estimate = 0
            await slices.pause_if_due()
    return decoded


async def _encode(decoded: Sequence[Change], slices: _Slices) -> list[bytes]:
    pieces: list[bytes] = []
    for start in range(0, len(decoded), ROWS_PER_PIECE):
        pieces += changes.encode(decoded[start : start + ROWS_PER_PIECE])
        await slices.pause_if_due()
    return pieces
