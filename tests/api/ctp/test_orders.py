"""Orders and cancels through the library and the front."""

from __future__ import annotations

from decimal import Decimal

import pytest

from api.ctp.interface import table
from qaexchange import NewOrder, TrioClient, Unauthenticated
from tests.api.ctp.desk import Client, Desk
from tests.api.exchange import COPPER
from tests.node.exchange.driver import BUY, SELL

pytestmark = pytest.mark.integration


async def test_every_version_logs_in_gets_a_tick_and_trades(desk: Desk) -> None:
    assert len(table.built_in()) == 14
    await desk.quote(SELL, 7_001, 14)
    for version in table.built_in():
        trader, quotes = await desk.logged_in("Trader", version, mode=2), await desk.logged_in("Md", version)
        assert quotes.call("SubscribeMarketData", ["cu2701"]) == 0
        (tick,) = await quotes.rows("OnRtnDepthMarketData")
        assert (tick["InstrumentID"], tick["UpperLimitPrice"]) == ("cu2701", 77_000), version
        reference = trader.insert(LimitPrice=70_010.000000001)
        (trade,) = await trader.rows("OnRtnTrade")
        assert (trade["OrderRef"], trade["Price"], trade["InstrumentID"]) == (reference, 70_010, "cu2701"), version
        trader.call("Release"), quotes.call("Release")


async def test_callbacks_come_in_the_order_of_ctp(desk: Desk) -> None:
    ada = await desk.logged_in()
    await desk.quote(SELL, 7_000), await desk.quote(SELL, 7_001)
    ada.insert(OrderRef="     7", LimitPrice=70_010.0, VolumeTotalOriginal=3, RequestID=41)
    await ada.until(lambda: len(ada.all("OnRtnTrade")) == 2)
    flow = [one for one in ada.received if one.name in ("OnRtnOrder", "OnRtnTrade")]
    assert [one.row.get("OrderStatus") or one.row["Price"] for one in flow] == ["a", "a", "1", 70_000, "1", "1", 70_010]
    assert [one.row["OrderSysID"] for one in flow] == ["", "", *["           3"] * 5]
    assert {one.row["OrderRef"] for one in flow} == {"     7"}
    expected = {"FrontID": 1, "SessionID": ada.login["SessionID"], "RequestID": 41, "VolumeTraded": 2, "VolumeTotal": 1}
    assert flow[5].row.items() >= expected.items()
    ada.received.clear()

    ada.cancel(ExchangeID="SHFE", OrderSysID="           3")
    assert await ada.states(2) == "15"
    ada.cancel(OrderRef=ada.insert(OrderRef="8"))  # before the order's first callback
    assert await ada.states(4) == "a335"
    ada.insert(OrderRef="")
    assert [row["OrderRef"] for row in await ada.rows("OnRtnOrder", 2)] == ["           9"] * 2
    other = await desk.logged_in(mode=2)
    other.cancel(SessionID=ada.login["SessionID"], OrderRef="9")
    assert await ada.states(2) == await other.states(2) == "35"

    await desk.quote(BUY, 6_999)  # vn.py sends market orders as GFD, and knows them only in that form
    ada.insert(OrderRef="10", Direction="1", CombOffsetFlag="3", OrderPriceType="1", VolumeTotalOriginal=2)
    rows = await ada.rows("OnRtnOrder", 3)
    assert [(row["OrderStatus"], row["TimeCondition"]) for row in rows] == [("a", "3"), ("5", "3"), ("5", "3")]
    assert rows[-1]["StatusMsg"] == "已撤单"
    assert (await ada.rows("OnRtnTrade"))[0]["OffsetFlag"] == "3"

    foreign = await desk.rest.submit(NewOrder(desk.account, COPPER, "BUY", "OPEN", 1, Decimal(68_000)))
    (row,) = await ada.rows("OnRtnOrder")
    assert (row["FrontID"], row["SessionID"], int(row["OrderRef"])) == (0, 0, int(foreign.order_id[1:]))
    ada.cancel(FrontID=0, SessionID=0, OrderRef=row["OrderRef"])
    assert await ada.states(2) == "35"
    await ada.has_no_more()


async def refused(ada: Client, **fields: object) -> int:
    reference = ada.insert(**fields)
    (reply,), (notice,) = await ada.take("OnRspOrderInsert"), await ada.take("OnErrRtnOrderInsert")
    assert reply.row["OrderRef"] == notice.row["OrderRef"] == reference
    assert reply.error == notice.error
    return reply.error


