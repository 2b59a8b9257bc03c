"""Expected API representations of accounts, orders, positions, trades and books.

They are written from the public contract, independently of the API server, so that its bugs are detected.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from chaos.checkers.api_values import average, mismatches, money, number, price, units
from chaos.records.history import Done, Invoke
from node.exchange import rejects
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import ExpiryClosed, TradeExecuted
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.levels.rules import FOURTEEN
from node.exchange.machine import Machine
from node.exchange.queries import account_figures, position_figures
from node.exchange.types import (
    CancelReason,
    Direction,
    Offset,
    OrderSource,
    PriceType,
    TimeCondition,
    VolumeCondition,
)

Shown = Mapping[str, Any]

_STATES: Final = ("Accepted", "PartiallyFilled", "Filled", "Cancelled", "Expired")


def difference(invoke: Invoke, done: Done, machine: Machine) -> str:
    """Describe how the response to a read request differs from the exchange's state, or return an empty string."""
    action, asked, shown = invoke.action, invoke.arguments, done.result
    if action in ("read_order", "read_by_client_id"):
        order = _order(action, asked, machine)
        if isinstance(order, Order) and not done.code:
            return of_order(shown, order)
        refusal = 0 if isinstance(order, Order) else order
        return "" if done.code == refusal else f"error {done.code}, not {refusal}"
    refusal = _missing(action, asked, machine)
    if done.code or refusal:
        return "" if done.code == refusal else f"error {done.code}, not {refusal}"
    if action == "read_book":
        return of_book(shown, machine.instruments[asked["instrument_id"]], asked["depth"])
    account = machine.accounts[asked["account_id"]]
    return of_positions(shown, account) if action == "read_positions" else of_account(shown, account)


def _missing(action: str, asked: Shown, machine: Machine) -> int:
    """Return the error code that a read must get if its account or instrument does not exist, or 0 if it exists.

    A node that is replaying its log may not have the account or instrument yet.
    """
    if action == "read_book":
        return 0 if asked["instrument_id"] in machine.instruments else rejects.INSTRUMENT_NOT_FOUND.code
    return 0 if asked["account_id"] in machine.accounts else rejects.ACCOUNT_NOT_FOUND.code


def _order(action: str, asked: Shown, machine: Machine) -> Order | int:
    """Return the order that a read request asks for, or the error code that the API must return if it does not
    exist.
    """
    account = machine.accounts.get(asked["account_id"])
    if account is None:
        return (rejects.ORDER_NOT_FOUND if action == "read_order" else rejects.ACCOUNT_NOT_FOUND).code
    if action == "read_order":
        return account.orders.get(number(asked["order_id"]), rejects.ORDER_NOT_FOUND.code)
    request = account.client_orders.get(asked["client_order_id"])
    if request is None:
        return rejects.ORDER_NOT_FOUND.code
    return request.code or machine.orders.get(request.order_id, rejects.ORDER_NOT_FOUND.code)


def of_account(shown: Shown, account: Account) -> str:
    figures = {name: money(value) for name, value in account_figures(account)._asdict().items()}
    if _has_former_quota(shown, account):
        del figures["withdraw_quota"]
    return mismatches(shown, {"account_id": account.account_id, "user_id": account.user.user_id, **figures})


def _has_former_quota(shown: Shown, account: Account) -> bool:
    """Return True if a release before 0.17.0 may have answered, and the quota is its whole withdrawable amount."""
    is_early_level = any(position.instrument.rules.level < FOURTEEN.level for position in account.positions.values())
    return is_early_level and shown.get("withdraw_quota") == money(account.withdrawable())


def of_order(shown: Shown, order: Order) -> str:
    instrument, filled = order.instrument, order.volume - order.left
    expected = {
        "order_id": f"O{order.order_id:010d}",
        "client_order_id": order.client_order_id,
        "account_id": order.account.account_id,
        "user_id": order.account.user.user_id,
        "instrument_id": instrument.instrument_id,
        "direction": Direction(order.direction).name,
        "offset": Offset(order.offset).name,
        "price_type": PriceType(order.price_type).name,
        "price": None if order.price_type == PriceType.MARKET else price(order.price_ticks, instrument),
        "volume": order.volume,
        "volume_left": order.left,
        "filled_volume": filled,
        "average_price": average(order.filled_cost, filled, instrument),
        "time_condition": TimeCondition(order.time_condition).name,
        "volume_condition": VolumeCondition(order.volume_condition).name,
        "source": OrderSource(order.source).name.lower(),
        "status": _STATES[order.state],
        "cancel_reason": CancelReason(order.cancel_reason).name.lower() if order.cancel_reason else None,
        "insert_time_ns": order.insert_ns,
        "update_time_ns": order.update_ns,
        "qifi_status": "ALIVE" if order.alive else "FINISHED",
    }
    return mismatches(shown, expected)


