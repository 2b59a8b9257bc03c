"""Request bodies for cancelling a trade and correcting settlement prices. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from api.base.schemas.trading import BATCH_MAX, Body, Day, Id, Number, PreviewToken, SettlementPrice, Text
from node.exchange.texts import REASON_MAX

Reason = Annotated[str, Meta(min_length=1, max_length=REASON_MAX)]


class BustTrade(Body, frozen=True, kw_only=True):
    """A request to cancel (bust) a trade of the current trading day.

    Trade ids are unique only within one exchange, such as SHFE, so the instrument is required too.
    """

    instrument_id: Id
    trade_id: Number  # The trade, such as `T0000000001`, or its number.
    reason: Reason
    request_id: Text = ""
    dry_run: bool = False
    preview_token: PreviewToken | None = None


class CorrectSettlement(Body, frozen=True, kw_only=True):
    """A request to correct prices of the last settlement."""

    prices: Annotated[list[SettlementPrice], Meta(min_length=1, max_length=BATCH_MAX)]  # The right prices.
    reason: Reason
    # The last settled day. It is required once the exchange has settled two days, except in a dry run.
    trading_day: Day | None = None
    request_id: Text = ""
    dry_run: bool = False
    preview_token: PreviewToken | None = None
