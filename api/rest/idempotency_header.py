"""Derives a write's idempotency key from its `Idempotency-Key` header.

From rules level 15, the key is a digest of the header alone, so the exchange rejects another request with that header.
Before, it is a digest of the header and the request. A retry may cross the change of level, so a request whose key in
the other form is stored or waiting uses that form.

Every node and release must derive the same keys, so their formats must never change. A request counts as it was sent,
without the fields that have their default value: a product code stays the same when its main contract rolls. Only a
user's id is resolved, to the account that it stands for.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import cache
from hashlib import blake2b
from typing import Any, Final
from zlib import crc32

import msgspec
from msgspec.structs import replace

from api.base.errors import REJECTED_STATUS, Refused
from api.base.schemas.trading import Batch, BatchCancel, IdempotentQuery, ModifyConditional
from api.context.parts import ApiContext
from api.operations.commands.trading import item_request_id
from api.rest.route import Access, Route
from api.rest.stored_keys import KEPT_ELSEWHERE, StoredKeys, key_field, key_field_of, named_account
from node.exchange import rejects
from node.exchange.codec import encode_command
from node.exchange.commands import CancelOrder, Command, PlaceOrder
from node.exchange.funds.ledger import Account
from node.exchange.identity.users import User
from node.exchange.machine import Machine

HEADER: Final = "Idempotency-Key"
_ALONE: Final = "h"  # starts a key that is derived from the header alone; the other form is hexadecimal
_CANCEL_ALL: Final = "/api/order/cancel-all"
_CANCEL_BY_ADMINISTRATOR: Final = "/admin/corrections/cancel"


def takes_key(route: Route) -> bool:
    """Return True if a route's request, or each order in it, has a field for an idempotency key."""
    return route.access is Access.WRITE and bool(key_field_of(route))


def takes_header(route: Route) -> bool:
    """Return True if the header can stand in for a route's key. A repeated header must not swallow a `cancel-all`."""
    return takes_key(route) and route.path != _CANCEL_ALL


def is_dry_run(query: Any, body: Any) -> bool:
    return bool(getattr(query, "dry_run", False) or getattr(body, "dry_run", False))


def applies(route: Route, query: Any, body: Any, machine: Machine) -> bool:
    """Return True if the header would give a parsed request a key."""
    if not takes_header(route) or is_dry_run(query, body):
        return False
    if route.path == _CANCEL_BY_ADMINISTRATOR and body.order_id is None:  # it cancels all orders of an account
        return False
    needs_idempotent_cancels = isinstance(query, IdempotentQuery) or isinstance(body, ModifyConditional)
    if needs_idempotent_cancels and not machine.rules.idempotent_cancels:
        return False
    return not all(own_keys(query, body))


def own_keys(query: Any, body: Any) -> list[str]:
    """Return the key in a parsed request, or in each order of it. A missing key is empty."""
    parts = body.orders if isinstance(body, Batch) else [body if key_field(body) else query]
    return [getattr(part, key_field(part)) for part in parts]


def key_for(
    header: str, route: Route, path: dict[str, str], query: Any, body: Any, context: ApiContext, user: User | None
) -> str:
    """Return the key that stands in for a parsed request's own, or an empty string if the header has no effect.

    Raises Refused if the header was used for a request with another number of items, or NotLeader.
    """
    machine = context.machine
    if not applies(route, query, body, machine):
        return ""
    with_request = key_of_request(header, route, path, body, machine)
    if user is None or route.path in KEPT_ELSEWHERE:  # the exchange does not compare these requests
        return with_request
    alone = key_of_header(header)
    stored = StoredKeys(machine, user, route, body)
    if machine.rules.rejects_reused_headers:
        if _is_used(with_request, body, stored, context):
            return with_request
    elif not _is_used(alone, body, stored, context):  # a new leader may not have applied the change of level yet
        return with_request
    count = _item_count(body)
    # Only a batch of another length has marked a different item as its last.
    other_keys = (item_key(alone, index, is_last=index < count - 1) for index in range(count))
    if any(map(stored.results, other_keys)):
        raise reused()
    return alone


def key_of_header(header: str) -> str:
    return _ALONE + blake2b(header.encode(), digest_size=16).hexdigest()


def key_of_request(header: str, route: Route, path: dict[str, str], body: Any, machine: Machine) -> str:
    request = [header, route.method, route.path, path, _given_fields(_by_account(body, machine))]
    return blake2b(json.dumps(request, sort_keys=True, default=str).encode(), digest_size=16).hexdigest()


