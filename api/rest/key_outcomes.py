"""Makes the `outcome` of a failed REST write hold for its idempotency key, and not only for the last attempt.

An HTTP library may retry without telling its caller, who then sees only the last error. This code runs only for errors.
"""

from __future__ import annotations

from functools import cached_property
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from api.base.errors import ApiError, ErrorBody, is_about_request
from api.base.schemas.trading import BatchCancel, read_query
from api.context.parts import ApiContext
from api.operations.commands.trading import item_request_id
from api.rest import idempotency_header
from api.rest.route import Route
from api.rest.stored_keys import KEPT_ELSEWHERE, StoredKeys, key_field_of
from api.transport.http.messages import HttpRequest
from node.exchange import rejects
from node.exchange.codec import decode_command
from node.exchange.identity.users import User
from node.exchange.limits.budget_checks import requester

# A node that refuses a flood must not spend more on each request than these limits allow.
BODY_BYTES_MAX: Final = 32_768
DECODED_MAX: Final = 256  # waiting commands that may have one of the keys


class _KeyFields(msgspec.Struct):
    """The fields that identify an invalid request's key."""

    account_id: str | None = None
    user_id: str | None = None
    client_order_id: str = ""
    request_id: str = ""


class KeySearch:
    """Looks for a user's keys in the exchange and among the leader's waiting commands. Use it without awaiting."""

    def __init__(self, context: ApiContext, user: User, route: Route, body: Any, keys: list[str]) -> None:
        """`keys` are all the keys that will be looked for."""
        self._context = context
        self._user = user
        self._field = key_field_of(route)
        self._stored = StoredKeys(context.machine, user, route, body)
        self._keys = keys
        self._account_id = getattr(body, "account_id", None)

    def correct(self, error: ErrorBody, keys: list[str]) -> ErrorBody:
        """Return `error` with the outcome that holds for these keys."""
        if error.outcome != "not_executed" or not keys:
            return error
        if error.code == rejects.REQUEST_ID_REUSED.code:
            return replace(error, outcome="unknown")
        results = {key: self._stored.results(key) for key in keys}
        codes = {first.code for stored in results.values() for first in stored}
        if error.code in codes:  # the exchange's answer to this key
            return error
        if 0 in codes:
            return _key_used(error)
        undecided = [key for key in keys if not results[key]]  # the others keep their first rejection
        if not undecided:
            return error
        if self._waiting is None or any(map(self._stored.is_outdated, undecided)):
            return _without_search(error)
        return error if self._waiting.isdisjoint(undecided) else _key_used(error)

    @cached_property
    def _waiting(self) -> set[str] | None:
        """The user's keys among the waiting commands, or None if this node cannot tell cheaply."""
        machine = self._context.machine
        user = self._user
        replica = self._context.replica
        if len(self._keys) == 1:
            part = self._keys[0]
        else:
            part = self._account_id if self._account_id in user.accounts else ""
        if not replica.can_search_waiting():
            return None
        commands = replica.waiting_commands(part.encode())
        if len(commands) > DECODED_MAX:
            return None
        return {
            getattr(command, self._field, "")
            for command in map(decode_command, commands)
            if requester(machine, command) is user or getattr(command, "by", "") == user.user_id
        }


def for_request(
    error: ErrorBody, context: ApiContext, user: User | None, route: Route, path: dict[str, str], request: HttpRequest
) -> ErrorBody:
    """Return the error of a request with the outcome that holds for its keys. `user` is None for an unknown caller."""
    if error.outcome != "not_executed" or not idempotency_header.takes_key(route):
        return error
    if len(request.body) > BODY_BYTES_MAX:
        return _without_search(error)
    body, keys = _read_keys(context, route, path, request)
    if not keys:
        return error
    if user is None or route.path in KEPT_ELSEWHERE:
        return _without_search(error)
    return KeySearch(context, user, route, body, keys).correct(error, keys)


def _read_keys(context: ApiContext, route: Route, path: dict[str, str], request: HttpRequest) -> tuple[Any, list[str]]:
    """Return a request's body, and each key that an earlier attempt of it may have had."""
    try:
        query = read_query(route.query, request.arguments)
        body = None if route.read_body is None else route.read_body(request.body or b"{}")
    except ApiError:
        return _read_keys_of_invalid(route, request)
    if idempotency_header.is_dry_run(query, body):
        return body, []
    keys = idempotency_header.own_keys(query, body)
    if isinstance(body, BatchCancel):
        keys = [item_request_id(body.request_id, index) for index in range(len(body.order_ids))]
    header = request.idempotency_key
    if header and idempotency_header.applies(route, query, body, context.machine):
        with_request = idempotency_header.key_of_request(header, route, path, body, context.machine)
        keys += idempotency_header.item_keys(with_request, body)
        keys += idempotency_header.item_keys(idempotency_header.key_of_header(header), body)
    return body, [key for key in keys if key]


def _read_keys_of_invalid(route: Route, request: HttpRequest) -> tuple[Any, list[str]]:
    try:
        body = msgspec.json.decode(request.body, type=_KeyFields)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        body = _KeyFields()
    field = key_field_of(route)
    if own_key := getattr(body, field) or request.arguments.get(field):
        return body, [own_key]
    if not (request.idempotency_key and idempotency_header.takes_header(route)):
        return body, []
    key = idempotency_header.key_of_header(request.idempotency_key)
    return body, [idempotency_header.item_key(key, 0, is_last=is_last) for is_last in (True, False)]


def _without_search(error: ErrorBody) -> ErrorBody:
    """Return the error of a node that cannot look for the key. A faulty request has the same fault in each attempt."""
    return error if is_about_request(error) else replace(error, outcome="unknown")


def _key_used(error: ErrorBody) -> ErrorBody:
    return replace(error, outcome="unknown", details=error.details | {"key_used": True})
