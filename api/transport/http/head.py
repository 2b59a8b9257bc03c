"""Constants that find the end of an HTTP request's headers, and the error for headers that are too large."""

from __future__ import annotations

from typing import Final

from api.access.limits.defaults import HEAD_BYTES_MAX
from api.base.errors import BAD_REQUEST, NotServed

EMPTY_LINE: Final = b"\r\n"
END_OF_HEAD: Final = b"\r\n\r\n"
HEAD_TOO_LARGE: Final = 431


def head_too_large() -> NotServed:
    """Return the 431 error for an oversized request line and headers."""
    code = BAD_REQUEST._replace(status=HEAD_TOO_LARGE)
    return NotServed(code, f"the request line and headers exceed the limit of {HEAD_BYTES_MAX} bytes")
