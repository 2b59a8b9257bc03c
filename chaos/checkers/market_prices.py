"""The prices that a fill against a played market may have, worked out from the log for the reopening checker.

In a call auction, that is a price which the source traded or quoted (RULES.md, played-auctions). In continuous trading,
it may also be the resting order's own price, or the median with the last price (market-snapshots, trade-price).
Orders beyond the bound may take the price of an order behind them that the market has passed (price-bound).
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field

from chaos.checkers.played_fills import Range, bounds_after, is_fill_of_passed, prices_of
from chaos.checkers.private_fills import quotes_of
from chaos.checkers.trade_prices import TradePrices
from node.exchange import events
from node.exchange.commands import Command, PlaySnapshot
from node.exchange.machine import Machine
from node.exchange.markets.snapshot_orders import KEPT_TICKS
from node.exchange.types import MARKET_ACCOUNT, Offset, Phase, PriceType

_COLLECTING = (Phase.AUCTION_ORDER, Phase.AUCTION_NO_CANCEL)


@dataclass(slots=True)
class _Market:
    """What one instrument's source has shown."""

    # By the direction of the market's orders: the prices at which they may still rest.
    resting: dict[int, set[int]] = field(default_factory=lambda: {1: set(), -1: set()})
    auction_ticks: int = 0  # of the source's auction, until ours has matched
    bounds: set[Range] = field(default_factory=set)  # the price bounds that may be in force

    def play(self, snapshot: PlaySnapshot, *, replaces: bool, trims: bool) -> None:
        """Add a snapshot's prices. One that `replaces` ends all earlier ones, and one that `trims` ends those in
        sight.
        """
        for direction in (1, -1):
            levels = snapshot.bids if direction > 0 else snapshot.asks
            kept = set() if replaces else self.resting[direction]
            if trims:
                edge = levels[-1][0] if len(levels) >= snapshot.depth else 0
                kept = {price for price in kept if edge and 0 < direction * (edge - price) <= KEPT_TICKS}
            self.resting[direction] = kept | set(quotes_of(snapshot, direction)) | _traded(snapshot)


