"""Turns the other members' answers over HTTP into faults for `consensus.leadership.successors`.

Raft links without TLS carry no reports of faults.
"""

from __future__ import annotations

from collections.abc import Sequence

from api.base.ports import MemberRules
from consensus.leadership.successors import DISK_FAULTS, Fault, KnownFaults


def faults_of(members: Sequence[MemberRules]) -> KnownFaults:
    known = {}
    for member in members:
        faults = list(DISK_FAULTS.get(member.room, ()))
        if member.problem:
            faults.append(Fault.API_CLOSED)
        if member.is_stalled:
            faults.append(Fault.HISTORY_STALLED)
        if not member.keeps_up:
            faults.append(Fault.HISTORY_BEHIND)
        known[member.name] = faults
    return known
