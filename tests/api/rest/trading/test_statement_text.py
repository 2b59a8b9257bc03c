"""The daily statement as text, read by its titles and columns as programs read a broker's."""

import pytest
from msgspec.structs import replace

from api.operations.responses import objects as render
from node.exchange.commands import Deposit, PlaceOrder, SetSchedule, modification
from node.exchange.types import POSITION_LOTS_MAX, MarginRule, Offset, Role
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, YUAN, client
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_trade_corrections import BUST, SETTLEMENT, bust, node, office, trade
from tests.node.exchange.admin.test_settlement_correction import BY_RATE
from tests.node.exchange.driver import copper

pytestmark = pytest.mark.integration

__all__ = ["node", "office"]
CLOSED = ("Open Date", "Lots", "Pos. Open Price", "Prev. Sttl", "Trans. Price", "Realized P/L")
HELD = ("Open Date", "Position", "Pos. Open Price", "Settlement Price", "Accum. P/L", "MTM P/L", "Margin")


async def text_of(office, day):
    return (await data(office.get(f"/api/account/{office.hers}/statement/{render.day(day)}/text")))["text"]


def table(text, title, columns):
    lines = next(part for part in text.split("\n\n") if title in part.split("\n")[0]).split("\n")
    _, header, *rows, _ = ([cell.strip() for cell in line.split("|")] for line in lines if line.startswith("|"))
    return [[row[header.index(name)] for name in columns] for row in rows]


def amount(text, label):
    return text.split(f"{label}：")[1].split()[0]


async def two_days(node, office):
    """Alice buys at 70,000 and 70,300. The next day she buys at 70,500, and closes one lot and then two."""
    first = node.machine.trading_day
    await trade(node, office.hers, office.his, 2, 7_000)
    await trade(node, office.hers, office.his, 2, 7_030)
    await settle(node, 7_020)
    await trade(node, office.hers, office.his, 1, 7_050)
    closes = [await trade(node, office.his, office.hers, lots, 7_040, int(Offset.CLOSE)) for lots in (1, 2)]
    return str(first), node.machine.trading_day, closes


async def test_a_statement_lists_trades_and_lots(node, office):
    first, second, _ = await two_days(node, office)
    await node.apply(
        SetSchedule(COPPER, order_fees=[(0, YUAN, YUAN)]), PlaceOrder(office.hers, COPPER, 1, 0, 1, 0, 7_000)
    )
    await node.apply(Deposit(office.hers, 5 * YUAN, remark="a|b"))
    async with client(node, office.alice) as http:
        lots = (await data(http.get(f"/api/position/account/{office.hers}/lots")))["lots"]
        due = (await data(http.get(f"/api/account/{office.hers}/commission")))["order_fees"]
    assert [(lot["open_day"], lot["is_today"], lot["volume"], lot["open_price"]) for lot in lots] == [
        (render.day(int(first)), False, 1, 70_300),
        (render.day(second), True, 1, 70_500),
    ]
    assert due == [{"instrument_id": COPPER, "messages": 1, "traded_orders": 0, "fee": 1}]
    await settle(node, 7_060)
    text = await text_of(office, second)
    assert [amount(text, name) for name in ("Realized P/L", "MTM P/L", "Commission")] == ["3000.00", "2500.00", "71.00"]
    assert table(text, "Deposit/Withdrawal", ("Deposit", "Note")) == [["5.00", "a｜b"]]
    assert table(text, "Transaction Record", ("B/S", "O/C", "Lots", "Fee")) == [
        ["买", "开", "1", "17.50"],
        ["卖", "平", "1", "17.50"],
        ["卖", "平", "2", "35.00"],
    ]
    assert table(text, "Position Closed", CLOSED) == [
        [first, "1", price, "70200.000", "70400.000", "1000.00"] for price in ("70000.000", "70000.000", "70300.000")
    ]
    assert table(text, "Positions Detail", HELD) == [
        [first, "1", "70300.000", "70600.000", "1500.00", "2000.00", "35000.00"],
        [str(second), "1", "70500.000", "70600.000", "500.00", "500.00", "35000.00"],
    ]
    assert table(text, "持仓汇总", ("Long Pos.", "Avg Buy Price", "MTM P/L")) == [["2", "70400.000", "2500.00"]]
    assert table(text, "Order Fees", ("Messages", "Order Fee")) == [["1", "1.00"]]


