"""Serialises the whole state to a byte stream and restores it.

The stream is canonical: machines that applied the same log, or were restored from it, write the same bytes. It is
written row by row from the live state without a copy, so no entry may be applied meanwhile
(`node.history.snapshots.writer` forks).

Each row is an array that starts with a tag. The header comes first, then each section's rows, then a trailer with the
row counts. The rules level determines the sections and columns (`snapshot_versions`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

import msgspec

from node.exchange.levels.rules import FIRST, LEVELS, Rules, needs
from node.exchange.snapshots import snapshot_frames
from node.exchange.snapshots.rows.execution import drop_emptied
from node.exchange.snapshots.rows.levels import RULES
from node.exchange.snapshots.rows.section import Rows
from node.exchange.snapshots.snapshot_frames import SnapshotError
from node.exchange.snapshots.snapshot_versions import SHAPES, Shape

if TYPE_CHECKING:
    from node.exchange.machine import Machine

HEADER: Final = 0


class Summary(msgspec.Struct, frozen=True):
    """The metadata of a snapshot that has been read completely and verified, such as its log index, state hash and
    size.
    """

    index: int  # log index of the last applied entry
    time_ns: int
    digest: bytes  # the state hash, 32 bytes
    trading_day: int  # YYYYMMDD
    rows: int
    size_bytes: int
    seal: bytes  # hash of the whole stream, 16 bytes; equal for equal states


def take(machine: Machine) -> Iterator[bytes]:
    """Serialise the whole state as a snapshot, yielding chunks of at most `snapshot_frames.FRAME_MAX` bytes. No log
    entry may be applied until the last chunk is read.

    Raises SnapshotError if the state holds a value that cannot be stored, which is a bug.
    """
    assert not machine.matcher.moved, "a snapshot is taken between commands"
    return snapshot_frames.write(_rows(machine))


def _rows(machine: Machine) -> Rows:
    shape = SHAPES[machine.rules.level]
    yield (HEADER, machine.index, machine.real_ns, machine.digest(), machine.trading_day, shape.schema)
    counts = []
    for tag, part in enumerate(shape.parts, 1):
        count, head, rows = 0, (tag,), part.section.rows(machine)
        for row in rows if part.kept is None else map(part.cut, rows):
            yield head + row
            count += 1
        counts.append(count)
    yield (len(shape.parts) + 1, counts)


def verify(chunks: Iterable[bytes]) -> Summary:
    """Read and verify a whole snapshot without loading it into a state machine. Raises SnapshotError if it is
    incomplete or damaged.
    """
    return _read(chunks, None)


def restore(machine: Machine, chunks: Iterable[bytes]) -> Summary:
    """Load a snapshot into a new, empty state machine.

    Raises SnapshotError if the stream is damaged, incomplete or from another version. Discard the machine in that case.
    A state that breaks an invariant still loads, because the node that wrote it was running with it.
    """
    assert machine.index == 0, "a snapshot is restored into a fresh machine"
    summary = _read(chunks, machine)
    drop_emptied(machine)
    return summary


def _read(chunks: Iterable[bytes], machine: Machine | None) -> Summary:
    reader = snapshot_frames.Reader(chunks)
    tag = trailer = HEADER
    total = 1
    counts: list[int] = []

    def continues_section(frame_tag: int, rows: int) -> bool:
        """Count a frame's rows instead of decoding them, if they all belong to the current section."""
        nonlocal total
        if not HEADER < tag == frame_tag < trailer:
            return False
        total += rows
        counts[tag - 1] += rows
        return True

    rows = reader.rows(continues_section if machine is None else None)
    header, schema = _header(next(rows, None))
    shape, rows = _shape(schema, rows, LEVELS if machine is None else machine.levels)
    parts = shape.parts
    trailer = len(parts) + 1
    counts += [0] * len(parts)
    for row in rows:
        if tag == trailer:
            raise SnapshotError(f"{reader.where()}: the snapshot has more rows after the trailer")
        total += 1
        before, tag = tag, row[0]
        if type(tag) is not int or tag < before or not HEADER < tag <= trailer:
            raise SnapshotError(
                f"{reader.where()}: the snapshot unexpectedly has a row with tag {tag!r} after tag {before}"
            )
        if tag == trailer:
            if row[1:] != [counts]:
                raise SnapshotError(
                    f"{reader.where()}: the trailer counts {row[1:]} rows per section, but the snapshot has {counts}"
                )
            continue
        part = parts[tag - 1]
        counts[tag - 1] += 1
        if machine is not None:
            try:
                part.section.load(machine, part.complete(row[1:]))
            except (LookupError, TypeError, ValueError, AttributeError, AssertionError) as error:
                raise SnapshotError(
                    f"{reader.where()}: row {counts[tag - 1]} of section {part.section.name}: "
                    f"{type(error).__name__}: {error}"
                ) from error
    if tag != trailer:
        raise SnapshotError(f"the snapshot is truncated: it ends at byte {reader.bytes_read}, before its trailer")
    if machine is not None:
        machine._digest = header[2]
        machine.real_ns = header[1] if machine.playback.recorded_time else machine.time_ns
        found = (machine.index, machine.real_ns, machine.trading_day)
        if found != (header[0], header[1], header[3]):
            raise SnapshotError(
                f"the snapshot is inconsistent: the header says {header[0], header[1], header[3]} for the log index, "
                f"time and trading day, but the restored state has {found}"
            )
    return Summary(*header, total, reader.bytes_read, reader.running)


