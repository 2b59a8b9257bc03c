"""Permissions, and the roles and API key scopes that grant them. Anything not granted is denied."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum, auto
from functools import lru_cache
from typing import Final

from node.exchange.identity.credentials import SCOPE_MANAGE, SCOPE_READ, SCOPE_TRADE, SCOPE_WITHDRAW
from node.exchange.types import Role


class Permission(StrEnum):
    """An action that a role or an API key may be allowed to perform. Its value is the CamelCase name used in the
    API.
    """

    @staticmethod
    def _generate_next_value_(name: str, start: int, count: int, last_values: list[str]) -> str:
        return "".join(word.capitalize() for word in name.split("_"))

    TRADE = auto()
    CANCEL_ORDER = auto()
    MODIFY_ORDER = auto()
    BATCH_ORDER = auto()
    CONDITIONAL_ORDER = auto()
    TRANSFER = auto()
    VIEW_OWN_ACCOUNT = auto()
    VIEW_ALL_ACCOUNTS = auto()
    OPEN_ACCOUNT = auto()
    CLOSE_ACCOUNT = auto()
    FREEZE_ACCOUNT = auto()
    DEPOSIT_WITHDRAW = auto()
    VIEW_OWN_ORDERS = auto()
    VIEW_ALL_ORDERS = auto()
    VIEW_OWN_POSITIONS = auto()
    VIEW_ALL_POSITIONS = auto()
    VIEW_OWN_TRADES = auto()
    VIEW_ALL_TRADES = auto()
    VIEW_MARKET_DATA = auto()
    VIEW_KLINE = auto()
    VIEW_ORDERBOOK = auto()
    VIEW_RISK = auto()
    FORCE_LIQUIDATE = auto()
    EXECUTE_SETTLEMENT = auto()
    SET_SETTLEMENT_PRICE = auto()
    VIEW_SETTLEMENT_HISTORY = auto()
    VIEW_INSTRUMENTS = auto()
    CREATE_INSTRUMENT = auto()
    MODIFY_INSTRUMENT = auto()
    SUSPEND_RESUME_INSTRUMENT = auto()
    VIEW_USERS = auto()
    CREATE_USER = auto()
    MODIFY_USER_ROLE = auto()
    FREEZE_USER = auto()
    VIEW_MONITORING = auto()
    VIEW_AUDIT_LOGS = auto()
    MANAGE_ANNOUNCEMENTS = auto()
    VIEW_STATISTICS = auto()
    EXPORT_DATA = auto()
    MANAGE_CLUSTER = auto()  # not in qaexchange-rs, which has no cluster
    MANAGE_CUSTOMERS = auto()  # run the customers and halt the market, which an API key may do too


P = Permission  # shorthand for permission tables
_OWN_VIEWS: Final = frozenset(
    {P.VIEW_OWN_ACCOUNT, P.VIEW_OWN_ORDERS, P.VIEW_OWN_POSITIONS, P.VIEW_OWN_TRADES, P.VIEW_MARKET_DATA}
)
OF_ROLE: Final[dict[Role, frozenset[Permission]]] = {
    Role.ADMIN: frozenset(Permission),
    Role.TRADER: _OWN_VIEWS
    | {P.TRADE, P.CANCEL_ORDER, P.MODIFY_ORDER, P.BATCH_ORDER, P.CONDITIONAL_ORDER, P.TRANSFER, P.VIEW_KLINE},
    Role.ANALYST: _OWN_VIEWS | {P.VIEW_KLINE, P.VIEW_STATISTICS, P.EXPORT_DATA},
    Role.READ_ONLY: _OWN_VIEWS,
    Role.RISK_MANAGER: frozenset(
        {
            P.VIEW_ALL_ACCOUNTS, P.VIEW_ALL_ORDERS, P.VIEW_ALL_POSITIONS, P.VIEW_RISK, P.FORCE_LIQUIDATE,
            P.FREEZE_ACCOUNT, P.VIEW_AUDIT_LOGS, P.VIEW_MARKET_DATA, P.VIEW_KLINE, P.VIEW_STATISTICS,
        }
    ),
    Role.SETTLEMENT: frozenset(
        {
            P.EXECUTE_SETTLEMENT, P.SET_SETTLEMENT_PRICE, P.VIEW_SETTLEMENT_HISTORY, P.VIEW_ALL_ACCOUNTS,
            P.VIEW_ALL_POSITIONS, P.VIEW_MARKET_DATA,
        }
    ),
}  # fmt: skip

ROLE_NAMES: Final[dict[Role, str]] = {
    Role.ADMIN: "Admin",
    Role.RISK_MANAGER: "RiskManager",
    Role.SETTLEMENT: "Settlement",
    Role.TRADER: "Trader",
    Role.ANALYST: "Analyst",
    Role.READ_ONLY: "ReadOnly",
}  # in order of priority: a user's first role is the primary one


def role_names(mask: int) -> list[str]:
    """Return the names of the roles in a bit mask, highest-ranking role first.

    >>> role_names(0x81)
    ['Admin', 'Trader']
    """
    return [name for role, name in ROLE_NAMES.items() if mask & role]


@lru_cache(maxsize=256)
def permissions_of(mask: int) -> frozenset[Permission]:
    """Return the permissions granted by a bit mask of roles."""
    allowed: set[Permission] = set()
    for role, permissions in OF_ROLE.items():
        if mask & role:
            allowed |= permissions
    return frozenset(allowed)


# The permissions of each API key scope, further limited by the user's roles. The exchange itself limits `manage` to
# customers (`node.exchange.identity.key_checks`).
OF_SCOPE: Final[dict[int, frozenset[Permission]]] = {
    SCOPE_READ: frozenset(one for one in Permission if one.startswith("View")) | {P.EXPORT_DATA},
    SCOPE_TRADE: frozenset({P.TRADE, P.CANCEL_ORDER, P.MODIFY_ORDER, P.BATCH_ORDER, P.CONDITIONAL_ORDER}),
    SCOPE_WITHDRAW: frozenset({P.TRANSFER, P.DEPOSIT_WITHDRAW}),
    SCOPE_MANAGE: frozenset(
        {
            P.MANAGE_CUSTOMERS,
            P.OPEN_ACCOUNT,
            P.CLOSE_ACCOUNT,
            P.FREEZE_ACCOUNT,
            P.FORCE_LIQUIDATE,
            P.SET_SETTLEMENT_PRICE,
            P.EXECUTE_SETTLEMENT,
        }
    ),
}
SCOPE_NAMES: Final = {SCOPE_READ: "read", SCOPE_TRADE: "trade", SCOPE_WITHDRAW: "withdraw", SCOPE_MANAGE: "manage"}


@lru_cache(maxsize=256)
def permissions_of_key(roles: int, scopes: int, roles_at_creation: int = 0) -> frozenset[Permission]:
    """Return the permissions of an API key: those that its scopes allow, and that its user has now and had when the key
    was created. `roles_at_creation` is 0 if it was not recorded. Every key has the read scope.
    """
    allowed = (permissions for scope, permissions in OF_SCOPE.items() if scope & (scopes | SCOPE_READ))
    of_scopes = frozenset[Permission]().union(*allowed)
    return of_scopes & permissions_of(roles) & permissions_of(roles_at_creation or roles)


class Allow:
    """The access rule of an API route. The route is either public, only for other cluster nodes, or for users who have
    at least one of the listed permissions.

    `self_service` also admits users who have yet to set up required two-factor authentication. `market_data` also
    admits requests without a token, if `[api] public_market_data` is set. `no_keys` rejects every API key, whatever its
    scopes.
    """

    __slots__ = ("any_of", "market_data", "no_keys", "nodes", "public", "self_service")

    def __init__(
        self,
        any_of: Iterable[Permission] = (),
        *,
        public: bool = False,
        nodes: bool = False,
        self_service: bool = False,
        market_data: bool = False,
        no_keys: bool = False,
    ) -> None:
        self.no_keys = no_keys
        self.any_of = frozenset(any_of)
        self.market_data = market_data
        self.self_service = self_service
        self.public = public
        self.nodes = nodes
        if public + nodes + bool(self.any_of) != 1:
            raise ValueError("a route must be exactly one of: public, for nodes, or restricted by permissions")

    def admits(self, permissions: frozenset[Permission]) -> bool:
        """Return True if a caller with these permissions passes this rule."""
        return self.public or not self.any_of.isdisjoint(permissions)


PUBLIC: Final = Allow(public=True)


def any_of(*permissions: Permission) -> Allow:
    return Allow(permissions)


EVERYBODY: Final = any_of(*Permission)  # any role; for routes that affect only the caller
SELF_SERVICE: Final = Allow(Permission, self_service=True)
# Moving money other than by a deposit or a withdrawal, which is all that the scope `withdraw` covers.
ADMINISTER_FUNDS: Final = Allow([P.DEPOSIT_WITHDRAW], no_keys=True)
