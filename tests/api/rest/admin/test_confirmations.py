"""A confirmation never does more than its preview showed.

The model predicts nothing: it applies each command to a copy of the exchange, and looks at what has happened.
QAEXCHANGE_SEEDS=1..20 chooses the seeds.
"""

import os
import random
from contextlib import asynccontextmanager
from typing import NamedTuple
from unittest import mock

import pytest
from msgspec.structs import asdict, replace

from api import rest
from consensus.errors import Overloaded
from node.exchange import commands, invariants, rejects
from node.exchange.admin import confirmations, consequences
from node.exchange.codec import decode_command, encode_command
from node.exchange.codes import GFS, LIQUIDATION
from node.exchange.commands import Consequence
from node.exchange.events import CommandRejected, OrderCancelled
from node.exchange.funds.risk_monitor import level_of
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus, RiskLevel, Role
from node.server.tasks.market.stepped_term_changes import is_change
from tests.api.exchange import COPPER, YUAN, client, exchange
from tests.api.rest.admin.test_previews import data
from tests.node.exchange.driver import copper

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..2").split(".."))
ROUNDS = 40
NEXT_MONTH, DELISTED = "SHFE.cu2702", "SHFE.al2702"
ROUTES = {
    "cancel": ("POST", "/admin/corrections/cancel"),
    "cash": ("POST", "/admin/corrections/cash"),
    "relist": ("POST", "/admin/corrections/relist"),
    "call off": ("POST", "/admin/corrections/liquidation"),
    "bust": ("POST", "/admin/corrections/bust"),
    "price": ("POST", "/admin/corrections/settlement"),
    "month": ("PUT", "/admin/instrument/<instrument_id>"),
    "product": ("PUT", "/admin/products/<product>"),
    "risk": ("PUT", "/admin/risk/parameters"),
    "settle": ("POST", "/admin/settlement/execute"),
}


class Office:
    """An administrator's client. Each of `traders` holds one lot of COPPER from yesterday, with 50,000 yuan."""

    def __init__(self, node, http, admin):
        self.node, self.machine, self.http, self.admin = node, node.machine, http, admin
        self.traders = []
        self.rich = self.settled_day = None

    async def prepare(self, level):
        node = self.node
        await node.apply(*map(commands.RaiseRules, range(2, level + 1)), commands.AdvanceClock())
        await node.apply(copper(NEXT_MONTH), copper(DELISTED, product="al"), commands.DelistInstrument(DELISTED))
        _, self.rich = await node.add_trader("rich", cash=100_000_000)
        for name in ("ada", "bob", "eve"):
            _, account_id = await node.add_trader(name, cash=50_000)
            self.traders.append(account_id)
            await self.trade(account_id, COPPER, 7_000)
        self.settled_day = self.machine.trading_day
        await node.apply(commands.SettleDay(self.settled_day))

    async def trade(self, buyer, instrument_id, ticks):
        """Return the id of the trade, or None."""
        sell = commands.PlaceOrder(self.rich, instrument_id, -1, 0, 1, 0, ticks)
        _, bought, _ = await self.node.apply(sell, order(buyer, ticks, instrument_id), commands.CancelAll(self.rich))
        return getattr(bought[-1], "trade_id", None)

    def path(self, kind):
        return ROUTES[kind][1].replace("<instrument_id>", COPPER).replace("<product>", "cu")

    async def preview(self, kind, body):
        if "corrections" in self.path(kind):
            return await self.http.post(self.path(kind), json=body | {"dry_run": True})
        return await self.http.post(self.path(kind).removesuffix("/execute") + "/preview", json=body)

    async def token(self, kind, body):
        return (await data(self.preview(kind, body)))["consequences"]["preview_token"]

    async def confirm(self, kind, body, token, in_the_gap=None):
        """Send the request. `in_the_gap` is awaited after all of the leader's checks, with the command to log."""
        submit = self.node.replica.submit

        async def submit_later(raws):
            with mock.patch.object(self.node.replica, "submit", submit):
                await in_the_gap(decode_command(raws[0]))
            return await submit(raws)

        with mock.patch.object(self.node.replica, "submit", submit_later if in_the_gap else submit):
            return await self.http.request(ROUTES[kind][0], self.path(kind), json=body | {"preview_token": token})

    async def rehearse(self, kind, body):
        """Return what the request would do now without a preview, or None if it would be rejected."""
        seen = [None]

        async def observe_and_drop(command):
            seen[0] = observe(self.machine, command)
            raise Overloaded(1, 1, 1)

        await self.confirm(kind, body, None, observe_and_drop)
        return seen[0]


