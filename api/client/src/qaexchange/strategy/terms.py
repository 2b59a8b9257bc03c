"""Keeps a live run's contract terms current, because the exchange does not push changes to them."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from qaexchange import errors
from qaexchange.strategy.host import Request
from qaexchange.strategy.trader import Trader

RENEW_S: Final = 10.0
PRICE_OFF_TICK: Final = 1009
VOLUME_OUTSIDE_LIMITS: Final = 1011
# Only a rejection tells a trader the account's own limit.
ACCOUNT_LIMIT: Final = re.compile(r"may order at most ([1-9]\d*) lots at a time")


class CurrentTerms:
    """Reads the terms again at intervals, and whenever a rejection suggests that they have changed."""

    def __init__(self, trader: Trader) -> None:
        self._trader = trader
        self._renewed_at = time.monotonic()
        self._account_limit = 0  # lots per order; 0: none is known

    def renew_if_due(self, followed: Callable[[], Iterable[str]]) -> None:
        if time.monotonic() - self._renewed_at < RENEW_S:
            return
        self._account_limit = 0  # it may have been raised
        for name in followed():
            self._renew(name)
        self._renewed_at = time.monotonic()

    def renew_after(self, error: errors.ClientError, request: Request) -> bool:
        """Handle a rejection. Return True if the request has shrunk to a new lot limit, and must be sent again."""
        if error.code not in (PRICE_OFF_TICK, VOLUME_OUTSIDE_LIMITS):
            return False
        order = request.order
        if found := ACCOUNT_LIMIT.search(error.message):
            self._account_limit = int(found[1])
        else:
            self._renew(order.instrument_id)
        if not self.fit(request):
            return False
        subject = "the account" if found else order.instrument_id
        self._trader.log(f"the lot limit of {subject} is {order.volume}; sending the order again in parts")
        return True

    def fit(self, request: Request) -> bool:
        """Shrink the order of a stop, target or roll to the lot limits. Return True if it was above one."""
        if request.new is None or not request.may_shrink:
            return False
        order = request.order
        contract = self._trader.watches[order.instrument_id].contract
        limit = contract.volume_max
        if order.price is None and contract.market_volume_max:
            limit = contract.market_volume_max
        limit = min(limit, self._account_limit or limit)
        if order.volume <= limit:
            return False
        order.volume = limit
        request.new = replace(request.new, volume=limit)
        return True

    def _renew(self, name: str) -> None:
        with suppress(errors.NotFound, errors.ServerError, errors.ProtocolError):  # the last terms stay
            self._trader.watches[name].contract = self._trader.host.contract(name)
