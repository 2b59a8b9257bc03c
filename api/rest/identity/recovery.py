"""The route that resets a locked-out administrator's password. The caller must have a node's secret keys."""

from __future__ import annotations

from typing import Final

from api.access.identity.common_passwords import refuse_common
from api.access.identity.hash_queue import authenticated_requester
from api.access.identity.permissions import Allow, P, permissions_of
from api.access.identity.tokens import NO_GRANT
from api.base.errors import Refused
from api.base.schemas import admin as admin_schemas
from api.operations.responses import objects as render
from api.rest.identity.auth import token_of
from api.rest.identity.logins import sessions_of
from api.rest.route import Call, Result, Route, write
from node.exchange import rejects
from node.exchange.commands import Command, EndFactor, EndKey, LiftDelays, RecordAccess, RecordLogin, SetPassword
from node.exchange.identity.users import User
from node.exchange.types import Role, UserStatus


async def recover(call: Call) -> Result:
    """Set a new password for an administrator and log them in.

    Their sessions and API keys are revoked, the keys that they issued are suspended, and any login delay is lifted. The
    response names what was revoked, and the other administrators. The audit trail records the requesting node and
    address.
    """
    body: admin_schemas.RecoverPassword = call.body
    user = await call.services.names.find(body.username)
    if user is None:
        raise Refused(rejects.USER_NOT_FOUND, f"username {body.username!r}", zh=body.username)
    _check_administrator(user)
    await refuse_common("new_password", body.new_password, user.username)
    password_hash = await call.services.passwords.hash(body.new_password, authenticated_requester(user, call.origin))
    _check_administrator(user)  # the roles or status may have changed during hashing
    by_place = call.context.machine.rules.keeps_logins
    about = f"with the secrets of node {call.member}"
    commands: list[Command] = [
        RecordAccess("password recovery", user.user_id, detail=about),
        SetPassword(user.user_id, password_hash),
        LiftDelays(user.user_id) if by_place else RecordLogin(user.user_id, True),
    ]
    if body.end_second_factor and user.factor is not None:
        commands.append(EndFactor(user.user_id, "", 0))
    generation = user.generation + sum(isinstance(command, SetPassword | EndFactor) for command in commands)
    sessions, keys = sessions_of(call, user), dict(user.keys)
    results = await call.submit_all(commands)
    for result in results:
        if isinstance(result, Exception):
            raise result
    reset = results[1]
    assert isinstance(reset, Result)
    keys |= user.keys
    if user.keys:  # below rules level 16, the reset itself keeps them
        await call.submit_all([EndKey(user.user_id, key_id) for key_id in user.keys])
    others = [other for other in _administrators(call) if other is not user]
    data = {
        **token_of(call, user, NO_GRANT, generation),
        **render.user_body(user),
        "revoked_sessions": sessions,
        "revoked_keys": [key.name for key in keys.values()],
        "suspended_keys": reset.data.get("suspended_keys", 0),
        "created_administrators": [other.username for other in others if other.made_admin_by == user.user_id],
        "other_administrators": [other.username for other in others if other.made_admin_by != user.user_id],
    }
    return Result(data, reset.receipt)


def _administrators(call: Call) -> list[User]:
    users = call.context.machine.users.values()
    return [user for user in users if user.roles & Role.ADMIN and user.status != UserStatus.DELETED]


def _check_administrator(user: User) -> None:
    """Raise Refused unless the user is an active administrator."""
    if P.CREATE_USER not in permissions_of(user.roles):
        raise Refused(
            rejects.BAD_USER_PARAMETERS,
            f"username {user.username!r} is not an administrator; ask an administrator to reset the password",
            zh=f"{user.username} 不是管理员，请联系管理员重置密码",
        )
    if user.status != UserStatus.ACTIVE:
        raise Refused(rejects.USER_FROZEN, f"username {user.username!r}", zh=user.username)


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/password-recovery", Allow(nodes=True), recover, admin_schemas.RecoverPassword),
)
