"""Serves files that are stored gzip-compressed, decompressing them for clients that need it (RFC 9110, 12.5.3)."""

from __future__ import annotations

import gzip
import re
from functools import lru_cache
from typing import Final

from api.transport.http.messages import HttpResponse

_NONZERO_WEIGHT: Final = re.compile(r"(q=(1(\.0*)?|0\.0*[1-9][0-9]*))?")
_decompress: Final = lru_cache(maxsize=64)(gzip.decompress)  # the keys are the few files of the web pages


def accepts_gzip(accept_encoding: str) -> bool:
    """Return True if the client accepts gzip. Clients that omit the header, such as curl, do not decompress.

    >>> accepts_gzip("deflate, gzip; q=0.5"), accepts_gzip("*, gzip;q=0"), accepts_gzip("")
    (True, False, False)
    """
    entries = (entry.partition(";") for entry in "".join(accept_encoding.lower().split()).split(","))
    weights = {coding: weight for coding, _, weight in entries}
    weight = weights.get("gzip", weights.get("*"))
    return weight is not None and _NONZERO_WEIGHT.fullmatch(weight) is not None


def negotiate(response: HttpResponse, accept_encoding: str) -> HttpResponse:
    """Return the response in an encoding that the client accepts."""
    if response.headers.get("Content-Encoding") != "gzip" or not isinstance(response.body, bytes):
        return response
    headers = response.headers | {"Vary": ", ".join(filter(None, (response.headers.get("Vary"), "Accept-Encoding")))}
    if accepts_gzip(accept_encoding):
        return HttpResponse(response.status, headers, response.body)
    del headers["Content-Encoding"]
    return HttpResponse(response.status, headers, _decompress(response.body))
