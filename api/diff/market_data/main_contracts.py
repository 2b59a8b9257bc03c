"""Tracks each futures product's main (most active) contract, for aliases such as `KQ.m@SHFE.cu` (copper).

The daily settlement chooses the main contract (`node.exchange.contracts.main_contracts`). When it changes, clients'
quotes and charts of the alias are reloaded. Those of a product's price index are reloaded when its weights or contracts
change.
"""

from __future__ import annotations

from typing import Any, Final, Protocol

import trio

from api.diff.market_data.continuous import MAIN_PREFIX
from api.diff.market_data.quotes import QuoteFeed
from api.diff.push_scheduler import PushScheduler
from api.socket_backend.interface import Backend
from api.socket_backend.queries import AllListed, BustVersion, ImportVersion, MainContracts
from api.socket_backend.values import MarketSnapshot
from api.transport.sockets.feed import FeedKey
from consensus.loop.ticks import next_tick

PREFIX: Final = MAIN_PREFIX
KEY: Final[FeedKey] = ("diff.main", 0)
POLL_S: Final = 0.5  # interval between checks for a change of main contract


class MainContractListener(Protocol):
    def on_main_contract_change(self) -> None:
        """Called when a product's main (most active) contract may have changed. It is also called when the trading day,
        the listed contracts or the imported history change.
        """
        ...


class MainContractTracker:
    """Resolves names such as `KQ.m@SHFE.cu` to the product's current main (most active) contract, and notifies
    listeners when that changes. `run` must be running for listeners to be notified.
    """

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.listeners: dict[MainContractListener, None] = {}

    def now(self) -> dict[str, str]:
        """Return a mapping from every main contract alias, such as `KQ.m@SHFE.cu`, to the instrument that it currently
        refers to.
        """
        return {f"{PREFIX}{product}": found for product, found in self._backend.ask(MainContracts()).items()}

    def resolve(self, names: list[str]) -> dict[str, str]:
        """Map each main contract alias among `names`, such as `KQ.m@SHFE.cu`, to the instrument that it currently
        refers to.
        """
        if not any(name.startswith(PREFIX) for name in names):
            return {}
        mains = self.now()
        return {name: mains[name] for name in names if name in mains}

    async def run(self) -> None:
        """Poll for changes of the products' main contracts and notify the listeners, until cancelled."""
        known: object = None
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            if not self.listeners:
                continue
            ask = self._backend.ask
            now = self.now(), ask(AllListed()).edition, ask(ImportVersion()), ask(BustVersion())
            if now != known:
                known = now
                for listener in tuple(self.listeners):
                    listener.on_main_contract_change()


class MainFeed(QuoteFeed):
    """The live quote of a product's main (most active) contract, published under an alias such as `KQ.m@SHFE.cu`."""

    def __init__(self, backend: Backend, instrument_id: str, scheduler: PushScheduler, name: str) -> None:
        super().__init__(backend, instrument_id, scheduler)
        self.name = name

    def _describe(self, snapshot: MarketSnapshot) -> dict[str, Any]:
        described = super()._describe(snapshot)
        described.pop("expire_datetime", None)  # a main contract never expires
        own = {"instrument_id": self.name, "ins_class": "CONT", "exchange_id": "KQ"}
        return described | own | {"underlying_symbol": self.instrument_id}
