"""The interface of a host on a cluster, which extends `Host`. The vn.py adapters and the saved stops depend on it."""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import Protocol, runtime_checkable

from qaexchange.strategy.account_reader import AccountReader
from qaexchange.strategy.host import Host
from qaexchange.strategy.marks import Marks
from qaexchange.strategy.records import Order
from qaexchange.strategy.stop_owner import StopOwner
from qaexchange.strategy.synced_files import SyncedFiles


@runtime_checkable
class LiveHost(Host, Protocol):
    """A host whose strategy can be restarted, and so may have had earlier runs."""

    account_id: str
    exchange_id: str  # differs between exchanges, unlike their account ids
    marks: Marks
    reader: AccountReader
    files: SyncedFiles
    inherited: list[Order]  # the orders of the strategy's earlier runs that were live at the start
    has_held_bars: bool  # a finished bar waits for the next tick

    @property
    def has_orders(self) -> bool: ...

    def owns(self, order: Order) -> bool:
        """Return True for a live order of this strategy, even if it is yet to be sent."""

    def restore_stops(self, owner: StopOwner) -> None:
        """Place a template's saved stops, once its `pos` is known."""

    def find_first_bars(self) -> None:
        """Decide which bars are still due. Call this before the warm-up, because the market may open during it."""

    def plays_bars(self, instrument_id: str) -> bool:
        """Return True if a contract plays recorded bars."""

    def unguarded(self) -> AbstractContextManager[None]:
        """Trigger no stop during the block's queries."""

    def reporting_at_once(self) -> AbstractContextManager[None]:
        """Report fills and orders even during the block's queries, and not only after the current callback."""

    def poll_stops(self) -> None:
        """Check the stops if the current callback has kept them waiting. Most calls return at once."""
