"""Nanosecond times survive a round trip through a client with binary64 numbers, such as JavaScript."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest
from websockets.trio.client import connect

from api.base.schemas import big_integers
from node.exchange.types import Role
from tests.api.exchange import COPPER, Node, client, order

MOST = big_integers.EXACT_MAX
AS_TEXT: Any = ["qaexchange.json.big-integers-as-text"]


def from_javascript(text: str) -> Any:
    """Parse JSON as JavaScript does, rounding integers to binary64."""
    return json.loads(text, parse_int=lambda digits: int(float(digits)))


def with_bigint(value: Any) -> Any:
    """Convert digit strings to integers, as BigInt() does."""
    if isinstance(value, dict):
        return {name: with_bigint(each) for name, each in value.items()}
    if isinstance(value, list):
        return [with_bigint(each) for each in value]
    return int(value) if isinstance(value, str) and big_integers.read(value) is not None else value


async def test_responses_use_strings_only_on_request(node: Node) -> None:
    alice, account = await node.add_trader("alice", role=Role.ADMIN)
    bob, other = await node.add_trader("bob")
    async with client(node, alice) as http, client(node, bob) as his:
        for number in range(3):
            body = order(account, client_order_id=f'1797728548885477681, "{number}"', price=70_010)
            assert (await http.post("/api/order/submit", json=body)).status_code == 200
        await his.post("/api/order/submit", json=order(other, direction="SELL", volume=2))
        sql = {"query_type": {"Sql": {"query": "SELECT timestamp, price FROM fills"}}}
        for path in (
            f"/api/account/{account}?",
            f"/api/account/{account}/qifi?",
            f"/api/order/account/{account}?past=true&",
            f"/api/trades/account/{account}?",
            f"/api/data/history/ticks?instrument_id={COPPER}&",
            "/api/data/export?table=fills&format=json&",
            "/api/announcements/1?",
        ):
            plain = (await http.get(path)).text
            text = (await http.get(f"{path}big_integers=text")).text
            assert without_id(with_bigint(from_javascript(text))) == without_id(json.loads(plain)), path
            if "announcements" not in path:
                assert re.search(r"[:,[]\d{19}[],}]", plain), f"{path} holds no time"
        answered = (await http.post("/api/data/query?big_integers=text", json=sql)).text
        assert (
            with_bigint(from_javascript(answered))["data"]["data"]
            == ((await http.post("/api/data/query", json=sql)).json()["data"]["data"])
        )


def without_id(answer: Any) -> Any:
    if isinstance(answer, dict):
        answer = {name: value for name, value in answer.items() if name != "request_id"}
        if isinstance(answer.get("data"), dict):
            answer["data"].pop("elapsed_ms", None)
    return answer


async def test_the_time_is_exact_and_an_unknown_format_is_rejected(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with client(node, alice) as http:
        told = from_javascript((await http.get("/api/time?big_integers=text")).text)["data"]
        assert abs(int(told["time_ns"]) - node.clock.wall_ns()) < 60 * 10**9
        assert isinstance((await http.get("/api/time?colour=red")).json()["data"]["time_ns"], int)
        for path in ("/api/time", "/api/announcements"):
            refused = await http.get(f"{path}?big_integers=words")
            assert refused.status_code == 400 and "text" in refused.json()["error"]["message"], path


async def test_the_javascript_subprotocol_uses_strings(node: Node) -> None:
    """Replies and pushed events use strings, and a time sent back as a string keeps its value."""
    alice, account = await node.add_trader("alice")
    async with connect(node.ws_url, subprotocols=AS_TEXT, proxy=None) as socket:
        assert socket.subprotocol == AS_TEXT[0]
        await socket.send(json.dumps({"type": "auth", "token": node.token(alice)}))
        assert from_javascript(await socket.recv())["success"]
        message = order(account, type="submit_order")
        for deadline_ns, came in ((node.machine.time_ns, "Cancelled"), (node.machine.time_ns + 10**12, "Accepted")):
            await socket.send(json.dumps(message | {"deadline_ns": str(deadline_ns)}))
            answers = {}
            while "order_response" not in answers or "order_status" not in answers:
                answer = from_javascript(await socket.recv())
                answers[answer["type"]] = answer
            reply, status = answers["order_response"], answers["order_status"]
            assert reply["data"]["status"] == came, reply
            assert reply["receipt"]["ts_ns"] == status["insert_time_ns"] == str(node.machine.time_ns)
            assert status["price"] == 70_000


@pytest.mark.parametrize("text", ["1", str(MOST), "01797728548885477681", "1e30", ""])
async def test_a_safe_integer_is_not_accepted_as_a_string(node: Node, text: str) -> None:
    alice, account = await node.add_trader("alice")
    async with client(node, alice) as http:
        refused = await http.post("/api/order/submit", json=order(account, deadline_ns=text))
        assert refused.status_code == 400 and "deadline_ns" in refused.json()["error"]["message"]


def test_only_unsafe_integers_become_strings() -> None:
    values = [0, MOST, -MOST, MOST + 1, -MOST - 1, 1.5, True, None, {"a": 2**63}, "9007199254740993"]
    assert json.loads(big_integers.encode(values)) == [
        0, MOST, -MOST, str(MOST + 1), str(-MOST - 1), 1.5, True, None, {"a": str(2**63)}, "9007199254740993",
    ]  # fmt: skip
    assert big_integers.rewritten(b',[9007199254740993,1.10,"9007199254740993,"]') == (
        b',["9007199254740993",1.10,"9007199254740993,"]'
    )
