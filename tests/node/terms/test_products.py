"""The built-in product table and the defaults that instruments inherit from it."""

from __future__ import annotations

import re
from decimal import Decimal
from pathlib import Path

import holidays
import msgspec
import pytest
from hatchling.builders.wheel import WheelBuilder

from node.exchange import codec
from node.exchange.events import CalendarSet, InstrumentListed
from node.exchange.machine import Machine
from node.exchange.trading_day.calendar import check
from node.exchange.types import Phase
from node.terms.listings import InstrumentConfig, TermError
from node.terms.products import parse, shipped

CALENDAR = '[[calendars]]\nid = "A.day"\nexchange = "AB"\nday = "day"\n'
PATTERN = '[patterns]\nday = [["09:00", "15:00", "continuous"]]\n'
PRODUCT = '[[products]]\nexchange = "AB"\nproduct = "x"\nname = "X"\nvolume_multiple = 1\nprice_tick = 0.2\n'


def config(**terms: object) -> InstrumentConfig:
    return msgspec.convert(terms, InstrumentConfig, dec_hook=lambda kind, value: kind.of(value))


# The built-in table


def test_each_traded_product_is_listed_once():
    counts: dict[str, int] = {}
    for product in shipped().products.values():
        counts[product.exchange] = counts.get(product.exchange, 0) + 1
    assert counts == {"CFFEX": 8, "SHFE": 20, "INE": 5, "DCE": 23, "CZCE": 27, "GFEX": 5, "SIM": 3}


@pytest.mark.parametrize(
    ("key", "multiple", "tick", "margin", "rate", "amount", "today_rate", "today_amount"),
    [
        ("CFFEX.IF", 300, "0.2", "0.12", "0.000023", "0", "0.00023", "0"),
        ("CFFEX.TS", 20_000, "0.002", "0.005", "0", "3", "0", "0"),
        ("CFFEX.TL", 10_000, "0.01", "0.035", "0", "3", "0", "0"),
        ("SHFE.cu", 5, "10", "0.11", "0.00005", "0", "0.0001", "0"),
        ("SHFE.au", 1_000, "0.02", "0.16", "0", "20", "0", "0"),
        ("SHFE.bu", 10, "1", "0.12", "0.00005", "0", "0", "0"),
        ("INE.sc", 1_000, "0.1", "0.16", "0", "20", "0", "0"),
        ("DCE.l", 5, "1", "0.07", "0", "1", "0", "1"),
        ("DCE.fb", 10, "0.5", "0.1", "0.0001", "0", "0.0001", "0"),
        ("CZCE.SF", 5, "2", "0.07", "0", "2", "0", "0"),
        ("CZCE.SH", 30, "1", "0.08", "0.0001", "0", "0", "0"),
        ("GFEX.lc", 1, "20", "0.15", "0.00016", "0", "0.00032", "0"),
        ("SIM.HU", 1, "1", "0.06", "0.002", "0", "0.002", "0"),
    ],
)
def test_the_values_are_those_of_2026(key, multiple, tick, margin, rate, amount, today_rate, today_amount):
    product = shipped().products[key]
    assert (product.volume_multiple, product.price_tick) == (multiple, Decimal(tick))
    assert product.margin_long_rate == product.margin_short_rate == Decimal(margin)
    assert product.open_rate == product.close_rate == Decimal(rate)
    assert product.open_amount == product.close_amount == Decimal(amount)
    assert (product.close_today_rate, product.close_today_amount) == (Decimal(today_rate), Decimal(today_amount))


@pytest.mark.parametrize(
    ("key", "calendar"),
    [
        ("CFFEX.IF", "CFFEX.index"),
        ("CFFEX.T", "CFFEX.bond"),
        ("SHFE.au", "SHFE.0230"),
        ("SHFE.cu", "SHFE.01"),
        ("SHFE.rb", "SHFE.23"),
        ("SHFE.wr", "SHFE.day"),
        ("INE.sc", "INE.0230"),
        ("INE.bc", "INE.01"),
        ("DCE.m", "DCE.23"),
        ("DCE.jd", "DCE.day"),
        ("CZCE.TA", "CZCE.23"),
        ("CZCE.AP", "CZCE.day"),
        ("GFEX.si", "GFEX.day"),
        ("SIM.HU", ""),
    ],
)
def test_each_product_has_its_exchanges_night_session(key, calendar):
    assert shipped().products[key].calendar == calendar


