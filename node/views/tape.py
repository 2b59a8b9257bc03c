"""Keeps a limited number of recent trades in memory, by instrument and by account. They are rebuilt from the log.

Contracts and accounts come and go, so those that have ended must cost little. From rules level 13 on, a settlement
leaves each expired contract and closed account only its last `ENDED_TRADES_MAX` trades. The history has the others.

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice, takewhile
from typing import Any, Final

import msgspec

from node.exchange.events import DaySettled, Event, ExpiryClosed, FillReversed, TradeExecuted
from node.exchange.machine import Machine
from node.exchange.types import MARKET_ACCOUNT, InstrumentStatus, Offset
from node.views.fill import Fill as Fill
from node.views.fill import PackedList
from node.views.trade_index import TradeIndex
from node.views.trade_list import Packer, TradeList

PUBLIC_TRADES_MAX: Final = 1_000  # per instrument; older ones are in the history store
ACCOUNT_FILLS_MAX: Final = 1_000  # kept per account
TRADES_BY_ID_MAX: Final = 100_000  # kept per exchange, to answer repeated requests with their trades
ENDED_TRADES_MAX: Final = 20  # per expired contract or closed account; a request without a `limit` asks for this many
# Earlier releases cannot read packed snapshots, and expect the trades of expired contracts in theirs.
PACKED_LEVEL: Final = 13
# An entry packs at most this many blocks, and one more for every `TRADES_PER_PACK` of its trades, which keeps up.
PACKS_PER_ENTRY: Final = 4
TRADES_PER_PACK: Final = 8

INSTRUMENT: Final = 0  # the kinds of `PackedList`
ACCOUNT: Final = 1
EXCHANGE: Final = 2

_TRADED: Final[Any] = TradeExecuted
_SETTLED: Final[Any] = DaySettled
_fill: Final[Any] = Fill


class Tape:
    """The recent trades of each instrument and account. Pass every applied log entry to `observe`, in order."""

    def __init__(self, machine: Machine | None = None) -> None:
        """Create the tape of `machine`. Without a machine, it behaves as below rules level 13."""
        self._machine = machine
        self._packer = Packer()
        self._public = _lists(PUBLIC_TRADES_MAX, self._packer)
        self._accounts = _lists(ACCOUNT_FILLS_MAX, self._packer)
        self._empty = TradeList(0, self._packer)
        self._by_exchange: dict[str, TradeIndex] = {}
        self._indexes: dict[str, TradeIndex] = {}  # the same, by instrument
        self._count = 0

    def observe(self, index: int, time_ns: int, results: Sequence[Sequence[Event]]) -> None:
        boxed_index: object = index  # boxed once, so that all trades of the entry share the same int objects
        boxed_ns: object = time_ns
        count_before = self._count
        has_settled = False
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
                elif type(event) is _SETTLED:
                    has_settled = True
        if has_settled and self.has_packed_snapshots:
            self._shorten_ended()
        self._packer.pack_due(time_ns, PACKS_PER_ENTRY + (self._count - count_before) // TRADES_PER_PACK)

    def _shorten_ended(self) -> None:
        machine = self._machine
        assert machine is not None
        for instrument_id, trades in self._public.items():
            if machine.instruments[instrument_id].status == InstrumentStatus.EXPIRED:
                trades.shorten(ENDED_TRADES_MAX)
        for account_id in list(self._accounts):
            account = machine.accounts.get(account_id)
            if account is None:  # closed, and since evicted
                self._accounts.pop(account_id).clear()
            elif account.closed:
                self._accounts[account_id].shorten(ENDED_TRADES_MAX)

    def _mark_busted(self, event: FillReversed) -> None:
        """Mark a trade as busted (annulled) in every list of recent trades that still holds it."""
        name, number = event.instrument_id, event.trade_id
        self.fills(event.account_id).mark_busted(name, number)
        self._public.get(name, self._empty).mark_busted(name, number)
        if (index := self._by_exchange.get(name.partition(".")[0])) is not None:
            index.mark_busted(name, number)

    @property
    def count(self) -> int:
        """The total number of trades so far, counting the closing of each expired position as a trade."""
        return self._count

    @property
    def packed_bytes(self) -> int:
        return self._packer.packed_bytes

    @property
    def has_packed_snapshots(self) -> bool:
        return self._machine is not None and self._machine.rules.level >= PACKED_LEVEL

    def packed(self) -> Iterator[PackedList]:
        """Yield all lists for a snapshot, as `restore_packed` expects them."""
        for instrument_id, trades in self._public.items():
            yield trades.packed(INSTRUMENT, instrument_id)
        for account_id, trades in self._accounts.items():
            yield trades.packed(ACCOUNT, account_id)
        for exchange, index in self._by_exchange.items():
            yield index.packed(EXCHANGE, exchange)

    def restore_packed(self, lists: Iterable[PackedList], count: int) -> None:
        """Restore some lists of a packed snapshot, and the total number of trades."""
        self._count = count
        for packed in lists:
            if packed.kind == INSTRUMENT:
                self._public[packed.key].restore(packed)
            elif packed.kind == ACCOUNT:
                self._accounts[packed.key].restore(packed)
            else:
                self._exchange_index(packed.key).restore(packed)

    def held(self) -> list[Fill]:
        """Return all recent trades in log order, as `restore` expects them."""
        return msgspec.msgpack.decode(msgspec.msgpack.encode(list(self.encodable())), type=list[Fill])

    def encodable(self) -> Iterator[Fill | msgspec.Raw]:
        """Yield all recent trades in log order, for a snapshot below rules level 13. Most are already encoded."""
        by_number: dict[int, Any] = {}
        first_indexed: dict[str, int] = {}
        for exchange, index in self._by_exchange.items():
            by_number.update(index.items())
            first_indexed[exchange] = next(index.items())[0]
        for instrument_id, trades in self._public.items():
            by_number.update(_items_before(trades, first_indexed[instrument_id.partition(".")[0]]))
        for trades in self._accounts.values():
            by_number.update(trades.items())
        return iter([by_number[number] for number in sorted(by_number)])

    def restore(self, fills: Iterable[Fill]) -> None:
        """Restore the recent trades of every instrument and account from a snapshot.

        This instance must be empty.
        """
        for fill in fills:
            self._record(fill, fill.trade)
            self._count = fill.number
        self._packer.pack_all()

    def _record(self, fill: Fill, trade: Any) -> None:
        trade_id: int = trade.trade_id
        buyer: str = trade.buy_account_id
        seller: str = trade.sell_account_id
        if trade_id < 0:  # not a market trade
            self._accounts[buyer or seller].append(fill)
            return
        instrument_id: str = trade.instrument_id
        self._public[instrument_id].append(fill)
        index = self._indexes.get(instrument_id)
        if index is None:
            index = self._indexes[instrument_id] = self._exchange_index(instrument_id.partition(".")[0])
        index.append(fill)
        if buyer != MARKET_ACCOUNT:
            self._accounts[buyer].append(fill)
        if seller not in (buyer, MARKET_ACCOUNT):
            self._accounts[seller].append(fill)

    def _exchange_index(self, exchange: str) -> TradeIndex:
        return self._by_exchange.setdefault(exchange, TradeIndex(TRADES_BY_ID_MAX, self._packer))

    def public(self, instrument_id: str, limit: int) -> list[Fill]:
        """Return an instrument's latest trades, newest first."""
        return list(islice(reversed(self._public.get(instrument_id, self._empty)), limit))

    def has_shortened_instrument(self, instrument_id: str) -> bool:
        """Return True if some recent trades of this instrument may have been dropped because it has expired."""
        return _is_shortened(self._public.get(instrument_id, self._empty))

    def fills(self, account_id: str) -> TradeList:
        """Return an account's last `ACCOUNT_FILLS_MAX` trades, oldest first. The result is not a copy."""
        return self._accounts.get(account_id, self._empty)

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


def _lists(length_max: int, packer: Packer) -> defaultdict[str, TradeList]:
    return defaultdict(lambda: TradeList(length_max, packer))


def _is_shortened(trades: TradeList) -> bool:
    return len(trades) == trades.length_max == ENDED_TRADES_MAX


def _items_before(trades: TradeList, number: int) -> Iterator[tuple[int, Any]]:
    return takewhile(lambda item: item[0] < number, trades.items())
