"""Lets a follower tunnel a WebSocket to the leader. Only a node does this, never an API worker."""

from __future__ import annotations

import trio

from api.access.identity import forwarded
from api.access.identity.client_address import client_behind
from api.access.limits import files
from api.access.limits.connections import mark_known
from api.access.limits.pacing import pace
from api.access.tls import ClientStream, send_error
from api.context.monitoring.health import is_leaders_api_closed
from api.context.monitoring.server_errors import NO_FILES
from api.services.shared import Services
from api.socket_backend.queries import ForwardedFrom
from api.transport.http.head import END_OF_HEAD
from api.transport.http.leader_proxy import connect, tunnel
from api.transport.http.unavailable import service_unavailable


def _header(head: bytes, wanted: str) -> str:
    lines = head.partition(END_OF_HEAD)[0].decode("latin-1").split("\r\n")
    named = (line.partition(":") for line in lines[1:])
    return ",".join(value for name, _, value in named if name.lower() == wanted.lower())


async def tunnel_to_leader(services: Services, stream: ClientStream, address: str, head: bytes) -> None:
    leadership = services.leadership
    await leadership.known()
    await pace()
    leader, url = leadership.leader, leadership.leader_url
    if url is None or leadership.leads:  # if this node was just elected, the client retries
        await send_error(stream, service_unavailable("no leader is known yet"))
        return
    context = services.context
    signed = _header(head, forwarded.HEADER).partition(",")[0].strip()
    if signed and services.backend.ask(ForwardedFrom([signed])):
        await send_error(stream, service_unavailable("the socket was forwarded to a node that is not the leader"))
        return
    if not files.has_room():
        context.monitoring.server_errors.count(NO_FILES)
        await send_error(stream, service_unavailable("this node has reached its open-file limit"))
        return
    try:
        far = await connect(url, context.security.trust)
    except (OSError, trio.BrokenResourceError, trio.TooSlowError) as error:
        if is_leaders_api_closed(context.replica.status()):  # otherwise the leader has just failed
            context.monitoring.server_errors.count("a socket that could not be forwarded to the leader")
        await send_error(stream, service_unavailable(f"the leader {leader} does not respond at {url}: {error}"))
        return
    mark_known()  # the leader authenticates the client, and closes the connection if that fails
    client = client_behind(address, _header(head, "X-Forwarded-For"), context.settings.trusted_proxies)
    head = forwarded.marked(
        head, context.security.keys, cluster=context.cluster, address=client, now_s=context.clock.wall_ns() / 1e9
    )
    try:
        if leadership.leader == leader:
            with leadership.until_replaced():
                await tunnel(stream, far, head)
    finally:
        await trio.aclose_forcefully(far)
