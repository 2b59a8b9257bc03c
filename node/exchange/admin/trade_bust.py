"""Trade busts: lets an administrator cancel a trade of the current trading day (RULES.md, trade-bust).

The state stores no trades, so the command carries the trade's details, which the API reads from the history. `plan`
checks them against the state and changes nothing, so it also serves as a preview.

A bust conserves money: it refunds the two fees, and it changes the cost and the close profit of the two sides by
amounts that cancel out at any price.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from node.exchange import rejects
from node.exchange.admin import corrections
from node.exchange.codec import encode_command
from node.exchange.codes import BY_ADMINISTRATOR, OPEN
from node.exchange.commands import BustDetailedTrade, BustTrade
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import BarsCorrected, Event, FillReversed, TradeBusted
from node.exchange.execution import trading
from node.exchange.execution.orders import Order
from node.exchange.funds import loss_limit, open_lots, risk_monitor
from node.exchange.funds.ledger import Account
from node.exchange.funds.positions import PositionSide, ProductMargin
from node.exchange.identity.logins import check_known
from node.exchange.limits.idempotency import IdempotentRequest
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.stops import brackets
from node.exchange.trading_day import phase_changes
from node.exchange.types import (
    MARKET_ACCOUNT,
    NOTIONAL_UNITS_MAX,
    InstrumentStatus,
    Offset,
    half_even,
    saturate,
)

BUSTS_PER_DAY_MAX: Final = 10_000
BARS_MAX: Final = 6  # one for each intraday period


class Prices(NamedTuple):
    """An instrument's open, high, low and last prices for the day, in ticks. If it has not traded, only `last` is
    set.
    """

    open: int
    high: int
    low: int
    last: int


class Reversal(NamedTuple):
    """The changes to the buyer's or the seller's account when an administrator cancels (busts) a trade."""

    account: Account
    after: PositionSide  # a new object with the side's lots and costs after the bust
    orders: list[Order]  # closing orders that must be cancelled, because they reserve lots that are removed
    event: FillReversed


class Plan(NamedTuple):
    """All changes that cancelling (busting) a trade will make, computed before any is applied."""

    instrument: Instrument
    prices: Prices
    reversals: list[Reversal]  # the buyer's, then the seller's; the market account has none
    event: TradeBusted


def busted_today(state: State) -> list[str]:
    """Return the key (`trade_key`) of each trade that an administrator cancelled on the current trading day."""
    return state.busted if state.busted_day == state.trading_day else []


def trade_key(instrument_id: str, trade_id: int) -> str:
    return f"{instrument_id}/{trade_id}"


def bust_trade(state: State, command: BustTrade, raw: bytes, events: list[Event]) -> None:
    corrections.check_level(command, state)
    if isinstance(command, BustDetailedTrade):
        check_known(state, command, state.rules.has_detailed_busts)
    requests = state.user(command.by).requests
    if requests.get(command.request_id) is None and _is_outdated(state, command):
        raise Refused(rejects.CORRECTION_OUTDATED, Message("bust_outdated"))  # not stored, so a retry can succeed
    # The other fields come from the history and may differ in a retry.
    asked = encode_command(BustTrade(command.instrument_id, command.trade_id, command.reason))
    with IdempotentRequest(state, requests, command.request_id, asked, events, "", rejects.BAD_CORRECTION) as request:
        if not request.repeated:
            _execute(state, command, plan(state, command), events)


def _is_outdated(state: State, command: BustTrade) -> bool:
    """Return True if the details that the API read may no longer hold. A new phase moves an auction's trades to a
    bar.
    """
    if isinstance(command, BustDetailedTrade):
        instrument = state.resolve(command.instrument_id)
        if instrument is not None and instrument.phase != command.phase_seen:
            return True
    return command.busts_seen != len(busted_today(state))


def plan(state: State, command: BustTrade) -> Plan:
    """Validate a request to cancel (bust) a trade and compute its effect, without changing the state. Raises Refused if
    it is not allowed.
    """
    instrument = _checked_instrument(state, command)
    prices = _prices(state, instrument, command)
    market = _market_direction(command)
    reversals = [
        _reversal(state, instrument, command, direction, prices.last) for direction in (1, -1) if direction != market
    ]
    unit, volume = instrument.terms.tick_units, command.volume
    opened = volume * ((command.buy_offset == OPEN) - (command.sell_offset != OPEN))
    if market:  # the market's position is net, so its side of the open interest depends on later trades
        played = instrument.played
        _require(played is not None, state, command)
        assert played is not None
        opened = volume * (command.buy_offset == OPEN) if market < 0 else -volume * (command.sell_offset != OPEN)
        opened += max(played.net, 0) - max(played.net - market * volume, 0)
    event = TradeBusted(
        instrument.instrument_id, command.trade_id, command.price_ticks * unit, volume,
        saturate(command.price_ticks * volume * instrument.tick_value), instrument.open_interest - opened,
        prices.open * unit, prices.high * unit, prices.low * unit, prices.last * unit,
    )  # fmt: skip
    return Plan(instrument, prices, reversals, event)


def _market_direction(command: BustTrade) -> int:
    """Return +1 if the buyer in a trade was the recorded or simulated market, -1 if the seller was, and 0 if two users
    traded.
    """
    return 1 if command.buy_account_id == MARKET_ACCOUNT else -1 if command.sell_account_id == MARKET_ACCOUNT else 0


def _checked_instrument(state: State, command: BustTrade) -> Instrument:
    corrections.check_reason(command.reason)
    instrument = state.instrument(command.instrument_id)
    name, trade = instrument.instrument_id, state.rules.words.numbered("T", command.trade_id)
    busted = busted_today(state)
    if trade_key(name, command.trade_id) in busted:
        raise Refused(rejects.TRADE_ALREADY_BUSTED, Message("bust_repeated", trade_id=trade, instrument_id=name))
    if command.trading_day != state.trading_day or not 1 <= command.trade_id <= instrument.venue.trade_count:
        raise Refused(rejects.TRADE_NOT_FOUND, Message("bust_trade_not_found", trade_id=trade, instrument_id=name))
    if len(busted) >= BUSTS_PER_DAY_MAX:
        raise Refused(rejects.BUST_REJECTED, Message("bust_limit", most=BUSTS_PER_DAY_MAX))
    if instrument.status >= InstrumentStatus.DELISTED:
        raise Refused(rejects.BUST_REJECTED, Message("correction_instrument_ended", instrument_id=name))
    if phase_changes.unfinished(instrument):
        raise Refused(rejects.BUST_REJECTED, Message("correction_phase_changing", instrument_id=name))
    volume = instrument.day_volume - command.volume
    turnover = instrument.day_turnover_ticks - command.price_ticks * command.volume
    highest = _highest(instrument)
    _require(
        command.buy_account_id != command.sell_account_id
        and 1 <= command.volume <= command.volume_seen - command.volume_before
        and command.volume_before >= 0
        and command.volume_seen <= instrument.day_volume
        and 1 <= command.price_ticks <= highest
        and volume <= turnover <= volume * highest,
        state,
        command,
    )
    if isinstance(command, BustDetailedTrade):
        highest = max(highest, instrument.pre_settlement_ticks)
        valid = all(1 <= min(bar[3:]) == bar[5] and max(bar[3:]) == bar[4] <= highest for bar in command.bars)
        _require(valid and len(command.bars) <= BARS_MAX, state, command)
    return instrument


def _highest(instrument: Instrument) -> int:
    """Return a price that none of today's trades exceeds. The upper price limit alone is not enough, because it may
    have been lowered after a trade.
    """
    return max(instrument.upper_limit_ticks, instrument.day_high_ticks)


def _require(condition: bool, state: State, command: BustTrade) -> None:
    """Raise Refused unless `condition` holds. Used to check that the details of a trade to be cancelled are consistent
    with the state.
    """
    if not condition:
        raise Refused(
            rejects.BUST_REJECTED, Message("bust_mismatch", trade_id=state.rules.words.numbered("T", command.trade_id))
        )


def _prices(state: State, instrument: Instrument, command: BustTrade) -> Prices:
    """Return the day's open, high, low and last prices without the trade that is being cancelled, taking into account
    trades made since the API built the command.
    """
    low, high, last = instrument.day_low_ticks, instrument.day_high_ticks, instrument.last_ticks
    if instrument.day_volume == command.volume:
        return Prices(0, 0, 0, instrument.pre_settlement_ticks)
    if command.volume_seen == command.volume:  # it was the only trade then
        seen = Prices(last, last, last, last)
    else:
        seen = Prices(command.open_ticks, command.high_ticks, command.low_ticks, command.last_ticks)
        _require(1 <= seen.low == min(seen) and max(seen) == seen.high <= _highest(instrument), state, command)
    if command.volume_seen == instrument.day_volume:
        return seen
    price = command.price_ticks
    return Prices(
        seen.open, max(seen.high, last) if high == price else high, min(seen.low, last) if low == price else low, last
    )


def _reversal(state: State, instrument: Instrument, command: BustTrade, direction: int, last: int) -> Reversal:
    if direction > 0:
        account_id, offset, fee = command.buy_account_id, command.buy_offset, command.buy_fee_units
    else:
        account_id, offset, fee = command.sell_account_id, command.sell_offset, command.sell_fee_units
    account = state.account(account_id)
    if account.closed:
        raise Refused(rejects.ACCOUNT_CLOSED, Message("account_closed", account_id=account_id))
    _require(0 <= fee <= account.commission and OPEN <= offset <= Offset.CLOSEYESTERDAY, state, command)
    held = direction if offset == OPEN else -direction
    position = account.positions.get(instrument.instrument_id)
    side = PositionSide(held) if position is None else position.side(held)
    after = PositionSide(held)
    _copy_lots(side, after)
    if offset == OPEN:
        if side.today < command.volume:
            raise _lots_closed(state, instrument, command, account, last)
        profit = _remove(instrument, command, after)
    else:
        profit = _restore(state, instrument, command, after)
        lots = after.volume + side.opening
        if lots * instrument.upper_limit_ticks * instrument.tick_value > NOTIONAL_UNITS_MAX:
            raise Refused(rejects.BUST_REJECTED, Message("correction_position_too_large", account_id=account_id))
    _require(abs(profit) <= NOTIONAL_UNITS_MAX, state, command)
    charge = instrument.margin_long if held > 0 else instrument.margin_short
    after.margin = charge.of(after.today_cost + after.his_cost, after.volume)
    shared = account.products.get(instrument.margin_group) or ProductMargin(instrument.margin_rule)
    margin = account.margin + shared.copy().move(held, after.margin - side.margin)
    net = 0 if position is None else position.long.volume - position.short.volume
    change = net * (last - instrument.last_ticks) * instrument.tick_value
    change += fee - _gain(instrument, command, direction, last)
    orders = _closing_orders(account, side, after.today)
    event = FillReversed(
        account_id, instrument.instrument_id, command.trade_id, direction, offset,
        command.price_ticks * instrument.terms.tick_units, command.volume, fee, profit, saturate(change),
        saturate(account.balance() + change), saturate(margin), len(orders), command.reason,
    )  # fmt: skip
    return Reversal(account, after, orders, event)


def _copy_lots(source: PositionSide, target: PositionSide) -> None:
    target.today, target.today_cost = source.today, source.today_cost
    target.his, target.his_cost, target.his_open_cost = source.his, source.his_cost, source.his_open_cost
    target.today_lots, target.his_lots = open_lots.copied(source.today_lots), open_lots.copied(source.his_lots)


def _gain(instrument: Instrument, command: BustTrade, direction: int, last: int) -> int:
    """Return what the buyer (+1) or seller (-1) gained from the trade at the price `last`, before fees."""
    return direction * (last - command.price_ticks) * command.volume * instrument.tick_value


def _lots_closed(state: State, instrument: Instrument, command: BustTrade, account: Account, last: int) -> Refused:
    """Return the rejection for a trade that cannot be busted because the lots it opened have since been closed. It
    suggests cash adjustments with the same effect on the balances.
    """
    words = state.rules.words
    if state.rules.fair_contests and account.entrant is not None:  # a finished round no longer follows that price
        trade = words.numbered("T", command.trade_id)
        return Refused(
            rejects.BUSTED_LOTS_CLOSED, Message("bust_closing_first", account_id=account.account_id, trade_id=trade)
        )
    return Refused(
        rejects.BUSTED_LOTS_CLOSED,
        Message(
            "bust_lots_closed",
            account_id=account.account_id,
            trade_id=words.numbered("T", command.trade_id),
            price=words.price(last, instrument.terms.tick_units),
            buyer=command.buy_account_id,
            buyer_amount=words.money(command.buy_fee_units - _gain(instrument, command, 1, last)),
            seller=command.sell_account_id,
            seller_amount=words.money(command.sell_fee_units - _gain(instrument, command, -1, last)),
        ),
    )


def _remove(instrument: Instrument, command: BustTrade, side: PositionSide) -> int:
    """Remove the lots that a cancelled (busted) trade had opened, and return the change in realised profit.

    If later trades have closed those lots, others leave in their place, and the difference in cost goes to the realised
    profit. Before rules level 8, later trades closed at an average cost that included this trade. If removing it would
    then leave the remaining lots with a cost outside the day's price range, they keep the average cost.
    """
    cost, left = command.price_ticks * command.volume, side.today - command.volume
    taken = cost
    if instrument.tracks_lots:
        taken = open_lots.take_trade(side.today_lots, command.trade_id, command.volume)
    elif not left * instrument.day_low_ticks <= side.today_cost - cost <= left * instrument.day_high_ticks:
        taken = half_even(side.today_cost * command.volume, side.today)
    side.today = left
    side.today_cost -= taken
    return side.direction * (cost - taken) * instrument.tick_value


def _restore(state: State, instrument: Instrument, command: BustTrade, side: PositionSide) -> int:
    """Restore the lots that a cancelled (busted) trade had closed, at their former cost, and return the change in
    realised profit.
    """
    if side.direction < 0:
        profit, credited, history_lots = (
            command.buy_profit_units,
            command.buy_credited_units,
            command.buy_history_volume,
        )
    else:
        profit, credited, history_lots = (
            command.sell_profit_units,
            command.sell_credited_units,
            command.sell_history_volume,
        )
    if history_lots < 0:
        trade = state.rules.words.numbered("T", command.trade_id)
        raise Refused(rejects.BUST_REJECTED, Message("bust_before_upgrade", trade_id=trade))
    value, today_lots = instrument.tick_value, command.volume - history_lots
    his_cost = instrument.pre_settlement_ticks * history_lots
    today_cost = command.price_ticks * command.volume - side.direction * (profit // value) - his_cost
    open_cost = his_cost - side.direction * (credited // value)
    _require(
        history_lots <= command.volume
        and not (profit % value or credited % value)
        and today_lots <= today_cost <= today_lots * _highest(instrument)
        and history_lots <= open_cost <= history_lots * (NOTIONAL_UNITS_MAX // value),
        state,
        command,
    )
    side.today += today_lots
    side.today_cost += today_cost
    side.his += history_lots
    side.his_cost += his_cost
    side.his_open_cost += open_cost
    if instrument.tracks_lots:
        open_lots.put_back(side.today_lots, today_lots, today_cost)
        open_lots.put_back(side.his_lots, history_lots, open_cost)
    return -profit


def _closing_orders(account: Account, side: PositionSide, today: int) -> list[Order]:
    """Return the closing orders that must be cancelled, newest first, when a position shrinks to `today` lots opened
    today. The remaining orders then reserve no more than that.
    """
    excess, orders = side.frozen_today - today, []
    for order in reversed(account.live.values()):
        if excess <= 0:
            break
        if order.side is side and order.frozen_today:
            excess -= order.frozen_today
            orders.append(order)
    return orders


def order_of(command: BustTrade, direction: int) -> int:
    """Return the buyer's (+1) or the seller's (-1) order, or 0 if the command does not name it."""
    if not isinstance(command, BustDetailedTrade):
        return 0
    return command.buy_order_id if direction > 0 else command.sell_order_id


def _execute(state: State, command: BustTrade, planned: Plan, events: list[Event]) -> None:
    instrument, prices = planned.instrument, planned.prices
    name, price, volume = instrument.instrument_id, command.price_ticks, command.volume
    state.busted = [*busted_today(state), trade_key(name, command.trade_id)]
    state.busted_day = state.trading_day
    instrument.day_volume -= volume
    instrument.day_turnover_ticks -= price * volume
    if command.volume_before < instrument.hour_volume:  # the trade preceded the last hour
        instrument.hour_volume -= volume
        instrument.hour_turnover_ticks -= price * volume
    instrument.open_interest = planned.event.open_interest
    last_ticks = instrument.last_ticks
    instrument.day_open_ticks, instrument.day_high_ticks, instrument.day_low_ticks, instrument.last_ticks = prices
    market = _market_direction(command)
    if market and instrument.played is not None:
        instrument.played.net -= market * volume
        instrument.played.cash_units += market * price * volume * instrument.tick_value
    risk_monitor.touch_holders(state, instrument)
    events.append(planned.event)
    for account, after, orders, event in planned.reversals:
        trading.cancel_each(state, orders, BY_ADMINISTRATOR, events)
        position = account.position(instrument)
        side = position.side(after.direction)
        _copy_lots(after, side)
        account.book(-event.fee_units, event.profit_units)
        account.reprice(position, side)
        events.append(event)
        brackets.follow_position(state, account, instrument, events, order_of(command, event.direction), volume)
    for account, *_ in planned.reversals:
        loss_limit.follow_correction(state, account, events)
    if instrument.last_ticks != last_ticks:  # the wrong price may have locked other holders
        for holder in instrument.holders.values():
            if holder.rules is not None and holder.liquidating:
                loss_limit.follow_correction(state, holder, events)
    if isinstance(command, BustDetailedTrade):
        unit = instrument.terms.tick_units
        bars = [
            (period, start_ns, lots, first * unit, high * unit, low * unit, last * unit)
            for period, start_ns, lots, first, high, low, last in command.bars
        ]
        events.append(BarsCorrected(name, command.trade_id, volume, planned.event.turnover_units, bars))


HANDLERS: Final[Handlers] = {BustTrade: bust_trade, BustDetailedTrade: bust_trade}
