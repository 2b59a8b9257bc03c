"""A ledger in which no mistake ever happened: a bust deletes its trade, and a correction overwrites its price.

It knows no lots, costs or mark to market. A balance is the cash from deposits, trades and fees, plus the value of the
net positions. Amounts are in yuan.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from fractions import Fraction

MULTIPLIER = 5
FEE = Fraction(35, 2)  # per lot


@dataclass
class Trade:
    trade_id: int
    month: str
    buyer: str
    seller: str
    lots: int
    price: int


@dataclass
class Cash:
    account: str
    amount: int
    remark: str


@dataclass
class Settlement:
    date: str
    prices: dict[str, int]
    order_fees: Counter


@dataclass
class Day:
    """One account's trading day. The open day has no date."""

    opening: Fraction
    date: str | None = None
    balance: Fraction = Fraction(0)
    fees: Fraction = Fraction(0)
    growth: Fraction = Fraction(1)
    cash: list[Cash] = field(default_factory=list)
    trades: list[Trade] = field(default_factory=list)

    @property
    def profit(self):
        return self.balance - self.opening - sum(one.amount for one in self.cash)


def days_of(journal, account):
    """Replay a journal, and return an account's days. The last one is open."""
    days = [Day(Fraction(0))]
    cash = capital = Fraction(0)
    held, prices = Counter(), {}
    for entry in (*journal, Settlement(None, {}, Counter())):
        day = days[-1]
        if isinstance(entry, Trade):
            prices[entry.month] = entry.price
            if account in (entry.buyer, entry.seller):
                lots = entry.lots if account == entry.buyer else -entry.lots
                held[entry.month] += lots
                cash -= lots * entry.price * MULTIPLIER + entry.lots * FEE
                day.fees += entry.lots * FEE
                day.trades.append(entry)
            continue
        if isinstance(entry, Settlement):
            prices |= entry.prices
            cash -= entry.order_fees[account]
            day.fees += entry.order_fees[account]
        elif entry.account != account:
            continue
        balance = cash + sum(lots * prices[month] * MULTIPLIER for month, lots in held.items())
        if capital:
            day.growth *= balance / capital
        capital = balance
        if isinstance(entry, Cash):
            cash += entry.amount
            capital += entry.amount
            day.cash.append(entry)
        else:
            day.date, day.balance = entry.date, balance
            days.append(Day(balance))
    return days[:-1]
