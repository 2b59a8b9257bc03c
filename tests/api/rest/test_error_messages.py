"""Error messages name the rejected value, in both languages and on every path."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from api.access.identity import api_keys
from api.base.errors import Refused
from node.exchange import rejects
from node.exchange.commands import RaiseRules
from node.exchange.types import Role
from tests.api.exchange import Node, client, exchange, order
from tests.api.sockets import Trader

OUTSIDE = "price 80000 is outside [63000, 77000] of SHFE.cu2701"


async def test_a_refused_price_reads_the_same_everywhere(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(RaiseRules(2))
        alice, account = await node.add_trader("alice")
        asked = order(account, price=80_000, client_order_id="high")
        async with client(node, alice) as http:
            answers = [
                await http.post("/api/order/submit", json=asked),
                await http.post("/api/order/submit", json=asked),  # a retry returns the stored rejection
                await http.post("/api/order/submit?dry_run=true", json=asked),
                await http.get(f"/api/order/by-client-id/{account}/high"),
            ]
            for answer in answers:
                assert answer.json()["error"]["message"].endswith(f": {OUTSIDE}")
            sql = "SELECT detail FROM orders WHERE code IS NOT NULL"
            rows = await http.post("/api/data/query", json={"query_type": {"Sql": {"query": sql}}})
            assert rows.json()["data"]["data"] == [[OUTSIDE]]
        async with Trader.connect(node, alice) as socket:
            reply = await socket.ask(type="submit_order", **asked | {"client_order_id": "again"})
            assert reply["error"]["message"].endswith(f": {OUTSIDE}")


@pytest.mark.parametrize(
    ("change", "detail"),
    [
        ({"price": 70_005}, "最小变动价位为 10，与 70005 最接近的有效价格是 70000 和 70010"),
        ({"price": None}, "限价单必须填写价格"),
        ({"volume": "many"}, "字段 volume 的值无效"),
        ({"colour": "red"}, "不支持字段 colour"),
        ({"instrument_id": "zz9999"}, "zz9999"),
    ],
)
async def test_validation_errors_have_details_in_chinese(node: Node, change: dict, detail: str) -> None:
    alice, account = await node.add_trader("alice")
    async with client(node, alice) as http:
        response = await http.post("/api/order/submit", json=order(account) | change)
    assert response.json()["error"]["message_zh"].partition("：")[2] == detail


def test_the_chinese_detail_hides_an_api_key() -> None:
    key = api_keys.make("U00000001", os.urandom).text
    assert key not in Refused(rejects.USER_NOT_FOUND, key, zh=key).body.message_zh


async def test_a_short_password_and_a_name_in_place_of_an_id_are_explained(node: Node) -> None:
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    async with client(node, root) as http:
        short = (await http.post("/api/auth/register", json={"username": "ada", "password": "short"})).json()["error"]
        named = (await http.post("/admin/deposit", json={"user_id": "carol", "amount": 1})).json()["error"]
    assert short["message"] == "password: must have at least 8 characters"
    assert short["message_zh"].endswith("password 至少 8 个字符")
    assert "user_id 'carol' (an id, not a name)" in named["message"]
