"""Errors of submissions, reads and cluster operations.

ConsensusError
├── NotLeader          nothing was logged; ask the leader
├── Overloaded         nothing was logged; a queue is full
├── NoQuorum           nothing was logged; no majority is reachable
├── CommandTooLarge    nothing was logged; a command exceeds the entry limit
├── OutcomeUnknown     it may or may not be committed; retry with the same id
├── TransferRefused    the leadership transfer was not started
├── TransferFailed     the leadership transfer started and failed
├── ChangeRefused      the membership change was not logged
├── ChangeUncertain    the membership change is logged and may or may not commit
├── LogReplaced        entries that were being read are gone; ask another node
└── SnapshotFailed     no snapshot was written; the node's log has the reason
Fatal                  the node must stop; the message tells the operator what to do
"""

from __future__ import annotations


class ConsensusError(Exception):
    """Base class of the consensus errors that callers may catch."""


class NotLeader(ConsensusError):
    """This node is not the leader. `leader` is the leader's name, if known."""

    def __init__(self, leader: str | None, term: int) -> None:
        super().__init__(f"this node does not lead term {term}; leader: {leader or 'unknown'}")
        self.leader = leader
        self.term = term


class Overloaded(ConsensusError):
    """The leader's command queue is full, or admission control rejected the command. Nothing was written to the Raft
    log.
    """

    def __init__(self, waiting: int, limit: int, retry_after_ms: int, why: str = "") -> None:
        why = why or f"{waiting} commands are waiting, the limit is {limit}"
        super().__init__(f"{why}; retry in {retry_after_ms} ms")
        self.waiting = waiting
        self.limit = limit
        self.retry_after_ms = retry_after_ms


class NoQuorum(ConsensusError):
    """This node cannot reach a majority of the cluster. Nothing was written to the Raft log."""

    def __init__(self, reachable: int, members: int, quorum: int) -> None:
        message = f"{reachable} of {members} members reachable, {quorum} needed"
        if reachable >= quorum:
            message += ", but they answered too late"
        super().__init__(message)
        self.reachable = reachable
        self.members = members
        self.quorum = quorum


class OutcomeUnknown(ConsensusError):
    """The command was proposed, and this node cannot say whether it was committed."""


class CommandTooLarge(ConsensusError):
    """A command is too large for a Raft log entry, and was rejected."""


class LogReplaced(ConsensusError):
    """Entries that were being read are no longer in this node's log."""


class SnapshotFailed(ConsensusError):
    """A requested snapshot was not written. The log is kept and the node keeps running."""


class TransferRefused(ConsensusError):
    """The requested leadership transfer is not possible. Nothing was started."""


class TransferFailed(ConsensusError):
    """A leadership transfer failed: the target node did not become leader. The message names the current leader."""


class ChangeRefused(ConsensusError):
    """The requested change of the cluster's members is invalid, or not possible at the moment. Nothing was written to
    the Raft log.
    """


class ChangeUncertain(ConsensusError):
    """The membership change is in this node's log, and the next leader decides whether it commits."""


class Fatal(BaseException):
    """The node must stop, because continuing could lose or fork acknowledged data.

    It is not an `Exception`, so that no handler swallows it, least of all PySyncObj's tick loop.
    """
