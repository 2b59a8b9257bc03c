"""A month that is listed by hand gets the terms of an automatic listing."""

# ruff: noqa: F811 (fixtures)

from decimal import Decimal
from functools import partial

import pytest
from msgspec.structs import asdict

from node.host.config.loader import config_of
from node.server.tasks.market.config_differences import product_table
from node.server.tasks.market.rollover import due, schedules_due
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.rest.admin.test_previews import data
from tests.api.rest.admin.test_term_defaults import office  # noqa: F401 (a fixture)
from tests.node.server.tasks.market.test_rollover import CLUSTER

TABLE = """
[[contracts]]
exchange = "CFFEX"
product = "IF"
name = "Index"
pre_settlement = 3800
limit_rate = 0.09
volume_max = 20
position_limit = 1200
margin_long_rate = 0.2
open_amount = 17.5
trade_price = "median"
last_trading_day = "15th"
schedule = true
"""


@pytest.fixture
def configure(node, tmp_path):
    def use(text):
        config = config_of(tmp_path / "cluster.toml", CLUSTER + text, {})
        lookup = partial(product_table, config, node.machine)
        object.__setattr__(node.context.policy, "configured_product", lookup)  # the dataclass is frozen
        return config

    return use


async def create(office, instrument_id, **given):
    body = {"instrument_id": instrument_id, "pre_settlement": 3_800, **given}
    await data(office.post("/admin/instrument/create", json=body))
    return await data(office.get(f"/admin/instrument/{instrument_id}"))


async def test_it_equals_the_month_that_the_exchange_would_list(node, office, configure):
    tables, machine = configure(TABLE).contracts, node.machine
    holidays = node.context.schedule.holidays
    automatic = max(due(machine, tables, holidays, machine.time_ns), key=lambda one: one.expiry_day)
    await create(office, automatic.instrument_id)
    month = machine.instruments[automatic.instrument_id]
    of_the_request = dict.fromkeys(("by", "origin", "listing_day"))
    assert asdict(month.terms) | of_the_request == asdict(automatic) | of_the_request
    assert month.median
    assert month.schedule.plan.order_fees
    assert schedules_due(machine, tables, holidays, machine.time_ns) == []


async def test_given_terms_override_the_table(office, configure):
    configure(TABLE)
    terms = await create(office, "CFFEX.IF9112", open_rate=0.0001, limit_up_rate=0.05, volume_max=7)
    assert (terms["open_rate"], terms["open_amount"]) == (Decimal("0.0001"), 0)
    assert (terms["limit_up_rate"], terms["limit_down_rate"]) == (Decimal("0.05"), Decimal("0.09"))
    assert (terms["volume_max"], terms["position_limit"]) == (7, 1_200)


async def test_a_zero_does_not_bring_back_a_part_that_the_table_has_replaced(office, configure):
    configure(TABLE)
    terms = await create(office, "CFFEX.IF9112", open_amount=0, margin_long_amount=0)
    assert (terms["open_rate"], terms["open_amount"]) == (0, 0)
    assert terms["margin_long_rate"] == Decimal("0.2")


async def test_a_zero_in_a_request_keeps_the_other_part_of_the_product_tables_fee(office, configure):
    configure(TABLE)
    usual = await create(office, "CFFEX.IF9112")
    terms = await create(office, "CFFEX.IF9111", close_today_amount=0)
    assert terms["close_today_rate"] == usual["close_today_rate"] > 0


async def test_without_sessions_it_trades_around_the_clock(node, office, configure):
    configure(TABLE + 'sessions = "product"')
    assert (await create(office, "CFFEX.IF9112"))["volume_max"] == 20
    assert node.machine.instruments["CFFEX.IF9112"].terms.calendar == ""


@pytest.mark.parametrize("code", ["IF9012", "IF9113", "IF112"])
async def test_a_code_that_names_no_coming_month_gets_no_schedule(node, office, configure, code):
    configure(TABLE)
    assert (await create(office, f"CFFEX.{code}"))["volume_max"] == 20
    assert node.machine.instruments[f"CFFEX.{code}"].schedule is None
