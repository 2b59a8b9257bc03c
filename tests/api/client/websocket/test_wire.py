"""The messages of the trading socket."""

from __future__ import annotations

from decimal import Decimal

import msgspec
import pytest

from api.base.schemas import trading as trading_schemas
from qaexchange.models import Cancel, CancelAll, Modify, NewOrder
from qaexchange.websocket import wire
from tests.api.client.samples import account_update, frame

FULL = NewOrder(
    "ACC_00000001", "SHFE.cu2701", "SELL", "CLOSETODAY", 3, Decimal("70000.0001"), "LIMIT", "IOC", "MIN",
    min_volume=1, post_only=False, self_trade="reject", deadline_ns=2**62, client_order_id="c-1",
)  # fmt: skip


@pytest.mark.parametrize(
    ("request_", "schema"),
    [
        (FULL, trading_schemas.SubmitOrder),
        (NewOrder("ACC_00000001", "cu2701", "BUY", "OPEN", 1, price_type="MARKET"), trading_schemas.SubmitOrder),
        (Cancel("ACC_00000001", "O0000000001"), trading_schemas.CancelOrder),
        (Modify("ACC_00000001", "O0000000001", volume=2), trading_schemas.ModifyOrder),
        (CancelAll("ACC_00000001", "SHFE.cu2701"), trading_schemas.CancelAll),
    ],
)
def test_a_request_matches_the_nodes_schema_plus_type_and_id(request_, schema):
    message = msgspec.json.decode(wire.order_message(request_, 7, lambda: "made"))
    assert message.pop("id") == 7
    assert message.pop("type") in ("submit_order", "cancel_order", "modify_order", "cancel_all")
    read = trading_schemas.BodyReader(schema)(msgspec.json.encode(message))
    assert read.account_id == "ACC_00000001"


def test_a_client_order_id_is_generated_only_if_missing():
    bare = msgspec.structs.replace(FULL, client_order_id=msgspec.UNSET)
    assert msgspec.json.decode(wire.order_message(bare, 1, lambda: "made"))["client_order_id"] == "made"
    assert msgspec.json.decode(wire.order_message(FULL, 1, lambda: "made"))["client_order_id"] == "c-1"


def test_a_price_is_written_exactly():
    assert b'"price":70000.0001,' in wire.order_message(FULL, 1, str)


def test_a_non_request_is_rejected():
    with pytest.raises(TypeError, match="not an order request"):
        wire.order_message("buy", 1, str)


def test_an_array_is_read_as_its_messages_in_order():
    decoder = wire.MessageDecoder(events=True)
    reply = {"type": "order_response", "id": 1, "success": True, "data": {}, "error": None, "receipt": None}
    first, second = decoder.decode(frame(reply, reply | {"id": 2}))
    assert (first.id, second.id) == (1, 2)


def test_private_events_are_skipped_when_disabled():
    (message,) = wire.MessageDecoder(events=False).decode(frame(account_update(9, 8)))
    assert isinstance(message, wire.SkippedAccount)


def test_unknown_message_types_are_counted_and_skipped():
    decoder = wire.MessageDecoder(events=True)
    messages = decoder.decode(frame({"type": "weather", "sun": 1}, account_update(9, 8)))
    assert [type(message) for message in messages] == [wire.AccountEvent]
    assert decoder.ignored == 1
    assert decoder.decode(frame({"type": "weather"})) == []
    assert decoder.ignored == 2


@pytest.mark.parametrize("bad", [b"", b"{", b"[1]", b'{"id":1}', b'{"type":"auth_response"}', b'{"type":7}'])
def test_an_invalid_message_raises(bad):
    with pytest.raises(msgspec.DecodeError):
        wire.MessageDecoder(events=True).decode(bad)
