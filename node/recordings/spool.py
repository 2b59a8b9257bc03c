"""Keeps parsed market data rows in a temporary file, so that only one day of one contract has to fit in memory."""

from __future__ import annotations

import io
import os
import tempfile
import threading
from typing import NamedTuple

import polars as pl

from node.recordings.errors import RecordingError


class Piece(NamedTuple):
    """The offset and size of a batch of rows in the temporary file."""

    offset: int
    size: int


class Spool:
    """An append-only temporary file of data frames. The file has no name, so it disappears even if the process is
    killed.
    """

    def __init__(self) -> None:
        self._file = tempfile.TemporaryFile(prefix="qaexchange-recording-")  # noqa: SIM115 (closed by `close`)
        self._lock = threading.Lock()

    def add(self, rows: pl.DataFrame) -> Piece:
        """Append a data frame to the temporary file and return its location. Raises RecordingError if the disk is
        full.
        """
        buffer = io.BytesIO()
        rows.write_ipc_stream(buffer, compression="lz4")
        piece = Piece(self._file.seek(0, os.SEEK_END), buffer.tell())
        try:
            self._file.write(buffer.getbuffer())
            self._file.flush()
        except OSError as error:
            raise RecordingError(
                f"cannot write a temporary file: {error.strerror}; set TMPDIR to another directory",
                tempfile.gettempdir(),
            ) from None
        return piece

    def read(self, piece: Piece) -> pl.DataFrame:
        """Read a data frame back from the temporary file. Thread-safe."""
        with self._lock:
            self._file.seek(piece.offset)
            data = self._file.read(piece.size)
        return pl.read_ipc_stream(data)

    def close(self) -> None:
        self._file.close()
