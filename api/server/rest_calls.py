"""Backend operations that reuse REST code: logins, transfers, password changes and conditional orders."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import Any, Final

from api.access.audit.origin import origin_of
from api.access.identity.principal import Principal
from api.access.limits.dead_credentials import checking_login
from api.base.errors import ApiError, Forbidden, Refused, Unauthenticated
from api.base.schemas import admin as admin_schemas
from api.base.schemas import trading as trading_schemas
from api.rest.identity import auth
from api.rest.route import Call, Handler, Result
from api.rest.trading import account, conditional
from api.services import logins
from api.services.shared import Services
from api.services.tickets import Tickets
from api.socket_backend import queries as backend_queries
from api.socket_backend.access import deny
from api.socket_backend.values import LoginResult, caller_of
from consensus.errors import ConsensusError
from node.exchange import rejects
from node.exchange.funds.ledger import Account
from node.exchange.types import UserStatus
from qaexchange.bodies.credentials import trim

CLIENT: Final = "DIFF"
ACTIVE: Final = int(UserStatus.ACTIVE)
# TqSdk's extra simulated accounts log in with a ticket followed by the account's number, starting at 1. The
# ticket's signature has 43 characters with a shared key (HS256), and 86 with a node's own key (Ed25519).
_NUMBERED: Final = re.compile(r"(?P<ticket>[^.]+\.[^.]+\.(?:[A-Za-z0-9_-]{43}){1,2})(?P<number>[0-9]{3})")
_NUMBERED_PASSWORD: Final = "shinnytech"  # noqa: S105 (a placeholder that TqSdk sends)
_RULES: Final = {route.handler: route.allow for route in (*account.ROUTES, *auth.ROUTES, *conditional.ROUTES)}


class RestCalls:
    """Runs the socket operations that reuse REST handlers, such as logins and transfers.

    Set `services` before first use. It cannot be a constructor argument, because the two objects refer to each other.
    """

    def __init__(self) -> None:
        self._operations: dict[type, Callable[[Any], Awaitable[Any]]] = {
            backend_queries.LogIn: self._log_in,
            backend_queries.MoveMoney: self._move_money,
            backend_queries.ChangePassword: self._change_password,
            backend_queries.PlaceConditional: self._place_conditional,
            backend_queries.CancelConditional: self._cancel_conditional,
        }

    @property
    def services(self) -> Services:
        return self._services

    @services.setter
    def services(self, services: Services) -> None:
        self._services = services
        self._tickets = Tickets(services)

    def identify(self, token: str, address: str) -> Principal:
        """Return the user that an access token, API key or TqSdk login ticket belongs to. Raises Unauthenticated."""
        return self._tickets.principal(token, address)

    async def run(self, operation: Any) -> Any:
        """Run a WebSocket request that reuses REST code, such as a login or a transfer. Raises ApiError or
        ConsensusError.
        """
        return await self._operations[type(operation)](operation)

    def record_denial(self, denial: backend_queries.RecordDenial) -> None:
        caller = denial.caller
        origin = origin_of(caller.address, caller.key_id)
        self._services.audit_trail.refused(caller.user_id, denial.request, denial.reason, origin)

    async def _call(self, aid: str, handler: Handler, operation: Any, body: Any = None, **path: str) -> Result:
        """Run a REST handler for the DIFF request `aid`, under the access rule of its route."""
        caller = operation.caller
        principal = Principal(self._services.context.machine.users[caller.user_id], caller.claims)
        call = Call(self._services, principal, path, trading_schemas.IdempotentQuery(), body, operation.address)
        try:
            principal.require(_RULES[handler])
            return await handler(call)
        except Forbidden as error:
            deny(self._services.backend, caller, f"{CLIENT} {aid}", error)

    async def _place_conditional(self, operation: backend_queries.PlaceConditional) -> None:
        await self._call("insert_condition_order", conditional.place, operation, operation.order)

    async def _cancel_conditional(self, operation: backend_queries.CancelConditional) -> None:
        number = operation.conditional_order_id
        await self._call("cancel_condition_order", conditional.cancel, operation, conditional_order_id=number)

    async def _move_money(self, operation: backend_queries.MoveMoney) -> None:
        body = trading_schemas.BankTransfer(
            account_id=operation.account_id, bank_id=operation.bank_id, amount=operation.amount
        )
        await self._call("req_transfer", account.transfer, operation, body)

    async def _change_password(self, operation: backend_queries.ChangePassword) -> None:
        body = admin_schemas.ChangePassword(old_password=operation.old_password, new_password=operation.new_password)
        await self._call("change_password", auth.password, operation, body)

    # Logins

    async def _log_in(self, operation: backend_queries.LogIn) -> LoginResult | None:
        try:
            return await self._enter(operation)
        except ConsensusError:
            return None

    async def _enter(self, operation: backend_queries.LogIn) -> LoginResult:
        services, password = self._services, operation.password
        name, slash, account_id = operation.user_name.partition("/")
        number = 0
        found = _NUMBERED.fullmatch(name)
        if found is not None and password == _NUMBERED_PASSWORD + found["number"]:
            await services.context.replica.read_now()  # a ticket revoked on another node must not work here
            with checking_login(services.rates, operation.address, found["ticket"]):
                principal, number = self.identify(found["ticket"], operation.address), int(found["number"])
        elif password.count(".") == 2 and trim(password).startswith("ey"):
            await services.context.replica.read_now()
            with checking_login(services.rates, operation.address, password):
                principal = self.identify(password, operation.address)
            if name not in (password, trim(password), principal.user.username, principal.user_id):
                raise Unauthenticated(f"the token does not belong to {name!r}")
        else:
            principal = await logins.log_in(services, name, password, operation.address, CLIENT)
            principal.require_factor()
        if principal.user.status != ACTIVE:
            raise Refused(rejects.USER_FROZEN, f"user name {principal.user.username!r}")
        chosen = _account(principal, account_id if slash else "", number)
        banks = [(bank.id, bank.name) for bank in services.context.policy.funding.banks]
        names = chosen.account_name, principal.user_id, principal.user.username
        taken = {account.account_name for account in principal.user.accounts.values() if not account.closed}
        taken.discard(chosen.account_name)
        aliases = tuple(name for name in names if name not in taken and not name.startswith("ACC_"))
        return LoginResult(caller_of(principal, operation.address), chosen.account_id, banks, aliases)


def _account(principal: Principal, account_id: str, number: int) -> Account:
    """Return the user's account `account_id`. If that id is empty, return the open account at position `number` (from
    0) in the user's list. Raises ApiError.
    """
    if account_id:
        return principal.own_account(account_id)
    opened = [one for one in principal.user.accounts.values() if not one.closed and not one.retired]
    if number >= len(opened):
        raise _no_account(principal, number + 1, len(opened))
    return opened[number]


def _no_account(principal: Principal, number: int, count: int) -> ApiError:
    return Refused(
        rejects.ACCOUNT_NOT_FOUND,
        f"account {number} was requested, but {principal.user.username} has {count} accounts; open one with POST "
        "/api/account/open or `qaexchange account open`",
    )