def item_key(key: str, index: int, *, is_last: bool) -> str:
    """Return the key of one item of a request. The last item is marked, so that a longer or shorter batch shows."""
    if not is_last:
        return f"{key}:{index}"
    return f"{key}:{index}:last" if index else key


def item_keys(key: str, body: Any) -> list[str]:
    """Return the keys of the commands of a request, for a result of `key_for`."""
    count = _item_count(body)
    if key.startswith(_ALONE):
        return [item_key(key, index, is_last=index == count - 1) for index in range(count)]
    if isinstance(body, Batch):
        return [f"{key}:{index}" for index in range(count)]
    if isinstance(body, BatchCancel):
        return [item_request_id(key, index) for index in range(count)]
    return [key]


def with_key(key: str, query: Any, body: Any) -> tuple[Any, Any]:
    """Return a request's parsed query and body, with a derived key wherever the client sent none."""
    keys = item_keys(key, body)
    if isinstance(body, Batch):
        return query, replace(body, orders=list(map(_with_key, body.orders, keys, strict=False)))
    return _with_key(query, keys[0]), _with_key(body, keys[0])


def check_batch(key: str, account: Account, commands: Sequence[Command]) -> None:
    """Raise Refused if the header was used for a batch with other items. The exchange would execute the new ones."""
    if not key.startswith(_ALONE):
        return
    for command in commands:
        if isinstance(command, PlaceOrder):
            store = account.client_orders
            command_key = command.client_order_id
        else:
            assert isinstance(command, CancelOrder)
            store = account.requests
            command_key = command.request_id
        first = store.get(command_key) if command_key.startswith(key) else None
        if first is not None and first.fingerprint != crc32(encode_command(command)):
            raise reused()


def reused() -> Refused:
    """Return the error for a header that was used for another request. Its status is 422, as in the IETF draft."""
    error = Refused(
        rejects.REQUEST_ID_REUSED,
        f"the header {HEADER} has the value of another request; resend that request unchanged, or use a new value",
        zh=f"请求头 {HEADER} 的值已用于另一个请求，请原样重发该请求，或使用新的值",
    )
    error.status = REJECTED_STATUS
    return error


def _is_used(key: str, body: Any, stored: StoredKeys, context: ApiContext) -> bool:
    """Return True if an attempt with this form of the key has been executed or is waiting."""
    keys = item_keys(key, body)
    if any(map(stored.results, keys)):
        return True
    common_part = keys[0].partition(":")[0]
    return bool(context.replica.waiting_commands(common_part.encode()))


def _item_count(body: Any) -> int:
    if isinstance(body, Batch):
        return len(body.orders)
    if isinstance(body, BatchCancel):
        return len(body.order_ids)
    return 2 if getattr(body, "init_cash", 0) else 1  # a new account's first deposit is a second command


def _by_account(body: Any, machine: Machine) -> Any:
    """Return a body that names its account only by the account's id.

    Once a user has a second account, a retry must name the first one instead of the user, and still be a repeat.
    """
    if not hasattr(body, "account_id"):
        return body
    body = replace(body, account_id=named_account(body, machine))
    return replace(body, user_id=None) if hasattr(body, "user_id") else body


def _with_key(part: Any, key: str) -> Any:
    name = key_field(part)
    return replace(part, **{name: key}) if name and not getattr(part, name) else part


def _given_fields(value: Any) -> Any:
    """Convert a parsed body to plain values, without defaults and passwords. The log keeps the key, and a fast digest
    of a password could be used to guess it. A payment's condition and a preview's token are left out too, because a
    retry may read them anew.
    """
    if isinstance(value, list):
        return list(map(_given_fields, value))
    if not isinstance(value, msgspec.Struct):
        return value
    defaults = _defaults(type(value))
    given = {name: getattr(value, name) for name in defaults if not name.endswith("password")}
    given.pop("unless_equal_after", None)
    given.pop("preview_token", None)
    return {name: _given_fields(item) for name, item in given.items() if item != defaults[name]}


@cache
def _defaults(kind: type[msgspec.Struct]) -> dict[str, Any]:
    """Return each field's default value, which is `NODEFAULT` for a required field."""
    return {
        field.name: field.default_factory() if callable(field.default_factory) else field.default
        for field in msgspec.structs.fields(kind)
    }
