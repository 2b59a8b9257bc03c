"""Conversion of a recorded day to state machine commands, for tests and benchmarks that run without a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from node.exchange.commands import (
    CancelOrder,
    Command,
    Deposit,
    ModifyOrder,
    OpenAccount,
    PlaceOrder,
    RegisterUser,
)
from node.exchange.types import AccountType, Offset, PriceType, TimeCondition
from node.ops.lobster import Cancel, Place, Reduce
from node.ops.replay.accounts import AccountAllocator
from node.ops.replay.instrument import INSTRUMENT_ID, listing

DEPOSIT_UNITS: Final = 10**14  # ten billion; the day's turnover is 400 million dollars
UNUSABLE_HASH: Final = "!"  # matches no password


def account_id(number: int) -> str:
    """Return the id that a new exchange gives to its account with index `number`, counted from 0."""
    return f"ACC_{number + 1:08d}"


def setup_commands(allocator: AccountAllocator) -> Iterator[Command]:
    """Yield the commands that prepare a new exchange for a replay: list the instrument, register the users and fund
    their accounts.
    """
    yield listing()
    for player in allocator.players:
        yield RegisterUser(player.name, UNUSABLE_HASH)
        for number in player.accounts:
            yield OpenAccount(f"U{player.number + 1:08d}", f"{player.name}-{number}", AccountType.INDIVIDUAL)
            yield Deposit(account_id(number), DEPOSIT_UNITS)


class CommandBuilder:
    """Converts a recorded trading day's orders and cancels to exchange commands.

    The exchange must be new, so that its order ids are predictable: 1, 2, 3 and so on.
    """

    def __init__(self, allocator: AccountAllocator) -> None:
        self._allocator = allocator
        self._owners: list[str] = [""]  # account id by order number

    def command(self, step: Place | Reduce | Cancel) -> Command:
        if isinstance(step, Place):
            assert step.order == len(self._owners), "orders are numbered as they are entered"
            owner = account_id(self._allocator.assign(step).account)
            self._owners.append(owner)
            return PlaceOrder(
                account_id=owner,
                instrument_id=INSTRUMENT_ID,
                direction=step.direction,
                offset=Offset.OPEN,
                volume=step.volume,
                price_type=PriceType.LIMIT,
                price_ticks=step.price_ticks,
                time_condition=TimeCondition.IOC if step.immediate else TimeCondition.GFD,
                client_order_id=f"goog-{step.order}",
            )
        owner = self._owners[step.order]
        if isinstance(step, Cancel):
            return CancelOrder(owner, step.order)
        return ModifyOrder(owner, step.order, volume=step.volume)
