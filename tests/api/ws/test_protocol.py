"""PROTOCOL.md and the AsyncAPI document match the implementation."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import get_args

import msgspec

from api.operations.responses import book
from api.server.spec.openapi import socket_document
from api.ws import document, messages, requests


def test_the_generated_tables_are_current() -> None:
    text = document.PATH.read_text("utf-8")
    assert document.regenerate(text) == text, "run `python -m api.ws.document`"


def test_the_checksum_vectors_are_right() -> None:
    """The vectors are read from the document, which writes each level as `lots at price`."""
    rows = re.findall(r"^\|([^|]*)\|([^|]*)\|(.*)\| (\d+) \|$", document.PATH.read_text("utf-8"), re.MULTILINE)
    assert len(rows) == 4
    for *sides, text, checksum in rows:
        bids, asks = (
            [(Decimal(price).normalize(), int(lots), 1) for lots, price in re.findall(r"(\d+) at ([\d.]+)", side)]
            for side in sides
        )
        plain = [[(int(at) if at == int(at) else at, lots, n) for at, lots, n in side] for side in (bids, asks)]
        assert book.checksum(*plain) == int(checksum), text


def test_asyncapi_describes_every_message_and_its_reply() -> None:
    described = msgspec.json.decode(socket_document(None))
    kinds = [*get_args(requests.AnyRequest), *get_args(messages.AnySent)]
    assert {kind.__struct_config__.tag for kind in kinds} == {
        message["name"] for message in described["components"]["messages"].values()
    }
    for kind in get_args(requests.AnyRequest):
        operation = described["operations"][kind.__struct_config__.tag]
        assert operation["action"] == "receive" and operation["reply"]["messages"]
    for name, schema in described["components"]["schemas"].items():
        if schema.get("type") == "object" and name != "ErrorBody":
            untyped = [field for field, kind in schema["properties"].items() if not kind]
            assert untyped == [], name
