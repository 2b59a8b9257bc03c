"""Authentication and permission checks for sockets. Every denial goes to the audit trail, as it does over REST."""

from __future__ import annotations

from typing import NoReturn

from api.access.identity.permissions import Allow
from api.base.errors import Forbidden, Unauthenticated
from api.socket_backend.interface import Backend
from api.socket_backend.queries import CatchUp, Identify, IdentifyTicket, ReadNow, RecordDenial
from api.socket_backend.values import Caller


async def authenticate(backend: Backend, credential: Identify | IdentifyTicket) -> Caller:
    """Return the user of a token or API key, as a leader that has caught up sees it.

    Raises Unauthenticated or Forbidden, or another ApiError if this node cannot judge the credential now.
    """
    await backend.do(CatchUp(), credential)
    try:
        return backend.ask(credential)
    except Unauthenticated:
        await backend.do(ReadNow())  # a leader that was replaced does not know the newest credentials
        raise


def authorize(backend: Backend, caller: Caller, allow: Allow, request: str) -> None:
    """Raise Forbidden unless `allow` admits the caller. `request` names the protocol and the message type."""
    if allow.admits(caller.permissions):
        return
    try:
        caller.require(allow)
    except Forbidden as error:
        deny(backend, caller, request, error)


def deny(backend: Backend, caller: Caller, request: str, error: Forbidden) -> NoReturn:
    """Record a denial in the audit trail, and raise it."""
    backend.ask(RecordDenial(caller, request, str(error)))
    raise error
