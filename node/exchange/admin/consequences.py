"""Works out the consequences of an administrator's command, without changing the state (RULES.md, confirmations).

A consequence is an effect that a user must have seen before confirming: a liquidation, a debt, a cancelled order, or a
replaced value. Balances and computed prices follow the market, so they are not consequences.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgspec

from node.exchange import commands
from node.exchange.admin import corrections, settlement_correction, trade_bust
from node.exchange.codes import LIQUIDATION as OF_LIQUIDATION
from node.exchange.commands import Command, Consequence, Terms
from node.exchange.contracts import listing, products, revisions
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.revisions import Revision, limits_of
from node.exchange.execution.orders import Order
from node.exchange.funds import account_rules, cash_flows, debts, risk_monitor, what_if
from node.exchange.funds.ledger import Account
from node.exchange.funds.liquidation_plan import holds_lots
from node.exchange.state import State
from node.exchange.stops import brackets
from node.exchange.trading_day import settlement
from node.exchange.trading_day.settlement_forecast import SettlementForecast

# The kinds of consequences, with their subjects.
LIQUIDATION: Final = "liquidation"  # an account
CALL_OFF: Final = "call-off"  # an account whose liquidation ends
DEBT: Final = "debt"  # an account
ORDER: Final = "order"  # the number of a cancelled order
CONDITIONAL: Final = "conditional"  # the number of a cancelled conditional order
VALUES: Final = "values"  # a digest of the old and new values


class Forecast(NamedTuple):
    """A command's consequences. Those for the holders of instruments are left to the caller, who can pace that work."""

    known: Sequence[Consequence]
    instruments: Sequence[Instrument] = ()
    for_holder: Callable[[Account], Iterable[Consequence]] = lambda _: ()

    def holders(self) -> list[Account]:
        by_id: dict[str, Account] = {}
        for instrument in self.instruments:
            by_id |= instrument.holders
        return list(by_id.values())


def forecast(state: State, command: Command) -> Forecast:
    """Return the consequences of applying a command now. Raises Refused if the command would be rejected."""
    return FORECASTS[type(command)](state, command)


def _values(values: Sequence[object]) -> list[Consequence]:
    if not values:
        return []
    return [Consequence(VALUES, blake2b(msgspec.msgpack.encode(values), digest_size=12).hexdigest())]


def _numbered(kind: str, numbers: Iterable[int]) -> list[Consequence]:
    return [Consequence(kind, str(number)) for number in numbers]


def _cancelled(orders: Iterable[Order]) -> list[Consequence]:
    """Leave out the orders of liquidations, which are sent again."""
    return _numbered(ORDER, (order.order_id for order in orders if order.source != OF_LIQUIDATION))


def _debt(account: Account) -> Consequence:
    """Return a debt whose size grows when money leaves the account, but not when prices move."""
    return Consequence(DEBT, account.account_id, -account.booked())


def _reaches_liquidation(state: State, account: Account, margin: int, gain: int) -> bool:
    """Return True if a new margin and a change of the balance take an account to the liquidation level."""
    balance = account.marked_balance()
    if risk_monitor.level_of(state.risk, account.margin, balance) == risk_monitor.LIQUIDATION:
        return False
    return risk_monitor.level_of(state.risk, margin, balance + gain) == risk_monitor.LIQUIDATION


def _reaches_loss_limit(account: Account, gain_today: int) -> bool:
    rules = account.rules
    if rules is None or rules.is_locked or not holds_lots(account):
        return False
    return 0 < rules.daily_loss_units <= account_rules.loss_today(account) - gain_today


# Corrections


def _of_cancel(state: State, command: commands.CancelByAdministrator) -> Forecast:
    plan = corrections.plan_cancel(state, command)
    return Forecast(_numbered(ORDER, plan.order_ids) + _numbered(CONDITIONAL, plan.conditional_ids))


def _of_adjustment(state: State, command: commands.AdjustCash) -> Forecast:
    plan = corrections.plan_adjustment(state, command)
    account = state.accounts[plan.account_id]
    earlier = cash_flows.newest_adjustment(account)  # it may have corrected the same mistake
    known = _values([] if earlier is None else [earlier.index])
    if plan.amount_units > 0:
        return Forecast(known)
    known += _numbered(ORDER, plan.order_ids)
    if plan.debt_units:
        known.append(_debt(account))
    for payer, amount in debts.shares_of_debit(state, account, -plan.amount_units):
        if _reaches_liquidation(state, payer, payer.margin, -amount):
            known.append(Consequence(LIQUIDATION, payer.account_id))
    return Forecast(known)


