"""A broker's week on real hours, with locked days, margin calls and withdrawals.

The broker computes no margin or threshold. It pays the amounts that the accounts and statements show, and counts lots.
"""

from __future__ import annotations

import random
import re
from decimal import Decimal

from api.operations.responses import statement_text
from node.exchange import commands, queries
from node.exchange.events import CommandRejected
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import Phase
from tests.api.exchange import client
from tests.api.rest.admin.test_previews import data
from tests.node.exchange.driver import BUY, OPEN, SELL, copper, of

MONTH = "DCE.m2705"
HOUR = 3_600
DAYS = 6  # from Monday to Monday
FRIDAY = 4
PERCENT = 10**7
NO_DETAILS = statement_text.Details([], [], [], [], [], is_complete=True)  # the route would query the history


class Broker:
    def __init__(self, node, admin, seed, withdraws):
        self.node, self.admin, self.withdraws = node, admin, withdraws
        self.rng = random.Random(seed)
        self.customers = []
        self.dealers = {}  # by the side that each takes
        self.calls_after_orders = 0  # paid calls of customers whose liquidation had placed an order

    @property
    def month(self):
        return self.node.machine.instruments[MONTH]

    async def ask(self, method, path, **body):
        async with client(self.node, self.admin) as http:  # a token would expire during the week
            return await data(http.request(method, path, json=body or None))

    async def apply(self, *sent):
        for events in await self.node.apply(*sent):
            assert not of(CommandRejected, events)

    async def wait(self):
        """Give the risk monitor and the liquidations time to act."""
        for _ in range(3):
            self.node.clock.frozen_ns += 2 * 10**9
            await self.apply(commands.AdvanceClock())

    async def go_to(self, day, hour):
        self.node.clock.frozen_ns = moment(day_number(day), hour * HOUR)
        await self.wait()

    async def order(self, account, side, lots, ticks):
        await self.apply(commands.PlaceOrder(account, MONTH, side, OPEN, lots, 0, ticks))

    def lots(self):
        positions = (self.node.machine.accounts[account].positions.get(MONTH) for account in self.customers)
        return [position.long.volume + position.short.volume if position else 0 for position in positions]

    async def assert_keeps_lots(self, before, what):
        """Offer any liquidation a counterparty beside the last price."""
        assert self.month.phase == Phase.CONTINUOUS
        last = self.month.last_ticks
        for side, dealer in self.dealers.items():
            await self.order(dealer, side, 400, last - side)
        await self.wait()
        assert self.lots() == before, f"lots were liquidated after {what}"
        await self.apply(*map(commands.CancelAll, self.dealers.values()))

    async def begin(self):
        margin = self.rng.randint(8 * PERCENT, 12 * PERCENT)
        terms = {"margin_long_rate": margin, "margin_short_rate": margin, "calendar": "hours", "product": "m"}
        terms |= {"margin_long_amount": 0, "margin_short_amount": 0}
        terms |= {"limit_up_rate": 5 * PERCENT, "limit_down_rate": 5 * PERCENT}
        day, night = [(9 * HOUR, 15 * HOUR, Phase.CONTINUOUS)], [(21 * HOUR, 23 * HOUR, Phase.CONTINUOUS)]
        await self.apply(
            commands.SetCalendar("hours", "DCE", day, night),
            copper(MONTH, **terms),
            commands.SetSchedule(MONTH, widenings=[3 * PERCENT, 2 * PERCENT], margin_over_limit=2 * PERCENT),
        )
        for side, name in ((BUY, "buyer"), (SELL, "seller")):
            _, self.dealers[side] = await self.node.add_trader(name, cash=10**9)

    async def add_customer(self, side):
        """Open a position at a risk ratio between 71% and 91%."""
        lots, ticks = self.rng.randint(5, 30), self.month.last_ticks
        margin = lots * ticks * 50 * self.month.terms.margin_long_rate / (100 * PERCENT)
        cash = int(margin * self.rng.uniform(1.1, 1.4))
        _, account = await self.node.add_trader(f"customer{len(self.customers)}", cash=cash)
        await self.order(self.dealers[-side], -side, lots, ticks)
        await self.order(account, side, lots, ticks)
        self.customers.append(account)

    async def withdraw_quotas(self):
        if not self.withdraws:
            return
        for account in self.rng.sample(self.customers, len(self.customers) // 2):
            quota = (await self.ask("GET", f"/admin/accounts/{account}"))["account_info"]["withdraw_quota"]
            if quota:
                assert "warning" not in await self.ask(
                    "POST", "/admin/withdraw", account_id=account, amount=float(quota)
                )

    async def lock(self):
        """Lock the market, let a few lots of its queue trade, and return the limit."""
        side = self.rng.choice((BUY, SELL))
        limit = self.month.upper_limit_ticks if side == BUY else self.month.lower_limit_ticks
        await self.order(self.dealers[side], side, 50, limit)
        await self.order(self.dealers[-side], -side, 1, limit)
        await self.wait()
        if filled := self.rng.randint(0, 2):
            await self.order(self.dealers[-side], -side, filled, limit)
        return limit

    async def pay_calls(self):
        for account in self.customers:
            statement = queries.statements(self.node.machine.accounts[account])[-1]
            text = statement_text.text(statement, account, NO_DETAILS, {})
            if call := Decimal(re.search(r"Margin Call：\s*(\S+)", text)[1]):
                liquidation = self.node.machine.liquidations.running.get(account)
                self.calls_after_orders += bool(liquidation and liquidation.order_ids)
                amount = call + self.rng.choice((0, self.rng.randint(1, 20_000)))
                await self.ask("POST", "/admin/deposit", account_id=account, amount=float(amount))

    async def run_week(self):
        await self.begin()
        locked_days = {FRIDAY, *self.rng.sample(range(DAYS), 2)}
        for number in range(DAYS):
            day = self.node.machine.trading_day
            before = self.lots()
            await self.go_to(day, 11)
            await self.assert_keeps_lots(before, "a night or a weekend")
            for side in (BUY, SELL):
                await self.add_customer(side)
            before = self.lots()
            await self.withdraw_quotas()
            await self.assert_keeps_lots(before, "a withdrawal of the quota")

            ticks = self.month.last_ticks + self.rng.randint(-150, 150)
            if number in locked_days:
                ticks = await self.lock()
            await self.go_to(day, 16)
            await self.apply(commands.SetSettlementPrices(day, [(MONTH, ticks)]))
            await self.ask("POST", "/admin/settlement/execute", trading_day=day)
            await self.wait()
            before = self.lots()
            await self.pay_calls()
            await self.wait()
            await self.withdraw_quotas()
            await self.go_to(day, 21)
            await self.assert_keeps_lots(before, "a paid call")
        assert self.calls_after_orders
