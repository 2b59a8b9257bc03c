"""An account's positions and orders in a run's products, before the run starts there."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from functools import cached_property
from string import digits

from qaexchange import models
from qaexchange.strategy.account_reader import AccountReader
from qaexchange.strategy.bookmarks import Bookmark
from qaexchange.strategy.marks import parse
from qaexchange.strategy.stop_owner import Side, emptied_sides, lots_by_side


class Holdings:
    """Reads an account's lots, trades and orders on demand. `reader` must be a new one, and not the run's own."""

    def __init__(
        self, reader: AccountReader, positions: Callable[[], Iterable[models.Position]], contracts: Iterable[str]
    ) -> None:
        self._reader = reader
        self._positions = positions
        self._products = {name.rstrip(digits) for name in contracts}  # any month may have been the main one

    @cached_property
    def lots(self) -> Counter[Side]:
        return +lots_by_side(row for row in self._positions() if row.instrument_id.rstrip(digits) in self._products)

    @cached_property
    def trades(self) -> list[models.Trade]:
        """The account's recent trades, oldest first."""
        return self._reader.new_trades(complete=False)

    def has_orders(self, strategies: Collection[str]) -> bool:
        """Return True if the account has a live order with one of these marks."""
        return bool(self.ordered_contracts(strategies))

    def ordered_contracts(self, strategies: Collection[str]) -> set[str]:
        """Return the contracts, of any product, in which the account has a live order with one of these marks."""
        marked = ((order, parse(order.client_order_id or "")) for order in self._reader.live_orders())
        return {order.instrument_id for order, mark in marked if mark is not None and mark.strategy in strategies}

    def still_has(self, sides: Iterable[Side], since: Bookmark) -> bool:
        """Return True if one of these saved sides still has its lots. During a roll, they may be in another month."""
        held_sides = {(month.rstrip(digits), direction) for month, direction in self.lots}
        standing = {(month, direction) for month, direction in sides if (month.rstrip(digits), direction) in held_sides}
        if not standing:
            return False
        later = []
        for trade in reversed(self.trades):
            if since.is_reached(trade):
                break
            if not trade.busted:
                later.append(trade)
        return bool(standing - emptied_sides(self.lots, later[::-1]))

    def strategy_of(self, order_id: str) -> str | None:
        """Return the mark of the strategy that has placed an order."""
        mark = self._reader.mark_of(order_id)
        return None if mark is None else mark.strategy

    def order(self, order_id: str) -> models.Order | None:
        return self._reader.order(order_id)
