"""A trader who raises the best bid at a steady rate, for `benchmarks.shared_memory`."""

from __future__ import annotations

import select
import time
from typing import TYPE_CHECKING

import msgspec

from benchmarks.wire_load import RECEIVE_BYTES, connect, frames, masked

if TYPE_CHECKING:
    from benchmarks.wire_load import ApiServer

INSTRUMENT = "SHFE.cu2701"
CHANGES_PER_SECOND = 50
FIRST_BID, TICK = 63_000, 10
PATIENCE_S = 20.0  # timeout without any message
QUIET = {"type": "unsubscribe", "id": 2, "channels": ["account"]}


def raise_bids(server: ApiServer, changes: int) -> list[float]:
    """Run the trader in its own process and return when each change was logged.

    The times come from receipts, because on a busy machine the trader may be scheduled last.
    """
    trader = connect(server.port, server.token)
    trader.sendall(masked(msgspec.json.encode(QUIET)))
    order = {"type": "submit_order", "account_id": server.account_id, "instrument_id": INSTRUMENT}
    order |= {"direction": "BUY", "offset": "OPEN", "volume": 1}
    logged: list[float] = []
    buffer = bytearray()
    begin, sent = time.perf_counter(), 0
    while len(logged) < changes:
        pause_s = begin + sent / CHANGES_PER_SECOND - time.perf_counter() if sent < changes else PATIENCE_S
        if pause_s <= 0:
            trader.sendall(masked(msgspec.json.encode(order | {"id": sent, "price": FIRST_BID + TICK * sent})))
            sent += 1
        elif select.select([trader], [], [], pause_s)[0]:
            buffer += trader.recv(RECEIVE_BYTES)
            for payload in frames(buffer):
                if b"order_response" in payload[:64]:
                    logged.append(msgspec.json.decode(payload)["receipt"]["ts_ns"] / 1e9)
    return logged


def clear(server: ApiServer) -> None:
    """Restore the book to its previous state."""
    trader = connect(server.port, server.token)
    trader.sendall(masked(msgspec.json.encode({"type": "cancel_all", "id": 4, "account_id": server.account_id})))
    buffer = bytearray()
    while not any(b"order_response" in payload[:64] for payload in frames(buffer)):
        buffer += trader.recv(RECEIVE_BYTES)
