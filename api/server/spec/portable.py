"""Rewrites msgspec's JSON schemas into forms from which generators such as OpenAPI Generator make working clients."""

from __future__ import annotations

from math import inf
from typing import Any, Final

import msgspec

DECIMAL: Final[dict[str, Any]] = {"type": "number", "format": "decimal"}
_INT32_MAX: Final = 2**31 - 1
_JAVASCRIPT_INTEGER_MAX: Final = 2**53 - 1


def portable(schema: Any) -> Any:
    """Adjust a JSON schema so that decimals are numbers, as the API encodes them, every number has a format, and pairs
    are arrays of two items.

    msgspec would describe decimals as strings. Client generators need `items`, and do little with `prefixItems`.
    Only arrays whose values differ in type keep `prefixItems`, such as the compact (packed) WebSocket messages.
    """
    if isinstance(schema, list):
        return [portable(value) for value in schema]
    if not isinstance(schema, dict):
        return schema
    if schema.get("type") == "string" and schema.get("format") == "decimal":
        return DECIMAL | {key: value for key, value in schema.items() if key == "examples"}
    if schema.get("type") in ("integer", "number") and "format" not in schema:
        return schema | {"format": _format_of(schema)}
    if len({msgspec.json.encode(each) for each in schema.get("prefixItems", ())}) == 1:
        return portable(_without(schema, "prefixItems") | {"items": schema["prefixItems"][0]})
    if schema.get("type") == "array":
        schema = schema | {"items": schema.get("items") or {}}  # a tuple has false, and also `maxItems`
    if _is_text_or_integer(schema):
        schema = _without(schema, "default")  # with one, the generated Java does not compile
    return {key: portable(value) for key, value in schema.items()}


def query_parameter(schema: dict[str, Any]) -> dict[str, Any]:
    """Return the schema of a query parameter. One that takes a text or an integer is a text, as it is in the URL."""
    if _is_text_or_integer(schema):
        return next(choice for choice in schema["anyOf"] if choice.get("type") == "string")
    default = schema.get("default")
    if isinstance(default, int) and abs(default) > _JAVASCRIPT_INTEGER_MAX:
        schema = _without(schema, "default")  # `/docs` would round it, and send a value that is out of range
    return _without(schema, "description", "examples")


def merged(first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    """Return one object with the fields of two, for a route that returns either. A field that one lacks is optional.

    Given `anyOf`, a Java client would read every response as the same one of the two, and lose the other's fields.
    """
    properties = second["properties"] | first["properties"]
    return {
        "title": f"{first['title']}Or{second['title']}",
        "description": f"The fields of `{first['title']}` or `{second['title']}`, depending on the query string.",
        "type": "object",
        "properties": {name: _without(property_, "default") for name, property_ in properties.items()},
        "required": [name for name in first["required"] if name in second["required"]],
    }


def _format_of(schema: dict[str, Any]) -> str:
    """Return the format of an integer or a float. Without one, generated clients would give it 32 bits."""
    if schema["type"] == "number":
        return "double"
    largest = max(abs(schema.get("minimum", inf)), abs(schema.get("maximum", inf)))
    return "int32" if largest <= _INT32_MAX else "int64"


def _is_text_or_integer(schema: dict[str, Any]) -> bool:
    return {"string", "integer"} <= {choice.get("type") for choice in schema.get("anyOf", ())}


def _without(schema: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: value for key, value in schema.items() if key not in keys}
