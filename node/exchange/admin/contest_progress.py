"""Runs trading contests: updates the scores, starts and ends contests on schedule, and cleans up the accounts of
finished rounds.

Scores are updated from the events of each command, so matching and settlement need not know about contests.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from node.exchange.admin import contest_market, contest_results, contest_suspensions
from node.exchange.admin.contests import Contest, Entrant, Status
from node.exchange.admin.equity_curve import EquityCurve
from node.exchange.codes import BY_ADMINISTRATOR, LIQUIDATION, OPEN
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import (
    AccountSettled,
    CashAdjusted,
    CommandRejected,
    ContestChanged,
    DaySettled,
    Event,
    FillReversed,
    LiquidationEnded,
    SnapshotPlayed,
    StatementCorrected,
    TradeBusted,
    TradeExecuted,
)
from node.exchange.execution import trading
from node.exchange.funds import accounts, debts, liquidation, liquidation_plan
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import Position
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.stops import triggers
from node.exchange.types import MARKET_ACCOUNT, ConditionalState, FundsKind, InstrumentStatus, saturate

SAMPLE_NS: Final = 5 * 10**9  # log time between periodic samples of the entrants' equity
STEPS_PER_COMMAND: Final = 500  # accounts visited plus orders cancelled
PENDING: Final = int(ConditionalState.PENDING)


# Scores


def observe(state: State, events: list[Event]) -> None:
    """Update the contest entrants' scores from the events that one command produced."""
    contests = state.contests
    if type(events[0]) is CommandRejected:
        return
    reversals: list[FillReversed] = []
    fair = state.rules.fair_contests
    for event in events:
        if type(event) is TradeExecuted:
            _count(state, event.buy_account_id, event.sell_account_id, event.volume)
            if fair:
                contest_results.record_trade(state, event)
        elif type(event) is FillReversed:
            reversals.append(event)
        elif type(event) is AccountSettled:
            if entrant := _competing(state, event.account_id):
                sampled = saturate(entrant.equity() + entrant.settlement_gap()) if fair else event.balance
                entrant.record_day(event.trading_day, event.balance, sampled)
                entrant.curve = EquityCurve(entrant.peak_units, entrant.drawdown, state.index) if fair else None
        elif type(event) is StatementCorrected:
            if entrant := _competing(state, event.account_id):
                entrant.correct_day(event.trading_day, event.profit_units)
            contest_results.follow_settlement(state, event)
        elif type(event) is CashAdjusted:
            contest_results.follow_adjustment(state, event)
        elif type(event) is DaySettled and not event.repeated:
            contests.cleanup |= contests.retired
        elif type(event) is LiquidationEnded:
            account = contests.retired.get(event.account_id)
            if account is not None and not liquidation_plan.holds_lots(account):
                contests.cleanup[event.account_id] = account
    if fair and type(events[0]) is TradeBusted:
        contest_results.follow_bust(state, events[0], reversals)
    elif reversals:  # a bust reverses each side of one trade, except the market account's
        other_id = reversals[1].account_id if len(reversals) > 1 else MARKET_ACCOUNT
        _count(state, reversals[0].account_id, other_id, -reversals[0].volume)
    if fair:
        if contest_market.may_have_changed(state, events):
            instruments = contest_market.changed_instruments(state, events)
            _refresh(state) if instruments is None else _refresh_instruments(state, instruments)
    elif _begin_sample(state):
        for one in _running_entrants(state):
            one.sample(one.equity())


def end_entry(state: State, results: list[list[Event]]) -> None:
    """Sample the entrants' equity after a log entry: everybody's if that is due, and otherwise the new extremes of
    those whose instruments moved. Within an entry, one month of a spread may have moved before the other.
    """
    if not state.rules.fair_contests:
        return
    moved: dict[str, Instrument] = {}
    traders: list[str] = []
    for events in results:
        for event in events:
            if type(event) is SnapshotPlayed:
                moved[event.instrument_id] = state.instruments[event.instrument_id]
            elif type(event) is TradeExecuted:
                instrument = state.instruments[event.instrument_id]
                if not instrument.contested:
                    moved[event.instrument_id] = instrument
                traders += event.buy_account_id, event.sell_account_id
    if state.rules.samples_new_prices:
        moved = _with_new_prices(state, moved)
    if state.is_busy():
        return
    if _begin_sample(state):
        _refresh(state)
        for one in _running_entrants(state):
            one.record_sample(state.index)
        return
    affected = _exposed_entrants(state, moved)
    for account_id in traders:
        if entrant := _competing(state, account_id):
            affected[account_id] = entrant
    for one in affected.values():
        one.record_extreme(state.index)


