"""A confirmed command never does more than its preview showed (RULES.md, confirmations).

The command carries the consequences that its preview listed. It is rejected if it would now have any other. That
rejection is not stored under the idempotency key, so the sender can confirm a new preview with the same key.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec.structs import replace

from node.exchange import rejects
from node.exchange.admin.consequences import FORECASTS, Forecast, forecast
from node.exchange.codec import encode_command
from node.exchange.commands import BustTrade, Command, Consequence, CorrectSettlement, SettleDay
from node.exchange.events import Event
from node.exchange.identity.logins import check_known
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handler, Handlers, State

NAMED_MAX: Final = 200  # consequences of one kind; more are only counted
COUNTED: Final = "count of "  # starts the kind of such a count
VISITS_MAX: Final = 10_000  # positions and orders that one command examines; the leader examines any number beforehand


def summarize(consequences: Iterable[Consequence]) -> list[Consequence]:
    """Return a list of bounded length, in which a count and the highest subject stand for a kind with many entries."""
    by_kind: dict[str, list[Consequence]] = {}
    for consequence in consequences:
        by_kind.setdefault(consequence.kind, []).append(consequence)
    summary = []
    for kind, entries in by_kind.items():
        if len(entries) <= NAMED_MAX:
            summary += entries
        else:
            highest = max((entry.subject for entry in entries), key=_rank)
            summary.append(Consequence(COUNTED + kind, highest, len(entries)))
    return summary


def _rank(subject: str) -> tuple[int, str]:
    """Sort numbers and ids by age."""
    return len(subject), subject


def check_within(consequences: Sequence[Consequence], previewed: Sequence[Consequence]) -> None:
    """Raise Refused if a consequence is missing from the summary of a preview, or has grown."""
    sizes = {(entry.kind, entry.subject): entry.size for entry in previewed}
    counted = {entry.kind.removeprefix(COUNTED): entry for entry in previewed if entry.kind.startswith(COUNTED)}
    counts = Counter(consequence.kind for consequence in consequences)
    for kind, subject, size in consequences:
        if kind in counted:
            was_shown = counts[kind] <= counted[kind].size and _rank(subject) <= _rank(counted[kind].subject)
        else:
            was_shown = (kind, subject) in sizes and size <= sizes[kind, subject]
        if not was_shown:
            raise Refused(rejects.PREVIEW_OUTDATED, Message("preview_outdated"))


def is_retry(state: State, command: Command) -> bool:
    """Return True if the exchange has executed this request before, and so answers it with its first result."""
    if isinstance(command, SettleDay):
        return command.trading_day in state.settlements.results or state.settlements.running is not None
    if isinstance(command, BustTrade | CorrectSettlement):
        sender = state.users.get(command.by)
        return sender is not None and sender.requests.get(command.request_id) is not None
    return is_duplicate(state, command)


def with_checks(handlers: Handlers) -> Handlers:
    """Return the handlers, with the check in front of each command that has a preview."""
    return handlers | {kind: _checked(handlers[kind]) for kind in FORECASTS}


def _checked(handler: Handler) -> Handler:
    def check_and_run(state: State, command: Any, raw: bytes, events: list[Event]) -> None:
        previewed = command.previewed
        if previewed is not None:
            check_known(state, command, state.rules.checks_previews)
            command = replace(command, previewed=None)  # a retry may have a newer preview, or none
            raw = encode_command(command)
            if not is_retry(state, command):
                check_within(_consequences(state, command), previewed)
        handler(state, command, raw, events)

    return check_and_run


def _consequences(state: State, command: Command) -> list[Consequence]:
    try:
        expected = forecast(state, command)
    except Refused:  # the handler rejects the command too, and stores that result
        return []
    found = list(expected.known)
    if _is_quick(expected):
        for account in expected.holders():
            found += expected.for_holder(account)
    return found


def _is_quick(expected: Forecast) -> bool:
    """Return True if a forecast's holders can be examined without stalling the exchange."""
    if sum(len(instrument.holders) for instrument in expected.instruments) > VISITS_MAX:
        return False
    return sum(len(account.positions) + len(account.live) for account in expected.holders()) <= VISITS_MAX
