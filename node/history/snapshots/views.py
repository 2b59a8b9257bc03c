"""Serializes the node's derived data (views), such as recent trades and open K-line bars. In a snapshot, it precedes
the state machine's data.

    length u32 | MessagePack        a block; the first holds the counters, the others trades; an empty one ends the list

Below rules level 13, a block of trades is a list of `Fill` in log order. From then on, it holds one `_PackedTrades`.
If there are FIX sessions, a second such list follows with their sequence numbers and reports.

The views are the sequence numbers of private streams and books, the newest trades and state hashes, the open bars, and
the times of the newest book snapshots. They are derived from the log and equal on every node. A node that starts from a
snapshot never sees the earlier log, so the snapshot must include them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

import msgspec

from api.socket_backend.publishing.hub import Hub
from node.exchange.events import TradeExecuted
from node.views.candles import Bar, Candles
from node.views.fill import PackedList
from node.views.quotes import Quotes
from node.views.tape import Fill, Tape

FILLS_BLOCK: Final = 1_000
PACKED_BLOCK_TRADES: Final = 20_000  # a block of packed lists ends once it may hold this many trades
BLOCK_BYTES_MAX: Final = 64 * 1024 * 1024
_LENGTH_BYTES: Final = 4


class Counters(msgspec.Struct, frozen=True):
    """The first block of a snapshot's derived data: event sequence numbers, recent state hashes, open K-line bars and
    the times of the latest order book snapshots.
    """

    event_seqs: dict[str, int]  # user -> sequence number of the newest private event
    versions: dict[str, int]  # instrument -> number of entries that changed its book
    digests: list[tuple[int, bytes]]  # (log index, state hash), oldest first
    bars: list[Bar] = []  # the open bars
    books_seen_ns: dict[str, int] = {}  # instrument -> when the newest snapshot of its book was taken
    bars_begin_ns: int = 0  # earliest start of a clock-aligned bar
    has_fix: bool | msgspec.UnsetType = msgspec.UNSET  # set only from rules level 7 on
    has_packed_trades: bool | msgspec.UnsetType = msgspec.UNSET  # set from rules level 13 on
    start_event_seq: int | msgspec.UnsetType = msgspec.UNSET  # of a user without events; set after a restore


class _PackedTrades(msgspec.Struct):
    """Some packed lists of recent trades.

    The unused fields let earlier releases read it as a `Fill`. They then reach the state, and report that its rules
    level needs a later release, instead of calling the snapshot damaged.
    """

    lists: list[PackedList]
    trade_count: int  # `Tape.count`
    trade: TradeExecuted = TradeExecuted(-1, "", 0, 0, 0, "", 0, 0, 0, 0, 0, "", 0, 0, 0, 0, 0)
    time_ns: int = 0
    log_index: int = 0


class ViewsError(ValueError):
    """The derived data in a snapshot, such as recent trades and K-line bars, cannot be decoded."""


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_counters: Final = msgspec.msgpack.Decoder(Counters).decode
_decode_fills: Final = msgspec.msgpack.Decoder(list[Fill]).decode
_decode_packed: Final = msgspec.msgpack.Decoder(tuple[_PackedTrades]).decode


def write(hub: Hub, tape: Tape, candles: Candles, quotes: Quotes) -> Iterator[bytes]:
    """Serialize the node's derived data (stream counters, recent trades, K-line bars) for a snapshot, in chunks."""
    counters = Counters(
        hub.private.numbers(),
        hub.market.versions(),
        list(hub.digests().items()),
        candles.held(),
        quotes.held(),
        candles.opened_ns,
        has_fix=True if hub.fix.count else msgspec.UNSET,
        has_packed_trades=tape.has_packed_snapshots or msgspec.UNSET,
        start_event_seq=hub.private.start_seq or msgspec.UNSET,
    )
    yield _block(_encode(counters))
    if tape.has_packed_snapshots:
        for lists in _grouped(tape.packed()):
            yield _block(_encode([_PackedTrades(lists, tape.count)]))
    else:
        fills = tape.encodable()
        while block := list(islice(fills, FILLS_BLOCK)):
            yield _block(_encode(block))
    yield _block(b"")
    if hub.fix.count:
        yield from map(_block, hub.fix.blocks())
        yield _block(b"")


def restore(hub: Hub, tape: Tape, candles: Candles, quotes: Quotes, chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Load a snapshot's derived data, as serialized by `write`, into the given empty objects.

    Return the remaining chunks, which hold the state machine's data. Raises ViewsError.
    """
    source = _Source(chunks)
    try:
        counters = _decode_counters(source.block())
        hub.private.start_seq = counters.start_event_seq or 0
        hub.restore(counters.event_seqs, counters.versions, dict(counters.digests))
        candles.restore(counters.bars, counters.bars_begin_ns)
        quotes.restore(counters.books_seen_ns)
        while data := source.block():
            if counters.has_packed_trades is True:
                (packed,) = _decode_packed(data)
                tape.restore_packed(packed.lists, packed.trade_count)
            else:
                tape.restore(_decode_fills(data))
        while counters.has_fix is True and (data := source.block()):
            hub.fix.restore(data)
    except msgspec.MsgspecError as error:
        raise ViewsError(f"the market data in the snapshot cannot be decoded: {error}") from error
    return source.rest()


def _grouped(lists: Iterable[PackedList]) -> Iterator[list[PackedList]]:
    group: list[PackedList] = []
    trades = 0
    for packed in lists:
        if trades >= PACKED_BLOCK_TRADES:
            yield group
            group = []
            trades = 0
        group.append(packed)
        trades += packed.length_max
    yield group


def _block(data: bytes) -> bytes:
    return len(data).to_bytes(_LENGTH_BYTES, "big") + data


class _Source:
    """Reads length-prefixed blocks from a stream of arbitrary chunks."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = iter(chunks)
        self._buffer = bytearray()

    def block(self) -> bytes:
        length = int.from_bytes(self._take(_LENGTH_BYTES), "big")
        if length > BLOCK_BYTES_MAX:
            raise ViewsError(
                f"the snapshot is damaged: a market data block has {length} bytes; the limit is {BLOCK_BYTES_MAX}"
            )
        return self._take(length)

    def rest(self) -> Iterator[bytes]:
        if self._buffer:
            yield bytes(self._buffer)
        yield from self._chunks

    def _take(self, count: int) -> bytes:
        while len(self._buffer) < count:
            chunk = next(self._chunks, None)
            if chunk is None:
                raise ViewsError(
                    "the snapshot is truncated: it ends inside the market data that precedes the exchange state"
                )
            self._buffer += chunk
        taken = bytes(self._buffer[:count])
        del self._buffer[:count]
        return taken
