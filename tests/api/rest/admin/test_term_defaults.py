"""A new margin or fee replaces the old one, and a new month takes its product's limits and expiry."""

# ruff: noqa: F811 (fixtures)

from __future__ import annotations

from datetime import date
from decimal import Decimal

import pytest

from node.exchange.commands import AdvanceClock, RaiseRules, SetSchedule
from node.exchange.levels.rules import LEVELS
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import Role
from node.terms.listings import CHARGES
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER, client
from tests.api.rest.admin.test_previews import data

TODAY = date(2091, 1, 22)  # a Monday; the clock of a node can only be set forward


@pytest.fixture
async def office(node):
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    node.clock.frozen_ns = moment(day_number(int(f"{TODAY:%Y%m%d}")), 10 * 3_600)
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), AdvanceClock())
    async with client(node, admin) as http:
        yield http


@pytest.mark.parametrize("path", [f"/admin/instrument/{COPPER}", "/admin/products/cu"])
async def test_a_rate_or_an_amount_alone_is_the_whole_charge(office, path):
    async def charges():
        terms = await data(office.get(f"/admin/instrument/{COPPER}"))
        return {name: (terms[f"{name}_rate"], terms[f"{name}_amount"]) for name in CHARGES}

    wanted = await charges()
    for name in CHARGES:
        for rate, amount in ((0.12, 7), (0.11, None), (None, 9)):
            await data(office.put(path, json={f"{name}_rate": rate, f"{name}_amount": amount}))
            wanted[name] = Decimal(str(rate or 0)), amount or 0
            assert await charges() == wanted


@pytest.mark.parametrize("path", [f"/admin/instrument/{COPPER}", "/admin/products/cu"])
async def test_a_zero_removes_only_the_part_that_it_names(office, path):
    for name in CHARGES:
        rate, amount = f"{name}_rate", f"{name}_amount"
        for zeros, wanted in (([rate], (0, 7)), ([amount], (0.125, 0)), ([rate, amount], (0, 0))):
            await data(office.put(path, json={rate: 0.125, amount: 7}))
            await data(office.put(path, json=dict.fromkeys(zeros, 0)))
            terms = await data(office.get(f"/admin/instrument/{COPPER}"))
            assert (terms[rate], terms[amount]) == wanted


@pytest.mark.parametrize(("zero", "wanted"), [("rate", (0, 50_000_000)), ("amount", (10**8, 0))])
async def test_a_zero_keeps_the_ordinary_part_of_a_margin_that_a_schedule_has_raised(node, office, zero, wanted):
    path = f"/admin/instrument/{COPPER}"
    await data(office.put(path, json={"margin_long_rate": 0.1, "margin_long_amount": 5_000}))
    await node.apply(SetSchedule(COPPER, [(20200101, 2 * 10**8, 0, 0)]))
    await data(office.put(path, json={f"margin_long_{zero}": 0}))
    month = node.machine.instruments[COPPER]
    assert (month.schedule.ordinary.margin_long_rate, month.schedule.ordinary.margin_long_amount) == wanted
    assert month.terms.margin_long_rate == 2 * 10**8


async def test_a_zero_keeps_the_other_part_of_a_new_months_margin(office):
    for name, given in (("SHFE.ag9102", {}), ("SHFE.ag9103", {"margin_long_amount": 0})):
        body = {"instrument_id": name, "pre_settlement": 8_000, **given}
        await data(office.post("/admin/instrument/create", json=body))
    plain, zeroed = [await data(office.get(f"/admin/instrument/SHFE.ag910{month}")) for month in (2, 3)]
    assert zeroed["margin_long_rate"] == plain["margin_long_rate"] > 0


async def test_a_reset_covers_both_parts_of_a_fee(office):
    await data(office.put("/admin/products/cu", json={"open_rate": 0.00005}))
    await data(office.put("/admin/products/cu", json={"reset": ["open_rate"]}))
    assert not (await data(office.get("/admin/products/cu")))["changes"]


@pytest.mark.parametrize(
    ("instrument_id", "given", "expiry_day"),
    [
        ("SHFE.ag9102", {}, "2091-02-15"),
        ("SHFE.ag9104", {}, "2091-04-16"),  # the 15th is a Sunday
        ("CZCE.TA103", {}, "2091-03-14"),  # the tenth trading day
        ("SHFE.ag9101", {}, None),  # it has passed
        ("SHFE.ag9113", {}, None),
        ("SHFE.ag9102", {"expiry_day": "2091-02-01"}, "2091-02-01"),
        ("SHFE.ag9102", {"listing_day": "2091-03-01"}, None),
    ],
)
async def test_a_new_month_gets_its_products_limits_and_expiry(office, instrument_id, given, expiry_day):
    body = {"instrument_id": instrument_id, "pre_settlement": 8_000, **given}
    await data(office.post("/admin/instrument/create", json=body))
    terms = await data(office.get(f"/admin/instrument/{instrument_id}"))
    assert terms["expiry_day"] == expiry_day
    assert 6_000 < terms["lower_limit"] < 8_000 < terms["upper_limit"] < 10_000


async def test_given_limits_and_the_products_changes_come_first(office):
    await data(office.put("/admin/products/cu", json={"limit_up_rate": 0.03, "limit_down_rate": 0.03}))
    body = {"instrument_id": "SHFE.cu9106", "pre_settlement": 70_000, "limit_down_rate": 0}
    await data(office.post("/admin/instrument/create", json=body))
    terms = await data(office.get("/admin/instrument/SHFE.cu9106"))
    assert (terms["limit_up_rate"], terms["limit_down_rate"]) == (Decimal("0.03"), 0)
