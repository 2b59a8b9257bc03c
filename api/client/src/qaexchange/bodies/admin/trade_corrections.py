"""Results and previews of cancelling (busting) a trade and of correcting settlement prices."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.admin.previews import Consequences
from qaexchange.bodies.receipts import Receipt


class ReversedFill(msgspec.Struct):
    """The effect of cancelling (busting) a trade on the buyer's or the seller's account."""

    account_id: str
    direction: str  # of the busted trade
    offset: str
    fee_refunded: Decimal
    close_profit_change: Decimal
    balance_change: Decimal  # includes the effect of the restored last price on the account's other lots
    balance: Decimal
    margin: Decimal
    cancelled_orders: int  # closing orders that reserved the removed lots


class TradeBust(msgspec.Struct):
    """A trade that the exchange cancelled (busted), and the instrument's market data afterwards.

    The response to a retried request only identifies the trade.
    """

    instrument_id: str
    trade_id: str
    dry_run: bool = False
    repeated: bool = False
    receipt: Receipt | None = None
    price: Decimal | None = None
    volume: int | None = None
    last_price: Decimal | None = None
    open_interest: int | None = None
    accounts: list[ReversedFill] = []
    warning: str | None = None  # set if an account keeps a payment of the insurance fund
    consequences: Consequences | None = None


class CorrectedPrice(msgspec.Struct):
    """A corrected settlement price, and the current day's new price limits."""

    instrument_id: str
    old_price: Decimal
    settlement_price: Decimal
    lower_limit: Decimal
    upper_limit: Decimal
    cancelled_orders: int  # resting orders outside the new limits


class CorrectedAccount(msgspec.Struct):
    """An account's balance and margin after an administrator corrected a settlement price."""

    account_id: str
    balance_change: Decimal
    balance: Decimal
    margin: Decimal
    liquidation: str | None  # called_off or started


class SettlementCorrection(msgspec.Struct):
    """The result of correcting settlement prices: the new prices and their effect on accounts.

    The response to a retry of the same request contains only the trading day.
    """

    trading_day: str
    dry_run: bool = False
    repeated: bool = False
    receipt: Receipt | None = None
    prices: list[CorrectedPrice] = []
    accounts: list[CorrectedAccount] = []  # at most 100: changed liquidations first, then by balance change
    accounts_total: int = 0
    liquidations_called_off: int = 0
    liquidations_started: int = 0
    warning: str | None = None  # names effects of the wrong price that the correction does not undo
    consequences: Consequences | None = None
