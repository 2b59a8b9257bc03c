"""Checks each REST request and calls its route's handler. Both HTTP servers (Quart and `fast_path`) use it.

It checks, in this order: leadership or read level, authentication, rate limit, permissions, query string, body and
concurrency limit. Every error is returned in the JSON envelope.

With `[api] forward_to_leader`, a follower forwards the request first, and the leader does these checks.
"""

from __future__ import annotations

import dataclasses
import logging
from contextlib import AbstractContextManager
from functools import partial
from http import HTTPStatus
from time import perf_counter
from typing import Any, Final

import trio
from msgspec.structs import replace

from api.access.audit.origin import origin_of
from api.access.identity import forwarded, node_tokens
from api.access.identity.client_address import client_behind
from api.access.identity.principal import Principal, authenticate
from api.access.limits import dead_credentials, files, request_cost
from api.access.limits.connections import mark_known
from api.access.limits.defaults import CONSUMER_RETRY_MS, LEADER_WAIT_S
from api.base.cancellation import while_connected
from api.base.errors import (
    NOT_LEADER,
    OVERLOADED,
    REDIRECT_HINT,
    ApiError,
    Forbidden,
    Internal,
    Unauthenticated,
    Unavailable,
)
from api.base.ports import Trace
from api.base.schemas import big_integers
from api.base.schemas.changes import ChangesQuery
from api.base.schemas.encoding import encode
from api.base.schemas.trading import LeaderQuery, Query, ReadQuery, WriteQuery, read_query
from api.context.monitoring.health import passes_transfers_on, staleness_ms
from api.operations.queries import history_pages
from api.rest import idempotency_header, key_outcomes
from api.rest.route import JSON, Access, Call, Result, Route
from api.server.http_servers.content_encoding import negotiate
from api.services.shared import Services
from api.transport.http.messages import HttpRequest, HttpResponse, NotDelivered, unavailable
from api.transport.http.origins import cors_headers
from api.transport.http.paths import absolute_path
from consensus.errors import ConsensusError, NotLeader, OutcomeUnknown
from node.exchange.identity.users import User
from node.exchange.rejects import REQUEST_ID_REUSED, SETTLEMENT_IN_PROGRESS
from node.views.exchange_identity import identity_of

log = logging.getLogger(__name__)

REQUEST_ID_MAX: Final = 64
CLUSTER_STATUS: Final = "/api/cluster"  # `?node=NAME` forwards it to that member
TRANSFER: Final = "/admin/cluster/transfer"
# A 503 from these routes is their answer, and not a failure.
_CHECKS: Final = frozenset(("/readyz", "/health", "/health/caught-up", CLUSTER_STATUS))
TLS_ONLY_S: Final = 30 * 24 * 3600  # HSTS max-age
DATA_POLICY: Final = "default-src 'none'; frame-ancestors 'none'; base-uri 'none'"  # for everything but pages
PAGE_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; "
    "connect-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"
)


async def handle_request(services: Services, route: Route, path: dict[str, str], request: HttpRequest) -> HttpResponse:
    """Check and execute a REST request, and return its response. Exceptions become error responses.

    `path` holds the parameters from the URL path.
    """
    came_at, context = perf_counter(), services.context
    trace = None
    if context.monitoring.tracer is not None and route.access is not Access.NODE:
        trace = context.monitoring.tracer.begin(f"{route.method} {route.path}", request.traceparent)
    response = await _handle(services, route, path, request, trace)
    if route.query not in (LeaderQuery, ChangesQuery):  # those routes wait on purpose
        context.monitoring.stats.answered(perf_counter() - came_at)
    if trace is not None and context.monitoring.tracer is not None:
        failed = response.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        context.monitoring.tracer.end(trace, response.status, failed=failed)
        response.headers["Traceparent"] = trace.traceparent
    return response