def _of_relisting(state: State, command: commands.RelistInstrument) -> Forecast:
    plan = corrections.plan_relisting(state, command)
    prices = plan.pre_settlement_units, plan.lower_limit_units, plan.upper_limit_units
    return Forecast(_values([plan.instrument_id, plan.status, prices]))


def _of_call_off(state: State, command: commands.CallOffLiquidation) -> Forecast:
    return Forecast(_values([corrections.plan_call_off(state, command).liquidation_id]))


def _of_bust(state: State, command: commands.BustTrade) -> Forecast:
    plan = trade_bust.plan(state, command)
    instrument = plan.instrument
    known = _values([command.trading_day, instrument.instrument_id, command.trade_id])
    for reversal in plan.reversals:
        known += _cancelled(reversal.orders)
        known += _numbered(CONDITIONAL, _ended_stops(state, command, instrument, reversal))
        known += _of_gain(state, reversal.account, reversal.event.margin_units, reversal.event.change_units)
    parties = [reversal.account for reversal in plan.reversals]
    move = (plan.prices.last - instrument.last_ticks) * instrument.tick_value

    def for_holder(account: Account) -> list[Consequence]:
        if account in parties or account.entrant is not None:  # a contest does not follow the last price
            return []
        net = brackets.held_lots(account, instrument, 1) - brackets.held_lots(account, instrument, -1)
        return _of_gain(state, account, account.margin, net * move)

    return Forecast(known, [instrument] if move else [], for_holder)


def _of_gain(state: State, account: Account, margin: int, gain: int) -> list[Consequence]:
    """Return the consequences of a new margin, and of a gain or loss that counts for today."""
    found = []
    if _reaches_liquidation(state, account, margin, gain) or (margin and _reaches_loss_limit(account, gain)):
        found.append(Consequence(LIQUIDATION, account.account_id))
    if gain < 0 and account.balance() + gain < 0:
        found.append(_debt(account))
    return found


def _ended_stops(
    state: State, command: commands.BustTrade, instrument: Instrument, reversal: trade_bust.Reversal
) -> Iterator[int]:
    """Yield the stop losses and take profits that `brackets.follow_position` would cancel."""
    account, after = reversal.account, reversal.after
    entry_order_id = trade_bust.order_of(command, reversal.event.direction)
    for leg in state.triggers.legs_of(instrument.instrument_id, account.account_id):
        if not leg.volume or leg.entry_order_id in account.live:
            continue
        loses_its_lots = 0 < entry_order_id == leg.entry_order_id and leg.volume <= command.volume
        if loses_its_lots or (leg.direction == -after.direction and not after.volume):
            yield leg.conditional_id


def _of_settlement_correction(state: State, command: commands.CorrectSettlement) -> Forecast:
    prices = settlement_correction.checked_prices(state, command)
    old_ticks = {name: state.instruments[name].pre_settlement_ticks for name in prices}
    correction = settlement_correction.Correction(command.trading_day, command.reason, old_ticks, False)
    limits = {name: settlement_correction.limits_at(state.instruments[name], ticks) for name, ticks in prices.items()}
    listed = dict.fromkeys(state.settlements.listed)

    def is_outside(order: Order) -> bool:
        lower, upper = limits.get(order.instrument.instrument_id, (order.price_ticks, order.price_ticks))
        return not lower <= order.price_ticks <= upper

    def for_holder(account: Account) -> list[Consequence]:
        found = _cancelled(filter(is_outside, account.live.values()))
        held = {name: prices[name] for name in account.positions if name in prices and _holds(account, name)}
        if not held:
            return found
        corrected = settlement_correction.account_events(state, account, held, account.account_id in listed, correction)
        outcome, balance = corrected[0].liquidation, corrected[0].balance_units
        profit = sum(event.profit_units for event in corrected)
        gain_today = balance - account.balance() - profit
        if outcome == settlement_correction.LISTED or _reaches_loss_limit(account, gain_today):
            found.append(Consequence(LIQUIDATION, account.account_id))
        if outcome == settlement_correction.CALLED_OFF:
            found.append(Consequence(CALL_OFF, account.account_id))
        if profit < 0 and min(balance, account.booked() + profit) < 0:
            found.append(_debt(account))
        return found

    values = [(name, old_ticks[name], ticks) for name, ticks in prices.items()]
    return Forecast(_values(values), [state.instruments[name] for name in prices], for_holder)


def _holds(account: Account, instrument_id: str) -> bool:
    position = account.positions.get(instrument_id)
    return position is not None and bool(position.long.volume or position.short.volume)


