"""Routes for administering users."""

from __future__ import annotations

from functools import partial
from typing import Final

from api.access.identity.common_passwords import refuse_common
from api.access.identity.hash_queue import authenticated_requester
from api.access.identity.permissions import P, any_of, permissions_of_key
from api.base.errors import Forbidden, Refused
from api.base.schemas import admin as schemas
from api.operations.commands import admin as admin_commands
from api.operations.responses import admin as admin_views
from api.rest.admin.blocks import change_block
from api.rest.identity import customers
from api.rest.identity.auth import register_user
from api.rest.identity.recent_login import STAFF, grants_staff_role, require_recent_login
from api.rest.route import Call, Result, Route, read, write
from node.exchange import rejects
from node.exchange.commands import ChangePassword, ChangePasswordEndKeys, Command, LiftDelays, SetPassword
from node.exchange.identity.users import User
from node.exchange.types import UserStatus

VIEW: Final = any_of(P.VIEW_USERS)
CREATE: Final = any_of(P.CREATE_USER)
ROLES: Final = any_of(P.MODIFY_USER_ROLE)
FREEZE: Final = any_of(P.FREEZE_USER, P.MANAGE_CUSTOMERS)


async def users(call: Call) -> Result:
    """List all users, oldest first."""
    query: schemas.UserQuery = call.query
    sought = query.search.casefold()

    def wanted(user: User) -> bool:
        return (
            query.status in ("", admin_views.USER_STATUSES[user.status])
            and query.start_ns <= user.created_ns <= query.end_ns
            and any(sought in name.casefold() for name in (user.user_id, user.username, user.real_name))
        )

    total = None if query.status or query.bounded or sought else len(call.context.machine.users)
    scanner = call.services.scanner
    return Result(await scanner.page("users", scanner.users(), query, admin_views.user_row, wanted, total))


async def names(call: Call) -> Result:
    """Look up the people behind account ids and user ids. Unknown ids are left out."""
    query: schemas.NamesQuery = call.query
    machine = call.context.machine
    rows = []
    for wanted in dict.fromkeys(part.strip() for part in query.ids.split(",")):
        if (account := machine.accounts.get(wanted)) is not None:
            found, name = account.user, admin_views.owner_name(account)
        elif (found := machine.users.get(wanted)) is not None:
            name = found.real_name or found.username
        else:
            continue
        rows.append({"id": wanted, "user_id": found.user_id, "username": found.username, "name": name})
    return Result({"names": rows})


def _named(call: Call) -> User:
    user_id = call.path["user_id"]
    user = call.context.machine.users.get(user_id)
    if user is None:
        raise Refused(rejects.USER_NOT_FOUND, f"user_id {user_id!r}", zh=user_id)
    return user


async def user(call: Call) -> Result:
    """Get one user. Secrets are omitted."""
    return Result(admin_views.user_row(_named(call)))


async def create(call: Call) -> Result:
    """Create a user with the given roles.

    From rules level 15, a Trader needs no password. An API key with the scope `manage` creates only such users, and
    sets no email address. For the role Admin, RiskManager, Settlement or Analyst, send `own_password` unless you logged
    in within the last ten minutes.
    """
    body: schemas.CreateUser = call.body
    is_customer = body.password is None and not body.email and set(body.roles) == {"Trader"}
    if not is_customer and not call.principal.may(P.CREATE_USER):
        raise Forbidden(
            "an API key can create only a Trader without a password or an email address",
            zh="密钥只能创建没有密码和邮箱的交易员",
        )
    if body.password is None:
        return await customers.create(call, body)
    if grants_staff_role(body.roles):
        await require_recent_login(call, "creating a member of staff", body.own_password, body.code)
    return await register_user(call, body, partial(admin_commands.create_user, call.principal))


async def roles(call: Call) -> Result:
    """Replace a user's roles and revoke all their tokens. Their API keys stay, and gain no rights.

    From rules level 13, a user who may no longer trade loses their resting opening orders. Stop losses stay.
    To grant Admin, RiskManager, Settlement or Analyst, send `own_password` unless you logged in within the last ten
    minutes. Taking Admin away suspends the keys that the user has issued to customers.
    """
    body: schemas.SetRoles = call.body
    user = _named(call)
    if grants_staff_role(body.roles, user.roles):
        await require_recent_login(call, "granting a role of staff", body.own_password, body.code)
    if not call.context.machine.rules.caps_key_roles:
        _check_no_key_widens(call, user, admin_commands.role_mask(call.body.roles))
    return await call.submit(admin_commands.set_roles(call.principal, user.user_id, call.body))


