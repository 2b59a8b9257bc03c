"""The FIX session day, and the rules that tell whether a Logon continues a session's sequence numbers or restarts them.

Engines restart at 1 at the start of their day without announcing it, and every attempt to log on uses up a number. A
low MsgSeqNum is therefore no proof. Where the Logon leaves doubt, the client's next message decides.

QuickFIX also counts each Logout that refuses a Logon as a received message, and then expects a higher number than ours.
Each refusal took at least one of the client's own numbers, so our Logon skips as many numbers as the client's did.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from api.fix.logon import NEW_DAY_ATTEMPTS, Logon, day_start
from api.socket_backend.fix.streams import Stream

# The day starts at 12:00 UTC, which is 20:00 in Shanghai: after the settlement, and before the night session.
START_TIME: Final = "12:00:01"
END_TIME: Final = "12:00:00"  # QuickFIX takes equal times to mean a day that starts at 00:00 UTC
OTHER_NODES: Final = 2  # attempts that a client usually needs to find the leader
LEFT_EARLIER_S: Final = 300  # a client that ends its day disconnects within this time
SKIPPED_MAX: Final = 10_000_000


class Start(NamedTuple):
    """The decision at a Logon to reset or continue the sequence numbers."""

    reset: bool  # both sequences restart
    is_guess: bool = False  # the client's answer to a Logon numbered 1 must confirm the reset first
    least: int = 1  # the lowest number that the client is sure to accept for our Logon
    # If not 0, the client may have restarted after all, and its requests from before this time have been handled.
    doubt_s: int = 0
    restarted_max: int = 1  # the highest number that the client can expect if it has restarted


def start_of(logon: Logon, stream: Stream | None, refusals: int, declined: int | None, unverified: int = 0) -> Start:
    """Decide how a connection starts.

    `refusals` counts the Logouts that this node has sent the client since its last session. `declined` is not None if
    the client has answered a guess with a Logout, and is the number that it said it expects, or 0.

    `unverified` counts the refused Logons that anyone may have sent. They never reset a session that exists.
    """
    number, expected = logon.number, logon.next_expected or declined
    if logon.reset:
        return Start(True)
    if stream is None or stream.restarts:
        has_restarted = number == 1 or bool(expected and expected <= number) or (stream is None and declined == 0)
        if has_restarted or (stream is None and (refusals or unverified) and not expected):
            return Start(True, least=logon.next_expected or number)
        return Start(True, is_guess=True)
    least = number if refusals or unverified else 1
    if not logon.starts_new_day(stream):
        return Start(False, least=least)
    is_low = number < stream.next_in
    # Asking for a confirmed message proves no restart: the client may have crashed before it processed that message.
    restarted_max = max(1, min(1 + refusals, number, stream.confirmed - 1))
    if expected:
        if expected <= number and (is_low or expected <= restarted_max):
            return Start(True, least=logon.next_expected or number)
        return Start(False)
    if is_low and (number == 1 or refusals or declined is not None):
        return Start(True, least=number)
    used_s = stream.used_ns // 10**9
    was_away = day_start(logon.sent_s) > used_s - LEFT_EARLIER_S
    is_likely = was_away and stream.next_in < NEW_DAY_ATTEMPTS and number > stream.next_in + OTHER_NODES
    if is_low or (is_likely and not refusals and declined is None):
        return Start(True, is_guess=True)
    return Start(False, least=least, doubt_s=used_s if was_away else 0, restarted_max=restarted_max)


def skipped(logon: Logon, stream: Stream, start: Start) -> int:
    """Return how many sequence numbers our Logon skips. `stream` is the session after the Logon was logged."""
    unseen = 0 if start.reset else logon.number - stream.next_in
    if logon.next_expected:
        unseen = min(unseen, logon.next_expected - stream.next_out)
    return min(max(0, unseen, start.least - stream.next_out), SKIPPED_MAX)
