"""The market account: a system account that owns the orders through which recorded or simulated market data appears in
the order books (RULES.md, market-account).

It is not in `State.accounts`, so it is invisible to users, administrators, rankings and risk checks. Its orders rest in
the ordinary books, but are not in `State.orders` and have no events of their own. Their ids are negative.
"""

from __future__ import annotations

from typing import Final

from node.exchange.codes import CLOSE, OPEN
from node.exchange.commands import PlaceOrder, PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, MarketOrdersCleared
from node.exchange.execution.book import BEYOND_KEYS, Book, signed
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account, AccountSums, InsuranceFund
from node.exchange.funds.positions import Position, ProductMargin
from node.exchange.identity.users import User
from node.exchange.limits.work_budget import WorkBudget
from node.exchange.types import MARKET_ACCOUNT, MONEY_SCALE, saturate

DEPOSIT_UNITS: Final = 10**12 * MONEY_SCALE
BACKSTOP_TICKS: Final = 10  # how far behind its best price the market closes any position of an entrant
BOUND_TICKS: Final = 10  # how far beyond the prices of the source's latest snapshot anybody may trade
RETURN_DIVISOR: Final = 32  # each snapshot replenishes 1/RETURN_DIVISOR of the lots that users traded against
RETURN_STRIDE: Final = 13  # coprime to RETURN_DIVISOR; spreads the snapshots that round up evenly
BID: Final = PlaceOrder(MARKET_ACCOUNT, "", 1, OPEN, 0, 0, 0)
ASK: Final = PlaceOrder(MARKET_ACCOUNT, "", -1, OPEN, 0, 0, 0)

Levels = list[tuple[int, int]]  # (price in ticks, lots), best first


class MarketAccount:
    """The system account that owns the orders of a recorded or simulated market, and the money deposited in it."""

    __slots__ = ("deposit_units", "has_real_prices", "owner")

    def __init__(self) -> None:
        self.deposit_units = 0  # paid in by the first snapshot
        self.has_real_prices = False  # from level 12: a live feed has played since the generator last started
        user = User(MARKET_ACCOUNT, MARKET_ACCOUNT, "", 0, "", 0, 0)
        self.owner = Account(MARKET_ACCOUNT, user, MARKET_ACCOUNT, 0, 0, InsuranceFund(), AccountSums(), WorkBudget())


class MarketSide:
    """The resting orders of a recorded or simulated market on one side of a book. Both dictionaries are keyed by
    direction * price, as in `book.Side`.
    """

    __slots__ = ("direction", "previous_edge_key", "queues", "taken")

    def __init__(self, direction: int) -> None:
        self.direction = direction
        self.queues: dict[int, list[Order]] = {}  # oldest first
        self.taken: dict[int, int] = {}  # lots that users traded against, and that have not been replenished yet
        self.previous_edge_key = BEYOND_KEYS  # only while a snapshot is played: `Side.edge_key` before it

    def lots(self, key: int) -> int:
        """Return the number of lots that the recorded or simulated market has resting at one price."""
        total = 0
        queue = self.queues.get(key)
        if queue is not None:
            for order in queue:
                total += order.left
        return total

    def lots_from(self, least_key: int) -> int:
        """Return the number of lots that the market has resting at one price and at all better ones."""
        return sum(self.lots(key) for key in self.queues if key >= least_key)


class PrivateBook:
    """A contest entrant's part of a played market: their resting orders, which never meet, and the lots that they have
    taken from their copy of its quotes (`private_orders`).
    """

    __slots__ = ("orders", "taken")

    def __init__(self) -> None:
        self.orders = Book()
        self.taken: dict[int, dict[int, int]] = {1: {}, -1: {}}  # for the bids and the asks, as `MarketSide.taken`

    @property
    def empty(self) -> bool:
        return not (self.orders.bids.count or self.orders.asks.count or self.taken[1] or self.taken[-1])


