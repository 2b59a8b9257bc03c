"""Live prices know the holidays of `cluster.toml` and those of the calendars."""

from datetime import date

from msgspec.structs import replace

from node.prices.live.holidays import Holidays
from tests.node.exchange.driver import Driver
from tests.node.exchange.markets.test_pauses import SESSIONS


def test_entered_holidays_add_to_the_configured_ones():
    driver = Driver()
    configured = date(2027, 10, 1)
    holidays = Holidays(driver.machine, frozenset({configured}))
    driver.do(replace(SESSIONS, holidays=[20271004]))
    driver.do(replace(SESSIONS, calendar_id="other", holidays=[20271005]))
    assert holidays.of("SHFE") == {configured, date(2027, 10, 4), date(2027, 10, 5)}
    assert holidays.of("DCE") == {configured}

    driver.do(SESSIONS)
    assert holidays.of("SHFE") == {configured, date(2027, 10, 5)}