async def test_each_rejection_has_its_own_error(desk: Desk) -> None:
    ada = await desk.logged_in()
    assert await refused(ada, InstrumentID="cu") == 16  # the exchange would take it for the main contract
    assert await refused(ada, ExchangeID="DCE") == 16
    assert await refused(ada, Direction="7") == await refused(ada, VolumeTotalOriginal=-1) == 15
    assert await refused(ada, LimitPrice=float("nan")) == await refused(ada, LimitPrice=1e300) == 15
    assert await refused(ada, ContingentCondition="D") == 27
    assert await refused(ada, CombOffsetFlag="3") == 50
    assert await refused(ada, CombOffsetFlag="1") == 51
    assert await refused(ada, ExchangeID="", InstrumentID="IF2701", LimitPrice=3_800.0, CombOffsetFlag="3") == 30
    assert await refused(ada, OrderRef="1") == 22
    await desk.rest.withdraw(desk.account, 10**9 - 100_000)
    assert await refused(ada, VolumeTotalOriginal=3) == 31

    ada.insert(LimitPrice=69_001.0)
    rows = await ada.rows("OnRtnOrder", 2)
    assert [(row["OrderStatus"], row["OrderSubmitStatus"]) for row in rows] == [("a", "0"), ("5", "4")]
    assert "最小变动" in rows[1]["StatusMsg"]

    finished = ada.insert(TimeCondition="1")
    assert await ada.states(2) == "a5"
    system_id = (await ada.query("Order"))[0]["OrderSysID"]
    for fields, error in (
        ({"OrderRef": finished}, 26),
        ({"OrderSysID": system_id}, 26),
        ({"OrderRef": "999"}, 25),
        ({"OrderSysID": "999"}, 25),
        ({"OrderRef": finished, "ActionFlag": "3"}, 23),
    ):
        ada.cancel(**fields)
        for name in ("OnRspOrderAction", "OnErrRtnOrderAction"):
            assert (await ada.take(name))[0].error == error, fields
    await ada.has_no_more()


async def test_conditional_orders_trigger_and_can_be_cancelled(desk: Desk) -> None:
    ada = await desk.logged_in()
    ada.insert(ContingentCondition="5", StopPrice=70_100.0, LimitPrice=69_000.0)  # above 70,100
    below = ada.insert(ContingentCondition="8", StopPrice=69_505.0)
    first, second = await ada.rows("OnRtnOrder", 2)
    assert (first["OrderStatus"], first["StopPrice"], first["OrderSysID"][:5]) == ("b", 70_100, "TJBD_")
    held = (await desk.rest.conditionals(desk.account)).items
    assert [(one.trigger_condition, one.trigger_price) for one in held] == [("LE", 69_500), ("GE", 70_110)]
    await desk.print_trade(7_010)
    await ada.has_no_more()

    await desk.print_trade(7_011)
    by_status = {row["OrderStatus"]: row for row in await ada.rows("OnRtnOrder", 2)}
    assert by_status["c"]["OrderSysID"] == by_status["3"]["RelativeOrderSysID"] == first["OrderSysID"]
    later = await desk.logged_in()
    assert sorted(await later.states(3)) == ["3", "b", "c"]
    later.cancel(OrderSysID=second["OrderSysID"])
    assert await ada.states(1) == await later.states(1) == "5"
    ada.cancel(OrderRef=below)
    assert (await ada.take("OnRspOrderAction"))[0].error == 26
    assert await refused(ada, ContingentCondition="6", StopPrice=71_000.0, VolumeCondition="3") == 15


async def test_messages_use_the_words_of_ctp_and_are_not_cut(desk: Desk) -> None:
    ada = await desk.logged_in()
    await desk.quote(SELL, 7_000)
    ada.insert(LimitPrice=70_000.0)
    assert await ada.states(3) == "aa0"
    for fields, ending in (
        ({"Direction": "1", "CombOffsetFlag": "1"}, "可平昨仓0手、今仓1手，请改用平今"),
        ({"TimeCondition": "4", "GTDDate": "x"}, "GTDDate 不能是 'x'，须为 YYYYMMDD 格式的日期"),
        ({"ContingentCondition": "6", "StopPrice": 0.0}, "StopPrice 须在 10 至 10000000000 之间，实际为 0"),
    ):
        ada.insert(**fields)
        assert (await ada.take("OnRspOrderInsert"))[0].text.endswith(ending)
    for fields, text in (
        ({"VolumeTotalOriginal": 9_999}, "报单被拒绝:合约SHFE.cu2701的限价委托数量须在1至500手之间，实际为9999"),
        ({"OrderPriceType": "3"}, "已撤单:对手方无报价"),
    ):
        ada.insert(**fields)
        assert (await ada.rows("OnRtnOrder", 2))[1]["StatusMsg"] == text
    ada.insert(ContingentCondition="6", StopPrice=70_100.0, Direction="1", CombOffsetFlag="1")
    assert await ada.states(1) == "b"
    await desk.print_trade(7_010)
    (failed,), (notice,) = await ada.rows("OnRtnOrder"), await ada.rows("OnRtnTradingNotice")
    assert failed["StatusMsg"].endswith("平今") and notice["FieldContent"].endswith("平今")
    assert "TradingDay 不能是" in (await ada.ask("ReqQrySettlementInfo", TradingDay="20261399"))[0].text


async def test_an_order_that_may_have_run_ends_the_connection_without_an_error(desk: Desk, monkeypatch) -> None:
    async def lost_and_then_rejected(*_: object, **__: object) -> None:
        error = Unauthenticated("the token has expired")
        error.after_unknown = True
        raise error

    monkeypatch.setattr(TrioClient, "place_conditional", lost_and_then_rejected)
    client = await desk.logged_in()
    client.insert(ContingentCondition="6", StopPrice=70_500.0)
    await client.until(lambda: client.all("OnFrontDisconnected") or any(one.error for one in client.received))
    assert [one.name for one in client.received if one.error] == []
