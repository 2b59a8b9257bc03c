"""Keeps a live run's contract terms current, because the exchange does not push changes to them."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from qaexchange import errors, models
from qaexchange.requests import NewOrder
from qaexchange.strategy import retries
from qaexchange.strategy.host import Request
from qaexchange.strategy.products import product_key
from qaexchange.strategy.records import Contract
from qaexchange.strategy.trader import Trader
from qaexchange.sync_client import SyncClient

RENEW_S: Final = 10.0
ORDER_AMOUNT_TOO_LARGE: Final = 1003
PRICE_OFF_TICK: Final = 1009
VOLUME_OUTSIDE_LIMITS: Final = 1011
READ_FAILURES: Final = (errors.NotFound, errors.ServerError, errors.ProtocolError)  # the last terms stay


class CurrentTerms:
    """Reads the terms again at intervals, and whenever a rejection suggests that they have changed."""

    def __init__(self, trader: Trader, client: SyncClient, dry_run: Callable[[NewOrder], object]) -> None:
        self._trader = trader
        self._client = client
        self._dry_run = dry_run
        self._renewed_at = time.monotonic()
        self._answer: Future[list[models.Instrument]] | None = None
        self._account_limit = 0  # lots per order; 0: none is known
        self._value_limits: dict[str, int] = {}  # by contract, the lots to try after an order was worth too much

    def renew_if_due(self) -> None:
        """Fetch all terms with one request, and apply them. The request runs in a thread, so it delays no stop."""
        if self._answer is None and time.monotonic() - self._renewed_at >= RENEW_S:
            products = {product_key(watch.contract) for watch in self._trader.watches.values()}
            product = products.pop() if len(products) == 1 else None
            self._answer = retries.start(partial(self._client.instruments, live=True, product=product))
        answer = self._answer
        if answer is None or not answer.done():
            return
        self._answer = None
        self._renewed_at = time.monotonic()
        self._account_limit = 0  # the limits may have been raised
        self._value_limits.clear()
        with suppress(*READ_FAILURES, *retries.TRANSIENT):
            for instrument in answer.result():
                if watch := self._trader.watches.get(instrument.instrument_id):
                    watch.contract = msgspec.convert(instrument, Contract, from_attributes=True)

    def renew_after(self, error: errors.ClientError, request: Request) -> bool:
        """Handle a rejection. Return True if the request has shrunk to a new limit, and must be sent again."""
        if error.code == ORDER_AMOUNT_TOO_LARGE:
            return self._halve(request)
        if error.code not in (PRICE_OFF_TICK, VOLUME_OUTSIDE_LIMITS):
            return False
        order = request.order
        self._renew(order.instrument_id)
        subject = order.instrument_id
        if not self.fit(request):
            if error.code != VOLUME_OUTSIDE_LIMITS or request.new is None or not request.may_shrink:
                return False
            subject = "the account"
            self._account_limit = self._max_volume(request.new)
            if not self.fit(request):
                return False
        self._trader.log(f"the lot limit of {subject} is {order.volume}; sending the order again in parts")
        return True

    def _halve(self, request: Request) -> bool:
        """Halve an order that is worth too much. The lots that fit change with the price, so no exact number lasts."""
        order = request.order
        lots = order.volume
        if not request.may_shrink or lots == 1:
            return False
        self._value_limits[order.instrument_id] = lots // 2
        self._trader.log(
            f"{lots} lots of {order.instrument_id} exceed the limit on an order's value; sending them again in parts"
        )
        return self.fit(request)

    def fit(self, request: Request) -> bool:
        """Shrink the order of a stop, target or roll to the known limits. Return True if it was above one."""
        if request.new is None or not request.may_shrink:
            return False
        order = request.order
        contract = self._trader.watches[order.instrument_id].contract
        limit = contract.volume_max
        if order.price is None and contract.market_volume_max:
            limit = contract.market_volume_max
        account_limit = self._account_limit or limit
        value_limit = self._value_limits.get(order.instrument_id, limit)
        limit = min(limit, account_limit, value_limit)
        if order.volume <= limit:
            return False
        order.volume = limit
        request.new = replace(request.new, volume=limit)
        return True

    def _max_volume(self, new: NewOrder) -> int:
        """Return the most lots that a rejected order may have, or 0 if that is unknown.

        A trader cannot read the account's own limit, but a dry run applies it.
        """
        try:
            self._dry_run(new)
        except (errors.Rejected, errors.NotFound, errors.BadRequest, errors.ServerError, errors.ProtocolError) as error:
            return int(error.details.get("max_volume", 0))
        return 0

    def _renew(self, name: str) -> None:
        self._answer = None  # its terms may be older
        with suppress(*READ_FAILURES):
            self._trader.watches[name].contract = self._trader.host.contract(name)