def of_trade(shown: Shown, trade: TradeExecuted, direction: int, instrument: Instrument, time_ns: int) -> str:
    """Describe how the API response `shown` differs from the buy (+1) or sell (-1) side of a trade, or return an empty
    string.
    """
    side = "buy" if direction > 0 else "sell"
    expected = {
        "trade_id": f"T{trade.trade_id:010d}",
        "order_id": f"O{getattr(trade, f'{side}_order_id'):010d}",
        "account_id": getattr(trade, f"{side}_account_id"),
        "instrument_id": trade.instrument_id,
        "direction": Direction(direction).name,
        "offset": Offset(getattr(trade, f"{side}_offset")).name,
        "price": price(trade.price_ticks, instrument),
        "volume": trade.volume,
        "commission": money(getattr(trade, f"{side}_fee_units")),
        "close_profit": money(getattr(trade, f"{side}_close_profit_units")),
        "is_taker": trade.taker_direction == direction,
        "trade_time_ns": time_ns,
    }
    return mismatches(shown, expected)


def of_expiry(shown: Shown, close: ExpiryClosed, instrument: Instrument, time_ns: int) -> str:
    """Describe how the API response `shown` differs from the trade that closed an expired position, or return an empty
    string.
    """
    expected = {
        "account_id": close.account_id,
        "price": price(close.price_ticks, instrument),
        "volume": close.volume,
        "commission": 0,
        "close_profit": money(close.profit_units),
        "trade_time_ns": time_ns,
    }
    return mismatches(shown, expected)


def of_positions(shown: Sequence[Shown] | Mapping[str, Sequence[Shown]], account: Account) -> str:
    """Describe how the API response `shown` differs from the account's current and former positions, or return an empty
    string.
    """
    rows = shown["positions"] if isinstance(shown, Mapping) else shown
    by_name = {row["instrument_id"]: row for row in rows}
    if by_name.keys() != account.positions.keys() or len(rows) != len(by_name):
        return f"positions in {sorted(by_name)}, not in {sorted(account.positions)}"
    wrong = (of_position(by_name[name], account, name) for name in account.positions)
    return "; ".join(filter(None, wrong))


def of_position(shown: Shown, account: Account, instrument_id: str) -> str:
    position = account.positions[instrument_id]
    figures, instrument = position_figures(position), position.instrument
    expected: dict[str, Any] = {"account_id": account.account_id, "instrument_id": instrument_id}
    for side, one in (("long", figures.long), ("short", figures.short)):
        expected |= {
            f"volume_{side}_today": one.volume_today,
            f"volume_{side}_his": one.volume_his,
            f"volume_{side}_frozen_today": one.frozen_today,
            f"volume_{side}_frozen_his": one.frozen_his,
            f"open_price_{side}": average(one.open_cost_ticks, one.volume, instrument),
            f"position_price_{side}": average(one.position_cost_ticks, one.volume, instrument),
            f"float_profit_{side}": money(one.float_profit),
            f"position_profit_{side}": money(one.position_profit),
            f"margin_{side}": money(one.margin),
        }
    wrong = mismatches(shown, expected)
    return f"{instrument_id}: {wrong}" if wrong else ""


def of_book(shown: Shown, instrument: Instrument, levels: int) -> str:
    sides = {name: [(units(level["price"]), level["volume"]) for level in shown[name]] for name in ("bids", "asks")}
    expected = {"bids": depth(instrument, 1, levels), "asks": depth(instrument, -1, levels)}
    return mismatches({**shown, **sides}, {"instrument_id": instrument.instrument_id, **expected})


def depth(instrument: Instrument, direction: int, levels: int) -> list[tuple[int, int]]:
    """Return the best price levels on one side of an order book, as (price in units of 0.0001, lots)."""
    tick = instrument.terms.tick_units
    return [(ticks * tick, lots) for ticks, lots, _ in instrument.book.depth(direction, levels)]
