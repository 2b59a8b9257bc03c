"""The authenticated caller. Identity comes only from a verified token or key, never from a path, query or body."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from api.access.identity import api_keys
from api.access.identity.permissions import Allow, Permission, permissions_of, permissions_of_key
from api.access.identity.tokens import Claims, Grant, Tokens
from api.base.errors import BAD_REQUEST, SECOND_FACTOR_MISSING, ApiError, Forbidden, Refused, Unauthenticated
from node.exchange import rejects
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.machine import Machine
from qaexchange.bodies.credentials import trim

ACCOUNTS_LISTED_MAX: Final = 20  # accounts listed in the error for a user id that has several accounts


@dataclass(frozen=True, slots=True)
class Principal:
    """An authenticated user. `user` refers to the exchange's live record of that user, so role and account changes show
    up in it at once.
    """

    user: User
    claims: Claims
    lacks_factor: bool = False  # two-factor authentication is required but not set up; only its setup is allowed

    @property
    def user_id(self) -> str:
        return self.user.user_id

    @property
    def permissions(self) -> frozenset[Permission]:
        """The permissions of the user's current roles, limited by the API key if one was used."""
        key_id = self.claims.grant.key_id
        if self.lacks_factor:
            return frozenset()
        if not key_id:
            return permissions_of(self.user.roles)
        key = self.user.keys.get(key_id)  # None if it was just revoked
        if key is None or key.suspension:
            return frozenset()
        return permissions_of_key(self.user.roles, key.scopes, key.roles)

    def may(self, permission: Permission) -> bool:
        return permission in self.permissions

    def require(self, allow: Allow) -> None:
        """Raise Forbidden, naming the required permissions, unless the route's access rule allows this user."""
        if not allow.self_service:
            self.require_factor()
        elif self.lacks_factor:
            return
        if allow.no_keys:
            self.reject_api_key()
        permissions = self.permissions
        if not allow.admits(permissions):
            self._reject_key_from_before_promotion(allow)
            require(permissions, allow, by_key=bool(self.claims.grant.key_id))

    def _reject_key_from_before_promotion(self, allow: Allow) -> None:
        """Raise Forbidden if the caller used an API key, and a new key with the same scopes would be allowed."""
        key = self.user.keys.get(self.claims.grant.key_id)
        if key is not None and allow.admits(permissions_of_key(self.user.roles, key.scopes)):
            raise Forbidden(
                f"API key {key.name!r} was created before you got the role that allows this; create a new key",
                zh=f"密钥“{key.name}”创建于您获得所需角色之前，请创建新密钥",
            )

    def require_factor(self) -> None:
        """Raise Forbidden if the user must set up two-factor authentication first."""
        if self.lacks_factor:
            detail = "use the settings page, or `qaexchange second-factor enable`"
            raise Forbidden(f"set up two-factor authentication first; {detail}", SECOND_FACTOR_MISSING)

    def reject_api_key(self) -> None:
        """Raise Forbidden if the caller used an API key, so that a leaked key cannot gain more access."""
        if self.claims.grant.key_id:
            raise Forbidden(
                "this action is not allowed with an API key; log in with your password",
                zh="密钥不能执行此操作，请用密码登录",
            )

    @property
    def is_valid(self) -> bool:
        """True unless the caller's credentials have been revoked since they were verified."""
        return self.claims.hold(self.user)

    # Another user's object gets the same error as one that does not exist.

    def user_of(self, machine: Machine, user_id: str, view_all: Permission) -> User:
        """Look up a user by id. Raises Refused (404) unless it is the authenticated user, or the authenticated user has
        the permission `view_all`.
        """
        user = machine.users.get(user_id)
        if user is None or (user is not self.user and not self.may(view_all)):
            raise Refused(rejects.USER_NOT_FOUND, f"user_id {user_id!r}", zh=user_id)
        return user

    def own_account(self, account_id: str | None, user_id: str | None = None) -> Account:
        """Return the authenticated user's account with the given id, or their only account if no account id is given.
        Raises ApiError.
        """
        name = account_id or user_id or self.user_id
        account = self._only_account(self.user) if name == self.user_id else self.user.accounts.get(name)
        if account is None and account_id and self.may(Permission.VIEW_ALL_ACCOUNTS):
            raise Refused(
                rejects.ACCOUNT_NOT_FOUND,
                f"account_id {name!r} is not one of your accounts; only its owner can do this",
                zh=f"{name} 不是您的账户，只有账户所有人可以执行此操作",
            )
        return _owned_by(account, name, user_id)

    def account_of(
        self, machine: Machine, account_id: str | None, view_all: Permission, user_id: str | None = None
    ) -> Account:
        """Look up the account that a request refers to. It must belong to the authenticated user, unless that user has
        the permission `view_all`.

        A user id selects that user's only account, and no id at all selects the authenticated user's. If both ids are
        given, the account must belong to the user. Raises Refused (404), or HTTP 400 if the user has several accounts.
        """
        if not self.may(view_all):
            return self.own_account(account_id, user_id)
        name = account_id or user_id or self.user_id
        user = machine.users.get(name)
        return _owned_by(machine.accounts.get(name) if user is None else self._only_account(user), name, user_id)

    def _only_account(self, user: User) -> Account:
        accounts = open_accounts(user)
        if len(accounts) == 1:
            return accounts[0]
        if not accounts:
            raise Refused(
                rejects.ACCOUNT_NOT_FOUND,
                f"user_id {user.user_id!r} has no open account",
                zh=f"用户 {user.user_id} 没有可用的账户",
            )
        message = f"user_id {user.user_id!r} has several accounts; name one with account_id"
        if user is not self.user and not self.may(Permission.VIEW_ALL_ACCOUNTS):
            raise ApiError(BAD_REQUEST, message, zh=f"用户 {user.user_id} 有多个账户，请指定其中一个")
        listed = [account.account_id for account in accounts[:ACCOUNTS_LISTED_MAX]]
        more = f" and {len(accounts) - len(listed)} more" if len(accounts) > len(listed) else ""
        raise ApiError(
            BAD_REQUEST,
            f"{message}: {', '.join(listed)}{more}",
            details={"account_ids": listed},
            zh=f"用户 {user.user_id} 有多个账户，请指定其中一个",
        )

    def order_of(self, machine: Machine, order_id: str | int, view_all: Permission) -> Order:
        """Look up an order by id. Raises Refused (404) unless it belongs to the authenticated user, or that user has
        the permission `view_all`.
        """
        order = machine.orders.get(order_number(order_id))
        if order is None or (order.account.user is not self.user and not self.may(view_all)):
            raise Refused(rejects.ORDER_NOT_FOUND, f"order_id {order_id!r}", zh=str(order_id))
        return order


