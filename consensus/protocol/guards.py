"""Checks that PySyncObj 0.3.17 lacks, applied to each message before the library sees it.

Each guard closes one hazard in `DESIGN.md`. The tests remove each guard in turn and show the resulting failure.
"""

from __future__ import annotations

from dataclasses import dataclass

from consensus.errors import Fatal
from consensus.leadership import lease
from consensus.log.journal import Journal
from consensus.network.wire import MalformedFrame, Message


def rebase(journal: Journal, message: Message) -> int | None:
    """Rewrite an incoming AppendEntries message so that PySyncObj handles it correctly (hazards P2 and P5).

    PySyncObj always truncates its log after `prevLogIdx`, so a resend from further back would remove acknowledged
    entries; Raft (section 5.3) truncates only at a conflict. It also commits up to its own last entry, verified or not.
    This function therefore skips the entries that already match, and lowers the message's commit index to what the
    message proves.

    Returns the index up to which this log is now known to equal the leader's. Returns None if the previous entry does
    not match; PySyncObj then asks for earlier entries.
    """
    previous = message["prevLogIdx"]
    if previous == journal.last_index and message["prevLogTerm"] == journal.last_term:  # the usual case: all are new
        verified = previous + len(message["entries"])
        message["commit_index"] = min(message["commit_index"], verified)
        return int(verified)
    _skip_dropped(journal, message)
    previous = message["prevLogIdx"]
    if previous < journal.base.index:  # all of these entries are committed and already in a snapshot here
        verified = previous + len(message["entries"])
        message["prevLogIdx"], message["prevLogTerm"] = journal.last_index, journal.last_term
        message["entries"], message["commit_index"] = [], 0
        return int(verified)
    if journal.term_at(previous) != message["prevLogTerm"]:
        return None
    entries = message["entries"]
    matching = previous
    for command, index, term in entries:
        if journal.term_at(index) != term:
            break
        if journal.at(index)[0] != command:
            raise Fatal(
                f"entry {index} of term {term} differs between this node and its leader: two leaders in one term, or "
                "a damaged log. Stop the cluster and keep the data directories of all nodes"
            )
        matching = index
    rest = entries[matching - previous :]
    if rest:
        message["prevLogIdx"], message["prevLogTerm"] = matching, journal.term_at(matching)
        verified = rest[-1][1]
    else:
        message["prevLogIdx"], message["prevLogTerm"] = journal.last_index, journal.last_term
        verified = matching
    message["entries"] = rest
    message["commit_index"] = min(message["commit_index"], verified)
    return int(verified)


def _skip_dropped(journal: Journal, message: Message) -> None:
    """Remove from an AppendEntries message the entries that this node has already compacted away.

    Those entries are committed, so every leader has the same ones; the term of the log's base confirms it.
    """
    base = journal.base
    dropped = base.index - message["prevLogIdx"]
    if not 0 < dropped <= len(message["entries"]):
        return
    _, index, term = message["entries"][dropped - 1]
    if term != base.term:
        raise Fatal(
            f"entry {index} is committed here in term {base.term}, and the leader has it in term {term}: two nodes "
            "disagree about committed data. Stop the cluster and keep the data directories of all nodes"
        )
    message["entries"] = message["entries"][dropped:]
    message["prevLogIdx"], message["prevLogTerm"] = base.index, base.term


def next_index_hint(journal: Journal, refused: int, commit_index: int) -> int:
    """Return the index from which the leader should resend entries after a follower's log did not match: the first
    index of the conflicting term.

    PySyncObj would go back one entry per round trip. Committed entries always match, so the hint is never below them.
    """
    term = journal.term_at(refused)
    if term is None:
        return refused
    while refused > 2 and journal.term_at(refused - 1) == term:
        refused -= 1
    return max(refused, commit_index + 1)


class Votes:
    """Lets through one vote per member and term, because PySyncObj would count a duplicate vote twice (P7)."""

    def __init__(self) -> None:
        self._term = 0
        self._seen: set[str] = set()

    def admit(self, voter: str, term: int) -> bool:
        if term != self._term:
            self._term, self._seen = term, set()
        if voter in self._seen:
            return False
        self._seen.add(voter)
        return True

    def __len__(self) -> int:
        """Return the number of distinct votes received in the newest term."""
        return len(self._seen)


@dataclass(slots=True)
class Progress:
    """A leader's replication state for one follower in one term."""

    acked: int = 0  # last index that is durable on the follower
    counted: int = 0  # last index reported to PySyncObj; never above `countable`
    echoed: int = 0  # number of the newest request that the follower answered; proves contact since it was sent
    confirmed: float = lease.NEVER  # earliest possible send time of that request; the lease counts from it
    asked_before: bool = False  # it asked for trimmed entries, and has since been probed at the log's base index
    refusals_after: int = 0  # rejections of requests up to this number are stale
    answered_at: float = lease.NEVER  # when its last answer arrived that was not too late
    still_following_since: float | None = None  # its first answer after this node stepped down
    is_rolled_back: bool = False  # it has lost entries that it acknowledged, and is sent nothing

    def admit_refusal(self, sequence: int, newest: int) -> bool:
        """Pass only the first of a follower's consecutive AppendEntries rejections on to PySyncObj, because each would
        restart the resend (P6).
        """
        if sequence <= self.refusals_after:
            return False
        self.refusals_after = newest
        return True

    def answered(self, sequence: int, sent: float) -> None:
        """Record that the follower answered the leader's request number `sequence`. `sent` is the earliest time at
        which that request can have been sent.
        """
        self.echoed = max(self.echoed, sequence)
        self.confirmed = max(self.confirmed, sent)

    def acknowledge(self, index: int, last_index: int) -> None:
        """Record that the follower has stored the log up to `index`. Raises MalformedFrame if that is past the end of
        the leader's log.
        """
        if index > last_index:
            raise MalformedFrame(
                f"a follower claims that entry {index} was acknowledged, but this leader's log ends at {last_index}"
            )
        self.acked = max(self.acked, index)
        self.is_rolled_back = False

    def countable(self, durable_index: int) -> int:
        """Return how far PySyncObj may count the follower's log as replicated.

        PySyncObj counts the leader's own copy before it is on disk (P4), so a follower's copy is reported only once the
        leader's is durable too.
        """
        self.counted = max(self.counted, min(self.acked, durable_index))
        return self.counted
