"""Validates every response of a node against its OpenAPI document."""

from __future__ import annotations

import re
from functools import cache
from typing import Any

import httpx
import jsonschema_rs
import msgspec

from api import rest
from api.server.spec.openapi import rest_document

DOCUMENTS = ("/openapi.json", "/asyncapi.json")  # served without the JSON envelope
_SEGMENT = re.compile(r"<\w+>")


@cache
def _document() -> dict[str, Any]:
    """Return the OpenAPI document, changed to forbid undeclared fields."""
    return closed(msgspec.json.decode(rest_document(rest.ROUTES)))  # type: ignore[no-any-return]


def closed(schema: Any) -> Any:
    """Return a copy of the schema whose objects allow no additional properties."""
    if isinstance(schema, list):
        return [closed(value) for value in schema]
    if not isinstance(schema, dict):
        return schema
    no_more = {"additionalProperties": False} if isinstance(schema.get("properties"), dict) else {}
    return no_more | {key: closed(value) for key, value in schema.items()}


@cache
def _route(method: str, path: str) -> str | None:
    """Return the declared path for a request. A path without parameters wins."""
    fitting = [
        route.path
        for route in rest.ROUTES
        if route.method == method and re.fullmatch(_SEGMENT.sub("[^/]+", route.path), path)
    ]
    return min(fitting, key=lambda declared: declared.count("<"), default=None)


@cache
def _reader(method: str, declared: str) -> Any:
    path = _SEGMENT.sub(lambda found: "{" + found[0][1:-1] + "}", declared)
    operation = _document()["paths"].get(path, {}).get(method.lower())
    if operation is None:
        return None
    schema = operation["responses"]["200"]["content"].get("application/json", {}).get("schema")
    return schema and jsonschema_rs.validator_for(schema | {"components": _document()["components"]})


def check(method: str, path: str, body: bytes) -> None:
    """Raise AssertionError if a successful response does not match the document."""
    declared = _route(method, path)
    reader = declared and _reader(method, declared)
    if reader:
        for error in reader.iter_errors(msgspec.json.decode(body)):
            raise AssertionError(f"{method} {declared} is not as described: {error.instance_path} {error}")


async def as_described(response: httpx.Response) -> None:
    """Validate a response. Used as an httpx event hook."""
    request = response.request
    if response.status_code != 200 or response.headers.get("Content-Type") != "application/json":
        return
    if "big_integers" not in request.url.params and request.url.path not in DOCUMENTS:
        check(request.method, request.url.path, await response.aread())
