"""Ticks and instrument status, and programs that are slow or broken."""

from __future__ import annotations

import math
import struct
import sys
import threading
from contextlib import suppress
from itertools import chain
from typing import Any

import pytest
import trio
from msgspec.structs import replace

from api.ctp.front import frames, link, server
from api.ctp.front.market import Market
from api.ctp.front.ticks import Ticks
from node.exchange.commands import AdvanceClock, PlaceOrder
from node.exchange.types import Role
from qaexchange import Feed, TradingSocket, TrioClient, Unauthenticated
from qaexchange.models import TradingDay
from tests.api.ctp.desk import Desk
from tests.api.ctp.test_flow import fill, trade_ids
from tests.api.exchange import COPPER, client
from tests.node.exchange.driver import BUY, OPEN, SELL, copper

pytestmark = pytest.mark.integration


async def test_ticks_follow_the_book_and_the_exchanges_clock(desk: Desk) -> None:
    await desk.node.apply(copper("SIM.hidden"))
    quotes = desk.connect("Md")
    await quotes.log_in("", "")
    assert quotes.call("SubscribeMarketData", ["cu2701", "hidden", "cu"]) == 0
    replies = await quotes.take("OnRspSubMarketData", 3)
    assert [(one.error, one.is_last) for one in replies] == [(0, False), (16, False), (16, True)]
    (tick,) = await quotes.rows("OnRtnDepthMarketData")
    assert tick["BidPrice1"] == tick["OpenPrice"] == sys.float_info.max

    async def next_tick() -> dict:
        return (await quotes.rows("OnRtnDepthMarketData"))[0]

    await desk.node.apply(*(PlaceOrder(desk.maker, COPPER, BUY, OPEN, n + 1, 0, 6_990 - n) for n in range(6)))
    tick = await next_tick()
    assert [(tick[f"BidPrice{n}"], tick[f"BidVolume{n}"]) for n in (1, 5)] == [(69_900, 1), (69_860, 5)]
    await desk.quote(BUY, 6_988)  # behind the best price
    assert (await next_tick())["BidVolume3"] == 4

    desk.node.clock.offset_ns = 3_600 * 10**9
    await desk.print_trade(7_001)
    while (tick := await next_tick())["Volume"] == 0:
        pass
    assert (tick["LastPrice"], tick["Turnover"], tick["AveragePrice"]) == (70_010, 350_050, 350_050)
    assert tick["UpdateMillisec"] in (0, 500) and tick["TradingDay"] == quotes.login["TradingDay"]
    (trade,) = await desk.rest.market_trades(COPPER)
    assert (seconds(tick["UpdateTime"]) - trade.trade_time_ns // 10**9 - 8 * 3_600) % 86_400 < 600  # not an hour off

    assert quotes.call("UnSubscribeMarketData", ["cu2701"]) == 0
    await quotes.take("OnRspUnSubMarketData")
    quotes.received.clear()
    other = await desk.logged_in("Md", "6.3.15")
    other.call("SubscribeMarketData", ["cu2701"])
    await other.take("OnRtnDepthMarketData")
    await desk.quote(SELL, 7_005)
    await other.until(lambda: any(one.row.get("AskPrice1") == 70_050 for one in other.received))
    assert quotes.received == []


async def test_the_first_tick_waits_for_the_quotes_of_an_unused_contract(desk: Desk) -> None:
    market = desk.node.context.market
    object.__setattr__(market, "prepare_quotes", lambda name: desk.quote(SELL, 7_005, instrument_id=name))
    quotes = await desk.logged_in("Md")
    quotes.call("SubscribeMarketData", ["cu2701"])
    assert (await quotes.rows("OnRtnDepthMarketData"))[0]["AskPrice1"] == 70_050


@pytest.mark.parametrize("side", ["Md", "Trader"])
async def test_many_contracts_wake_together(desk: Desk, side: str) -> None:
    codes, woken = [f"cu{3000 + n}" for n in range(150)], []
    await desk.node.apply(*(copper(f"SHFE.{code}") for code in codes))

    async def note(*names: str) -> None:
        woken.append(names)

    object.__setattr__(desk.node.context.market, "prepare_quotes", note)
    program = await desk.logged_in(side)
    if side == "Md":
        program.call("SubscribeMarketData", codes)
        rows = await program.rows("OnRtnDepthMarketData", len(codes))
    else:
        rows = (await program.query("DepthMarketData", ExchangeID="SHFE"))[1:]
    assert [row["InstrumentID"] for row in rows] == codes
    assert {f"SHFE.{code}" for code in codes} <= set(chain(*woken)) and len(woken) < len(codes) / 2


async def test_a_query_finds_the_quotes_of_a_code_that_two_exchanges_have(desk: Desk) -> None:
    await desk.node.apply(copper("INE.cu2701"))
    program = await desk.logged_in("Trader")
    for exchange, expected in (("INE", ["INE"]), ("", ["SHFE", "INE"])):
        rows = await program.query("DepthMarketData", ExchangeID=exchange, InstrumentID="cu2701")
        assert [row["ExchangeID"] for row in rows] == expected


async def test_ticks_outlive_the_program_that_first_asked_for_them(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    subscribe, asked, has_left = TradingSocket.subscribe_many, trio.Event(), trio.Event()

    async def subscribe_late(*arguments: Any, **options: Any) -> list[Feed]:
        asked.set()
        await has_left.wait()
        return await subscribe(*arguments, **options)

    async def note_failure(self: link.Link, keep_sending: Any = link.Link.keep_sending) -> None:
        try:
            await keep_sending(self)
        finally:
            has_left.set()

    monkeypatch.setattr(TradingSocket, "subscribe_many", subscribe_late)
    monkeypatch.setattr(link.Link, "keep_sending", note_failure)
    monkeypatch.setattr(frames, "HEARTBEAT_S", 0.02)
    first, second = await desk.logged_in("Md"), await desk.logged_in("Md")
    first.call("SubscribeMarketData", ["cu2701"])
    await asked.wait()
    first.call("Release")
    second.call("SubscribeMarketData", ["cu2701"])
    await second.take("OnRtnDepthMarketData")
    await desk.print_trade(7_001)
    await second.until(lambda: any(one.row.get("LastPrice") == 70_010 for one in second.received))


async def test_the_front_replaces_a_tick_socket_that_has_ended(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node ends a socket when its token expires, although the front has a newer one."""
    opened = []
    monkeypatch.setattr(server, "Ticks", lambda *given, **more: opened.append(given[1]) or Ticks(*given, **more))
    monkeypatch.setattr(server, "RETRY_S", 0)
    quotes = await desk.logged_in("Md")
    opened[0]._connection._end(Unauthenticated("the token has expired"))
    await quotes.log_in()
    quotes.call("SubscribeMarketData", ["cu2701"])
    await quotes.take("OnRtnDepthMarketData")


def seconds(time: str) -> int:
    return sum(int(part) * unit for part, unit in zip(time.split(":"), (3_600, 60, 1), strict=True))


async def test_status_contracts_and_limits_change_during_the_day(desk: Desk) -> None:
    ada, quotes = await desk.logged_in(), await desk.logged_in("Md")

    async def statuses(count: int) -> set[tuple[str, str, str]]:
        rows = await ada.rows("OnRtnInstrumentStatus", count)
        return {(row["InstrumentID"], row["InstrumentStatus"], row["EnterReason"]) for row in rows}

    assert await statuses(2) == {("cu", "2", "1"), ("IF", "2", "1")}
    await desk.node.apply(copper("SHFE.cu2702"))
    admin, path = (await desk.node.add_trader("root", 0, Role.ADMIN))[0], "/admin/instrument/SHFE.cu2702"
    async with client(desk.node, admin) as http:
        assert (await http.post(f"{path}/status", json={"status": "suspended"})).is_success
        assert await statuses(1) == {("cu2702", "1", "2")}
        assert (await http.post(f"{path}/status", json={"status": "active"})).is_success
        assert await statuses(1) == {("cu2702", "2", "1")}
        assert [row["InstrumentID"] for row in await ada.query("Instrument", ProductID="cu")] == ["cu2701", "cu2702"]
        assert [row["ProductName"] for row in await ada.query("Product", ProductID="cu")] == ["沪铜"]
        quotes.call("SubscribeMarketData", ["cu2702"])
        await quotes.take("OnRtnDepthMarketData")
        assert (await http.put(path, json={"limit_up_rate": 0.2})).is_success
        await quotes.until(lambda: any(one.row.get("UpperLimitPrice") == 84_000 for one in quotes.received))


async def test_a_slow_program_delays_only_itself(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link, "PAUSE_BYTES", 10_000)
    slow, quick, awake = await desk.logged_in(), await desk.logged_in(), threading.Event()
    slow.program._receive = lambda callback: awake.wait() and slow.received.append(callback)
    try:
        for _ in range(30):
            await fill(desk, 20)
        assert await trade_ids(quick) == list(range(1, 601))
    finally:
        awake.set()
    assert await trade_ids(slow) == list(range(1, 601))


async def test_a_program_that_is_behind_can_still_cancel(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    slow = await desk.logged_in()
    references = [slow.insert(), slow.insert()]
    await slow.take("OnRtnOrder", 4)
    monkeypatch.setattr(link, "PAUSE_BYTES", -1)  # as if it had not read its callbacks
    for reference in references:
        slow.cancel(OrderRef=reference)
    await slow.until(lambda: not desk.node.machine.accounts[desk.account].live)


async def test_a_program_that_never_reads_is_disconnected() -> None:
    ours, _ = trio.testing.lockstep_stream_pair()
    with trio.CancelScope() as scope:
        stuck = link.Link(ours, scope)
        for _ in range(3_000):
            stuck.send(bytes(1_000))
        await trio.sleep_forever()
    assert len(stuck._unsent) < link.UNSENT_BYTES_MAX["Md"] + 1_000


def request(slot: int, data: bytes = b"") -> bytes:
    return struct.pack("<5i", 16 + len(data), slot, 0, 1, 1) + data


async def test_bad_input_closes_only_its_own_connection(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    ada = await desk.logged_in()

    async def answer_to(data: bytes) -> bytes:
        received = b""
        async with await trio.open_tcp_stream("127.0.0.1", desk.port) as stream:
            with suppress(trio.BrokenResourceError):
                await stream.send_all(data)
                async for more in stream:
                    received += more
        return received

    hello = request(frames.HELLO, b"qaexchange-ctp 1\nTrader\nv6.7.11_x\n\nnot a cursor")
    for data in (b"GET / HTTP/1.1\r\n\r\n", request(26), hello + request(999), hello + request(26, b"short")):
        await answer_to(data)
    assert b"'6.7.12' is unknown" in await answer_to(hello.replace(b"6.7.11", b"6.7.12"))
    monkeypatch.setattr(server, "GREETING_S", 0.01)
    assert await answer_to(b"") == b""
    monkeypatch.setattr(server, "CONNECTIONS_MAX", 1)
    assert await answer_to(hello) == b""
    ada.insert()
    assert await ada.states(2) == "a3"


async def is_served(desk: Desk, source: str = "127.0.0.1") -> bool:
    async with await trio.open_tcp_stream("127.0.0.1", desk.port, local_address=source) as stream:
        with suppress(trio.BrokenResourceError):
            await stream.send_all(request(frames.HELLO, b"qaexchange-ctp 1\nMd\nv6.7.11_x\n\n"))
            return bool(await stream.receive_some())
    return False


async def test_one_address_has_few_connections_without_a_password(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "ANONYMOUS_MAX", 2)
    await desk.logged_in(), await desk.logged_in(), await desk.logged_in("Md")
    waiting = desk.connect()
    await waiting.until(lambda: waiting.all("OnFrontConnected"))
    assert (await waiting.ask("ReqUserLogin", UserID="ada", Password="wrong"))[0].error == 3
    assert (await is_served(desk), await is_served(desk, "127.1.2.3")) == (False, True)
    waiting.call("Release")
    await desk.logged_in("Md")


async def test_a_connection_without_a_login_is_closed(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    scopes, init = [], link.Link.__init__
    monkeypatch.setattr(link.Link, "__init__", lambda *arguments: scopes.append(arguments[2]) or init(*arguments))
    await desk.logged_in(), await desk.logged_in("Md")
    assert [scope.deadline for scope in scopes] == [math.inf] * 2
    monkeypatch.setattr(server, "LOGIN_S", 0.2)
    await desk.connect().take("OnFrontDisconnected")


async def test_the_next_days_first_tick_waits_for_the_next_login(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("api.ctp.front.market.POLL_S", 3.0)  # longer than a tick waits
    await fill(desk, 2)
    quotes = await desk.logged_in("Md")
    quotes.call("SubscribeMarketData", ["cu2701"])
    await quotes.take("OnRtnDepthMarketData")
    await desk.bust({"TradeID": "20"})  # this lowers the volume too
    await desk.quote(BUY, 6_990)
    await quotes.until(lambda: any(one.row.get("Volume") == 1 for one in quotes.received))
    await fill(desk, 2)
    await desk.settle()
    await quotes.take("OnFrontDisconnected")
    assert quotes.all("OnRtnDepthMarketData")[-1].row["Volume"] == 3


async def test_the_last_tick_of_a_day_has_its_close_and_settlement_price(desk: Desk) -> None:
    quotes = await desk.logged_in("Md")
    quotes.call("SubscribeMarketData", ["cu2701"])
    await desk.print_trade(7_000), await desk.print_trade(7_010)
    await quotes.until(lambda: any(one.row["Volume"] == 2 for one in quotes.all("OnRtnDepthMarketData")))
    await desk.settle()
    await quotes.take("OnFrontDisconnected")
    *earlier, last = (one.row for one in quotes.all("OnRtnDepthMarketData"))
    assert (last["ClosePrice"], last["SettlementPrice"], last["Volume"]) == (70_100, 70_050, 2)
    assert (last["TradingDay"], last["PreSettlementPrice"]) == (quotes.login["TradingDay"], 70_000)
    assert {row["ClosePrice"] for row in earlier} == {sys.float_info.max}


@pytest.mark.interpreted
async def test_a_long_settlement_puts_nothing_of_the_next_day_into_the_last_ticks(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 1)
    quotes = await desk.logged_in("Md")
    quotes.call("SubscribeMarketData", ["cu2701", "IF2701"])
    await desk.print_trade(7_000), await desk.print_trade(7_010)
    await quotes.until(lambda: any(one.row["Volume"] == 2 for one in quotes.all("OnRtnDepthMarketData")))
    quotes.received.clear()
    await desk.settle()
    assert desk.node.machine.settlements.running is not None
    await trio.sleep(1.2)  # the front asks for the trading day, and sends what it has
    while desk.node.machine.settlements.running is not None:
        await desk.node.apply(AdvanceClock())
    await desk.print_trade(7_020)
    await quotes.take("OnFrontDisconnected")
    copper_rows = [one.row for one in quotes.all("OnRtnDepthMarketData") if one.row["InstrumentID"] == "cu2701"]
    assert {(row["Volume"], row["HighestPrice"], row["PreSettlementPrice"]) for row in copper_rows} == {
        (2, 70_100, 70_000)
    }
    assert copper_rows[-1]["SettlementPrice"] == 70_050


async def test_ticks_resume_if_the_same_day_goes_on_after_a_settlement_was_seen(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A rewind to before the settlement does that."""
    market = Market(desk.rest)
    await market.load()
    session = await desk.rest.market_session()
    answers = [replace(session, settling=True)]

    async def market_session(_: TrioClient) -> TradingDay:
        return answers.pop() if answers else session

    monkeypatch.setattr(TrioClient, "market_session", market_session)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(market.follow)
        with trio.fail_after(10):
            await market.confirm_day()
        assert not answers and market.day_is_certain.is_set()
        nursery.cancel_scope.cancel()
