"""Decides whether a member can leave the cluster without taking the last copy of history rows with it.

The Raft log cannot tell: a node that starts from a snapshot votes at once, and fetches the older rows afterwards.
"""

from __future__ import annotations

from collections.abc import Mapping

from api.base.ports import MemberHistory


def removal_problem(
    leaving: str, members: Mapping[str, MemberHistory | None], leader: MemberHistory, *, new_disk: bool = False
) -> str:
    """Return why removing the member `leaving` may lose history rows, or an empty string if it is safe.

    `members` has every member's report, or None if it did not respond. `leader` is the leader's report from before the
    others were asked. `new_disk` means that the node comes back under its name, because its disk is lost.
    """
    own = members[leaving]
    if new_disk and (own is None or not own.applied_index):
        return ""  # its rows are gone already
    reasons = {name: _lacks(member, leaving, leader) for name, member in members.items() if name != leaving}
    if not all(reasons.values()):
        return ""
    advice = (
        "Try again when another member has them; `qaexchange node list` shows what each member lacks"
        if own is not None
        else f"{leaving} does not respond; start it, so that the others can fetch the rows"
    )
    others = "; ".join(f"{name} {why}" for name, why in reasons.items())
    return (
        f"{leaving} may have the only copy of history rows: {others}. {advice}. To give up those rows, use "
        "--accept-history-loss (`accept_history_loss` in the API)"
    )


def _lacks(member: MemberHistory | None, leaving: str, leader: MemberHistory) -> str:
    """Return why a remaining member may lack rows that the leaving one has, or an empty string."""
    if member is None:
        return "does not respond"
    if member.applied_index < leader.applied_index or member.membership_version < leader.membership_version:
        return f"is still catching up with the log, at entry {member.applied_index}"
    if not member.gaps or leaving not in member.sources:
        return ""
    return f"lacks {describe_gaps(member)}"


def describe_gaps(member: MemberHistory) -> str:
    return f"history rows of log entries {min(member.gaps)[0]} to {max(last for _, last in member.gaps)}"
