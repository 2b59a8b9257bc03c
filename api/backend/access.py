"""Permission checks for sockets. Every denial goes to the audit trail, as it does over REST."""

from __future__ import annotations

from typing import NoReturn

from api.backend.interface import Backend
from api.backend.queries import RecordDenial
from api.backend.values import Caller
from api.errors import Forbidden
from api.identity.permissions import Allow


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
