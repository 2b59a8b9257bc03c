"""Planned leadership transfer (Ongaro's thesis, section 3.10), in three phases.

1. Catch up: the target is sent the entries that it lacks, and submissions continue as usual.
2. Hold: the target is nearly caught up. New submissions wait in the queue, and logged ones get their receipts.
3. Hand over: everything is durable on the target. The leader gives up its lease and sends TIMEOUT_NOW until the
   target's campaign deposes it, or resumes at the deadline.

Submissions that wait from phase 2 on were never logged. They are rejected with the new leader's name, or continue here
if the transfer fails.

A leader whose disk hangs (`slow_leader`) cannot give receipts, so it does not wait for them. The target has all logged
entries and commits them, but their submissions end here with an unknown outcome.

A TIMEOUT_NOW may still be in flight when the leader resumes. The target ignores it after it has received a later append
(`Transport._on_timeout_now`), so the leader regains its lease only when the target answers one.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from consensus.errors import ConsensusError, TransferFailed, TransferRefused
from consensus.ports import BEHIND_MAX
from consensus.protocol.peers import Peer
from consensus.protocol.transport import Transport

TransferDone = Callable[[str | ConsensusError], None]

_HOLD_BELOW = 64  # new submissions are held back once the target lags by at most this many entries
_ELECTION_S = 0.3  # after stepping down, how long queued requests wait for the new leader's name
_ROUND_TRIPS = 4  # to the target: one to catch up, two for its election, and one to spare


@dataclass(slots=True)
class _Running:
    target: Peer
    term: int  # the term that is being handed over
    deadline: float
    done: TransferDone
    drains: bool  # logged submissions get their receipts before the hand-over
    repeat_at: float | None = None  # when to send TIMEOUT_NOW next; None before the hand-over phase
    phase: str = "catching up"  # named in the error if the deadline passes now
    deposed_at: float | None = None

    @property
    def election_s(self) -> float:
        return _ELECTION_S + self.target.round_trip.value


class Transfers:
    """Carries out leadership transfers, one at a time."""

    def __init__(self, node: str, transport: Transport, repeat_s: float, heard_within_s: float) -> None:
        """Set the timeouts for leadership transfers.

        The request to take over (TIMEOUT_NOW) is repeated every `repeat_s`. The target node must have responded within
        the last `heard_within_s`.
        """
        self._node = node
        self._transport = transport
        self._repeat_s = repeat_s
        self._heard_within_s = heard_within_s
        self._running: _Running | None = None
        # Peers with a TIMEOUT_NOW possibly in flight: name -> (peer, term, newest request number at the time).
        self._asked: dict[str, tuple[Peer, int, int]] = {}
        # the voters, the best successor first (`successors`)
        self.ranked: Callable[[], list[str]] = lambda: [peer.member.name for peer in transport.peer_set.voters]
        self.holding = False  # while True, no new entry may be appended to the log

    def begin(
        self,
        target: str | None,
        done: TransferDone,
        now: float,
        timeout_s: float,
        term: int,
        last_index: int,
        *,
        drains: bool = True,
    ) -> None:
        """Start a leadership transfer; this node must be the leader. Calls `done` once, with the new leader's name or
        an error. Without `drains`, the transfer does not wait for logged entries to commit here. The round trips
        that it needs are added to `timeout_s`.

        Raises TransferRefused, and changes nothing, if the transfer cannot start.
        """
        if self._running is not None:
            raise TransferRefused(f"a transfer to {self._running.target.member.name} is under way; wait for it to end")
        peer = self._choose(now) if target is None else self._named(target, now)
        behind = last_index - peer.progress.acked
        if behind > BEHIND_MAX:
            raise TransferRefused(
                f"{peer.member.name} lacks {behind} of {last_index} entries, more than {BEHIND_MAX}; let it catch up "
                "first (`qaexchange status` shows the lag)"
            )
        deadline = now + timeout_s + _ROUND_TRIPS * peer.round_trip.value
        self._running = _Running(peer, term, deadline, done, drains)

    def _named(self, target: str, now: float) -> Peer:
        if target == self._node:
            raise TransferRefused(f"{target} is already the leader")
        peer = self._transport.peers.get(target)
        if peer is None:
            others = ", ".join(sorted(peer.member.name for peer in self._transport.peer_set.members))
            raise TransferRefused(f"{target!r} is not a member; the other members are {others}")
        if not peer.member.voter:
            raise TransferRefused(f"{target} is a learner and cannot lead; wait until it is a voter")
        if not self._connected(peer, now):
            raise TransferRefused(f"{target} is not connected to this leader; check that it is running and reachable")
        return peer

    def _choose(self, now: float) -> Peer:
        for name in self.ranked():
            peer = self._transport.peers[name]
            if self._connected(peer, now):
                return peer
        raise TransferRefused("no other member is connected to this leader")

    def _connected(self, peer: Peer, now: float) -> bool:
        return peer.outgoing and peer.incoming and peer.heard is not None and now - peer.heard <= self._heard_within_s

    def lead(self, now: float, last_index: int, idle: bool, *, may_hold: bool = True) -> None:
        """Advance the leadership transfer; the leader calls this in every iteration of the consensus loop. `idle` means
        that no command in the log is still waiting for its result. `may_hold` is False until the commands from before
        the request are logged.
        """
        running = self._running
        if running is None:
            return
        target = running.target
        if not target.member.voter:
            self._resume(f"{target.member.name} is no longer a voter")
            return
        if not (target.outgoing and target.incoming):
            self._resume(f"the connection to {target.member.name} was lost")
            return
        if now >= running.deadline:
            self._resume(f"{target.member.name} did not take over in time ({running.phase} did not finish)")
            return
        if running.repeat_at is None and may_hold:
            behind = last_index - target.progress.acked
            if behind <= _HOLD_BELOW or self._transport.lacks(target) <= _HOLD_BELOW:
                self.holding = True
            if behind == 0 and (idle or not running.drains):
                running.repeat_at, running.phase = now, "its election"
        if running.repeat_at is not None and now >= running.repeat_at:
            running.repeat_at = now + self._repeat_s
            self._asked[target.member.name] = (target, running.term, self._transport.sequence)
            self._transport.hand_over(target)

    @property
    def running(self) -> bool:
        return self._running is not None

    def may_lease(self, term: int) -> bool:
        """Return True if the leader of `term` may rely on its lease. Return False while a peer that it asked to take
        over the leadership could still start an election.
        """
        for name, (peer, asked_in, sequence) in list(self._asked.items()):
            running = self._running is not None and self._running.target is peer
            # If the peer is gone or was replaced under the same name, it is unknown whether it will campaign.
            gone = self._transport.peers.get(name) is not peer
            if asked_in == term and (running or gone or peer.progress.echoed <= sequence):
                return False
            del self._asked[name]
        return True

    def next_time(self) -> float:
        """Return the time at which the leadership transfer needs its next step."""
        if self._running is None:
            return float("inf")
        return min(self._running.deadline, self._running.repeat_at or self._running.deadline)

    def successor(self, term: int) -> str | None:
        """Return the likely next leader, as a hint for rejected clients."""
        running = self._running
        return running.target.member.name if running is not None and term == running.term + 1 else None

    def electing(self, now: float) -> bool:
        """Return True if this node has just given up the leadership in a transfer, and does not know the new leader
        yet.
        """
        running = self._running
        return running is not None and running.deposed_at is not None and now - running.deposed_at <= running.election_s

    def follow(self, now: float, leader: str | None, term: int) -> None:
        """Complete the leadership transfer in which this node stepped down. Followers and candidates call this in every
        step.
        """
        running = self._running
        if running is None:
            return
        self.holding = False
        if running.deposed_at is None:
            running.deposed_at = now
        target = running.target.member.name
        if leader == target:
            self._end(leader)
        elif leader is not None:
            self._end(TransferFailed(f"{leader} leads term {term} now, not {target}"))
        elif now >= max(running.deadline, running.deposed_at + running.election_s):
            self._end(TransferFailed(f"this node stepped down for {target}, but no leader is known yet"))

    def outlived(self, term: int) -> bool:
        """Return True if this node has become leader again, in `term`, since it started the leadership transfer."""
        return self._running is not None and self._running.term != term

    def stop(self) -> None:
        """Fail the running leadership transfer, because this node is stopping or has become leader in a new term."""
        if self._running is not None:
            self._end(TransferFailed(f"the leadership of term {self._running.term} ended before the transfer finished"))

    def _resume(self, why: str) -> None:
        assert self._running is not None
        target = self._running.target
        # the target ignores TIMEOUT_NOW once it receives anything sent from now on
        if target.member.name in self._asked:
            self._asked[target.member.name] = (target, self._running.term, self._transport.sequence)
        self._end(TransferFailed(f"{why}; this node still leads term {self._running.term}"))

    def _end(self, outcome: str | ConsensusError) -> None:
        running, self._running = self._running, None
        assert running is not None
        self.holding = False
        running.done(outcome)
