"""The cluster's time, taken from the clocks of a majority of its members (hazard P24 in DESIGN.md).

The leader stamps entries with its clock, and log time never goes back. One clock that jumps hours ahead would therefore
stop the cluster's time for hours. To prevent that, members exchange clock readings, and a node whose clock disagrees
uses the latest time that a majority of clocks has reached.

A peer's last reading is extrapolated with this node's monotonic clock, even while the peer is offline. Members that
send no readings (`protocols`) are ignored.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from consensus.protocol.peers import Peer, PeerSet

log = logging.getLogger(__name__)

BROADCAST_S: Final = 0.5  # interval between clock messages
TOLERANCE_NS: Final = 2 * 10**9  # clocks this close agree: messages can be this late on a busy machine
_REMEMBERED: Final = 4  # a clock that was set back is noticed after this many messages


class PeerClock:
    """A peer's wall clock, as an offset from this node's monotonic clock."""

    __slots__ = ("_distances", "distance_ns")

    def __init__(self) -> None:
        self._distances: deque[int] = deque(maxlen=_REMEMBERED)
        self.distance_ns: int | None = None  # None until the first reading

    def record_reading(self, time_ns: int, now_s: float) -> None:
        """Record a clock reading that a peer sent. Network delay only makes a reading look older, so the largest recent
        offset is the most accurate.
        """
        self._distances.append(time_ns - int(now_s * 1e9))
        self.distance_ns = max(self._distances)


class ClusterClock:
    """This node's clock and its estimates of the other members' clocks."""

    def __init__(self, node: str, peer_set: PeerSet, clock_ns: Callable[[], int], now: Callable[[], float]) -> None:
        self._node = node
        self._peer_set = peer_set
        self.own_ns = clock_ns
        self._now = now
        # Cached offset of the majority's time from the monotonic clock; None when it must be recomputed.
        self._distance_ns: int | None = None
        # offset of this node's wall clock from the monotonic one at the last check
        self._own_distance_ns: int | None = None
        self._look_at = 0.0
        self._suspected: set[str] = set()  # nodes whose clocks were off at the last check
        self._wrong: set[str] = set()  # nodes whose wrong clocks have been logged
        self._log_ahead = False  # the warning that log time is ahead has been logged

    def record_reading(self, peer: Peer, time_ns: int) -> None:
        """Record a clock reading from `peer`."""
        peer.clock.record_reading(time_ns, self._now())
        self._distance_ns = None

    def was_set(self) -> bool:
        """Return True if this node's clock has been set since the last call.

        The caller then sends a reading at once, so that old readings stop counting when all clocks of a cluster are set
        together.
        """
        distance_ns = self.own_ns() - int(self._now() * 1e9)
        before, self._own_distance_ns = self._own_distance_ns, distance_ns
        return before is not None and abs(distance_ns - before) > TOLERANCE_NS

    def members_changed(self) -> None:
        """Discard the cached cluster time (the median of the voters' clocks), because the set of voters may have
        changed.
        """
        self._distance_ns = None

    def time_ns(self) -> int:
        """Return this node's wall clock time, or the time of the majority of the cluster if this node's clock is too
        far from it.
        """
        own = self.own_ns()
        now_ns = int(self._now() * 1e9)
        # Fast path: this is called for every entry and every request.
        if self._distance_ns is not None and abs(own - now_ns - self._distance_ns) <= TOLERANCE_NS:
            return own
        reached = _majority_time([own, *self._others(now_ns).values()])
        self._distance_ns = reached - now_ns
        return own if abs(own - reached) <= TOLERANCE_NS else reached

    def off_ns(self) -> dict[str, int]:
        """Return how far each member's clock is ahead of the time that a majority of the clocks agree on."""
        now_ns = int(self._now() * 1e9)
        shown = {self._node: self.own_ns(), **self._others(now_ns)}
        reached = _majority_time(list(shown.values()))
        self._distance_ns = reached - now_ns
        return {name: time_ns - reached for name, time_ns in shown.items()}

    def watch(self, now: float, log_time_ns: int) -> None:
        """Log a warning when a member's clock, or the timestamps in the Raft log, drift from the time of the cluster's
        majority. Log again when the drift ends.

        `log_time_ns` is the time of the newest applied entry. A clock must be off in two successive checks, because the
        readings of a machine that was suspended are stale when it resumes.
        """
        if now < self._look_at:
            return
        self._look_at = now + BROADCAST_S
        off = self.off_ns()
        suspected, self._suspected = self._suspected, {name for name in off if abs(off[name]) > TOLERANCE_NS}
        for name, off_ns in off.items():
            if name in suspected & self._suspected - self._wrong:
                self._wrong.add(name)
                log.warning(
                    "the clock of %s is %s the majority's, which the cluster uses; synchronise its time (chrony, "
                    "systemd-timesyncd)",
                    name,
                    format_offset(off_ns),
                )
            elif abs(off_ns) <= TOLERANCE_NS // 2 and name in self._wrong:
                self._wrong.discard(name)
                log.info("the clock of %s agrees with the majority again", name)
        self._wrong &= off.keys()
        ahead_ns = log_time_ns - self.time_ns()
        if (ahead_ns > TOLERANCE_NS) != self._log_ahead:
            self._log_ahead = not self._log_ahead
            if self._log_ahead:
                log.warning(
                    "log time is %s the clocks: trading hours and deadlines follow log time, which advances slowly "
                    "until the clocks catch up",
                    format_offset(ahead_ns),
                )
            else:
                log.info("the clocks have caught up with log time")

    def _others(self, now_ns: int) -> dict[str, int]:
        return {
            peer.member.name: now_ns + peer.clock.distance_ns
            for peer in self._peer_set.voters
            if peer.clock.distance_ns is not None
        }


def format_offset(off_ns: int) -> str:
    """Format a clock offset, such as `21,600.0 s ahead of`."""
    return f"{abs(off_ns) / 1e9:,.1f} s {'ahead of' if off_ns > 0 else 'behind'}"


def _majority_time(shown: Sequence[int]) -> int:
    """Return the median of the clock readings: the latest time that more than half of them have reached.

    Of two clocks the earlier one wins: time that stalls can resume, but time that ran ahead cannot be taken back.
    """
    return sorted(shown)[(len(shown) - 1) // 2]
