"""A new exchange of the shipped `cluster.toml` on a state machine: its products, their rolls, and quotes on demand."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from datetime import date
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
import trio
from msgspec.structs import replace

from api.operations.queries.products import main_contracts
from consensus.errors import ConsensusError
from consensus.ports import Receipt
from node.exchange import commands, invariants
from node.exchange.admin import contest_market
from node.exchange.admin.contests import Status
from node.exchange.codec import decode_command, encode_command
from node.exchange.codes import BUY, OPEN
from node.exchange.events import CommandRejected, TradeExecuted
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import MONEY_SCALE, PriceType, Role, TimeCondition
from node.history import query_pool
from node.host.config import default
from node.host.config.loader import config_of
from node.host.security.secrets import Administrator
from node.ops.local import demo
from node.prices.generator import backfill, turns
from node.prices.generator.months import Listing
from node.prices.generator.profile import STEP_NS
from node.prices.live import day_terms
from node.server.tasks.market import bootstrap
from node.server.tasks.market.generator import ENTRY_SNAPSHOTS, MarketGenerator
from node.server.tasks.market.rollover import Rollover
from node.terms.margin_coverage import thin_margin
from tests.node.server.tasks.market.test_advance_clock import STATUS

pytestmark = pytest.mark.integration

ACCOUNT = "ACC_00000001"


class Exchange:
    """A machine that is its own leader, replica and clock. Proposals wait until `commit`."""

    def __init__(self, day: int, edit: Callable[[str], str] = str) -> None:
        self.config = config = config_of(default.path(), edit(default.path().read_text("utf-8")), {})
        self.machine, self.now_ns = Machine(), moment(day_number(day), 10 * 3_600)
        self.subscribed: set[str] = set()
        self.queued: list[tuple[Sequence[bytes], Any]] = []
        self.quoted: Counter[str] = Counter()
        self.rollover = Rollover(self, self.machine, self, bool, config.contracts, config.holidays, config.products)
        self.elect()

    def elect(self) -> None:
        config = self.config
        self.task = MarketGenerator(
            self, self.machine, self, lambda: True, config.demo, str, lambda: self.subscribed, config.standing_months
        )

    async def start(self, level: int = NEWEST.level, history_days: int = 0) -> Exchange:
        async def newest() -> int:
            return level

        market, rollover = self.config.market_commands(), self.rollover
        admin = Administrator("admin", "hash")
        assert await bootstrap.propose(
            self, self.machine, market, admin, newest, rollover.first, None, rollover.batches
        )
        self.do(commands.AdvanceClock(), commands.SetGenerator(True, 7, history_days))
        self.do(commands.OpenAccount("U00000001", "main", 0), commands.Deposit(ACCOUNT, 10**8 * MONEY_SCALE))
        return self

    def leads(self) -> bool:
        return True

    def status(self) -> Any:
        return STATUS

    def wall_ns(self) -> int:
        return self.now_ns

    def propose(self, raws: Sequence[bytes], done: Any) -> None:
        self.task.before_proposal(raws)
        self.queued.append((raws, done))

    def commit(self) -> list[Receipt]:
        """Apply the queued proposals, and return the receipts of the last."""
        receipts = []
        while self.queued:
            (raws, done), machine = self.queued.pop(0), self.machine
            results = machine.apply(machine.index + 1, max(self.now_ns, machine.time_ns + 1), raws)
            assert not [events[0] for events in results if isinstance(events[0], CommandRejected)]
            applied = map(decode_command, raws)
            self.quoted.update(one.instrument_id for one in applied if isinstance(one, commands.PlaySnapshot))
            done(receipts := [Receipt(machine.index, 1, machine.time_ns, b"", events) for events in results])
        return receipts

    async def submit(self, raws: Sequence[bytes]) -> list[Receipt]:
        self.propose(raws, list)
        return self.commit()

    def do(self, *batch: commands.Command) -> list[Any]:
        self.propose(list(map(encode_command, batch)), list)
        return self.commit()[-1].result

    def buy(self, name: str) -> list[int]:
        """Buy a lot at market, and return the prices paid."""
        order = commands.PlaceOrder(ACCOUNT, name, BUY, OPEN, 1, int(PriceType.MARKET), 0, int(TimeCondition.IOC))
        return [event.price_ticks for event in self.do(order) if isinstance(event, TradeExecuted)]

    async def play(self, seconds: float) -> Counter[str]:
        """Return the number of snapshots of each contract."""
        self.quoted.clear()
        for _ in range(int(2 * seconds)):
            self.now_ns += STEP_NS
            await self.task.step()
        return self.quoted

    def settle(self) -> None:
        self.do(commands.SettleDay(self.machine.trading_day))
        while self.machine.settlements.running is not None:
            self.do(commands.AdvanceClock())
        for batch in filter(None, self.rollover.batches()):
            self.do(*batch)

    def main(self, product: str) -> str:
        return main_contracts(self.machine)[product]


async def test_a_new_exchange_lists_every_product_with_its_months_and_margins() -> None:
    exchange = await Exchange(20270105).start()
    listed = exchange.machine.instruments
    months = Counter(one.product_key for one in listed.values())
    assert len(months.keys() - {"SIM.GOOG"}) == 78
    assert [months[name] for name in ("SHFE.rb", "SHFE.au", "INE.sc", "DCE.m", "CFFEX.IM")] == [12, 8, 20, 8, 4]
    assert [exchange.main(name) for name in ("SHFE.cu", "DCE.m", "SHFE.rb")] == [
        "SHFE.cu2702",
        "DCE.m2705",
        "SHFE.rb2705",
    ]
    margins = [listed[name].terms.margin_long_rate / 10**7 for name in ("DCE.m2701", "SHFE.cu2701", "DCE.m2705")]
    assert margins == [20, 15, 7]
    assert listed["SHFE.cu2712"].terms.open_amount == 175_000, "all months have the terms of their own table"
    assert not [name for name, one in listed.items() if thin_margin(one.terms)]
    assert not any(exchange.rollover.batches())
    invariants.check(exchange.machine)


@pytest.mark.parametrize(("setting", "count"), [('"new_exchange"', 6), ("true", 79)])
async def test_an_older_exchange_gets_the_products_only_if_it_asks(setting: str, count: int) -> None:
    exchange = await Exchange(20270105, lambda text: text.replace('all = "new_exchange"', f"all = {setting}")).start(8)
    assert len(exchange.machine.instruments) == 11
    exchange.do(commands.RaiseRules(9))
    exchange.settle()
    assert len(main_contracts(exchange.machine)) == count


async def test_only_contracts_in_use_are_quoted_twice_a_second() -> None:
    exchange = await Exchange(20270105).start()
    exchange.subscribed.add("SHFE.au2706")
    assert exchange.buy("GFEX.lc2711"), "a first market order fills"
    quoted = await exchange.play(60)
    fast = {name for name, count in quoted.items() if count == 120}
    assert len(fast) == 12
    assert {"SHFE.au2706", "GFEX.lc2711", "DCE.m2705", "DCE.m2709"} < fast
    assert set(main_contracts(exchange.machine).values()) - quoted.keys() == {"SIM.GOOG"}
    assert quoted.total() - 12 * 120 < 120
    exchange.elect()
    assert exchange.buy("CZCE.SA710"), "also before a new leader's first step"
    invariants.check(exchange.machine)


async def test_a_subscriber_to_everything_does_not_slow_the_contracts_that_users_hold() -> None:
    exchange = await Exchange(20270105).start()
    exchange.buy("SHFE.rb2705")
    exchange.subscribed.update(exchange.machine.instruments)
    assert len(await exchange.play(3.5)) == len(exchange.subscribed) - 1
    quoted = await exchange.play(9)
    assert (len(quoted), quoted["SHFE.rb2705"]) == (len(exchange.subscribed) - 1, 18)
    assert min(quoted[name] for name in main_contracts(exchange.machine).values() if name != "SIM.GOOG") >= 9


async def test_a_user_with_an_order_in_every_contract_does_not_slow_the_contracts_of_others() -> None:
    exchange = await Exchange(20270105).start()
    held = list(main_contracts(exchange.machine).values())[-turns.FEW_CONTRACTS :]
    for name in held:
        lots = (one := exchange.machine.instruments[name]).terms.volume_min
        exchange.do(commands.PlaceOrder(ACCOUNT, name, BUY, OPEN, lots, 0, one.lower_limit_ticks))
    exchange.do(commands.CreateUser("eve", "hash", int(Role.TRADER)), commands.OpenAccount("U00000002", "main", 0))
    exchange.do(commands.Deposit("ACC_00000002", 10**9 * MONEY_SCALE))
    listed = [one for one in exchange.machine.instruments.values() if one.exchange != "SIM"]
    for one in listed:
        lots, price = one.terms.volume_min, one.lower_limit_ticks
        exchange.do(commands.PlaceOrder("ACC_00000002", one.instrument_id, BUY, OPEN, lots, 0, price))
    quoted = await exchange.play(10)
    assert {quoted[name] for name in (*held, "DCE.m2705") if name != "SIM.GOOG"} == {20} and len(quoted) == len(listed)
    assert quoted.total() < 20 * len(listed) / 2
    exchange.do(commands.CancelAll("ACC_00000002"))
    assert (await exchange.play(10)).total() < 20 * turns.SNAPSHOTS_MAX


async def test_a_large_step_is_split_into_entries_that_keep_each_product_whole() -> None:
    exchange = await Exchange(20270105).start()
    exchange.subscribed.update(exchange.machine.instruments)
    with mock.patch.object(exchange, "submit", wraps=exchange.submit) as submit:
        await exchange.play(0.5)
    entries = [[decode_command(raw).instrument_id for raw in call.args[0]] for call in submit.call_args_list]
    assert len(entries) > 1 and max(map(len, entries)) < ENTRY_SNAPSHOTS + 30
    products = [{exchange.machine.instruments[name].product_key for name in entry} for entry in entries]
    assert sum(map(len, products)) == len(set().union(*products))


async def test_many_contracts_wake_in_one_entry(autojump_clock: object) -> None:
    exchange = await Exchange(20270105).start()
    names = list(exchange.machine.instruments)[-100:]
    await exchange.task.prepare_quotes(*names)
    assert len(exchange.queued) == 1
    exchange.commit()
    assert exchange.quoted.keys() >= {name for name in names if not name.startswith("SIM")}


@pytest.mark.interpreted
async def test_with_a_contest_a_listing_or_a_first_quote_checks_only_its_own_instrument() -> None:
    exchange = await Exchange(20270105).start()
    exchange.do(
        commands.CreateContest("Class", 10**6 * MONEY_SCALE, by="U00000001"),
        commands.SetContestStatus(1, 1, Status.OPEN),
    )
    copper = exchange.machine.instruments["SHFE.cu2705"]
    listing = replace(copper.terms, instrument_id="SHFE.cu3001")
    with mock.patch.object(contest_market, "refresh_instrument", wraps=contest_market.refresh_instrument) as refresh:
        exchange.do(listing)
        assert exchange.buy("SHFE.rb2705")
    assert [call.args[1].instrument_id for call in refresh.call_args_list] == ["SHFE.cu3001", "SHFE.rb2705"]
    assert exchange.machine.instruments["SHFE.rb2705"].contested and not copper.contested


@pytest.mark.parametrize("source", ["live feed", "administrator"])
async def test_new_terms_for_every_contract_do_not_slow_the_contracts_that_users_hold(source: str) -> None:
    exchange = await Exchange(20270105).start()
    exchange.buy("SHFE.rb2705")
    listed = exchange.machine.instruments.values()
    if source == "live feed":
        ticks: Any = [
            SimpleNamespace(instrument_id=one.instrument_id, pre_settlement=one.pre_settlement_ticks + 1)
            for one in listed
        ]
        exchange.do(*day_terms.reference_prices(exchange.machine, ticks, "U00000001"))
    else:
        exchange.do(*(commands.modification(replace(one.terms, open_amount=1), 0, "U00000001") for one in listed))
    assert (await exchange.play(5))["SHFE.rb2705"] == 10


async def test_the_own_contracts_stay_quoted_if_the_products_are_turned_off() -> None:
    exchange = await Exchange(20270105).start()
    exchange.config = Exchange(20270105, lambda text: text.replace('all = "new_exchange"', "all = false")).config
    exchange.elect()
    assert list((await exchange.play(5)).values()).count(10) == 10


async def test_the_demo_traders_leave_added_contracts_to_scripts() -> None:
    exchange = await Exchange(20270105).start()
    not_added = {name for name, one in exchange.machine.instruments.items() if not commands.is_added(one.terms)}
    assert demo.own_contracts(exchange.config, date(2027, 1, 5)) == not_added
    assert exchange.main("DCE.m") not in not_added


async def test_a_new_leader_ends_a_history_at_the_close_before_the_first_trade() -> None:
    exchange = await Exchange(20270108).start(history_days=2)
    machine, name = exchange.machine, "DCE.i2709"
    exchange.buy(name)
    exchange.settle()
    listing = Listing(exchange.config.standing_months)
    listing.refresh(machine)
    instrument = machine.instruments[name]
    history = backfill.requested(machine, listing.products["DCE.i"], instrument, exchange.now_ns, None, None)
    assert history.days[0][1][-1][1] == moment(day_number(20270107), 15 * 3_600)
    assert history.price_ticks == instrument.terms.pre_settlement_ticks


async def test_a_query_finds_a_short_name_between_escaped_quotes() -> None:
    machine = (await Exchange(20270105).start()).machine
    assert query_pool._names(machine, rb"instrument_id = \u0027rb2708\u0027")["rb2708"] == "SHFE.rb2708"


async def test_an_order_does_not_meet_quotes_that_the_main_contract_has_left_behind() -> None:
    exchange = await Exchange(20270105).start()
    exchange.subscribed.update(("SHFE.rb2705", "SHFE.rb2708"))
    await exchange.play(1)
    exchange.subscribed.remove("SHFE.rb2708")
    old = exchange.machine.instruments["SHFE.rb2708"].book.best(-1).price_ticks
    exchange.do(commands.SetGeneratorProfile("SHFE.rb", [20_000, 10**6, 10**8, 10**9, 0]))
    main = exchange.machine.instruments["SHFE.rb2705"]
    while abs(moved := main.last_ticks - main.pre_settlement_ticks) <= 10:
        await exchange.play(1)
    assert (exchange.buy("SHFE.rb2708")[0] - old) * moved > 25


async def test_a_chart_gets_a_history_that_ends_at_the_first_trade() -> None:
    exchange = await Exchange(20270105).start(history_days=2)
    imports, name = exchange.machine.imports, "DCE.i2709"
    async with trio.open_nursery() as nursery:
        for _ in range(2):
            nursery.start_soon(exchange.task.prepare_chart, name)
        await trio.testing.wait_all_tasks_blocked()
        exchange.commit()
    assert [name for name in imports.contracts if imports.has(name)] == [name]
    assert sorted(imports.contracts[name].periods) == [20270101, 20270104]
    assert exchange.quoted[name] == 1


async def test_a_chart_whose_history_was_not_committed_must_be_requested_again(autojump_clock: object) -> None:
    exchange = await Exchange(20270105).start(history_days=2)
    exchange.buy(name := "DCE.i2709")
    with mock.patch.object(exchange, "submit", side_effect=ConsensusError("no majority")):
        assert not await exchange.task.prepare_chart(name)
    assert await exchange.task.prepare_chart(name)
    assert exchange.machine.imports.has(name)


async def test_a_history_that_a_settlement_interrupts_must_be_requested_again(autojump_clock: object) -> None:
    exchange = await Exchange(20270105).start(history_days=2)
    exchange.buy(name := "DCE.i2709")
    machine = exchange.machine

    async def submit_during_a_settlement(raws: Sequence[bytes]) -> list[Receipt]:
        with mock.patch("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 1):
            exchange.do(commands.SettleDay(machine.trading_day))
        results = machine.apply(machine.index + 1, machine.time_ns + 1, raws)
        return [Receipt(machine.index, 1, machine.time_ns, b"", events) for events in results]

    with mock.patch.object(exchange, "submit", submit_during_a_settlement):
        assert not await exchange.task.prepare_chart(name)
    assert not await exchange.task.prepare_chart(name)
    while machine.settlements.running is not None:
        exchange.do(commands.AdvanceClock())
    assert await exchange.task.prepare_chart(name)
    assert machine.imports.has(name)


async def test_volume_and_open_interest_move_to_the_next_main_month() -> None:
    exchange = await Exchange(20261214).start()
    products, listed = ("DCE.m", "SHFE.rb"), exchange.machine.instruments  # one is always quoted, and one unused
    for busy, quiet in (("2701", "2705"), ("2705", "2701")):
        await exchange.play(60)
        for product in products:
            assert exchange.main(product) == product + "2701"
            assert listed[product + busy].day_volume > 2 * listed[product + quiet].day_volume
            assert listed[product + busy].open_interest > 2 * listed[product + quiet].open_interest
        exchange.settle()
    assert list(map(exchange.main, products)) == ["DCE.m2705", "SHFE.rb2705"]


async def test_after_a_break_a_product_code_names_the_month_that_the_market_has_reached() -> None:
    exchange = await Exchange(20270408).start()
    await exchange.play(1)
    exchange.buy("DCE.m2705")
    exchange.now_ns = moment(day_number(20270506), 10 * 3_600)
    exchange.settle()
    await exchange.play(1)
    assert [exchange.main(product) for product in ("DCE.m", "SHFE.rb")] == ["DCE.m2709", "SHFE.rb2710"]
    assert exchange.machine.venues["DCE"].rolls["m"] == [(0, "DCE.m2705"), (20270408, "DCE.m2709")]
    await exchange.play(1)
    exchange.settle()
    assert exchange.main("DCE.m") == "DCE.m2709"


async def test_an_order_that_follows_a_settlement_meets_the_new_days_quotes() -> None:
    exchange = await Exchange(20270105).start()
    await exchange.play(1)
    exchange.settle()
    assert exchange.buy(exchange.main("SHFE.cu"))


async def test_a_changed_order_wakes_a_contract_that_waits_for_its_turn() -> None:
    exchange = await Exchange(20270105).start()
    coil = exchange.machine.instruments["SHFE.hc2705"]
    for name, one in exchange.machine.instruments.items():
        if name.endswith("2705"):
            exchange.do(commands.PlaceOrder(ACCOUNT, name, BUY, OPEN, 1, 0, one.lower_limit_ticks))
    (order_id,) = (number for number, order in exchange.machine.orders.items() if order.instrument is coil)
    assert coil.instrument_id not in await exchange.play(0.5) or coil.instrument_id not in await exchange.play(0.5)
    number = coil.played.number
    exchange.do(commands.ModifyOrder(ACCOUNT, order_id, coil.lower_limit_ticks + 1))
    assert coil.played.number == number + 1


async def test_an_order_does_not_meet_quotes_that_a_related_product_has_left_behind() -> None:
    exchange = await Exchange(20270105).start()
    for product in ("SHFE.rb", "SHFE.hc"):
        exchange.do(commands.SetGeneratorProfile(product, [20_000, 10**6, 10**8, 10**9, 0]))
    exchange.subscribed.update(names := ("SHFE.rb2705", "SHFE.hc2705"))
    await exchange.play(1)
    exchange.subscribed.remove(names[1])
    rebar, coil = (exchange.machine.instruments[name] for name in names)
    before, number = (rebar.last_ticks, coil.last_ticks), coil.played.number
    await exchange.play(6)
    assert coil.played.number == number and abs(moved := rebar.last_ticks - before[0]) > 10
    assert (exchange.buy(names[1])[0] - before[1]) * moved > 25


async def test_an_unused_month_that_lost_its_quotes_gets_new_ones_before_an_order() -> None:
    exchange = await Exchange(20270105).start()
    name = exchange.main("DCE.jd")
    assert exchange.buy(name)
    exchange.do(commands.PlaySnapshot(name, exchange.machine.instruments[name].played.number + 1, [], [], []))
    assert exchange.buy(name)