def _check_no_key_widens(call: Call, user: User, new_roles: int) -> None:
    """Raise Refused if an API key would gain rights, at a rules level where keys follow their user's roles."""
    now_ns = call.context.clock.wall_ns()
    widened = [
        key.name
        for key in user.keys.values()
        if not 0 < key.expires_ns <= now_ns
        and permissions_of_key(new_roles, key.scopes) - permissions_of_key(user.roles, key.scopes)
    ]
    if widened:
        level = call.context.machine.rules.level
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"roles: at rules level {level}, these API keys of {user.username!r} would gain rights: "
            f"{', '.join(map(repr, widened))}; run `qaexchange upgrade`, or revoke them first",
            {"keys": widened},
            zh=f"当前规则级别为 {level}，该用户的密钥 {'、'.join(widened)} 会获得更多权限；请先升级或撤销这些密钥",
        )


async def freeze(call: Call) -> Result:
    """Freeze a user, which blocks their logins, revokes their tokens and suspends the keys that they have issued."""
    return await _status(call, UserStatus.FROZEN)


async def unfreeze(call: Call) -> Result:
    """Unfreeze a user, so that they can log in again. This also ends a stop."""
    return await _status(call, UserStatus.ACTIVE)


async def delete(call: Call) -> Result:
    """Delete a user permanently and close their accounts, which must be empty."""
    command = admin_commands.set_user_status(call.principal, _named(call).user_id, UserStatus.DELETED, "")
    return await call.submit(command)


async def _status(call: Call, status: UserStatus) -> Result:
    body: schemas.Reason = call.body
    command = admin_commands.set_user_status(call.principal, _named(call).user_id, status, body.reason)
    return await change_block(call, command)


async def reset_password(call: Call) -> Result:
    """Set a new password for a user, revoke their tokens and API keys, and suspend the keys that they have issued.

    If the user has the role Admin, RiskManager, Settlement or Analyst, send `own_password` unless you logged in within
    the last ten minutes.
    """
    body: schemas.ResetPassword = call.body
    named = _named(call)
    caller = call.principal.user
    generation = caller.generation
    await refuse_common("new_password", body.new_password, named.username)
    if named.roles & STAFF:
        await require_recent_login(call, "resetting the password of staff", body.own_password, body.code)
    password_hash = await call.services.passwords.hash(body.new_password, authenticated_requester(caller, call.origin))
    call.check_again()
    command: Command = SetPassword(named.user_id, password_hash, caller.user_id)
    rules = call.context.machine.rules
    if named is caller and rules.checks_askers:
        command = ChangePasswordEndKeys(named.user_id, password_hash, caller.user_id, generation)
    elif rules.keeps_logins:
        command = ChangePassword(named.user_id, password_hash, caller.user_id, generation)
    return await call.submit(command)


async def lift_delays(call: Call) -> Result:
    """Clear the waiting time that failed logins have imposed on a user."""
    return await call.submit(LiftDelays(_named(call).user_id, call.principal.user_id))


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/users", VIEW, users, query=schemas.UserQuery),
    read("/admin/users/<user_id>", VIEW, user),
    read("/admin/names", VIEW, names, query=schemas.NamesQuery),
    write("POST", "/admin/users", any_of(P.CREATE_USER, P.MANAGE_CUSTOMERS), create, schemas.CreateUser),
    write("POST", "/admin/users/<user_id>/roles", ROLES, roles, schemas.SetRoles),
    write("POST", "/admin/users/<user_id>/freeze", FREEZE, freeze, schemas.Reason),
    write("POST", "/admin/users/<user_id>/unfreeze", FREEZE, unfreeze, schemas.Reason),
    write("POST", "/admin/users/<user_id>/reset-password", CREATE, reset_password, schemas.ResetPassword),
    write("POST", "/admin/users/<user_id>/lift-delays", any_of(P.FREEZE_USER), lift_delays),
    write("DELETE", "/admin/users/<user_id>", FREEZE, delete),
)