def _with_new_prices(state: State, instruments: dict[str, Instrument]) -> dict[str, Instrument]:
    """Return the instruments whose price has changed since their holders were last checked, and record the new one."""
    changed: dict[str, Instrument] = {}
    for name, instrument in instruments.items():
        price = instrument.mark_ticks if instrument.contested else instrument.traded_ticks
        if price != instrument.sampled_ticks:
            changed[name] = instrument
        instrument.sampled_ticks = 0 if state.is_busy() else price  # nobody is checked after a busy entry
    return changed


def _exposed_entrants(state: State, instruments: dict[str, Instrument]) -> dict[str, Entrant]:
    """Return the competing entrants who have a net position in any of these instruments, by account id.

    This goes through the instruments' holders or through the entrants, whichever are fewer.
    """
    holder_count = sum(len(instrument.holders) for instrument in instruments.values())
    entrant_count = sum(len(contest.entrants) for contest in state.contests.by_id.values() if contest.running)
    if holder_count < entrant_count:
        account_ids = {account_id: None for instrument in instruments.values() for account_id in instrument.holders}
        candidates = [entrant for account_id in account_ids if (entrant := _competing(state, account_id))]
    else:
        candidates = _running_entrants(state)
    exposed: dict[str, Entrant] = {}
    for entrant in candidates:
        for name, position in entrant.account.positions.items():
            if name in instruments and position.long.volume != position.short.volume:
                exposed[entrant.account.account_id] = entrant
                break
    return exposed


def _begin_sample(state: State) -> bool:
    """Return True if the periodic sample is due, and schedule the next one."""
    is_due = state.time_ns >= state.contests.sample_ns and not state.is_busy()
    if is_due:
        state.contests.sample_ns = state.time_ns + SAMPLE_NS
    return is_due


def _running_entrants(state: State) -> list[Entrant]:
    return [one for contest in state.contests.by_id.values() if contest.running for one in contest.entrants.values()]


def _refresh(state: State) -> None:
    contest_market.refresh(state)
    for contest in state.contests.by_id.values():
        queue_forbidden(state, contest)


def _refresh_instruments(state: State, instruments: list[Instrument]) -> None:
    """Do what `_refresh` does, in a time that grows only with these instruments and their holders."""
    without_market = [contest for contest in state.contests.by_id.values() if not contest.has_market]
    for instrument in instruments:
        contest_market.refresh_instrument(state, instrument)
    for contest in without_market:
        if contest.has_market:  # its entrants may no longer open in instruments without one
            queue_forbidden(state, contest)
    for instrument in instruments:
        for account_id, account in instrument.holders.items():
            if entrant := _competing(state, account_id):
                _queue_if_forbidden(state, entrant, account.positions[instrument.instrument_id])


def _competing(state: State, account_id: str) -> Entrant | None:
    """Return the contest entrant who trades this account, or None unless that contest's round is running."""
    account = state.accounts.get(account_id)
    entrant = None if account is None else account.entrant
    return entrant if entrant is not None and entrant.contest is not None and entrant.contest.running else None


def _count(state: State, one_id: str, other_id: str, lots: int) -> None:
    """Add a trade to the contest scores of its buyer and seller. Negative `lots` undo a trade that an administrator
    cancelled.
    """
    one, other = _competing(state, one_id), _competing(state, other_id)
    for entrant, partner in ((one, other), (other, one)):
        if entrant is not None:
            entrant.count(partner, lots)


# Starting and finishing


def due_ns(state: State) -> int:
    """Return the time at which a contest next starts, ends or needs cleaning up, or 0 if none does."""
    contests = state.contests
    if contests.cleanup:
        return state.time_ns
    return min(filter(None, (contest.due_ns() for contest in contests.by_id.values())), default=0)


def advance(state: State, events: list[Event]) -> None:
    """Start and finish the contests that are due, and continue cleaning up the accounts of finished rounds."""
    for contest in state.contests.by_id.values():
        if not 0 < contest.due_ns() <= state.time_ns:
            continue
        if 0 < contest.end_ns <= state.time_ns:
            finish(state, contest)
        else:
            contest.status = int(Status.OPEN)
        events.append(changed(contest))
        contest_suspensions.resume_market(state, contest, events)
    clean_up(state, events)


def changed(contest: Contest) -> ContestChanged:
    return ContestChanged(contest.contest_id, contest.status, contest.round)