@asynccontextmanager
async def open_office(tmp_path, level=16):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
        async with client(node, admin) as http:
            office = Office(node, http, admin)
            await office.prepare(level)
            yield office
        invariants.check(node.machine)


def order(account_id, ticks, instrument_id=COPPER):
    return commands.PlaceOrder(account_id, instrument_id, 1, 0, 1, 0, ticks)


def closing_order(account_id, ticks, instrument_id=COPPER):
    return commands.PlaceOrder(account_id, instrument_id, -1, 1, 1, 0, ticks)


def debit(account_id, yuan):
    return commands.AdjustCash(account_id, -yuan * YUAN, "fine")


def is_outdated(reply):
    return reply.status_code == 409 and reply.json()["error"]["name"] == "PREVIEW_OUTDATED"


# One story for each route. It returns the request, and the commands that then make it do more.


async def cancel_after_another_order(office):
    await office.node.apply(order(office.rich, 6_900))
    return {"account_id": office.rich}, [order(office.rich, 6_901)]


async def cash_after_a_withdrawal(office):
    _, account_id = await office.node.add_trader("small", cash=100)
    return {"account_id": account_id, "amount": -80}, [commands.Withdraw(account_id, 90 * YUAN)]


async def relist_after_a_suspension(office):
    await office.node.apply(copper("SHFE.al2703", product="al"))
    return {"instrument_id": DELISTED}, [commands.SetProductStatus("SHFE.al", InstrumentStatus.SUSPENDED, "news")]


async def call_off_another_liquidation(office):
    start = commands.ForceLiquidate(office.traders[0], "late")
    await office.node.apply(start)
    return {"account_id": start.account_id}, [commands.CallOffLiquidation(start.account_id, "paid"), start]


async def bust_after_a_closing_order(office):
    _, account_id = await office.node.add_trader("new", cash=50_000)
    trade_id = await office.trade(account_id, NEXT_MONTH, 7_000)
    later = commands.PlaceOrder(account_id, NEXT_MONTH, -1, 2, 1, 0, 7_100)
    return {"instrument_id": NEXT_MONTH, "trade_id": trade_id}, [later]


async def price_after_a_debit(office):
    prices = [{"instrument_id": COPPER, "settlement_price": 68_000}]
    return {"prices": prices}, [debit(office.traders[0], 8_000)]


async def month_after_an_order(office):
    return {"limit_down_rate": 0.02}, [order(office.rich, 6_500)]


async def product_after_a_colleagues_change(office):
    return {"volume_max": 10}, [commands.ModifyProduct("SHFE.cu", [("volume_max", 20)])]


async def risk_after_a_debit(office):
    return {"critical_percent": 85, "liquidation_percent": 85, "release_percent": 80}, [debit(office.traders[0], 9_000)]


async def settle_after_a_colleagues_price(office):
    day = office.machine.trading_day
    return {"trading_day": day}, [commands.SetSettlementPrices(day, [(COPPER, 7_010)])]


STORIES = {
    "cancel": cancel_after_another_order,
    "cash": cash_after_a_withdrawal,
    "relist": relist_after_a_suspension,
    "call off": call_off_another_liquidation,
    "bust": bust_after_a_closing_order,
    "price": price_after_a_debit,
    "month": month_after_an_order,
    "product": product_after_a_colleagues_change,
    "risk": risk_after_a_debit,
    "settle": settle_after_a_colleagues_price,
}


def with_key(kind, body, key):
    return body | {"reason": "mistake", "request_id": key} if "corrections" in ROUTES[kind][1] else body


def test_every_route_with_a_preview_takes_its_token():
    bodies = {(one.method, one.path): one.read_body.kind for one in rest.ROUTES if one.read_body}
    fields = {route: getattr(kind, "__struct_fields__", ()) for route, kind in bodies.items()}
    previews = {path.removesuffix("/preview") for _, path in bodies if path.endswith("/preview")}
    previewed = {route for route in bodies if route[1].removesuffix("/execute") in previews}
    assert previewed | {route for route in bodies if "dry_run" in fields[route]} == set(ROUTES.values())
    assert all("preview_token" in fields[route] for route in ROUTES.values())


