"""The API documents are valid and complete, and are served without any other host."""

from __future__ import annotations

import re
from urllib.parse import urlsplit

import jsonschema_rs
import msgspec

from api import rest
from api.rest.route import Access
from api.server.spec.openapi import rest_document, socket_document
from tests.api.exchange import Node, client
from tests.api.openapi_check import DOCUMENTS

URL = "http://127.0.0.1:8101"


def references(document: object) -> set[str]:
    if isinstance(document, dict):
        own = {document["$ref"]} if isinstance(document.get("$ref"), str) else set()
        return own.union(*(references(value) for value in document.values()))
    if isinstance(document, list):
        return set().union(*(references(value) for value in document))
    return set()


def resolve(document: object, reference: str) -> object:
    for part in reference.removeprefix("#/").split("/"):
        document = document[part]  # type: ignore[index]
    return document


def test_every_reference_in_both_documents_resolves() -> None:
    for data in (rest_document(rest.ROUTES), socket_document(URL)):
        document = msgspec.json.decode(data)
        found = references(document)
        assert found and all(resolve(document, reference) for reference in found)


def test_both_documents_avoid_what_validators_and_generators_reject() -> None:
    """A fractional `multipleOf` rejects 0.0003 in binary64, OpenAPI Generator emits broken code for `type: null`, and
    AsyncAPI needs absolute links.
    """
    described, sockets = (msgspec.json.decode(data) for data in (rest_document(rest.ROUTES), socket_document(URL)))
    for document in (described, sockets):
        assert b"multipleOf" not in msgspec.json.encode(document)
        # Validate them as one schema: a validator for each would parse the whole document every time.
        properties, examples = {}, {}
        for kind, schema in document["components"]["schemas"].items():
            for name, property_ in schema.get("properties", {}).items():
                properties[f"{kind}.{name}"] = {"items": property_}
                examples[f"{kind}.{name}"] = property_.get("examples", [])
        read = jsonschema_rs.validator_for({"properties": properties, "components": document["components"]})
        assert any(examples.values())
        assert [(error.instance_path, error.message) for error in read.iter_errors(examples)] == []
    always_null = described["components"]["schemas"]["Failure"]["properties"]["data"]
    assert always_null == {"const": None}
    assert described["servers"]
    assert all("security" in operation for path in described["paths"].values() for operation in path.values())
    assert urlsplit(sockets["info"]["externalDocs"]["url"]).netloc == sockets["servers"]["node"]["host"]


def nested(value):
    """Yield every object within a JSON value."""
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from nested(item)


def numeric_schemas(value):
    return [schema for schema in nested(value) if schema.get("type") in ("integer", "number")]


def test_a_download_is_described_as_a_file() -> None:
    """Without a schema, the method of a generated Java client returns nothing."""
    paths = msgspec.json.decode(rest_document(rest.ROUTES))["paths"]
    content = paths["/admin/contests/{contest_id}/totals"]["get"]["responses"]["200"]["content"]
    file = {"type": "string", "contentMediaType": "application/octet-stream"}
    assert content == {"text/csv; charset=utf-8": {"schema": file}}


def test_every_number_has_a_format_that_holds_its_values() -> None:
    """Without a format, a generated Java client reads a time in nanoseconds into 32 bits."""
    for data in (rest_document(rest.ROUTES), socket_document(URL)):
        schemas = numeric_schemas(msgspec.json.decode(data))
        assert len(schemas) > 100
        for schema in schemas:
            if schema["type"] == "number":
                assert schema["format"] in ("decimal", "double"), schema
            elif schema["format"] == "int32":
                assert -(2**31) <= schema["minimum"] <= schema["maximum"] < 2**31, schema
            else:
                assert schema["format"] == "int64", schema
                assert schema.get("maximum", 0) < 2**63, schema


def test_money_is_a_decimal_and_a_time_has_64_bits() -> None:
    schemas = msgspec.json.decode(rest_document(rest.ROUTES))["components"]["schemas"]
    for kind, field, expected in (
        ("Account", "balance", "decimal"),
        ("SubmitOrder", "price", "decimal"),
        ("ModifyProduct", "margin_rate", "decimal"),
        ("Receipt", "ts_ns", "int64"),
        ("QueryResult", "elapsed_ms", "double"),
    ):
        assert [schema["format"] for schema in numeric_schemas(schemas[kind]["properties"][field])] == [expected]


def test_the_document_avoids_unions_that_generated_clients_get_wrong() -> None:
    """Java reads a union of objects as its first member, and cannot compile a union's default or put one in a URL."""
    document = msgspec.json.decode(rest_document(rest.ROUTES))
    schemas = document["components"]["schemas"]
    for schema in nested(document):
        choices = [choice for choice in schema.get("anyOf", ()) if choice != {"type": "null"}]
        if len(choices) > 1 and not all("enum" in choice for choice in choices):
            assert "default" not in schema and not any("$ref" in choice for choice in choices), schema
        if schema.get("in") == "query":
            assert sum(choice.get("type") not in (None, "null") for choice in schema["schema"].get("anyOf", ())) <= 1
    either = schemas["OrderResultOrDryRun"]
    assert {"order_id", "margin"} <= either["properties"].keys() - set(either["required"])
    assert "default" not in either["properties"]["dry_run"]


