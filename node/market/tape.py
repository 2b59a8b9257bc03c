"""Keeps a limited number of recent trades in memory, by instrument and by account. They are rebuilt from the log.

This module is compiled (`node.native`).
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from operator import itemgetter
from typing import Any, Final

import msgspec

from node.exchange.events import Event, ExpiryClosed, FillReversed, TradeExecuted
from node.exchange.types import MARKET_ACCOUNT, Offset
from node.market.fill import Fill as Fill
from node.market.trade_index import TradeIndex

PUBLIC_TRADES_MAX: Final = 1_000  # per instrument; older ones are in the history store
ACCOUNT_FILLS_MAX: Final = 1_000  # kept per account
TRADES_BY_ID_MAX: Final = 100_000  # kept per exchange, to answer repeated requests with their trades

_TRADED: Final[Any] = TradeExecuted
_fill: Final[Any] = Fill


class Tape:
    """The recent trades of each instrument and account. Pass every applied log entry to `observe`, in order."""

    def __init__(self) -> None:
        self._public = _queues(PUBLIC_TRADES_MAX)
        self._accounts = _queues(ACCOUNT_FILLS_MAX)
        self._by_exchange: dict[str, TradeIndex] = {}
        self._indexes: dict[str, TradeIndex] = {}  # the same, by instrument
        self._count = 0

    def observe(self, index: int, time_ns: int, results: Sequence[Sequence[Event]]) -> None:
        boxed_index: object = index  # boxed once, so that all trades of the entry share the same int objects
        boxed_ns: object = time_ns
        for events in results:
            for event in events:
                if type(event) is _TRADED:
                    self._count += 1
                    self._record(_fill(event, boxed_ns, boxed_index, self._count), event)
                elif type(event) is ExpiryClosed:
                    self._count += 1
                    trade = expiry_trade(event)
                    self._record(Fill(trade, time_ns, index, self._count), trade)
                elif type(event) is FillReversed:
                    self._mark_busted(event)

    def _mark_busted(self, event: FillReversed) -> None:
        """Mark a trade as busted (annulled) in every list of recent trades that still holds it."""
        name, number = event.instrument_id, event.trade_id
        for fill in (*self.fills(event.account_id), *self._public.get(name, ())):
            if (fill.trade.instrument_id, fill.trade.trade_id) == (name, number):
                fill.busted = True
        if (index := self._by_exchange.get(name.partition(".")[0])) is not None:
            index.mark_busted(name, number)

    @property
    def count(self) -> int:
        """The total number of trades so far, counting the closing of each expired position as a trade."""
        return self._count

    def held(self) -> list[Fill]:
        """Return all recent trades in log order, as `restore` expects them."""
        return msgspec.msgpack.decode(msgspec.msgpack.encode(list(self.encodable())), type=list[Fill])

    def encodable(self) -> Iterator[Fill | msgspec.Raw]:
        """Yield all recent trades in log order, for a snapshot. Most of them are already encoded as MessagePack."""
        first = {exchange: next(index.items())[0] for exchange, index in self._by_exchange.items()}
        others = {
            fill.number: fill
            for fills in (*self._public.values(), *self._accounts.values())
            for fill in fills
            if fill.trade.trade_id < 0 or fill.number < first[fill.trade.instrument_id.partition(".")[0]]
        }
        indexed = [index.items() for index in self._by_exchange.values()]
        return map(itemgetter(1), merge(sorted(others.items()), *indexed))

    def restore(self, fills: Iterable[Fill]) -> None:
        """Restore the recent trades of every instrument and account from a snapshot.

        This instance must be empty.
        """
        for fill in fills:
            self._record(fill, fill.trade)
            self._count = fill.number

    def _record(self, fill: Fill, trade: Any) -> None:
        trade_id: int = trade.trade_id
        buyer: str = trade.buy_account_id
        seller: str = trade.sell_account_id
        if trade_id < 0:  # not a market trade
            self._accounts[buyer or seller].append(fill)
            return
        instrument_id: str = trade.instrument_id
        self._public[instrument_id].append(fill)
        self._index_of(instrument_id).append(fill)
        if buyer != MARKET_ACCOUNT:
            self._accounts[buyer].append(fill)
        if seller not in (buyer, MARKET_ACCOUNT):
            self._accounts[seller].append(fill)

    def _index_of(self, instrument_id: str) -> TradeIndex:
        index = self._indexes.get(instrument_id)
        if index is None:
            index = self._by_exchange.setdefault(instrument_id.partition(".")[0], TradeIndex(TRADES_BY_ID_MAX))
            self._indexes[instrument_id] = index
        return index

    def public(self, instrument_id: str, limit: int) -> list[Fill]:
        """Return an instrument's latest trades, newest first."""
        fills = self._public.get(instrument_id, ())
        return [fill for fill, _ in zip(reversed(fills), range(limit), strict=False)]

    def fills(self, account_id: str) -> Sequence[Fill]:
        """Return an account's last `ACCOUNT_FILLS_MAX` trades, oldest first. The result is not a copy."""
        return self._accounts.get(account_id, ())

    def trade(self, exchange: str, trade_id: int) -> Fill | None:
        """Look up a recent trade by its exchange and trade id. Return None if it is not among the recent trades."""
        index = self._by_exchange.get(exchange)
        return None if index is None else index.find(trade_id)


def expiry_trade(closed: ExpiryClosed) -> TradeExecuted:
    """Represent the closing of an expired position as a trade. Its trade id and order id are both
    `-closed.expiry_id`.
    """
    own = closed.account_id, -closed.expiry_id, int(Offset.CLOSE), 0, 0, closed.profit_units
    nobody = "", 0, int(Offset.CLOSE), 0, 0, 0
    buy, sell = (own, nobody) if closed.direction > 0 else (nobody, own)
    return TradeExecuted(
        -closed.expiry_id, closed.instrument_id, closed.price_ticks, closed.volume, -closed.direction, *buy, *sell
    )


def _queues(length_max: int) -> defaultdict[str, deque[Fill]]:
    return defaultdict(lambda: deque(maxlen=length_max))
