"""The invariant that a stop, a bracket or a close-all does not end while it has lots to close."""

from __future__ import annotations

import math

from node.exchange import commands, events
from node.exchange.machine import Machine
from node.exchange.stops.conditionals import CLOSEALL, Conditional
from node.exchange.types import ConditionalState, InstrumentStatus, Offset, PriceType

CANCELS = (commands.CancelConditional, commands.CancelByAdministrator, commands.AttachBracket)


def check(machine: Machine, command: commands.Command, happened: list[events.Event]) -> None:
    """Check each protective order that ended in an entry with one command."""
    for ended in happened:
        if isinstance(ended, events.ConditionalEnded) and machine.rules.stops_persist:
            stop = machine.triggers.conditionals[ended.conditional_id]
            if stop.protects and not _may_end(stop, command, happened):
                raise AssertionError(f"{ended} leaves {_held(stop)} lots without their stop")


def _may_end(stop: Conditional, command: commands.Command, happened: list[events.Event]) -> bool:
    account, name = stop.account, stop.instrument.instrument_id
    if stop.state == ConditionalState.EXPIRED or stop.instrument.status >= InstrumentStatus.DELISTED:
        return True
    if stop.state == ConditionalState.CANCELLED and (
        isinstance(command, CANCELS) or account.entrant or account.retired or account.user.is_stopped
    ):
        return True  # by its owner, an administrator, or the end of a contest
    own = [one for one in happened if getattr(one, "account_id", "") == account.account_id]
    by_halt = [one for one in own if isinstance(one, events.CancelledByAdministrator)]
    if any(stop.conditional_id in one.conditional_ids for one in by_halt):
        return True  # a halt was asked to cancel all orders
    if stop.bracket_id and not stop.volume and stop.entry_order_id not in account.live:
        return True  # its entry order never filled
    busted = (command.buy_order_id, command.sell_order_id) if isinstance(command, commands.BustDetailedTrade) else ()
    if stop.entry_order_id and stop.entry_order_id in busted and stop.volume <= command.volume:
        return True  # its lots were busted
    for one in own:
        if isinstance(one, events.BracketTriggered) and not one.volume_left:
            other = account.conditionals.get(one.conditional_id)
            if other is stop or (other is not None and other.bracket_id == stop.bracket_id != 0):
                return True
    order = account.orders.get(stop.order_id)
    if stop.state == ConditionalState.TRIGGERED and order is not None:
        whole = stop.offset != CLOSEALL and order.volume == stop.volume
        placed = not order.left or stop.price_type == PriceType.LIMIT
        if placed and (whole or order.volume >= _held(stop)):
            return True
    opened = any(
        isinstance(one, events.TradeExecuted)
        and one.instrument_id == name
        and (account.account_id, Offset.OPEN)
        in ((one.buy_account_id, one.buy_offset), (one.sell_account_id, one.sell_offset))
        for one in happened
    )
    return opened or not _held(stop)  # lots that the same command opened later are not its lots


def _held(stop: Conditional) -> int:
    position = stop.account.positions.get(stop.instrument.instrument_id)
    if position is None:
        return 0
    side = position.side(-stop.direction)
    last = stop.trigger_trade_id if stop.closing and stop.ordered_volume else math.inf  # newer lots are not its lots
    his, today = (sum(lot.volume for lot in lots if lot.trade_id <= last) for lots in (side.his_lots, side.today_lots))
    if not stop.instrument.splits_today or stop.offset >= Offset.CLOSEANY:
        return his + today
    return today if stop.offset == Offset.CLOSETODAY else his
