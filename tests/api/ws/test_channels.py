"""The tick, K-line, announcement and change channels, and the handling of slow readers."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
import trio

from api.transport.sockets import klines
from api.ws import subscriptions
from node.exchange.commands import (
    AdvanceClock,
    CancelOrder,
    ForceLiquidate,
    PlaceConditional,
    PlaceOrder,
    PublishAnnouncement,
    WithdrawAnnouncement,
)
from node.exchange.types import Role
from node.views.candles import Bar
from tests.api.exchange import COPPER, INDEX_FUTURE, Node, client, conditional, order
from tests.api.sockets import Trader

pytestmark = pytest.mark.usefixtures("server")


async def trade(node: Node, price: int, volume: int = 1) -> None:
    """Make two traders trade at a price."""
    for name, direction in (("buyer", "BUY"), ("seller", "SELL")):
        known = node.machine.usernames.get(name)
        user, account = (
            (known.user_id, next(iter(known.accounts))) if known is not None else await node.add_trader(name)
        )
        async with Trader.connect(node, user) as trader:
            body = order(account, direction=direction, price=price, volume=volume)
            assert (await trader.ask(type="submit_order", **body))["success"]


async def test_a_tick_has_the_best_prices_and_daily_statistics(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        await reader.ask(type="subscribe", channels=["tick"], instruments=["cu2701"])
        first = await reader.hear("tick")
        assert (first["bid_price"], first["bid_volume"], first["last_price"]) == (None, 0, 70_000)
        await reader.ask(type="submit_order", **order(account, price=69_990, volume=2))
        await reader.ask(type="submit_order", **order(account, price=69_980))  # behind the best: nothing to publish
        await trade(node, 70_010)
        told = [await reader.hear("tick") for _ in range(3)]
        assert [(t["bid_price"], t["bid_volume"]) for t in told] == [(69_990, 2), (70_010, 1), (69_990, 2)]
        assert (told[-1]["last_price"], told[-1]["volume"], told[-1]["high"]) == (70_010, 1, 70_010)


@pytest.mark.integration
async def test_a_bar_is_sent_while_it_changes_and_again_when_it_closes(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(klines, "PUBLISH_INTERVAL_S", 0.02)
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        wanted = {"channels": ["kline"], "instruments": [COPPER]}
        assert (await reader.ask(type="subscribe", period="3s", **wanted))["success"]
        assert (await reader.ask(type="subscribe", period="1d", **wanted))["success"]
        await trade(node, 70_010)
        bars = [await reader.hear("kline"), await reader.hear("kline")]
        assert {bar["period"] for bar in bars} == {"3s", "1d"}
        assert all((bar["open"], bar["volume"], bar["closed"]) == (70_010, 1, False) for bar in bars)
        await trade(node, 70_050, 2)
        volume = 0
        with trio.fail_after(100):
            while volume < 3:  # one or two short bars, each closed by the first entry after its end
                await node.apply(AdvanceClock())
                await trio.sleep(0.2)
                await reader.ask(type="ping")
                for bar in reader.taken("kline"):
                    if bar["closed"] and bar["period"] == "3s":
                        assert bar["start_ns"] % (3 * 10**9) == 0
                        volume += bar["volume"]
        await reader.ask(type="unsubscribe", channels=["kline"])
        assert node.applied.candles.closed is None, "no subscriber is left"


@pytest.mark.integration
async def test_a_failing_kline_feed_closes_only_its_subscribers(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(klines, "PUBLISH_INTERVAL_S", 0.01)
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader, Trader.connect(node, alice) as other:
        for socket, period in ((reader, "3s"), (other, "1d")):
            await socket.ask(type="subscribe", channels=["kline"], instruments=[COPPER], period=period)
        publish = klines.KlineFeed.publish

        def fail(feed: klines.KlineFeed, closed: Sequence[Bar]) -> None:
            if feed.period == 3:
                raise ZeroDivisionError
            publish(feed, closed)

        monkeypatch.setattr(klines.KlineFeed, "publish", fail)
        assert await reader.closed() == 1011
        await trade(node, 70_010)
        assert (await other.hear("kline"))["open"] == 70_010


@pytest.mark.integration
async def test_an_announcement_is_sent_when_published_and_when_withdrawn(node: Node) -> None:
    alice, _ = await node.add_trader("alice", role=Role.READ_ONLY)
    async with Trader.connect(node, alice) as reader:
        assert (await reader.ask(type="subscribe", channels=["announcements"]))["success"]
        await node.apply(PublishAnnouncement("Maintenance", "Tonight.", 1, 3))
        told = await reader.hear("announcement")
        assert (told["title"], told["priority"], told["is_active"]) == ("Maintenance", "urgent", True)
        await node.apply(WithdrawAnnouncement(1))
        assert (await reader.hear("announcement"))["is_active"] is False


async def test_a_skipped_subscriber_gets_the_current_state(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        await reader.ask(type="subscribe", channels=["tick", "last_price"], instruments=[COPPER])
        await reader.hear("tick")
        await reader.hear("last_price")
        monkeypatch.setattr(subscriptions.Subscriptions, "congested", True)
        await trade(node, 70_010)
        monkeypatch.undo()
        while (await reader.hear("tick"))["volume"] != 1:
            pass
        await trade(node, 70_020)
        while (await reader.hear("last_price"))["last_price"] != 70_020:
            pass


async def test_a_subscriber_gets_every_change_of_its_conditional_orders(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    async with (
        Trader.connect(node, alice) as watcher,
        Trader.connect(node, alice) as other,
        client(node, alice) as http,
    ):
        reported = await watcher.ask(type="subscribe", channels=["conditional"])
        assert reported["data"]["instruments"] == []
        before = reported["data"]["event_seq"]
        placed = (await http.post("/api/order/conditional", json=conditional(hers))).json()
        told = await watcher.hear("conditional_order")
        assert told.pop("type") == "conditional_order"
        assert told.pop("log_index") == placed["receipt"]["log_index"]
        assert told.items() <= placed["data"].items()
        await http.delete(f"/api/order/conditional/{told['conditional_order_id']}")
        assert (await watcher.hear("conditional_order"))["status"] == "CANCELLED"
        await node.apply(PlaceConditional(his, COPPER, 1, 0, 1, 0, 7_000, 2, 0, 7_010))
        assert (await watcher.ask(type="ping"), watcher.taken("conditional_order"))[1] == [], "somebody else's"
        assert (await watcher.ask(type="unsubscribe", channels=["conditional"]))["data"]["event_seq"] == before
        await http.post("/api/order/conditional", json=conditional(hers))
        for socket in (watcher, other):
            await socket.ask(type="ping")
            assert (socket.taken("conditional_order"), socket.pushed) == ([], [])


@pytest.mark.integration
async def test_a_conditional_order_reports_its_resulting_order_or_its_failure(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    async with Trader.connect(node, alice) as watcher:
        await watcher.ask(type="subscribe", channels=["conditional"])
        await trade(node, 70_000)
        await node.apply(
            PlaceConditional(hers, COPPER, 1, 0, 1, 0, 7_000, 2, 0, 7_010),
            PlaceConditional(hers, COPPER, -1, 1, 1, 0, 7_000, 2, 0, 7_010),
        )
        assert [(await watcher.hear("conditional_order"))["status"] for _ in range(2)] == ["PENDING"] * 2
        await trade(node, 70_100)
        triggered, failed = [await watcher.hear("conditional_order") for _ in range(2)]
        assert (triggered["status"], failed["status"]) == ("TRIGGERED", "FAILED")
        assert triggered["result_order_id"] and failed["error_code"]
    while node.hub.sockets:  # noqa: ASYNC110 (no event tells it)
        await trio.sleep(0.01)
    assert not node.hub.changes._watchers, "no subscriber is left"


async def test_only_an_administrator_can_follow_all_orders(node: Node) -> None:
    _, hers = await node.add_trader("alice")
    trader, _ = await node.add_trader("bob")
    officer, _ = await node.add_trader("officer", role=Role.RISK_MANAGER)
    await node.apply(INDEX_FUTURE)
    async with (
        Trader.connect(node, officer) as every,
        Trader.connect(node, officer, packed=True) as some,
        Trader.connect(node, trader) as none,
    ):
        for channel in ("orders", "risk"):
            assert (await none.ask(type="subscribe", channels=[channel]))["error"]["name"] == "PERMISSION_DENIED"
        await every.ask(type="subscribe", channels=["orders"])
        await every.ask(type="subscribe", channels=["orders"], instruments=[COPPER])  # still sent only once
        await some.ask(type="subscribe", channels=["orders"], instruments=["IF2701"])
        await node.apply(PlaceOrder(hers, COPPER, 1, 0, 2, 0, 7_000), PlaceOrder(hers, COPPER, -1, 0, 2, 0, 7_001))
        await node.apply(PlaceOrder(hers, "CFFEX.IF2701", 1, 0, 1, 0, 19_000))
        told = [await every.hear("order") for _ in range(3)]
        assert [(one["account_id"], one["status"], one["volume_left"]) for one in told] == [
            (hers, "Accepted", 2), (hers, "Accepted", 2), (hers, "Accepted", 1),
        ]  # fmt: skip
        assert told[0]["log_index"] == told[1]["log_index"] < told[2]["log_index"]
        assert (await some.hear("order"))["order_id"] == told[2]["order_id"]
        await every.ask(type="unsubscribe", channels=["orders"])
        await node.apply(CancelOrder(hers, 3))
        assert (await some.hear("order"))["status"] == "Cancelled"
        for socket in (every, some, none):
            await socket.ask(type="ping")
            assert (socket.taken("order"), socket.pushed) == ([], [])


async def test_an_administrator_gets_alerts_and_every_liquidation_step(node: Node) -> None:
    """The messages match the REST responses."""
    _, hers = await node.add_trader("alice", cash=120_000)
    _, his = await node.add_trader("bob")
    officer, _ = await node.add_trader("officer", role=Role.RISK_MANAGER)
    async with Trader.connect(node, officer) as watcher, client(node, officer) as http:
        await watcher.ask(type="subscribe", channels=["risk"])
        await node.apply(PlaceOrder(his, COPPER, -1, 0, 3, 0, 7_000), PlaceOrder(hers, COPPER, 1, 0, 3, 0, 7_000))
        await node.apply(AdvanceClock())
        alert = await watcher.hear("alert")
        (kept,) = (await http.get("/admin/risk/alerts")).json()["data"]["alerts"]
        assert alert == kept | {"type": "alert", "log_index": alert["log_index"]}
        await node.apply(PlaceOrder(his, COPPER, 1, 0, 1, 0, 6_990))
        await node.apply(ForceLiquidate(hers, "a test"))
        assert (await watcher.hear("liquidation"))["status"] == "running"
        await node.apply(AdvanceClock())
        while (told := await watcher.hear("liquidation"))["closed_volume"] != 1:
            pass
        await node.apply(PlaceOrder(his, COPPER, 1, 0, 2, 0, 7_000))
        while (told := await watcher.hear("liquidation"))["closed_volume"] != 3:
            pass
        while told["status"] == "running":
            await node.apply(AdvanceClock())
            told = await watcher.hear("liquidation")
        (kept,) = (await http.get("/admin/risk/liquidation")).json()["data"]["liquidations"]
        assert told == kept | {"type": "liquidation", "log_index": told["log_index"]}


async def test_a_second_subscriber_gets_no_bar_that_closed_before_it(node, monkeypatch):
    monkeypatch.setattr(klines, "PUBLISH_INTERVAL_S", 0.01)
    alice, _ = await node.add_trader("alice")
    wanted = {"type": "subscribe", "channels": ["kline"], "instruments": [COPPER], "period": "1d"}
    async with Trader.connect(node, alice) as first, Trader.connect(node, alice) as second:
        await first.ask(**wanted)
        with monkeypatch.context() as paused:
            paused.setattr(klines.Klines, "publish", lambda _: None)
            await trade(node, 70_010)
            while node.applied.candles.current(COPPER, 86_400) is None:
                await trio.lowlevel.checkpoint()
            node.applied.candles.close_day()
            await second.ask(**wanted)
        await trade(node, 70_020)
        assert (await first.hear("kline"))["closed"]
        assert (await second.hear("kline"))["open"] == 70_020


async def test_a_slow_subscriber_gets_every_closed_bar(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        await reader.ask(type="subscribe", channels=["kline"], instruments=[COPPER], period="3s")
        monkeypatch.setattr(subscriptions.Subscriptions, "congested", True)
        for volume in (1, 2, 3):
            await trade(node, 70_010, volume)
            node.clock.offset_ns += 4 * 10**9
        await node.apply(AdvanceClock())
        closed = []
        while len(closed) < 3:
            bar = await reader.hear("kline")
            if bar["closed"]:
                closed.append(bar["volume"])
        assert closed == [1, 2, 3]
