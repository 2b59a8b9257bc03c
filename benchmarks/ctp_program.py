"""A CTP program in ctypes, for the benchmark and the tests. It calls the library as C++ does, through its vtable."""

from __future__ import annotations

import ctypes
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

from api.ctp.interface.abi import SLOTS, abi_of
from api.ctp.interface.layout import Layout, Row

_METHOD = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_int)
_CALLBACK = ctypes.CFUNCTYPE(None, *[ctypes.c_void_p] * 5)


class Callback(NamedTuple):
    name: str
    row: Row  # empty for a null record
    error: int = 0
    number: int = 0
    is_last: bool = True
    text: str = ""


@cache
def _load(library: Path) -> ctypes.CDLL:
    return ctypes.CDLL(str(library))


class Program:
    """One Api object. `receive` is called on the library's thread."""

    def __init__(self, library: Path, version: str, side: str, flow: Path, receive: Callable[[Callback], None]) -> None:
        self._abi, self._receive = abi_of(version, side), receive
        create = getattr(_load(library), f"create_{side.lower()}")
        create.restype = ctypes.c_void_p
        self._api = create(f"{flow}/".encode())
        table = ctypes.cast(self._api, ctypes.POINTER(ctypes.POINTER(ctypes.c_void_p)))[0]
        self._methods = {name: (_METHOD(table[slot]), layout) for slot, (name, layout) in enumerate(self._abi.requests)}
        self._callbacks = (_CALLBACK * SLOTS)()
        for name, (slot, layout) in self._abi.callbacks.items():
            self._callbacks[slot] = _CALLBACK(partial(self._called, name, layout))
        self._spi = ctypes.pointer(self._callbacks)
        self.call("RegisterSpi", ctypes.addressof(self._spi))

    def start(self, *fronts: str, mode: int | None = None) -> None:
        for front in fronts:
            self.call("RegisterFront", front.encode())
        if mode is not None:
            self.call("SubscribePrivateTopic", mode)
        self.call("Init")

    def call(self, name: str, argument: Any = None, number: int = 0) -> int:
        """Call a method with a record's fields, a list of contracts, or a plain argument."""
        method, layout = self._methods[name]
        if isinstance(argument, dict):
            argument = layout.pack(argument) if layout else bytes(4096)
        elif isinstance(argument, list):
            argument, number = (ctypes.c_char_p * len(argument))(*(code.encode() for code in argument)), len(argument)
        return method(self._api, argument, number)

    def _called(self, name: str, layout: Layout | None, _: int, *arguments: Any) -> None:
        record, info, number, last = arguments
        if name == "OnRspError":
            record, info, number, last = None, record, info, number
        row = layout.unpack(ctypes.string_at(record, layout.size)) if layout and record else {}
        if not name.startswith(("OnRsp", "OnErr")):
            return self._receive(Callback(name, row))
        error = self._abi.info.unpack(ctypes.string_at(info, self._abi.info.size)) if info else {}
        number, is_last = ctypes.c_int(number or 0).value, bool((last or 0) & 0xFF)
        self._receive(Callback(name, row, error.get("ErrorID", 0), number, is_last, error.get("ErrorMsg", "")))
