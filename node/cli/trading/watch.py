"""`qaexchange watch`: print the user's events, or a contract's trades, as they happen."""

from __future__ import annotations

from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Any, Final

import msgspec
import trio
import typer

from node.cli.credentials import trio_client_like
from node.cli.output import format_value
from node.cli.subcommands import subcommand
from node.console.screen import print_json, say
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
from qaexchange.websocket.wire import TradesEvent

GAP_CHECK_S: Final = 0.5  # a quiet contract sends nothing after a gap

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
    """Print your orders, fills and balances as they change, until Ctrl-C.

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
        """Print until interrupted. Raises ClientError."""
        trio.run(self._follow, as_json)

    async def _follow(self, as_json: bool) -> None:
        settings = SocketSettings(events=self.instrument_id is None)
        async with trio_client_like(self.client) as client, client.open_socket(settings) as socket:
            if self.instrument_id is None:
                await print_events(socket, as_json=as_json)
            else:
                await print_trades(socket, self.instrument_id, as_json=as_json)


async def print_events(socket: TradingSocket, *, as_json: bool) -> None:
    say("Watching your orders, fills and balances; Ctrl-C stops.", err=True)
    async for event in socket.events:
        if isinstance(event, Reset):
            say("Gap: some events are missing here; see `qaexchange order list --all` and `order trades`.", err=True)
        if as_json:
            _print_object(event)
        elif not isinstance(event, Reset):
            say(_describe(event))


async def print_trades(socket: TradingSocket, instrument_id: str, *, as_json: bool) -> None:
    feed = await socket.subscribe("trades", instrument_id)
    say(f"Watching the trades in {instrument_id}; Ctrl-C stops.", err=True)
    reported = 0
    while True:
        message = None
        with trio.move_on_after(GAP_CHECK_S):
            message = await anext(feed)
        if feed.dropped > reported:
            reported = feed.dropped
            say(f"Gap: some trades may be missing here; see `qaexchange market trades {instrument_id}`.", err=True)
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


def _describe(event: OrderEvent | TradeEvent | AccountEvent) -> str:
    if isinstance(event, AccountEvent):
        names = ("balance", "available", "margin")
        funds = ", ".join(f"{name} {format_value(name, getattr(event, name))}" for name in names)
        return f"funds  {event.account_id}  {funds}"
    price = "market" if event.price is None else format_value("price", event.price)
    terms = f"{event.direction} {event.offset} {event.volume} {event.instrument_id} at {price}"
    if isinstance(event, TradeEvent):
        return f"fill   {event.account_id}  {event.order_id}  {terms}, fee {format_value('fee', event.commission)}"
    status = event.status
    if event.cancel_reason:
        status += f" ({event.cancel_reason})"
    return f"order  {event.account_id}  {event.order_id}  {terms}: {status}, {event.filled_volume} filled"