def test_the_calendars_are_those_of_the_rules():
    calendars = shipped().calendars
    index, gold = calendars["CFFEX.index"], calendars["SHFE.0230"]
    order, match, continuous, pause = Phase.AUCTION_ORDER, Phase.AUCTION_MATCH, Phase.CONTINUOUS, Phase.BREAK
    assert index.night == []
    assert index.day == [
        (hours(9, 25), hours(9, 29), order),
        (hours(9, 29), hours(9, 30), match),
        (hours(9, 30), hours(11, 30), continuous),
        (hours(11, 30), hours(13), pause),
        (hours(13), hours(15), continuous),
    ]
    assert gold.night == [
        (hours(20, 55), hours(20, 59), order),
        (hours(20, 59), hours(21), match),
        (hours(21), hours(26, 30), continuous),
    ]
    assert [row for row in gold.day if row[2] == continuous] == [
        (hours(9), hours(10, 15), continuous),
        (hours(10, 30), hours(11, 30), continuous),
        (hours(13, 30), hours(15), continuous),
    ]
    for calendar in calendars.values():
        check(calendar)


def hours(hour: int, minute: int = 0) -> int:
    return hour * 3_600 + minute * 60


def test_the_machine_lists_every_product_on_its_calendar():
    machine = Machine()
    entered: list = list(shipped().calendars.values())
    for product in shipped().products.values():
        terms = config(
            instrument_id=f"{product.exchange}.{product.product}2701",
            product=product.product,
            pre_settlement=product.price_tick * 1_000,
            sessions="product",
            **({} if product.margin_long_rate is not None else {"margin_long_rate": 1, "margin_short_rate": 1}),
        ).command()
        assert terms.name == f"{product.name}2701"
        entered.append(terms)
    results = machine.apply(1, 1, [codec.encode_command(command) for command in entered])
    assert {type(events[0]) for events in results} == {CalendarSet, InstrumentListed}
    assert len(machine.instruments) == 91


def test_the_wheel_ships_the_table():
    builder = WheelBuilder(str(Path(__file__).parents[3]))
    assert "node/terms/products.toml" in [file.distribution_path for file in builder.recurse_included_files()]


# Invalid tables


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (PATTERN + CALENDAR + CALENDAR + PRODUCT, "calendar A.day is defined twice"),
        (PATTERN + CALENDAR + PRODUCT + PRODUCT, "product AB.x is defined twice"),
        (
            PATTERN + CALENDAR.replace('"day"', '"night"') + PRODUCT,
            "calendar A.day: the session pattern night is not defined",
        ),
        (PATTERN + CALENDAR + PRODUCT + 'calendar = "B.day"\n', "product AB.x: B.day is not a calendar of AB"),
        (PATTERN + CALENDAR.replace('"AB"', '"CD"') + PRODUCT + 'calendar = "A.day"\n', "is not a calendar of AB"),
        (PATTERN.replace("09:00", "9:00") + CALENDAR + PRODUCT, "'9:00' is not a time in the form HH:MM"),
        (PATTERN + CALENDAR + PRODUCT + "tick = 1\n", "unknown field `tick`"),
        (
            PATTERN + CALENDAR + PRODUCT + 'months = "odd"\n',
            "product AB.x: the cycle of contract months 'odd' is not defined",
        ),
    ],
)
def test_a_table_that_contradicts_itself_is_rejected(text, expected):
    with pytest.raises(ValueError, match=re.escape(expected)):
        parse(text)


# Inherited terms


def test_an_instrument_inherits_omitted_terms():
    terms = config(instrument_id="SHFE.ni2703", product="ni", pre_settlement=120_000).command()
    assert (terms.name, terms.volume_multiple, terms.tick_units) == ("沪镍2703", 1, 100_000)
    assert (terms.margin_long_rate, terms.margin_long_amount) == (120_000_000, 0)
    assert (terms.open_amount, terms.close_amount, terms.close_today_amount) == (30_000, 30_000, 30_000)
    assert (terms.instrument_class, terms.margin_rule, terms.calendar) == (1, 0, "")


def test_a_partial_charge_replaces_both_table_values():
    given = {"margin_long_amount": 35_000, "close_today_rate": Decimal("0.0001")}
    terms = config(instrument_id="SHFE.ni2703", product="ni", pre_settlement=120_000, **given).command()
    assert (terms.margin_long_rate, terms.margin_long_amount) == (0, 350_000_000)
    assert (terms.margin_short_rate, terms.margin_short_amount) == (120_000_000, 0)
    assert (terms.close_today_rate, terms.close_today_amount) == (100_000, 0)
    assert terms.close_amount == 30_000


@pytest.mark.parametrize(
    ("zeros", "margin_rate"),
    [
        (("margin_long_amount",), 120_000_000),
        (("margin_long_rate",), 0),
        (("margin_long_rate", "margin_long_amount"), 0),
    ],
)
def test_a_zero_removes_only_the_part_of_a_margin_that_it_names(zeros, margin_rate):
    given = dict.fromkeys(zeros, 0)
    terms = config(instrument_id="SHFE.ni2703", product="ni", pre_settlement=120_000, **given).command()
    assert (terms.margin_long_rate, terms.margin_long_amount) == (margin_rate, 0)


