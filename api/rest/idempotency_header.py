"""Derives a write's idempotency key from its `Idempotency-Key` header.

The key is a digest of the header and the request, so the same header on another request is simply another key. The
request counts as it was sent: a product code stays the same when its main contract rolls. Only a user's id
is resolved, to the account that it stands for.

Every node and release must derive the same key. The digest therefore omits fields that have their default value, and
its format must never change.
"""

from __future__ import annotations

import json
from functools import cache
from hashlib import blake2b
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from api.identity.principal import open_accounts
from api.rest.route import Access, Route
from api.schemas.trading import Batch, IdempotentQuery, ModifyConditional
from node.exchange.machine import Machine

HEADER: Final = "Idempotency-Key"
_KEY_FIELDS: Final = ("client_order_id", "request_id")


def takes_key(route: Route) -> bool:
    """Return True if a route's request, or each order in it, has a field for an idempotency key."""
    body_type = route.read_body.kind if route.read_body is not None else None
    has_field = body_type is Batch or _key_field(body_type) or _key_field(route.query)
    return route.access is Access.WRITE and bool(has_field)


def with_keys(
    header: str, route: Route, path: dict[str, str], query: Any, body: Any, machine: Machine
) -> tuple[Any, Any]:
    """Return a request's parsed query and body, with a derived key wherever the client sent none."""
    is_dry_run = getattr(query, "dry_run", False) or getattr(body, "dry_run", False)
    changes_conditional = isinstance(query, IdempotentQuery) or isinstance(body, ModifyConditional)
    if not takes_key(route) or is_dry_run or (changes_conditional and not machine.rules.idempotent_cancels):
        return query, body
    request = [header, route.method, route.path, path, _given_fields(_by_account(body, machine))]
    key = blake2b(json.dumps(request, sort_keys=True, default=str).encode(), digest_size=16).hexdigest()
    if isinstance(body, Batch):
        orders = [_with_key(order, f"{key}:{index}") for index, order in enumerate(body.orders)]
        return query, replace(body, orders=orders)
    return _with_key(query, key), _with_key(body, key)


def _by_account(body: Any, machine: Machine) -> Any:
    """Return a body that names its account only by the account's id.

    Once a user has a second account, a retry must name the first one instead of the user, and still be a repeat.
    """
    if not hasattr(body, "account_id"):
        return body
    name = body.account_id or getattr(body, "user_id", None)
    if name in machine.users and len(accounts := open_accounts(machine.users[name])) == 1:
        name = accounts[0].account_id
    body = replace(body, account_id=name)
    return replace(body, user_id=None) if hasattr(body, "user_id") else body


def _key_field(kind: Any) -> str:
    fields = getattr(kind, "__struct_fields__", ())
    return next((name for name in _KEY_FIELDS if name in fields), "")


def _with_key(part: Any, key: str) -> Any:
    name = _key_field(part)
    return replace(part, **{name: key}) if name and not getattr(part, name) else part


def _given_fields(value: Any) -> Any:
    """Convert a parsed body to plain values, without defaults and passwords. The log keeps the key, and a fast digest
    of a password could be used to guess it.
    """
    if isinstance(value, list):
        return list(map(_given_fields, value))
    if not isinstance(value, msgspec.Struct):
        return value
    defaults = _defaults(type(value))
    given = {name: getattr(value, name) for name in defaults if not name.endswith("password")}
    return {name: _given_fields(item) for name, item in given.items() if item != defaults[name]}


@cache
def _defaults(kind: type[msgspec.Struct]) -> dict[str, Any]:
    """Return each field's default value, which is `NODEFAULT` for a required field."""
    return {
        field.name: field.default_factory() if callable(field.default_factory) else field.default
        for field in msgspec.structs.fields(kind)
    }
