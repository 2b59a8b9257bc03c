"""Asks for the password again before a request grants access that would outlive a stolen token."""

from typing import Final

from api.base.errors import PERMISSION_DENIED, ApiError, Unauthenticated
from api.base.schemas.admin import RoleName
from api.operations.commands.admin import role_mask
from api.rest.route import Call
from api.services.logins import check_password
from node.exchange.identity.users import User
from node.exchange.types import Role

RECENT_LOGIN_S: Final = 10 * 60
STAFF: Final = int(Role.ADMIN | Role.RISK_MANAGER | Role.SETTLEMENT | Role.ANALYST)  # they see other users' accounts


def grants_staff_role(names: list[RoleName], held: int = 0) -> bool:
    """Return True if a user with the roles `held` would gain a role of staff. Admin includes all the others."""
    return not held & Role.ADMIN and bool(role_mask(names) & STAFF & ~held)


def needs_password(call: Call) -> bool:
    """Return True if the caller's login is not recent enough. A refresh does not count as a login."""
    login_age_s = call.services.tokens.now_s() - call.principal.claims.grant.since_s
    return call.context.settings.password_for_keys or login_age_s > RECENT_LOGIN_S


async def require_recent_login(call: Call, action: str, password: str, code: str, field: str = "own_password") -> None:
    """Raise ApiError unless the caller has logged in recently, or has sent the right password in `field`."""
    if password:
        await reauthenticate(call, password, code)
    elif needs_password(call):  # not 401: the token is valid, and clients would log in again
        raise ApiError(
            PERMISSION_DENIED,
            f"{action} requires `{field}`, and `code` if you use two-factor authentication",
            details={"needs": "password"},
            zh="此操作需要输入您的密码；已启用双重验证的还需输入验证码",
        )


async def reauthenticate(call: Call, password: str, code: str) -> User:
    """Check the caller's password, and their two-factor code if they use one, and return the user."""
    principal = call.principal
    principal.reject_api_key()
    user, generation = principal.user, principal.user.generation
    await check_password(call.services, user, password, call.origin, code=code, requester=user)
    if user.generation != generation or not principal.is_valid:
        raise Unauthenticated("the password or the session changed during this request")
    return user
