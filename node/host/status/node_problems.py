"""Reads a node's problems from its status, for `status`, `doctor` and `up`. New kinds need no code here."""

from __future__ import annotations

from typing import Final

from node.host.status.cluster_status import NodeView
from qaexchange.bodies.admin.cluster import Problem

# Several nodes report these, so `Overview.member_faults` and `config_warnings` show each of them once.
_MERGED: Final = ("member_unheard", "member_unsynced", "config_edit")


def problems_of(view: NodeView) -> list[Problem]:
    return [problem for problem in view.problems if problem.kind not in _MERGED]
