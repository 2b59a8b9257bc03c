"""A TLS socket whose failure cannot break other connections.

When a write fails, Python leaves the error in the thread's OpenSSL error queue. Until a handshake empties the queue,
every TLS read or write of that thread that has to wait raises this error, on whichever connection.

The client has its own copy of the remedy, `qaexchange.tls_errors`, because neither package may import the other.
"""

from __future__ import annotations

import ssl
from collections.abc import Buffer
from contextlib import suppress
from typing import Final

_SPARE_CONTEXT: Final = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def clearing_errors(context: ssl.SSLContext) -> ssl.SSLContext:
    """Make the sockets of `context` empty the error queue after a failed write, and return `context`."""
    context.sslsocket_class = _TlsSocket
    return context


class _TlsSocket(ssl.SSLSocket):
    def send(self, data: Buffer, flags: int = 0) -> int:  # `sendall` calls this too
        try:
            return super().send(data, flags)
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            raise
        except OSError:
            _clear_openssl_errors()
            raise

    def do_handshake(self, block: bool = False) -> None:
        try:
            super().do_handshake(block)
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            raise
        except OSError:
            _clear_openssl_errors()
            raise


def _clear_openssl_errors() -> None:
    with suppress(ssl.SSLError):
        _SPARE_CONTEXT.set_ciphers("-")  # this fails, and then empties the queue
