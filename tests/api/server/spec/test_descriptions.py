"""The OpenAPI document explains itself: subjects, a text for every input, examples, and marked synonyms."""

from __future__ import annotations

from collections import Counter
from urllib.parse import urlencode

import jsonschema_rs
import msgspec
import pytest

from api import rest
from api.server.spec.examples import EXAMPLES, example_of
from api.server.spec.openapi import rest_document
from tests.api.server.spec.test_openapi import references

ROUTES = tuple(route for route in rest.ROUTES if route.path != "/" and not route.path.startswith("/assets"))
ROUTES = tuple(route for route in ROUTES if route.handler.__module__ != "api.rest.docs")


@pytest.fixture(scope="module")
def document():
    return msgspec.json.decode(rest_document(ROUTES))


def operations(document):
    return [operation for methods in document["paths"].values() for operation in methods.values()]


def request_schemas(document):
    schemas, found = document["components"]["schemas"], {}
    waiting = list(references([operation.get("requestBody") for operation in operations(document)]))
    while waiting:
        name = waiting.pop().rpartition("/")[2]
        if name not in found:
            found[name] = schemas[name]
            waiting += references(schemas[name])
    return found


def test_every_operation_has_a_described_subject_of_readable_size(document):
    counts = Counter(tag for operation in operations(document) for tag in operation["tags"])
    assert counts.keys() == {tag["name"] for tag in document["tags"]}
    assert max(counts.values()) <= 25


def test_every_parameter_and_request_field_has_a_description(document):
    missing = [
        f"{operation['operationId']}?{parameter['name']}"
        for operation in operations(document)
        for parameter in operation["parameters"]
        if not parameter["description"]
    ]
    for name, schema in request_schemas(document).items():
        for field, property_ in schema["properties"].items():
            if property_.get("description", "An exact decimal").startswith("An exact decimal"):
                missing.append(f"{name}.{field}")
    assert missing == [], "write a comment beside each of these fields"


def test_a_comment_describes_its_field_also_in_subclasses_and_responses(document):
    schemas = document["components"]["schemas"]
    assert schemas["PreviewProduct"]["properties"]["open_amount"]["description"].startswith("Fee in yuan per lot")
    assert schemas["InstrumentRow"]["properties"]["price_tick"]["description"] == "The smallest price step."
    assert schemas["Account"]["properties"]["available"]["description"].startswith("Yuan free")


def test_synonyms_are_deprecated(document):
    schemas = request_schemas(document)
    for name, synonyms in {
        "ModifyInstrument": {"instrument_name", "contract_multiplier", "list_date", "expire_date"},
        "SubmitOrder": {"order_type"},
        "PlaceConditional": set(),
    }.items():
        assert {field for field, one in schemas[name]["properties"].items() if one.get("deprecated")} == synonyms


def test_every_body_has_an_example_that_its_schema_and_its_route_accept(document):
    used, schemas, examples = set(), {}, {}
    for route in ROUTES:
        if (reader := route.read_body) is None:
            continue
        example = examples[route.path + route.method] = example_of(route.path, reader.kind)
        assert example, f"add {reader.kind.__name__} to api/server/spec/examples.py"
        reader(msgspec.json.encode(example) if reader.media == "application/json" else urlencode(example).encode())
        schemas[route.path + route.method] = {"$ref": f"#/components/schemas/{reader.kind.__name__}"}
        used |= {route.path, reader.kind.__name__}
    validator = jsonschema_rs.validator_for({"properties": schemas, "components": document["components"]})
    assert [(error.instance_path, error.message) for error in validator.iter_errors(examples)] == []
    assert EXAMPLES.keys() <= used
