"""Distinguishes WebSocket handshakes from other requests by their request line."""

from __future__ import annotations

from collections.abc import Iterable

import trio

from api.access.limits.defaults import HEAD_BYTES_MAX, HEAD_TIMEOUT_S
from api.access.tls import ClientStream, receive_in_turn
from api.transport.http.head import END_OF_HEAD


class HandshakeDetector:
    def __init__(self, paths: Iterable[str]) -> None:
        """Create a detector for handshakes on `paths`, the URL paths that serve WebSockets."""
        self._paths = {f"GET {path}{end}".encode(): path for path in paths for end in (" ", "?")}

    def path_of(self, first: bytes) -> str | None:
        """Return the WebSocket path that a request is for, or None."""
        return next((path for opening, path in self._paths.items() if first.startswith(opening)), None)

    async def read(self, stream: ClientStream, begun: bytes = b"") -> bytes:
        """Read enough of a request to route it: the whole head of a WebSocket handshake, or the first bytes of any
        other request. `begun` is the part that was already read. Returns b"" if the client times out or leaves."""
        try:
            with trio.move_on_after(HEAD_TIMEOUT_S):
                while not self._is_enough(begun) and (data := await receive_in_turn(stream, HEAD_BYTES_MAX)):
                    begun += data
                return begun
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        return b""

    def _is_enough(self, begun: bytes) -> bool:
        if len(begun) > HEAD_BYTES_MAX:
            return True
        undecided = any(opening.startswith(begun) for opening in self._paths)
        return not undecided and (self.path_of(begun) is None or END_OF_HEAD in begun)
