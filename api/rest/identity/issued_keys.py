"""Routes that decide about the keys that an administrator has issued to customers (docs/keys.md)."""

from typing import Final

from api.access.identity.permissions import P, any_of
from api.base.errors import Refused
from api.base.schemas import admin as schemas
from api.rest.identity.recent_login import require_recent_login
from api.rest.route import Call, Result, Route, write
from node.exchange import rejects
from node.exchange.commands import EndIssuedKeys, TakeOverKeys

ADMINISTER: Final = any_of(P.FREEZE_USER)


async def take_over(call: Call) -> Result:
    """Take over all keys that a user has issued to customers. Suspended keys work again, and now depend on you.

    That user may have kept copies of them. Send `own_password` unless you logged in within the last ten minutes. Needs
    rules level 16.
    """
    body: schemas.OwnPassword = call.body
    issuer_id = _issuer_id(call)
    await require_recent_login(call, "taking over keys", body.own_password, body.code)
    call.check_again()
    caller = call.principal.user
    return await call.submit(TakeOverKeys(issuer_id, caller.user_id, caller.generation))


async def revoke(call: Call) -> Result:
    """Revoke all keys that a user has issued to customers, and close their connections. Needs rules level 16."""
    return await call.submit(EndIssuedKeys(_issuer_id(call), call.principal.user_id))


def _issuer_id(call: Call) -> str:
    """Return the id of the user in the path, who may be deleted. Raises Refused, also below rules level 16."""
    machine = call.context.machine
    if not machine.rules.suspends_issued_keys:
        level = machine.rules.level
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"this request needs rules level 16, but the cluster is at level {level}; run `qaexchange upgrade`",
            zh=f"此操作需要规则级别 16，当前级别为 {level}，请运行 `qaexchange upgrade`",
        )
    return call.principal.user_of(machine, call.path["user_id"], P.VIEW_USERS).user_id


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/users/<user_id>/issued-keys/take-over", ADMINISTER, take_over, schemas.OwnPassword),
    write("DELETE", "/admin/users/<user_id>/issued-keys", ADMINISTER, revoke),
)