async def _handle(
    services: Services, route: Route, path: dict[str, str], request: HttpRequest, trace: Trace | None
) -> HttpResponse:
    try:
        if request.forwarded_client is not None or request.forwarded_for is not None:
            request = _with_client_address(services, request)
        if services.forwarder is not None and request.forwarded_client is None and not _goes_over_raft(services, route):
            if route.access is Access.WRITE or (
                route.access is Access.READ and request.arguments.get("level") != "stale"
            ):
                return await _on_leader(services, route, path, request, trace)
            node = request.arguments.get("node", services.context.node)
            if route.path == CLUSTER_STATUS and node != services.context.node:
                with services.forwarding.enter(request.address):
                    return _relayed(services, await services.forwarder.to_member(node, request))
        return _success_response(services, route, await _serve(services, route, path, request, trace), request)
    except ApiError as error:
        return _failure_response(services, route, path, error, request)
    except ConsensusError as error:
        return _failure_response(services, route, path, services.leadership.error(error), request)
    except Exception as error:
        return internal_error_response(services, error, request)


def _failure_response(
    services: Services, route: Route, path: dict[str, str], error: ApiError, request: HttpRequest
) -> HttpResponse:
    """Build the response for a route's error, and count it if the server is at fault."""
    is_routine = error.is_routine or route.path in _CHECKS or error.body.code == SETTLEMENT_IN_PROGRESS.code
    if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR and not is_routine:
        services.context.monitoring.server_errors.count(f"{error.body.name} from {route.method} {route.path}")
    if idempotency_header.takes_key(route):
        may_search = services.leadership.leads and error.status != HTTPStatus.UNAUTHORIZED
        user = _known_user(services, request) if may_search else None
        error.body = key_outcomes.for_request(error.body, services.context, user, route, path, request)
    return error_response(services, error, request)


def _known_user(services: Services, request: HttpRequest) -> User | None:
    """Return the user who sent a failed request, or None if its credentials are not valid."""
    try:
        return authenticate(services.tokens, services.context.machine, request.authorization, request.address).user
    except ApiError:
        return None


def _goes_over_raft(services: Services, route: Route) -> bool:
    """Return True for a leadership transfer on a follower that cannot reach the leader's API. The follower checks the
    request itself, and passes it on over the Raft link.
    """
    return route.path == TRANSFER and passes_transfers_on(services.context.replica.status())


async def _on_leader(
    services: Services, route: Route, path: dict[str, str], request: HttpRequest, trace: Trace | None
) -> HttpResponse:
    """Serve a request if this node is the leader, or else forward it to the leader.

    During an election, wait for the result. The client never gets a NOT_LEADER error (421).
    """
    leadership = services.leadership
    deadline = trio.current_time() + LEADER_WAIT_S
    while True:
        try:
            if leadership.leads or leadership.leader is None:  # also raises NO_QUORUM and REMOVED
                return _success_response(services, route, await _serve(services, route, path, request, trace), request)
            leadership.require_member()
            return await _forward(services, route, request, trace)
        except NotDelivered as error:
            why = str(error)
        except (ApiError, NotLeader) as error:
            if isinstance(error, ApiError) and (error.body.code != NOT_LEADER.code or error.body.retry == "same_id"):
                raise
            why = "no leader is known yet"
        if trio.current_time() >= deadline:
            raise unavailable(why)
        with _forwarding_slot(services, route, request):
            await leadership.next_leader()


def _forwarding_slot(services: Services, route: Route, request: HttpRequest) -> AbstractContextManager[None]:
    """Reserve a slot for a request that is forwarded, or waits for a leader. Raises Unavailable if none is free."""
    if route.query is not ChangesQuery or request.arguments.get("wait_ms", "0") == "0":
        return services.forwarding.enter(request.address)
    if not files.has_room():  # so many long requests would not fit into the reserve
        text = "this node has reached its open-file limit"
        raise Unavailable(OVERLOADED, text, retry="after_ms", retry_after_ms=CONSUMER_RETRY_MS)
    return services.forwarded_waits.enter(request.address)


async def _forward(services: Services, route: Route, request: HttpRequest, trace: Trace | None) -> HttpResponse:
    assert services.forwarder is not None
    if trace is not None:
        request = dataclasses.replace(request, traceparent=trace.traceparent)
    mutating = route.access is Access.WRITE
    send = partial(services.forwarder.to_leader, request, mutating=mutating, may_stream=route.produces != JSON)
    with _forwarding_slot(services, route, request):
        # The leader cancels a long query when its client disconnects, so pass the disconnect on.
        return _relayed(services, await (send() if route.method == "GET" or mutating else while_connected(send)))


def _relayed(services: Services, response: HttpResponse) -> HttpResponse:
    services.responses_by_status[response.status] += 1
    if response.status < HTTPStatus.BAD_REQUEST:
        mark_known()
    return response


