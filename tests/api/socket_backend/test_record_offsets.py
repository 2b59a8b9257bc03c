"""Compiled code reads packed records at named offsets, which must agree with `qaexchange.bodies.packed`."""

from __future__ import annotations

from struct import Struct, calcsize
from types import ModuleType

import pytest

from api.socket_backend import records
from api.socket_backend.publishing import saved_orders
from qaexchange.bodies import packed


@pytest.mark.parametrize(
    ("module", "record", "fields"),
    [
        (saved_orders, packed.ORDER, ["GROUP", "NUMBER", "PRICE", "VOLUME", "LEFT", "FILLED_COST", "INSERT_TIME"]),
        (records, packed.REQUEST, ["GROUP", "VOLUME", "VALUE"]),
    ],
    ids=["order", "request"],
)
def test_the_named_offsets_match_the_format(module: ModuleType, record: Struct, fields: list[str]) -> None:
    byte_order, codes = record.format[0], record.format[1:]
    assert len(fields) == len(codes)
    expected = {f"{field}_AT": calcsize(byte_order + codes[:index]) for index, field in enumerate(fields) if index}
    assert {name: value for name, value in vars(module).items() if name.endswith("_AT")} == expected
    assert record.size == module.RECORD_BYTES
