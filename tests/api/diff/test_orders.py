"""DIFF orders and cancels, including how rejections are reported."""

from __future__ import annotations

from decimal import Decimal

import pytest

from consensus.errors import OutcomeUnknown, Overloaded
from tests.api.client.websocket.test_outcomes import until
from tests.api.diff.client import Client
from tests.api.exchange import COPPER, Node

pytestmark = pytest.mark.usefixtures("server")
IOC = {"time_condition": "IOC"}


async def test_order_lifecycle(node: Node) -> None:
    await node.add_trader("alice")
    await node.add_trader("bob")
    async with Client.trader(node, "alice") as alice, Client.trader(node, "bob") as bob:
        await alice.insert("PYSDK_insert_1", volume=3)
        order = await alice.order("PYSDK_insert_1", "ALIVE")
        assert order["exchange_order_id"] and order["insert_date_time"] > 10**18
        assert (order["user_id"], order["order_id"], order["exchange_id"]) == ("alice", "PYSDK_insert_1", "SHFE")
        assert (order["instrument_id"], order["direction"], order["offset"]) == ("cu2701", "BUY", "OPEN")
        assert (order["volume_orign"], order["volume_left"], order["limit_price"]) == (3, 3, 70_000)
        assert (order["price_type"], order["time_condition"], order["volume_condition"]) == ("LIMIT", "GFD", "ANY")
        assert order["frozen_margin"] == alice.mine("accounts", "CNY", "frozen_margin") == 105_000
        await bob.insert("his", direction="SELL", volume=2)
        await alice.until(lambda: order["volume_left"] == 1)
        (trade,) = alice.mine("trades").values()
        assert (trade["order_id"], trade["volume"], trade["price"]) == ("PYSDK_insert_1", 2, 70_000)
        assert (trade["user_id"], trade["direction"], trade["offset"]) == ("alice", "BUY", "OPEN")
        assert trade["commission"] == alice.mine("accounts", "CNY", "commission") == 35
        position = alice.mine("positions", COPPER)
        assert (position["pos_long_today"], position["pos_long_his"], position["open_price_long"]) == (2, 0, 70_000)
        await alice.cancel("PYSDK_insert_1")
        order = await alice.order("PYSDK_insert_1")
        assert (order["volume_left"], order["last_msg"]) == (1, "已撤单")
        assert alice.mine("accounts", "CNY", "frozen_margin") == 0


REFUSED = [
    ({"volume": 0}, "实际为 0"),
    ({"volume": -1}, "实际为 -1"),
    ({"volume": 1.5}, "不是整数手数"),
    ({"volume": 501}, "500"),
    ({"volume": 10**30}, "volume"),
    ({"limit_price": 70_005.0}, "70000 和 70010"),
    ({"limit_price": 70_000.1}, "最小变动价位"),
    ({"limit_price": 1e300}, "limit_price"),
    ({"limit_price": -70_000}, ""),
    ({"limit_price": 0}, ""),
    ({"limit_price": 90_000.0}, ""),
    ({"limit_price": None}, "limit_price"),
    ({"direction": "UP"}, "direction"),
    ({"offset": "SIDEWAYS"}, "offset"),
    ({"offset": "CLOSE"}, ""),
    ({"offset": "CLOSETODAY", "direction": "SELL"}, ""),
    ({"price_type": "SOMEHOW"}, "price_type"),
    ({"time_condition": "SOON"}, "time_condition"),
    ({"instrument_id": "cu1801"}, "SHFE.cu1801"),
    ({"exchange_id": "NYSE"}, "NYSE.cu2701"),
    ({"instrument_id": ""}, ""),
    ({"volume": 400}, ""),
    ({"user_id": "bob"}, "bob"),
    ({"user_id": "alicex"}, "alicex"),
]  # (changed fields, expected text in the rejection)


