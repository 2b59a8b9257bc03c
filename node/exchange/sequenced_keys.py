"""Idempotency keys that contain a sequence number. They can be evicted early without the risk of executing a request
twice (RULES.md, at-most-once).

A sequenced key is `~`, a session name, and a number of `DIGITS` digits that the client counts up. Once a session has
advanced by `WINDOW`, its older keys fall below a floor. A key below the floor is never accepted as new, so its stored
result is not needed for safety. Ordinary keys have no such floor, and must all be kept for a minute.

The numbers have a fixed width, so the keys of one session are compared as text.
"""

from __future__ import annotations

from typing import Final

from node.exchange.types import REQUEST_MEMORY_NS

MARK: Final = "~"
DIGITS: Final = 12
WINDOW: Final = 8_192  # a key this close to its session's newest is treated like an ordinary key
STEP: Final = 1_024  # the oldest accepted key number advances by this much at a time
SESSIONS_MAX: Final = 64  # per key store; the keys of further sessions are treated like ordinary keys
SESSIONS_SCANNED: Final = 4  # comparing a key with this many sessions is faster than slicing and hashing it


class KeySequence:
    """Tracks the numbered idempotency keys of one client session. `floor` is the oldest key that is still accepted; it
    advances when the session uses `next_key` or a later key.
    """

    __slots__ = ("floor", "next_key", "raised_ns")

    def __init__(self) -> None:
        self.floor = ""  # the oldest key that is still accepted
        self.next_key = ""
        self.raised_ns = 0


Sequences = dict[str, KeySequence]  # by the text that a session's keys start with


def _sequence_of(sequences: Sequences, key: str) -> KeySequence | None:
    if len(sequences) > SESSIONS_SCANNED:
        return sequences.get(key[:-DIGITS])
    for session, sequence in sequences.items():
        if len(key) == len(session) + DIGITS and key.startswith(session):
            return sequence
    return None


def is_below_floor(sequences: Sequences, key: str) -> bool:
    """Return True if an idempotency key contains a sequence number that is too far behind the client's latest one for
    the key to be accepted as new.
    """
    sequence = _sequence_of(sequences, key)
    return sequence is not None and key < sequence.floor


def advance(sequences: Sequences, key: str, time_ns: int) -> bool:
    """Record that a client session used a numbered idempotency key, and advance the oldest key number still accepted
    from that session if necessary. Return True if the session has such a lower bound.
    """
    sequence = _sequence_of(sequences, key)
    if sequence is not None and key < sequence.next_key:
        return True
    session, digits = key[:-DIGITS], key[-DIGITS:]
    if len(session) <= len(MARK) or digits.strip("0123456789"):
        return False
    reached = int(digits) // STEP * STEP
    if reached <= WINDOW:
        return False
    if sequence is None:
        _drop_idle(sequences, time_ns)
        if len(sequences) >= SESSIONS_MAX:
            return False
        sequence = sequences[session] = KeySequence()
    sequence.floor = _key(session, reached - WINDOW)
    sequence.next_key = _key(session, min(reached + STEP, 10**DIGITS - 1))
    sequence.raised_ns = time_ns
    return True


def _key(session: str, number: int) -> str:
    return session + str(number).zfill(DIGITS)


def _drop_idle(sequences: Sequences, time_ns: int) -> None:
    """Stop tracking the idempotency key sequences that have not advanced for over a minute. Their older keys have
    expired by now, like ordinary idempotency keys.
    """
    for session in [name for name, one in sequences.items() if one.raised_ns < time_ns - REQUEST_MEMORY_NS]:
        del sequences[session]
