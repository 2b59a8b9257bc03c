"""Daily settlement results and prices."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.pages import Page
from qaexchange.bodies.receipts import Receipt


class Settlement(msgspec.Struct, kw_only=True):
    """The settlement of a trading day. While `status` is "running", `settled_accounts` shows its progress."""

    settlement_date: str  # the trading day that is settled
    status: str
    next_trading_day: str | None = None
    total_accounts: int = 0
    settled_accounts: int = 0
    total_commission: Decimal = Decimal(0)
    total_profit: Decimal = Decimal(0)  # the day's close and position profit of all accounts, in yuan
    liquidations: int = 0  # accounts to be liquidated at the next opening
    repeated: bool = False
    receipt: Receipt | None = None


class SettlementChoice(msgspec.Struct):
    """An instrument's settlement price. A manually set `settlement_price` overrides `default_price`.

    `default_price` is computed from the day's trades, or derived by the exchange's rule if there were none.
    """

    instrument_id: str
    default_price: Decimal | None  # the price that applies unless an administrator sets one
    settlement_price: Decimal | None  # the price that an administrator has set, if any
    open_interest: int
    needed: bool  # there are open positions but no price, which blocks settlement
    source: str | None = None  # the rule that produces the price: manual, day_average, quotes, benchmark_ratio, ...
    held: bool = False  # a user has a position in it; `open_interest` also counts the simulated market's


class SettlementPrices(msgspec.Struct):
    """The price at which each instrument would be settled now."""

    trading_day: str | None
    prices: list[SettlementChoice]
    total: int


class SettlementPage(Page):
    """A page of settled trading days."""

    items: list[Settlement] = msgspec.field(name="settlements")