async def test_a_rejected_order_finishes_with_the_reason(node: Node) -> None:
    await node.add_trader("alice")
    await node.add_trader("bob")
    async with Client.trader(node, "alice") as client:
        for number, (changes, reported) in enumerate(REFUSED):
            await client.insert(f"o{number}", **changes)
            order = await client.order(f"o{number}")
            assert (order["exchange_order_id"], order["volume_left"]) == ("", order["volume_orign"]), changes
            assert reported in order["last_msg"], changes
            notification = await client.notified("下单失败", reported)
            assert notification["level"] == "WARNING" and notification["code"] > 0
        assert client.mine("accounts", "CNY", "available") == 10_000_000


async def test_an_invalid_order_id_is_rejected(node: Node) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        for order_id in ("", "x" * 129, "x" * 512, "x" * 513):
            await client.insert(order_id)
            await client.notified("order_id")


async def test_float_error_in_prices_is_rounded_away(node: Node) -> None:
    """Expressions such as 0.2 * 19000.6 / 0.2 are off by less than a millionth of a tick."""
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        index = {"exchange_id": "CFFEX", "instrument_id": "IF2701"}
        for number, price in enumerate((3_800.2000000000003, 3_800.1999999999998, 3_800.2, 3_800)):
            await client.insert(f"o{number}", **index, limit_price=price)
            told = (await client.order(f"o{number}", "ALIVE"))["limit_price"]
            assert told == (Decimal("3800.2") if number < 3 else 3_800)


@pytest.mark.integration
async def test_tqsdk_order_types(node: Node) -> None:
    await node.add_trader("alice")
    await node.add_trader("bob")
    async with Client.trader(node, "alice") as alice, Client.trader(node, "bob") as bob:

        async def offered(name: str) -> None:
            await bob.insert(name, direction="SELL", volume=2)
            await bob.order(name, "ALIVE")

        await alice.insert("fak", **IOC)
        order = await alice.order("fak")
        assert (order["volume_left"], order["exchange_order_id"] != "", order["last_msg"][:3]) == (1, True, "已撤单")
        await offered("b1")
        await alice.insert("fok", volume=3, volume_condition="ALL", **IOC)
        assert (await alice.order("fok"))["volume_left"] == 3
        for number, kind in enumerate(("ANY", "BEST", "FIVELEVEL")):
            await alice.insert(kind, price_type=kind, limit_price=None, volume=2, **IOC)
            order = await alice.order(kind)
            assert (order["volume_left"], order["price_type"], order["limit_price"]) == (0, kind, "-")
            await offered(f"b{number + 2}")


async def test_an_order_id_is_an_idempotency_key(node: Node) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        for _ in range(3):
            await client.insert("o")
        await client.order("o", "ALIVE")
        await client.insert("o")  # identical resend
        await client.insert("o", volume=2)  # same id, different order
        await client.notified("下单失败")
        order = client.mine("orders", "o")
        assert (order["status"], order["volume_orign"]) == ("ALIVE", 1)
        assert [*client.mine("orders")] == ["o"]
        assert client.mine("accounts", "CNY", "frozen_margin") == 35_000


async def test_reusing_an_id_in_flight_keeps_the_first_order(node: Node) -> None:
    """The second order is rejected, and the first stays live and can be cancelled."""
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        for changes, reported in (({"volume": 2}, "o"), ({"limit_price": 70_001}, "最小变动价位")):
            await client.insert("o")
            await client.insert("o", **changes)
            await client.notified("下单失败", reported)
            assert client.mine("orders", "o", "status") != "FINISHED"
        await client.insert("p")
        await client.insert("p", limit_price=70_001)
        await client.cancel("p")
        assert (await client.order("p"))["last_msg"] == "已撤单"


async def test_a_rejected_id_cannot_be_reused(node: Node) -> None:
    """The client already shows that order as finished."""
    await node.add_trader("alice", cash=0)
    async with Client.trader(node, "alice") as client:
        await client.insert("o")
        first = await client.order("o")
        await client.insert("o")
        await client.insert("p")
        await client.order("p")
        assert client.mine("orders", "o") == first


