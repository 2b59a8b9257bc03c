"""Runs requests that change the same settings one at a time.

Some commands replace a whole group of settings, so their handler reads the current values and merges the request into
them. Two such handlers at once would read the same values, and the second command would undo the first. Only the leader
serves these routes, so a lock in its process is enough.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps

import trio

from api.rest.route import Call, Handler, Result


def serial(subject: str) -> Callable[[Handler], Handler]:
    """Make a handler wait for earlier requests about `subject`, which may name path parameters in braces."""

    def decorate(handler: Handler) -> Handler:
        @wraps(handler)
        async def run(call: Call) -> Result:
            lock = call.services.locks.setdefault(subject.format_map(call.path), trio.Lock())
            async with lock:
                await call.context.replica.read_now()  # a new leader may not have applied the last change yet
                call.check_again()
                return await handler(call)

        return run

    return decorate
