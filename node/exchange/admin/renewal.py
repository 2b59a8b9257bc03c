"""Gives the exchange a new identity (`node.backup.identity`), which keeps two histories apart in a backup store."""

from __future__ import annotations

from typing import Final

from node.exchange.commands import RenewIdentity
from node.exchange.events import AccessRecorded, Event
from node.exchange.identity.logins import check_known
from node.exchange.state import Handlers, State


def renew_identity(state: State, command: RenewIdentity, raw: bytes, events: list[Event]) -> None:
    """Replace the first user's request id. Readers of backups assume that this command always succeeds."""
    check_known(state, command, state.rules.renews_identity)
    first = next(iter(state.users.values()), None)
    if first is not None:
        first.registration_id = command.nonce
    events.append(AccessRecorded())


HANDLERS: Final[Handlers] = {RenewIdentity: renew_identity}
