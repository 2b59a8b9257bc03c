"""Routes that list, disconnect, reset and delete FIX sessions."""

from __future__ import annotations

from functools import partial
from typing import Any, Final, Literal

from api.access.identity.permissions import P, any_of
from api.base.errors import RECORD_NOT_FOUND, ApiError, Refused
from api.base.schemas.trading import Body, ListQuery, Text
from api.operations.queries.state import paged
from api.rest.route import Call, Result, Route, read, write
from api.socket_backend.fix.streams import FixStreams, Stream
from node.exchange import rejects
from node.exchange.commands import ControlFixSession


class FixSessionsQuery(ListQuery, frozen=True, kw_only=True):
    """A page of FIX sessions, optionally of one user."""

    user_id: Text = ""  # Only this user's sessions.


class FixSessionAction(Body, frozen=True, kw_only=True):
    """A FIX session, and what to do with it."""

    user_id: Text  # The session's user, such as `U00000001`.
    sender_comp_id: Text  # The client's SenderCompID (49).
    action: Literal["disconnect", "reset", "delete"]  # Close its connection, reset its sequence numbers, or delete it.
    target_comp_id: Text = "QAEXCHANGE"  # The client's TargetCompID (56).


def _row(streams: FixStreams, stream: Stream) -> dict[str, Any]:
    target, _, sender = stream.name.removeprefix("fix:").partition(":")
    return {
        "user_id": stream.user_id,
        "sender_comp_id": sender,
        "target_comp_id": target,
        "connected": stream in streams.listeners,
        "next_in": 1 if stream.restarts else stream.next_in,
        "next_out": 1 if stream.restarts else stream.next_out,
        "live_orders": len(stream.live),
        "undelivered": stream.undelivered,
        "used_at_ns": stream.used_ns,
    }


async def sessions(call: Call) -> Result:
    """List FIX sessions. Only the leader knows which are connected."""
    query: FixSessionsQuery = call.query
    streams = call.context.hub.fix
    found = list(streams.of_user(query.user_id).values()) if query.user_id else streams.sessions()
    return Result(paged("sessions", found, query.page, query.page_size, partial(_row, streams)))


async def control(call: Call) -> Result:
    """Disconnect a FIX session, make its sequence numbers restart at 1, or delete it with its undelivered reports."""
    body: FixSessionAction = call.body
    name = f"fix:{body.target_comp_id}:{body.sender_comp_id}"
    if not call.context.machine.rules.extends_fix:
        raise Refused(rejects.RULES_NOT_RAISED, "this needs rules level 8; upgrade the cluster", zh="需要规则级别 8")
    if name not in call.context.hub.fix.of_user(body.user_id):
        which = f"{body.sender_comp_id} -> {body.target_comp_id}"
        raise ApiError(RECORD_NOT_FOUND, f"{body.user_id} has no FIX session {which}", zh=f"没有 FIX 会话 {which}")
    return await call.submit(ControlFixSession(body.user_id, name, body.action, call.principal.user_id))


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/fix-sessions", any_of(P.VIEW_USERS), sessions, query=FixSessionsQuery),
    write("POST", "/admin/fix-sessions", any_of(P.FREEZE_USER), control, FixSessionAction),
)