def _client_address(services: Services, request: HttpRequest) -> str | None:
    """Return the IP address of the original client, even if a proxy or another node forwarded the request.

    Return None if a node's forwarding header has an invalid signature.
    """
    if request.forwarded_client is not None:
        addresses = services.client_addresses
        return None if addresses is None else addresses.verify(request.forwarded_client)
    proxies = services.context.settings.trusted_proxies
    return client_behind(request.address, request.forwarded_for, proxies) if proxies else request.address


def _with_client_address(services: Services, request: HttpRequest) -> HttpRequest:
    """Return the request with the original client's IP address in place of that of a proxy or forwarding node.

    Raises Unavailable if the forwarding header is invalid. Falling back on the forwarding node's address could admit an
    API key that is restricted to that address.
    """
    address = _client_address(services, request)
    if address is None:
        raise unavailable(
            f"the header {forwarded.HEADER} is not signed by a cluster member; check that the nodes' signing keys "
            "and clocks agree"
        )
    return request if address == request.address else dataclasses.replace(request, address=address)


def uploading(services: Services, request: HttpRequest) -> AbstractContextManager[None]:
    """Reserve one of the limited slots for receiving a request body. Raises Unavailable if none is free.

    If the token is invalid, the slot counts against the client's IP address. The token error is reported once the body
    has arrived.
    """
    address = _client_address(services, request) or request.address
    try:
        principal = authenticate(services.tokens, services.context.machine, request.authorization, address)
    except ApiError:
        return services.uploads.enter(address)
    return services.uploads.enter(principal.user_id, administrator=principal.may(request_cost.EXEMPT_PERMISSION))


def _success_response(services: Services, route: Route, result: Result, request: HttpRequest) -> HttpResponse:
    request_id = _request_id(services, request)
    if result.stream is not None:
        headers = _headers(services, result.status, request, request_id, result.stream.content_type)
        headers["Content-Disposition"] = f'attachment; filename="{result.stream.file_name}"'
        return HttpResponse(result.status, headers | result.headers, result.stream)
    if result.document is not None:
        return _document(services, route, result, request, request_id)
    body: dict[str, Any] = {"success": True, "data": result.data, "error": None}
    if route.access is Access.WRITE:
        body["receipt"] = result.receipt
        body["request_id"] = request_id
    data = _encode(body, request)
    headers = _headers(services, result.status, request, request_id)
    headers |= result.headers
    return HttpResponse(result.status, headers, data)


def error_response(services: Services, error: ApiError, request: HttpRequest) -> HttpResponse:
    """Build the HTTP response for an error.

    If the error names the leader, the `Location` header has the URL of the same request on the leader.
    """
    request_id = _request_id(services, request)
    body = {"success": False, "data": None, "error": error.body, "request_id": request_id}
    headers = _headers(services, error.status, request, request_id) | error.headers
    leader = error.body.details.get("leader")
    if leader is not None:
        query = request.query_string
        headers["Location"] = leader["url"] + absolute_path(request.path) + (f"?{query}" if query else "")
    return HttpResponse(error.status, headers, _encode(body, request))


def _encode(body: dict[str, Any], request: HttpRequest) -> bytes:
    as_text = request.arguments.get("big_integers", "").lower() == "text"
    return big_integers.encode(body) if as_text else encode(body)


def internal_error_response(services: Services, error: Exception, request: HttpRequest) -> HttpResponse:
    """Log the traceback of a failed handler, and return a 500 response with the request id."""
    response = error_response(services, Internal(), request)
    log.error(
        "%s %s failed (request %s)",
        request.method,
        request.path,
        response.headers["X-Request-Id"],
        exc_info=(type(error), error, error.__traceback__),
    )
    return response