class Played:
    """The state of a recorded or simulated market in one instrument: its resting orders, and its net position against
    the users.
    """

    __slots__ = (
        "ask_quotes",
        "ask_ticks",
        "asks",
        "bid_quotes",
        "bid_ticks",
        "bids",
        "cash_units",
        "day_turnover_ticks",
        "day_volume",
        "generated",
        "high_ticks",
        "hour_turnover_ticks",
        "hour_volume",
        "index",
        "is_generated_day",
        "is_live",
        "is_quoting",
        "lots_ahead",
        "low_ticks",
        "mark_ticks",
        "missed_prices",
        "missed_volume",
        "net",
        "number",
        "open_interest",
        "order_count",
        "owner",
        "position",
        "price_ticks",
        "private",
    )

    def __init__(self, instrument: Instrument, owner: Account) -> None:
        self.owner = owner
        self.position = Position(instrument, ProductMargin(0))  # always empty; every order must refer to one
        self.bids = MarketSide(1)
        self.asks = MarketSide(-1)
        self.number = 0  # snapshots played
        self.index = 0  # log index of the last one
        self.generated = False  # the generator has played some of them, so the instrument's data is simulated
        self.order_count = 0
        self.price_ticks = instrument.last_ticks  # the source's last price, which users cannot move
        # From level 8: the source's best prices (0: none), and its last price moved to lie between them.
        self.bid_ticks = self.ask_ticks = self.mark_ticks = 0
        # From level 8: the instrument's totals of these names, for the source's trades alone. They give the settlement
        # price, except on a recording's dates, where the limits yield to the recorded prices.
        self.day_volume = self.day_turnover_ticks = self.hour_volume = self.hour_turnover_ticks = 0
        self.open_interest = 0  # the source's; the instrument's also includes what users hold
        self.net = 0  # lots bought from users, minus lots sold to them
        self.cash_units = 0  # the value of those sales, minus that of the purchases
        # From level 9: the source's levels, which users cannot change, and the entrants' books by account id.
        self.bid_quotes: Levels = []
        self.ask_quotes: Levels = []
        self.private: dict[str, PrivateBook] = {}
        # From level 10:
        self.is_quoting = False  # the latest snapshot had prices, and they have not been removed since
        self.is_live = False  # a live feed follows the instrument
        self.is_generated_day = False  # today's latest prices came from the generator
        self.missed_volume = 0  # the part of `day_volume` that a live feed traded before it was followed
        self.missed_prices: list[int] = []  # the feed's open, high and low at that time
        # From level 12: the range of the latest snapshot that had prices. 0: the book has no bound.
        self.low_ticks = self.high_ticks = 0
        # From level 13, during a live market's break: its lots that were ahead of each order, by order id.
        self.lots_ahead: dict[int, int] = {}

    def side(self, direction: int) -> MarketSide:
        return self.bids if direction > 0 else self.asks

    def quotes(self, direction: int) -> Levels:
        return self.bid_quotes if direction > 0 else self.ask_quotes

    def drop_empty_books(self) -> None:
        self.private = {account_id: own for account_id, own in self.private.items() if not own.empty}

    def quote(self, bid_ticks: int, ask_ticks: int, traded: bool) -> None:
        """Record the source's best prices. A thin month's last trade may be old, so the mark follows them. A snapshot
        without prices or trades keeps the mark.
        """
        instrument = self.position.instrument
        lower, upper = instrument.lower_limit_ticks, instrument.upper_limit_ticks
        self.bid_ticks = bid_ticks if lower <= bid_ticks <= upper else 0
        self.ask_ticks = ask_ticks if lower <= ask_ticks <= upper else 0
        price = self.price_ticks if bid_ticks or ask_ticks or traded or not self.mark_ticks else self.mark_ticks
        self.mark_ticks = min(max(price, bid_ticks, lower), ask_ticks or upper, upper)

    def follow_range(self, snapshot: PlaySnapshot) -> bool:
        """Move the book's bound to a snapshot's prices. If it has none, keep the bound and return False.

        Unless the market reopens, the bound does not shrink on a side without quotes.
        """
        bids, asks = snapshot.bids, snapshot.asks
        low = BEYOND_KEYS
        high = 0
        if bids or asks:
            low = bids[-1][0] if bids else asks[0][0]
            high = asks[-1][0] if asks else bids[0][0]
        for price, _, _ in snapshot.trades:
            if price > 0:
                low = min(low, price)
                high = max(high, price)
        if not high:
            return False
        if not (bids and asks) and self._keeps_edges(snapshot):
            if not bids:
                low = min(low, self.low_ticks)
            if not asks:
                high = max(high, self.high_ticks)
        self.set_range(low, high)
        return True

    def _keeps_edges(self, snapshot: PlaySnapshot) -> bool:
        instrument = self.position.instrument
        if not (instrument.rules.keeps_bound_edges and self.is_quoting and self.high_ticks):
            return False
        is_locked_up = bool(snapshot.bids) and snapshot.bids[0][0] == instrument.upper_limit_ticks
        is_locked_down = bool(snapshot.asks) and snapshot.asks[0][0] == instrument.lower_limit_ticks
        return not (is_locked_up or is_locked_down)

    def set_range(self, low_ticks: int, high_ticks: int) -> None:
        """Bound the book around a range of prices, within the day's limits. Zeros remove the bound."""
        self.low_ticks = low_ticks
        self.high_ticks = high_ticks
        instrument = self.position.instrument
        book = instrument.book
        if high_ticks:
            lower, upper = instrument.lower_limit_ticks, instrument.upper_limit_ticks
            book.bids.edge_key = min(max(high_ticks + BOUND_TICKS, lower), upper)
            book.asks.edge_key = -min(max(low_ticks - BOUND_TICKS, lower), upper)
        else:
            book.bids.edge_key = book.asks.edge_key = BEYOND_KEYS

    def count(self, price_ticks: int, lots: int) -> None:
        """Add a trade of the source to the day's totals."""
        self.day_volume = saturate(self.day_volume + lots)
        self.day_turnover_ticks = saturate(self.day_turnover_ticks + price_ticks * lots)

    def reset_day(self) -> None:
        self.is_generated_day = False
        self.missed_volume = 0
        self.missed_prices = []
        self.lots_ahead = {}
        self.day_volume = self.day_turnover_ticks = self.hour_volume = self.hour_turnover_ticks = 0

    def final_ticks(self) -> int:
        """Return the price at which entrants close once the source has ended: the mark, within the day's limits."""
        instrument = self.position.instrument
        return min(max(self.mark_ticks, instrument.lower_limit_ticks), instrument.upper_limit_ticks)

    def backstop_ticks(self, direction: int) -> int:
        """Return the price at which an entrant's closing order of this direction fills when the lots have run out, or 0
        if the source itself has no counterparty, as at a locked limit.
        """
        instrument = self.position.instrument
        best = self.ask_ticks if direction > 0 else self.bid_ticks
        room = direction * (instrument.reach(direction) - best)
        return best and best + direction * max(0, min(BACKSTOP_TICKS, room))

    def profit_units(self) -> int:
        """Return the profit that the recorded or simulated market has made against users in this instrument, valued at
        the last price.
        """
        instrument = self.position.instrument
        return self.cash_units + self.net * instrument.last_ticks * instrument.tick_value

    def new_order(self, order_id: int, direction: int, price_ticks: int, lots: int, time_ns: int) -> Order:
        """Create an order for the recorded or simulated market, and add it to that market's list of orders at its
        price. The caller must add it to the book.
        """
        position = self.position
        order = Order(
            order_id, BID if direction > 0 else ASK, self.owner, position.instrument, position, position.long,
            price_ticks, 0, time_ns, 0,
        )  # fmt: skip
        order.left = lots
        self.side(direction).queues.setdefault(signed(direction, price_ticks), []).append(order)
        return order

    def add(self, direction: int, price_ticks: int, lots: int, time_ns: int) -> None:
        """Add `lots` of simulated liquidity to the back of the queue at a price. If the last order in the queue is
        already a simulated one, enlarge it instead of adding an order.
        """
        book = self.position.instrument.book
        level = book.side(direction).levels.get(signed(direction, price_ticks))
        last = None if level is None else level.tail
        if level is not None and last is not None and last.order_id < 0:
            last.left += lots
            level.reduce(-lots)
        else:
            self.order_count += 1
            book.enter(self.new_order(-self.order_count, direction, price_ticks, lots, time_ns))

    def shrink(self, order: Order, lots: int) -> None:
        """Reduce a resting order of the recorded or simulated market by `lots`, and remove the order if no lots are
        left.
        """
        if lots < order.left:
            level = order.level
            assert level is not None
            level.reduce(lots)
            order.left -= lots
            return
        order.instrument.book.leave(order)
        queues, key = self.side(order.direction).queues, signed(order.direction, order.price_ticks)
        queue = queues[key]
        if len(queue) == 1:
            del queues[key]
        else:
            queue.remove(order)

    def remove(self, side: MarketSide, key: int, lots: int) -> None:
        """Remove `lots` from the recorded or simulated market's orders at one price, newest first. Those orders must
        total at least `lots`.
        """
        while lots:
            order = side.queues[key][-1]
            part = lots if lots < order.left else order.left
            self.shrink(order, part)
            lots -= part

    def keep_to_quotes(self) -> bool:
        """Remove the market's orders that are better than the source's best prices, such as an auction's lots. Return
        True if there were any.
        """
        removed = False
        for side, quote in ((self.bids, self.bid_ticks), (self.asks, self.ask_ticks)):
            for key in [key for key in side.queues if not quote or key > side.direction * quote]:
                self.remove(side, key, side.lots(key))
                removed = True
        return removed

    def auction_ticks(self, book_ticks: int) -> int:
        """Return the price of a call auction whose orders alone would give `book_ticks`.

        The source's own auction rests as a buy and a sell at its price. If there is none, the price goes no further
        than the source's deepest quotes.
        """
        bids, asks = self.bids.queues, self.asks.queues
        if self.price_ticks in bids and -self.price_ticks in asks:
            return self.price_ticks
        if asks and book_ticks > -min(asks):
            return -min(asks)
        if bids and book_ticks < min(bids):
            return min(bids)
        return book_ticks

    def best_user_ticks(self, direction: int) -> int:
        """Return the best price of the users' orders on one side of the shared book, or 0 if they have none."""
        side, own = self.position.instrument.book.side(direction), self.side(direction)
        for key in reversed(side.keys):
            if side.levels[key].volume > own.lots(key):
                return direction * min(key, side.edge_key)
        return 0

    def note_taken(self, direction: int, price_ticks: int, lots: int) -> None:
        """Record that users traded against simulated liquidity at a price, so that the next market data snapshot does
        not immediately restore those lots.
        """
        taken, key = self.side(direction).taken, direction * price_ticks
        taken[key] = taken.get(key, 0) + lots

    def return_lots(self, taken: dict[int, int], shown: dict[int, int], hidden_from: int, edge: int) -> None:
        """Give back a part of the lots that were taken from one side, and all of them where the market has left the
        price. `shown` has the new snapshot's lots. The keys from `hidden_from` to below `edge` are out of its sight.
        """
        # The rounding term takes each value once in RETURN_DIVISOR snapshots, so fractions of a lot add up exactly.
        rounding = self.number * RETURN_STRIDE % RETURN_DIVISOR
        if not self.position.instrument.rules.returns_fractions:
            rounding = RETURN_DIVISOR - 1
        for key, lots in list(taken.items()):
            lots = min(lots - (lots + rounding) // RETURN_DIVISOR, shown.get(key, lots))
            if lots and (key in shown or hidden_from <= key < edge):
                taken[key] = lots
            else:
                del taken[key]

    def fill(self, direction: int, price_ticks: int, lots: int, whole: bool = False) -> tuple[int, int]:
        """Update the position and cash of the recorded or simulated market after it traded with a user. Return the lots
        recorded, and whether they opened or closed a position (OPEN or CLOSE).

        One fill cannot both close and open, so fewer lots are recorded if the net position would change its sign.
        With `whole`, all lots open instead, and the old position counts as the source's until the next snapshot.
        """
        closable = -direction * self.net
        if whole and 0 < closable < lots:
            self.open_interest += closable
            closable = 0
        elif 0 < closable < lots:
            lots = closable
        self.net += direction * lots
        self.cash_units -= direction * price_ticks * lots * self.position.instrument.tick_value
        return lots, CLOSE if closable > 0 else OPEN

    def expire(self) -> None:
        """Close the recorded or simulated market's net position at the last price, because the instrument has
        expired.
        """
        self.cash_units = self.profit_units()
        self.net = self.open_interest = 0


def clear_orders(instrument: Instrument, events: list[Event], lower: int = 0, upper: int = 0) -> None:
    """Remove the orders of the recorded or simulated market from a book, except those priced from `lower` to
    `upper`.
    """
    played = instrument.played
    if played is None:
        return
    removed = False
    played.bid_ticks = played.ask_ticks = 0
    played.bid_quotes = [level for level in played.bid_quotes if lower <= level[0] <= upper]
    played.ask_quotes = [level for level in played.ask_quotes if lower <= level[0] <= upper]
    for own in played.private.values():
        own.taken = {1: {}, -1: {}}
    played.drop_empty_books()
    for side in (played.bids, played.asks):
        side.taken.clear()
        for key in list(side.queues):
            if not lower <= side.direction * key <= upper:
                played.remove(side, key, side.lots(key))
                removed = True
    if not (played.bids.queues or played.asks.queues):
        played.is_quoting = False
    if removed:
        events.append(MarketOrdersCleared(instrument.instrument_id))


def await_quotes(instrument: Instrument, played: Played, events: list[Event]) -> None:
    """Take the market's orders out of the shared book, so that its next snapshot reopens the market.

    A contest's entrants must not notice that. Their market fills resting orders at its quotes anyway.
    """
    if played.bids.queues or played.asks.queues:
        events.append(MarketOrdersCleared(instrument.instrument_id))
    for side in (played.bids, played.asks):
        for key in list(side.queues):
            played.remove(side, key, side.lots(key))
    if not instrument.contested:
        played.is_quoting = False


def profit_units(instruments: dict[str, Instrument]) -> int:
    """Return the total profit that the recorded or simulated market has made against users, valued at the last
    prices.
    """
    total = 0
    for instrument in instruments.values():
        if instrument.played is not None:
            total += instrument.played.profit_units()
    return total
