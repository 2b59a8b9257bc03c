"""The route that lists the exchange's rate and size limits, with the caller's current usage."""

from __future__ import annotations

from typing import Final

from api.access.identity.permissions import Permission, any_of
from api.access.limits import request_cost
from api.rest.limit_list import limits_for
from api.rest.route import Call, Result, Route, read


async def limits(call: Call) -> Result:
    """List all limits, with their scope and what happens when they are exceeded. Your current usage is included where
    it is cheap to compute.
    """
    request_cost.count(len(call.principal.user.accounts))
    found = list(limits_for(call.services, call.principal.user))
    return Result({"limits": found, "total": len(found)})


ROUTES: Final[tuple[Route, ...]] = (read("/api/limits", any_of(*Permission), limits),)
