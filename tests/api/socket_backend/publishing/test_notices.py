"""Margin calls, liquidations, expiries and failed stops reach the account's owner on every protocol."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from api.socket_backend.publishing import notices
from node.exchange.commands import (
    AddEntrant,
    AdvanceClock,
    CreateContest,
    Deposit,
    ForceLiquidate,
    PlaceConditional,
    PlaceOrder,
    SetSchedule,
)
from node.exchange.events import LiquidationEnded, PositionExpired, RiskAlerted
from node.exchange.funds.risk_monitor import ROUND_NS
from node.exchange.types import LiquidationState, RiskLevel
from qaexchange import NoticeEvent
from tests.api.client.websocket.test_socket import socket
from tests.api.diff.client import Client
from tests.api.diff.market import newest_exchange
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, YUAN, Node, client
from tests.api.sockets import Trader


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    async with newest_exchange(tmp_path) as cluster:
        yield await cluster.leader()


async def assess_risk(node: Node) -> None:
    node.clock.offset_ns += ROUND_NS
    await node.apply(AdvanceClock())


async def open_three_lots(node: Node, buyer: str, seller: str) -> None:
    await node.apply(PlaceOrder(seller, COPPER, -1, 0, 3, 0, 7_000), PlaceOrder(buyer, COPPER, 1, 0, 3, 0, 7_000))
    await assess_risk(node)


async def test_a_margin_call_and_its_end_reach_only_the_owner(node: Node) -> None:
    alice, hers = await node.add_trader("alice", cash=120_000)
    bob, his = await node.add_trader("bob")
    async with Trader.connect(node, alice) as owner, Trader.connect(node, bob) as other:
        for trader in (owner, other):
            await trader.ask(type="subscribe", channels=["notices"])
        await open_three_lots(node, hers, his)
        call = await owner.hear("notice")
        assert (call["kind"], call["level"], call["account_id"]) == ("margin_call", "warning", hers)
        assert "margin 105,000.00, equity 119,947.50, margin ratio 87.54%" in call["message"]
        assert "风险度 87.54%" in call["message_zh"]
        await node.apply(Deposit(hers, 100_000 * YUAN))
        await assess_risk(node)
        assert (await owner.hear("notice"))["kind"] == "margin_call_ended"
        await other.ask(type="ping")
        assert not other.taken("notice")


async def test_a_contest_entrant_is_not_told_to_deposit(node: Node) -> None:
    alice, own = await node.add_trader("alice")
    await node.apply(CreateContest("cup", 100_000 * YUAN, by=alice), AddEntrant(1, alice, "Alice", "007"))
    entered = node.machine.contests.by_id[1].entrants[alice].account.account_id
    kept = node.hub.changes.notices
    for index, account in enumerate((own, entered)):
        call = RiskAlerted(1, account, RiskLevel.HIGH, RiskLevel.NORMAL, 90 * YUAN, 100 * YUAN)
        kept.observe(index, [call, LiquidationEnded(1, account, LiquidationState.DEFICIT, 0, -YUAN, 0)])
    found = kept.recent(alice)
    assert [(one.message.partition(". ")[2], one.message_zh.partition("。")[2]) for one in found] == [
        ("Deposit funds or reduce your positions to avoid liquidation.", "请及时入金或减仓，以免被强行平仓。"),
        ("Your equity is negative; deposit funds.", "账户已穿仓，请入金补足。"),
        ("Reduce your positions to avoid liquidation.", "请及时减仓，以免被强行平仓。"),
        ("Your equity is negative.", "账户已穿仓。"),
    ]


async def test_a_holder_hears_of_scheduled_terms_and_clients_see_them(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    steps = ((node.machine.trading_day, 205_000_000, 0, 1_000),)
    await node.apply(SetSchedule(COPPER, steps, (30_000_000,), 20_000_000))
    await node.apply(PlaceOrder(his, COPPER, -1, 0, 1, 0, 7_700), PlaceOrder(hers, COPPER, 1, 0, 2, 0, 7_700))
    async with Trader.connect(node, alice) as owner, Client.trader(node, "bob") as diff:
        await owner.ask(type="subscribe", channels=["notices"])
        await diff.send("subscribe_quote", ins_list=COPPER)
        await diff.until(lambda: diff.at("quotes", COPPER, "margin") == 35_000)
        await settle(node, 7_700)
        locked, ahead = await owner.hear("notice"), await owner.hear("notice")
        await diff.until(lambda: diff.at("quotes", COPPER, "margin") == 57_750)  # 15% of 77,000 x 5
        await diff.until(lambda: diff.at("quotes", COPPER, "upper_limit") == 87_010)
    async with client(node, alice) as http:
        shown = (await http.get(f"/api/market/instrument/{COPPER}")).json()["data"]
    assert (shown["margin_long_rate"], shown["margin_long_amount"], shown["limit_up_rate"]) == (0.15, 0, 0.13)
    assert (locked["kind"], ahead["kind"]) == ("limit_locked", "terms_will_change")
    assert "upper limit (day 1 in a row). The next day's price limit is at least 13%" in locked["message"]
    assert ahead["message"].endswith("the margin rises to 20.5% and the position limit falls to 1000 lots.")
    assert ahead["message_zh"].endswith("保证金比例提高至 20.5%，持仓限额降至 1000 手。")


async def test_diff_reports_a_liquidation_and_marks_its_orders(node: Node) -> None:
    _, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    await open_three_lots(node, hers, his)
    async with Client.trader(node, "alice", "/td") as client:
        await node.apply(PlaceOrder(his, COPPER, 1, 0, 3, 0, 7_000), ForceLiquidate(hers, "a test"))
        await node.apply(AdvanceClock())
        assert (await client.notified("强行平仓开始"))["level"] == "ERROR"
        await client.until(lambda: client.mine("positions", COPPER, "volume_long") == 0)
        assert [one["last_msg"] for one in client.mine("orders").values()] == ["全部成交", "强平单 全部成交"]
        await node.apply(AdvanceClock())
        assert (await client.notified("强行平仓结束"))["kind"] == "liquidation_ended"


async def test_a_client_that_was_offline_gets_each_notice_once(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    await node.apply(PlaceConditional(hers, COPPER, -1, 1, 9, 0, 7_000, 2, 0, 7_000))  # closes more than she will hold
    await open_three_lots(node, hers, his)
    async with Client.trader(node, "alice", "/td") as client:
        await client.notified("已触发，但报单被拒绝")
    async with socket(node, alice) as opened:
        feed = await opened.subscribe("notices")
        first = await anext(feed)
        assert isinstance(first, NoticeEvent)
        assert (first.kind, first.instrument_id) == ("conditional_order_failed", COPPER)
        for connection in tuple(node.hub.sockets):
            connection.broken()
        await opened.wait_disconnected()
        await node.apply(ForceLiquidate(hers, "a test"))
        second = await anext(feed)
        assert isinstance(second, NoticeEvent) and second.kind == "liquidation_started"


async def test_only_notices_from_before_the_subscription_are_marked_as_replayed(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    _, his = await node.add_trader("bob")
    await node.apply(PlaceConditional(hers, COPPER, -1, 1, 9, 0, 7_000, 2, 0, 7_000))  # fails, with a notice
    await open_three_lots(node, hers, his)
    async with socket(node, alice) as opened:
        feed = await opened.subscribe("notices")
        before = await opened.query_account(hers)
        await node.apply(ForceLiquidate(hers, "a test"))
        after = await opened.query_account(hers)
        for replayed in (True, False):
            notice = await anext(feed)
            assert isinstance(notice, NoticeEvent) and notice.replayed is replayed
    assert (before.risk_level, before.liquidating, after.liquidating) == ("normal", False, True)


async def test_only_the_latest_notices_of_two_trading_days_are_kept(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    kept = node.hub.changes.notices
    kept.observe(1, [PositionExpired(hers, COPPER, -1, lots, 7_010, -500 * YUAN) for lots in range(1, 31)])
    assert len(kept.recent(alice)) == notices.KEPT_PER_USER
    assert kept.recent(alice)[-1].message == (
        "SHFE.cu2701 expired: your short position of 30 was settled in cash at 70100, for a P&L of -500.00."
    )
    await settle(node, 7_000)
    assert kept.recent(alice)
    await settle(node, 7_000)
    assert not kept.recent(alice)
