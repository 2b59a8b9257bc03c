"""Admission control on the leader: sheds client commands based on queueing delay, not queue length.

A long queue that drains quickly is a harmless burst. A standing queue only adds latency (CoDel, RFC 8289). The leader
therefore admits everything at first. If the oldest command still waits too long after `BURST_S`, it limits the number
of waiting commands to a window.

* The window adapts like TCP's: it shrinks by a tenth when commands or unread sockets wait too long, and grows by a
  tenth when it is full and delay is low. The leader always has work, and rejections are fast.
* If even a few commands wait long, the machine is slow rather than overloaded, and the delay target is relaxed.
* Rejections carry a retry delay that grows with the rejection rate, so clients that obey it converge on the capacity.
* Priority commands (cancels, and a client's only order) are shed much later, and not for one short stall.
* Thousands of light users can fill the window with priority commands alone. Rejecting the few who send a second order
  would save nothing, so each priority command also makes room for part of an ordinary one.
* Clients that ignore the retry delay get only the capacity that others leave. A rejection queued behind an admitted
  order must wait for that order's commit, so it is better to admit a few such clients fully and reject the rest at once
  than to admit a little of each. Once admitted, a client no longer counts as ignoring the delay.
* A rejection costs the same whenever it is sent. A leader that is behind with reading therefore admits no client that
  ignores the delay, and one that is far behind reads all sockets first and admits only a few commands meanwhile.

The time that a commit itself takes (majority round trip and disk sync) does not count as queueing delay. This module
has no I/O and no clock.
"""

from __future__ import annotations

from math import inf
from typing import Final

from consensus.errors import Overloaded

TARGET_DELAY_S: Final = 0.06  # target queueing delay, on top of the time that commits take
COMMITS: Final = 2  # a command may also wait for the entry that was in flight before it
BURST_S: Final = 0.1  # the delay may exceed the target for this long before shedding starts
READ_BACKLOG_SHARE: Final = (
    0.4  # read delay, as a share of the target, above which clients that ignore backoff are shed
)
READ_FIRST_S: Final = 0.25  # longest period in which reading has priority; a longer backlog is not caused by orders
RESERVED_SHARE: Final = 0.4  # share of the window that is reserved for clients that obey backoff
CALM_S: Final = 1.0  # time without a rejection after which a burst is tolerated again
PRIORITY_FACTOR: Final = 3  # priority commands are shed only at this multiple of the target delay
PRIORITY_WINDOW: Final = 1_024  # with fewer commands waiting, they are also admitted until the delay is `STALL_S`
STALL_S: Final = 1.0  # a longer delay, in the queue or in unread sockets, is an overload for light users too
ORDINARY_PER_PRIORITY: Final = 0.5  # slots beyond the window that each priority command earns for ordinary ones
WINDOW_MIN: Final = 64  # commands that may always be queued, because a slow machine is not an overload
RETRY_MS: Final = 50
RETRY_MS_MIN: Final = 20
RETRY_MS_MAX: Final = 1_000
SLOWER_MAX: Final = 8.0  # largest factor by which the target is relaxed on a slow machine
_DECREASE: Final = 0.9
_INCREASE: Final = 1.1
_RELAX: Final = 1.2
_TIGHTEN: Final = 0.997
_ADJUST_S: Final = 0.1
_USUAL_S: Final = 10.0  # window of the minimum round trip and minimum sync time
_DETOUR_S: Final = 0.03  # a round trip that grows by this much has taken another path; load adds less


class WindowedMinimum:
    """Minimum of the samples in the current and the previous time window."""

    def __init__(self, window_s: float) -> None:
        self._window_s = window_s
        self._since = -inf
        self._least = self._before = inf

    def add(self, value: float, now: float) -> None:
        if now - self._since > self._window_s:
            self._since, self._before, self._least = now, self._least, inf
        self._least = min(self._least, value)

    def forget(self) -> None:
        self._least = self._before = inf

    @property
    def value(self) -> float:
        """The smallest recent sample, or 0 before the first sample."""
        least = min(self._least, self._before)
        return least if least < inf else 0.0


