"""Lets an administrator correct the prices of the most recent settlement (RULES.md, settlement-correction).

An instrument that no user has traded since the settlement has the same holders and lots as it had then. Moving the
price difference into their settled balances therefore gives the result of settling at the right price. Longs equal
shorts, so money is conserved. If the market account has traded with itself since, the last price stays, and the
difference only moves between today's position profit and the settled balance. A bust restores the lots and their
cost, so a busted trade does not count.

`plan` changes nothing and is also the preview. A correction is O(instruments + holders + resting orders), so it
reaches the holders in steps (`term_changes`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

import msgspec

from node.exchange import rejects
from node.exchange.admin import corrections
from node.exchange.admin.trade_bust import busted_today
from node.exchange.codec import decode_events, encode_events, request_bytes
from node.exchange.commands import SOURCE_LIMITS, CorrectSettlement
from node.exchange.contracts import listing
from node.exchange.contracts.instruments import Instrument, day_limits
from node.exchange.contracts.term_change_state import RESETTLING, RunningChange
from node.exchange.events import AccountSettled, Event, SettlementCorrected, StatementCorrected
from node.exchange.execution import auction, limit_priority
from node.exchange.funds import debts, liquidation, loss_limit
from node.exchange.funds.ledger import Account
from node.exchange.funds.liquidation_plan import holds_lots
from node.exchange.funds.margin import Charge
from node.exchange.funds.positions import ProductMargin
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.markets.market_account import clear_orders
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.trading_day import phase_changes
from node.exchange.trading_day.settlement import is_underfunded
from node.exchange.trading_day.settlement_prices import follow_benchmark
from node.exchange.types import NOTIONAL_UNITS_MAX, InstrumentStatus, Phase, PriceSource, saturate

UNCHANGED: Final = 0  # values of `StatementCorrected.liquidation`
CALLED_OFF: Final = 1
LISTED: Final = 2


class Plan(NamedTuple):
    """The effect of correcting settlement prices, as events: one for each instrument, and one for each account's
    position in it.
    """

    instruments: list[SettlementCorrected]
    accounts: dict[str, list[StatementCorrected]]


class Correction(NamedTuple):
    """The values of one correction that are the same for every account."""

    trading_day: int
    reason: str
    old_ticks: dict[str, int]  # the wrong prices, by instrument
    is_applied: bool  # the instruments already have the new prices


def correct_settlement(state: State, command: CorrectSettlement, raw: bytes, events: list[Event]) -> None:
    corrections.check_level(command, state)
    requests = state.user(command.by).requests
    with IdempotentRequest(
        state, requests, command.request_id, request_bytes(command, raw), events, "", rejects.BAD_CORRECTION
    ) as request:
        if request.repeated:
            return
        if state.rules.changes_in_steps and comes_alone(command):
            _start_steps(state, command, events)
        else:
            _execute(state, command, plan(state, command), events)


def comes_alone(command: CorrectSettlement) -> bool:
    """Return True if a correction's proposer waits for its last step, as an administrator and a live feed do."""
    return command.origin == SOURCE_LIMITS or listing.is_requested(command.by, command.origin)


def plan(state: State, command: CorrectSettlement) -> Plan:
    """Validate a correction of settlement prices and compute its effect, without changing the state. Raises Refused if
    it is not allowed.
    """
    prices = checked_prices(state, command)
    return Plan(plan_instruments(state, prices), dict(plan_accounts(state, command, prices)))


def plan_instruments(state: State, prices: dict[str, int]) -> list[SettlementCorrected]:
    return [_instrument_event(state.instruments[name], ticks) for name, ticks in prices.items()]


def plan_accounts(
    state: State, command: CorrectSettlement, prices: dict[str, int]
) -> Iterator[tuple[str, list[StatementCorrected]]]:
    """Yield the id of each holder with the effect of `prices` on it, which is computed when the holder is reached."""
    held_prices: dict[str, dict[str, int]] = {}  # account id -> the new prices of its instruments
    for name, ticks in prices.items():
        for account_id, account in state.instruments[name].holders.items():
            position = account.positions[name]
            if position.long.volume or position.short.volume:
                held_prices.setdefault(account_id, {})[name] = ticks
    listed = dict.fromkeys(state.settlements.listed)
    correction = Correction(command.trading_day, command.reason, _old_prices(state, prices), False)
    for account_id, new_prices in held_prices.items():
        account = state.accounts[account_id]
        yield account_id, account_events(state, account, new_prices, account_id in listed, correction)


