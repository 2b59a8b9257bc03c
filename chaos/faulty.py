"""`python -m chaos.faulty …` is `qaexchange …` with two planted faults, for practising the recovery from them.

* A deposit of 666 yuan raises an exception after it has changed the balance, compiled or interpreted.
* A deposit of 777 yuan raises one in compiled code only.
"""

from __future__ import annotations

import sys
from typing import Any

from node.host.native import loader as native_loader

if __name__ == "__main__":
    native_loader.use()  # before the first import of a compiled module

from node.cli import main
from node.exchange.commands import Deposit
from node.exchange.execution.book import Book
from node.exchange.machine import HANDLERS
from node.exchange.types import MONEY_SCALE

_deposit = HANDLERS[Deposit]


def _faulty_deposit(state: Any, command: Any, raw: bytes, events: Any) -> None:
    _deposit(state, command, raw, events)
    if command.amount_units == 666 * MONEY_SCALE:
        raise RuntimeError("a planted fault")
    if command.amount_units == 777 * MONEY_SCALE:
        wrong_type: Any = "buy"
        Book().best(wrong_type)


if __name__ == "__main__":
    HANDLERS[Deposit] = _faulty_deposit
    sys.exit(main())
