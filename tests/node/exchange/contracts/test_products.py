"""A change of a product reaches all its listed months or none, and the months that are listed later."""

from __future__ import annotations

import pytest

from node.exchange import rejects
from node.exchange.codec import encode_command
from node.exchange.commands import (
    ADDED,
    DelistInstrument,
    ModifyProduct,
    RelistInstrument,
    SetCalendar,
    SetProductStatus,
    SetSchedule,
    modification,
)
from node.exchange.events import OrderAccepted, OrderCancelled, ProductChanged
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus, Phase
from node.prices.live import day_terms
from node.views.bars import Bars, Market
from node.views.candles import Candles
from qaexchange.bodies.admin.live import LiveSnapshot
from tests.node.exchange.driver import BUY, Driver, code, copper, of

NEAR, FAR, LATER, OTHER = "SHFE.cu2701", "SHFE.cu2702", "SHFE.cu2703", "SHFE.al2701"
PERCENT = 10**7
MARGIN = ModifyProduct("SHFE.cu", [("margin_long_rate", 15 * PERCENT), ("margin_long_amount", 0)], by="U00000001")
SUSPEND = SetProductStatus("SHFE.cu", InstrumentStatus.SUSPENDED, "news")
RESUME = SetProductStatus("SHFE.cu", InstrumentStatus.ACTIVE)


def exchange(level=10):
    driver = Driver(copper(origin=ADDED), copper(FAR, origin=ADDED), copper(OTHER, product="al"), level=level)
    driver.begin_day()
    return driver


def values(driver, term, *names):
    return [getattr(driver.machine.instruments[name].terms, term) for name in names]


def test_a_change_reaches_listed_and_later_months_but_no_other_product():
    driver = exchange()
    assert driver.do(MARGIN)[0] == ProductChanged("SHFE.cu", [NEAR, FAR])
    driver.machine = Machine.restore(driver.machine.snapshot())
    driver.do(copper(LATER, volume_max=77))
    assert values(driver, "margin_long_rate", NEAR, FAR, LATER) == [15 * PERCENT] * 3
    assert values(driver, "margin_long_rate", OTHER) == [copper().margin_long_rate] != [15 * PERCENT]
    assert values(driver, "volume_max", LATER) == [77]


def test_later_months_keep_a_products_hours_after_another_change():
    driver = exchange()
    driver.do(SetCalendar("SHFE.day", "SHFE", [(9 * 3_600, 15 * 3_600, int(Phase.CONTINUOUS))], []))
    driver.do(ModifyProduct("SHFE.cu", [], "SHFE.day"))
    driver.do(MARGIN)
    driver.do(copper(LATER))
    assert values(driver, "calendar", NEAR, LATER) == ["SHFE.day"] * 2


def test_a_retry_changes_nothing_more():
    driver = exchange()
    first = driver.do(MARGIN)
    assert len(first) == 3
    assert driver.do(MARGIN) == first[:1]


def test_a_change_that_does_not_fit_one_month_changes_none():
    driver = exchange()
    driver.do(modification(copper(FAR, volume_max=5)))
    assert code(driver.do(ModifyProduct("SHFE.cu", [("volume_min", 6)]))) == rejects.BAD_INSTRUMENT.code
    driver.do(copper(LATER))
    assert values(driver, "volume_min", NEAR, FAR, LATER) == [1, 1, 1]


def test_a_month_is_listed_with_its_own_terms_if_the_changes_do_not_fit_them():
    driver = exchange()
    driver.do(ModifyProduct("SHFE.cu", [("volume_min", 6)]))
    driver.do(copper(LATER, volume_max=5))
    assert values(driver, "volume_min", NEAR, LATER) == [6, 1]


def test_reset_terms_stay_in_listed_months_and_are_no_longer_inherited():
    driver = exchange()
    driver.do(ModifyProduct("SHFE.cu", [("volume_max", 9), ("position_limit", 30)]))
    driver.do(ModifyProduct("SHFE.cu", reset=["volume_max"]))
    driver.do(copper(LATER))
    assert values(driver, "volume_max", NEAR, LATER) == [9, copper().volume_max]
    assert values(driver, "position_limit", NEAR, LATER) == [30, 30]


def test_narrower_limits_cancel_the_orders_outside_them():
    driver = exchange()
    order_id = driver.order_id(driver.place(driver.account(), BUY, 1, 6_500))
    events = driver.do(ModifyProduct("SHFE.cu", [("limit_down_rate", 2 * PERCENT)]))
    assert [event.order_id for event in of(OrderCancelled, events)] == [order_id]


