"""Every report agrees with an independent ledger, over days with cash movements, busts, corrected settlement prices,
a delisting and a holiday. On real hours, neither a withdrawal of the quota nor a paid margin call costs a lot.
"""

from __future__ import annotations

import random
import re
from collections import Counter
from decimal import Decimal
from math import prod

import pytest

from node.exchange import commands, invariants
from node.exchange.events import CommandRejected, TradeExecuted
from node.exchange.types import Phase, Role
from tests.api import exchange as harness
from tests.api.diff.market import newest_exchange
from tests.api.exchange import client
from tests.api.rest.admin.back_office_calls import Broker
from tests.api.rest.admin.back_office_ledger import MULTIPLIER, Cash, Settlement, Trade, days_of
from tests.api.rest.admin.test_previews import data
from tests.node.exchange.busts import DayTrades
from tests.node.exchange.driver import BUY, CLOSE, MONDAY_NS, OPEN, SELL, YUAN, copper, of

HELD = ("DCE.m2701", "DCE.m2703")
DELISTED = "DCE.m2705"
TICK = 10
DAYS = 4
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 20))]
CHEAP = {"product": "m", "margin_long_amount": 1_000 * YUAN, "margin_short_amount": 1_000 * YUAN}


def rate(growth):
    """Match a return that is rounded to four decimals."""
    return pytest.approx(Decimal(float(growth - 1)), abs=Decimal("0.000051"))


