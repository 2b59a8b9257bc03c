"""Unused. Kept because 0.9.0 and 0.10.0 released these names. It converts applied log entries to history rows.

    python -m node.history.worker NODE LEVEL FORMAT SOCKET

    node → worker    Begin | entry, entry …        the initial state, then each applied entry with its quotes
    worker → node    RowBatch …                    the rows of one or more entries

The worker uses no files and no clock, so its input determines its output. It ignores SIGINT and SIGTERM, and exits when
the node closes the socket.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import struct
import sys
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from node.native import loader as native_loader

if __name__ == "__main__":
    native_loader.use()  # before the first import of a compiled module

from node.exchange.codec import decode_applied
from node.history.pipeline import RowBatch
from node.history.rows import Recorder, RecorderState, Stored
from node.market.candles import Bar, Candles
from node.market.quotes import Quote
from node.native import fallback
from node.runtime import logs

RECEIVE_BYTES: Final = 65_536  # each read allocates this much; above 128 KiB that would need fresh pages
HEAD: Final = struct.Struct("<II")  # lengths of the two parts that follow: an entry and its quotes
LENGTH: Final = struct.Struct("<I")  # length of a `RowBatch`
GC_THRESHOLDS: Final = (50_000, 20, 100)  # rows and events contain no reference cycles


class Begin(msgspec.Struct, array_like=True, frozen=True):
    """The node's first message to the history worker process, with the state to start from."""

    written: int  # rows up to this entry already exist; such entries only update the state
    memory: RecorderState = RecorderState()
    bars: list[Bar] = []
    opened_ns: int = 0


encode: Final = msgspec.msgpack.Encoder().encode
decode_begin: Final = msgspec.msgpack.Decoder(Begin).decode
decode_quotes: Final = msgspec.msgpack.Decoder(list[Quote]).decode
decode_row_batch: Final = msgspec.msgpack.Decoder(RowBatch).decode


def receive_frames(end: socket.socket) -> Iterator[list[tuple[memoryview, memoryview]]]:
    """Yield lists of the complete frames received so far, until the node closes the socket."""
    received, needed = bytearray(), HEAD.size
    while data := end.recv(RECEIVE_BYTES):
        received += data
        if len(received) < needed:
            continue
        whole, found, position = memoryview(bytes(received)), [], 0
        while True:
            needed = HEAD.size
            if len(whole) - position >= needed:
                first, second = HEAD.unpack_from(whole, position)
                needed += first + second
            if len(whole) - position < needed:
                break
            middle, position = position + HEAD.size + first, position + needed
            found.append((whole[middle - first : middle], whole[middle:position]))
        del received[:position]
        if found:
            yield found


def work(end: socket.socket) -> None:
    """Convert the log entries that the node sends to history rows and send those back, until the socket closes."""
    recorder: Recorder | None = None
    written = 0
    for found in receive_frames(end):
        if recorder is None:
            begin = decode_begin(found.pop(0)[0])
            candles = Candles()
            candles.restore(begin.bars, begin.opened_ns)
            recorder, written = Recorder(candles), begin.written
            recorder.resume(begin.memory)
            del begin
            gc.collect()
            gc.freeze()
        rows: list[Stored] = []
        commands = 0
        for applied, quotes in found:
            index, time_ns, raw, results = decode_applied(applied)
            rows += recorder.observe(index, time_ns, raw, results, decode_quotes(quotes), writing=index > written)
            commands += len(raw)
        if found:
            data = encode(RowBatch(recorder.index, commands, rows))
            end.sendall(LENGTH.pack(len(data)) + data)


def main(node: str, level: str, form: Any, descriptor: str) -> int:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    logs.configure(node, level, form=form)
    fallback.watch(os.getppid())
    gc.set_threshold(*GC_THRESHOLDS)
    with socket.socket(fileno=int(descriptor)) as end:
        try:
            work(end)
        except ConnectionError:  # the node has exited
            pass
    return 0


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
