"""The WebSocket handshake: checks the origin and the Authorization header, then starts the protocol's session."""

from __future__ import annotations

from typing import Any, NamedTuple

import trio
from websockets.datastructures import Headers, MultipleValuesError

from api.access.identity import forwarded
from api.access.identity.client_address import client_behind
from api.access.identity.principal import bearer
from api.access.limits import dead_credentials
from api.access.limits.connections import mark_known
from api.access.tls import ClientStream, send_error
from api.base.errors import ORIGIN_REFUSED, ApiError, Forbidden, Malformed, Unauthenticated
from api.services.shared import Services
from api.socket_backend.access import authenticate
from api.socket_backend.queries import ForwardedFrom, Identify
from api.transport.http.origins import is_allowed_origin
from api.transport.http.socket_tunnel import tunnel_to_leader
from api.transport.sockets.direct import DirectConnection
from api.transport.sockets.protocol import AnySocketProtocol


class Admission(NamedTuple):
    """The result of checking a WebSocket handshake: the client's address, and its identity or the reason for rejecting
    it.
    """

    address: str  # the client's address, resolved through proxies
    caller: Any  # None without a valid token in the Authorization header
    misdirected: bool  # such a token came to a node that is not the leader
    refusal: ApiError | None


async def admit(services: Services, protocol: AnySocketProtocol, peer: str, headers: Headers) -> Admission:
    """Check the Origin header and the credentials of a WebSocket handshake, for both Quart and the fast path.

    A web page may connect if it was served by a cluster member or from `allowed_origins`; programs send no Origin. A
    token in the Authorization header authenticates the client at once, without an `auth` message. A token in the query
    string is ignored.
    """
    address = _client_of(services, peer, headers)
    caller: Any = None
    refusal: ApiError | None = None
    authorization = origin = None
    try:
        authorization, origin = headers.get("Authorization"), headers.get("Origin")
    except MultipleValuesError as error:
        refusal = Malformed(f"the header {error} appears more than once")
    misdirected = authorization is not None and not services.leadership.leads
    if authorization is not None and not misdirected:
        try:
            if protocol.authenticate is not None:
                caller = await protocol.authenticate(authorization, address)
            else:
                caller = await authenticate(services.backend, Identify(bearer(authorization), address))
        except Unauthenticated as error:
            refusal = error
            try:
                dead_credentials.charge_request(services.rates, address, authorization)
            except ApiError as too_many:
                refusal = too_many
        except ApiError as error:
            refusal = error
    if refusal is None and origin is not None and not is_allowed_origin(services, origin, headers.get("Host", "")):
        refusal = Forbidden(f"origin {origin!r} may not open a WebSocket", ORIGIN_REFUSED)
    if caller is not None and caller.user_id:
        mark_known(caller.user_id)
    return Admission(address, caller, misdirected, refusal)


async def serve_socket(
    services: Services, protocol: AnySocketProtocol, stream: ClientStream, address: str, head: bytes
) -> None:
    """Serve a WebSocket until it closes. `head` holds the HTTP upgrade request, and any further bytes already read."""
    context = services.context
    if not services.leadership.leads:
        try:
            services.leadership.require_member()
        except ApiError as error:
            await send_error(stream, error)
            return
    if protocol.proxied and not services.leadership.leads:
        await tunnel_to_leader(services, stream, address, head)
        return
    connection = DirectConnection(
        stream,
        address,
        frame_bytes_max=context.settings.frame_bytes_max,
        encodings=protocol.encodings,
        turn=context.replica.turn,
        turn_at_once=context.replica.turn_at_once,
        outbox_bytes_max=protocol.outbox_bytes_max,
    )
    request = connection.read_request(head)
    if request is None:
        await send_error(stream, connection.unreadable())
        return
    connection.address, caller, misdirected, refusal = await admit(services, protocol, address, request.headers)
    try:
        if connection.accept(request, refusal):
            await protocol.serve(services, connection, caller, misdirected)
        else:
            await connection.finish()
    except trio.BrokenResourceError, trio.ClosedResourceError:
        pass
    finally:
        connection.forget()


def _client_of(services: Services, peer: str, headers: Headers) -> str:
    """Return the address of a client that may have come through proxies or another node."""
    signed = headers.get_all(forwarded.HEADER)
    if signed and (address := services.backend.ask(ForwardedFrom(signed[:1]))):  # an API worker has no keys
        return address
    return client_behind(peer, ",".join(headers.get_all("X-Forwarded-For")), services.context.settings.trusted_proxies)
