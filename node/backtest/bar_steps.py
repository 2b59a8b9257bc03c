"""One day of several contracts whose bars are in step: any two of them have the same times, or do not overlap."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, repeat
from operator import le, lt

from node.backtest.bar_feed import BarFeed
from node.backtest.bar_store import CLOSE, ENDS, OPEN, OPENS, START, PackedRows
from node.recordings.bar_paths import EDGE_NS
from qaexchange.strategy.host import BarValues


class Steps:
    """The day's bars as a table, with a row for each step. A contract may lack a bar in any step.

    An engine can pass over the steps in which nothing trades, and bring the feeds up to date only when it stops.
    """

    def __init__(self, rows: dict[BarFeed, PackedRows]) -> None:
        self._rows = rows
        times = {feed: [own.column(field) for field in (OPENS, ENDS, START)] for feed, own in rows.items()}
        longest = max(times.values(), key=lambda columns: len(columns[0]))
        if any(own != longest for own in times.values()):
            distinct = set().union(*(zip(*own, strict=True) for own in times.values()))
            longest = list(zip(*sorted(distinct), strict=True))
        self.opens, self.ends, self.starts = longest
        self.are_in_step = all(map(le, self.ends, self.opens[1:], strict=False)) and all(
            map(lt, self.starts, self.starts[1:], strict=False)
        )
        # For each feed, how many of its rows have opened before each step, and after the last one.
        self._counts: dict[BarFeed, Sequence[int]] = {}
        for feed, (opens, _, _) in times.items():
            if len(opens) == len(self.opens):
                self._counts[feed] = range(len(opens) + 1)
            else:
                self._counts[feed] = list(accumulate(map(set(opens).__contains__, self.opens), initial=0))

    def closes(self) -> Iterator[tuple[int, ...]]:
        """Yield the price of each feed at the end of each step, in ticks. Call it before the day's first open."""
        columns: list[Iterable[int]] = []
        for feed, rows in self._rows.items():
            prices = rows.column(CLOSE)
            if len(prices) == len(self.opens):
                columns.append(prices)
            else:
                by_count = [feed.instrument.last_ticks, *prices]
                columns.append(map(by_count.__getitem__, self._counts[feed][1:]))
        return zip(*columns, strict=True)

    def bar_values(self, feed: BarFeed | None) -> Iterator[BarValues | None]:
        """Yield a feed's bar in each step, or None."""
        if feed is None or feed not in self._rows:
            return repeat(None, len(self.opens))
        bars = feed.bar_values(self._rows[feed])
        if len(feed.rows) == len(self.opens):
            return bars
        counts = self._counts[feed]
        return (next(bars) if has_bar else None for has_bar in map(lt, counts, counts[1:], strict=False))

    def open(self, step: int) -> list[BarFeed]:
        """Put the feeds where they are at a step's open. Return those that have a bar in it."""
        trading = []
        for feed, counts in self._counts.items():
            feed.closed = closed = counts[step]
            feed.opened = opened = counts[step + 1]
            if opened > closed:
                feed.row = row = feed.rows[closed]
                feed.instrument.last_ticks = row[OPEN]
                feed.priced_ns = row[OPENS]
                trading.append(feed)
            elif closed:
                feed.row = row = feed.rows[closed - 1]
                feed.instrument.last_ticks = row[CLOSE]
                feed.priced_ns = row[ENDS] - EDGE_NS
        return trading

    def mark_delivered(self, steps: int) -> None:
        """Note that the strategy has had the bars of the first `steps`."""
        for feed, counts in self._counts.items():
            if feed.watch.key and counts[steps]:
                feed.watch.all_start_ns = self._rows[feed][counts[steps] - 1][START] + 1