@pytest.mark.parametrize("level", [16, pytest.param(15, marks=pytest.mark.integration)])
@pytest.mark.parametrize("kind", ROUTES)
async def test_a_request_that_would_do_more_needs_a_new_preview(tmp_path, kind, level):
    async with open_office(tmp_path, level) as office:
        body, meanwhile = await STORIES[kind](office)
        body = with_key(kind, body, "key-1")
        old = await office.token(kind, body)

        async def interfere(_=None):
            assert not any(isinstance(events[0], CommandRejected) for events in await office.node.apply(*meanwhile))

        async def check_bytes(command):
            assert (command.previewed is not None) == (level > 15)

        if level == 15:  # only the leader checks
            await interfere()
        assert is_outdated(await office.confirm(kind, body, old, interfere if level > 15 else None))
        assert is_outdated(await office.preview(kind, body | {"preview_token": old}))
        new = await office.token(kind, body)
        await data(office.preview(kind, body | {"preview_token": new}))
        first = await data(office.confirm(kind, body, new, check_bytes))
        assert not first.get("repeated")

        await office.node.apply(order(office.rich, 6_990))
        retry = await data(office.confirm(kind, body, old))
        assert retry.get("repeated") or ROUTES[kind][0] == "PUT"


async def test_a_price_move_asks_nothing_but_a_larger_debt_does(tmp_path):
    async with open_office(tmp_path) as office:
        account_id = office.traders[0]
        body = {"account_id": account_id, "amount": -60_000, "reason": "mistake"}
        shown = (await data(office.preview("cash", body)))["consequences"]
        assert (shown["debts"], shown["liquidations"], shown["account_ids"]) == (1, 1, [account_id])
        await office.node.apply(commands.Withdraw(account_id, YUAN))
        assert is_outdated(await office.confirm("cash", body, shown["preview_token"]))
        token = await office.token("cash", body)
        _, other = await office.node.add_trader("other")
        await office.trade(other, COPPER, 6_950)
        assert (await data(office.confirm("cash", body, token)))["debt"] > 12_500


async def test_the_leader_examines_what_is_too_large_for_one_command(tmp_path):
    async with open_office(tmp_path) as office:
        body, meanwhile = await month_after_an_order(office)
        token = await office.token("month", body)
        await office.node.apply(*meanwhile)
        with mock.patch.object(confirmations, "VISITS_MAX", 0):
            assert is_outdated(await office.confirm("month", body, token))
        for wrong in ("", "abc", "ääää", "AAAA"):
            assert "preview_token" in (await office.confirm("month", body, wrong)).json()["error"]["message"]


async def test_a_rejected_change_of_hours_adds_no_calendar(tmp_path):
    async with open_office(tmp_path) as office:
        body = {"sessions": "product", "volume_max": 10}
        old = await office.token("product", body)
        await office.node.apply(commands.ModifyProduct("SHFE.cu", [("volume_max", 20)]))
        assert is_outdated(await office.confirm("product", body, old))
        assert (await office.confirm("product", body, "abc")).is_client_error
        assert not office.machine.calendars
        await data(office.confirm("product", body, await office.token("product", body)))
        assert list(office.machine.calendars) == ["SHFE.01"]


async def test_new_hours_that_end_a_session_count_its_orders(tmp_path):
    async with open_office(tmp_path) as office:
        body = {"sessions": "product"}
        old = await office.token("product", body)
        for_the_day = order(office.rich, 6_900)
        await office.node.apply(for_the_day, replace(for_the_day, time_condition=GFS))
        assert is_outdated(await office.confirm("product", body, old))
        shown = (await data(office.preview("product", body)))["consequences"]
        assert shown["cancelled_orders"] == 1
        await data(office.confirm("product", body, shown["preview_token"]))


async def test_a_price_corrections_check_visits_only_the_holders_positions(tmp_path):
    async with open_office(tmp_path) as office:
        prices = [(COPPER, 6_990), (NEXT_MONTH, 6_990)]
        expected = consequences.forecast(office.machine, commands.CorrectSettlement(office.settled_day, prices, "typo"))
        with mock.patch.object(consequences, "_holds", wraps=consequences._holds) as holds:
            expected.for_holder(office.machine.accounts[office.traders[0]])
        assert holds.call_count == 1  # VISITS_MAX counts positions, not prices


