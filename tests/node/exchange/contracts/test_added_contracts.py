"""An administrator's listing replaces a contract that `[products]` added, until a user trades it."""

from __future__ import annotations

import pytest

from node.exchange import rejects
from node.exchange.codec import encode_command
from node.exchange.codes import CLOSETODAY
from node.exchange.commands import ADDED, PlaceConditional, PlaySnapshot, SetSchedule
from node.exchange.events import InstrumentListed, InstrumentModified
from node.exchange.types import Comparison, ConditionType, PriceType
from node.views.bars import Bars, Market
from node.views.candles import Candles
from tests.node.exchange.driver import BUY, OPEN, SELL, YUAN, Driver, code, copper

NAME, OTHER = "SHFE.cu2701", "SHFE.cu2702"
OWN = copper(by="U00000001", tick_units=5 * YUAN, pre_settlement_ticks=20_000, margin_rule=1)


def exchange(level: int = 9) -> Driver:
    driver = Driver(copper(origin=ADDED), copper(OTHER, origin=ADDED), level=level)
    driver.begin_day()
    driver.do(SetSchedule(NAME, ((20261120, 2 * 10**8, 0, 0),)))
    driver.do(PlaySnapshot(NAME, 1, [(6_999, 9)], [(7_001, 9)], [(7_001, 3, BUY)], 500))
    return driver


def test_own_terms_replace_those_of_a_contract_that_only_the_market_has_traded() -> None:
    driver = exchange()
    assert isinstance(driver.do(OWN)[0], InstrumentListed)
    listed = driver.machine.instruments[NAME]
    assert (listed.terms, listed.schedule, listed.day_volume, listed.book.best(BUY)) == (OWN, None, 0, None)
    assert (listed.last_ticks, listed.lower_limit_ticks, listed.upper_limit_ticks) == (20_000, 18_000, 22_000)
    assert driver.machine.instruments[OTHER].terms.margin_rule == 1
    assert code(driver.do(OWN)) == rejects.INSTRUMENT_EXISTS.code


def test_a_repeated_automatic_listing_replaces_nothing() -> None:
    assert code(exchange().do(copper(origin=ADDED))) == rejects.INSTRUMENT_EXISTS.code


def test_nothing_is_replaced_below_level_9() -> None:
    assert code(exchange(8).do(OWN)) == rejects.INSTRUMENT_EXISTS.code


@pytest.mark.parametrize("traded", [False, True])
def test_a_contract_that_a_user_orders_or_has_traded_keeps_its_terms(traded: bool) -> None:
    driver = exchange()
    account = driver.account()
    driver.place(account, BUY, 1, 7_001 if traded else 6_900)
    if traded:
        driver.place(account, SELL, 1, 6_999, offset=CLOSETODAY)
        driver.settle()
        assert not driver.machine.instruments[NAME].holders
    assert code(driver.do(OWN)) == rejects.INSTRUMENT_EXISTS.code
    assert code(driver.do(copper(OTHER, by="U00000001", margin_rule=1))) == rejects.BAD_INSTRUMENT.code


def test_a_month_that_takes_the_margin_rule_announces_it_and_keeps_its_tick() -> None:
    driver, bars = exchange(), Bars(Candles())
    bars.begin(Market.of(driver.machine))
    scale, events = bars.scales[OTHER], driver.do(OWN)
    assert InstrumentModified(OTHER, 2) in events
    bars.observe(driver.machine.time_ns, [encode_command(OWN)], [events])
    assert bars.scales[OTHER] == scale != bars.scales[NAME]


def test_a_triggered_order_that_is_not_placed_yet_keeps_the_terms(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.exchange.stops.triggers.FIRED_PER_COMMAND", 0)
    driver = exchange()
    terms = PriceType.LIMIT, 6_900, ConditionType.STOP_LOSS, Comparison.AT_OR_ABOVE, 7_000
    driver.do(PlaceConditional(driver.account(), NAME, BUY, OPEN, 1, *terms))
    assert driver.machine.triggers.fired
    assert code(driver.do(OWN)) == rejects.INSTRUMENT_EXISTS.code
    assert code(driver.do(copper(OTHER, by="U00000001", margin_rule=1))) == rejects.BAD_INSTRUMENT.code