async def test_a_cancel_sent_before_the_order_commits(node: Node) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        await client.insert("o")
        await client.cancel("o")
        order = await client.order("o")
        assert order["exchange_order_id"] and order["last_msg"] == "已撤单"


async def test_cancelling_an_unknown_or_finished_order(node: Node) -> None:
    """Without a response, the client would show an order lost in a disconnect as live forever."""
    await node.add_trader("alice")
    await node.add_trader("bob")
    async with Client.trader(node, "alice") as alice, Client.trader(node, "bob") as bob:
        await alice.cancel("lost")
        assert (await alice.order("lost"))["exchange_order_id"] == ""
        await alice.insert("hers")
        number = (await alice.order("hers", "ALIVE"))["exchange_order_id"]
        for order_id in ("hers", number):
            await bob.cancel(order_id)
            assert (await bob.order(order_id))["exchange_order_id"] == ""
        await bob.cancel("hers", user_id="alice")
        await bob.notified("撤单失败", "alice")
        assert node.machine.orders[1].alive
        await alice.cancel("hers", user_id="alice.sub")
        await alice.order("hers")
        await alice.cancel("hers")
        await alice.notified("撤单失败", "的委托已结束")


@pytest.mark.integration
async def test_all_sessions_of_a_user_see_the_same_data(node: Node) -> None:
    _, account_id = await node.add_trader("alice")
    await node.add_trader("bob")
    async with (
        Client.trader(node, "alice") as first,
        Client.trader(node, "alice", "/td") as second,
        Client.trader(node, f"alice/{account_id}", "/td") as third,
        Client.trader(node, "bob") as bob,
    ):
        await first.insert("o", volume=5)
        for other in (second, third):
            await other.order("o", "ALIVE")
        await bob.insert("b", direction="SELL", volume=5)
        await bob.order("b")
        orders = [await client.order("o") for client in (first, second, third)]
        assert orders[0] == orders[1] == orders[2] | {"user_id": "alice"}
        await second.insert("o2")
        await first.order("o2", "ALIVE")
        await first.cancel("o2")
        for other in (first, third):
            await other.order("o2")
        async with Client.trader(node, "alice", "/td") as late:
            for order_id, order in late.mine("orders").items():
                assert order == first.mine("orders", order_id)
            assert late.mine("trades") == first.mine("trades")
            assert late.mine("positions") == first.mine("positions")


async def test_a_rejection_is_wholly_chinese(node: Node) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        await client.insert("o", volume=1.5)
        assert (await client.order("o"))["last_msg"].endswith("：volume 1.5 不是整数手数")


async def test_a_cancel_with_an_unknown_outcome_is_not_called_failed(node: Node, monkeypatch) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as alice:
        await alice.insert("one")
        await alice.order("one", "ALIVE")
        propose = node.replica.propose
        lose_result = lambda commands, done: propose(commands, lambda _: done(OutcomeUnknown("timed out")))  # noqa: E731
        monkeypatch.setattr(node.replica, "propose", lose_result)
        await alice.cancel("one")
        notice = await alice.notified("结果未知")
        assert notice["content"].startswith("撤单: ")
        await alice.order("one", "FINISHED")


@pytest.mark.parametrize(("cash", "status"), [(1_000_000, "ALIVE"), (0, "FINISHED")])
async def test_a_busy_node_lets_the_first_copy_of_a_resent_order_decide(node: Node, monkeypatch, cash, status) -> None:
    await node.add_trader("alice", cash=cash)
    async with Client.trader(node, "alice") as old, Client.trader(node, "alice") as new:
        with node.holding() as held:
            await old.insert("one")
            await until(lambda: held)
            monkeypatch.setattr(node.replica, "check_admission", lambda *_, **__: Overloaded(9, 9, 20))
            await new.insert("one")
            notice = await new.notified("下单")
            assert new.mine("orders", "one") is None
            assert "失败" not in notice["content"]
        order = await new.until(lambda: new.mine("orders", "one"))
        assert order["status"] == status
        assert cash or "资金不足" in order["last_msg"]
