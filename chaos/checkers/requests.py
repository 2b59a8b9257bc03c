"""Translation of API requests into the commands and results that the log must hold.

It is written from the public contract, independently of the API server, so that its bugs are detected.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from msgspec.structs import astuple, replace

from chaos.checkers.api_values import average, mismatches, money, number, price, units
from chaos.records.history import Invoke
from node.exchange import commands
from node.exchange.codec import with_origin
from node.exchange.commands import Command
from node.exchange.events import (
    AllCancelled,
    CommandRejected,
    Event,
    FundsMoved,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    RequestRepeated,
    TradeExecuted,
)
from node.exchange.machine import Machine
from node.exchange.types import (
    CancelReason,
    Direction,
    Offset,
    PriceType,
    SelfTrade,
    TimeCondition,
    VolumeCondition,
)

Key = tuple[str, ...]


def key_of_request(action: str, arguments: Mapping[str, Any]) -> Key:
    """Return the key that matches a client's request to its logged command.

    It is based on the request's idempotency key, or else on the order or account that the request acts on.
    """
    account_id = arguments["account_id"]
    if action == "submit":
        return account_id, "order", arguments["client_order_id"]
    if action in ("deposit", "withdraw", "transfer"):
        return account_id, "money", arguments["request_id"]
    if action == "cancel_all":
        return account_id, action
    wanted = (str(units(arguments.get("price", 0))), str(arguments.get("volume", 0))) if action == "modify" else ()
    return account_id, action, str(number(arguments["order_id"])), *wanted


def key_of_command(command: Command, machine: Machine) -> Key | None:
    """Return the key that matches a logged command to a client's request, or None for a command that traders do not
    send.
    """
    if isinstance(command, commands.PlaceOrder):
        return command.account_id, "order", command.client_order_id
    if isinstance(command, commands.Deposit | commands.Withdraw):
        return command.account_id, "money", command.request_id
    if isinstance(command, commands.CancelOrder):
        return command.account_id, "cancel", str(command.order_id)
    if isinstance(command, commands.ModifyOrder):
        order = machine.orders.get(command.order_id)
        tick = order.instrument.terms.tick_units if order is not None else 0
        return command.account_id, "modify", str(command.order_id), str(command.price_ticks * tick), str(command.volume)
    if isinstance(command, commands.CancelAll):
        return command.account_id, "cancel_all"
    return None


def as_asked(command: Command) -> Command:
    """Return a logged command without the fields that the server adds (the client's address and any generated request
    id), so that it can be compared with the client's request.
    """
    if isinstance(command, commands.PlaceFixOrder | commands.CancelFixOrder | commands.ReplaceFixOrder):
        command = type(command).__mro__[1](*astuple(command))
    if isinstance(command, commands.CancelOrder | commands.ModifyOrder | commands.CancelAll):
        return replace(command, request_id="")
    return with_origin(command, "")


def command_of(invoke: Invoke, machine: Machine) -> Command:
    """Return the command that the log must hold for a request. Raises KeyError for an unknown object."""
    asked = invoke.arguments
    account_id = asked["account_id"]
    if invoke.action == "submit":
        return _place(account_id, asked, machine)
    if invoke.action == "cancel":
        return commands.CancelOrder(account_id, number(asked["order_id"]))
    if invoke.action == "modify":
        order = machine.orders[number(asked["order_id"])]
        ticks = units(asked["price"]) // order.instrument.terms.tick_units if "price" in asked else 0
        return commands.ModifyOrder(account_id, order.order_id, ticks, asked.get("volume", 0))
    if invoke.action == "cancel_all":
        return commands.CancelAll(account_id, asked.get("instrument_id", ""))
    user_id, amount = machine.accounts[account_id].user.user_id, units(asked["amount"])
    into = invoke.action == "deposit" or (invoke.action == "transfer" and amount > 0)
    kind: Any = commands.Deposit if into else commands.Withdraw
    by = asked.get("by", user_id)
    made: Command = kind(account_id, abs(amount), asked["request_id"], asked.get("bank_id", ""), by=by)
    return made


def _place(account_id: str, asked: Mapping[str, Any], machine: Machine) -> commands.PlaceOrder:
    instrument = machine.instruments[asked["instrument_id"]]
    return commands.PlaceOrder(
        account_id,
        instrument.instrument_id,
        Direction[asked["direction"]],
        Offset[asked["offset"]],
        asked["volume"],
        PriceType[asked.get("price_type", "LIMIT")],
        units(asked["price"]) // instrument.terms.tick_units if "price" in asked else 0,
        TimeCondition[asked.get("time_condition", "GFD")],
        VolumeCondition[asked.get("volume_condition", "ANY")],
        asked.get("min_volume", 0),
        asked.get("post_only", False),
        SelfTrade[asked.get("self_trade", "cancel_taker").upper()],
        asked["client_order_id"],
        0,
        int(asked.get("gtd_day", "0").replace("-", "")),
    )


def executed(results: Sequence[Event]) -> bool:
    """Return True if a command was neither rejected nor a duplicate."""
    return not isinstance(results[0], CommandRejected | RequestRepeated)


def wrongly_refused(code: int, first: Event) -> str:
    """Describe how the error code that a client received differs from the command's result in the log, or return an
    empty string.
    """
    expected = first.code if isinstance(first, CommandRejected | RequestRepeated) else 0
    return "" if code == expected else f"error {code}, but its result in the log is {expected or 'success'}"


def difference(result: Any, events: Sequence[Event], machine: Machine) -> str:
    """Describe how the success response that a client received differs from the events that its command produced, or
    return an empty string.
    """
    first = events[0]
    if isinstance(first, CommandRejected):
        return f"success, but the exchange rejected it with error {first.code}"
    if isinstance(first, RequestRepeated):
        return f"success, but it is a duplicate of the command at log index {first.first_index}"
    if result is None:  # this client records only the receipt
        return ""
    if isinstance(first, FundsMoved):
        expected: dict[str, Any] = {"account_id": first.account_id, "amount": money(first.amount_units)}
        if "repeated" not in result:  # a repeated response has no balance
            expected["balance"] = money(first.balance_units)
        return mismatches(result, expected)
    if isinstance(first, AllCancelled):
        cancelled = [f"O{event.order_id:010d}" for event in events if isinstance(event, OrderCancelled)]
        if "repeated" in result:  # a repeated response lists no orders, and has a count only from rules level 7
            count = {"count": first.count} if machine.rules.level >= 7 else {}
            return mismatches(result, {"account_id": first.account_id, **count})
        return mismatches(result, {"account_id": first.account_id, "count": first.count, "order_ids": cancelled})
    return _difference_of_order(result, events, machine)


def _difference_of_order(result: Mapping[str, Any], events: Sequence[Event], machine: Machine) -> str:
    first = events[0]
    assert isinstance(first, OrderAccepted | OrderCancelled | OrderModified)
    order_id, instrument = first.order_id, machine.instruments[first.instrument_id]
    if isinstance(first, OrderCancelled):
        order = machine.orders.get(order_id)
        left, reason = first.volume_left, first.reason
        volume = order.volume if order is not None else left
    else:
        volume, reason = first.volume, 0
        left = volume if isinstance(first, OrderAccepted) else first.volume_left
    trades: list[tuple[int, Decimal, int]] = []
    cost = 0
    for event in events[1:]:
        if isinstance(event, TradeExecuted) and order_id in (event.buy_order_id, event.sell_order_id):
            trades.append((event.trade_id, price(event.price_ticks, instrument), event.volume))
            cost += event.price_ticks * event.volume
            left -= event.volume
        elif isinstance(event, OrderCancelled) and event.order_id == order_id:
            reason = event.reason
    filled = volume - left
    expected: dict[str, Any] = {
        "order_id": f"O{order_id:010d}",
        "filled_volume": filled,
        "volume_left": left,
        "cancel_reason": CancelReason(reason).name.lower() if reason else None,
        "status": "Cancelled" if reason else "Filled" if not left else "PartiallyFilled" if filled else "Accepted",
    }
    if isinstance(first, OrderAccepted):
        expected["average_price"] = average(cost, filled, instrument)
    reported = {"filled_volume": 0, "volume_left": 0, **result}  # empty fields are not recorded
    if "repeated" not in result:  # a repeated response lists only the trades that the node still holds
        expected["trades"] = trades
        reported["trades"] = [
            (number(one["trade_id"]), one["price"], one["volume"]) for one in result.get("trades", ())
        ]
    return mismatches(reported, expected)