def test_a_margin_below_the_schedule_becomes_the_ordinary_one():
    driver = exchange()
    driver.do(SetSchedule(NEAR, [(20261120, 20 * PERCENT, 0, 0)]))
    driver.do(MARGIN)
    assert values(driver, "margin_long_rate", NEAR, FAR) == [20 * PERCENT, 15 * PERCENT]
    driver.do(SetSchedule(NEAR))
    assert values(driver, "margin_long_rate", NEAR) == [15 * PERCENT]


def test_new_hours_reach_the_months_and_their_bars():
    driver = exchange()
    driver.do(SetCalendar("SHFE.late", "SHFE", [(80_000, 81_000, int(Phase.CONTINUOUS))]))
    bars = Bars(Candles())
    bars.begin(Market.of(driver.machine))
    for command in (ModifyProduct("SHFE.cu", sessions="SHFE.late"), copper(LATER)):
        bars.observe(driver.machine.time_ns + 1, [encode_command(command)], [driver.do(command)])
    assert {driver.machine.instruments[name].phase for name in (NEAR, FAR, LATER)} == {Phase.CLOSED}
    assert [bars._calendars[name] for name in (NEAR, FAR, LATER)] == ["SHFE.late"] * 3
    driver.do(ModifyProduct("SHFE.cu", sessions="always"))
    assert driver.machine.instruments[LATER].phase == Phase.CONTINUOUS


def test_a_suspension_includes_later_months_and_leaves_ended_ones():
    driver = exchange()
    account = driver.account()
    driver.do(DelistInstrument(FAR))
    driver.do(SUSPEND)
    driver.do(copper(LATER))
    months = [driver.machine.instruments[name] for name in (NEAR, LATER, FAR)]
    assert [(month.status, month.status_reason) for month in months] == [(1, "news"), (1, "news"), (4, "")]
    assert not of(OrderAccepted, driver.place(account, BUY, 1, 7_000))
    driver.do(RESUME)
    assert [month.status for month in months] == [0, 0, 4]
    assert of(OrderAccepted, driver.place(account, BUY, 1, 7_000))
    assert not months[0].venue.product_changes


def test_a_relisted_month_has_the_changes_and_the_suspension_that_it_missed():
    driver = exchange()
    driver.account()
    driver.do(DelistInstrument(FAR))
    assert driver.do(MARGIN)[0].instrument_ids == [NEAR]
    driver.do(SUSPEND)
    driver.machine = Machine.restore(driver.machine.snapshot())
    driver.do(RelistInstrument(FAR, "a mistake", by="U00000001"))
    month = driver.machine.instruments[FAR]
    assert (month.terms.margin_long_rate, month.status, month.status_reason) == (15 * PERCENT, 1, "news")


def test_a_delisted_month_does_not_block_a_change():
    driver = exchange()
    driver.do(modification(copper(FAR, volume_max=5)))
    driver.do(DelistInstrument(FAR))
    driver.do(ModifyProduct("SHFE.cu", [("volume_min", 6)]))
    assert values(driver, "volume_min", NEAR, FAR) == [6, 1]


def test_a_changed_and_suspended_product_still_takes_a_live_feeds_prices():
    driver = exchange()
    driver.do(MARGIN)
    driver.do(SUSPEND)
    for command in day_terms.reference_prices(
        driver.machine, [LiveSnapshot(NEAR, [], [], [], pre_settlement=8_000)], "U00000001"
    ):
        driver.do(command)
    month = driver.machine.instruments[NEAR]
    assert (month.pre_settlement_ticks, month.terms.margin_long_rate, month.status) == (8_000, 15 * PERCENT, 1)


def test_a_month_that_a_live_feed_lists_inherits_the_changes():
    driver = exchange()
    driver.do(MARGIN)
    for command in day_terms.listings(
        driver.machine, [LiveSnapshot(LATER, [], [], [], pre_settlement=8_000)], (), lambda _: frozenset(), "U00000001"
    ):
        driver.do(command)
    assert values(driver, "margin_long_rate", LATER) == [15 * PERCENT]


@pytest.mark.parametrize(
    ("command", "reject"),
    [
        (ModifyProduct("SHFE.zz"), rejects.INSTRUMENT_NOT_FOUND),
        (ModifyProduct("SHFE.cu", [("tick_units", 1)]), rejects.BAD_INSTRUMENT),
        (ModifyProduct("SHFE.cu", reset=["name"]), rejects.BAD_INSTRUMENT),
        (ModifyProduct("SHFE.cu", sessions="SHFE.none"), rejects.CALENDAR_NOT_FOUND),
        (SetProductStatus("SHFE.cu", InstrumentStatus.DELISTED), rejects.BAD_INSTRUMENT),
    ],
)
def test_invalid_commands_are_rejected(command, reject):
    assert code(exchange().do(command)) == reject.code


@pytest.mark.parametrize("command", [MARGIN, SUSPEND])
def test_products_need_level_10(command):
    assert code(exchange(9).do(command)) == rejects.RULES_NOT_RAISED.code
