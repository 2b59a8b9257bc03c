"""Response types of the calls that show and change a whole product."""

from __future__ import annotations

from decimal import Decimal

import msgspec

from qaexchange.bodies.admin.previews import MonthChange
from qaexchange.bodies.receipts import Receipt


class ChangedTerms(msgspec.Struct):
    """The terms that were set for a whole product, and that new months inherit. Others come from `cluster.toml`."""

    margin_long_rate: Decimal | None = None
    margin_long_amount: Decimal | None = None
    margin_short_rate: Decimal | None = None
    margin_short_amount: Decimal | None = None
    open_rate: Decimal | None = None
    open_amount: Decimal | None = None
    close_rate: Decimal | None = None
    close_amount: Decimal | None = None
    close_today_rate: Decimal | None = None
    close_today_amount: Decimal | None = None
    limit_up_rate: Decimal | None = None
    limit_down_rate: Decimal | None = None
    volume_min: int | None = None
    volume_max: int | None = None
    market_volume_max: int | None = None
    position_limit: int | None = None  # the most lots that an account may hold on one side; 0: no limit
    sessions: str | None = None  # a calendar id, or `always`


class ProductRow(msgspec.Struct):
    """A product, such as copper, with its listed months."""

    product_id: str  # EXCHANGE.product, such as SHFE.cu
    name: str
    status: str  # active or suspended; a single month can have another status
    status_reason: str | None
    main_instrument_id: str  # its main (most active) contract
    instrument_ids: list[str]  # the listed months
    changes: ChangedTerms


class ProductRows(msgspec.Struct):
    """The products that have a listed month."""

    products: list[ProductRow]
    total: int


class ProductChange(msgspec.Struct):
    """The result of changing, suspending or resuming a product."""

    product_id: str
    instrument_ids: list[str]  # the listed months, which all follow the change
    cancelled_orders: list[str] = []
    warning: str | None = None  # set if the change has no effect on some month, or may have an unexpected one
    receipt: Receipt | None = None
    month_changes: list[MonthChange] = []  # every value that changed in any month, with its old value