# Terms and risk parameters


def _of_instrument(state: State, command: commands.ModifyInstrument) -> Forecast:
    terms = listing.checked_terms(state, command)
    return of_revisions(state, [revisions.revise(state.instrument(command.instrument_id), terms)])


def _of_product(state: State, command: commands.ModifyProduct) -> Forecast:
    changes = products.plan(state, command)
    return of_revisions(state, [revisions.revise(change.month, change.in_force) for change in changes])


def of_revisions(state: State, changes: Sequence[Revision]) -> Forecast:
    """Return the consequences of giving instruments new terms."""
    reaching = [change for change in changes if change.reaches_holders()]
    revised = [change.new for change in reaching]
    margins = {new.instrument_id: (new.margin_long, new.margin_short) for new in revised}
    scenario = what_if.Scenario(state.risk, margins=margins)
    ending = revisions.ending_conditions(state, changes)

    def expires(order: Order) -> bool:
        return ending.get(order.instrument.instrument_id) == order.time_condition

    def for_holder(account: Account) -> list[Consequence]:
        orders = [*revisions.cancelled_orders(state, account, revised), *filter(expires, account.live.values())]
        return _of_scenario(state, account, scenario) + list(dict.fromkeys(_cancelled(orders)))

    values = [value for change in changes for value in _changed_terms(change)]
    reached = [change.old for change in changes if change.reaches_holders() or change.old.instrument_id in ending]
    return Forecast(_values(values), reached, for_holder)


def _changed_terms(change: Revision) -> list[tuple[object, ...]]:
    old, new = _shown_terms(change.old), _shown_terms(change.new)
    return [(change.old.instrument_id, name, old[name], new[name]) for name in old if old[name] != new[name]]


def _shown_terms(instrument: Instrument) -> dict[str, object]:
    terms = {name: getattr(instrument.terms, name) for name in Terms.__struct_fields__}
    del terms["pre_settlement_ticks"]  # only that of the listing
    return terms | {"median": instrument.median, "limits": limits_of(instrument)}


def _of_risk_parameters(state: State, command: commands.SetRiskParameters) -> Forecast:
    parameters = risk_monitor.checked_parameters(state, command)
    old, new = msgspec.structs.asdict(state.risk), msgspec.structs.asdict(parameters)
    known = _values([(name, old[name], new[name]) for name in old if old[name] != new[name]])
    if parameters.liquidation_percent >= state.risk.liquidation_percent:
        return Forecast(known)
    scenario = what_if.Scenario(parameters)
    return Forecast(known, list(state.instruments.values()), lambda account: _of_scenario(state, account, scenario))


def _of_scenario(state: State, account: Account, scenario: what_if.Scenario) -> list[Consequence]:
    if what_if.starts_liquidation(what_if.effect_on(account, scenario, state.risk), scenario, state.risk):
        return [Consequence(LIQUIDATION, account.account_id)]
    return []


# Settlement


def _of_settlement(state: State, command: commands.SettleDay) -> Forecast:
    prices = settlement.preview_prices(state, commands.SetSettlementPrices(command.trading_day, []))
    return of_settlement(state, SettlementForecast(state, prices))


def of_settlement(state: State, day: SettlementForecast) -> Forecast:
    """Return the consequences of a settlement. Its values are the prices that administrators have set."""

    def for_holder(account: Account) -> list[Consequence]:
        effect = what_if.effect_on(account, day.scenario, state.risk)
        found = [Consequence(LIQUIDATION, account.account_id)] if day.liquidates(effect) else []
        if effect.after.balance < 0 and holds_lots(account):
            found.append(_debt(account))
        return found

    known = _values([state.trading_day, day.manual_ticks, list(day.scenario.expiring)])
    return Forecast(known, list(state.instruments.values()), for_holder)


FORECASTS: Final[dict[type[Command], Callable[[State, Any], Forecast]]] = {
    commands.CancelByAdministrator: _of_cancel,
    commands.AdjustCash: _of_adjustment,
    commands.RelistInstrument: _of_relisting,
    commands.CallOffLiquidation: _of_call_off,
    commands.BustTrade: _of_bust,
    commands.BustDetailedTrade: _of_bust,
    commands.CorrectSettlement: _of_settlement_correction,
    commands.ModifyInstrument: _of_instrument,
    commands.ModifyMedianInstrument: _of_instrument,
    commands.ModifyProduct: _of_product,
    commands.SetRiskParameters: _of_risk_parameters,
    commands.SettleDay: _of_settlement,
}
