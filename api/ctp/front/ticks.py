"""One feed of snapshots for all of a front's market data sessions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Final

import trio
from msgspec.structs import replace

from api.access.limits.quote_wait import QuoteWait
from api.ctp.front import frames
from api.ctp.front.link import Link
from api.ctp.front.market import Market
from api.ctp.interface.abi import Abi
from api.ctp.records import market as records
from api.ctp.records.market import DEPTH, SNAPSHOT_NS
from qaexchange import BookMirror, ClientError, Feed, Instrument, Level, TickEvent, TradingSocket

SUBSCRIBE_S: Final = 15.0
WAKE_S: Final = 2.5  # the node waits for 2 s at most
WAKE_LEAST_S: Final = 0.03  # keeps these requests far below the user's rate limit
RECORDED_PAUSE_S: Final = 0.05  # how soon the last change in a recording is sent


class _Contract:
    """The newest state of one contract, and the programs that subscribe to it."""

    def __init__(self, terms: Instrument, book: BookMirror, tick: TickEvent) -> None:
        self.terms = terms
        self.book = book
        self.tick = tick
        self.links: set[Link] = set()
        self.is_new = False  # `tick` has not been sent
        self.has_closed = False  # its ticks have a ClosePrice
        self.book_seq = book.seq  # as last sent
        self.time_ns = tick.time_ns  # as last sent


class Ticks:
    """Sends a contract's state after each half second of the exchange's clock in which it has changed.

    A recording that is played faster therefore gives more than two snapshots a second.
    """

    def __init__(self, market: Market, socket: TradingSocket, nursery: trio.Nursery, *, strict: bool) -> None:
        self._market = market
        self._socket = socket
        self._nursery = nursery
        self._strict = strict
        self._contracts: dict[str, _Contract] = {}
        self._starting = trio.Lock()
        self._quote_wait = QuoteWait(WAKE_LEAST_S)
        nursery.start_soon(self._send_changes)
        nursery.start_soon(anext, socket.events)  # it has none, but this raises the error that ends the socket

    async def prepare(self, terms: Instrument, upcoming: Callable[[], list[Instrument]]) -> None:
        """Follow a contract for the rest of the day. If it is new, start the `upcoming` ones with it. Raises
        ClientError.
        """
        if self._market.ended.is_set():
            await trio.sleep_forever()  # the connection is being closed
        if terms.instrument_id not in self._contracts:
            batch = [terms, *upcoming()]
            with trio.CancelScope(shield=True):  # otherwise the task would end with the program that asked
                await self._nursery.start(self._start, batch)

    def subscribe(self, link: Link, instrument_id: str) -> None:
        """Send a prepared contract's state to a program now, and after each change."""
        contract = self._contracts[instrument_id]
        contract.links.add(link)
        self._send(contract, [link], max(contract.time_ns, contract.tick.time_ns))

    def unsubscribe(self, link: Link, instrument_id: str) -> None:
        self._contracts[instrument_id].links.discard(link)

    async def end_day(self) -> None:
        """Send each contract's last tick of the day, which has its close and settlement price. Raises ClientError."""
        market = self._market
        prices = await market.settlement_prices() if self._contracts else {}
        for name, contract in self._contracts.items():
            if contract.is_new:
                self._publish(contract, contract.tick.time_ns)
            contract.tick, contract.has_closed = replace(contract.tick, settlement=prices.get(name)), True
            self._publish(contract, (market.is_recorded and market.closes_ns(contract.terms)) or market.now_ns())

    async def _wake(self, instrument_ids: list[str]) -> None:
        with trio.move_on_after(WAKE_S), suppress(ClientError):  # the subscription works without it
            await self._market.prepare_quotes(instrument_ids)

    async def _start(self, batch: list[Instrument], task_status: trio.TaskStatus[None]) -> None:
        async with self._starting:
            new = {one.instrument_id: one for one in batch if one.instrument_id not in self._contracts}
            with trio.fail_after(SUBSCRIBE_S):
                if names := list(new):
                    await self._quote_wait.wait(names, self._wake)
                    books = await self._socket.subscribe_orderbooks(names, depth=DEPTH)
                    feeds = await self._socket.subscribe_many("tick", names, shared=True)  # a retry adds no feed
                    for terms, book, feed in zip(new.values(), books, feeds, strict=True):
                        contract = self._contracts[terms.instrument_id] = _Contract(terms, book, await _next_tick(feed))
                        contract.has_closed = self._market.has_closed(terms)
                        self._nursery.start_soon(self._follow, contract, feed)
        task_status.started()

    async def _follow(self, contract: _Contract, feed: Feed) -> None:
        while True:
            tick = await _next_tick(feed)
            old, market = contract.tick, self._market
            was_reset = tick.volume < old.volume or _previous_day(tick) != _previous_day(old)  # or a trade was busted
            if contract.is_new and (was_reset or tick.time_ns // SNAPSHOT_NS != old.time_ns // SNAPSHOT_NS):
                self._publish(contract, old.time_ns)
            if was_reset:
                await market.confirm_day()
            elif not market.day_is_certain.is_set():
                await market.day_is_certain.wait()
            contract.tick, contract.is_new = tick, True
            self._market.saw(tick.time_ns)

    async def _send_changes(self) -> None:
        market = self._market
        while True:
            await trio.sleep(RECORDED_PAUSE_S if market.is_recorded else (-market.now_ns() % SNAPSHOT_NS + 10**6) / 1e9)
            await market.day_is_certain.wait()
            now_ns = market.now_ns()
            for name, contract in self._contracts.items():
                before, contract.terms = contract.terms, market.terms.get(name, contract.terms)
                limits_moved = _limits(before) != _limits(contract.terms)
                if contract.is_new:
                    if market.is_recorded or contract.tick.time_ns // SNAPSHOT_NS != now_ns // SNAPSHOT_NS:
                        self._publish(contract, contract.tick.time_ns)
                elif not contract.has_closed and market.has_closed(contract.terms):
                    contract.has_closed = True
                    self._publish(contract, market.closes_ns(contract.terms) or now_ns)
                elif limits_moved or contract.book.seq != contract.book_seq:
                    self._publish(contract, now_ns if market.is_recorded else now_ns - SNAPSHOT_NS)

    def _publish(self, contract: _Contract, time_ns: int) -> None:
        contract.is_new, contract.book_seq, contract.time_ns = False, contract.book.seq, max(contract.time_ns, time_ns)
        if contract.links:
            self._send(contract, list(contract.links), contract.time_ns)

    def _send(self, contract: _Contract, links: Sequence[Link], time_ns: int) -> None:
        tick, book = contract.tick, contract.book
        bids = _levels(tick.bid_price, tick.bid_volume, book.bids, 1)
        asks = _levels(tick.ask_price, tick.ask_volume, book.asks, -1)
        row = records.quote(contract.terms, tick, bids, asks, time_ns, contract.has_closed)
        row = records.dated(row, self._market.day, strict=self._strict)
        calls: dict[Abi, bytes] = {}  # each version's record is packed once
        for link in links:
            if link.abi not in calls:
                slot, layout = link.abi.callbacks["OnRtnDepthMarketData"]
                assert layout is not None
                calls[link.abi] = frames.call(slot, layout.pack(row))
            link.send(calls[link.abi])


async def _next_tick(feed: Feed) -> TickEvent:
    tick = await anext(feed)
    assert isinstance(tick, TickEvent)
    return tick


def _previous_day(tick: TickEvent) -> tuple[Decimal, int]:
    return tick.pre_close, tick.pre_open_interest


def _limits(terms: Instrument) -> tuple[Decimal | None, Decimal | None]:
    return terms.lower_limit, terms.upper_limit


def _levels(best: Decimal | None, volume: int, book: Sequence[Level], sign: int) -> list[Level]:
    """Return the tick's best level and the book's levels behind it. The book may be newer than the tick."""
    return [] if best is None else [Level(best, volume), *(one for one in book if sign * one.price < sign * best)]