def test_a_long_list_allows_no_more_and_no_newer_orders():
    orders = [Consequence("order", str(number)) for number in range(600, 1_000)]
    summary = confirmations.summarize(orders)
    assert len(summary) == 1
    confirmations.check_within(orders, summary)
    confirmations.check_within(orders[:5], summary)
    for more in ([*orders, Consequence("order", "1")], [*orders[1:], Consequence("order", "1000")]):
        with pytest.raises(rejects.Refused):
            confirmations.check_within(more, summary)


def test_a_confirmed_change_still_works_in_steps():
    change = commands.ModifyProduct("SHFE.cu", by="U00000001", origin="192.0.2.1")
    assert is_change(encode_command(change))
    assert is_change(encode_command(replace(change, previewed=[])))


# Random sequences


class Observed(NamedTuple):
    """The effects of an applied command."""

    orders: set
    liquidations: set
    debts: dict  # the money that each debtor had paid in
    replaced: set

    def is_within(self, shown):
        return (
            self.orders <= shown.orders
            and self.liquidations <= shown.liquidations
            and all(name in shown.debts and funds >= shown.debts[name] for name, funds in self.debts.items())
            and self.replaced in (set(), shown.replaced)
        )


def values_of(machine):
    values = {("risk", name): value for name, value in asdict(machine.risk).items()}
    for name, month in machine.instruments.items():
        values[name, "price"] = month.pre_settlement_ticks
        values[name, "limits"] = month.lower_limit_ticks, month.upper_limit_ticks
        for term in ("margin_long_amount", "open_amount", "limit_down_rate"):
            values[name, term] = getattr(month.terms, term)
    return values


def in_danger(machine):
    accounts = machine.accounts.items()
    return {
        name for name, one in accounts if level_of(machine.risk, one.margin, one.balance()) == RiskLevel.LIQUIDATION
    }


def observe(machine, command):
    """Apply a command to a copy of the exchange. Return None if it is rejected."""
    copy = Machine.restore(list(machine.snapshot()))
    raw = encode_command(replace(command, previewed=None))
    (events,) = copy.apply(copy.index + 1, copy.real_ns + 1, [raw])
    if isinstance(events[0], CommandRejected):
        return None
    assert not copy.is_busy()
    cancelled = {event.order_id for event in events if isinstance(event, OrderCancelled)}
    orders = {number for number in cancelled if number > 0 and machine.orders[number].source != LIQUIDATION}
    old, new = values_of(machine), values_of(copy)
    replaced = {(key, old[key], new[key]) for key in old if old[key] != new[key]}
    before = machine.accounts
    debtors = [name for name, one in copy.accounts.items() if one.balance() < min(0, before[name].balance())]
    liquidations = in_danger(copy) - in_danger(machine)
    if isinstance(command, commands.SettleDay):  # it ends all orders, and its computed prices follow the market
        orders, liquidations = set(), set(copy.settlements.listed)
        replaced = {(name, month.settlement_ticks) for name, month in machine.instruments.items()}
    if isinstance(command, commands.CorrectSettlement):
        liquidations = in_danger(copy) - set(machine.liquidations.running)
    return Observed(orders, liquidations, {name: before[name].booked() for name in debtors}, replaced)


def random_request(office, rng, trade_ids):
    account_id, price = rng.choice(office.traders), rng.randrange(6_400, 7_600) * 10
    terms = rng.choice(
        [
            {"margin_long_amount": rng.randrange(20, 60) * 1_000},
            {"open_amount": rng.randrange(1, 20) * 1_000},
            {"limit_down_rate": rng.randrange(3, 11) / 100},
        ]
    )
    percent = rng.randrange(85, 110)
    requests = {
        "cancel": {"account_id": account_id},
        "cash": {"account_id": account_id, "amount": -rng.randrange(1, 90) * 1_000},
        "bust": {"instrument_id": NEXT_MONTH, "trade_id": trade_ids[-1]},
        "price": {"prices": [{"instrument_id": COPPER, "settlement_price": price}], "trading_day": office.settled_day},
        "month": terms,
        "product": terms,
        "risk": {"critical_percent": 85, "liquidation_percent": percent, "release_percent": 80},
        "settle": {"trading_day": office.machine.trading_day},
    }
    return rng.choice(list(requests.items()))


