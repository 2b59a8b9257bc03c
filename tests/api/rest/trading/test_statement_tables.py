"""A statement's rows, summary and text agree with a calculation from the trades that were not busted."""

import random
from collections import Counter
from decimal import Decimal
from typing import NamedTuple

import pytest

from api.operations.responses import objects as render
from node.exchange.commands import PlaceOrder, SetSchedule
from node.exchange.types import Offset, Role
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, YUAN, client
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_trade_corrections import BUST, SETTLEMENT, bust, node, office, trade
from tests.api.rest.trading.test_statement_text import amount, table

__all__ = ["node", "office"]
MULTIPLIER, FEE, MARGIN = 5, Decimal("17.5"), 35_000  # of copper, for one lot
TRADE_FIELDS = ("trade_id", "direction", "offset", "price", "volume", "commission")


class Fill(NamedTuple):
    trade_id: str
    direction: str
    offset: str
    price: int
    volume: int

    @property
    def side(self):
        return "LONG" if (self.direction == "BUY") == (self.offset == "OPEN") else "SHORT"

    @property
    def bought(self):
        return self.volume if self.direction == "BUY" else -self.volume


def held_after(held, fills):
    held = Counter(held)
    for fill in fills:
        held[fill.side] += fill.volume if fill.offset == "OPEN" else -fill.volume
    return +held


async def statement(http, account_id, day):
    reply = await http.get(f"/api/account/{account_id}/statement/{render.day(day)}/text")
    assert reply.status_code == 200, reply.text
    return reply.json(parse_float=Decimal)["data"]


async def random_day(node, office, rng, held):
    """Let Alice trade with Bob, bust some of those trades, and return the others and the number of busts."""
    fills, busts = [], 0
    for _ in range(9):
        direction = rng.choice(("BUY", "SELL"))
        side = "SHORT" if direction == "BUY" else "LONG"
        of_today = [fill for fill in fills if fill.offset != "CLOSEYESTERDAY"]
        of_yesterday = [fill for fill in fills if fill.offset == "CLOSEYESTERDAY"]
        most = {
            "OPEN": 4,
            "CLOSETODAY": held_after({}, of_today)[side],
            "CLOSEYESTERDAY": held_after(held, of_yesterday)[side],
        }
        offset = rng.choice([name for name, lots in most.items() if lots])
        lots = rng.randint(1, most[offset])
        ticks = rng.randint(6_950, 7_050)
        buyer, seller = (office.hers, office.his) if direction == "BUY" else (office.his, office.hers)
        trade_id = await trade(node, buyer, seller, lots, ticks, int(Offset[offset]))
        fills.append(Fill(trade_id, direction, offset, ticks * 10, lots))
        if rng.random() < 0.35:
            wrong = rng.choice(fills)
            reply = await office.post(BUST, json=bust(wrong.trade_id))
            if reply.is_success:
                fills.remove(wrong)
                busts += 1
            else:  # too few of its lots are left
                assert (wrong.offset, reply.json()["error"]["name"]) == ("OPEN", "BUSTED_LOTS_CLOSED")
    return fills, busts


def check(shown, before, fills, previous_price, price):
    after, summary = held_after(before, fills), shown["summary"]
    assert [tuple(row[name] for name in TRADE_FIELDS) for row in shown["trades"]] == [
        (*fill, FEE * fill.volume) for fill in fills
    ]
    assert {row["side"]: (row["volume"], row["settlement_price"]) for row in shown["positions"]} == {
        side: (lots, price) for side, lots in after.items()
    }
    carried = (before["LONG"] - before["SHORT"]) * (price - previous_price)
    profit = MULTIPLIER * (carried + sum(fill.bought * (price - fill.price) for fill in fills))
    fees = FEE * sum(fill.volume for fill in fills)
    assert summary["close_profit"] + summary["position_profit"] == profit
    assert (summary["commission"], summary["margin"]) == (fees, MARGIN * max(after.values(), default=0))
    assert summary["balance"] == summary["pre_balance"] + summary["deposit"] + profit - fees

    assert sum(row["close_profit"] for row in shown["trades"]) + shown["bust_adjustment"] == summary["close_profit"]
    for name in ("position_profit", "margin"):
        assert sum(row[name] for row in shown["positions"]) == summary[name]
    assert Decimal(amount(shown["text"], "MTM P/L")) == summary["position_profit"]
    printed = table(shown["text"], "Transaction Record", ("Price", "Lots", "Fee", "Realized P/L"))
    assert [[Decimal(cell) for cell in row] for row in printed] == [
        [row[name] for name in ("price", "volume", "commission", "close_profit")] for row in shown["trades"]
    ]


@pytest.mark.parametrize("seed", range(2))
async def test_statements_follow_random_trades_busts_and_corrections(node, office, seed):
    rng = random.Random(seed)
    await node.apply(SetSchedule(COPPER, margin_scope=1))  # only the larger side needs margin
    days, held, previous_price, busts = {}, Counter(), 0, 0
    for is_corrected in (True, False, True):
        day = node.machine.trading_day
        fills, busted = await random_day(node, office, rng, held)
        price = 10 * rng.randint(6_950, 7_050)
        await settle(node, price // 10)
        if is_corrected:
            price += 10 * rng.choice((-42, 37))
            prices = [{"instrument_id": COPPER, "settlement_price": price}]
            await data(office.post(SETTLEMENT, json={"prices": prices, "trading_day": day, "reason": "a typo"}))
        days[day] = held, fills, previous_price, price
        held, previous_price, busts = held_after(held, fills), price, busts + busted
    assert busts
    for day, expected in days.items():
        check(await statement(office, office.hers, day), *expected)


async def test_every_role_that_sees_a_statement_gets_the_same_rows(node, office):
    day = node.machine.trading_day
    await trade(node, office.hers, office.his, 2, 7_000)
    await node.apply(
        SetSchedule(COPPER, order_fees=[(0, YUAN, YUAN)]), PlaceOrder(office.hers, COPPER, 1, 0, 1, 0, 7_000)
    )
    await settle(node, 7_010)
    expected = await statement(office, office.hers, day)
    assert [len(expected[name]) for name in ("trades", "positions", "order_fees")] == [1, 1, 1]
    assert expected["summary"]["commission"] == 2 * FEE + expected["order_fees"][0]["fee"]
    staff = [await node.add_trader(role.name, cash=0, role=role) for role in (Role.SETTLEMENT, Role.RISK_MANAGER)]
    for user_id in (office.alice, *(user_id for user_id, _ in staff)):
        async with client(node, user_id) as http:
            assert await statement(http, office.hers, day) == expected
