"""Reads the main contracts of a live run's products from the exchange."""

from __future__ import annotations

from collections.abc import Callable, Collection
from datetime import date, timedelta
from typing import Any

import httpx

from qaexchange import errors
from qaexchange.strategy.host import Roll
from qaexchange.strategy.products import Product, evening_ns
from qaexchange.strategy.stop_owner import lots_by_side
from qaexchange.sync_client import SyncClient


class MainContracts:
    """`ask` repeats a request. Without `follows_rolls`, a product keeps the main contract that it has at the start."""

    def __init__(
        self,
        client: SyncClient,
        account_id: str,
        ask: Callable[..., Any],
        now_ns: Callable[[], int],
        *,
        follows_rolls: bool,
    ) -> None:
        self._client = client
        self._account_id = account_id
        self._ask = ask
        self._now_ns = now_ns
        self._follows_rolls = follows_rolls
        self._rolls: dict[str, list[Roll]] = {}

    def rolls(self, product: str) -> list[Roll]:
        """Return the main contracts of EXCHANGE.product so far, oldest first."""
        if self._follows_rolls:
            self._rolls[product] = self._ask(self._read_rolls, product)
        elif product not in self._rolls:
            rolls = self._ask(self._read_rolls, product)
            self._rolls[product] = self._until_held_month(rolls)
        return self._rolls[product]

    def _until_held_month(self, rolls: list[Roll]) -> list[Roll]:
        """Return the main contracts up to the first one in which the account has lots, or else all."""
        positions = self._ask(self._client.positions, self._account_id)
        held_months = {month for month, _ in +lots_by_side(positions)}
        for place, (_, month) in enumerate(rolls):
            if month in held_months:
                return rolls[: place + 1]
        return rolls

    def may_have_changed(self, products: Collection[Product]) -> bool:
        """Return False if no product needs a roll. One request checks them all, as ticks and stops wait meanwhile."""
        if not self._follows_rolls or len(products) < 2:
            return self._follows_rolls
        mains = {contract.instrument_id for contract in self._ask(self._client.instruments, main=True)}
        return any(product.main.contract.instrument_id not in mains for product in products)

    def _read_rolls(self, product: str) -> list[Roll]:
        known = self._rolls.get(product)
        try:
            main = self._client.instrument(product).instrument_id
        except errors.NotFound:
            if known is None:
                raise
            return known  # all months have expired
        if known and known[-1][1] == main:
            return known
        try:
            answer = self._client._http.get(f"{self._client.leader_url}/t/md/main_contracts.json")
        except httpx.TransportError as error:
            raise errors.Unavailable(f"cannot read the main contracts: {error}") from None
        if not answer.is_success and answer.status_code in (429, 502, 503, 504):
            raise errors.Unavailable(f"cannot read the main contracts: HTTP {answer.status_code}")
        rolls = []
        for text, name in answer.json().get(product, ()) if answer.is_success else ():
            first = date.fromisoformat(text)
            rolls.append((evening_ns(first - timedelta(3 if first.weekday() == 0 else 1)), name))
        if rolls and rolls[-1][1] == main:
            return rolls
        return [*known, (self._now_ns(), main)] if known else [(0, main)]  # as after a delisting