async def _serve(
    services: Services, route: Route, path: dict[str, str], request: HttpRequest, trace: Trace | None
) -> Result:
    query: Any = None
    headers: dict[str, str] = {}
    if route.access is Access.NODE:
        _check_recent_leader(services, route)
        if route.reads_query:
            query = read_query(route.query, request.arguments)
        elif "big_integers" in request.arguments:
            read_query(Query, {"big_integers": request.arguments["big_integers"]})
    else:
        try:
            query = read_query(route.query, request.arguments)
        except ApiError:
            if request.arguments.get("level") != "stale":  # a follower redirects even an invalid request
                services.leadership.require()
                await services.context.replica.read_now()
            else:
                _check_recent_leader(services, route)
            _admit(services, route, request)  # only authorized callers see validation errors
            raise
        headers = await _check_level(services, route, query)
    try:
        caller, limit = _admit(services, route, request)
    except Unauthenticated:
        if route.access is Access.WRITE and request.authorization and services.leadership.leads:
            await services.context.replica.read_now()  # a leader that was replaced does not know the newest credentials
        raise
    if caller is not None:
        mark_known("" if isinstance(caller, str) else caller.user_id)
    principal, member = (None, caller) if isinstance(caller, str) else (caller, "")
    sent = request.body or (b"{}" if route.takes_empty_body() else b"")
    body = route.read_body(sent) if route.read_body is not None else None
    header_key = ""
    if request.idempotency_key:
        user = None if principal is None else principal.user
        header_key = idempotency_header.key_for(
            request.idempotency_key, route, path, query, body, services.context, user
        )
    if header_key:
        query, body = idempotency_header.with_key(header_key, query, body)
    history_pages.begin_request(principal)
    if route.access is Access.READ:  # the response reflects at least this index
        headers["X-Applied-Index"] = str(services.context.machine.index)
    holder = principal.user_id if principal is not None else member or request.address
    slot = holder, route.relief
    call = Call(
        services,
        principal,
        path,
        query,
        body,
        request.address,
        member,
        request.accept,
        request.client,
        request.authorization,
        trace,
        header_key,
        slot,
    )
    administrator = principal is not None and principal.may(request_cost.EXEMPT_PERMISSION)
    metered = principal is not None or route.allow.market_data
    services.in_flight.acquire(slot, administrator=administrator)
    try:
        if route.access is Access.READ and metered and not administrator:
            with request_cost.Meter(services.rates.rows, holder, request_cost.ORDINARY_ROWS):
                result = await route.handler(call)
        else:
            result = await route.handler(call)
    except Forbidden as error:
        if principal is not None:
            _record_denial(services, route, principal, request.address, error)
        raise
    except ApiError as error:
        if call.has_executed and error.body.retry != "no":  # "not executed" would invite a retry of the first step
            error.mark_partly_executed()
        if header_key and error.body.code == REQUEST_ID_REUSED.code:
            raise idempotency_header.reused() from None
        raise
    except ConsensusError as error:
        if call.has_executed:
            raise OutcomeUnknown(f"the request's first step was executed, but then: {error}") from None
        raise
    finally:
        services.in_flight.release(slot)
    if caller is None:
        mark_known()
    if "X-Gaps" not in result.headers:
        result.headers.update(history_pages.gap_header())
    result.headers |= headers
    result.headers |= limit
    return result


def _admit(services: Services, route: Route, request: HttpRequest) -> tuple[Principal | str | None, dict[str, str]]:
    """Authenticate, rate-limit and authorize a request. Return the caller and the rate limit headers.

    The caller is None on a public route, and a node's name if a node is calling. Unauthenticated requests count against
    their address. Public node routes such as health probes are exempt, because a rejected probe takes a healthy node
    out of service and costs as much as a response.

    Raises Unauthenticated, Forbidden, or ApiError with status 429.
    """
    rates = services.rates
    if route.allow.public:
        headers = {} if route.access is Access.NODE else rates.address_requests.take(request.address).headers()
        return None, headers
    if route.allow.market_data and request.authorization is None and services.context.settings.public_market_data:
        # Use a separate bucket, so that visitors who load charts cannot exhaust the login rate limit of a shared
        # address.
        return None, rates.address_requests.take(f"visitor {request.address}").headers()
    try:
        caller = _identify(services, route, request.authorization, request.address)
    except Unauthenticated as error:
        dead_credentials.charge_request(rates, request.address, request.authorization or "")
        if request.authorization is None and "redirect" in request.arguments:
            raise Unauthenticated(f"{error}; {REDIRECT_HINT}") from None
        raise
    if isinstance(caller, str):
        return caller, {}
    try:
        headers = rates.requests.take(caller.user_id).headers()
    except ApiError:
        if not route.relief:
            raise
        headers = rates.cancel_requests.take(caller.user_id).headers()
    try:
        caller.require(route.allow)
    except Forbidden as error:
        _record_denial(services, route, caller, request.address, error)
        raise
    return caller, headers