async def test_a_statement_follows_a_bust_and_a_corrected_price(node, office):
    _, second, closes = await two_days(node, office)
    await data(office.post(BUST, json=bust(closes[0])))
    await settle(node, 7_060)
    prices = [{"instrument_id": COPPER, "settlement_price": 70_700}]
    await data(office.post(SETTLEMENT, json={"prices": prices, "trading_day": second, "reason": "a typo"}))
    text = await text_of(office, second)
    assert table(text, "Position Closed", CLOSED) == [["", "2", "70150.000", "70200.000", "70400.000", "2000.00"]]
    assert table(text, "Positions Detail", ("Pos. Open Price", "Settlement Price", "MTM P/L")) == [
        ["70000.000", "70700.000", "2500.00"],
        ["70300.000", "70700.000", "2500.00"],
        ["70500.000", "70700.000", "1000.00"],
    ]
    assert (amount(text, "Realized P/L"), amount(text, "MTM P/L")) == ("2000.00", "6000.00")


async def test_a_full_list_of_lots_adds_up_and_a_new_tick_changes_nothing(node, office):
    await node.apply(Deposit(office.hers, 10**7 * YUAN), Deposit(office.his, 10**7 * YUAN))
    for number in range(POSITION_LOTS_MAX):
        await trade(node, office.hers, office.his, 1, 7_000 + number % 2)
    await settle(node, 7_000)
    day = node.machine.trading_day
    await trade(node, office.hers, office.his, 10, 7_301)
    await settle(node, 7_301)
    text = await text_of(office, day)
    assert table(text, "持仓汇总", ("MTM P/L",)) == [[amount(text, "MTM P/L")]] == [["3010000.00"]]
    await trade(node, office.his, office.hers, POSITION_LOTS_MAX + 10, 7_300, int(Offset.CLOSE))
    await settle(node, 7_300)
    copper = node.machine.instruments[COPPER]
    await node.apply(modification(replace(copper.terms, tick_units=50 * YUAN, volume_multiple=10)))
    assert copper.tick_value == 500 * YUAN
    assert await text_of(office, day) == text


async def test_trade_statistics_count_the_order_fees_of_the_days_in_their_range(node, office):
    async def fees(**query):
        found = await data(office.get("/api/data/statistics/trades", params={"account_id": office.hers, **query}))
        return found["order_fees"]

    await node.apply(SetSchedule(COPPER, order_fees=[(0, YUAN, YUAN)]))
    await trade(node, office.hers, office.his, 1, 7_000)
    first_day_ns = node.machine.time_ns
    assert await fees(end_ns=first_day_ns) == 1  # not charged yet
    assert await fees(end_ns=first_day_ns - 7 * 86_400 * 10**9) == 0
    await settle(node, 7_000)
    for _ in range(2):
        await trade(node, office.hers, office.his, 1, 7_000)
    second_day_ns = node.machine.time_ns
    for _ in range(2):  # before and after the second settlement
        assert [await fees(), await fees(end_ns=first_day_ns), await fees(start_ns=second_day_ns)] == [3, 1, 2]
        await settle(node, 7_000)
    assert await fees(instrument_id=COPPER) == 3
    assert await fees(account_id="") is None


