"""A table becomes exactly the orders that it lists, or none."""

from __future__ import annotations

from decimal import Decimal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from api.operations.tables.holidays import read_holidays
from api.operations.tables.orders import read_orders

PRICES = {"DCE.m2701": Decimal(3000), "CFFEX.T2703": Decimal(108), "A.x1": Decimal(1), "B.x1": Decimal(1)}


def terms(text, *ignore):
    table = read_orders(text, PRICES, ignore)
    assert table.problems == []
    return [(one.instrument_id, one.direction, one.offset, one.volume, one.price) for one in table.orders]


@pytest.mark.parametrize(
    "text",
    [
        "Symbol\tSide\tOpen/Close\tQty\tLimit price\nm2701\tSell\tClose\t2\t2900",
        "合约,买卖,开平仓,手数,委托价格\nM2701,卖出,平仓,2手,2900",
        "序号，合约，方向，数量(手)，价格(元)，备注\n1，ｍ２７０１，卖平，２，¥2900，x",
        'Plan\n\ninstrument_id,direction,volume,price\nDCE.m2701,Sell to close,2.0,"2,900.00"',
        "symbol;side;offset;lots;price;order type\nm2701;s;close;2;2.900;limit",
    ],
)
def test_titles_words_and_numbers_have_synonyms(text):
    assert terms(text) == [("DCE.m2701", "SELL", "CLOSE", 2, 2900)]


@pytest.mark.parametrize("price", ["108.120", "108,120"])
def test_the_market_decides_a_price_with_two_readings(price):
    assert terms(f"symbol;side;qty;price\nT2703;buy;1;{price}")[0][-1] == Decimal("108.12")


def test_an_unknown_column_blocks_the_table_until_it_is_ignored():
    text = "symbol,side,qty,At most,\nm2701,buy,2,2900,close"
    table = read_orders(text, PRICES)
    assert (table.unknown_columns, table.orders) == (["At most", "#5"], [])
    assert terms(text, "At most", "#5") == [("DCE.m2701", "BUY", "OPEN", 2, None)]


def test_a_market_order_that_was_not_asked_for_is_marked():
    table = read_orders("symbol,side,qty,price\nm2701,buy,1,\nm2701,buy,1,市价\nm2701,buy,1,2900", PRICES)
    assert [(one.price, one.price_missing) for one in table.orders] == [(None, True), (None, False), (2900, False)]


def test_every_bad_cell_is_reported_with_its_line_in_the_file():
    text = (
        "Symbol,Side,Offset,Qty,Price,Order type\n\n"
        "nope,hold,flat,1.5,cheap,stop\n"
        "m2701,buy,open,1,2900,\n\n"
        "x1,buy open,close,0,,limit\n"
        "m2701,buy,open,1,2900,market\n"
        "m2701,buy,open,1,2,900,limit\n"
        "m2701,buy,open,1,0.00001,\n"
    )
    table = read_orders(text, PRICES)
    assert table.orders == []
    assert [(one.line, one.column) for one in table.problems] == [
        *((3, column) for column in ("Symbol", "Side", "Offset", "Qty", "Order type", "Price")),
        *((6, column) for column in ("Symbol", "Offset", "Qty", "Price")),
        *((line, "Price") for line in (7, 8, 9)),
    ]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("合约,买卖,数量(吨)\nm2701,买,10", "the volume must be in lots"),
        ("symbol,side,qty\n" + "m2701,buy,1\n" * 201, "more than 200 rows"),
        (" " * 131_073, "larger than 131072 bytes"),
        ("symbol,qty\nm2701,1", "no header with these columns: direction ("),
        ("symbol,side,qty,note\nm2701,buy,1,a\0b", "line 2: contains a zero byte"),
    ],
    ids=["unit", "rows", "bytes", "header", "zero byte"],
)
def test_a_table_is_refused_as_a_whole(text, says):
    (problem,) = read_orders(text, PRICES).problems
    assert says in str(problem)


PIECES = [*"0159,.;\t\n\"'-+ /万²٣", "000", "m2701", "buy", "2027-01-01", "8 Feb 2027", "ſep", "night", "9" * 30]


@settings(max_examples=150, deadline=None)
@given(st.lists(st.sampled_from(PIECES), max_size=12).map("".join))
def test_any_cell_gives_rows_or_problems(cell):
    orders = read_orders(f"symbol|side|qty|price\nm2701|buy|{cell}|{cell}", PRICES)
    assert bool(orders.orders) != bool(orders.problems)
    days = read_holidays(cell)
    assert bool(days.holidays or days.weekends) != bool(days.problems)


def test_close_yesterday_is_not_widened_to_any_close() -> None:
    table = read_orders("合约,买卖,开平,手数\nIF2701,卖,平昨,1\n", {"CFFEX.IF2701": Decimal(3_800)})
    assert [one.offset for one in table.orders] == ["CLOSEYESTERDAY"]


def test_a_product_code_stands_for_its_main_contract():
    prices = {"SHFE.cu2701": Decimal(70_000), "SHFE.cu2702": Decimal(70_000)}
    text = "instrument,side,lots,price\nCU,buy,1,70000\nSHFE.cu,buy,1,70000\ncu2701,buy,1,70000"
    table = read_orders(text, prices, main_contracts={"SHFE.cu": "SHFE.cu2702"})
    assert [one.instrument_id for one in table.orders] == ["SHFE.cu2702", "SHFE.cu2702", "SHFE.cu2701"]
