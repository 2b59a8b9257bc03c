"""Carries a requested change of terms or of settlement prices to the accounts in steps (RULES.md, changes-in-steps).

The command checks everything, and sets the new terms or prices. The holders then follow, one account at a time. Each
account's result depends on no other account, so the outcome is that of a change in one piece. AdvanceClock
commands continue the work, and nothing else runs until it ends. The leader makes other commands wait for that
(`node.server.tasks.market.held_orders`).
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from node.exchange import rejects
from node.exchange.admin import settlement_correction
from node.exchange.commands import (
    AdvanceClock,
    Command,
    CorrectSettlement,
    ModifyInstrument,
    ModifyMedianInstrument,
    ModifyProduct,
    RenewIdentity,
)
from node.exchange.contracts import listing, products
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.term_change_state import FOLLOWING, RECORDING_DEBTS, RESETTLING, RunningChange
from node.exchange.events import ChangeContinued, ChangePaused, Event
from node.exchange.funds.ledger import Account
from node.exchange.limits.budget_checks import is_duplicate
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handler, Handlers, State

STEPS_PER_COMMAND: Final = 1_500  # accounts visited, plus their orders, plus the cost of events
STEPS_PER_EVENT: Final = 4
SCANNED_PER_STEP: Final = 32  # an account's orders in other instruments
ALLOWED_WHILE_RUNNING: Final = (AdvanceClock, RenewIdentity)  # readers of backups assume that a renewal succeeds


def check_waiting(state: State, command: Command) -> None:
    """Raise Refused if a command must wait for the running change. A retry still gets its first result."""
    if not (isinstance(command, ALLOWED_WHILE_RUNNING) or is_duplicate(state, command)):
        raise Refused(rejects.SETTLEMENT_IN_PROGRESS, Message("change_running"))


def due_ns(state: State) -> int:
    return state.time_ns if state.change is not None else 0


def advance(state: State, change: RunningChange, events: list[Event]) -> None:
    """Take the next steps of the running change."""
    events.append(ChangeContinued(change.by))
    _work(state, change, events)


def _with_first_steps(handler: Handler) -> Handler:
    """Return a handler that also takes the first steps of the change that it starts. A small change needs no more."""

    def begin(state: State, command: Command, raw: bytes, events: list[Event]) -> None:
        was_running = state.change is not None  # then the command is a retry
        handler(state, command, raw, events)
        if state.change is not None and not was_running:
            _work(state, state.change, events)

    return begin


def _work(state: State, change: RunningChange, events: list[Event]) -> None:
    steps = STEPS_PER_COMMAND
    last_stage = RECORDING_DEBTS if change.trading_day else FOLLOWING
    while change.stage <= last_stage:
        visit = _visitor(state, change)
        for name in islice(change.instruments, change.place, None):
            instrument = state.instruments[name]
            for account in islice(instrument.holders.values(), change.holder, None):
                if steps <= 0:
                    events.append(ChangePaused())
                    return
                count = len(events)
                steps -= 1 + visit(instrument, account, events)
                steps -= STEPS_PER_EVENT * (len(events) - count)
                change.holder += 1
            if change.stage == FOLLOWING:
                listing.finish_following(state, instrument, events)
                listing.follow_phase(state, instrument, events)
            change.place += 1
            change.holder = 0
        if change.stage == FOLLOWING and change.trading_day:
            settlement_correction.review_fund(state)
        change.stage += 1
        change.place = 0
    if change.trading_day:
        settlement_correction.update_results(state, change.trading_day, change.outcomes, change.profit_units)
    state.change = None


def _visitor(state: State, change: RunningChange) -> Callable[[Instrument, Account, list[Event]], int]:
    """Return the function that does the current stage's work for one holder, and returns its extra steps."""
    if change.stage == RESETTLING:
        listed = dict.fromkeys(state.settlements.listed)
        return lambda instrument, account, events: _resettle(state, change, listed, instrument, account, events)
    if change.stage == FOLLOWING:
        return lambda instrument, account, events: _follow(state, instrument, account, events)
    return lambda instrument, account, events: _record_debt(state, change, instrument, account, events)


def _resettle(
    state: State,
    change: RunningChange,
    listed: dict[str, None],
    instrument: Instrument,
    account: Account,
    events: list[Event],
) -> int:
    if account.account_id in change.outcomes or not _holds(account, instrument.instrument_id):
        return 0
    prices = {name: state.instruments[name].pre_settlement_ticks for name in _held(change, account)}
    correction = settlement_correction.Correction(change.trading_day, change.reason, change.instruments, True)
    corrected = settlement_correction.account_events(state, account, prices, account.account_id in listed, correction)
    settlement_correction.resettle(state, account, corrected)
    events += corrected
    change.outcomes[account.account_id] = corrected[0].liquidation
    change.profit_units += sum(event.profit_units for event in corrected)
    return len(change.instruments) // SCANNED_PER_STEP


def _follow(state: State, instrument: Instrument, account: Account, events: list[Event]) -> int:
    orders = [order for order in account.live.values() if order.instrument is instrument]
    listing.follow_holders(state, instrument, [account], orders, events)
    return len(orders) + len(account.live) // SCANNED_PER_STEP


def _record_debt(
    state: State, change: RunningChange, instrument: Instrument, account: Account, events: list[Event]
) -> int:
    outcome = change.outcomes.get(account.account_id)
    if outcome is not None:  # a second visit, for another instrument, finds nothing to do
        settlement_correction.follow_balance(state, account, outcome, events)
    return 0


def _held(change: RunningChange, account: Account) -> list[str]:
    return [name for name in change.instruments if _holds(account, name)]


def _holds(account: Account, instrument_id: str) -> bool:
    position = account.positions.get(instrument_id)
    return position is not None and bool(position.long.volume or position.short.volume)


HANDLERS: Final[Handlers] = {
    ModifyInstrument: _with_first_steps(listing.modify_instrument),
    ModifyMedianInstrument: _with_first_steps(listing.modify_instrument),
    ModifyProduct: _with_first_steps(products.modify_product),
    CorrectSettlement: _with_first_steps(settlement_correction.correct_settlement),
}
