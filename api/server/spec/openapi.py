"""The OpenAPI 3.1 and AsyncAPI 3.0 documents, generated from the routes and schemas that the server uses.

A route's method, path, permissions, query and body come from its declaration, its response type from `response_types`,
and its description from the handler's docstring. `subjects` groups the routes, `field_texts` describes their fields,
and `examples` has their example bodies.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final, get_args

import msgspec

from api.base.errors import CATALOGUE, REDIRECT_HINT, ErrorBody
from api.base.schemas.changes import ChangesQuery
from api.base.schemas.required_fields import RECEIPT, always, whole_kinds
from api.base.schemas.trading import UNITS_MAX, Query, Units
from api.rest import idempotency_header
from api.rest.route import JSON, Access, Route
from api.server.spec.common_fields import IN_PATHS
from api.server.spec.examples import example_of
from api.server.spec.field_texts import describe
from api.server.spec.portable import DECIMAL, merged, portable, query_parameter
from api.server.spec.response_types import response_types
from api.server.spec.subjects import SUBJECTS, subject_of
from api.socket_backend.requests import Query as SocketQuery
from api.ws import messages, requests
from node.exchange.types import MONEY_SCALE
from node.terms.decimals import Exact
from qaexchange.bodies.packed import PackedRecords
from qaexchange.bodies.receipts import Receipt
from storage.release import RELEASE

VERSION: Final = RELEASE
REFERENCE: Final = "#/components/schemas/{name}"
NULL: Final = {"const": None}  # for `type: null`, OpenAPI Generator emits code that does not compile
_PATH_PARAMETER: Final = re.compile(r"<([a-z_]+)>")
_KEY_HEADER: Final = {
    "name": idempotency_header.HEADER,
    "in": "header",
    "required": False,
    "description": "A new value for each request that you mean to run, and the same for its retries. It stands in for "
    "a missing `client_order_id` or `request_id`. A changed request with the same value gets status 422.",
    "schema": {"type": "string"},
}
_ERRORS: Final = {
    400: "The request is malformed. The message names the field and the value.",
    401: "Credentials are missing or invalid.",
    403: "The caller lacks the required permission.",
    404: "The object does not exist or belongs to another user.",
    405: "The route does not support this method.",
    408: "The request body did not arrive in time.",
    409: "The request conflicts with the current state.",
    410: "The requested changes were pruned from the history.",
    413: "The request is too large.",
    421: "This node is not the leader. `details.leader` names the leader.",
    422: "The request was rejected by a business rule, or its `Idempotency-Key` belongs to another request.",
    429: "A rate limit was exceeded. `Retry-After` says when to retry.",
    431: "The request headers are too large.",
    500: "Internal server error.",
    503: "This attempt was not executed: the cluster has no majority, or the node is busy. See `outcome` and `retry`.",
    504: "The request may have been executed. Send it again only with the same idempotency key.",
}


@lru_cache(maxsize=1)
def rest_document(routes: tuple[Route, ...]) -> bytes:
    """Return the document served at `GET /openapi.json`."""
    kinds: list[Any] = [ErrorBody, Receipt, Query]
    kinds += [route.read_body.kind for route in routes if route.read_body is not None]
    kinds += [route.query for route in routes if route.reads_query]
    components = _components(kinds)
    answered = _response_schemas(components)
    paths: dict[str, dict[str, Any]] = {}
    for route in routes:
        path = _PATH_PARAMETER.sub(r"{\1}", route.path)
        paths.setdefault(path, {})[route.method.lower()] = _operation(route, components, answered)
    for kind in {Query, *(route.query for route in routes)}:  # their fields are listed as parameters instead
        components.pop(kind.__name__, None)
    document = {
        "openapi": "3.1.0",
        "info": {
            "title": "qaexchange",
            "version": VERSION,
            "summary": "A futures exchange, replicated through Raft",
            "description": _DESCRIPTION,
            "license": {"name": "MIT", "identifier": "MIT"},
        },
        "servers": [{"url": "/", "description": "the node that serves this document"}],
        "tags": [{"name": subject.name, "description": subject.description} for subject in SUBJECTS],
        "paths": paths,
        "components": {
            "schemas": components | {"Failure": _failure()},
            "responses": {str(status): _error_response(text) for status, text in _ERRORS.items()},
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT", "description": _BEARER}
            },
        },
    }
    return msgspec.json.encode(document)


@lru_cache(maxsize=1)
def socket_document(url: str | None) -> bytes:
    """Return the document served at `GET /asyncapi.json`. `url` is the node's URL, or None if it is not a member."""
    received = _members(requests.AnyRequest)
    sent = _members(messages.AnySent)
    replies = {messages.ErrorMessage, *(reply for kind in received for reply in _replies_to(kind))}
    pushed = [kind for kind in sent if kind not in replies]
    components = _components([*received, *sent], [kind for kinds in messages.DATA.values() for kind in kinds])
    for reply, kinds in messages.DATA.items():
        data = [{"$ref": REFERENCE.format(name=kind.__name__)} for kind in kinds]
        components[reply.__name__]["properties"]["data"] = {"anyOf": [*data, {"type": "null"}]}
    components[messages.ErrorMessage.__name__]["properties"]["data"] = {"type": "null"}
    document = {
        "asyncapi": "3.0.0",
        "info": {
            "title": "qaexchange /ws",
            "version": VERSION,
            "description": _SOCKET_DESCRIPTION,
            **({} if url is None else {"externalDocs": {"url": f"{url}/docs/socket.md"}}),
        },
        "servers": {} if url is None else {"node": _server(url)},
        "defaultContentType": "application/json",
        "channels": {
            "ws": {
                "address": "/ws",
                "messages": {
                    kind.__name__: {"$ref": f"#/components/messages/{kind.__name__}"} for kind in received + sent
                },
            }
        },
        "operations": {
            **{kind.__struct_config__.tag: _request(kind) for kind in received},
            "events": _socket_operation("send", "Messages that the server pushes without a request", pushed),
        },
        "components": {
            "messages": {
                kind.__name__: {
                    "name": kind.__struct_config__.tag,
                    "summary": _summary(kind),
                    "payload": {"$ref": REFERENCE.format(name=kind.__name__)},
                }
                for kind in received + sent
            },
            "schemas": components,
        },
    }
    return msgspec.json.encode(document)


