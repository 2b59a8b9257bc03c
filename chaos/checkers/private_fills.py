"""The fills that a contest entrant may get from their copy of a played market (RULES.md, contest-markets), worked out
from the log for the book checker.

Lots return to a copy gradually. An entrant therefore has at most a level's lots less those taken since the last
snapshot, and at least its lots less all those taken while the market has quoted that price.
New margins, fees or price limits, and a corrected settlement, return all lots at once.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from node.exchange.commands import PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets.market_account import BACKSTOP_TICKS
from node.exchange.markets.snapshot_orders import FILLED_LEVELS


def quotes_of(snapshot: PlaySnapshot, direction: int) -> dict[int, int]:
    """Return the lots at each price of a snapshot's bids (+1) or asks (-1), best first, including made-up levels."""
    levels = snapshot.bids if direction > 0 else snapshot.asks
    made_up = FILLED_LEVELS - len(levels) if snapshot.filler_lots and len(levels) >= snapshot.depth else 0
    return dict(levels) | {levels[-1][0] - direction * (place + 1): snapshot.filler_lots for place in range(made_up)}


@dataclass(slots=True)
class Copies:
    """The entrants' copies of the levels at which orders of one direction trade in one instrument."""

    direction: int  # of the orders
    quotes: dict[int, int] = field(default_factory=dict)  # price → lots, best first
    recent: Counter[tuple[str, int]] = field(default_factory=Counter)  # by account and price
    total: Counter[tuple[str, int]] = field(default_factory=Counter)

    def read(self, instrument: Instrument) -> None:
        """Take what the log has not told from the state between two entries."""
        if (played := instrument.played) is not None:
            self.quotes = dict(played.quotes(-self.direction))
            for account_id, own in played.private.items():
                for key, lots in own.taken[-self.direction].items():
                    self.total[account_id, abs(key)] = lots

    def follow(self, snapshot: PlaySnapshot) -> None:
        self.quotes = quotes_of(snapshot, -self.direction)
        self.recent.clear()
        self.total = Counter({key: lots for key, lots in self.total.items() if key[1] in self.quotes})

    def refill(self) -> None:
        self.recent.clear()
        self.total.clear()

    def available(self, instrument: Instrument, account_id: str, limit: int) -> int:
        """Return a price up to `limit` at which the entrant certainly has lots left, or 0."""
        for price, lots in self.quotes.items():
            allowed = instrument.lower_limit_ticks <= price <= instrument.upper_limit_ticks
            if allowed and self.direction * (limit - price) >= 0 and lots > self.total[account_id, price]:
                return price
        return 0

    def fill(self, instrument: Instrument, account_id: str, price: int, lots: int, left: int, closing: bool) -> str:
        """Record a fill, after which its order has `left` lots. Return what is wrong with it, or an empty string."""
        self.recent[account_id, price] += lots
        self.total[account_id, price] += lots
        if closing and not left and not instrument.has_source and instrument.played is not None:
            final = min(max(instrument.played.mark_ticks, instrument.lower_limit_ticks), instrument.upper_limit_ticks)
            if price == final:
                return ""
        if better := self.available(instrument, account_id, price if left else price - self.direction):
            return f"the market's quote at {better} still had lots"
        if self.recent[account_id, price] > self.quotes.get(price, 0) and not (
            closing and self._is_backstop(instrument, price)
        ):
            return f"the market's quote there had {self.quotes.get(price, 0)} lots"
        return ""

    def _is_backstop(self, instrument: Instrument, price: int) -> bool:
        if not self.quotes:
            return False
        behind = self.direction * (price - next(iter(self.quotes)))
        limit = instrument.upper_limit_ticks if self.direction > 0 else instrument.lower_limit_ticks
        return behind == BACKSTOP_TICKS or (
            0 <= behind < BACKSTOP_TICKS and (price == limit or instrument.band_rate > 0)
        )
