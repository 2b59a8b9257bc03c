"""Checks the order book feed. Applying the deltas to the snapshot must give the exchange's book at each message's log
index, and every change must be pushed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from zlib import crc32

from chaos.checkers import reads
from chaos.checkers.api_values import money, units
from chaos.checkers.base import Checker
from chaos.checkers.connections import PUSH_TIMEOUT_S, Connections
from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord, Pushed
from node.exchange.contracts.instruments import Instrument


class _ClientBook:
    """A subscriber's copy of an order book."""

    def __init__(self) -> None:
        self.seq = -1
        self.line = 0  # history line of the latest message
        self.sides: dict[str, dict[int, int]] = {"bids": {}, "asks": {}}
        self.behind_s = 0.0  # when the client's copy became out of date, or 0

    def take(self, line: int, message: Mapping[str, Any]) -> None:
        if message["type"] == "orderbook":
            self.sides = {"bids": {}, "asks": {}}
        for name, side in self.sides.items():
            for level in message[name]:
                price = units(level["price"])
                if level["volume"]:
                    side[price] = level["volume"]
                else:
                    side.pop(price, None)
        self.seq, self.line, self.behind_s = message["seq"], line, 0.0

    def difference(self, instrument: Instrument, depth: int) -> str:
        for name, direction in (("bids", 1), ("asks", -1)):
            held = sorted(self.sides[name].items(), reverse=direction > 0)
            expected = reads.depth(instrument, direction, depth or len(held))
            if held != expected:
                return f"{name} {held}, not {expected}"
        return ""

    def checksum(self) -> int:
        """Return the checksum of the best ten levels on both sides (PROTOCOL.md)."""
        best = [*sorted(self.sides["bids"], reverse=True)[:10], *sorted(self.sides["asks"])[:10]]
        lots = self.sides["bids"] | self.sides["asks"]
        return crc32("|".join(f"{money(price).normalize():f}:{lots[price]}" for price in best).encode())


class BookFeed(Checker):
    name = "mirrors"
    needs = ("log", "orderbook")

    def __init__(self) -> None:
        super().__init__()
        self._connections = Connections()
        self._mirrors: dict[str, dict[str, _ClientBook]] = {}  # instrument → by client
        self._depths: dict[str, int] = {}  # client → subscribed depth
        self._late = False  # the replay starts mid-log, so clients may have received book snapshots before it

    def record(self, line: int, record: AnyRecord) -> None:
        self._connections.record(line, record)
        if isinstance(record, Pushed) and "depth" in record.message:
            self._depths[record.client] = record.message["depth"]

    def begin(self, begin: Begin) -> None:
        self._late = begin.machine.index > 0

    def step(self, step: Step) -> None:
        for line, pushed in step.pushed:
            if pushed.message["type"] in ("orderbook", "orderbook_delta"):
                self._check(line, pushed, step)
        touched = {getattr(event, "instrument_id", "") for events in step.results for event in events}
        for instrument_id in touched & self._mirrors.keys() if step.observed_s else ():
            for client, mirror in self._mirrors[instrument_id].items():
                behind = mirror.difference(step.machine.instruments[instrument_id], self._depths.get(client, 0))
                mirror.behind_s = (mirror.behind_s or step.observed_s) if behind else 0.0

    def _check(self, line: int, pushed: Pushed, step: Step) -> None:
        message, client = pushed.message, pushed.client
        instrument_id = message["instrument_id"]
        mirror = self._mirrors.setdefault(instrument_id, {}).setdefault(client, _ClientBook())
        if self._late and mirror.seq < 0 and message["type"] == "orderbook_delta":
            return
        if message["type"] == "orderbook_delta" and message["prev_seq"] != mirror.seq:
            self.report(
                f"{client}: an order book delta for {instrument_id} has prev_seq {message['prev_seq']}, "
                f"not {mirror.seq}",
                line,
            )
        mirror.take(line, message)
        wrong = mirror.difference(step.machine.instruments[instrument_id], self._depths.get(client, 0))
        if not wrong and message["checksum"] != mirror.checksum():
            wrong = f"the checksum {message['checksum']}, not {mirror.checksum()}"
        if wrong:
            self.report(
                f"{client}: its copy of the {instrument_id} book at log index {step.entry.index} has {wrong}", line
            )

    def finish(self) -> None:
        for instrument_id, mirrors in self._mirrors.items():
            for client, mirror in mirrors.items():
                if mirror.behind_s and self._connections.timed_out(client, mirror.behind_s):
                    what = f"{instrument_id} changed, but {client} received no update within {PUSH_TIMEOUT_S:g} s"
                    self.report(what, mirror.line)