def _record_denial(services: Services, route: Route, caller: Principal, address: str, error: Forbidden) -> None:
    origin = origin_of(address, caller.claims.grant.key_id)
    services.audit_trail.refused(caller.user_id, f"{route.method} {route.path}", str(error), origin)


def _identify(services: Services, route: Route, authorization: str | None, address: str) -> Principal | str:
    """Authenticate a request, and return its user, or the node's name if another node sent it.

    Raises Unauthenticated.
    """
    context = services.context
    if not route.allow.nodes:
        return authenticate(services.tokens, context.machine, authorization, address)
    members = {member.name for member in context.replica.status().members}
    now_s = context.clock.wall_ns() / 1e9
    keys = context.security.keys
    return node_tokens.verify(keys, authorization, cluster=context.cluster, members=members, now_s=now_s)


def _check_recent_leader(services: Services, route: Route) -> None:
    """Raise Unavailable if this node has been without a leader for so long that it may have missed token revocations.

    Routes for other nodes are exempt, because their tokens cannot be revoked.
    """
    if route.allow.nodes:
        services.leadership.require_member()
    elif not route.allow.public:
        services.leadership.require_recent_leader()


async def _check_level(services: Services, route: Route, query: ReadQuery | WriteQuery) -> dict[str, str]:
    """Check that this node can serve a read at the requested consistency level (linearizable or stale). Return the
    response headers that report the level.
    """
    if _goes_over_raft(services, route):
        _check_recent_leader(services, route)
        return {}
    if isinstance(query, WriteQuery):
        try:
            services.leadership.require()
        except ApiError as error:
            if query.redirect and error.body.details.get("leader"):
                error.status = 307
                if not route.allow.public:
                    error.body = replace(error.body, message=f"{error}; {REDIRECT_HINT}")
            raise
        await services.context.replica.catch_up()
        return {}
    if query.level == "stale":
        _check_recent_leader(services, route)
        staleness = staleness_ms(services.context.replica.status())
        staleness_text = "unknown" if staleness is None else f"{staleness:.0f}"
        return {"X-Staleness-Ms": staleness_text, "X-Read-Level": "stale"}
    services.leadership.require()
    # A partitioned leader does not know that it is cut off. The lease makes the check free, so the `leader` read level
    # is linearizable too.
    return {"X-Read-Level": await services.context.replica.read_now()}


def _request_id(services: Services, request: HttpRequest) -> str:
    given = request.request_id
    if 1 <= len(given) <= REQUEST_ID_MAX and given.isascii() and given.isprintable():
        return given
    return services.context.security.random_bytes(8).hex()


def _headers(
    services: Services, status: int, request: HttpRequest, request_id: str, content_type: str = JSON
) -> dict[str, str]:
    """Return the headers common to all responses, and count the response for /metrics."""
    services.responses_by_status[status] += 1
    headers = {
        "Content-Type": content_type,
        "X-Request-Id": request_id,
        "X-Applied-Index": str(services.context.machine.index),
        "Cache-Control": "no-store",
        "X-Content-Type-Options": "nosniff",
        "Content-Security-Policy": DATA_POLICY,
        "Referrer-Policy": "no-referrer",
    }
    if services.context.security.tls is not None:
        headers["Strict-Transport-Security"] = f"max-age={TLS_ONLY_S}"
    leader = services.leadership.leader
    if leader is not None:
        headers["X-Leader"] = leader
        headers["X-Term"] = str(services.leadership.term)
        headers["X-Exchange-Identity"] = identity_of(services.context.machine)
    if services.forwarder is not None:
        headers["X-Forwards"] = "true"
    return headers if request.origin is None else headers | cors_headers(services, request.origin, request.host)


def _document(services: Services, route: Route, result: Result, request: HttpRequest, request_id: str) -> HttpResponse:
    """Build the response for a web page or asset, with a Content-Security-Policy that forbids external resources and
    framing.
    """
    assert result.document is not None
    headers = _headers(services, 200, request, request_id, route.produces) | {
        "Cache-Control": "public, max-age=3600",
        "Content-Security-Policy": PAGE_POLICY,
    }
    return negotiate(HttpResponse(200, headers | result.headers, result.document), request.accept_encoding)
