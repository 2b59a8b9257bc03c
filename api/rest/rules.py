"""The route that upgrades the cluster to a newer version of the trading rules (rules level).

The upgrade is permanent, and every member must support the new version.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Annotated, Any, Final

from msgspec import Meta

from api.access.identity.permissions import P, any_of
from api.base.errors import RULES_UNKNOWN, ApiError, Refused
from api.base.ports import MemberRules
from api.base.schemas.trading import Body
from api.context.parts import ApiContext
from api.operations.responses.issued_keys import LISTED_MAX, to_be_suspended
from api.rest.route import Call, Result, Route, write
from node.exchange import rejects
from node.exchange.commands import RaiseRules
from node.exchange.levels.rules import LEVELS, NEWEST, Rules

log = logging.getLogger(__name__)


class SetRules(Body, frozen=True, kw_only=True):
    """A request to activate a newer version of the exchange's rules. `level` defaults to the newest that the leader
    supports.
    """

    # The rules level to reach; by default the leader's newest. It cannot be lowered again.
    level: Annotated[int, Meta(ge=1, le=1_000_000)] | None = None


def shown(context: ApiContext) -> dict[str, Any]:
    """Describe the version of the trading rules in use, and any available upgrade, for `GET /api/cluster`."""
    level = context.machine.rules.level
    following = "the cluster is at the newest rules level that this release supports"
    if level < NEWEST.level:
        following = (
            f"once every node runs qaexchange {NEWEST.release} or later, `qaexchange upgrade` raises the rules to "
            f"level {NEWEST.level}"
        )
    return {"level": level, "known": NEWEST.level, "next": following}


async def raise_rules(call: Call) -> Result:
    """Upgrade the cluster to a newer version of the trading rules (rules level).

    Every member must support it. Versions are activated one at a time, and this cannot be undone. The
    response names the customers' keys that the switch has suspended.
    """
    body: SetRules = call.body
    context = call.context
    level = body.level or NEWEST.level
    before = context.machine.rules.level
    if level > NEWEST.level:
        raise ApiError(
            RULES_UNKNOWN,
            f"rules level {level}: {context.node} runs {context.release}, which supports up to level {NEWEST.level}",
            zh=f"节点 {context.node} 最高支持级别 {NEWEST.level}",
        )
    if level < before:
        raise Refused(
            rejects.BAD_RULES_LEVEL,
            f"rules level {level}: the cluster is already at level {before}, and the level cannot be lowered",
            zh=f"当前级别为 {before}，不能降级",
        )
    following = LEVELS[before:level]
    if following:
        check(following[-1], await context.monitoring.ask_members())
        if context.machine.settlements.running is not None:
            # The exchange would reject the command, and an older release could never get past that log entry.
            raise Refused(
                rejects.SETTLEMENT_IN_PROGRESS,
                "the rules level cannot be raised during a settlement; retry when it has finished",
                zh="请在结算完成后再提升规则级别",
            )
    for rules in following:
        call.check_again()
        await call.submit(RaiseRules(rules.level, rules.release, call.principal.user_id))
        log.warning("rules raised to level %d, requested by user %s", rules.level, call.principal.user_id)
    data = {"level": context.machine.rules.level, "raised_from": before, "release": context.release}
    suspended = to_be_suspended(context.machine, LEVELS[before - 1], context.machine.rules)
    return Result({**data, "suspended_keys": len(suspended), "first_suspended_keys": suspended[:LISTED_MAX]})


def check(rules: Rules, members: Sequence[MemberRules]) -> None:
    """Raise ApiError if any cluster member does not support the given version of the rules, or did not reply.

    The error names all such members.
    """
    behind = [member for member in members if member.known < rules.level]
    if behind:
        problems = "; ".join(map(_describe_problem, behind))
        raise ApiError(
            RULES_UNKNOWN,
            f"rules level {rules.level} needs qaexchange {rules.release} on every member: {problems}. Upgrade them, "
            "or remove them from the cluster",
            details={"level": rules.level, "release": rules.release, "members": [member.name for member in behind]},
            zh=f"请先将 {'、'.join(member.name for member in behind)} 升级到 {rules.release} 或移出集群",
        )


def _describe_problem(member: MemberRules) -> str:
    if member.known:
        return f"{member.name} runs {member.release}, which supports up to level {member.known}"
    return f"{member.name} {member.problem}"


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/cluster/rules", any_of(P.MANAGE_CLUSTER), raise_rules, SetRules),
)
