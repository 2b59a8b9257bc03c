"""The Python client for qaexchange. It follows the leader, retries with idempotency keys and returns typed results.

`SyncClient` and `TrioClient` call the REST API, and `TrioClient.open_socket()` opens a `TradingSocket`.
`AsyncClient` does both under asyncio.

* Public modules: `calls` (every REST call), `models`, `admin` and `bodies` (types), `errors`, `market_file`,
  `strategy`, `backtest`, `live`, `testing` and `vnpy`. `_exports` lists the names of the package itself.
* The other modules are private. REST is in `sync_client`, `rest`, `operation`, `multi_step`, `batch`, `session`,
  `retry` and `route`, and the socket in `websocket` and `shm`. The server also uses `frame_reader`, `poller`,
  `tls_stream` and `user_folders`.

PYTEST_DONT_REWRITE: without this word, `pytest.main()` warns in a program that has imported this package.
"""

import importlib
import typing

if typing.TYPE_CHECKING:
    from qaexchange._exports import *  # noqa: F403
    from qaexchange._exports import __all__ as __all__
else:
    # Nodes and commands import parts of this package, and should not wait for httpx and trio.
    def __getattr__(name: str) -> object:
        if name in ("admin", "bodies", "calls", "errors", "market_file", "models", "strategy"):
            return importlib.import_module(f"{__name__}.{name}")
        if name == "__all__":
            return importlib.import_module(f"{__name__}._exports").__all__
        for source in ("_blocking_exports", "_exports") if name[:1].isupper() else ():
            exports = importlib.import_module(f"{__name__}.{source}")
            if hasattr(exports, name):
                return globals().setdefault(name, getattr(exports, name))
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*__getattr__("__all__"), *globals()})
