"""Calls CTP's market data library, a C++ class, through ctypes.

The package openctp-ctp supplies the vendor's library. We do not import its own wrapper, which crashes from Python 3.13
on.
"""

from __future__ import annotations

import ctypes
import os
import re
from collections.abc import Callable, Sequence
from importlib import metadata
from typing import Any, Final, Protocol

from api.ctp.errors import SetupError
from api.ctp.interface.abi import abi_of
from api.ctp.interface.layout import Layout, Row
from node.host.errors import OperatorError

_CREATE: Final = "_ZN15CThostFtdcMdApi15CreateFtdcMdApiEPKcbbb"
_VERSION: Final = "_ZN15CThostFtdcMdApi13GetApiVersionEv"
# The object and the first two arguments. A C function may ignore any others.
_Callback: Final = ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_void_p)


class Listener(Protocol):
    """Receives the library's callbacks, on the library's thread. A record that CTP omits is empty."""

    def on_connected(self) -> None: ...

    def on_disconnected(self, reason: int) -> None: ...

    def on_login(self, error: Row) -> None: ...

    def on_subscribed(self, contract: Row, error: Row) -> None: ...

    def on_tick(self, record: Row) -> None: ...


def _read(layout: Layout | None, address: int | None) -> Row:
    return layout.unpack(ctypes.string_at(address, layout.size)) if layout and address else {}


class MarketDataApi:
    """One connection to a market data front. Raises OperatorError if the library cannot be loaded."""

    def __init__(self) -> None:
        try:
            (path,) = [file for file in metadata.files("openctp-ctp") or () if "libthostmduserapi" in file.name]
            library = ctypes.CDLL(str(path.locate()))
            get_version = ctypes.CFUNCTYPE(ctypes.c_char_p)((_VERSION, library))
            self._abi = abi_of(re.split("[v_]", get_version().decode())[1], "Md")
            arguments = (ctypes.c_char_p, ctypes.c_bool, ctypes.c_bool, ctypes.c_bool)
            self._create = ctypes.CFUNCTYPE(ctypes.c_void_p, *arguments)((_CREATE, library))
        except (AttributeError, ImportError, OSError, SetupError, ValueError) as error:
            raise OperatorError(
                f"following a CTP front needs openctp-ctp ({error}); "
                "in the project's folder, run pip install -e '.[live]'"
            ) from None
        self._slots = {name: slot for slot, (name, _) in enumerate(self._abi.requests)}
        self._api = ctypes.c_void_p()

    def connect(self, fronts: Sequence[str], folder: str, listener: Listener) -> None:
        """Start connecting. The library keeps its own files in `folder`."""
        flow_path = os.fsencode(folder + os.sep)
        self._api = ctypes.c_void_p(self._create(flow_path, False, False, True))  # TCP, production mode
        self._spi = self._new_spi(listener)  # the library keeps only its address
        self._call("RegisterSpi", ctypes.pointer(self._spi))
        for front in fronts:
            self._call("RegisterFront", ctypes.c_char_p(front.encode()))
        self._call("Init")

    def log_in(self, broker: str, user: str, password: str) -> bool:
        """Send a login, and return True if the library has accepted the request."""
        _, layout = self._abi.requests[self._slots["ReqUserLogin"]]
        assert layout is not None
        record = layout.pack({"BrokerID": broker, "UserID": user, "Password": password})
        return self._call("ReqUserLogin", ctypes.c_char_p(record), ctypes.c_int(0)) == 0

    def subscribe(self, codes: Sequence[str]) -> bool:
        """Subscribe to contracts, and return True if the library has accepted the request."""
        array = (ctypes.c_char_p * len(codes))(*(code.encode() for code in codes))
        return self._call("SubscribeMarketData", array, ctypes.c_int(len(codes))) == 0

    def release(self) -> None:
        if self._api:
            self._call("Release")

    def _call(self, name: str, *arguments: Any) -> int:
        """Call a virtual method. An object starts with the address of its table of methods."""
        table = ctypes.cast(self._api, ctypes.POINTER(ctypes.POINTER(ctypes.c_void_p)))[0]
        method = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, *map(type, arguments))(table[self._slots[name]])
        return method(self._api, *arguments)

    def _new_spi(self, listener: Listener) -> Any:
        """Return a C++ object whose virtual methods call `listener`."""
        info = self._abi.info
        layouts = {name: layout for name, (_, layout) in self._abi.callbacks.items()}
        contract, tick = layouts["OnRspSubMarketData"], layouts["OnRtnDepthMarketData"]
        handlers: dict[str, Callable[[Any, Any, Any], None]] = {
            "OnFrontConnected": lambda *_: listener.on_connected(),
            "OnFrontDisconnected": lambda _, reason, __: listener.on_disconnected(ctypes.c_int(reason or 0).value),
            "OnRspUserLogin": lambda _, __, error: listener.on_login(_read(info, error)),
            "OnRspSubMarketData": lambda _, one, error: listener.on_subscribed(
                _read(contract, one), _read(info, error)
            ),
            "OnRtnDepthMarketData": lambda _, record, __: listener.on_tick(_read(tick, record)),
        }
        methods = [_Callback(handlers.get(name, lambda *_: None)) for name in layouts]
        return ctypes.pointer((_Callback * len(methods))(*methods))