def _response_schemas(components: dict[str, Any]) -> dict[tuple[str, str], dict[str, Any]]:
    """Return the JSON schema of each route's response data, keyed by method and path.

    Schemas that these refer to are added to `components`.
    """
    declared = response_types()
    kinds = [kind for kinds in declared.values() for kind in kinds]
    schemas, described = msgspec.json.schema_components(kinds, schema_hook=_schema_of, ref_template=REFERENCE)
    _mark_required(described, kinds)
    described = {name: portable(schema) for name, schema in described.items()}
    describe(described, kinds)
    taken = {name: f"{name}Answer" for name, schema in described.items() if components.get(name, schema) != schema}
    renamed = {REFERENCE.format(name=name): REFERENCE.format(name=new) for name, new in taken.items()}
    for name, schema in described.items():
        new = taken.get(name, name)
        components[new] = _referring(schema | {"title": new}, renamed)
    left = iter(_referring(portable(schema), renamed) for schema in schemas)
    found: dict[tuple[str, str], dict[str, Any]] = {}
    for route, types in declared.items():
        each = [next(left) for _ in types]
        found[route] = each[0] if len(each) == 1 else _either(components, *each)
    return found


def _either(components: dict[str, Any], first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    """Take references to the two types that a response can have, and return a reference to one that covers both."""
    schema = merged(*(components[choice["$ref"].rpartition("/")[2]] for choice in (first, second)))
    components[schema["title"]] = schema | {"if": first, "else": second}  # `anyOf` for validators only
    return {"$ref": REFERENCE.format(name=schema["title"])}


def _referring(schema: Any, renamed: dict[str, str]) -> Any:
    if isinstance(schema, dict):
        return {
            key: renamed.get(value, value) if key == "$ref" else _referring(value, renamed)
            for key, value in schema.items()
        }
    return [_referring(value, renamed) for value in schema] if isinstance(schema, list) else schema


def _operation(
    route: Route, components: dict[str, Any], answered: dict[tuple[str, str], dict[str, Any]]
) -> dict[str, Any]:
    text = _text(route)
    operation: dict[str, Any] = {
        "operationId": _operation_id(route),
        "tags": [subject_of(route)],
        "summary": _first_sentence(text),
        "description": _about(route, text),
        "parameters": [*_path_parameters(route.path), *_query_parameters(route, components)],
        "responses": _responses(route, answered.get((route.method, route.path), {})),
    }
    if idempotency_header.takes_header(route):
        operation["parameters"].append(_KEY_HEADER)
    operation["security"] = [] if route.allow.public else [{"token": []}]
    if route.read_body is not None:
        schema = {"$ref": REFERENCE.format(name=route.read_body.kind.__name__)}
        content = {route.read_body.media: {"schema": schema, "example": example_of(route.path, route.read_body.kind)}}
        operation["requestBody"] = {"required": not route.takes_empty_body(), "content": content}
    return operation


def _operation_id(route: Route) -> str:
    words = re.sub(r"[^a-z_]+", "_", route.path.lower()).strip("_")
    return f"{route.method.lower()}_{words}"


def _text(route: Route) -> str:
    """Return a route's description for OpenAPI: its handler's docstring, or else the handler's name."""
    return inspect.getdoc(route.handler) or route.handler.__name__.replace("_", " ").capitalize()


def _first_sentence(text: str) -> str:
    """Return a text's first sentence for an OpenAPI summary. Backticks are removed, as summaries are not Markdown."""
    return re.split(r"(?<=[a-z0-9`])[.;:](?:\s|$)", " ".join(text.partition("\n\n")[0].split()))[0].replace("`", "")


def _about(route: Route, text: str) -> str:
    """Return a route's description: its docstring, the required permissions, and which node serves it."""
    parts = [text]
    if route.allow.nodes:
        parts.append("Only for other nodes of the cluster, which sign their own tokens.")
    elif not route.allow.public:
        parts.append(f"Needs the permission {' or '.join(sorted(route.allow.any_of))}.")
    if route.access is Access.WRITE:
        parts.append("Executed by the leader. The response includes the receipt of the log entry.")
    elif route.access is Access.READ:
        parts.append("The leader serves a linearizable read. With `level=stale`, any node serves it.")
    return "\n\n".join(parts)


def _path_parameters(path: str) -> list[dict[str, Any]]:
    schema = {"type": "string", "minLength": 1}
    return [
        {"name": name, "in": "path", "required": True, "description": IN_PATHS.get(name, ""), "schema": schema}
        for name in _PATH_PARAMETER.findall(path)
    ]


def _query_parameters(route: Route, components: dict[str, Any]) -> list[dict[str, Any]]:
    if route.reads_query:
        schema = components[route.query.__name__]
    elif route.produces == JSON:
        schema = components[Query.__name__]
    else:
        return []
    required = schema.get("required", ())
    return [
        {
            "name": name,
            "in": "query",
            "required": name in required,
            "description": property_.get("description", ""),
            "schema": query_parameter(property_),
        }
        for name, property_ in schema["properties"].items()
    ]


def _responses(route: Route, data: dict[str, Any]) -> dict[str, Any]:
    responses: dict[str, Any] = {"200": _success(route, data)}
    statuses = set(_ERRORS) if route.query is ChangesQuery else set(_ERRORS) - {410}
    if route.access is Access.NODE and route.allow.public:
        statuses &= {400, 405, 408, 413, 431, 500, 503}
    elif route.allow.public and route.path not in _LOGIN:
        statuses -= {401, 403}
    for status in sorted(statuses):
        responses[str(status)] = {"$ref": f"#/components/responses/{status}"}
    if route.access is Access.WRITE:
        text = "With `redirect=true`, resend the request to the node in `Location`"
        if not route.allow.public:
            text += f". Note that {REDIRECT_HINT}"
        responses["307"] = {"description": text}
    return responses


_LOGIN: Final = ("/api/auth/login", "/auth/realms/shinnytech/protocol/openid-connect/token")
# Example values by field name.
_EXAMPLES: Final[dict[str, Any]] = {
    "username": "ada",
    "password": "correct horse",
    "account_id": "ACC_00000001",
    "user_id": "U00000001",
    "account_name": "main",
    "instrument_id": "SHFE.cu2701",
    "direction": "BUY",
    "offset": "OPEN",
    "volume": 1,
    "price": 70_000,
    "price_type": "LIMIT",
    "order_id": "O0000000001",
    "amount": 1_000,
    "settlement_price": 70_000,
    "trigger_price": 69_000,
    "limit_price": 68_900,
    "trading_day": "2026-11-23",
}


def _document(media_type: str) -> dict[str, Any]:
    """Describe a response without our JSON envelope. A generated client discards a file that has no schema."""
    if media_type.startswith("application/json"):
        return {}
    return {"schema": {"type": "string", "contentMediaType": "application/octet-stream"}}


def _success(route: Route, data: dict[str, Any]) -> dict[str, Any]:
    if route.produces != "application/json":
        content = {kind: _document(kind) for kind in route.produces.split(", ")}
        return {"description": "The document.", "content": content}
    properties: dict[str, Any] = {"success": {"type": "boolean", "const": True}, "data": data, "error": NULL}
    required = ["success", "data", "error"]
    if route.access is Access.WRITE:
        receipt = {"anyOf": [{"$ref": REFERENCE.format(name=Receipt.__name__)}, {"type": "null"}]}
        properties |= {"receipt": receipt, "request_id": {"type": "string"}}
        required += ["receipt", "request_id"]
    schema = {"type": "object", "properties": properties, "required": required, "additionalProperties": False}
    return {"description": "Success.", "content": {"application/json": {"schema": schema}}}


def _failure() -> dict[str, Any]:
    return {
        "type": "object",
        "properties": {
            "success": {"type": "boolean", "const": False},
            "data": NULL,
            "error": {"$ref": REFERENCE.format(name=ErrorBody.__name__)},
            "request_id": {"type": "string"},
        },
        "required": ["success", "data", "error"],
        "additionalProperties": False,
    }


def _error_response(text: str) -> dict[str, Any]:
    schema = {"$ref": REFERENCE.format(name="Failure")}
    return {"description": text, "content": {"application/json": {"schema": schema}}}


def _server(url: str) -> dict[str, str]:
    scheme, _, host = url.partition("://")
    return {"host": host, "protocol": "wss" if scheme == "https" else "ws"}


def _socket_operation(action: str, summary: str, kinds: Sequence[Any]) -> dict[str, Any]:
    return {
        "action": action,
        "summary": summary,
        "channel": {"$ref": "#/channels/ws"},
        "messages": [{"$ref": f"#/channels/ws/messages/{kind.__name__}"} for kind in kinds],
    }


def _request(kind: Any) -> dict[str, Any]:
    """Return the AsyncAPI operation for a client request and its reply."""
    reply = [f"#/channels/ws/messages/{each.__name__}" for each in (*_replies_to(kind), messages.ErrorMessage)]
    answered = {"channel": {"$ref": "#/channels/ws"}, "messages": [{"$ref": reference} for reference in reply]}
    return _socket_operation("receive", _summary(kind), [kind]) | {"reply": answered}


def _replies_to(kind: Any) -> tuple[Any, ...]:
    is_packed = kind in (requests.PackedOrders, PackedRecords)
    return (messages.PackedResults, messages.OrderResponse) if is_packed else (_reply_to(kind),)


def _reply_to(kind: Any) -> Any:
    special = {
        requests.Auth: messages.AuthResponse,
        requests.Ping: messages.Pong,
        requests.Subscribe: messages.SubscribeResponse,
        requests.Unsubscribe: messages.SubscribeResponse,
    }
    return special.get(kind) or (messages.QueryResponse if issubclass(kind, SocketQuery) else messages.OrderResponse)


def _members(union: Any) -> list[Any]:
    return list(get_args(union))


def _summary(kind: Any) -> str:
    return (vars(kind).get("__doc__") or "").partition("\n")[0]


def _components(kinds: Sequence[Any], data: Sequence[Any] = ()) -> dict[str, Any]:
    """Return the JSON schemas of the given Structs and their nested types. `data` lists the types sent in responses."""
    _, components = msgspec.json.schema_components(
        list(dict.fromkeys([*kinds, *data])), schema_hook=_schema_of, ref_template=REFERENCE
    )
    _mark_required(components, data)
    for schema in components.values():
        for name, property_ in schema.get("properties", {}).items():
            if name in _EXAMPLES and not (property_.get("type") == "integer" and isinstance(_EXAMPLES[name], str)):
                property_["examples"] = [_EXAMPLES[name]]
    for name in ("SubmitOrder", "OrderTerms", "PlaceConditional", "CancelAll", "BracketOrder"):
        if name in components:  # use a product code as the example, because it never expires
            components[name]["properties"]["instrument_id"]["examples"] = ["cu"]
    components = {name: portable(schema) for name, schema in components.items()}
    describe(components, [*kinds, *data])
    return components


def _mark_required(components: dict[str, Any], data: Sequence[Any]) -> None:
    """Edit the response schemas to mark the fields that a node always sends as required, and remove their defaults.

    Also remove the `receipt` field from the schemas of the types in `data`, because responses carry it separately.
    """
    for kind in data:
        components.get(getattr(kind, "__name__", ""), {}).get("properties", {}).pop(RECEIPT, None)
    for kind in whole_kinds():
        schema = components.get(kind.__name__, {})
        names = always(kind).union(schema.get("required", ()))
        schema["required"] = [name for name in schema.get("properties", ()) if name in names]
        for name in schema["required"]:
            schema["properties"][name].pop("default", None)


def _schema_of(kind: type) -> dict[str, Any]:
    """Return the JSON schema of a custom type."""
    if kind is Units:
        most = UNITS_MAX // MONEY_SCALE
        # No multipleOf: a validator that uses floats would reject 0.0003.
        return DECIMAL | {
            "minimum": -most,
            "maximum": most,
            "description": "An exact decimal with at most four places.",
        }
    if kind is Exact:
        return DECIMAL | {
            "description": "An exact decimal. A value that the exchange cannot store exactly is rejected."
        }
    raise NotImplementedError(kind)  # msgspec expects this from a hook that does not know the type


_DESCRIPTION: Final = f"""\
**Start** with `POST /api/auth/login`, and paste its `token` under Authorize. The manual has a guide for administrators
(`docs/administration.md`) and one for traders (`docs/http.md`).

**Responses** are an envelope with `success`, `data` and `error`. `GET /api/errors` lists the {len(CATALOGUE)} error
codes.

**The leader** serves requests. Other nodes forward them, or return 421 with its address. `GET /api/cluster` names it.

**Retries.** If a route lists `client_order_id` or `request_id`, that is an idempotency key. A retry with the same key
returns the original result, even after a failover. These routes, except for `cancel-all`, also take an
`Idempotency-Key` header instead. Other routes reject the fields, and ignore the header. An error has the `outcome`
`not_executed` only if no attempt with its key was executed.

**Units.** Prices, money and ratios are exact decimals. Money is in yuan, volumes are in lots, and a rate of 0.12 is
12%. Times are integer nanoseconds, which JavaScript rounds; use `big_integers=text` to get strings for `BigInt`.

**Paging.** Most long lists take `page` and `page_size`, and return `total`. If a page has a `next_cursor`, pass that as
`cursor` instead of counting pages. Each route lists the parameters that it takes, and rejects others.
"""
_BEARER: Final = "The `token` from `POST /api/auth/login`, or an API key. A key can read and trade, but not administer."
_SOCKET_DESCRIPTION: Final = (
    "Each text frame holds one JSON object, tagged by `type`; its `id` is echoed in the reply. An array of messages "
    "is a batch and gets an array of replies. The first message must be `auth`, unless the token was sent in the "
    "Authorization header. Private events carry `event_seq`, which is consecutive per user and derived from the "
    "log, so a client can resume on any leader. The subprotocol `qaexchange.msgpack` sends the same messages as "
    "MessagePack in binary frames, and `qaexchange.json.big-integers-as-text` writes nanosecond times as strings "
    "for JavaScript. A request over a rate limit gets error 9004 with `retry_after_ms`. See /docs/socket.md for how "
    "to connect, resume and maintain an order book."
)
