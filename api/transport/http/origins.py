"""CORS and origin checks, which decide the web pages that may call this node from a browser.

Pages served by any cluster member are allowed, and so are those in `allowed_origins`. Our pages send their requests to
the current leader, which may not be the node that served them. The API uses no cookies, so a page from another site
could do no more than any unauthenticated client.
"""

from __future__ import annotations

from http import HTTPStatus
from ipaddress import IPv6Address
from typing import Final
from urllib.parse import urlsplit

from api.services.shared import Services
from api.transport.http.messages import HttpRequest, HttpResponse

_IMPLIED_PORTS: Final = {"http": 80, "https": 443}
_LOOPBACK: Final = ("127.0.0.1", "localhost")
_READABLE: Final = (
    "Allow, Content-Disposition, Location, Retry-After, Traceparent, X-Applied-Index, X-Leader, X-Read-Level, "
    "X-Request-Id, X-Staleness-Ms, X-Notes, X-Pruned, X-Withheld, X-Term, X-Forwards, X-Gaps, X-Row-Count, "
    "X-Truncated, X-Exchange-Identity"
)


def origin_of(url: str) -> str:
    """Return the Origin that a browser sends for `url`: no default port, and a normalized host (RFC 6454, 6.2).

    >>> origin_of("https://Trade.Example:443"), origin_of("http://127.0.0.1:8101"), origin_of("http://[0:0::1]:80")
    ('https://trade.example', 'http://127.0.0.1:8101', 'http://[::1]')
    """
    parts = urlsplit(url)
    host = parts.hostname or ""
    if ":" in host:
        host = f"[{IPv6Address(host)}]"
    port = "" if parts.port in (None, _IMPLIED_PORTS.get(parts.scheme)) else f":{parts.port}"
    return f"{parts.scheme}://{host}{port}"


def is_allowed_origin(services: Services, origin: str, host: str) -> bool:
    """Return True if a page from `origin` may call this node. `host` is the request's Host header."""
    if origin.partition("://")[2] == host:  # same origin, even under a name that is not configured
        return True
    urls = [*services.context.settings.allowed_origins, *services.leadership.urls()]
    if origin in {*urls, *map(origin_of, urls)}:  # programs may include the default port
        return True
    # Allow any port on loopback, because `qaexchange up` has a separate port that proxies to the leader.
    return urlsplit(origin).hostname in _LOOPBACK and host.partition(":")[0] in _LOOPBACK


def cors_headers(services: Services, origin: str, host: str) -> dict[str, str]:
    """Return the CORS headers for a request from `origin`. An origin that is not allowed gets only `Vary`."""
    if not is_allowed_origin(services, origin, host):
        return {"Vary": "Origin"}
    return {
        "Access-Control-Allow-Origin": origin,
        "Access-Control-Allow-Headers": "Authorization, Content-Type, Idempotency-Key, Traceparent, X-Request-Id",
        "Access-Control-Allow-Methods": "GET, POST, PUT, DELETE",
        "Access-Control-Expose-Headers": _READABLE,
        "Access-Control-Max-Age": "600",
        "Vary": "Origin",
    }


def preflight_response(services: Services, request: HttpRequest) -> HttpResponse:
    """Answer the OPTIONS request with which a browser asks whether a page may call this node."""
    headers = cors_headers(services, request.origin or "", request.host)
    return HttpResponse(HTTPStatus.NO_CONTENT.value, headers, b"")


def page_policy(services: Services) -> str:
    """Return the Content-Security-Policy of the web pages.

    It allows only our own scripts, and allows connections to every cluster member so that pages survive a failover.
    """
    urls = services.leadership.urls()
    members = "".join(f" {url} {url.replace('http', 'ws', 1)}" for url in urls)
    return (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; "
        f"connect-src 'self'{members}; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"
    )