async def random_events(office, rng, trade_ids):
    machine = office.machine
    for _ in range(rng.randrange(4)):
        account_id, month = rng.choice(office.traders), rng.choice([COPPER, NEXT_MONTH])
        reference = machine.instruments[month].pre_settlement_ticks
        low, high = reference - rng.randrange(300, 600), reference + rng.randrange(300, 600)
        events = [
            order(account_id, low, month),
            order(rng.choice([account_id, office.rich]), low, month),
            closing_order(account_id, high, month),
            commands.PlaceOrder(account_id, NEXT_MONTH, -1, 2, 1, 0, high),
            commands.Withdraw(account_id, rng.randrange(1, 40) * 1_000 * YUAN),
            commands.CancelAll(account_id),
            commands.CorrectSettlement(
                office.settled_day, [(COPPER, rng.randrange(6_900, 7_100))], "x", by=office.admin
            ),
            commands.ModifyProduct("SHFE.cu", [("margin_long_amount", rng.randrange(30, 40) * 1_000 * YUAN)]),
            commands.SetSettlementPrices(machine.trading_day, [(month, rng.choice([low, high]))]),
            None,
        ]
        if event := rng.choice(events):
            await office.node.apply(event)
        else:
            ticks = machine.instruments[NEXT_MONTH].pre_settlement_ticks + rng.randrange(-200, 200)
            trade_ids += filter(None, [await office.trade(account_id, NEXT_MONTH, ticks)])


async def refill(office, rng):
    """Give each trader a little more than the margin, and room for one more lot or none."""
    for account_id in office.traders:
        account = office.machine.accounts[account_id]
        wanted = account.margin + account.frozen_margin + rng.randrange(8, 60) * 1_000 * YUAN
        await office.node.apply(commands.AdjustCash(account_id, wanted - account.balance(), "refill"))


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_random_events_between_a_preview_and_its_confirmation(tmp_path, seed):
    rng = random.Random(seed)
    outcomes = set()
    async with open_office(tmp_path) as office:
        trade_ids = [await office.trade(office.traders[0], NEXT_MONTH, 7_000) or 1]
        for number in range(ROUNDS):
            await refill(office, rng)
            await random_events(office, rng, trade_ids)
            kind, body = random_request(office, rng, trade_ids)
            outcomes.add(
                await confirm_after_events(office, rng, trade_ids, kind, with_key(kind, body, f"key-{number}"))
            )
            office.settled_day = next(reversed(office.machine.settlements.results))
    assert {"executed", "asked again"} <= outcomes


async def confirm_after_events(office, rng, trade_ids, kind, body):
    shown = await office.rehearse(kind, body)
    if shown is None:
        return "impossible"
    previewed = (await data(office.preview(kind, body)))["consequences"]
    counts = [previewed[name] for name in ("cancelled_orders", "liquidations", "debts")]
    assert counts == [len(shown.orders), len(shown.liquidations), len(shown.debts)], (kind, body)
    actual = [None]

    async def in_the_gap(command):
        await random_events(office, rng, trade_ids)
        actual[0] = observe(office.machine, command)

    reply = await office.confirm(kind, body, previewed["preview_token"], in_the_gap)
    if actual[0] is None:
        assert not reply.is_success
        return "impossible"
    assert reply.is_success == actual[0].is_within(shown), (kind, body, shown, actual[0], reply.text)
    assert reply.is_success or is_outdated(reply)
    return "executed" if reply.is_success else "asked again"


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize("named", [{}, {"corrects": 2}], ids=["unnamed", "named"])
async def test_a_colleagues_adjustment_since_the_preview_asks_again(tmp_path, sign, named):
    async with open_office(tmp_path) as office:
        account_id, other_id = office.traders[:2]
        body = {"account_id": account_id, "amount": 45 * sign, "reason": "typo", "request_id": "mine", **named}

        async def confirm_after(command):
            token = await office.token("cash", body)
            return await office.confirm("cash", body, token, lambda _: office.node.apply(command))

        for mistake_index in (2, 0, 3):
            colleagues = commands.AdjustCash(account_id, (20 + mistake_index) * sign * YUAN, "a", mistake_index)
            assert is_outdated(await confirm_after(colleagues))
        await office.node.apply(commands.Withdraw(account_id, YUAN))
        await data(confirm_after(commands.AdjustCash(other_id, 20 * sign * YUAN, "a")))