def open_accounts(user: User) -> list[Account]:
    return [account for account in user.accounts.values() if not account.closed and not account.retired]


def _owned_by(account: Account | None, name: str, user_id: str | None) -> Account:
    """Return the account if it exists and belongs to `user_id`. Raises Refused otherwise.

    `user_id` may also hold the account's id, as qaexchange-rs clients send it.
    """
    if account is None:
        named = f"user_id {name!r} (an id, not a name)" if name == user_id else f"account_id {name!r}"
        raise Refused(rejects.ACCOUNT_NOT_FOUND, named, zh=name)
    if user_id not in (None, account.user.user_id, account.account_id):
        raise Refused(
            rejects.ACCOUNT_NOT_FOUND,
            f"account_id {name!r} does not belong to user_id {user_id!r}",
            zh=f"账户 {name} 不属于用户 {user_id}",
        )
    return account


def require(permissions: frozenset[Permission], allow: Allow, *, by_key: bool) -> None:
    """Raise Forbidden unless the user has at least one of the permissions that the route's access rule `allow` accepts.

    `by_key` is True if the caller used an API key, in which case the error also mentions the key's scopes.
    """
    if not allow.admits(permissions):
        who = "your API key's scopes or your roles" if by_key else "your roles"
        raise Forbidden(
            f"{who} do not allow this; it requires the permission {' or '.join(sorted(allow.any_of))}",
            zh=f"需要权限 {' 或 '.join(sorted(allow.any_of))}",
        )


def order_number(order_id: str | int) -> int:
    """Return the number in an order id such as "O0000000001" or "1". Return 0, which no order has, if it is invalid."""
    return numbered("O", order_id)


def numbered(letter: str, text: str | int) -> int:
    """Return the number in an id such as "O0000000042" or "42", or 0 if the id is malformed.

    A valid id is either the prefix `letter` followed by ten or more digits, or a bare number.

    >>> numbered("O", "O0000000042"), numbered("O", "42"), numbered("O", 42), numbered("O", "042")
    (42, 42, 42, 0)
    """
    text = str(text)
    if text.isascii() and text.isdecimal() and text[0] != "0" and len(text) <= 18:
        return int(text)
    digits = text[1:]
    if len(text) >= 11 and text[0] == letter and digits.isascii() and digits.isdecimal() and len(digits) <= 18:
        number = int(digits)
        return number if f"{letter}{number:010d}" == text else 0
    return 0


def bearer(authorization: str | None) -> str:
    """Return the token or API key in an `Authorization: Bearer` header. Raises Unauthenticated."""
    if authorization is None:
        raise Unauthenticated(
            "authentication is required: send the token from /api/auth/login as `Authorization: Bearer`"
        )
    scheme, _, token = authorization.partition(" ")
    if scheme.lower() != "bearer" or not token:
        raise Unauthenticated("the Authorization header must be `Bearer` followed by a token")
    return token.strip()


def authenticate(tokens: Tokens, machine: Machine, authorization: str | None, address: str) -> Principal:
    """Authenticate an `Authorization: Bearer` header sent from `address`. Raises Unauthenticated."""
    return identify(tokens, machine, bearer(authorization), address)


def identify(tokens: Tokens, machine: Machine, token: str, address: str) -> Principal:
    """Authenticate a token or API key. Raises Unauthenticated."""
    token = trim(token)
    if api_keys.is_key(token):
        return Principal(*api_keys.verify(token, machine.users, tokens.now_s(), address))
    user, claims = tokens.verify(token, machine.users)
    if claims.grant.key_id:
        api_keys.check(user.keys[claims.grant.key_id], tokens.now_s(), address)
    return Principal(user, claims, lacks_factor(machine, tokens, user, claims.grant))


def lacks_factor(machine: Machine, tokens: Tokens, user: User, grant: Grant) -> bool:
    """Return True if the session's user must set up two-factor authentication before doing anything else."""
    return machine.rules.has_factors and tokens.wants_factor(user, grant)
