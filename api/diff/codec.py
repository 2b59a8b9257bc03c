"""DIFF frame encoding: JSON text frames, without a WebSocket subprotocol."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from websockets.frames import Opcode

from api.base.frame_encoding import Encoding
from api.base.schemas.encoding import encode


def _join(payloads: Sequence[bytes]) -> bytes:
    return b"[" + b",".join(payloads) + b"]"


JSON: Final = Encoding("json", Opcode.TEXT, encode, _join)
ENCODINGS: Final[dict[str | None, Encoding]] = {None: JSON}


def frame(pack: Any) -> bytes:
    return JSON.frame(encode(pack))