def _header(row: list[Any] | None) -> tuple[tuple[int, int, bytes, int], list[Any]]:
    """Parse a snapshot's header row into ((index, time_ns, digest, trading_day), schema). Raises SnapshotError if the
    row is not a header.
    """
    if row is None:
        raise SnapshotError("the snapshot is truncated: it ends before its header")
    if len(row) != 6 or row[0] != HEADER or not isinstance(row[3], bytes) or len(row[3]) != 32:
        raise SnapshotError(f"the snapshot is damaged: the first row is not a header: {row!r:.200}")
    index, time_ns, digest, trading_day, schema = row[1:]
    return (index, time_ns, digest, trading_day), schema


def _shape(schema: Any, rows: Iterator[list[Any]], levels: Sequence[Rules]) -> tuple[Shape, Iterator[list[Any]]]:
    """Determine a snapshot's schema from the rules level recorded in its first section. Return the schema, and an
    iterator over all rows after the header.

    Raises SnapshotError if this release cannot read the snapshot. If a later release can, the error names that release.
    """
    level = FIRST.level
    if isinstance(schema, list) and schema and isinstance(schema[0], list) and schema[0][:1] == [RULES]:
        first = next(rows, None)
        match first:
            case None:
                raise SnapshotError("the snapshot is truncated: it ends after its header")
            case [1, int(level), str(release), *_]:
                rows = chain([first], rows)
            case _:
                raise SnapshotError(f"the snapshot is damaged: the row of section {RULES} has no level: {first!r:.200}")
        if level > len(levels):
            raise SnapshotError(needs("the snapshot", level, release))
    shape = SHAPES.get(level)
    if shape is None or shape.schema != schema:
        raise SnapshotError(
            f"the snapshot was written by another version: {_difference(schema, shape or SHAPES[LEVELS[-1].level])}"
        )
    return shape, rows


def _difference(schema: Any, shape: Shape) -> str:
    """Describe the first section or column in which a snapshot's schema differs from this release's."""
    try:
        theirs = dict(schema)
    except TypeError, ValueError:
        return f"schema {schema!r:.200}"
    ours = {part.section.name: part.columns for part in shape.parts}
    for name in (*ours, *theirs):
        if name not in theirs:
            return f"it has no section {name}"
        if name not in ours:
            return f"section {name} is unknown here"
        if ours[name] != theirs[name]:
            mine, other = ours[name], theirs[name]
            missing = [column for column in mine if column not in other]
            extra = [column for column in other if column not in mine]
            return f"section {name}: missing {missing}, unknown {extra}, {len(other)} columns"
    return "the sections are in a different order"
