"""`qaexchange watch`: print the user's events, or a contract's trades, as they happen."""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any, Final

import msgspec
import trio
import typer

from node.cli.output import format_value
from node.cli.subcommands import subcommand
from node.cli.trading.async_client import trio_client_like
from node.host.terminal.screen import print_json, say
from qaexchange import (
    AccountEvent,
    OrderEvent,
    Reset,
    SocketSettings,
    SyncClient,
    TradeEvent,
    TradingSocket,
)
from qaexchange.codec import encode
from qaexchange.websocket.feed import Feed
from qaexchange.websocket.wire import Event, NoticeEvent, TradesEvent

QUIET_S: Final = 0.25  # a gap or a lost connection wakes no reader, so look for them this often

app = typer.Typer(add_completion=False)


@subcommand(app)
def watch(
    client: SyncClient,
    instrument: Annotated[
        str | None,
        typer.Argument(
            metavar="[INSTRUMENT]",
            help="Print all trades in this contract instead. A product such as cu selects its main contract.",
        ),
    ] = None,
) -> Any:
    """Print your orders, fills and notices as they happen, until Ctrl-C.

    The command follows failovers, and reports any gap on stderr. With --json, it prints one object per line.
    """
    if instrument is not None:
        instrument = client.instrument(instrument).instrument_id
    return Watch(client, instrument)


@dataclass(frozen=True)
class Watch:
    client: SyncClient
    instrument_id: str | None

    def follow(self, *, as_json: bool) -> None:
        """Print until interrupted, or until nobody reads the output. Raises ClientError."""
        logging.getLogger("qaexchange.client.gaps").disabled = True  # `_Interruptions` reports missed messages
        try:
            trio.run(self._follow, as_json)
        except* BrokenPipeError:  # the reader has seen enough, as with `| head`
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # so that the flush at exit cannot fail

    async def _follow(self, as_json: bool) -> None:
        settings = SocketSettings(events=self.instrument_id is None)
        async with trio_client_like(self.client) as client, client.open_socket(settings) as socket:
            if self.instrument_id is None:
                await print_events(socket, as_json=as_json)
            else:
                await print_trades(socket, self.instrument_id, as_json=as_json)


class _Interruptions:
    """Reports on stderr when the connection is lost or back, and when a feed has a gap."""

    def __init__(self, socket: TradingSocket, feed: Feed, gap_text: str) -> None:
        self._socket = socket
        self._feed = feed
        self._gap_text = gap_text
        self._was_connected = True
        self._dropped = 0

    def report(self) -> None:
        if self._socket.connected != self._was_connected:
            self._was_connected = self._socket.connected
            say("Connected again." if self._was_connected else "The connection is lost; reconnecting.", err=True)
        if self._feed.dropped > self._dropped:
            self._dropped = self._feed.dropped
            say(f"Gap: {self._gap_text}.", err=True)


async def _next_or_none[T](messages: AsyncIterator[T]) -> T | None:
    with trio.move_on_after(QUIET_S):
        return await anext(messages)
    return None


async def print_events(socket: TradingSocket, *, as_json: bool) -> None:
    notices = await socket.subscribe("notices")  # such as margin calls, liquidations and busted trades
    interruptions = _Interruptions(socket, notices, "some notices may be missing here")
    say("Watching your orders, fills and notices; Ctrl-C stops.", err=True)
    while True:
        event = await _next_or_none(socket.events)
        interruptions.report()
        if isinstance(event, Reset):
            say("Gap: some events are missing here; see `qaexchange order list --all` and `order trades`.", err=True)
        if event is not None:
            _print_event(event, as_json)
        while len(notices):
            notice = await anext(notices)
            assert isinstance(notice, NoticeEvent)
            if socket.reconnects or not notice.replayed:  # otherwise it is older than this command
                _print_event(notice, as_json)


async def print_trades(socket: TradingSocket, instrument_id: str, *, as_json: bool) -> None:
    feed = await socket.subscribe("trades", instrument_id)
    gap_text = f"some trades may be missing here; see `qaexchange market trades {instrument_id} --limit 1000`"
    interruptions = _Interruptions(socket, feed, gap_text)
    say(f"Watching the trades in {instrument_id}; Ctrl-C stops.", err=True)
    while True:
        message = await _next_or_none(feed)
        interruptions.report()
        if not isinstance(message, TradesEvent):
            continue
        for trade in message.trades:
            if as_json:
                _print_object(trade)
            else:
                when = format_value("trade_time_ns", trade.trade_time_ns)
                price = format_value("price", trade.price)
                say(f"{when}  {trade.trade_id}  {trade.direction} {trade.volume} {trade.instrument_id} at {price}")


def _print_object(message: msgspec.Struct) -> None:
    print_json(encode(msgspec.to_builtins(message, builtin_types=(Decimal,))))


def _print_event(event: Event | NoticeEvent, as_json: bool) -> None:
    if as_json:
        _print_object(event)
    elif isinstance(event, NoticeEvent):
        say(f"notice {event.account_id}  {format_value('time_ns', event.time_ns)}  {event.message}")
    elif isinstance(event, AccountEvent):
        say(f"funds  {event.account_id}  {_funds(event)}")
    elif isinstance(event, TradeEvent):
        when = format_value("time_ns", event.trade_time_ns)
        fee = format_value("fee", event.commission)
        say(f"fill   {event.account_id}  {when}  {_terms(event)}: trade {event.trade_id}, fee {fee}")
    elif isinstance(event, OrderEvent):
        when = format_value("time_ns", event.update_time_ns)
        say(f"order  {event.account_id}  {when}  {_terms(event)}: {_status(event)}")


def _funds(event: AccountEvent) -> str:
    names = ("balance", "available", "margin")
    text = ", ".join(f"{name} {format_value(name, getattr(event, name))}" for name in names)
    for position in event.positions:
        text += f"; {position.instrument_id} {position.volume_long} long, {position.volume_short} short"
    return text


def _terms(event: OrderEvent | TradeEvent) -> str:
    price = "market" if event.price is None else format_value("price", event.price)
    return f"{event.order_id}  {event.direction} {event.offset} {event.volume} {event.instrument_id} at {price}"


def _status(event: OrderEvent) -> str:
    text = f"{event.status}, {event.filled_volume} filled"
    if event.cancel_reason:
        text += f", reason: {event.cancel_reason}"
    if event.source != "client":
        text += f", source: {event.source}"
    return text
