"""Halts and resumes the whole market (RULES.md, market-halt).

A halt leaves every instrument's own status and calendar alone. It sets `Instrument.is_halted`, which keeps the phase
CLOSED, so whatever waits for a closed instrument also waits for a halted one. All instruments stop in the halting
command. Cancelling orders and reopening the instruments take steps, which AdvanceClock commands continue.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from node.exchange import rejects
from node.exchange.admin import corrections
from node.exchange.codes import GFS, LIQUIDATION
from node.exchange.commands import Command, HaltMarket, ResumeMarket
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import CancelledByAdministrator, Event, MarketSwitched
from node.exchange.funds.ledger import Account
from node.exchange.identity.logins import check_known
from node.exchange.markets import queue_places
from node.exchange.markets.market_account import clear_orders
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note
from node.exchange.trading_day import sessions
from node.exchange.types import CancelReason, ConditionalState

STEPS_PER_COMMAND: Final = 500  # accounts or instruments visited, plus the events that they cause
PENDING: Final = int(ConditionalState.PENDING)
SESSION_END: Final = int(CancelReason.SESSION_END)
DEFAULT_REASON: Final = "the market is halted"  # shown to the owners of cancelled orders


def check_level(command: Command, state: State) -> None:
    """Raise Refused below rules level 15. The API also checks this, because older releases cannot decode `command`."""
    check_known(state, command, state.rules.has_market_switch)


def halt_market(state: State, command: HaltMarket, raw: bytes, events: list[Event]) -> None:
    """Halt all trading. Halting a halted market keeps the halt's index, and can add a reason or cancel the orders."""
    check_level(command, state)
    check_note("reason", command.reason, rejects.BAD_INSTRUMENT)
    switch = state.switch
    was_halted = bool(switch.halted_index)
    if not was_halted:
        switch.halted_index = state.index
        switch.halted_ns = state.time_ns
        switch.is_resuming = False
    if command.reason or not was_halted:
        switch.reason = command.reason
    if command.cancel_orders:
        switch.cancels_orders = True
        switch.last_conditional_id = state.triggers.count
    if command.cancel_orders or not was_halted:
        accounts = reversed(state.accounts.values())
        switch.accounts = [account.account_id for account in accounts if account.live or account.conditionals]
    events.append(MarketSwitched())
    for instrument in state.instruments.values():
        instrument.is_halted = True
    sessions.close_at_once(state, events)
    if state.settlements.running is None:
        _work(state, events)


def check_halt(state: State, command: ResumeMarket) -> None:
    """Raise Refused if the command names a halt, and another one is in force."""
    in_force = state.switch.halted_index
    if in_force and command.halted_index not in (None, in_force):
        raise Refused(rejects.HALT_CHANGED, Message("halt_is_newer", index=in_force, asked=command.halted_index))


def resume_market(state: State, command: ResumeMarket, raw: bytes, events: list[Event]) -> None:
    """End the halt. The instruments reopen once the halt has cancelled the last of its orders."""
    check_level(command, state)
    check_halt(state, command)
    switch = state.switch
    if switch.halted_index:
        switch.halted_index = 0
        switch.halted_ns = 0
        switch.is_resuming = True
    events.append(MarketSwitched())
    if state.settlements.running is None:
        _work(state, events)


def has_work(state: State) -> bool:
    """Return True if a halt is still cancelling orders, or instruments are still reopening after one."""
    return bool(state.switch.accounts) or state.switch.is_resuming


def due_ns(state: State) -> int:
    return state.time_ns if has_work(state) else 0


def advance(state: State, events: list[Event]) -> None:
    """Take the next steps of a halt or a resumption, if it has any."""
    if has_work(state):
        events.append(MarketSwitched())
        _work(state, events)


def _work(state: State, events: list[Event]) -> None:
    switch = state.switch
    steps = STEPS_PER_COMMAND
    while switch.accounts:
        if steps <= 0:
            return
        account = state.accounts.get(switch.accounts[-1])
        count = len(events)
        if account is None or _end_orders(state, account, steps, events):
            switch.accounts.pop()
        scanned = 0 if account is None else len(account.live) + len(account.conditionals)
        steps -= 1 + scanned // sessions.ORDERS_PER_STEP + len(events) - count
    switch.cancels_orders = False
    if not switch.is_resuming:
        return
    for instrument in state.instruments.values():
        if instrument.is_halted:
            if steps <= 0:
                return
            count = len(events)
            looked_at = _reopen(state, instrument, events)
            steps -= looked_at // sessions.ORDERS_PER_STEP + len(events) - count
    switch.is_resuming = False
    switch.reason = ""


def _end_orders(state: State, account: Account, most: int, events: list[Event]) -> bool:
    """Cancel up to `most` of the orders that a halt ends in an account. Return True if none are left."""
    switch = state.switch
    if not switch.cancels_orders:
        ended = list(islice((order for order in account.live.values() if order.time_condition == GFS), most))
        for order in ended:
            state.matcher.cancel(order, SESSION_END, state.time_ns, events)
        return len(ended) < most
    own_orders = (number for number, order in account.live.items() if order.source != LIQUIDATION)
    order_ids = list(islice(own_orders, most))
    conditional_ids = [
        number
        for number, conditional in account.conditionals.items()
        if conditional.state == PENDING and number <= switch.last_conditional_id
    ]
    del conditional_ids[most - len(order_ids) :]
    if order_ids or conditional_ids:
        reason = switch.reason or DEFAULT_REASON
        plan = CancelledByAdministrator(account.account_id, order_ids, conditional_ids, reason)
        corrections.cancel_planned(state, plan, events)
    return len(order_ids) + len(conditional_ids) < most


def _reopen(state: State, instrument: Instrument, events: list[Event]) -> int:
    """Return an instrument to the phase that its status and calendar give it. Return the orders examined."""
    instrument.is_halted = False
    played = instrument.played
    if played is not None and played.is_live and played.is_quoting:  # the real market has moved since these quotes
        queue_places.remember(instrument, played)
        clear_orders(instrument, events)
    return sessions.refresh(state, instrument, events)


HANDLERS: Final[Handlers] = {HaltMarket: halt_market, ResumeMarket: resume_market}
