"""Decodes URL paths so that an id may contain a slash: `desk%2F1` is the single id `desk/1` (RFC 3986, 2.2).

Servers decode the whole path, which makes a slash in an id look like a separator. The router therefore gets a path in
which only `/` and `%` stay escaped within segments, and `decode_segment` decodes the ids that it finds.
"""

from __future__ import annotations

from urllib.parse import unquote


def routing_path(written: str) -> str:
    """Decode a raw URL path for the router, keeping only `/` and `%` escaped inside each segment.

    >>> routing_path("/api/%6Frder/by-client-id/ACC_00000001/desk%2F1")
    '/api/order/by-client-id/ACC_00000001/desk%2F1'
    """
    return "/".join(unquote(part).replace("%", "%25").replace("/", "%2F") for part in written.split("/"))


def decode_segment(part: str) -> str:
    """Decode the percent escapes that remain in a URL path parameter after routing.

    >>> decode_segment("desk%2F1"), decode_segment("100%25")
    ('desk/1', '100%')
    """
    return part.replace("%2F", "/").replace("%25", "%") if "%" in part else part


def absolute_path(path: str) -> str:
    """Give a raw path a leading slash, so that appending it to a node's URL cannot change the host."""
    return path if path.startswith("/") else f"/{path}"
