"""Which month supplies a product's generated past, and where that past ends."""

import pytest

from node.exchange.commands import ImportBars
from node.exchange.machine import Machine
from node.exchange.trading_day.calendar import DAY_MAX, SECOND_NS, day_number, moment
from node.history.imported_rows import of_bars
from node.prices.generator import backfill
from node.prices.generator.months import Listing
from node.prices.generator.past_month import past_month
from tests.node.prices.generator.test_whole_market import Exchange


@pytest.mark.parametrize(
    ("first_traded_day", "last_imported_day", "wanted"),
    [
        (20270105, None, "old"),
        (20270201, None, "new"),
        (DAY_MAX, None, "new"),
        (20270201, 20270104, "old"),  # its past may have been served before the roll
        (20270201, 20270129, "new"),  # somebody has charted the old month since
    ],
)
def test_a_roll_changes_the_month_only_before_any_trade_or_past(first_traded_day, last_imported_day, wanted):
    machine = Machine()
    if last_imported_day:
        machine.imports.of("old").periods[last_imported_day] = 1
    assert past_month(machine, [(0, "old"), (20270105, "new")], first_traded_day) == wanted


async def test_no_stored_bar_reaches_past_the_first_trade():
    exchange = await Exchange(20270105).start(history_days=1)
    machine = exchange.machine
    listing = Listing(exchange.config.standing_months)
    listing.refresh(machine)
    months = listing.products["DCE.i"]
    first_trade_ns = moment(day_number(20270105), 8 * 3_600 + 37 * 60)
    history = backfill.requested(machine, months, months.busiest, exchange.now_ns, None, first_trade_ns)
    gaps_s = {}
    for command in history.commands():
        if isinstance(command, ImportBars):
            (event,) = exchange.do(command)
            for *_, rows in of_bars(command, event, exchange.now_ns):
                start_ns, _, period, *_ = rows[-1]
                gaps_s[period] = (first_trade_ns - start_ns) // SECOND_NS - period
    del gaps_s[86_400]
    assert gaps_s == {3: 0, 60: 0, 300: 2 * 60, 900: 7 * 60, 1_800: 7 * 60, 3_600: 37 * 60}