def _old_prices(state: State, prices: dict[str, int]) -> dict[str, int]:
    return {name: state.instruments[name].pre_settlement_ticks for name in prices}


def checked_prices(state: State, command: CorrectSettlement) -> dict[str, int]:
    """Return the new prices, including the derived ones. Raises Refused if the correction is not allowed."""
    corrections.check_reason(command.reason)
    if command.trading_day != next(reversed(state.settlements.results), -1):
        raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_not_last_day", day=command.trading_day))
    if not command.prices:
        raise Refused(rejects.BAD_SETTLEMENT_PRICE, Message("prices_empty"))
    prices: dict[str, int] = {}
    for name, ticks in command.prices:
        instrument = state.instrument(name)
        if instrument.instrument_id in prices:
            raise Refused(rejects.BAD_SETTLEMENT_PRICE, Message("price_given_twice", instrument_id=name))
        _check(state, instrument, command.trading_day, ticks)
        prices[instrument.instrument_id] = ticks
    prices |= _derived_prices(state, prices, command.trading_day)
    for name, ticks in prices.items():
        _check_position_sizes(state.instruments[name], ticks)
    return prices


def _check_position_sizes(instrument: Instrument, ticks: int) -> None:
    lots_max = NOTIONAL_UNITS_MAX // (ticks * instrument.tick_value)
    if instrument.open_interest + sum(side.volume for side in instrument.book_sides()) <= lots_max:
        return  # no single position can be larger
    for account_id, account in instrument.holders.items():
        position = account.positions[instrument.instrument_id]
        if max(side.volume + side.opening for side in (position.long, position.short)) > lots_max:
            raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_position_too_large", account_id=account_id))


def _derived_prices(state: State, prices: dict[str, int], trading_day: int) -> dict[str, int]:
    """Return the new prices of the instruments whose settlement price was derived from one of `prices`. Those that can
    no longer be corrected keep theirs.
    """
    derived: dict[str, int] = {}
    for name, instrument in state.instruments.items():
        if instrument.settled_benchmark not in prices or name in prices:
            continue
        benchmark = state.instruments[instrument.settled_benchmark]
        ticks = derived_ticks(instrument, benchmark, prices[benchmark.instrument_id])
        try:
            _check(state, instrument, trading_day, ticks)
        except Refused:
            continue
        derived[name] = ticks
    return derived


