"""Compression of older log entries in memory.

A busy node keeps hundreds of megabytes of log for lagging members and backups, and rarely reads them. Reading them from
disk instead would let a slow disk block the leader.
"""

from __future__ import annotations

from compression import zstd
from typing import Final

BYTES_MIN: Final = 512  # a smaller entry would gain little
NEWEST_KEPT: Final = 256  # this many large entries stay uncompressed, because they may still be sent or applied
_LEVEL: Final = 1


class Compressed:
    """A compressed log entry. It has the length of the original, which is all that PySyncObj reads of an entry."""

    __slots__ = ("_data", "_size")

    def __init__(self, command: bytes, compressor: zstd.ZstdCompressor) -> None:
        self._size = len(command)
        self._data = compressor.compress(command, compressor.FLUSH_FRAME)

    def __len__(self) -> int:
        return self._size

    def __bytes__(self) -> bytes:
        return zstd.decompress(self._data)


def new_compressor() -> zstd.ZstdCompressor:
    return zstd.ZstdCompressor(level=_LEVEL)
