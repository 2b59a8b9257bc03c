"""Decides from the nodes' status whether a user's command has had an effect on the node that it was aimed at."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from node.host.status.cluster_status import Overview

LOOKS_MIN: Final = 3  # in a row; a healthy node on a busy machine can miss a poll


class Effect:
    """Follows the status of a cluster that was whole in the overview `before`."""

    def __init__(self, node: str, before: Overview, *, hits_all: bool = False) -> None:
        self._hits_all = hits_all
        self._node = node
        self._has_led = before.leader is not None and before.leader.node == node
        self._looks = 0

    def evidence(self, now: Overview) -> str:
        """Take the next overview. Return the effect that is now certain, or an empty string."""
        if self._has_led and now.leader is not None and now.leader.node != self._node:
            return f"{now.leader.node} took over from {self._node}"
        symptom = _symptom(self._node, now, self._hits_all)
        self._looks = self._looks + 1 if symptom else 0
        return symptom if self._looks >= LOOKS_MIN else ""


def not_rebooted(nodes: Sequence[str], before: Overview, after: Overview) -> list[str]:
    """Return the nodes whose machines are not known to have started again between two overviews."""
    old = {view.node: view.boot_id for view in before.views}
    rebooted = {view.node for view in after.views if view.boot_id not in ("", old.get(view.node, view.boot_id))}
    return [node for node in nodes if node not in rebooted]


def _symptom(node: str, now: Overview, hits_all: bool) -> str:
    result = now.result_for(node)
    if result.view is None:
        is_proof = bool(now.views) or hits_all  # otherwise this machine may have lost its network
        return f"{node} does not answer ({result.problem})" if is_proof else ""
    if result.view.stalls:
        return f"{node} reports: {result.view.stalls[0]}"
    if result.view.leader is None:
        return f"{node} has no leader"
    if result.view.role == "leader" and not (result.view.can_commit or result.view.sheds):
        return f"{node} leads, but cannot commit"
    if node in now.member_faults:
        return f"the leader does not count {node}: {now.member_faults[node]}"
    return ""
