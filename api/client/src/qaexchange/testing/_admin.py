"""The administrator's client of a test exchange."""

# mypy: disable-error-code="override"

from __future__ import annotations

from collections.abc import Sequence

from qaexchange.admin import SettlementCorrection, SettlementPrice
from qaexchange.models import Amount, Receipt
from qaexchange.sync_client import SyncClient


class AdminClient(SyncClient):
    """A client that names the trading day for its test. Only the test settles, so it knows which day is open."""

    def set_settlement_price(
        self, instrument_id: str, settlement_price: Amount, *, trading_day: str | None = None
    ) -> Receipt:
        day = trading_day or self.session_state().trading_day
        return super().set_settlement_price(instrument_id, settlement_price, trading_day=day)

    def set_settlement_prices(self, prices: Sequence[SettlementPrice], *, trading_day: str | None = None) -> Receipt:
        day = trading_day or self.session_state().trading_day
        return super().set_settlement_prices(prices, trading_day=day)

    def remove_settlement_price(self, instrument_id: str, *, trading_day: str | None = None) -> Receipt:
        day = trading_day or self.session_state().trading_day
        return super().remove_settlement_price(instrument_id, trading_day=day)

    def correct_settlement(
        self,
        prices: Sequence[SettlementPrice],
        reason: str,
        *,
        trading_day: str | None = None,
        dry_run: bool = False,
        preview_token: str | None = None,
        request_id: str | None = None,
    ) -> SettlementCorrection:
        if trading_day is None and (settled := self.settlements(page_size=1).items):
            trading_day = settled[0].settlement_date
        return super().correct_settlement(
            prices, reason, trading_day=trading_day, dry_run=dry_run, preview_token=preview_token, request_id=request_id
        )