def finish(state: State, contest: Contest) -> None:
    """End a contest's round: store the standings, and schedule the cancellation of the entrants' orders."""
    if state.rules.fair_contests:
        for entrant in contest.entrants.values():
            entrant.record_sample(state.index)
        contest.provisional, contest.finished_day = True, state.trading_day
        contest.unopened = [name for name, one in state.instruments.items() if not (one.day_volume or one.contested)]
    contest.freeze(state.trading_day, state.time_ns)
    for entrant in contest.entrants.values():
        state.contests.cleanup[entrant.account.account_id] = entrant.account


def retire(state: State, entrant: Entrant) -> None:
    """Remove an account from its contest. `clean_up` later liquidates its positions and closes it."""
    account = entrant.account
    account.entrant, account.retired = Entrant(None, account, "", ""), True
    state.contests.retired[account.account_id] = state.contests.cleanup[account.account_id] = account


# Cleanup


def queue_forbidden(state: State, contest: Contest) -> None:
    """Have `clean_up` cancel the resting opening orders that a running contest would not accept now."""
    for entrant in contest.entrants.values() if contest.running else ():
        for position in entrant.account.positions.values():
            _queue_if_forbidden(state, entrant, position)


def _queue_if_forbidden(state: State, entrant: Entrant, position: Position) -> None:
    if (position.long.opening or position.short.opening) and _forbids(entrant, position.instrument):
        state.contests.cleanup[entrant.account.account_id] = entrant.account


def _forbids(entrant: Entrant, instrument: Instrument) -> bool:
    if instrument.status == InstrumentStatus.SUSPENDED:
        return False  # nothing trades, so the orders can wait
    try:
        entrant.check_opening(instrument)
    except Refused:
        return True
    return False


def clean_up(state: State, events: list[Event], steps: int = 0) -> None:
    """Cancel the orders of accounts whose contest round has finished, and close the accounts that were removed from
    their contest. The work per command is limited; later commands do the rest.
    """
    contests, steps = state.contests, steps or STEPS_PER_COMMAND
    while contests.cleanup and steps > 0:
        account = next(iter(contests.cleanup.values()))
        steps -= _cancel_orders(state, account, steps, events)
        if steps > 0:
            del contests.cleanup[account.account_id]
            if account.account_id in contests.retired:
                _wind_down(state, account, events)
            steps -= 1


def _cancel_orders(state: State, account: Account, most: int, events: list[Event]) -> int:
    """Cancel up to `most` of an account's orders and conditional orders, and return the number cancelled. While its
    round has not finished, cancel only the opening orders that are forbidden.
    """
    entrant = account.entrant
    if entrant is not None and entrant.contest is not None and entrant.contest.status != Status.FINISHED:
        opening = (order for order in account.live.values() if order.offset == OPEN)
        orders = list(islice((order for order in opening if _forbids(entrant, order.instrument)), most))
        trading.cancel_each(state, orders, BY_ADMINISTRATOR, events)
        return len(orders)
    orders = list(islice((order for order in account.live.values() if order.source != LIQUIDATION), most))
    trading.cancel_each(state, orders, BY_ADMINISTRATOR, events)
    pending = list(islice((one for one in account.conditionals.values() if one.state == PENDING), most - len(orders)))
    for conditional in pending:
        if conditional.state == PENDING:  # cancelling one order of a pair ends the other
            triggers.cancel_with_detail(state, conditional, state.rules.words.record(Message("round_over")), events)
    return len(orders) + len(pending)


def _wind_down(state: State, account: Account, events: list[Event]) -> None:
    """Liquidate the positions of an account that was removed from its contest. Once it has none, take back its money or
    write off its debt, and close it. An unsettled profit cannot be withdrawn, so such an account waits for the next
    settlement.
    """
    if account.liquidating:
        return
    if liquidation_plan.holds_lots(account):
        liquidation.start(state, account, state.rules.words.record(Message("round_over")), "", True, events)
        return
    balance = account.balance()
    if balance > account.booked():
        return
    if balance > 0:
        debts.debit(state, account, balance)
    else:
        account.pay_in(-balance)
        debts.release(state)
    state.external_units -= balance
    if balance:
        kind = FundsKind.WITHDRAW if balance > 0 else FundsKind.DEPOSIT
        debts.record_transfer(state, account, kind, abs(balance), Message("round_over"), events)
    debts.record_debt(state, account, 0, events)
    account.entrant = None
    del state.contests.retired[account.account_id]
    accounts.close(state, account, events)
