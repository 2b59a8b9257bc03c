"""The record types of a node's Raft log, and their encodings.

`journal` writes these records. `describe` decodes them for tools that read the log of a running node.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final

from consensus.log import entry, hard_state
from consensus.members import membership
from consensus.members.membership import Membership
from storage.errors import LaterFormat

IDENTITY, ENTRY, TRUNCATE_FROM, DROP_PREFIX, HARD_STATE, COMMIT, BASE, RESET = range(1, 9)
NAMES: Final[Mapping[int, str]] = MappingProxyType(
    {
        IDENTITY: "identity",
        ENTRY: "entry",
        TRUNCATE_FROM: "truncate_from",
        DROP_PREFIX: "drop_prefix",
        HARD_STATE: "hard_state",
        COMMIT: "commit",
        BASE: "base",
        RESET: "reset",
    }
)
ENTRY_HEAD: Final = struct.Struct("<QQ")  # index, term
_BASE: Final = struct.Struct("<QQQ")  # index, term, time
INDEX: Final = struct.Struct("<Q")


@dataclass(frozen=True, slots=True)
class LogEntryRecord:
    """A WAL record that holds one Raft log entry."""

    index: int
    term: int
    command: bytes  # an encoded `consensus.log.entry`


@dataclass(frozen=True, slots=True)
class Base:
    """A WAL record (BASE or RESET) that identifies the last entry that was compacted away, just before the first one
    that the log still holds.
    """

    index: int
    term: int
    time_ns: int  # timestamp of the newest entry up to this one
    membership: Membership | None = None  # membership at that index; None for the configured one

    def encode(self) -> bytes:
        who = b"" if self.membership is None else membership.encode(self.membership)
        return _BASE.pack(self.index, self.term, self.time_ns) + who

    @staticmethod
    def decode(payload: bytes) -> Base:
        """Decode the WAL record that identifies the last compacted log entry. Raises ValueError or struct.error if the
        bytes are invalid.
        """
        who = payload[_BASE.size :]
        index, term, time_ns = _BASE.unpack_from(payload)
        return Base(index, term, time_ns, membership.decode(who) if who else None)


def encode_entry(index: int, term: int, command: bytes) -> bytes:
    return ENTRY_HEAD.pack(index, term) + command


def decode_entry(payload: bytes) -> LogEntryRecord:
    """Decode and verify a WAL record that holds a Raft log entry. Raises ValueError."""
    try:
        index, term = ENTRY_HEAD.unpack_from(payload)
    except struct.error as error:
        raise ValueError(f"the entry record is too short: {len(payload)} bytes") from error
    command = payload[ENTRY_HEAD.size :]
    entry.verify(command)
    return LogEntryRecord(index, term, command)


def describe(kind: int, payload: bytes) -> dict[str, Any]:
    """Decode a WAL record into a dict of its fields, leaving commands as bytes. Raises ValueError if the payload is
    invalid for the record's type.
    """
    try:
        if kind == ENTRY:
            found = decode_entry(payload)
            place = {"index": found.index, "term": found.term}
            if entry.is_membership(found.command):
                return {**place, "membership": entry.decode_membership(found.command)}
            if not entry.is_commands(found.command):
                return {**place, "time_ns": None, "commands": ()}
            return {**place, **entry.decode(found.command)._asdict()}
        if kind == IDENTITY:
            return {"identity": payload.decode()}
        if kind == HARD_STATE:
            return hard_state.decode(payload)._asdict()
        if kind in (TRUNCATE_FROM, DROP_PREFIX, COMMIT):
            return {"index": INDEX.unpack(payload)[0]}
        if kind in (BASE, RESET):
            base = Base.decode(payload)
            return {name: getattr(base, name) for name in ("index", "term", "time_ns", "membership")}
    except (struct.error, UnicodeDecodeError) as error:
        raise ValueError(f"cannot decode a record of kind {NAMES[kind]} of {len(payload)} bytes: {error}") from error
    raise LaterFormat(f"a record of kind {kind}", f"the kinds {IDENTITY} to {RESET}")
