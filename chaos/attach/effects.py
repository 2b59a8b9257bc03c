"""Decides from the nodes' status whether a user's command has had an effect on the node that it was aimed at."""

from __future__ import annotations

from typing import Final

from node.host.status.cluster_status import Overview

LOOKS_MIN: Final = 3  # in a row; a healthy node on a busy machine can miss a poll


class Effect:
    """Follows the status of a cluster that was whole in the overview `before`."""

    def __init__(self, node: str, before: Overview) -> None:
        self._node = node
        self._has_led = before.leader is not None and before.leader.node == node
        self._looks = 0

    def evidence(self, now: Overview) -> str:
        """Take the next overview. Return the effect that is now certain, or an empty string."""
        if self._has_led and now.leader is not None and now.leader.node != self._node:
            return f"{now.leader.node} took over from {self._node}"
        symptom = _symptom(self._node, now)
        self._looks = self._looks + 1 if symptom else 0
        return symptom if self._looks >= LOOKS_MIN else ""


def _symptom(node: str, now: Overview) -> str:
    result = now.result_for(node)
    if result.view is None:
        is_only_one = bool(now.views) or len(now.results) == 1  # otherwise this machine may have lost its network
        return f"{node} does not answer ({result.problem})" if is_only_one else ""
    if result.view.stalls:
        return f"{node} reports: {result.view.stalls[0]}"
    if result.view.leader is None:
        return f"{node} has no leader"
    if result.view.role == "leader" and not (result.view.can_commit or result.view.sheds):
        return f"{node} leads, but cannot commit"
    if node in now.member_faults:
        return f"the leader does not count {node}: {now.member_faults[node]}"
    return ""
