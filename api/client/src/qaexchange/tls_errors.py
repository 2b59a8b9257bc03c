"""Keeps a failed TLS write from breaking other connections.

When a write fails, Python leaves the error in the thread's OpenSSL error queue. Until a handshake empties the queue,
every TLS read or write of that thread that has to wait raises this error, on whichever connection.
"""

from __future__ import annotations

import ssl
from contextlib import suppress
from typing import Final

_SPARE_CONTEXT: Final = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def clear_openssl_errors() -> None:
    """Empty this thread's OpenSSL error queue. Call it after a failed write, handshake or shutdown of a TLS socket."""
    with suppress(ssl.SSLError):
        _SPARE_CONTEXT.set_ciphers("-")  # this fails, and then empties the queue
