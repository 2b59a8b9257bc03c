"""Finds a REST request's idempotency keys in the exchange. It looks only at the caller's own keys."""

from __future__ import annotations

from typing import Any, Final

from api.access.identity.principal import numbered, open_accounts
from api.base.schemas.trading import Batch
from api.rest.route import Route
from node.exchange.identity.users import User
from node.exchange.limits.idempotency import IdempotencyKeys, Request
from node.exchange.machine import Machine

KEY_FIELDS: Final = ("client_order_id", "request_id")
# The exchange keeps the keys of these routes with a new user or with the playback, and not with the caller.
KEPT_ELSEWHERE: Final = frozenset(
    ("/api/auth/register", "/admin/users", "/admin/contests/<contest_id>/entrants", "/admin/playback",
     "/admin/playback/step")
)  # fmt: skip


def key_field(kind: Any) -> str:
    """Return the name of the field for an idempotency key in a request or its type, or an empty string."""
    fields = getattr(kind, "__struct_fields__", ())
    return next((name for name in KEY_FIELDS if name in fields), "")


def key_field_of(route: Route) -> str:
    """Return the name of the field for an idempotency key in a route's request, or in each order of it."""
    body_type = route.read_body.kind if route.read_body is not None else None
    return "client_order_id" if body_type is Batch else key_field(body_type) or key_field(route.query)


def named_account(body: Any, machine: Machine) -> str | None:
    """Return the id that a request gives for its account. A user's id is resolved if the user has one open account."""
    name: str | None = getattr(body, "account_id", None) or getattr(body, "user_id", None)
    if name is not None and name in machine.users and len(accounts := open_accounts(machine.users[name])) == 1:
        return accounts[0].account_id
    return name


class StoredKeys:
    """The stored keys that one request could repeat."""

    def __init__(self, machine: Machine, user: User, route: Route, body: Any) -> None:
        name: str | None = named_account(body, machine) or _account_of_order(body, machine)
        self._administrator_keys = machine.administrator_keys
        self._user_id = user.user_id
        self._stores: list[tuple[IdempotencyKeys, str]] = []  # each with the prefix of its keys
        if route.path == "/api/account/open":
            name = body.user_id
            accounts = []
        elif name == user.user_id or "<conditional_order_id>" in route.path:  # any of the user's accounts
            accounts = list(user.accounts.values())
        else:
            accounts = [user.accounts[name]] if name in user.accounts else []
        self._subjects: list[str] = []  # in `administrator_keys`
        if key_field_of(route) == "client_order_id":
            self._stores += [(account.client_orders, "") for account in accounts]
        elif accounts:
            self._stores += [(account.requests, "") for account in accounts]
            self._subjects += [account.account_id for account in accounts]
        else:  # see `idempotency.key_scope`
            self._subjects.append(name or user.user_id)
            self._stores.append((user.requests, f"{name}/" if name and name != user.user_id else ""))

    def results(self, key: str) -> list[Request]:
        """Return the first results that are stored under a key: at most one for each account."""
        found = [store.get(prefix + key) for store, prefix in self._stores]
        found += [self._administrator_keys.get(subject, key, self._user_id) for subject in self._subjects]
        return [first for first in found if first is not None]

    def is_outdated(self, key: str) -> bool:
        """Return True for a sequenced key whose result, if it had one, may have been evicted."""
        return any(store.is_outdated(key) for store, _ in self._stores)


def _account_of_order(body: Any, machine: Machine) -> str:
    """Return the account of the order that an administrator's cancel names, or an empty string."""
    order_id = getattr(body, "order_id", None)
    if order_id is None:
        return ""
    order = machine.orders.get(numbered("O", order_id)) or machine.triggers.conditionals.get(numbered("C", order_id))
    return "" if order is None else order.account.account_id
