"""Turns pandas and polars frames into files in memory, so that the reader treats them like any other file."""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator, Mapping
from os import PathLike
from pathlib import Path
from typing import Any

import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq

from node.recordings import contracts
from node.recordings.columns import has_time, plain
from node.recordings.errors import RecordingError, quoted
from node.recordings.files import Source


def is_frame(value: object) -> bool:
    # pandas is not a dependency, so its class is recognized by name.
    return any(base.__name__ in ("DataFrame", "LazyFrame") for base in type(value).__mro__)


def sources(items: Iterable[Any]) -> Iterator[Path | Source]:
    """Convert paths, frames, and dicts from a contract's code to its frame. Raises RecordingError."""
    for number, item in enumerate(items, 1):
        if isinstance(item, str | PathLike):
            yield Path(item)
        elif isinstance(item, Mapping):
            for code, frame in item.items():
                yield _source(_name(code), frame)
        else:
            yield _source(f"frame {number}", item)


def _name(code: object) -> str:
    """Return the file name for a contract's frame. An adjusted series keeps its symbol, which shows what it is."""
    symbol = contracts.identify(str(code))
    if symbol is None:
        return f"frame {quoted(code)}"
    return str(code) if contracts.has_computed_prices(str(code)) else symbol.instrument_id


def _source(name: str, frame: Any) -> Source:
    if not is_frame(frame):
        raise RecordingError(f"expected a pandas or polars frame, found a {type(frame).__name__}", name)
    file = io.BytesIO()
    try:
        if isinstance(frame, pl.DataFrame | pl.LazyFrame):
            table = frame.lazy().select(pl.exclude(pl.Object)).collect().to_arrow()
        else:
            table = _from_pandas(frame)
        pq.write_table(table, file)
    except (pa.ArrowException, pl.exceptions.PolarsError, ValueError) as error:
        raise RecordingError(f"the frame cannot be read: {error}", name) from None
    return Source(Path(name), "", file.tell(), content=file.getvalue())


def _from_pandas(frame: Any) -> pa.Table:
    """Convert a frame with its index. Columns of Python objects, which may mix numbers and text, become text."""
    named = [name for name in frame.index.names if name is not None and name not in frame.columns]
    if named:
        frame = frame.reset_index(named)
    if frame.index.inferred_type in ("datetime64", "datetime", "date"):
        title = "date" if has_time(frame.columns) else "datetime"
        frame = frame.rename_axis(title).reset_index(drop=title in map(plain, map(str, frame.columns)))
    texts = {name: "string" for name, kind in frame.dtypes.items() if kind.name == "object"}
    return pa.Table.from_pandas(frame.astype(texts), preserve_index=False)
