"""Results and previews of the corrections that administrators make, such as cash adjustments.

The response to a retried request has `repeated` set, and contains only the ids from the request.
"""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.admin.previews import Consequences
from qaexchange.bodies.receipts import Receipt


class Correction(msgspec.Struct, kw_only=True):
    """The response fields shared by all administrator corrections, such as cash adjustments and order cancels."""

    reason: str
    dry_run: bool = False  # this is a preview, and nothing was changed
    repeated: bool = False  # an earlier request with the same `request_id` made the correction
    receipt: Receipt | None = None
    consequences: Consequences | None = None


class OrdersCancelled(Correction, kw_only=True):
    """The orders that an administrator cancelled."""

    account_id: str
    order_ids: list[str] = []
    conditional_order_ids: list[str] = []


class CashAdjusted(Correction, kw_only=True):
    """The result of an administrator's credit or debit to an account, with the account's funds afterwards."""

    account_id: str
    amount: Decimal  # yuan credited, or debited if negative
    corrects: int | None = None  # log index of the mistake
    balance_before: Decimal | None = None
    balance: Decimal | None = None
    available: Decimal | None = None
    debt: Decimal | None = None
    risk_level: str | None = None
    order_ids: list[str] = []  # opening orders that are cancelled because the funds no longer cover them
    warning: str | None = None  # set if it starts a liquidation, or may repeat an earlier movement


class Relisted(Correction, kw_only=True):
    """An instrument whose delisting was undone, and the prices at which it resumes trading."""

    instrument_id: str
    status: str | None = None  # active, suspended
    pre_settlement: Decimal | None = None
    lower_limit: Decimal | None = None
    upper_limit: Decimal | None = None


class LiquidationCalledOff(Correction, kw_only=True):
    """The result of an administrator stopping an account's forced liquidation."""

    account_id: str
    liquidation_id: str | None = None
    closed_volume: int | None = None  # lots that it had already closed; these trades remain valid
    order_ids: list[str] = []  # its resting orders, which are cancelled
