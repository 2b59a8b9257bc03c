"""After a bust, ticks and K-line bars are those of the trades that count (RULES.md, trade-bust)."""

from __future__ import annotations

import pytest

from node.exchange.commands import AdvanceClock, PlaceOrder, SetCalendar, SettleDay
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import Phase, Role
from node.views.candles import CLOCK_PERIODS, OPENING, Candles
from tests.api.diff.client import Client
from tests.api.diff.market import SECOND, Traders
from tests.api.diff.market_data.test_charts import chart
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, client
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_trade_corrections import BUST, bust, node, sql  # noqa: F401 (a fixture)
from tests.api.sockets import Trader
from tests.node.exchange.driver import copper

# Seconds since the previous trade, and ticks from 7,000. The busted ones are far from the others.
STEPS = ((0, 1), (0, 500), (0, 2), (61, -400), (61, 3), (0, 450), (300, 600), (0, -2), (0, -500))
BUSTED = (6, 2, 9, 4, 7)
PERIODS = {"3s": 3, "1m": 60, "5m": 300, "60m": 3_600}


def expected(trades, seconds):
    """Return the open, high, low, close and volume of each bar. Busted trades have the volume 0."""
    windows, previous, bars = {}, 7_000, []
    for trade in trades:
        windows.setdefault(trade.time_ns // (seconds * SECOND), []).append(trade)
    for inside in windows.values():
        prices = [trade.price for trade in inside if trade.volume] or [previous]
        previous = prices[-1]
        ticks = (prices[0], max(prices), min(prices), previous)
        bars.append([*(10 * price for price in ticks), sum(trade.volume for trade in inside)])
    return bars


def figures(bar):
    return [bar[name] for name in ("open", "high", "low", "close", "volume")]


@pytest.mark.integration
async def test_busted_trades_leave_every_bar_and_the_ticks(node):  # noqa: F811
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    traders = await Traders.on(node)
    node.clock.offset_ns += 3_600 * SECOND - node.clock.wall_ns() % (3_600 * SECOND)
    for number, (after_s, ticks) in enumerate(STEPS, 1):
        await traders.trade(after_s, ticks=ticks, volume=number)
    trades = traders.trades[COPPER]

    async with client(node, admin) as http, Client.trader(node, "alice") as diff, Trader.connect(node, admin) as socket:

        async def charts_agree():
            for seconds in (5, 60, 120):  # built from trades, stored, and built from stored bars

                def shown(seconds=seconds):
                    bars = diff.at("klines", COPPER, str(seconds * SECOND), "data") or {}
                    return [figures(bars[number]) for number in sorted(bars, key=int)]

                await diff.until(lambda seconds=seconds: shown() == expected(trades, seconds))

        for seconds in (5, 60, 120):
            await chart(diff, f"c{seconds}", duration=seconds * SECOND)
        await charts_agree()
        await socket.ask(type="subscribe", channels=["kline"], instruments=[COPPER], period="60m")
        assert "corrected" not in await socket.hear("kline")
        for number in BUSTED:
            await data(http.post(BUST, json=bust(str(number))))
            trades[number - 1] = trades[number - 1]._replace(volume=0)
            hour = await socket.hear("kline")
            assert (hour["corrected"], [figures(hour)]) == (True, expected(trades, 3_600))
        await traders.trade(0, ticks=5)
        await charts_agree()
        await settle(node, 7_000)
        for name, seconds in PERIODS.items():
            found = await data(http.get(f"/api/market/kline/{COPPER}", params={"period": name}))
            bars = [dict(zip(found["columns"], row, strict=True)) for row in found["data"]]
            assert [figures(bar) for bar in bars] == expected(trades, seconds), name
            assert sum(bar["turnover"] for bar in bars) == sum(50 * one.price * one.volume for one in trades)
            assert sum(bar["trades"] for bar in bars) == 5
        assert await sql(http, "SELECT MAX(high), MIN(low) FROM klines") == [[70_050, 69_980]]
        found = await data(http.get("/api/data/history/ticks", params={"instrument_id": COPPER}))
        numbers = [row[found["columns"].index("trade_id")] for row in found["data"]]
        assert numbers == [1, 3, 5, 8, 10]


@pytest.mark.integration
@pytest.mark.parametrize("channel", ["tick", "last_price"])
async def test_subscribers_get_the_volume_after_a_bust(node, channel):  # noqa: F811
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    traders = await Traders.on(node)
    await traders.trade(0, ticks=1, volume=2)
    await traders.trade(0, ticks=500, volume=3)
    async with client(node, admin) as http, Trader.connect(node, admin) as socket:
        await socket.ask(type="subscribe", channels=[channel], instruments=[COPPER])
        assert (await socket.hear(channel))["volume"] == 5
        await data(http.post(BUST, json=bust("2")))
        after = await socket.hear(channel)
        assert (after["volume"], after["last_price"]) == (2, 70_010)


@pytest.mark.integration
@pytest.mark.parametrize("opened", [False, True])
async def test_an_auctions_trade_leaves_the_sessions_first_bar(node, opened):  # noqa: F811
    name, hour = "SHFE.cu9912", 3_600
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    (_, hers), (_, his) = [await node.add_trader(user) for user in ("alice", "bob")]
    await node.apply(SettleDay(node.machine.trading_day))  # the open day is now in the future

    async def move_to(second):
        node.clock.offset_ns += moment(day_number(node.machine.trading_day), second) - node.clock.wall_ns()
        await node.apply(AdvanceClock())

    phases = [
        (8 * hour, 9 * hour - 60, int(Phase.AUCTION_ORDER)),
        (9 * hour - 60, 9 * hour, int(Phase.AUCTION_MATCH)),
        (9 * hour, 15 * hour, int(Phase.CONTINUOUS)),
    ]
    await node.apply(SetCalendar("day", "SHFE", phases), copper(name, calendar="day", expiry_day=20991215))
    await move_to(8 * hour)
    await node.apply(
        *(PlaceOrder(*order, 0, lots, 0, 7_100) for lots in (1, 2) for order in ((hers, name, 1), (his, name, -1)))
    )
    await move_to(9 * hour - 60)
    if opened:
        await move_to(9 * hour)
        await move_to(9 * hour + 70)
    async with client(node, admin) as http:
        await data(http.post(BUST, json=bust("1", instrument_id=name)))
        await move_to(9 * hour + 80)
        await move_to(10 * hour)
        assert await sql(http, "SELECT period, volume, trades FROM klines ORDER BY period") == [
            [period, 2, 1] for period in CLOCK_PERIODS
        ]


def prices(bar):
    return bar.open, bar.high, bar.low, bar.close, bar.volume


def test_a_trade_made_during_the_request_stays_in_the_bar():
    candles = Candles()
    for price in (10, 99, 12):
        candles.trade(COPPER, 60 * SECOND, 20261123, price, 1, price, 0)
    assert candles.correct(COPPER, 1, 99, [(period, 60 * SECOND, 1, 10, 10, 10, 10) for period in (3, 60)]) == []
    assert prices(candles.current(COPPER, 60)) == (10, 12, 10, 12, 2)


@pytest.mark.parametrize("opening", [False, True])
def test_an_emptied_bar_takes_the_prices_of_its_next_trade(opening):
    candles = Candles()
    candles.trade(COPPER, 60 * SECOND, 20261123, 99, 1, 99, 0, opening=opening)
    candles.bust(COPPER, 1, 99, 0, (0, 0, 0, 10), keep_empty=True)
    candles.correct(
        COPPER, 1, 99, [(OPENING, 0, 0, 10, 10, 10, 10) if opening else (3, 60 * SECOND, 0, 10, 10, 10, 10)]
    )
    candles.begin_trading([COPPER], 60 * SECOND)
    assert prices(candles.current(COPPER, 60)) == prices(candles.current(COPPER, 86_400)) == (10, 10, 10, 10, 0)
    candles.close_due(63 * SECOND)
    candles.trade(COPPER, 63 * SECOND, 20261123, 12, 1, 12, 0)
    assert prices(candles.current(COPPER, 60)) == prices(candles.current(COPPER, 86_400)) == (12, 12, 12, 12, 1)
