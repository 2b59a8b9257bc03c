"""State and background tasks shared by all DIFF connections of one API server."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final
from weakref import WeakSet

import trio

from api.access.limits import request_cost
from api.context.parts import ApiContext
from api.diff.market_data.graphql import ContractQueries
from api.diff.market_data.main_contracts import MainContractTracker
from api.diff.market_data.series import SeriesFeed
from api.diff.market_data.symbols import Symbols
from api.diff.orders import Copies
from api.diff.peek_reader import PeekReader
from api.diff.push_scheduler import PushScheduler
from api.services.shared import Services

BUDGET_WAIT_MAX_S: Final = 15.0  # half of TqSdk's timeout for quotes, charts and contracts


@dataclass(frozen=True, slots=True)
class SharedState:
    services: Services
    scheduler: PushScheduler
    peeks: PeekReader
    mains: MainContractTracker
    contracts: ContractQueries
    series: WeakSet[SeriesFeed] = field(default_factory=WeakSet)  # series that are in use
    copies: dict[tuple[str, str], Copies] = field(default_factory=dict)  # by account and order id

    @property
    def context(self) -> ApiContext:
        return self.services.context

    def meter(self, payer: str) -> request_cost.Meter:
        """Return an object that charges the cost of one request to the rate limit of `payer`, a user or IP address.

        It never rejects a request, because the TqSdk client library would wait forever for the response. To delay a
        client that is over its limit, await `SharedState.cleared`.
        """
        return request_cost.Meter(self.services.rates.rows, payer, request_cost.ORDINARY_SOCKET_ROWS, refuses=False)

    async def cleared(self, payer: str, asked_at: float) -> None:
        """Wait until `payer` (a user or IP address) is back under its rate limit, but stop before TqSdk times out."""
        with trio.move_on_at(asked_at + BUDGET_WAIT_MAX_S):
            await self.services.rates.rows.cleared(payer)

    def in_debt(self, payer: str) -> bool:
        return self.services.rates.rows.of(payer).take(0) > 0

    async def run(self) -> None:
        """Run the background tasks that all DIFF connections share (pushing updates, reading idle sockets and tracking
        contract rolls) until cancelled.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.scheduler.run)
            nursery.start_soon(self.context.process.supervisor.run, "diff_peeks", self.peeks.run)
            nursery.start_soon(self.context.process.supervisor.run, "diff_main_contracts", self.mains.run)


def create_shared_state(services: Services) -> SharedState:
    scheduler = PushScheduler(services.context.process.supervisor, services.market.fanout)
    peeks = PeekReader(services.context.replica.turn, scheduler.spend)
    mains = MainContractTracker(services.backend)
    return SharedState(services, scheduler, peeks, mains, ContractQueries(Symbols(services.backend)))
