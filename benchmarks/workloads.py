"""The benchmark workloads, as encoded commands for a fresh state machine and as tuples for the reference book.

`synth` comes from `benchmarks.synthetic`. `goog` is a recorded NASDAQ day, which we may not redistribute: it is read
from the folder that `QAEXCHANGE_DATA` names.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final

from benchmarks import synthetic
from benchmarks.reference_book import ReferenceBook
from benchmarks.synthetic import ADD, CANCEL, MARKETABLE, Op
from node.exchange.codec import encode_command
from node.exchange.commands import CancelOrder, PlaceOrder
from node.exchange.types import Offset, PriceType, TimeCondition
from node.ops.lobster import Cancel, CheckBook, Place, Reduce, read_day
from node.ops.replay.accounts import AccountAllocator
from node.ops.replay.direct import CommandBuilder, account_id, setup_commands
from node.ops.replay.instrument import INSTRUMENT_ID

REDUCE: Final = 3  # the next operation code after those of `benchmarks.synthetic`
SYNTH_COMMANDS: Final = synthetic.COMMANDS
GOOG_DAY: Final = "lobster_GOOG_2012-06-21"


def data_folder() -> Path:
    """Return the folder with third-party recordings. Exits with the reason if there is none."""
    configured = os.environ.get("QAEXCHANGE_DATA")
    if not configured or not Path(configured, GOOG_DAY).is_dir():
        sys.exit(f"the goog workload needs QAEXCHANGE_DATA to name a folder that contains {GOOG_DAY}")
    return Path(configured)


def default_choice() -> str:
    """Return the default of `--workload`: the recorded day is included only when it is configured."""
    return "all" if os.environ.get("QAEXCHANGE_DATA") else "synth"


@dataclass(frozen=True, slots=True)
class Workload:
    name: str
    setup: list[bytes]  # commands that make users, accounts and the instrument
    commands: list[bytes]
    ops: list[Op]  # the same flow for a book without accounts


def synth(accounts: int, commands: int = SYNTH_COMMANDS) -> Workload:
    """Return the synthetic workload: 60 % limit orders around a moving mid, 30 % cancels, 10 % marketable (IOC)."""
    cast = AccountAllocator(accounts)
    ops = list(islice(synthetic.generate(), commands))
    owners: dict[int, str] = {}
    raw = []
    for op, order, side, price, quantity in ops:
        if op == CANCEL:
            raw.append(encode_command(CancelOrder(owners[order], order)))
            continue
        immediate = op == MARKETABLE
        # Account assignment depends only on whether an order takes or rests.
        owner = owners[order] = account_id(cast.assign(Place(0, order, 0, side, price, quantity, immediate)).account)
        raw.append(
            encode_command(
                PlaceOrder(
                    account_id=owner,
                    instrument_id=INSTRUMENT_ID,
                    direction=side,
                    offset=Offset.OPEN,
                    volume=quantity,
                    price_type=PriceType.LIMIT,
                    price_ticks=price,
                    time_condition=TimeCondition.IOC if immediate else TimeCondition.GFD,
                    client_order_id=f"synth-{order}",
                )
            )
        )
    return Workload("synth", [encode_command(command) for command in setup_commands(cast)], raw, ops)


def goog(accounts: int) -> Workload:
    """Return the recorded NASDAQ day."""
    cast = AccountAllocator(accounts)
    script = CommandBuilder(cast)
    raw, ops = [], []
    for step in read_day(data_folder() / GOOG_DAY):
        if isinstance(step, CheckBook):
            continue
        raw.append(encode_command(script.command(step)))
        ops.append(_op(step))
    return Workload("goog", [encode_command(command) for command in setup_commands(cast)], raw, ops)


def _op(step: Place | Reduce | Cancel) -> Op:
    if isinstance(step, Place):
        return (MARKETABLE if step.immediate else ADD, step.order, step.direction, step.price_ticks, step.volume)
    return (CANCEL, step.order, 0, 0, 0) if isinstance(step, Cancel) else (REDUCE, step.order, 0, 0, step.left)


def run_reference(ops: list[Op]) -> int:
    """Run the operations through the reference book and return the number of fills."""
    book = ReferenceBook()
    add, take, cancel = book.add, book.take, book.cancel
    fills = 0
    for op, order, side, price, quantity in ops:
        if op == ADD:
            fills += len(add(order, side, price, quantity))
        elif op == CANCEL:
            cancel(order)
        elif op == MARKETABLE:
            fills += len(take(side, price, quantity))
        else:
            side, price = book.orders[order]
            book.reduce(order, book.queues[side][price][order] - quantity)
    return fills


def entries(commands: list[bytes], size: int) -> Iterator[list[bytes]]:
    for first in range(0, len(commands), size):
        yield commands[first : first + size]