def test_an_optional_list_in_a_request_declares_its_default() -> None:
    """Otherwise a generated Java client sends an empty list, which gave an API key no right to trade."""
    schemas = msgspec.json.decode(rest_document(rest.ROUTES))["components"]["schemas"]
    for kind, schema in schemas.items():
        if schema.get("additionalProperties") is False:
            for name, field in schema["properties"].items():
                if field.get("type") == "array" and name not in schema["required"]:
                    assert "default" in field, f"{kind}.{name}"
    assert schemas["CreateKey"]["properties"]["scopes"]["default"] == ["read", "trade"]


async def test_every_route_documents_its_input_and_permissions(node: Node) -> None:
    async with client(node) as http:
        document = (await http.get("/openapi.json")).json()
    assert document["openapi"].startswith("3.1")
    ids = set()
    for route in rest.ROUTES:
        path = re.sub(r"<(\w+)>", r"{\1}", route.path)
        if path == "/" or path.startswith(("/docs", "/openapi", "/asyncapi", "/assets")):
            assert path not in document["paths"]
            continue
        operation = document["paths"][path][route.method.lower()]
        ids.add(operation["operationId"])
        assert bool(operation["security"]) is not route.allow.public
        assert ("requestBody" in operation) is (route.read_body is not None)
        names = {parameter["name"] for parameter in operation["parameters"]}
        assert set(re.findall(r"{(\w+)}", path)) <= names
        if route.access is not Access.NODE:
            assert set(route.query.__struct_fields__) <= names
        assert all(permission in operation["description"] for permission in sorted(route.allow.any_of)[:1])
    assert len(ids) == sum(len(methods) for methods in document["paths"].values())


def test_every_default_of_a_query_is_accepted_after_javascript_has_rounded_it() -> None:
    """`/docs` sends every default, and JavaScript reads all numbers as floats."""
    paths = msgspec.json.decode(rest_document(rest.ROUTES))["paths"]
    schemas = {
        (path, parameter["name"]): parameter["schema"]
        for path, operations in paths.items()
        for operation in operations.values()
        for parameter in operation["parameters"]
        if parameter["schema"].get("default") is not None
    }
    assert schemas["/api/order/account/{account_id}", "page_size"]["default"] == 50
    for name, schema in schemas.items():
        default = schema["default"]
        sent = int(float(default)) if type(default) is int else default
        assert sent == default, name
        assert jsonschema_rs.is_valid(schema, sent), name


async def test_the_root_identifies_the_service_and_links_its_documentation(node: Node) -> None:
    async with client(node) as http:
        reported = (await http.get("/")).json()["data"]
        assert "futures exchange" in reported["what"]
        for key in ("docs", "openapi", "socket_docs", "cluster"):
            assert (await http.get(reported[key])).status_code == 200


async def test_the_docs_page_needs_no_other_host(node: Node) -> None:
    async with client(node) as http:
        page = await http.get("/docs")
        assert page.status_code == 200 and page.headers["Content-Type"].startswith("text/html")
        assert "'self'" in page.headers["Content-Security-Policy"]
        parts = re.findall(r'(?:src|href)="([^"]+)"', page.text)
        assert "//" not in "".join(parts)
        for part in parts:
            if part.startswith("/"):
                reply = await http.get(part)
                assert reply.status_code == 200 and len(reply.content) > 100, part
                assert reply.headers["X-Content-Type-Options"] == "nosniff"


# Values that cannot be typed: error details, rows of a SELECT, fields of arbitrary commands, and QIFI's free-form
# parts.
OPEN = {
    "ErrorBody.details",
    "QueryResult.data",
    "QueryResultOrMifi.data",
    "LoggedCommand.fields",
    "Decision.details",
    "Decision.values",
    "Qifi.settlement",
    "Qifi.event",
}


def open_places(document: object, schema: object, place: str, seen: set[str]) -> set[str]:
    """Find the paths where a schema, or one that it refers to, allows any value."""
    if isinstance(schema, list):
        return set().union(*(open_places(document, each, place, seen) for each in schema))
    if not isinstance(schema, dict):
        return set()
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        if name in seen:
            return set()
        seen.add(name)
        return open_places(document, resolve(document, schema["$ref"]), name, seen)
    if not schema.keys() & {"type", "const", "enum", "anyOf"}:
        return {place}
    if schema.get("type") == "object" and not schema.keys() & {"properties", "additionalProperties"}:
        return {place}
    found = open_places(document, [schema.get("anyOf"), schema.get("items")], place, seen)
    if isinstance(schema.get("additionalProperties"), dict):
        found |= open_places(document, schema["additionalProperties"], place, seen)
    for name, property_ in schema.get("properties", {}).items():
        found |= open_places(document, property_, f"{place}.{name}", seen)
    return found


def test_every_response_is_fully_typed() -> None:
    """`tests.api.openapi_check` holds every answer that the tests of the API see to them."""
    document = msgspec.json.decode(rest_document(rest.ROUTES))
    seen: set[str] = set()
    found = set()
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            content = operation["responses"]["200"]["content"].get("application/json")
            if content and path not in DOCUMENTS and "schema" in content:
                data = content["schema"]["properties"]["data"]
                found |= open_places(document, data, f"{method} {path}", seen)
    assert found == OPEN