async def test_a_preview_of_the_settlement_follows_the_schedule(node, office):
    await node.apply(SetSchedule(COPPER, order_fees=[(0, 1_000 * YUAN, 1_000 * YUAN)]))
    await trade(node, office.hers, office.his, 1, 7_000)
    await trade(node, office.his, office.hers, 1, 7_000)
    await node.apply(SetSchedule(COPPER, [(20200101, 2 * 10**8, 0, 0)], [], 0, 2, 0, [(0, 1_000 * YUAN, 1_000 * YUAN)]))
    await settle(node, 7_000)  # announces the step
    await trade(node, office.hers, office.his, 1, 7_000)
    machine, account = node.machine, node.machine.accounts[office.hers]
    preview = await data(office.post("/admin/settlement/preview", json={}))
    await settle(node, 7_000)
    (shown,) = (one for one in preview["accounts"] if one["account_id"] == office.hers)
    assert machine.instruments[COPPER].margin_scope == 2
    assert (shown["balance"] * YUAN, shown["margin"]) == (account.balance(), 3 * 70_000)


async def test_a_long_table_is_cut_and_says_so(node, office, monkeypatch):
    monkeypatch.setattr("api.operations.responses.statement_text.ROWS_MAX", 2)
    _, second, _ = await two_days(node, office)
    await settle(node, 7_060)
    text = await text_of(office, second)
    assert len(table(text, "Transaction Record", ("Lots",))) == 2
    assert "Only the first 2 rows" in text


@pytest.mark.parametrize(
    ("scope", "margins"), [(0, [35_000, 105_000]), (1, [70_000, 105_000]), (2, [105_000, 105_000])]
)
async def test_the_positions_add_up_to_the_accounts_margin(node, office, scope, margins):
    """Alice is two lots long and one short in one month, and three short in the next."""
    day, far = node.machine.trading_day, "SHFE.cu2709"
    await node.apply(replace(node.machine.instruments[COPPER].terms, instrument_id=far))
    await node.apply(modification(node.machine.instruments[far].terms), SetSchedule(COPPER, margin_scope=scope))
    await trade(node, office.hers, office.his, 2, 7_000)
    await trade(node, office.his, office.hers, 1, 7_000)
    await node.apply(PlaceOrder(office.hers, far, -1, 0, 3, 0, 7_000), PlaceOrder(office.his, far, 1, 0, 3, 0, 7_000))
    await settle(node, 7_010)
    text = await text_of(office, day)
    assert table(text, "持仓汇总", ("Prev. Sttl", "Margin Occupied")) == [["70000.000", f"{one}.00"] for one in margins]
    assert amount(text, "Margin Occupied") == f"{sum(margins)}.00"


@pytest.mark.parametrize(("role", "status"), [(Role.SETTLEMENT, 200), (Role.TRADER, 404)])
async def test_settlement_staff_may_read_any_statement(node, office, role, status):
    day = render.day(node.machine.trading_day)
    await settle(node, 7_000)
    clerk, _ = await node.add_trader("clerk", cash=0, role=role)
    async with client(node, clerk) as http:
        assert (await http.get(f"/api/account/{office.hers}/statement/{day}/text")).status_code == status
        key = (await data(http.post("/api/auth/keys", json={"name": "statements", "scopes": ["read"]})))["key"]
        http.headers["Authorization"] = f"Bearer {key}"
        assert (await http.get(f"/api/account/{office.hers}/statement/{day}/text")).status_code == status


async def test_a_corrected_price_changes_the_margin_of_lots_on_the_smaller_side(node, office):
    near, far = "SHFE.al2701", "SHFE.al2702"
    terms = {"product": "al", "margin_rule": int(MarginRule.LARGER_SIDE)} | BY_RATE
    await node.apply(copper(near, expiry_day=0, **terms), copper(far, expiry_day=0, **terms))
    for name, direction, lots in ((near, 1, 1), (far, -1, 2)):
        await node.apply(
            PlaceOrder(office.hers, name, direction, 0, lots, 0, 7_000),
            PlaceOrder(office.his, name, -direction, 0, lots, 0, 7_000),
        )
    day = node.machine.trading_day
    await settle(node, 7_000)
    prices = [{"instrument_id": near, "settlement_price": 72_000}]
    await data(office.post(SETTLEMENT, json={"prices": prices, "trading_day": day, "reason": "a typo"}))
    assert table(await text_of(office, day), "Positions Detail", ("Settlement Price", "Margin")) == [
        ["72000.000", "36000.00"],
        ["70000.000", "70000.00"],
    ]