class AdmissionController:
    """Decides which client commands the leader accepts under overload.

    Call `look` once per iteration of the consensus loop, and `refusal` for each command. One instance lasts across
    terms.
    """

    def __init__(self) -> None:
        self.round_trip = WindowedMinimum(_USUAL_S)  # to a majority and back
        self.sync = WindowedMinimum(_USUAL_S)
        self.refused = 0  # since this process started
        self.refused_elsewhere = 0  # by API workers of this leader; counted for metrics only
        self.unheard_s = 0.0  # how long the oldest unread client request has waited
        self._refusal: Overloaded | None = None  # set during an overload
        self._refusal_of_few: Overloaded | None = None  # set when priority commands are shed too
        self._window = float(WINDOW_MIN)  # commands that may wait at once
        self._changed_at = -inf  # when the window last changed
        self._slowdown = 1.0  # factor by which the target is relaxed
        self._free_slots = 0  # commands that may still be admitted before the next overload check
        self._reserved = 0  # free slots that are denied to clients that ignore backoff
        self._earned_slots = 0.0  # see `ORDINARY_PER_PRIORITY`; at most `WINDOW_MIN`
        self._full = False  # a command was rejected since the window last changed
        self._heard_all_at = -inf
        self._late_since: float | None = None
        self._refused_at = self._looked_at = -inf
        self._refused_before = 0  # value of `refused` at the previous overload check
        self._retry_ms = float(RETRY_MS)
        self._adjusted_at = -inf
        self._refused_then = self._taken_then = 0

    @property
    def usual_s(self) -> float:
        """The normal limit on queueing delay, in seconds. `target_delay_s` can be higher on a slow machine."""
        return TARGET_DELAY_S + COMMITS * (self.round_trip.value + self.sync.value)

    @property
    def target_delay_s(self) -> float:
        """The target queueing delay: how long a command may wait for its result before the leader starts to reject new
        ones.
        """
        return self._slowdown * self.usual_s

    def record_round_trip(self, seconds: float, now: float) -> None:
        """Record the usual round trip to a majority. It jumps when a far node takes the place of a near one."""
        if seconds > self.round_trip.value + _DETOUR_S:
            self.round_trip.forget()
        self.round_trip.add(seconds, now)

    def lead(self, now: float) -> None:
        """Reset admission control for a new leader. All clients of the old leader arrive at once, so load shedding
        starts without the usual grace period.
        """
        self._refused_at = now

    def look(self, now: float, oldest_s: float, waiting: int, taken: int) -> None:
        """Update the limit on the number of waiting commands from the current queueing delay.

        `oldest_s` is the age of the oldest command without a result; `taken` is the total number of admitted commands.
        """
        if self.refused > self._refused_before:
            self._refused_before, self._refused_at = self.refused, self._looked_at
        self._looked_at = now
        if now - self._adjusted_at >= _ADJUST_S:
            self._adjust(now, taken)
        many = waiting >= WINDOW_MIN
        if not many and self._refusal is None:
            self._heard_all_at, self._late_since = now, None
            return
        target_s = self.target_delay_s
        standing_queue = many and oldest_s > target_s
        unheard = many and self.unheard_s > target_s
        behind = self.unheard_s > READ_BACKLOG_SHARE * target_s
        if not behind or self._refusal is None:
            self._heard_all_at = now
        if now - self._refused_at > CALM_S:
            self._refusal = None
        if not self._is_overload(now, late=standing_queue or unheard) and self._refusal is None:
            return
        if self._refusal is None:
            self._window, self._refused_at = (
                max(WINDOW_MIN, waiting * self.target_delay_s / max(oldest_s, self.target_delay_s)),
                now,
            )
        elif now - self._changed_at >= self.target_delay_s / 2:  # long enough to see the effect of the last change
            self._changed_at = now
            if not (standing_queue or unheard):
                self._slowdown = max(1.0, self._slowdown * _TIGHTEN)
                if self._full:
                    self._window *= _INCREASE
            elif self._window > WINDOW_MIN:
                self._window = max(WINDOW_MIN, self._window * _DECREASE)
            elif waiting <= 2 * WINDOW_MIN:  # the queue is short, so the machine is slow
                self._slowdown = min(SLOWER_MAX, self._slowdown * _RELAX)
            self._full = False
        hearing = behind and now - self._heard_all_at < READ_FIRST_S
        self._free_slots = (
            WINDOW_MIN if hearing and self.unheard_s > self.target_delay_s else int(self._window)
        ) - waiting
        self._reserved = int(self._window if hearing else self._window * RESERVED_SHARE)
        reason = f"overloaded: commands arrive faster than they are executed and wait {oldest_s * 1000:.0f} ms"
        self._refusal = Overloaded(waiting, WINDOW_MIN, int(self._retry_ms), reason)
        # Priority commands are few and retry soon: with the usual retry delay they would miss every free slot.
        is_short_stall = waiting < PRIORITY_WINDOW and max(oldest_s, self.unheard_s) < STALL_S
        all_wait = many and oldest_s > PRIORITY_FACTOR * self.target_delay_s and not is_short_stall
        self._refusal_of_few = Overloaded(waiting, WINDOW_MIN, RETRY_MS_MIN, reason) if all_wait else None

    def _is_overload(self, now: float, *, late: bool) -> bool:
        """Return True once the queueing delay has been high for so long that it is an overload rather than a short
        burst.
        """
        if not late:
            self._late_since = None
            return False
        if self._late_since is None:
            self._late_since = now
        return now - self._late_since >= BURST_S or now - self._refused_at <= CALM_S

    def refusal(self, count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None:
        """Admit `count` commands and return None, or return the error that the caller must reject them with.

        `relief` marks priority commands: those that reduce risk, such as cancels, and a client's only order. `insists`
        marks a client that was rejected and did not wait for the retry delay.
        """
        if relief and self._earned_slots < WINDOW_MIN:
            self._earned_slots = min(WINDOW_MIN, self._earned_slots + count * ORDINARY_PER_PRIORITY)
        if self._refusal is None:
            return None
        refusal = self._refusal_of_few if relief else self._refusal
        if self._free_slots > (self._reserved if insists and not relief else 0) or refusal is None:
            self._free_slots -= count
            return None
        keeps_up = self._refusal_of_few is None and self.unheard_s < STALL_S
        if keeps_up and not insists and self._earned_slots >= 1:
            self._earned_slots -= count  # a batch may overdraw them, like the free slots
            return None
        self._full = True
        self.refused += count
        return refusal

    def _adjust(self, now: float, taken: int) -> None:
        """Scale the retry delay that rejected clients are given, so that their retries arrive about as fast as commands
        are admitted.
        """
        refused, served = self.refused - self._refused_then, taken - self._taken_then
        if refused or now - self._refused_at <= CALM_S:
            factor = min(2.0, max(0.5, refused / max(1, served)))
            self._retry_ms = min(RETRY_MS_MAX, max(RETRY_MS_MIN, self._retry_ms * factor))
        else:
            self._retry_ms = float(RETRY_MS)
        self._adjusted_at, self._refused_then, self._taken_then = now, self.refused, taken
