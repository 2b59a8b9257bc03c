"""Builds one contract's market snapshots for a trading day from the rows that `tick_days` has cleaned."""

from __future__ import annotations

from collections import deque
from functools import cache
from statistics import median_low
from typing import NamedTuple

import polars as pl

from node.recordings import trades
from node.recordings.model import LEVELS_MAX, Day, Level, Snapshot


class Ticks(NamedTuple):
    """The summary of a day of ticks, and the facts that are needed to turn its rows into snapshots."""

    day: Day
    depth: int  # 0 if the file has no order book
    earlier: int  # the lots that traded before the first row
    exact_turnover: bool  # the turnover can be used to infer trade prices
    usual_lots: int  # the size of a made-up quote

    def snapshots(self, rows: pl.DataFrame) -> list[Snapshot]:
        """Return the trading day's market snapshots, each with the trades since the previous snapshot."""
        volumes = rows["volume"].to_list()
        turnovers = rows["turnover"].to_list() if self.exact_turnover else [None] * rows.height
        if self.earlier:
            first = turnovers[0] or 0
            volumes = [volume - self.earlier for volume in volumes]
            turnovers = [None if turnover is None else turnover - first for turnover in turnovers]
        snapshots = list(
            map(
                Snapshot,
                rows["time_ns"].to_list(),
                _side(rows, "bid", self.depth),
                _side(rows, "ask", self.depth),
                [[] for _ in volumes],
                *(rows[name].to_list() for name in ("open_interest", "auction", "last", "high", "low")),
                volumes,
                [turnover or 0 for turnover in turnovers],
                strict=False,
            )
        )
        self._add_trades(snapshots, turnovers, rows["open"])
        if self.earlier or not snapshots[-1].high:
            _set_extremes(snapshots)
        return snapshots

    def _add_trades(self, snapshots: list[Snapshot], turnovers: list[int | None], opens: pl.Series) -> None:
        """Infer the trades of each snapshot, and make up its book if the file has none."""
        high, low = (snapshots[0].high, snapshots[0].low) if self.earlier else (0, 0)  # the prices reached so far
        before, has_book = Snapshot(0, [], [], []), self.depth > 0
        previous: int | None = 0  # the turnover of `before`
        moves, spread = deque([1], trades.SPREAD_MOVES), 1
        for index, (now, turnover) in enumerate(zip(snapshots, turnovers, strict=True)):
            if now.volume > before.volume:
                money = None if turnover is None or previous is None else turnover - previous
                last, opening = now.last, 0 if before.volume or self.earlier else opens[index]
                now.trades, high, low = trades.between(before, now, money, opening, high, low)
                if not has_book:
                    # Trades bounce between the real bid and ask. In a narrower book, users could take that bounce.
                    if before.volume and last != before.last:
                        moves.append(abs(last - before.last))
                        spread = median_low(moves)
                    now.bids, now.asks = trades.book_around(last, now.trades[-1][2], self.usual_lots, spread)
            elif not has_book:
                now.bids, now.asks = before.bids, before.asks
            before, previous = now, turnover if now.volume or self.earlier else turnover or 0


def _side(rows: pl.DataFrame, side: str, depth: int) -> list[list[Level]]:
    """Return the bids or the asks of each row's order book, down to the first price level that is empty or out of
    order.
    """
    names = [(f"{side}{n}", f"{side}_volume{n}") for n in range(1, min(depth, LEVELS_MAX) + 1)]
    columns = [(rows[price].to_list(), rows[size].to_list()) for price, size in names if size in rows.columns]
    if len(columns) == 1:  # equal books share one list, which is much faster
        return list(map(cache(lambda price, size: [(price, size)] if price else []), *columns[0], strict=False))
    sign = 1 if side == "ask" else -1
    books = []
    for levels in zip(*(zip(*column, strict=True) for column in columns), strict=True):
        book: list[Level] = []
        for level in levels:
            if not level[0] or (book and sign * level[0] <= sign * book[-1][0]):
                break
            book.append(level)
        books.append(book)
    return books or [[] for _ in range(rows.height)]


def _set_extremes(snapshots: list[Snapshot]) -> None:
    """Set each market snapshot's daily high and low to the highest and lowest trade price up to that snapshot."""
    high = low = 0
    for snapshot in snapshots:
        for price, _, _ in snapshot.trades:
            high, low = max(high, price), min(low or price, price)
        snapshot.high, snapshot.low = high, low
