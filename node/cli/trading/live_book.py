"""Terminal rendering of an order book, once or live."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

import msgspec
import trio
from rich.console import Group, RenderableType
from rich.live import Live
from rich.text import Text

from node.cli.output import format_value
from node.cli.trading.async_client import trio_client_like
from node.host.terminal.screen import console, print_json
from node.host.terminal.tables import Columns
from qaexchange import Orderbook, SyncClient
from qaexchange.codec import encode

REFRESH_S: Final = 0.1
DEPTHS: Final = (1, 5, 10, 20, 50)  # depths that a client can subscribe to


def book_table(book: Orderbook) -> RenderableType:
    """Render a book with bids on the left, asks on the right and the best prices on top."""
    last = "" if book.last_price is None else f", last {format_value('', book.last_price)}"
    rows = []
    for row in range(max(len(book.bids), len(book.asks))):
        bid = book.bids[row] if row < len(book.bids) else None
        ask = book.asks[row] if row < len(book.asks) else None
        left = ("", "", "") if bid is None else (str(bid.order_count), str(bid.volume), format_value("", bid.price))
        right = ("", "", "") if ask is None else (format_value("", ask.price), str(ask.volume), str(ask.order_count))
        rows.append([*left, *right])
    titles = ("orders", "lots", "bid", "ask", "lots", "orders")
    return Group(Text(f"{book.instrument_id}{last}"), Columns(titles, rows, right=range(6)))


@dataclass(frozen=True)
class LiveBook:
    """An order book shown until Ctrl-C: redrawn in place on a terminal, printed repeatedly to a pipe."""

    client: SyncClient
    instrument_id: str
    depth: int

    def follow(self, *, as_json: bool) -> None:
        """Subscribe to the order book and print each update until interrupted. JSON output has one book per line.
        Raises ClientError.
        """
        trio.run(self._follow, as_json)

    async def _follow(self, as_json: bool) -> None:
        async with trio_client_like(self.client) as client, client.open_socket() as socket:
            subscribed_depth = next(depth for depth in DEPTHS if depth >= self.depth)
            mirror = await socket.subscribe_orderbook(self.instrument_id, depth=subscribed_depth)
            with _screen(as_json) as show:
                while not mirror.closed:
                    seen = mirror.snapshots + mirror.deltas
                    if mirror.ready:
                        show(self._cut(mirror.book))
                    await trio.sleep(REFRESH_S)
                    if mirror.snapshots + mirror.deltas == seen and not mirror.closed:
                        await mirror.changed()
            if mirror.error is not None:
                raise mirror.error

    def _cut(self, book: Orderbook) -> Orderbook:
        return msgspec.structs.replace(book, bids=book.bids[: self.depth], asks=book.asks[: self.depth])


@contextmanager
def _screen(as_json: bool) -> Iterator[Callable[[Orderbook], None]]:
    if as_json:
        yield lambda book: print_json(encode(msgspec.to_builtins(book, builtin_types=(Decimal,))))
    elif sys.stdout.isatty():
        with Live(console=console(), auto_refresh=False) as live:
            yield lambda book: live.update(book_table(book), refresh=True)
    else:
        pipe = console()
        yield lambda book: pipe.print(book_table(book), "")