def derived_ticks(instrument: Instrument, benchmark: Instrument, benchmark_ticks: int) -> int:
    """Return the price that an instrument would have settled at, had its benchmark settled at `benchmark_ticks`."""
    unit = instrument.terms.tick_units
    old, new = benchmark.settled_from_units, benchmark_ticks * benchmark.terms.tick_units
    ticks = follow_benchmark(instrument.settlement_source, instrument.settled_from_units // unit, unit, old, new)
    return min(max(ticks, -(-instrument.settled_lower_units // unit)), instrument.settled_upper_units // unit)


def _check(state: State, instrument: Instrument, trading_day: int, ticks: int) -> None:
    name, unit, words = instrument.instrument_id, instrument.terms.tick_units, state.rules.words
    if instrument.status >= InstrumentStatus.DELISTED:
        raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_instrument_ended", instrument_id=name))
    if instrument.settled_day != trading_day:
        raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_not_settled", instrument_id=name, day=trading_day))
    users_traded = instrument.day_volume > instrument.market_volume
    if state.rules.corrects_after_busts:
        if users_traded:
            raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_before_busts", instrument_id=name))
    elif users_traded or any(key.startswith(f"{name}/") for key in busted_today(state)):
        raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_after_trade", instrument_id=name))
    if phase_changes.unfinished(instrument):
        raise Refused(rejects.SETTLEMENT_FINAL, Message("correction_phase_changing", instrument_id=name))
    lower, upper, price = instrument.settled_lower_units, instrument.settled_upper_units, words.price(ticks, unit)
    if not lower <= ticks * unit <= upper:
        low, high = words.money(lower), words.money(upper)
        raise Refused(
            rejects.BAD_SETTLEMENT_PRICE,
            Message("settlement_price_range", instrument_id=name, price=price, lower=low, upper=high),
        )
    if ticks == instrument.pre_settlement_ticks:
        raise Refused(rejects.BAD_SETTLEMENT_PRICE, Message("correction_same_price", instrument_id=name, price=price))


def limits_at(instrument: Instrument, ticks: int) -> tuple[int, int]:
    """Return the price limits that an instrument would have after settling at `ticks`."""
    trial = Instrument(instrument.terms, instrument.venue, instrument.rules)
    trial.pre_settlement_ticks = ticks
    trial.book, trial.holders, trial.open_interest = instrument.book, instrument.holders, instrument.open_interest
    trial.played = instrument.played
    return day_limits(trial)


def _instrument_event(instrument: Instrument, ticks: int) -> SettlementCorrected:
    lower, upper = limits_at(instrument, ticks)
    outside = sum(order.order_id > 0 for side in instrument.book_sides() for order in side.outside(lower, upper))
    unit = instrument.terms.tick_units
    return SettlementCorrected(
        instrument.instrument_id, instrument.settled_day, instrument.pre_settlement_ticks * unit, ticks * unit,
        lower * unit, upper * unit, outside,
    )  # fmt: skip


def account_events(
    state: State, account: Account, prices: dict[str, int], listed: bool, correction: Correction
) -> list[StatementCorrected]:
    """Return the effect of the new `prices` of the instruments that an account holds, before it is settled again."""
    margins, profits, settled_ns = dict.fromkeys(prices, 0), {}, 0
    groups: dict[str, ProductMargin] = {}
    for name, ticks in prices.items():
        position = account.positions[name]
        instrument = position.instrument
        if instrument.margin_group not in groups:
            groups[instrument.margin_group] = position.product.copy()
        for side, charge in ((position.long, instrument.margin_long), (position.short, instrument.margin_short)):
            change = charge.of(ticks * side.his, side.his) - side.margin
            margins[name] += groups[instrument.margin_group].move(side.direction, change)
        net = position.long.his - position.short.his
        profits[name] = net * (ticks - correction.old_ticks[name]) * instrument.tick_value
        settled_ns = instrument.settled_ns
    gain = sum(profit for name, profit in profits.items() if not state.instruments[name].day_volume)
    if correction.is_applied:  # the balance has followed the last prices
        gain = 0
    balance, margin = account.balance() + gain, account.margin + sum(margins.values())
    running = state.liquidations.running.get(account.account_id)
    outcome = UNCHANGED
    if is_underfunded(state, margin, balance, balance - margin, holds_lots(account)):
        outcome = LISTED if running is None else UNCHANGED
    elif listed if running is None else not running.everything and running.started_ns >= settled_ns:
        outcome = CALLED_OFF
    if state.rules.keeps_settled_margins:
        margins = _move_margins(account, _settled_groups(account), prices)
    events = []
    for name, ticks in prices.items():
        instrument = state.instruments[name]
        unit = instrument.terms.tick_units
        events.append(
            StatementCorrected(
                account.account_id, name, correction.trading_day, correction.old_ticks[name] * unit, ticks * unit,
                profits[name], saturate(margins[name]), saturate(balance), saturate(margin), outcome, correction.reason,
            )
        )  # fmt: skip
    return events


def _settled_groups(account: Account) -> dict[str, ProductMargin]:
    """Return copies of an account's margin groups as they stood on its last statement.

    A group that did not record its sides, as below level 15, is rebuilt from the lots that are left from that day.
    """
    groups = {name: ProductMargin(one.rule, name, one.nets_orders) for name, one in account.products.items()}
    for position in account.positions.values():
        for side in (position.long, position.short):
            charge = _settled_charge(position.instrument, side.direction)
            groups[position.product.name].move(side.direction, charge.of(side.his_cost, side.his))
    for name, group in groups.items():
        product = account.products[name]
        long, short, long_orders, short_orders = product.settled or product.sides()
        if product.settled:
            group.move(1, long - group.long)
            group.move(-1, short - group.short)
        group.reserve(1, long_orders)
        group.reserve(-1, short_orders)
    return groups


def _move_margins(account: Account, groups: dict[str, ProductMargin], prices: dict[str, int]) -> dict[str, int]:
    """Apply new prices to the margin groups of an account's last statement, and return by how much each price changes
    the statement's margin.
    """
    changes = dict.fromkeys(prices, 0)
    for name, ticks in prices.items():
        position = account.positions[name]
        for side in (position.long, position.short):
            charge = _settled_charge(position.instrument, side.direction)
            change = charge.of(ticks * side.his, side.his) - charge.of(side.his_cost, side.his)
            changes[name] += groups[position.product.name].move(side.direction, change)
    return changes


def _correct_settled_groups(account: Account, own: list[StatementCorrected]) -> int:
    """Record the corrected sides of an account's last statement, in case of another correction. Return by how much the
    margin that the statement's orders reserve has changed.
    """
    groups = _settled_groups(account)
    prices = {one.instrument_id: account.positions[one.instrument_id].instrument.pre_settlement_ticks for one in own}
    _move_margins(account, groups, prices)
    change = 0
    for name, group in groups.items():
        change += group.reserve(1, 0)
        if account.products[name].settled:
            account.products[name].settled = group.sides()
    return change


def _settled_charge(instrument: Instrument, direction: int) -> Charge:
    """Return the margin formula of an instrument's last settlement, or the current one if that was below level 15."""
    if not instrument.settled_margins:
        return instrument.margin_long if direction > 0 else instrument.margin_short
    rate, amount = instrument.settled_margins[:2] if direction > 0 else instrument.settled_margins[2:]
    return Charge(rate, amount, instrument.tick_value)


def _set_prices(
    state: State, command: CorrectSettlement, corrected: list[SettlementCorrected], events: list[Event]
) -> dict[str, tuple[int, int]]:
    """Give the instruments their corrected prices and new price limits. Return the old limits."""
    events += corrected
    for name, _ in command.prices:
        instrument = state.instrument(name)
        instrument.settlement_source, instrument.settled_benchmark = int(PriceSource.MANUAL), ""
    old_limits: dict[str, tuple[int, int]] = {}
    for event in corrected:
        instrument = state.instruments[event.instrument_id]
        old_limits[event.instrument_id] = instrument.lower_limit_ticks, instrument.upper_limit_ticks
        instrument.pre_settlement_ticks = event.price_units // instrument.terms.tick_units
        if not instrument.day_volume:
            instrument.last_ticks = instrument.pre_settlement_ticks
        instrument.lower_limit_ticks, instrument.upper_limit_ticks = day_limits(instrument)
    return old_limits


def _start_steps(state: State, command: CorrectSettlement, events: list[Event]) -> None:
    """Correct the instruments' prices, and leave their holders to `term_changes`."""
    prices = checked_prices(state, command)
    change = RunningChange(command.by)
    change.stage = RESETTLING
    change.trading_day = command.trading_day
    change.reason = command.reason
    change.instruments = _old_prices(state, prices)
    old_limits = _set_prices(state, command, plan_instruments(state, prices), events)
    for name in prices:
        instrument = state.instruments[name]
        if command.origin == SOURCE_LIMITS:
            listing.move_to_limits(state, instrument, old_limits[name], events)
        clear_orders(instrument, events, instrument.lower_limit_ticks, instrument.upper_limit_ticks)
        limit_priority.follow_limits(instrument)
    state.change = change


def _execute(state: State, command: CorrectSettlement, planned: Plan, events: list[Event]) -> None:
    old_limits = _set_prices(state, command, planned.instruments, events)
    for account_id, own in planned.accounts.items():
        resettle(state, state.accounts[account_id], own)
        events += own
    for event in planned.instruments:
        instrument = state.instruments[event.instrument_id]
        if command.origin == SOURCE_LIMITS:
            listing.move_to_limits(state, instrument, old_limits[event.instrument_id], events)
        listing.follow_terms(state, instrument, events)
        limit_priority.follow_limits(instrument)
        if Phase.AUCTION_ORDER <= instrument.phase <= Phase.AUCTION_NO_CANCEL:
            auction.review(instrument, events)
    review_fund(state)
    outcomes = {account_id: corrected[0].liquidation for account_id, corrected in planned.accounts.items()}
    for account_id, outcome in outcomes.items():
        follow_balance(state, state.accounts[account_id], outcome, events)
    profit_units = sum(event.profit_units for corrected in planned.accounts.values() for event in corrected)
    update_results(state, command.trading_day, outcomes, profit_units)


def review_fund(state: State) -> None:
    """Decide whether the insurance fund covers all debts, once every holder is settled again."""
    if state.fund.covered and state.fund.unpaid > state.fund.units:
        debts.count_money(state)  # withholding starts, and profits may have been withdrawn since the settlement
    debts.end_day(state)


def follow_balance(state: State, account: Account, outcome: int, events: list[Event]) -> None:
    """Record a corrected account's debt, and call off its liquidation if the wrong price caused that."""
    debts.record_debt(state, account, debts.debt_at(state, account, account.balance()), events)
    if outcome == CALLED_OFF and account.liquidating:
        liquidation.call_off(state, state.liquidations.running[account.account_id], events)
    loss_limit.follow_correction(state, account, events)


def resettle(state: State, account: Account, own: list[StatementCorrected]) -> None:
    """Revalue an account's positions at the corrected settlement prices, and update its settled balance and its
    statement.
    """
    profit, margin, reserved = sum(event.profit_units for event in own), 0, account.frozen_margin
    more_reserved = _correct_settled_groups(account, own) if state.rules.keeps_settled_margins else 0
    for event in own:
        position = account.positions[event.instrument_id]
        for side in (position.long, position.short):
            side.his_cost = position.instrument.pre_settlement_ticks * side.his
            margin += account.reprice(position, side)
    if state.rules.keeps_settled_margins:
        margin = sum(event.margin_change_units for event in own)
    else:
        more_reserved = account.frozen_margin - reserved
    account.correct_settled(profit)
    account.withhold(max(0, min(account.withheld + profit, account.booked())))
    old, *expiries = decode_events(account.statements[-1])
    assert isinstance(old, AccountSettled), old
    statement = msgspec.structs.replace(
        old,
        position_profit=saturate(old.position_profit + profit),
        balance=saturate(old.balance + profit),
        margin=saturate(old.margin + margin),
        available=saturate(old.available + profit - margin - more_reserved),
    )
    account.statements[-1] = encode_events((statement, *expiries))


def _update_listed(state: State, outcomes: dict[str, int]) -> None:
    """After a settlement price is corrected, update the list of underfunded accounts to liquidate. The liquidation of
    newly added accounts starts at once.
    """
    settlements, liquidations = state.settlements, state.liquidations
    changed = {account_id: outcome for account_id, outcome in outcomes.items() if outcome != UNCHANGED}
    listed = settlements.listed
    if liquidations.listed_day == state.trading_day:
        liquidations.listed_next = sum(one not in changed for one in listed[: liquidations.listed_next])
    settlements.listed = [one for one in listed if one not in changed]
    settlements.listed += [one for one, outcome in changed.items() if outcome == LISTED]


def update_results(state: State, trading_day: int, outcomes: dict[str, int], profit_units: int) -> None:
    """Update the settled day's liquidations and totals. Its profit changes if users hold lots against the market."""
    _update_listed(state, outcomes)
    settlements = state.settlements
    result = settlements.results[trading_day]
    profit = result.profit_units
    if state.rules.corrects_results:
        profit += profit_units
    settlements.results[trading_day] = msgspec.structs.replace(
        result, profit_units=saturate(profit), liquidations=len(settlements.listed)
    )
