"""Routes for customers, whom a back end runs with one API key (docs/integrating.md)."""

from __future__ import annotations

from typing import Final

from api.access.identity import api_keys, email_addresses
from api.access.identity.permissions import P, any_of
from api.base.errors import Forbidden, Malformed, Refused
from api.base.schemas import admin as schemas
from api.operations.commands import admin as admin_commands
from api.rest.admin.blocks import change_block
from api.rest.identity import key_terms
from api.rest.route import Call, Result, Route, write
from node.exchange import rejects
from node.exchange.commands import CreateUser, IssueKey, StopUser
from node.exchange.identity.customers import TRADER
from node.exchange.identity.users import User
from node.exchange.types import OrderSource

MANAGE: Final = any_of(P.MANAGE_CUSTOMERS)


async def create(call: Call, body: schemas.CreateUser) -> Result:
    """Create a Trader without a password."""
    key_terms.check_level(call, "a user without a password")
    if admin_commands.role_mask(body.roles) != TRADER:
        raise Malformed(
            f"password: required for the roles {', '.join(body.roles)}; only a Trader can do without one",
            zh="只有交易员可以不设密码",
        )
    email_addresses.checked(body.email)
    name = await call.services.names.for_registration(body.username, body.request_id)
    caller = call.principal.user
    call.check_again()
    command = CreateUser(
        name, "", TRADER, body.request_id, body.phone, body.email, body.real_name, caller.user_id, caller.generation
    )
    created = await call.submit(command)
    if created.data.get("repeated") and call.context.machine.usernames[name].password_hash:
        detail = f"request_id {body.request_id!r} belongs to a user who has a password"
        raise Refused(rejects.REQUEST_ID_REUSED, detail, zh="该请求编号对应的用户已设有密码")
    return created


async def issue_key(call: Call) -> Result:
    """Issue an API key for a customer who has no password. The key appears only in this response.

    If the customer has a key with this name, the new key replaces it. So repeat the request if its response is lost,
    and keep the last key. Call it with an API key that has the scope `manage`, not with a login. That key can grant
    `withdraw` only if it has that scope too. Needs rules level 15.
    """
    body: schemas.IssueKey = call.body
    principal = call.principal
    key_terms.check_level(call, "issuing a key")
    if not principal.claims.grant.key_id:
        raise Forbidden(
            "only an API key with the scope `manage` can issue a customer's key, so that both can be revoked together; "
            "create one with `qaexchange key create NAME --scope manage`, and use it in place of your login",
            zh="只有具备 manage 权限的 API 密钥才能为客户签发密钥，以便日后一并撤销。请创建这样的密钥，并用它代替登录",
        )
    if "withdraw" in body.scopes and not principal.may(P.DEPOSIT_WITHDRAW):
        raise Forbidden(
            "scopes: your API key cannot grant `withdraw`, because it lacks that scope",
            zh="您的密钥没有出金权限，不能授予该权限",
        )
    key_terms.check_addresses(body.addresses)
    user_id = _named(call).user_id
    new_key = api_keys.make(user_id, call.context.security.random_bytes)
    command = IssueKey(
        user_id,
        new_key.key_id,
        body.name,
        new_key.digest,
        key_terms.scope_mask(body.scopes),
        key_terms.expiry_ns(call, body.days, body.expires_ns),
        list(body.addresses),
        principal.user_id,
    )
    issued = await call.submit(command)
    return Result({**issued.data, "key": new_key.text}, issued.receipt)


async def stop(call: Call) -> Result:
    """Freeze a user, block closing orders too, and cancel all of the user's orders and conditional orders.

    Positions stay, and lose their stop losses. Unfreezing the user ends the stop. Needs rules level 15.
    """
    body: schemas.Reason = call.body
    key_terms.check_level(call, "stopping a user")
    user = _named(call)
    stopped = await change_block(call, StopUser(user.user_id, body.reason, call.principal.user_id))
    stopped.data["orders_left"] = _orders_left(user)
    return stopped


def _orders_left(user: User) -> int:
    """Count a stopped user's orders and conditional orders that the exchange has yet to cancel."""
    forced = 0
    for account in user.accounts.values():
        if account.liquidating:
            forced += sum(order.source == OrderSource.LIQUIDATION for order in account.live.values())
    return user.live_orders - forced + user.waiting_conditionals


def _named(call: Call) -> User:
    return call.principal.user_of(call.context.machine, call.path["user_id"], P.MANAGE_CUSTOMERS)


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/admin/users/<user_id>/keys", MANAGE, issue_key, schemas.IssueKey),
    write("POST", "/admin/users/<user_id>/stop", MANAGE, stop, schemas.Reason, relief=True),
)
