"""`qaexchange.testing.Exchange`, with real nodes."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

import httpx
import pytest

from api.ctp.front.frames import RESTART
from qaexchange import NewOrder, TradeEvent, TrioClient
from qaexchange.testing import Exchange
from tests.api.ctp.conftest import compiler  # noqa: F401 (a fixture)
from tests.api.ctp.desk import Client
from tests.examples.programs import EXAMPLES

SHANGHAI = timezone(timedelta(hours=8))
integration = pytest.mark.integration


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    """Each test uses another product, and none settles."""
    with Exchange(directory=tmp_path_factory.mktemp("exchange")) as exchange:
        yield exchange


def buy(trader, product, lots, price=None, **more):
    price_type = "MARKET" if price is None else "LIMIT"
    return trader.client.submit(NewOrder(trader.account_id, product, "BUY", "OPEN", lots, price, price_type, **more))


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"nodes": 2}, "nodes must be 1 or 3, not 2"),
        ({"trading_day": "next Monday"}, "not 'next Monday'"),
        ({"trading_day": date(1999, 1, 4)}, "2010 to 2099"),
        ({"trading_day": "2026-10-11"}, "2026-10-11 is a Sunday"),
    ],
)
def test_bad_options_are_rejected_before_anything_starts(options, words):
    with pytest.raises(ValueError, match=words):
        Exchange(**options)


@pytest.mark.parametrize("name", ["url", "urls", "fix_addresses", "ctp_front", "admin"])
def test_an_exchange_that_was_never_started_says_why_it_has_no_address(name):
    with pytest.raises(AttributeError, match="use it in a `with` block"):
        getattr(Exchange(), name)


def test_a_directory_with_files_is_left_alone(tmp_path):
    (tmp_path / "cluster.toml").write_text("mine")
    with pytest.raises(ValueError, match="is not empty"), Exchange(directory=tmp_path):
        pass
    assert (tmp_path / "cluster.toml").read_text() == "mine"
    with pytest.raises(RuntimeError, match="use it in a `with` block"):
        Exchange().quote("rb", 3000)


@integration
def test_orders_at_the_price_fill_on_both_sides_despite_the_queue(shared):
    trader = shared.trader()
    assert shared.quote("rb", 3000) == "SHFE.rb2701"
    buy(trader, "rb", 2, 2999)
    buy(trader, "rb", 1, 2998)
    trader.client.submit(NewOrder(trader.account_id, "rb", "SELL", "OPEN", 3, 3001))
    shared.quote("rb", 3001, volume=5)
    shared.quote("rb", 2999, bid=2990, ask=3005, volume=7)
    assert [one.filled_volume for one in trader.orders()] == [2, 0, 3]
    assert [(one.price, one.volume) for one in trader.trades()] == [(3001, 3), (2999, 2)]
    book = trader.client.orderbook("rb")
    assert [(one.price, one.volume) for one in (*book.bids, *book.asks)] == [(2998, 1), (2990, 7), (3005, 7)]


@integration
def test_each_quote_offers_its_whole_volume_again(shared):
    trader = shared.trader()
    for _ in range(4):
        shared.quote("c", 2400, volume=7)
        book = trader.client.orderbook("c")
        assert [(one.price, one.volume) for one in (*book.bids, *book.asks)] == [(2399, 7), (2401, 7)]
        buy(trader, "c", 7)
        trader.client.submit(NewOrder(trader.account_id, "c", "SELL", "OPEN", 3, 2399))


@integration
def test_a_login_is_listed_however_old_the_trading_day_is():
    with Exchange(trading_day="2020-03-02") as exchange:
        assert len(exchange.trader().client.sessions()) == 1


@integration
@pytest.mark.parametrize("product", ["cu", "au"], ids=["a table of cluster.toml", "the product table"])
def test_the_first_quote_sets_the_limits(shared, product):
    contract = shared.quote(product, 123_450)
    terms = shared.admin.instrument(contract)
    assert terms.pre_settlement == 123_450
    shared.quote(product, terms.upper_limit)
    with pytest.raises(ValueError, match=f"outside today's limits of {contract}"):
        shared.quote(product, terms.upper_limit + terms.price_tick)
    assert shared.admin.tick(contract).last_price == terms.upper_limit


@integration
@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ({"instrument": "nothing", "price": 1}, "cannot quote 'nothing' on 2026-10-12"),
        ({"price": 3800.1}, r"multiple of 0\.2, the tick of CFFEX\.IF2610, not 3800\.1"),
        ({"price": float("nan")}, "price must be a number"),
        ({"price": 0}, "positive multiple"),
        ({"price": 3800, "bid": 3801}, "must be in this order"),
        ({"price": 3800, "ask": 9000}, "ask 9000 is outside"),
        ({"price": 3800, "volume": 0}, "volume must be"),
        ({"instrument": 3800, "price": "IF"}, "instrument must be .* not 3800"),
    ],
)
def test_a_quote_that_cannot_be_played_raises(shared, arguments, words):
    shared.quote("IF", 3800.2 + 0.2)
    with pytest.raises(ValueError, match=words):
        shared.quote(**{"instrument": "IF"} | arguments)
    assert shared.admin.tick("IF").last_price == Decimal("3800.4")


@integration
def test_a_liquidation_has_happened_when_the_quote_returns(shared):
    shared.quote("hc", 3000)
    trader = shared.trader(cash=10_000)
    margin = trader.client.dry_run(NewOrder(trader.account_id, "hc", "BUY", "OPEN", 1, 3001)).margin
    trader.client.withdraw(trader.account_id, 10_000 - int(margin) - 50)
    buy(trader, "hc", 1, 3001)
    shared.quote("hc", 3000)
    assert trader.positions()
    shared.quote("hc", 2950)
    assert trader.positions() == []


@integration
def test_a_deadline_counts_on_the_clients_clock(shared):
    shared.quote("m", 3000)
    trader, minute = shared.trader(), 60 * 10**9
    for now_ns in (time.time_ns(), trader.client.time().time_ns):
        assert buy(trader, "m", 1, deadline_ns=now_ns + minute).filled_volume == 1
        assert buy(trader, "m", 1, deadline_ns=now_ns - minute).filled_volume == 0
    deadline_ns = time.time_ns() + 2 * 10**9
    first = buy(trader, "m", 1, deadline_ns=deadline_ns, client_order_id="twice")
    time.sleep(max(0, deadline_ns - time.time_ns()) / 1e9)
    assert buy(trader, "m", 1, deadline_ns=deadline_ns, client_order_id="twice").order_id == first.order_id


@integration
def test_a_reply_is_lost_once(shared):
    shared.quote("TA", 5000)
    trader = shared.trader()
    order = {"instrument_id": "TA", "direction": "BUY", "offset": "OPEN", "volume": 1, "price_type": "MARKET"}
    shared.drop_reply()
    with httpx.Client(
        base_url=shared.url, headers={"Authorization": f"Bearer {trader.token}"}, trust_env=False
    ) as http:
        with pytest.raises(httpx.TransportError):
            http.post("/api/order/submit", json=order | {"account_id": trader.account_id}, timeout=60)
        http.post("/api/order/submit", json=order | {"account_id": trader.account_id}, timeout=60).raise_for_status()
    assert [one.volume_long for one in trader.positions()] == [2]
    with pytest.raises(ValueError, match="kill_leader needs three nodes"):
        shared.kill_leader()


@integration
def test_a_fix_program_trades_with_its_real_clock(shared):
    command = [sys.executable, EXAMPLES / "fix_order.py", "--instrument", "sc"]
    assert "cancelled" in subprocess.check_output(command, env=os.environ | shared.trader().env, text=True)


@integration
async def test_a_ctp_program_gets_ticks_of_the_trading_day_and_trades(shared, compiler, tmp_path):  # noqa: F811
    trader = shared.trader()
    contract = shared.quote("ag", 8000).removeprefix("SHFE.")
    market, program = (Client("6.7.11", side, tmp_path) for side in ("Md", "Trader"))
    try:
        for client, mode in ((market, None), (program, RESTART)):
            client.program.start(shared.ctp_front, mode=mode)
            await client.log_in(trader.username, trader.password)
        market.call("SubscribeMarketData", [contract])
        program.insert(InstrumentID=contract, LimitPrice=7990.0)
        await program.take("OnRtnOrder")
        shared.quote("ag", 7990)
        (trade,) = await program.rows("OnRtnTrade")
        await market.until(lambda: any(one.row["LastPrice"] == 7990 for one in market.all("OnRtnDepthMarketData")))
        days = {one.row["ActionDay"] for one in market.all("OnRtnDepthMarketData")}
        assert (trade["Price"], trade["TradeDate"], days) == (7990, "20261012", {"20261012"})
    finally:
        market.call("Release")
        program.call("Release")


@integration
async def test_a_socket_gets_its_fills_in_a_trio_test(shared):
    trader = shared.trader()
    shared.quote("i", 800)
    async with TrioClient([shared.url]) as client:
        client.use_token(trader.token)
        async with client.open_socket() as socket:
            await socket.submit(NewOrder(trader.account_id, "i", "BUY", "OPEN", 1, 790))
            shared.quote("i", 790)
            async for event in socket.events:
                if isinstance(event, TradeEvent):
                    break
    assert event.price == 790


@integration
@pytest.mark.parametrize("year", [2025, 2036])
def test_days_pass_only_by_settle_in_any_year(year):
    monday = date.fromisocalendar(year, 11, 1)
    with Exchange(trading_day=monday + timedelta(days=3)) as exchange:
        trader = exchange.trader()
        contract = exchange.quote("m", 3000)
        assert contract.startswith(f"DCE.m{year % 100}")
        buy(trader, "m", 1)
        exchange.quote("m", 3050)
        exchange.settle()
        assert trader.client.instrument(contract).pre_settlement == 3050
        exchange.quote(contract, 3060)
        exchange.admin.set_settlement_price(contract, 3055)
        exchange.settle()
        assert (exchange.trading_day, trader.client.instrument(contract).pre_settlement) == (
            monday + timedelta(7),
            3055,
        )
        exchange.quote(contract, 3070)
        buy(trader, contract, 1)
        times = [datetime.fromtimestamp(one.trade_time_ns // 10**9, SHANGHAI) for one in trader.trades()]
        assert [(one.date() - monday).days for one in times] == [3, 7] and {one.hour for one in times} == {9}
        assert len(trader.orders()) == 2


@integration
def test_a_gap_on_the_next_day_meets_stops_and_waiting_orders():
    with Exchange() as exchange:
        stopped, bidder = exchange.trader(), exchange.trader()
        exchange.quote("rb", 3000)
        stopped.client.submit_bracket(stopped.account_id, "rb", "BUY", 2, price_type="MARKET", stop_loss=2980)
        exchange.settle()
        buy(bidder, "rb", 1, 2990)
        assert stopped.positions() and not bidder.positions()
        exchange.quote("rb", 2900)
        assert [one.price for one in stopped.trades()] == [3001, 2899]
        assert [one.price for one in bidder.trades()] == [2900]


@integration
def test_an_expired_month_is_replaced_when_settle_returns():
    with Exchange(trading_day="2026-10-15") as exchange:
        exchange.quote("SHFE.cu2610", 70_000)
        exchange.settle()
        exchange.quote("SHFE.cu2710", 70_000)
        with pytest.raises(ValueError, match="it is expired"):
            exchange.quote("SHFE.cu2610", 70_000)


@integration
def test_quotes_and_days_survive_the_loss_of_leaders():
    with Exchange(nodes=3) as exchange:
        trader = exchange.trader()
        exchange.quote("rb", 3000)
        terms = [exchange.admin.cluster()["term"]]
        for fault in (exchange.kill_leader, exchange.isolate_leader):
            fault(seconds=8)
            buy(trader, "rb", 1)
            terms.append(trader.client.cluster()["term"])  # `admin` may still ask the isolated node
        exchange.advance(to="14:55")
        assert datetime.fromtimestamp(trader.client.time().time_ns // 10**9, SHANGHAI).hour == 14
        exchange.settle(roll="rb2705")
        assert exchange.quote("rb", 3010) == "SHFE.rb2705"
        assert terms[0] < terms[1] < terms[2]
        assert [one.volume_long for one in trader.positions()] == [2]
