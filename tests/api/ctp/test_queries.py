"""Logins, queries, notices and transfers."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from api.base.settings import Bank
from api.ctp.front.settings import FrontSettings
from api.ctp.interface.abi import abi_of
from node.exchange.commands import CorrectSettlement, PlaceOrder, PublishAnnouncement, SetSchedule
from node.exchange.types import MONEY_SCALE, Role
from qaexchange import TrioClient, Unavailable
from tests.api.ctp.desk import Desk, open_desk
from tests.api.ctp.test_flow import fill
from tests.api.exchange import COPPER, PASSWORD
from tests.node.exchange.driver import BUY, CLOSETODAY, SELL, copper

pytestmark = pytest.mark.integration


def pick(rows: list[dict], *names: str) -> list[tuple]:
    return [tuple(row[name] for name in names) for row in rows]


async def test_logins(desk: Desk) -> None:
    await desk.rest.open_account("second", init_cash=5)
    ada = desk.connect()
    await ada.until(lambda: ada.all("OnFrontConnected"))
    assert (await ada.ask("ReqQryTradingAccount"))[0].error == 6
    assert (await ada.ask("ReqUserLogin", UserID="ada", Password="wrong"))[0].error == 3
    await ada.log_in(broker="second")
    assert pick(await ada.query("TradingAccount"), "Balance", "AccountID", "BrokerID") == [(5, "ada", "second")]
    assert (await ada.ask("ReqUserLogin", UserID="ada", Password=PASSWORD))[0].error == 5
    assert (await ada.ask("ReqUserLogout"))[0].error == 0
    await ada.take("OnFrontDisconnected")

    key = (await desk.rest.create_key("ctp", password=PASSWORD)).key
    await ada.until(lambda: ada.all("OnFrontConnected"))
    assert (await ada.ask("ReqAuthenticate", AppID=key[:-40]))[0].error == 0
    await ada.log_in("anyone", key[-40:])
    assert pick(await ada.query("TradingAccount"), "Balance") == [(10**9,)]

    maker = desk.connect()
    await maker.log_in("maker")
    assert (await maker.ask("ReqUserPasswordUpdate", OldPassword="wrong", NewPassword="a new password"))[0].error == 14
    assert (await maker.ask("ReqUserPasswordUpdate", OldPassword=PASSWORD, NewPassword="a new password"))[0].error == 0
    await desk.connect().log_in("maker", "a new password")


async def test_a_private_front_needs_its_secret(
    desk: Desk, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture
) -> None:
    await desk.stop_front()
    await desk.start_front(FrontSettings(secret="sesame", account_id=desk.account))
    other, said = desk.connect(), []
    await other.until(lambda: said.append(capfd.readouterr().err) or "serves only the program" in "".join(said))
    assert other.received == []
    other.call("Release")
    monkeypatch.setenv("QAEXCHANGE_CTP_FRONT", f"tcp://127.0.0.1:1,{desk.address}")
    monkeypatch.setenv("QAEXCHANGE_CTP_SECRET", "sesame")
    own = desk.connect()
    await own.log_in("anyone", "anything")
    assert pick(await own.query("TradingAccount"), "Balance") == [(10**9,)]


@pytest.mark.parametrize("version", ["6.3.15", "6.7.13"])
async def test_every_request_gets_an_answer(desk: Desk, version: str) -> None:
    ada = await desk.logged_in(version=version)
    errors = {}
    for name, _ in abi_of(version, "Trader").requests:
        if name.startswith("Req") and name != "ReqUserLogout":
            errors[name] = (await ada.ask(name))[-1].error
    assert errors["ReqQryExchangeRate"] == errors["ReqParkedOrderInsert"] == errors["ReqUserLoginWithOTP"] == 27
    assert errors["ReqQryParkedOrder"] == errors["ReqQryInvestor"] == errors["ReqQryBrokerTradingParams"] == 0
    assert not ada.all("OnFrontDisconnected")


async def test_positions_lots_and_the_statement(desk: Desk) -> None:
    ada = await desk.logged_in()
    assert await ada.query("InvestorPosition") == await ada.query("SettlementInfo") == []
    index = {"ExchangeID": "CFFEX", "InstrumentID": "IF2701"}
    await desk.quote(SELL, 7_010, 3), await desk.quote(BUY, 19_000, 2, "CFFEX.IF2701")
    ada.insert(LimitPrice=70_100.0, VolumeTotalOriginal=3)
    ada.insert(LimitPrice=3_800.0, VolumeTotalOriginal=2, Direction="1", **index)
    await ada.take("OnRtnTrade", 2)
    first_day = ada.login["TradingDay"]
    await desk.settle()
    await ada.log_in()

    await desk.quote(SELL, 7_020), await desk.quote(BUY, 7_005), await desk.quote(SELL, 19_001, 2, "CFFEX.IF2701")
    ada.insert(LimitPrice=70_200.0)
    ada.insert(LimitPrice=70_050.0, Direction="1", CombOffsetFlag="1", VolumeTotalOriginal=2)  # one lot rests
    ada.insert(LimitPrice=3_800.2, VolumeTotalOriginal=2, CombOffsetFlag="3", **index)
    await ada.take("OnRtnTrade", 3)
    names = ("InstrumentID", "PositionDate", "Position", "YdPosition", "TodayPosition", "ShortFrozen", "CloseVolume")
    expected = [("IF2701", "1", 0, 2, 0, 0, 2), ("cu2701", "1", 1, 0, 1, 0, 0), ("cu2701", "2", 2, 3, 0, 1, 1)]
    for program in (ada, await desk.logged_in()):  # from the events, and from the lists
        assert sorted(pick(await program.query("InvestorPosition"), *names)) == expected
    rows = await ada.query("InvestorPosition", InstrumentID="cu2701")
    assert pick(rows, "OpenCost", "PositionProfit", "UseMargin", "CloseProfit", "CloseAmount") == [
        (701_000, -500, 70_000, -250, 350_250),
        (351_000, -750, 35_000, 0, 0),
    ]
    lots = pick(await ada.query("InvestorPositionDetail"), "OpenDate", "OpenPrice", "Volume", "PositionProfitByDate")
    assert lots == [(first_day, 70_100, 2, -500), (ada.login["TradingDay"], 70_200, 1, -750)]
    funds = await desk.rest.account(desk.account)
    wanted = tuple(map(float, (funds.balance, funds.available, funds.margin, funds.pre_balance)))
    assert pick(await ada.query("TradingAccount"), "Balance", "Available", "CurrMargin", "PreBalance") == [wanted]
    assert pick(await ada.query("Order", ExchangeID="SHFE"), "OrderStatus") == [("0",), ("1",)]
    assert pick(await ada.query("Trade", InstrumentID="IF2701"), "Price", "Volume") == [(3_800.2, 2)]
    assert await ada.query("Trade", TradeTimeStart="24:00:00") == []

    statement = await desk.rest.statement_text(desk.account, f"{first_day[:4]}-{first_day[4:6]}-{first_day[6:]}")
    pieces = await ada.query("SettlementInfo")
    assert len(pieces) > 2 and "".join(row["Content"] for row in pieces) == statement.text
    assert await ada.query("SettlementInfo", TradingDay=first_day) == pieces
    assert await ada.query("SettlementInfo", TradingDay="20010105") == []
    assert pick(await ada.query("InstrumentCommissionRate", InstrumentID="cu2701"), "OpenRatioByVolume") == [(17.5,)]
    assert pick(await ada.query("InstrumentMarginRate", InstrumentID="cu2701"), "LongMarginRatioByVolume") == [
        (35_000,)
    ]
    assert pick(await ada.query("DepthMarketData", InstrumentID="cu2701"), "AskPrice1", "Volume") == [(70_050, 2)]


async def test_only_a_transfer_above_the_quota_is_rejected(tmp_path: Path, compiler: None) -> None:
    async with open_desk(tmp_path, banks=(Bank(id="icbc", name="工商银行"),)) as desk:
        await fill(desk)
        ada = await desk.logged_in()
        (funds,) = await ada.query("TradingAccount")
        for amount, is_rejected in ((funds["WithdrawQuota"], False), (0.01, True)):
            (reply,) = await ada.ask("ReqFromFutureToBankByFuture", BankID="1", TradeAmount=amount)
            assert bool(reply.error) == is_rejected


async def test_notices_and_transfers(tmp_path: Path, compiler: None) -> None:
    async with open_desk(tmp_path, banks=(Bank(id="icbc", name="工商银行"),)) as desk:
        ada = await desk.logged_in()
        assert pick(await ada.query("ContractBank"), "BankID", "BankName") == [("1", "工商银行")]
        assert (await ada.ask("ReqFromBankToFutureByFuture", BankID="1", TradeAmount=100.0))[0].error == 0
        assert (await ada.ask("ReqFromFutureToBankByFuture", BankID="1", TradeAmount=30.0))[0].error == 0
        assert pick(await ada.rows("OnRtnFromFutureToBankByFuture"), "TradeAmount", "ErrorID") == [(30, 0)]
        for bank, amount, error in (("2", 1.0, 1002), ("1", -1.0, 15), ("1", 2e9, 31)):
            assert (await ada.ask("ReqFromFutureToBankByFuture", BankID=bank, TradeAmount=amount))[0].error == error
        assert pick(await ada.query("TransferSerial"), "TradeCode", "TradeAmount") == [("202001", 100), ("202002", 30)]
        assert (await desk.rest.account(desk.account)).balance == 10**9 + 70

        ada.insert(ContingentCondition="6", StopPrice=70_100.0, CombOffsetFlag="3")  # there is nothing to close
        assert await ada.states(1) == "b"
        await desk.print_trade(7_010)
        assert await ada.states(1) == "5"
        (notice,) = await ada.rows("OnRtnTradingNotice")
        assert COPPER in notice["FieldContent"]
        await desk.stop_front(), await desk.start_front(), await ada.log_in()
        while not (listed := await ada.query("TradingNotice")):  # noqa: ASYNC110 (they follow the login)
            await trio.sleep(0.01)
        assert pick(listed, "FieldContent") == [(notice["FieldContent"],)]
        assert not ada.all("OnRtnTradingNotice")


async def test_a_strict_front(desk: Desk) -> None:
    await desk.stop_front()
    await desk.start_front(FrontSettings(strict=True))
    ada = await desk.logged_in()
    ada.insert()
    assert (await ada.take("OnRspOrderInsert"))[0].error == 42
    began = trio.current_time()
    assert [ada.call("ReqQryTradingAccount", {}) for _ in range(2)] == [0, -2]  # the front has not run in between
    await ada.take("OnRspQryTradingAccount")
    assert ada.call("ReqQryInvestor", {}) == -3 or trio.current_time() > began + 0.99
    await ada.until(lambda: ada.call("ReqQryInvestor", {}) == 0)
    assert (await ada.ask("ReqSettlementInfoConfirm"))[0].row["ConfirmDate"] == ada.login["TradingDay"]
    ada.insert(TimeCondition="5")
    assert (await ada.take("OnRspOrderInsert"))[0].error == 15
    ada.insert()
    assert await ada.states(2) == "a3"


async def test_a_bust_leaves_the_totals_of_a_new_login(desk: Desk) -> None:
    ada = await desk.logged_in()
    await desk.quote(SELL, 7_000, 3)
    ada.insert(LimitPrice=70_000.0, VolumeTotalOriginal=3)
    (opening,) = await ada.rows("OnRtnTrade")
    await desk.quote(BUY, 7_003, 3)
    ada.insert(LimitPrice=70_030.0, VolumeTotalOriginal=3, Direction="1", CombOffsetFlag="3")
    (closing,) = await ada.rows("OnRtnTrade")
    flat = await desk.logged_in()  # it has never seen the position
    names = ("Position", "YdPosition", "OpenVolume", "CloseVolume", "Commission", "CloseProfit")
    for trade, expected in ((closing, (3, 0, 3, 0, 52.5, 0)), (opening, (0, 0, 0, 0, 0, 0))):
        await desk.bust(trade)
        await ada.take("OnRtnTradingNotice"), await flat.take("OnRtnTradingNotice")
        for program in (ada, flat, await desk.logged_in()):
            assert pick(await program.query("InvestorPosition"), *names) == [expected]


@pytest.mark.parametrize("days_away", [0, 2])
async def test_a_running_program_learns_of_a_close_before_a_settlement(desk: Desk, days_away: int) -> None:
    names = ("InstrumentID", "PosiDirection", "Position", "YdPosition")
    ada = await desk.logged_in()
    await fill(desk)
    await desk.quote(BUY, 7_000, 2)
    ada.insert(LimitPrice=70_000.0, Direction="1")
    await ada.take("OnRtnTrade", 2)
    assert pick(await ada.query("InvestorPosition"), *names) == [("cu2701", "2", 1, 0), ("cu2701", "3", 1, 0)]

    if days_away:
        await desk.stop_front()
    await desk.node.apply(PlaceOrder(desk.account, COPPER, SELL, CLOSETODAY, 1, 0, 7_000))
    for _ in range(max(1, days_away)):
        await desk.settle()
    if days_away:
        await desk.start_front()
    await ada.log_in()
    short = ("cu2701", "3", 1, 1)
    assert pick(await ada.query("InvestorPosition"), *names) == [short, ("cu2701", "2", 0, 0)]
    started_today = await desk.logged_in()
    assert pick(await started_today.query("InvestorPosition"), *names) == [short]
    await fill(desk)
    assert pick(await ada.query("InvestorPosition"), *names) == [("cu2701", "2", 1, 0), short]


async def test_positions_are_listed_even_if_earlier_trades_cannot_be_read(desk: Desk, monkeypatch) -> None:
    async def unavailable(*_, **__):
        raise Unavailable("the leader is busy")

    ada = await desk.logged_in()
    await fill(desk)
    await ada.take("OnRtnTrade", 1)
    await desk.settle()
    await ada.log_in()
    monkeypatch.setattr(TrioClient, "trades", unavailable)
    assert pick(await ada.query("InvestorPosition"), "InstrumentID", "Position") == [("cu2701", 1)]


async def test_queries_leave_out_yesterdays_conditional_orders_and_notices(desk: Desk) -> None:
    ada = await desk.logged_in()
    pending = ada.insert(ContingentCondition="6", StopPrice=71_000.0)
    ada.insert(ContingentCondition="6", StopPrice=70_100.0, CombOffsetFlag="3")  # there is nothing to close
    assert await ada.states(2) == "bb"
    await desk.print_trade(7_010)
    await ada.take("OnRtnTradingNotice")
    await desk.settle()
    await ada.log_in()
    today = ada.insert(ContingentCondition="6", StopPrice=70_200.0, CombOffsetFlag="3")
    await ada.until(lambda: any(one.row["OrderRef"] == today for one in ada.all("OnRtnOrder")))
    await desk.print_trade(7_020)
    await ada.take("OnRtnTradingNotice")
    listed = [row["OrderRef"] for row in await ada.query("Order")]
    assert (listed, len(await ada.query("TradingNotice"))) == ([pending, today], 1)


@pytest.mark.parametrize(("version", "verb"), [("6.3.15", "Query"), ("6.7.13", "Qry")])
async def test_queries_that_programs_send_at_their_start(desk: Desk, version: str, verb: str) -> None:
    fees = [(0, MONEY_SCALE, MONEY_SCALE), (4_000, 2 * MONEY_SCALE, 2 * MONEY_SCALE)]
    await desk.node.apply(SetSchedule(COPPER, order_fees=fees), PublishAnnouncement("休市", "元旦" * 200, 1, 1))
    await desk.rest.withdraw(desk.account, 10**9 - 110_000)
    ada = await desk.logged_in(version=version)
    assert "".join(row["Content"] for row in await ada.query("Notice")) == f"休市\n{'元旦' * 200}\n"
    for code, fee in (("cu2701", 1), ("IF2701", 0)):
        rows = await ada.query("InstrumentOrderCommRate", InstrumentID=code)
        assert pick(rows, "InstrumentID", "OrderCommByVolume", "OrderActionCommByVolume") == [(code, fee, fee)]

    async def most(direction: str, offset: str, code: str = "cu2701") -> tuple[int, int | None]:
        (reply,) = await ada.ask(f"Req{verb}MaxOrderVolume", InstrumentID=code, Direction=direction, OffsetFlag=offset)
        return reply.error, None if reply.error else reply.row["MaxVolume"]

    assert [await most("0", "0"), await most("1", "3")] == [(0, 3), (0, 0)]  # a lot needs 35,017.50
    await desk.quote(SELL, 7_000)
    ada.insert(LimitPrice=70_000.0)
    await ada.take("OnRtnTrade")
    assert [await most("0", "0"), await most("1", "3"), await most("1", "1")] == [(0, 2), (0, 1), (0, 0)]
    assert [await most("0", "9"), await most("0", "0", "none")] == [(15, None), (16, None)]


async def test_trades_on_two_exchanges_have_different_ids(desk: Desk) -> None:
    ada = await desk.logged_in()
    await desk.quote(SELL, 7_000), await desk.quote(SELL, 19_000, 1, "CFFEX.IF2701")
    ada.insert(LimitPrice=70_000.0)
    ada.insert(LimitPrice=3_800.0, ExchangeID="CFFEX", InstrumentID="IF2701")
    ids = pick(await ada.rows("OnRtnTrade", 2), "TradeID")
    assert ids == [("          10",), ("          14",)]
    assert sorted(pick(await ada.query("InvestorPositionDetail"), "TradeID")) == ids
    assert pick(await ada.query("Trade", TradeID="14"), "InstrumentID") == [("IF2701",)]


async def test_positions_follow_a_corrected_settlement_price(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("api.ctp.front.market.CONTRACTS_S", 3_600)
    admin, _ = await desk.node.add_trader("root", 0, Role.ADMIN)
    day = desk.node.machine.trading_day
    await fill(desk), await desk.settle()
    ada = await desk.logged_in()
    await desk.node.apply(CorrectSettlement(day, [(COPPER, 7_030)], "a typo", by=admin))
    await ada.take("OnRtnTradingNotice")
    await fill(desk)
    rows = await ada.query("InvestorPosition")
    assert pick(rows, "PreSettlementPrice", "PositionCost") == [(70_300, 351_500), (70_300, 350_000)]


@pytest.mark.parametrize("encoding", ["gbk", "utf-8"])
async def test_a_chinese_user_name_in_either_encoding(desk: Desk, encoding: str) -> None:
    await desk.node.add_trader("郑伟")  # its bytes in GBK are valid UTF-8 as well
    program = desk.connect()
    await program.log_in("郑伟".encode(encoding).decode("gbk"))
    assert program.login["UserID"] == "郑伟"


async def test_a_broker_id_can_choose_an_account_with_a_long_name(desk: Desk) -> None:
    names = ("Finance 101", "Finance 102", "Cup #2", "Fin")
    numbers = [(await desk.rest.open_account(name, init_cash=5)).account_id[-8:] for name in names]
    oldest = (await desk.rest.account(desk.account)).account_name
    for broker, name in zip(("Finance 10", numbers[1], "Cup", "Fin", ""), (*names, oldest), strict=True):
        ada = desk.connect()
        await ada.log_in(broker=broker)
        assert pick(await ada.query("Investor"), "InvestorName") == [(name,)]
    ada = desk.connect()
    await ada.take("OnFrontConnected")
    assert (await ada.ask("ReqUserLogin", UserID="ada", Password=PASSWORD, BrokerID=desk.maker[-8:]))[0].error == 13


async def test_an_entrant_trades_in_the_contest_unless_the_program_names_an_account(desk: Desk) -> None:
    async def account_of(broker: str) -> tuple[str, list[str]]:
        ada = desk.connect()
        await ada.log_in(broker=broker)
        name = (await ada.query("Investor"))[0]["InvestorName"]
        return name, [one.row["FieldContent"] for one in ada.all("OnRtnTradingNotice")]

    own = "ada's account"
    assert await account_of("9999") == (own, [])
    async with TrioClient([desk.node.url], timeout_s=60) as admin:
        admin.use_token(desk.node.token((await desk.node.add_trader("root", 0, Role.ADMIN))[0]))
        first, second = [(await admin.create_contest(name, capital=10**6)).contest_id for name in ("Cup", "Final")]
        entered = (await admin.add_entrant(first, username="ada", name="Ada")).account_id
        name, (notice,) = await account_of("9999")  # a class connects before the teacher opens the round
        assert name.startswith("Cup") and entered in notice
        await admin.add_entrant(second, username="ada", name="Ada")
        await admin.open_contest(first)
        assert [(await account_of(broker))[0] for broker in ("9999", "")] == [name, name]
        assert [await account_of(broker) for broker in ("ada", desk.account[-8:])] == [(own, [])] * 2
        await admin.finish_contest(first)
        assert (await account_of("9999"))[0].startswith("Final")
        await admin.open_contest(second), await admin.finish_contest(second)
        assert (await account_of("9999"))[0] == own


async def test_the_delivery_month_is_that_of_the_code(desk: Desk) -> None:
    year = desk.node.machine.trading_day // 10_000 + 1
    await desk.node.apply(
        copper(f"INE.sc{year % 100}02", expiry_day=year * 10_000 + 129), copper(f"CZCE.AP{year % 10}10")
    )
    ada = await desk.logged_in()
    for exchange, month in (("INE", 2), ("CZCE", 10)):
        assert pick(await ada.query("Instrument", ExchangeID=exchange), "DeliveryYear", "DeliveryMonth") == [
            (year, month)
        ]
