"""New price limits cannot rewrite a day that has closed."""

# ruff: noqa: F811 (fixtures)

import pytest

from node.exchange import commands
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import Phase
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_term_defaults import office  # noqa: F401 (a fixture)
from tests.node.exchange.driver import BUY, OPEN, SELL, copper

MONTH, PRODUCT = f"/admin/instrument/{COPPER}", "/admin/products/cu"
FAR = "SHFE.cu2702"
HOUR = 3_600
NARROW, WIDE = {"limit_up_rate": 0.06}, {"limit_up_rate": 0.11}


async def go_to(node, hour):
    node.clock.frozen_ns = moment(day_number(node.machine.trading_day), hour * HOUR)
    await node.apply(commands.AdvanceClock())


async def lock_the_day(node, office, *, has_hours=True):
    """Trade copper only at its upper limit of 10%, and leave a bid there. `FAR` does not trade."""
    await node.apply(copper(FAR), commands.SetSchedule(COPPER, widenings=[3 * 10**7]))
    if has_hours:
        hours = [(9 * HOUR, 11 * HOUR, Phase.CONTINUOUS), (13 * HOUR, 15 * HOUR, Phase.CONTINUOUS)]
        await node.apply(commands.SetCalendar("day", "SHFE", hours, [], []))
        await data(office.put(PRODUCT, json={"sessions": "day"}))
    for name, direction, lots in (("ada", BUY, 2), ("bob", SELL, 1)):
        _, account_id = await node.add_trader(name, cash=1_000_000)
        await node.apply(commands.PlaceOrder(account_id, COPPER, direction, OPEN, lots, 0, 7_700))


async def assert_rejected(request, reason):
    reply = await request
    assert reply.is_client_error
    assert reason in reply.text


async def test_a_closed_day_settles_by_the_limits_that_it_traded_under(node, office):
    await lock_the_day(node, office)
    await go_to(node, 15)
    for path in (MONTH, PRODUCT):
        await assert_rejected(office.put(path, json=NARROW), f"settlement price of {COPPER}")
        await assert_rejected(office.put(path, json=WIDE), f"{COPPER} closed locked")
        await assert_rejected(office.post(f"{path}/preview", json=WIDE), f"{COPPER} closed locked")
    for terms in (NARROW, WIDE):  # its price follows the traded month's
        await assert_rejected(office.put(f"/admin/instrument/{FAR}", json=terms), f"settlement price of {FAR}")
    await data(office.put(PRODUCT, json={"limit_down_rate": 0.06, "margin_rate": 0.2}))

    await node.apply(commands.SettleDay(node.machine.trading_day))
    month = node.machine.instruments[COPPER]
    assert (month.pre_settlement_ticks, month.terms.limit_up_rate) == (7_700, 13 * 10**7)
    await data(office.put(PRODUCT, json=NARROW))


async def test_a_halt_and_a_break_allow_new_limits(node, office):
    await lock_the_day(node, office)
    await data(office.post("/admin/market/halt", json={}))
    await data(office.put(PRODUCT, json=WIDE))
    await node.apply(commands.ResumeMarket())
    await go_to(node, 12)
    assert "unless trading resumes" in (await data(office.put(PRODUCT, json=NARROW)))["warning"]


@pytest.mark.parametrize("has_hours", [True, False])
async def test_closing_the_market_early_also_ends_the_day(node, office, has_hours):
    await lock_the_day(node, office, has_hours=has_hours)
    await data(office.post("/admin/market/close"))
    await assert_rejected(office.put(PRODUCT, json=NARROW), f"settlement price of {COPPER}")
    await node.apply(commands.SettleDay(node.machine.trading_day))
    await data(office.put(PRODUCT, json=NARROW))
