"""Routes for announcements, which administrators publish and any logged-in user can read."""

from __future__ import annotations

from typing import Final

from api.access.identity.permissions import P, any_of
from api.access.identity.principal import numbered
from api.access.limits import request_cost
from api.base.errors import Refused
from api.base.schemas import admin as schemas
from api.operations.commands import admin as admin_commands
from api.operations.queries.state import paged
from api.operations.responses import admin as admin_views
from api.rest.route import Call, Result, Route, read, write
from node.exchange import rejects

READ: Final = any_of(*P)  # any role at all
MANAGE: Final = any_of(P.MANAGE_ANNOUNCEMENTS)
CHARACTERS_PER_ROW: Final = 2_000  # characters of content that count as one row of request cost


async def announcements(call: Call) -> Result:
    """List announcements by priority, and newest first within a priority."""
    query: schemas.AnnouncementQuery = call.query
    now = call.context.replica.log_time_ns()
    found = [
        one
        for one in reversed(call.context.machine.announcements.values())
        if (one.in_force(now) or not query.only_active)
        and query.announcement_type in ("", admin_views.ANNOUNCEMENT_KINDS[one.kind])
        and query.start_ns <= one.published_ns <= query.end_ns
    ]
    found.sort(key=lambda one: -one.priority)  # the sort is stable, so the newest stay first
    start = (query.page - 1) * query.page_size
    request_cost.count(
        sum(1 + len(one.content) // CHARACTERS_PER_ROW for one in found[start : start + query.page_size])
    )
    return Result(
        paged("announcements", found, query.page, query.page_size, lambda one: admin_views.announcement_row(one, now))
    )


async def announcement(call: Call) -> Result:
    """Get one announcement."""
    requested = call.path["announcement_id"]
    found = call.context.machine.announcements.get(numbered("A", requested))
    if found is None:
        raise Refused(rejects.ANNOUNCEMENT_NOT_FOUND, f"announcement_id {requested!r}", zh=requested)
    return Result(admin_views.announcement_row(found, call.context.replica.log_time_ns()))


async def publish(call: Call) -> Result:
    """Publish an announcement and push it to all connected clients."""
    return await call.submit(admin_commands.publish(call.principal, call.body))


async def withdraw(call: Call) -> Result:
    """Withdraw an announcement."""
    return await call.submit(admin_commands.withdraw_announcement(call.principal, call.path["announcement_id"]))


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/announcements", READ, announcements, query=schemas.AnnouncementQuery),
    read("/api/announcements/<announcement_id>", READ, announcement),
    write("POST", "/admin/announcements", MANAGE, publish, schemas.PublishAnnouncement),
    write("DELETE", "/admin/announcements/<announcement_id>", MANAGE, withdraw),
)
