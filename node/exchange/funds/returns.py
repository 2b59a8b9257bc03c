"""Time-weighted returns, which exclude the effect of deposits and withdrawals.

Each cash flow starts a new period, and total growth is the product of the periods' growth. Growth is scaled by `ONE`:
1.1 * `ONE` is a return of 10%, and 0 is a total loss or worse.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from node.exchange.events import AccountSettled, FundsMoved
from node.exchange.funds.cash_flows import newest_first
from node.exchange.funds.ledger import Account
from node.exchange.types import FundsKind, half_even

ONE: Final = 10**18
INWARD: Final = (int(FundsKind.DEPOSIT), int(FundsKind.BANK_IN))
# A cash flow's (account id, log index, recorded balance) -> what later corrections add to that balance.
Revaluations = Mapping[tuple[str, int, int], int]


def growth(start: int, moved: Iterable[FundsMoved], end: int) -> int | None:
    """Return the time-weighted growth factor from one account balance to a later one, excluding the effect of deposits
    and withdrawals in between. Return None if the account never had any capital.
    """
    steps = [(flow.balance_units - signed_amount(flow), flow.balance_units) for flow in moved]
    return compound(start, [*steps, (end, end)])


def compound(start: int, steps: Iterable[tuple[int, int]]) -> int | None:
    """Multiply the growth of consecutive periods. Each step has the balance that ends one and that starts the next."""
    total, base = None, start
    for before, after in steps:
        if base > 0:
            total = half_even((ONE if total is None else total) * max(0, before), base)
        base = after
    return total


def signed_amount(flow: FundsMoved) -> int:
    """Return the amount of a cash flow, which is negative for a withdrawal."""
    return flow.amount_units if flow.kind in INWARD else -flow.amount_units


def of_open_day(account: Account, revalued: Revaluations | None = None) -> int | None:
    """Return an account's time-weighted growth factor since the last settlement, valued at the last prices."""
    return of_days(account, [], revalued)[0]


def of_days(account: Account, days: list[AccountSettled], revalued: Revaluations | None = None) -> list[int | None]:
    """Return an account's time-weighted growth factor for each of the settled `days`, followed by that of the current
    day.

    An account retains only its newest cash flows. If some of a day's flows are missing, all of them count as made at
    the start of that day.
    """
    kept = newest_first(account)
    spans = [(day.pre_balance, day.deposit, day.withdraw, day.balance) for day in days]
    spans.append((account.pre_balance, account.deposit, account.withdraw, account.balance()))
    found: list[int | None] = []
    for start, deposit, withdraw, end in reversed(spans):
        left, own = deposit + withdraw, list[FundsMoved]()
        while left > 0 and (flow := next(kept, None)) is not None:
            balance = flow.moved.balance_units
            if revalued:
                balance += revalued.get((account.account_id, flow.index, balance), 0)
            own.append(msgspec.structs.replace(flow.moved, balance_units=balance))
            left -= flow.moved.amount_units
        found.append(growth(start, reversed(own), end) if left == 0 else growth(start + deposit - withdraw, (), end))
    return found[::-1]