class MarketPrices:
    """Call `begin_entry`, then `follow` with each event, and then `end_entry`."""

    def __init__(self) -> None:
        self.auction_fills = 0
        self.continuous_fills = 0
        self._markets: dict[str, _Market] = defaultdict(_Market)
        self._limits: dict[int, int] = {}  # the prices of the live limit orders
        self._prices = TradePrices()
        self._phases: dict[str, int] = {}  # before the current entry
        self._steady: dict[str, int] = {}  # the phases that certainly held when its snapshots were played
        self._contested: set[str] = set()  # before or after it
        self._snapshots: dict[str, PlaySnapshot] = {}  # of the current command
        # The instruments whose auction the current command is matching, and whether the source's auction traded.
        self._matching: dict[str, bool] = {}

    def begin(self, machine: Machine) -> None:
        """Take what the log has not told from the state at which it begins."""
        self._limits = {number: order.price_ticks for number, order in machine.orders.items() if order.alive}
        for name, instrument in machine.instruments.items():
            for direction in (1, -1) if instrument.played is not None else ():
                shown = (price for price, _, _ in instrument.book.depth(direction, 1_000))
                quoted = (price for price, _ in instrument.played.quotes(direction)) if instrument.played else ()
                self._markets[name].resting[direction] = {*shown, *quoted}
        self.end_entry(machine)

    def begin_entry(self, machine: Machine, command_count: int) -> None:
        """`machine` has applied the entry. Several commands can change a phase and change it back."""
        contested = {name for name, instrument in machine.instruments.items() if instrument.contested}
        self._prices.forget_marks(contested ^ self._contested)
        self._contested |= contested
        unchanged = (name for name, phase in self._phases.items() if machine.instruments[name].phase == phase)
        self._steady = {name: self._phases[name] for name in unchanged} if command_count == 1 else {}

    def end_entry(self, machine: Machine) -> None:
        self._prices.read_missing(machine)
        self._phases = {name: instrument.phase for name, instrument in machine.instruments.items()}
        self._contested = {name for name, instrument in machine.instruments.items() if instrument.contested}

    def begin_command(self) -> None:
        self._snapshots.clear()
        self._matching.clear()

    def play(self, snapshot: PlaySnapshot, machine: Machine) -> None:
        name, instrument = snapshot.instrument_id, machine.instruments[snapshot.instrument_id]
        market, phase = self._markets[name], self._steady.get(name)
        self._snapshots[name] = snapshot
        self._matching.pop(name, None)
        market.play(snapshot, replaces=phase in _COLLECTING, trims=phase == Phase.CONTINUOUS)
        prices = prices_of(snapshot)
        if prices and machine.rules.bounds_prices:
            bounds = bounds_after(snapshot, market.bounds, instrument)
            if phase == Phase.CONTINUOUS:
                market.bounds.clear()
            market.bounds.update(bounds)
        last = snapshot.trades[-1][0] if snapshot.trades else 0
        is_allowed = instrument.lower_limit_ticks <= last <= instrument.upper_limit_ticks
        market.auction_ticks = last if is_allowed and phase in _COLLECTING else 0

    def follow(self, event: events.Event, command: Command, machine: Machine) -> str:
        """Follow an event, and return what is wrong with it, or an empty string."""
        wrong = ""
        match event:
            case events.OrderAccepted():
                self._matching.pop(event.instrument_id, None)
                if event.price_type == PriceType.LIMIT:
                    self._limits[event.order_id] = event.price_ticks
            case events.OrderModified():
                self._limits[event.order_id] = event.price_ticks
            case events.OrderCancelled():
                self._limits.pop(event.order_id, None)
            case events.InstrumentSettled():
                self._markets.pop(event.instrument_id, None)
            case events.MarketOrdersCleared():
                self._markets[event.instrument_id].auction_ticks = 0
            case events.AuctionMatched():
                wrong = self._check_auction(event)
            case events.TradeExecuted():
                wrong = self._check_trade(event, machine)
                for order_id, left in ((event.buy_order_id, event.buy_left), (event.sell_order_id, event.sell_left)):
                    if not left:
                        self._limits.pop(order_id, None)
            case _:
                pass
        self._prices.follow(event, command)
        return wrong

    def _check_auction(self, event: events.AuctionMatched) -> str:
        name, market = event.instrument_id, self._markets[event.instrument_id]
        snapshot = self._snapshots.get(name)
        if snapshot is not None and name not in self._matching and self._steady.get(name) == Phase.AUCTION_MATCH:
            market.play(snapshot, replaces=True, trims=False)  # a live feed's result arrives this late
            market.auction_ticks = snapshot.trades[-1][0] if snapshot.trades else 0
        traded = market.auction_ticks
        self._matching.setdefault(name, bool(traded))
        market.auction_ticks = 0
        if traded and event.price_ticks != traded:
            return f"the auction of {name} matched at {event.price_ticks}, but its source's at {traded}"
        return ""

    def _check_trade(self, trade: events.TradeExecuted, machine: Machine) -> str:
        if (trade.buy_account_id == MARKET_ACCOUNT) == (trade.sell_account_id == MARKET_ACCOUNT):
            return ""
        name, price = trade.instrument_id, trade.price_ticks
        if trade.sell_account_id == MARKET_ACCOUNT:
            direction, account_id, order_id, offset = 1, trade.buy_account_id, trade.buy_order_id, trade.buy_offset
        else:
            direction, account_id, order_id, offset = -1, trade.sell_account_id, trade.sell_order_id, trade.sell_offset
        account = machine.accounts.get(account_id)
        if offset != Offset.OPEN and (account is None or account.entrant is not None):
            return ""  # a contest adds a level of unlimited lots, which `private_fills` checks
        resting = self._markets[name].resting
        if name in self._matching:
            self.auction_fills += 1
            shown = resting[1] | resting[-1]
            is_within = bool(shown) and min(shown) <= price <= max(shown)
            is_right = price in shown if self._matching[name] else is_within
        else:
            self.continuous_fills += 1
            is_right = self._is_continuous_price(trade, direction, self._limits.get(order_id, 0))
            if not is_right and machine.rules.fills_passed_orders:
                is_right = self._is_passed_price(trade, direction, self._limits.get(order_id, 0))
        if is_right:
            return ""
        prices = ", ".join(map(str, sorted(resting[-direction]))) or "no price"
        return f"order {order_id} filled at {price} against the market of {name}, whose source showed {prices}"

    def _is_passed_price(self, trade: events.TradeExecuted, direction: int, limit: int) -> bool:
        """Return True if a snapshot may fill an order whole at this price. The book checker knows the exact one."""
        snapshot = self._snapshots.get(trade.instrument_id)
        if snapshot is None or not is_fill_of_passed(trade, snapshot):
            return False
        return limit != 0 and direction * (limit - trade.price_ticks) >= 0

    def _is_continuous_price(self, trade: events.TradeExecuted, direction: int, limit: int) -> bool:
        """`direction` and `limit` are those of the user's order. The limit is 0 if the log does not give it."""
        name, price = trade.instrument_id, trade.price_ticks
        sources = self._markets[name].resting[-direction]
        if price in sources:
            return True
        is_taker = trade.taker_direction == direction
        if not limit:  # an order without a limit takes the market's price, and what is left may rest at any price
            return not is_taker and any(direction * (price - source) >= 0 for source in sources)
        for source in (source for source in sources if direction * (limit - source) >= 0):
            maker, taker = (source, limit) if is_taker else (limit, source)
            allowed = self._prices.allowed(name, maker, taker, contested=name in self._contested)
            if price in allowed:
                return True
            if any(price == min(max(allowed[0], bottom), top) for bottom, top in self._markets[name].bounds):
                return True  # the last price lies beyond the bound
        return False


def _traded(snapshot: PlaySnapshot) -> set[int]:
    return {price for price, _, _ in snapshot.trades}
