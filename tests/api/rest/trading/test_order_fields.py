"""REST, `/ws` and the Python client never drop a field of an order. DIFF and FIX have their own tests."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from api.base.schemas import trading as trading_schemas
from qaexchange import NewOrder
from qaexchange.codec import JSON
from qaexchange.websocket import packing
from tests.api.exchange import COPPER, Node, client, conditional, order
from tests.api.sockets import Trader


async def test_an_unknown_or_unusable_field_is_rejected_by_name(node: Node) -> None:
    await node.raise_rules()
    alice, hers = await node.add_trader("alice")
    terms = {name: value for name, value in order(hers).items() if name != "account_id"}
    cases: list[tuple[str, dict[str, Any], str]] = [
        ("submit", order(hers, stop_price=1), "stop_price"),
        ("submit", order(hers, min_volume=1), "min_volume"),
        ("submit", order(hers, gtd_day="2099-01-05"), "gtd_day"),
        ("submit?post_only=true", order(hers), "post_only"),
        ("batch", {"account_id": hers, "orders": [terms | {"stop_price": 1}]}, "stop_price"),
        ("bracket", order(hers, stop_loss=69_000, trailing=1), "trailing"),
        ("conditional", conditional(hers, post_only=True), "post_only"),
        ("conditional", conditional(hers, cancel_resting_closes=True), "cancel_resting_closes"),
        ("conditional", conditional(hers, offset="CLOSE", close_today_first=True), "close_today_first"),
    ]
    async with client(node, alice) as http, Trader.connect(node, alice) as socket:
        for path, body, name in cases:
            assert name in (await http.post(f"/api/order/{path}", json=body)).json()["error"]["message"]
        await socket.send({"type": "submit_order", **order(hers, stop_price=1)})
        assert "stop_price" in (await socket.next("error"))["error"]["message"]
        row = ["O", hers, COPPER, "BUY", "OPEN", 1, 70_000, "GFD", "mine", True]
        await socket.send({"type": "packed_orders", "id": 1, "rows": [row]})
        (reply,) = await socket.frame()
        assert reply["error"]["name"] == "BAD_REQUEST"
    assert not node.machine.orders and not node.machine.triggers.conditionals


CONDITIONS: dict[str, Any] = {
    "price_type": "BEST", "volume_condition": "ALL", "min_volume": 1, "post_only": True, "self_trade": "reject",
    "gtd_day": "2099-01-05", "deadline_ns": 1,
}  # fmt: skip


@pytest.mark.parametrize("count", [1, packing.RECORDS_MIN])
def test_the_client_packs_no_order_whose_field_a_row_lacks(count: int) -> None:
    plain = NewOrder("ACC_00000001", COPPER, "BUY", "OPEN", 1, 70_000)
    in_a_row = {"account_id", "instrument_id", "direction", "offset", "volume", "price", "time_condition"}
    assert set(NewOrder.__struct_fields__) == {*in_a_row, "client_order_id", *CONDITIONS}
    assert set(NewOrder.__struct_fields__) <= set(trading_schemas.SubmitOrder.__struct_fields__)
    assert packing.pack([plain] * count, 0, lambda: "key", JSON) is not None
    for name, value in CONDITIONS.items():
        assert packing.pack([msgspec.structs.replace(plain, **{name: value})] * count, 0, lambda: "key", JSON) is None