class BackOffice:
    """Makes random changes to an exchange, and records in `journal` those that stand."""

    def __init__(self, node, http, seed):
        self.node, self.http, self.rng = node, http, random.Random(seed)
        self.accounts, self.journal = [], []
        self.today = []  # the open day's trades
        self.orders = Counter()  # of the open day in HELD[0], where each but the first costs a yuan
        self.day_trades = DayTrades()

    async def apply(self, *sent):
        events = [event for result in await self.node.apply(*sent) for event in result]
        assert not of(CommandRejected, events)
        self.day_trades.observe(events)
        return events

    async def get(self, path, **query):
        return await data(self.http.get(path, params=query))

    async def begin(self):
        await self.apply(*(copper(month, **CHEAP) for month in (*HELD, DELISTED)))
        await self.apply(commands.SetSchedule(HELD[0], order_fees=[(1, YUAN, YUAN)]))
        for name in ("ada", "bob", "eve"):
            self.accounts.append((await self.node.add_trader(name, cash=0))[1])
            await self.move(self.accounts[-1], 2_000_000)

    async def move(self, account, *amounts):
        sent = []
        for amount in amounts:
            remark = f"slip-{self.rng.randrange(10**9)}"
            kind = commands.Deposit if amount > 0 else commands.Withdraw
            sent.append(kind(account, abs(amount) * YUAN, remark=remark))
            self.journal.append(Cash(account, amount, remark))
        await self.apply(*sent)

    async def move_cash(self):
        await self.move(self.rng.choice(self.accounts), self.rng.choice((-1, 10)) * self.rng.randint(20_000, 90_000))

    def price(self):
        return self.rng.randint(6_700, 7_300) * TICK

    def lots_held(self, account, month, direction):
        position = self.node.machine.accounts[account].positions.get(month)
        return position.side(direction).volume if position else 0

    async def trade(self, month, buyer, seller, lots, closing_odds):
        price, orders = self.price(), []
        for account, direction in ((seller, SELL), (buyer, BUY)):
            closes = self.lots_held(account, month, -direction) >= lots and self.rng.random() < closing_odds
            orders.append(
                commands.PlaceOrder(account, month, direction, CLOSE if closes else OPEN, lots, 0, price // TICK)
            )
            self.orders[account] += month == HELD[0]
        (made,) = of(TradeExecuted, await self.apply(*orders))
        self.journal.append(Trade(made.trade_id, month, buyer, seller, lots, price))
        self.today.append(self.journal[-1])

    async def any_trade(self):
        await self.trade(self.rng.choice(HELD), *self.rng.sample(self.accounts, 2), self.rng.randint(1, 5), 0.5)

    async def bust(self, trade):
        (events,) = await self.node.apply(
            self.day_trades.bust(self.node.machine, trade.month, trade.trade_id, detailed=False)
        )
        if isinstance(events[0], CommandRejected):
            assert "bust_lots_closed" in events[0].detail
            return
        self.day_trades.observe(events)
        self.today.remove(trade)
        self.journal.remove(trade)

    async def any_bust(self):
        if self.today:
            await self.bust(self.rng.choice(self.today[-3:]))

    async def correct_price(self):
        for _ in range(self.rng.randint(0, 2)):
            await self.any_trade()
        await self.move_cash()
        for trade in self.today[::-1]:
            await self.bust(trade)
        last = next(entry for entry in reversed(self.journal) if isinstance(entry, Settlement))
        month = self.rng.choice(HELD)
        wrong = last.prices[month]
        while last.prices[month] == wrong:
            last.prices[month] = self.price()
        body = {"prices": [{"instrument_id": month, "settlement_price": last.prices[month]}], "reason": "a typo"}
        body["trading_day"] = max(self.node.machine.settlements.results)
        await data(self.http.post("/admin/corrections/settlement", json=body))

    async def delist(self):
        buyer, seller = self.rng.sample(self.accounts, 2)
        await self.trade(DELISTED, buyer, seller, 3, 0)
        await self.trade(DELISTED, seller, buyer, 3, 1)
        await self.apply(commands.DelistInstrument(DELISTED))

    async def declare_holiday(self):
        await self.move_cash()
        day = self.node.machine.trading_day
        await self.apply(commands.SetCalendar("day", "DCE", [(9 * 3_600, 15 * 3_600, Phase.CONTINUOUS)], [], [day]))
        assert self.node.machine.trading_day > day

    async def settle(self):
        day, prices = self.node.machine.trading_day, {month: self.price() for month in HELD}
        if self.node.machine.calendars:
            await self.apply(commands.SetSession("DCE", Phase.CLOSED))
        await self.apply(commands.SetSettlementPrices(day, [(month, price // TICK) for month, price in prices.items()]))
        result = await data(self.http.post("/admin/settlement/execute", json={"trading_day": day}))
        self.journal.append(Settlement(result["settlement_date"], prices, self.orders - Counter(self.accounts)))
        self.today, self.orders = [], Counter()
        self.day_trades = DayTrades()

    async def check_market(self):
        shown = await self.get("/admin/market/statistics")
        assert shown["total_volume"] == sum(one.lots for one in self.today)
        assert shown["total_turnover"] == sum(one.lots * one.price * MULTIPLIER for one in self.today)
        for row in shown["instruments"]:
            own = [one for one in self.today if one.month == row["instrument_id"]]
            assert row["volume"] == sum(one.lots for one in own)
            assert row["high"] == max((one.price for one in own), default=None)

    async def check_rankings(self):
        rows = {row["account_id"]: row for row in (await self.get("/api/data/statistics/rankings"))["rankings"]}
        for account in self.accounts:
            row, days = rows[account], days_of(self.journal, account)
            assert (row["balance"], row["pnl"]) == (days[-1].balance, sum(day.profit for day in days))
            assert row["pnl_ratio"] == rate(prod(day.growth for day in days))
            assert row["volume"] == sum(trade.lots for day in days for trade in day.trades)
            assert row["commission"] == sum(day.fees for day in days)

    async def check_days(self, account):
        days = days_of(self.journal, account)[:-1]
        curve = await self.get(f"/api/account/{account}/equity-curve")
        assert curve["statistics"]["total_profit_rate"] == rate(prod(day.growth for day in days))
        value = peak = 1
        for day, point in zip(days, curve["points"], strict=True):
            value *= day.growth
            peak = max(peak, value)
            drawdown = 1 - value / peak
            assert list(point.values()) == [day.date, day.balance, day.profit, rate(day.growth), rate(1 + drawdown)]
            shown = await self.get(f"/api/account/{account}/statement/{day.date}")
            assert (shown["pre_balance"], shown["balance"], shown["commission"]) == (day.opening, day.balance, day.fees)
            assert shown["deposit"] - shown["withdraw"] == sum(one.amount for one in day.cash)

    async def check_text(self, account, number):
        day = days_of(self.journal, account)[number]
        text = (await self.get(f"/api/account/{account}/statement/{day.date}/text"))["text"]
        assert re.findall(r"slip-\d+", text) == [one.remark for one in day.cash]

    async def check_transactions(self, account):
        moved = [(abs(one.amount), one.remark) for day in days_of(self.journal, account) for one in day.cash]
        pages = [await self.get(f"/api/account/{account}/transactions", page=page, page_size=200) for page in (1, 2)]
        assert pages[0]["total"] == len(moved)
        assert [(one["amount"], one["remark"]) for page in pages for one in page["records"]] == moved[::-1]

    async def check_profit(self, account):
        days = days_of(self.journal, account)
        profit, fees = sum(day.profit for day in days), sum(day.fees for day in days)
        shown = await self.get("/api/data/statistics/pnl", account_id=account)
        assert (shown["net_pnl"], sum(one["commission"] for one in shown["instrument_pnl"])) == (profit, fees)
        closed = await self.get("/api/data/statistics/trades", account_id=account)
        held = await self.get(f"/api/data/analysis/position/{account}")
        assert closed["total_profit"] + held["total_pnl"] == profit + fees
        sides = [sum(self.lots_held(account, month, side) for month in HELD) for side in (BUY, SELL)]
        assert held["total_margin"] == sum(one["margin"] for one in held["concentration"]) == 1_000 * max(sides)


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
async def test_reports_agree_with_a_ledger(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(harness.TestClock, "frozen_ns", MONDAY_NS)
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        async with client(node, admin) as http:
            await run_days(BackOffice(node, http, seed))
        invariants.check(node.machine)


@pytest.mark.integration
@pytest.mark.parametrize("withdraws", [True, False], ids=["quotas_and_calls", "calls"])
@pytest.mark.parametrize("seed", SEEDS)
async def test_nobody_is_liquidated_by_surprise(tmp_path, monkeypatch, seed, withdraws):
    monkeypatch.setattr(harness.TestClock, "frozen_ns", MONDAY_NS)
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        await Broker(node, admin, seed, withdraws).run_week()
        invariants.check(node.machine)


async def run_days(office):
    rng = office.rng
    delisting_day, holiday = rng.randrange(DAYS - 1), rng.randrange(1, DAYS - 1)
    await office.begin()
    for day in range(DAYS):
        if day:
            await office.settle()
        if day == holiday:
            await office.declare_holiday()
            depositor = office.journal[-1].account
        for _ in range(rng.randint(0, 2) if day else 0):
            await office.correct_price()
        for step in rng.choices((office.any_trade, office.move_cash, office.any_bust), (4, 3, 2), k=20):
            await step()
        if day == delisting_day:
            await office.delist()
        await office.check_market()
    await office.check_rankings()
    await office.any_trade()
    await office.move_cash()
    await office.bust(office.today[-1])  # outdates what the rankings have cached
    await office.settle()
    await office.check_rankings()
    await office.check_text(depositor, holiday)
    for account in office.accounts:
        await office.check_days(account)
        await office.check_profit(account)
    await office.move(depositor, *range(1, 201))
    for account in office.accounts:
        await office.check_transactions(account)
