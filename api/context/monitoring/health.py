"""Health checks, as pure functions from a replica's status to a list of failure reasons.

* `/livez`: the process is running. It needs no check.
* `/readyz`: this node can accept and commit a write now. A healthy follower is not ready (503, "follower of n1"), so
  that clients and load balancers looking for a node to write to skip it.
* `/health`: this node leads a cluster that commits, or follows a leader that it can reach. Its disk is not stalled.

`consensus.monitoring.health` judges what is stalled; this module puts the results into words.
"""

from __future__ import annotations

from typing import Final

from api.base.settings import ApiSettings
from consensus.ports import STALLED_S, Member, ReplicaStatus

DISK_STALLED: Final = f"its log has waited over {STALLED_S:g} s for a sync; its disk is hung or very slow"


def readiness(status: ReplicaStatus) -> list[str]:
    """Return the reasons why this node cannot accept writes; empty if it can."""
    if status.can_commit:
        return [status.refuses] if status.refuses is not None else []
    if status.removed is not None:
        return [status.removed]
    reasons = quorum_reasons(status)
    if status.role == "leader":
        if not reasons:
            is_new = f"the new leader has not applied a log entry of its term ({status.term}) yet"
            reasons.append(status.stalled or is_new)
    elif status.leader is not None:
        reasons += [f"follower of {status.leader}", *being_installed(status)]
    else:
        reasons.append(status.forming or f"no leader is known in term {status.term}")
    return reasons


def faults(status: ReplicaStatus) -> list[str]:
    """Return the reasons why this node is unhealthy; empty if it is healthy."""
    if status.can_commit:
        return []
    if status.role == "leader":
        return readiness(status)
    if status.removed is not None:
        return [status.removed]
    if status.leader is None:
        return [*quorum_reasons(status), status.forming or f"no leader is known in term {status.term}", *stalls(status)]
    return [*being_installed(status), *stalls(status)]


def stalls(status: ReplicaStatus) -> list[str]:
    """Describe what is stalled on this node itself, whatever its role."""
    reasons = [DISK_STALLED] if status.disk_stalled else []
    if status.backpressure is not None:
        reasons.append(status.backpressure)
    return reasons


def member_fault(status: ReplicaStatus, member: Member) -> str | None:
    """Return why a voter does not count towards "can lose 1 more", or None. Only the leader knows."""
    fault = status.member_faults.get(member.name)
    if fault is None:
        return None
    if member.name == status.node:
        return DISK_STALLED
    if fault == "unreachable":
        return (
            f"the leader {status.node} cannot reach it at {member.host}:{member.port}, so it does not count towards "
            "the majority. The logs of both give the cause, such as a firewall, a certificate or a lost disk"
        )
    if member.name in status.rolled_back:
        return (
            "has lost log entries that it had acknowledged, so it was probably put back to a VM snapshot or a copied "
            f"folder. The leader {status.node} sends it nothing, and it does not count towards the majority. Give it "
            f"an empty data directory and run `qaexchange node recover {member.name}`; see chaos/runbooks/rollback.md"
        )
    if fault == "distant":
        return (
            f"its round trip to the leader {status.node} is above raft.election_min_ms ({status.election_min_ms}), so "
            "it does not count towards the majority"
        )
    if fault == "unlinked":
        return (
            f"has no link to {', '.join(status.missing_links.get(member.name, ()))}, or one slower than "
            f"raft.election_min_ms ({status.election_min_ms}). They could not replace the leader {status.node}, so it "
            "does not count towards the majority"
        )
    return (
        f"has not synced the entries of the leader {status.node}, so it does not count towards the majority. It is "
        "catching up, or its disk or network is hung or slow"
    )


def is_leaders_api_closed(status: ReplicaStatus) -> bool:
    """Return True if this node follows a leader whose API it has just failed to reach."""
    if status.leader in (None, status.node):
        return False
    return status.reached_apis.get(status.node, {}).get(status.leader or "") is False


def passes_transfers_on(status: ReplicaStatus) -> bool:
    """Return True if this follower should send a request for a leadership transfer over the Raft link. A leader that
    sends reports understands that.
    """
    return is_leaders_api_closed(status) and status.leader in status.reached_apis


def being_installed(status: ReplicaStatus) -> list[str]:
    """Describe the snapshot that this node is receiving because the leader's log no longer has the entries it needs."""
    return [
        f"is being sent the snapshot of entry {install.index} by {install.source}: "
        f"{install.bytes_held} of {install.bytes_total} bytes"
        for install in status.installs
        if install.target == status.node
    ]


def quorum_reasons(status: ReplicaStatus) -> list[str]:
    if status.reachable >= status.quorum:
        return []
    return [f"{status.reachable} of {status.voters} members reachable, {status.quorum} needed"]


def quorum_in_words(status: ReplicaStatus) -> str:
    """Describe the quorum as this node sees it, for example "2 of 3 needed, 3 reachable; can lose 1 more"."""
    spare = status.in_sync - status.quorum
    if status.can_commit:
        spare = max(0, spare)
    rest = f"can lose {spare} more" if spare >= 0 else f"cannot commit, needs {-spare} more"
    if status.stalled is not None and spare >= 0:
        rest = "cannot commit"
    return f"{status.quorum} of {status.voters} needed, {status.reachable} reachable; {rest}"


def staleness_ms(status: ReplicaStatus) -> float | None:
    """Return the milliseconds by which this node's state may lag behind the leader's.

    The result is 0 on a leader that commits. It is None if this node has not heard from any leader, or applies nothing
    because its disk is stalled.
    """
    if status.can_commit:
        return 0.0
    if status.disk_stalled:
        return None
    for peer in status.peers:
        if peer.name == status.leader:
            return peer.heard_ms
    return None


def forwarding_fault(settings: ApiSettings, status: ReplicaStatus) -> str:
    """Say why this follower cannot forward its clients' requests, or return an empty string."""
    if not (settings.forward_to_leader and is_leaders_api_closed(status)):
        return ""
    return (
        f"cannot reach the API of the leader {status.leader}, so the requests that it forwards fail; check the "
        "DNS names of their `api` addresses, and the firewalls between them"
    )
