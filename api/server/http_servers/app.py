"""The Quart application: every REST route of `api.rest`, and the WebSocket protocols."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from types import TracebackType
from typing import Any, Final

import trio
from hypercorn.typing import ASGISendCallable, HTTPScope
from msgspec.structs import replace
from quart import Quart, Response, request
from quart.ctx import AppContext
from quart.typing import ResponseTypes
from quart.wrappers.base import ClientDisconnectedError
from quart.wrappers.response import ResponseBody
from quart_trio import QuartTrio
from quart_trio.asgi import TrioASGIHTTPConnection
from werkzeug.exceptions import HTTPException, RequestEntityTooLarge

from api import rest
from api.access.identity import forwarded
from api.access.limits.defaults import BODY_TIMEOUT_S, RETRY_MS
from api.base.errors import (
    BAD_REQUEST,
    BODY_TOO_LARGE,
    METHOD_NOT_ALLOWED,
    ROUTE_NOT_FOUND,
    ApiError,
    ErrorCode,
    NotServed,
)
from api.rest.route import Route
from api.rest.stream import Stream
from api.server.http_servers import websocket_routes
from api.server.http_servers.dispatch import (
    HttpRequest,
    HttpResponse,
    error_response,
    handle_request,
    internal_error_response,
    uploading,
)
from api.server.http_servers.limited_input import LimitedRequest, LimitedWebsocket
from api.services.shared import Services
from api.transport.http import paths
from api.transport.http.origins import preflight_response
from api.transport.sockets.protocol import AnySocketProtocol

log = logging.getLogger(__name__)

_BODY_LATE: Final = BAD_REQUEST._replace(
    status=408, message="the body did not arrive in time", message_zh="请求体未能及时送达"
)
_HTTP_ERRORS: Final[dict[int, ErrorCode]] = {
    404: ROUTE_NOT_FOUND,
    405: METHOD_NOT_ALLOWED,
    408: _BODY_LATE,
    413: BODY_TOO_LARGE,
}


# Allowed methods by exact path. The router would also match `/api/account/<account_id>` for `/api/account/deposit`.
_METHODS: Final[dict[str, set[str]]] = {}
for _route in rest.ROUTES:
    if "<" not in _route.path:
        _METHODS.setdefault(_route.path, set()).add(_route.method)


class StreamBody(ResponseBody):
    """A streamed HTTP response body.

    The task that sends it opens the data source and always closes it, even if the client disconnects.
    """

    def __init__(self, stream: Stream) -> None:
        self._stream = stream

    async def __aenter__(self) -> AsyncIterator[bytes]:
        return await self._stream.source.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        what = self._stream.what or "a response"
        if error is None:
            if self._stream.what:
                log.info("%s was streamed completely", what)
        elif isinstance(error, trio.Cancelled):
            log.warning("%s was aborted: the client disconnected or stopped reading", what)
        else:
            log.error("%s failed before it was complete: %s", what, error)
        await self._stream.source.__aexit__(kind, error, trace)


class SafeHTTPConnection(TrioASGIHTTPConnection):
    """Shields the last `send` of a response from cancellation.

    If the client half-closes the connection, Quart-Trio would cancel the task that is writing the response.
    """

    def __init__(self, app: Quart, scope: HTTPScope) -> None:
        super().__init__(app, {**scope, "path": paths.routing_path(scope["raw_path"].decode("ascii"))})

    async def handle_request(self, nursery: trio.Nursery, request: Any, send: ASGISendCallable) -> None:  # type: ignore[override]
        async def safe_send(message: Any) -> None:
            if message["type"] == "http.response.body" and not message.get("more_body", False):
                with trio.CancelScope(shield=True):
                    await send(message)
            else:
                await send(message)

        with suppress(ClientDisconnectedError):  # Quart-Trio would report it as a failure
            await super().handle_request(nursery, request, safe_send)
        nursery.cancel_scope.cancel()


class ApiApp(QuartTrio):
    """The Quart application that serves the REST API and the WebSockets.

    Receiving request bodies has its own concurrency limit, in total and per user or address, so a slow sender delays no
    one else.
    """

    asgi_http_class = SafeHTTPConnection
    asgi_websocket_class = websocket_routes.WebsocketConnection
    request_class = LimitedRequest
    websocket_class = LimitedWebsocket

    def __init__(self, services: Services) -> None:
        super().__init__("qaexchange", static_folder=None)
        self._services = services

    async def full_dispatch_request(self, ctx: AppContext) -> ResponseTypes:
        services = self._services
        if request.method == "OPTIONS" and "Access-Control-Request-Method" in request.headers:
            return _response(preflight_response(services, _http_request()))
        try:
            if request.content_length or "Transfer-Encoding" in request.headers:
                # Read the body before any response, even the router's. Responding before the body has arrived would
                # close the connection.
                with uploading(services, _http_request()):
                    await request.get_data(as_text=False)
            return await super().full_dispatch_request(ctx)
        except ApiError as error:
            error.body = replace(error.body, outcome="unknown")  # the unread body may have a key that was executed
            return _response(error_response(services, error, _http_request()))
        except HTTPException as error:
            return await _http_error(services)(error)


def create_app(services: Services, protocols: Mapping[str, AnySocketProtocol] | None = None) -> QuartTrio:
    """Create the application of one node, with its WebSocket protocols by path.

    Raises RuntimeError if a REST route does not declare its permissions.
    """
    app = ApiApp(services)
    app.config["MAX_CONTENT_LENGTH"] = services.context.settings.body_bytes_max
    app.config["BODY_TIMEOUT"] = BODY_TIMEOUT_S
    app.config["PROPAGATE_EXCEPTIONS"] = False
    for route in rest.ROUTES:
        app.add_url_rule(
            route.path,
            endpoint=f"{route.method} {route.path}",
            view_func=_view(services, route),
            methods=[route.method],
            provide_automatic_options=False,
        )
    app.register_error_handler(HTTPException, _http_error(services))
    app.register_error_handler(Exception, _internal_error_handler(services))
    check_declared(app, rest.ROUTES)
    for path, protocol in (protocols or {}).items():  # their sessions authenticate the client
        app.add_websocket(path, f"WebSocket {path}", websocket_routes.handler(services, protocol))
    return app


def check_declared(app: QuartTrio, routes: Sequence[Route]) -> None:
    """Raise RuntimeError if the application serves a URL whose route does not declare who may use it."""
    declared = {f"{route.method} {route.path}" for route in routes}
    for rule in app.url_map.iter_rules():
        if rule.endpoint not in declared:
            raise RuntimeError(f"route {rule.rule} ({rule.endpoint}) does not declare who may use it")


def _view(services: Services, route: Route) -> Callable[..., Awaitable[Response]]:
    async def serve(**path: str) -> Response:
        data: Any = await request.get_data(as_text=False)
        ids = {name: paths.decode_segment(part) for name, part in path.items()}
        await services.context.replica.turn()
        return _response(await handle_request(services, route, ids, _http_request(data)))

    return serve


def _http_request(body: bytes = b"") -> HttpRequest:
    headers = request.headers
    return HttpRequest(
        request.method,
        request.scope["raw_path"].decode("ascii"),
        request.query_string.decode("latin-1"),
        request.args.to_dict(),
        headers.get("Authorization"),
        headers.get("X-Request-Id", ""),
        request.remote_addr or "",
        body,
        headers.get("Origin"),
        headers.get("Host", ""),  # as sent: `request.host` is empty for a name with an underscore
        headers.get("Accept", ""),
        headers.get("User-Agent", ""),
        ",".join(headers.getlist("X-Forwarded-For")),
        headers.get("Traceparent", ""),
        headers.get(forwarded.HEADER),
        ",".join(headers.getlist("Accept-Encoding")),
        headers.get("Idempotency-Key", ""),
    )


def _response(answered: HttpResponse) -> Response:
    body = answered.body
    response = Response(StreamBody(body) if isinstance(body, Stream) else body, answered.status)
    response.headers.clear()  # drop Werkzeug's default headers, including its Content-Length
    response.headers.extend(answered.headers)
    if isinstance(body, Stream):
        response.timeout = None  # the source limits the total time, and the server limits each write
    elif answered.status != HTTPStatus.NO_CONTENT:  # RFC 9110, 8.6
        response.headers["Content-Length"] = str(len(body))
    return response


def _http_error(services: Services) -> Callable[[HTTPException], Awaitable[Response]]:
    """Return the Quart error handler for HTTP errors raised while routing a request or reading its body."""

    async def answer(error: HTTPException) -> Response:
        status = error.code or 500
        code = _HTTP_ERRORS.get(status)
        if code is None:
            code = BAD_REQUEST._replace(status=status)
        message = f"{request.method} {request.path}: {code.message}"
        if code is ROUTE_NOT_FOUND:
            message += "; /docs lists all routes"
        if isinstance(error, RequestEntityTooLarge):
            message = f"the body is larger than {services.context.settings.body_bytes_max} bytes"
        refused = NotServed(code, message)
        if code is _BODY_LATE:  # this attempt was not executed, but its unread body may have a key that was
            refused = NotServed(code, message, outcome="unknown", retry="after_ms", retry_after_ms=RETRY_MS)
        allowed = _METHODS.get(request.path) or getattr(error, "valid_methods", None)
        if allowed:
            refused.headers["Allow"] = ", ".join(sorted({*allowed, "HEAD"} if "GET" in allowed else allowed))
        return _response(error_response(services, refused, _http_request()))

    return answer


def _internal_error_handler(services: Services) -> Callable[[Exception], Awaitable[Response]]:
    """Return the Quart error handler that turns an unexpected exception into a 500 response."""

    async def respond(error: Exception) -> Response:
        return _response(internal_error_response(services, error, _http_request()))

    return respond
