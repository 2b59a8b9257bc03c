"""Finds the new orders and cancels in the bytes that a program sends over REST, `/ws`, DIFF, FIX or CTP.

Each reader follows one connection. It may raise any exception on input that the exchange would reject too.
"""

from __future__ import annotations

import base64
import re
import struct
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple, Protocol

import h11
import msgspec
import wsproto
from wsproto.events import Message

from api.ctp.front import frames
from api.ctp.interface.abi import Abi, abi_of

_PLACES_ORDERS: Final = re.compile(rb"/api/order/(submit|batch|bracket)/?(\?(?!.*dry_run=(true|1)).*)?")
_CANCELS_ORDERS: Final = re.compile(rb"/api/order/(cancel|batch-cancel|cancel-all)/?(\?.*)?")
_TERMS: Final = ("direction", "offset", "volume", "price", "limit_price", "price_type")
_FIX_TERMS: Final = (b"54", b"77", b"38", b"44", b"40")
_FIX_END: Final = re.compile(rb"\x0110=\d{3}\x01")


class WireOrder(NamedTuple):
    protocol: str
    key: str  # the idempotency key, if it has one
    instrument: str  # as the program wrote it
    terms: str  # equal for equal orders in one protocol
    echo: bytes = b""  # bytes that the exchange's reports on this order contain


CANCEL: Final = WireOrder("", "", "", "cancel")  # stands for any request that cancels orders


class Reader(Protocol):
    def feed(self, data: bytes) -> Iterator[WireOrder]:
        """Yield the orders that `data` completes, and `CANCEL` for each cancel."""


class HttpReader:
    """Reads HTTP/1.1 requests, and WebSocket messages after an upgrade."""

    def __init__(self) -> None:
        self._http = h11.Connection(h11.SERVER)
        self._socket: wsproto.Connection | None = None
        self._request: h11.Request | None = None
        self._body = bytearray()

    def feed(self, data: bytes) -> Iterator[WireOrder]:
        while data and self._socket is None:
            self._http.receive_data(data)
            data = b""
            while (event := self._http.next_event()) is not h11.NEED_DATA:
                if isinstance(event, h11.Request):
                    self._request = event
                elif isinstance(event, h11.Data):
                    self._body += event.data
                else:
                    data, self._http = self._http.trailing_data[0], h11.Connection(h11.SERVER)
                    yield from self._end_request()
                    break
        if data and self._socket is not None:
            self._socket.receive_data(data)
            for part in self._socket.events():
                if isinstance(part, Message):
                    is_text = isinstance(part.data, str)
                    self._body += part.data.encode() if is_text else part.data
                    if part.message_finished:
                        for message in self._take(is_json=is_text):
                            yield from _of_message(message)

    def _end_request(self) -> Iterator[WireOrder]:
        assert self._request is not None
        if dict(self._request.headers).get(b"upgrade", b"").lower() == b"websocket":
            self._socket = wsproto.Connection(wsproto.ConnectionType.SERVER)
        if self._request.method == b"POST" and _PLACES_ORDERS.fullmatch(self._request.target):
            for body in self._take(is_json=True):
                yield from (_order("REST", one) for one in body.get("orders", [body]))
        elif self._request.method == b"POST" and _CANCELS_ORDERS.fullmatch(self._request.target):
            yield CANCEL
        self._body.clear()

    def _take(self, *, is_json: bool) -> list[dict[str, Any]]:
        """Return the objects in the finished body or message. A malformed one has none."""
        body, self._body = self._body, bytearray()
        try:
            found = msgspec.json.decode(body) if is_json else msgspec.msgpack.decode(body)
        except ValueError, RecursionError:
            return []
        return [one for one in (found if isinstance(found, list) else [found]) if isinstance(one, dict)]


def _of_message(message: Mapping[str, Any]) -> Iterator[WireOrder]:
    kind = message.get("type") or message.get("aid")
    if kind == "submit_order":
        yield _order("/ws", message)
    elif kind == "insert_order":
        yield _order("DIFF", {**message, "client_order_id": message.get("order_id")})
    elif kind in ("cancel_order", "cancel_all"):
        yield CANCEL
    elif kind == "packed_orders":
        names = ("instrument_id", "direction", "offset", "volume", "price", "time_condition", "client_order_id")
        for row in message["rows"]:
            if row[0] == "O":
                yield _order("/ws", dict(zip(names, row[2:], strict=False)))
            elif row[0] == "C":
                yield CANCEL
    elif kind == "packed_records":
        records = base64.b64decode(text) if isinstance(text := message["records"], str) else text
        names = ("instrument_id", "direction", "offset")
        for key, (number, volume, units) in zip(message["keys"], struct.iter_unpack("<iiq", records), strict=False):
            if (group := message["groups"][number])[0] == "O":
                own = {"volume": volume, "price": units / 10_000, "client_order_id": key}
                yield _order("/ws", dict(zip(names, group[2:], strict=False)) | own)
            elif group[0] == "C":
                yield CANCEL


def _order(protocol: str, fields: Mapping[str, Any]) -> WireOrder:
    key = str(fields.get("client_order_id") or "")
    terms = " ".join(str(fields[name]) for name in _TERMS if fields.get(name) is not None)
    return WireOrder(protocol, key, str(fields.get("instrument_id")), terms, key.encode())


class FixReader:
    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> Iterator[WireOrder]:
        *messages, self._rest = _FIX_END.split(self._rest + data)
        for message in messages:
            fields = {tag: value for tag, _, value in (one.partition(b"=") for one in message.split(b"\x01"))}
            if fields.get(b"35") == b"D":
                key, symbol = fields.get(b"11", b""), fields.get(b"55", b"")
                terms = b" ".join(b"%b=%b" % (tag, fields[tag]) for tag in _FIX_TERMS if tag in fields)
                key_text, symbol_text, terms_text = (one.decode("latin-1") for one in (key, symbol, terms))
                yield WireOrder("FIX", key_text, symbol_text, terms_text, b"\x0111=%b\x01" % key)
            elif fields.get(b"35") in (b"F", b"q"):
                yield CANCEL


class CtpReader:
    """Reads the frames between our CTP library and the front."""

    def __init__(self) -> None:
        self._parser = frames.FrameParser()
        self._abi: Abi | None = None

    def feed(self, data: bytes) -> Iterator[WireOrder]:
        for frame in self._parser.feed(data):
            if self._abi is None:
                greeting = frames.greeting(frame)
                self._abi = abi_of(greeting.version, greeting.side)
            elif (request := frames.request(self._abi, frame)).name == "ReqOrderInsert":
                key = f"ctp:{request.session}:{request.serial}:"  # the beginning of its `client_order_id`
                yield WireOrder("CTP", key, request.row["InstrumentID"], "", struct.pack("<i", request.session))
            elif request.name == "ReqOrderAction":
                yield CANCEL