@pytest.mark.parametrize("others", [{}, {"open_amount": 5, "close_amount": 5}])
@pytest.mark.parametrize("zero", ["close_today_rate", "close_today_amount"])
@pytest.mark.parametrize("product", ["hc", "ni"], ids=["the table has a rate", "the table has an amount"])
def test_a_fee_of_zero_is_free(product, zero, others):
    contract = {"instrument_id": f"SHFE.{product}2703", "product": product, "pre_settlement": 3_000}
    usual = config(**contract).command()
    assert usual.close_today_rate or usual.close_today_amount
    terms = config(**contract, **others, **{zero: 0}).command()
    assert (terms.close_today_rate, terms.close_today_amount) == (0, 0)


def test_a_margin_missing_from_the_table_must_be_set():
    with pytest.raises(TermError, match=r"margin_long_rate = \(missing\): set the margin of a long lot"):
        config(
            instrument_id="CZCE.SO703", product="SO", name="SO", price_tick=1, volume_multiple=5, pre_settlement=6_000
        ).command()


@pytest.mark.parametrize(
    ("code", "price", "tick_units", "multiple"),
    [
        ("TS2703", "102.002", 20, 20_000),
        ("TS2703", "101.005", 50, 20_000),  # no multiple of 0.002
        ("fb2703", "1200.5", 5_000, 10),
        ("fb2703", "80.05", 500, 500),  # yuan a sheet
        ("lc2703", "75000", 200_000, 1),
        ("lc2703", "75050", 500_000, 1),
    ],
)
def test_a_price_on_the_former_tick_selects_the_former_contract(code, price, tick_units, multiple):
    exchange = {"TS": "CFFEX", "fb": "DCE", "lc": "GFEX"}[code[:2]]
    given = {"instrument_id": f"{exchange}.{code}", "product": code[:2], "pre_settlement": Decimal(price)}
    terms = config(**given).command()
    assert (terms.tick_units, terms.volume_multiple) == (tick_units, multiple)
    assert terms.tick_units * terms.pre_settlement_ticks == Decimal(price) * 10_000


def test_a_price_on_neither_tick_is_rejected_with_the_current_tick():
    with pytest.raises(TermError, match=r"pre_settlement = 101\.0051: not a multiple of price_tick = 0\.002"):
        config(instrument_id="CFFEX.TS2703", product="TS", pre_settlement=Decimal("101.0051")).command()


def test_a_tick_that_is_kept_for_recordings_is_never_listed():
    with pytest.raises(TermError, match=r"pre_settlement = 600\.05: not a multiple of price_tick = 0\.02"):
        config(instrument_id="SHFE.au2702", product="au", pre_settlement=Decimal("600.05")).command()


def test_a_product_is_known_by_its_exchange():
    with pytest.raises(TermError) as caught:
        config(instrument_id="DCE.cu2701", product="cu", pre_settlement=1).command()
    assert (
        str(caught.value) == "price_tick = (missing): the product table has no cu of DCE, so set this term explicitly"
    )


@pytest.mark.parametrize(("sessions", "calendar"), [("always", ""), ("product", "SHFE.0230"), ("SHFE.day", "SHFE.day")])
def test_sessions_selects_the_calendar(sessions, calendar):
    terms = config(instrument_id="SHFE.au2706", product="au", pre_settlement=500, sessions=sessions).command()
    assert terms.calendar == calendar


@pytest.mark.parametrize(
    ("instrument_id", "product", "sessions", "expected"),
    [
        (
            "SHFE.au2706",
            "au",
            "DCE.day",
            "sessions = 'DCE.day': is not a calendar of SHFE; use always, product, SHFE.day",
        ),
        ("SIM.X", "X", "product", "sessions = 'product': the product table has no X of SIM"),
    ],
)
def test_unknown_sessions_are_rejected_with_the_valid_choices(instrument_id, product, sessions, expected):
    given = {"volume_multiple": 1, "price_tick": 1, "name": "x", "margin_long_rate": 0, "margin_short_rate": 0}
    entry = config(instrument_id=instrument_id, product=product, pre_settlement=500, sessions=sessions, **given)
    with pytest.raises(TermError) as caught:
        entry.command()
    assert str(caught.value).startswith(expected)


def test_the_holidays_agree_with_an_independent_list():
    ours = shipped().holidays
    years = range(ours[0].year, ours[-1].year + 1)
    closed = holidays.financial_holidays("XSHG", years=years)  # Shanghai's stock exchange closes on the same days
    assert list(ours) == sorted(day for day in closed if day.weekday() < 5)
    assert 2027 in years
