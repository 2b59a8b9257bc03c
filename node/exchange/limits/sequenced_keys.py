"""Idempotency keys that contain a sequence number. They can be evicted early without the risk of executing a request
twice (RULES.md, at-most-once).

A sequenced key is `~`, a session name, and a number of `DIGITS` digits that the client counts up. Once a session has
advanced by `WINDOW`, its older keys fall below a floor. A key below the floor is never accepted as new, so its stored
result is not needed for safety. Ordinary keys have no such floor, and must all be kept for a minute.

The numbers have a fixed width, so the keys of one session are compared as text. Once a session has a floor, the results
of its successful order requests are stored with the session (`packed_results`).
"""

from __future__ import annotations

from typing import Final

from mypy_extensions import i64

from node.exchange.limits.packed_results import PackedResults
from node.exchange.types import REQUEST_MEMORY_NS

MARK: Final = "~"
DIGITS: Final = 12
WINDOW: Final = 8_192  # a key this close to its session's newest is treated like an ordinary key
STEP: Final = 1_024  # the oldest accepted key number advances by this much at a time
SESSIONS_MAX: Final = 64  # per key store; the keys of further sessions are treated like ordinary keys
LAST_TEXT: Final = "\x7f"  # greater than every key that starts with `MARK`
SESSIONS_SCANNED: Final = 4  # comparing a key with this many sessions is faster than slicing and hashing it


class KeySequence:
    """Tracks the numbered idempotency keys of one client session. `floor` is the oldest key that is still accepted; it
    advances when the session uses `next_key` or a later key.
    """

    __slots__ = ("floor", "newest_key", "next_key", "results", "unpacked_key", "used_ns")

    def __init__(self) -> None:
        self.floor = ""  # the oldest key that is still accepted
        self.next_key = ""
        self.used_ns = 0  # when a result of this session was last stored, in `results` or outside
        self.results = PackedResults()
        self.newest_key = ""  # of the last result that was added
        self.unpacked_key = LAST_TEXT  # no greater key of this session is stored outside `results`

    def find(self, key: str) -> list[int] | None:
        """Return the fields of the `packed_results.Result` that is stored for one of this session's keys, or None."""
        return None if key > self.newest_key else self.results.find(number_of(key))

    def advance(self, key: str, number: int) -> int:
        """Raise the floor if the session's key with `number` is far enough ahead. Return the number of results that
        were evicted.
        """
        if key < self.next_key:
            return 0
        reached = number // STEP * STEP
        self.floor = max(self.floor, _renumbered(key, reached - WINDOW))
        self.next_key = _renumbered(key, min(reached + STEP, 10**DIGITS - 1))
        evicted = 0
        while len(self.results) and self.results.oldest_block()[0] < reached - WINDOW:
            evicted += self.results.evict_block()
        return evicted

    def evict_expired(self, time_ns: int, most: int) -> int:
        """Evict blocks of results that have expired at `time_ns`, until `most` results are gone. Return their number.

        The floor moves above them, so their requests are never executed again, even if their orders are still live.
        """
        evicted = 0
        while evicted < most and len(self.results):
            number, stored_ns = self.results.oldest_block()
            if stored_ns >= time_ns - REQUEST_MEMORY_NS or number + 1 == 10**DIGITS:
                break
            self.floor = max(self.floor, _renumbered(self.floor, number + 1))
            evicted += self.results.evict_block()
        return evicted


Sequences = dict[str, KeySequence]  # by the text that a session's keys start with


def sequence_of(sequences: Sequences, key: str) -> KeySequence | None:
    """Return the tracked client session that an idempotency key belongs to, or None."""
    if len(sequences) > SESSIONS_SCANNED:
        return sequences.get(key[:-DIGITS])
    for session, sequence in sequences.items():
        if len(key) == len(session) + DIGITS and key.startswith(session):
            return sequence
    return None


def number_of(key: str) -> int:
    """Return the number at the end of a sequenced key, or -1 if the key has another form."""
    end = len(key)
    if end <= len(MARK) + DIGITS or not key.startswith(MARK):
        return -1
    number: i64 = 0  # compiled code multiplies a large `int` slowly
    for index in range(end - DIGITS, end):
        digit: i64 = ord(key[index]) - ord("0")
        if not 0 <= digit <= 9:
            return -1
        number = number * 10 + digit
    return number


def is_below_floor(sequences: Sequences, key: str) -> bool:
    """Return True if an idempotency key contains a sequence number that is too far behind the client's latest one for
    the key to be accepted as new.
    """
    sequence = sequence_of(sequences, key)
    return sequence is not None and key < sequence.floor


def start(sequences: Sequences, key: str, time_ns: int) -> Sequences:
    """Start tracking the client session of a key whose number is past the first window, unless too many sessions are
    tracked. Return the idle sessions, which are no longer tracked.

    A session is idle after a minute. Its keys have expired by then, like ordinary idempotency keys.
    """
    if number_of(key) // STEP * STEP <= WINDOW:
        return {}
    ended = {name: sequence for name, sequence in sequences.items() if sequence.used_ns < time_ns - REQUEST_MEMORY_NS}
    for session in ended:
        del sequences[session]
    if len(sequences) < SESSIONS_MAX:
        sequences[key[:-DIGITS]] = KeySequence()
    return ended


def _renumbered(key: str, number: int) -> str:
    return key[:-DIGITS] + str(number).zfill(DIGITS)
