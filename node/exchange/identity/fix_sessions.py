"""Handlers for the commands that record FIX logons and sequence numbers. They leave the exchange's state unchanged:
`api.socket_backend.fix.streams` reads these commands from the log.
"""

from __future__ import annotations

from typing import Final

from node.exchange.commands import AdvanceFixSession, ConfirmFixReports, ControlFixSession, OpenFixSession
from node.exchange.events import Event, FixSessionAdvanced, FixSessionControlled, FixSessionOpened
from node.exchange.identity.logins import check_known
from node.exchange.state import Handlers, State


def open_session(state: State, command: OpenFixSession, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.has_fix)
    state.user(command.user_id)
    events.append(FixSessionOpened())


def advance_session(state: State, command: AdvanceFixSession, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.has_fix)
    events.append(FixSessionAdvanced())


def confirm_reports(state: State, command: ConfirmFixReports, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.extends_fix)
    events.append(FixSessionAdvanced())


def control_session(state: State, command: ControlFixSession, raw: bytes, events: list[Event]) -> None:
    check_known(state, command, state.rules.extends_fix)
    events.append(FixSessionControlled(state.user(command.user_id).user_id, command.action))


HANDLERS: Final[Handlers] = {
    ControlFixSession: control_session,
    OpenFixSession: open_session,
    AdvanceFixSession: advance_session,
    ConfirmFixReports: confirm_reports,
}
