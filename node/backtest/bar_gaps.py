"""The days on which a month has no bars, as in files that have only each day's main contract."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import BinaryIO

from node.backtest import bar_store
from node.backtest.bar_feed import BarFeed
from node.backtest.bar_store import OPEN, BarIndex
from node.exchange.types import MONEY_SCALE
from qaexchange.strategy.host import Watch
from qaexchange.strategy.products import Product


class BarGaps:
    def __init__(self, file: BinaryIO, index: BarIndex) -> None:
        self._file = file
        self._index = index
        self._idle_days = defaultdict[str, set[int]](set)  # by product: its main contract had no bars

    def has_begun(self, name: str, day: int) -> bool:
        """Return False if a month's bars have yet to begin on a day, or to return after a pause."""
        stored = self._index.contracts.get(name)
        if stored is None or stored.listing_day > day:
            return False
        if not stored.pauses:
            return True
        days = bar_store.read_days(self._file, stored)
        last_day = days[bisect_left(days, (day + 1,)) - 1].trading_day
        return last_day == day or last_day not in stored.pauses

    def first_price(self, name: str, day: int) -> float | None:
        """Return a month's open if its bars begin on this day, or return after a pause."""
        stored = self._index.contracts[name]
        if stored.listing_day != day and not stored.pauses:
            return None
        days = bar_store.read_days(self._file, stored)
        place = bisect_left(days, (day,))
        if place == len(days) or days[place].trading_day != day or not days[place].rows:
            return None
        if place and days[place - 1].trading_day not in stored.pauses:
            return None
        ticks = bar_store.read_rows(self._file, days[place])[0][OPEN]
        return ticks * stored.contract_on(day).tick_units / MONEY_SCALE

    def note_idle_products(self, products: Iterable[Product], feeds: Mapping[str, BarFeed], day: int) -> None:
        """Note which of the strategy's products have no bars of their main contract today."""
        for product in products:
            feed = feeds.get(product.main.contract.instrument_id)
            has_bars = feed is not None and feed.rows
            if not has_bars and (product.code or product.traded):
                self._idle_days[product.key].add(day)

    def unseen_days(self, watches: Mapping[str, Watch]) -> dict[str, list[int]]:
        """Return each product's idle days on which a month traded whose bars the strategy did not get."""
        unseen = defaultdict[str, set[int]](set)
        for name, stored in self._index.contracts.items():
            idle = self._idle_days.get(stored.product_key)
            is_named = name in watches and watches[name].named
            if idle and not is_named:
                traded = {day.trading_day for day in bar_store.read_days(self._file, stored) if day.rows}
                unseen[stored.product_key] |= idle & traded
        return {product: sorted(days) for product, days in unseen.items() if days}
