"""The generated market on a state machine: the leader's task, scenarios and failovers."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from statistics import correlation
from typing import Any

import pytest
import trio
import trio.testing

from consensus.errors import OutcomeUnknown
from consensus.ports import Receipt
from node.exchange import rejects
from node.exchange.admin.contests import Status
from node.exchange.codec import decode_command, encode_command
from node.exchange.commands import (
    CreateContest,
    ImportBars,
    PlaySnapshot,
    RaiseRules,
    RegisterUser,
    RemoveImport,
    SetContestStatus,
    SetGenerator,
    SetGeneratorProfile,
    SetLive,
    SetScenario,
    SettleDay,
    StartPlayback,
)
from node.exchange.events import CommandRejected
from node.exchange.markets.generator_state import LIMIT_DOWN, LIMIT_UP, SCALE, TREND, VOLATILITY
from node.exchange.markets.snapshot_orders import next_number
from node.host.config import default
from node.host.config.loader import config_of
from node.host.config.schema import DemoConfig
from node.prices.generator import backfill, market, term_structure, turns
from node.prices.generator.profile import STEP_NS
from node.server.tasks.market import generator as task
from node.server.tasks.market.generator import MarketGenerator, demo_settings
from node.server.up_hooks import demo_lock
from node.terms.products import shipped
from tests.node.exchange.driver import BUY, MONDAY_NS, SELL, YUAN, Driver, code, copper, index_future
from tests.node.server.tasks.market.test_advance_clock import STATUS

NEAR, FAR, INDEX, REPLAY = "SHFE.cu2701", "SHFE.cu2702", "CFFEX.IF2701", "SIM.GOOG"


class Exchange(Driver):
    """A machine that is its own leader, replica and clock."""

    def __init__(self, history_days: int = 0, level: int = 7) -> None:
        months = copper(NEAR, expiry_day=20270115), copper(FAR, expiry_day=20270215)
        super().__init__(*months, index_future(), copper(REPLAY, product="GOOG"), level=level)
        self.begin_day()
        self.demo, self.run, self.loses_response = DemoConfig(history_days=history_days), "", False
        self.submitted: list[Any] = []
        self.elect()

    def elect(self) -> None:
        self.task = MarketGenerator(self, self.machine, self, lambda: True, self.demo, lambda: self.run)

    def leads(self) -> bool:
        return True

    def status(self) -> Any:
        return STATUS

    def wall_ns(self) -> int:
        return self.machine.time_ns

    async def submit(self, raws: Sequence[bytes]) -> list[Receipt]:
        machine = self.machine
        self.submitted += map(decode_command, raws)
        results = machine.apply(machine.index + 1, machine.time_ns + STEP_NS, raws)
        assert not [events[0] for events in results if isinstance(events[0], CommandRejected)]
        if self.loses_response:
            raise OutcomeUnknown("lost")
        return [Receipt(machine.index, 1, machine.time_ns, b"", events) for events in results]

    async def play(self, seconds: float) -> list[dict[str, int]]:
        """Return the last prices after each half second."""
        prices = []
        for _ in range(int(2 * seconds)):
            await self.task.step()
            prices.append({name: one.last_ticks for name, one in self.machine.instruments.items()})
        self.let_pass()  # checks the invariants
        return prices

    def levels(self, name: str) -> tuple[int, int]:
        book = self.machine.instruments[name].book
        return len(book.depth(BUY, 5)), len(book.depth(SELL, 5))


@pytest.fixture
def running() -> Exchange:
    exchange = Exchange()
    exchange.do(SetGenerator(True, 7))
    return exchange


@pytest.mark.integration
async def test_the_market_runs_only_while_up_asks_for_it() -> None:
    exchange = Exchange(history_days=3)
    await exchange.play(1)
    assert not exchange.submitted
    exchange.run = "first"
    first, *_ = await exchange.play(1)
    assert [exchange.levels(name) for name in (NEAR, FAR, INDEX, REPLAY)] == [(5, 5)] * 3 + [(0, 0)]
    assert abs(first[NEAR] - 7_000) <= 1
    assert {name: len(one.periods) for name, one in exchange.machine.imports.contracts.items()} == dict.fromkeys(
        (NEAR, FAR, INDEX), 3 + 1
    )
    exchange.run = ""  # `up` was killed, and the nodes were started again with `serve`
    await exchange.play(1)
    assert (exchange.machine.generator.running, exchange.levels(NEAR)) == (False, (0, 0))
    exchange.run, rows = "second", exchange.machine.imports.rows
    await exchange.play(1)
    assert (exchange.levels(NEAR), exchange.machine.imports.rows) == ((5, 5), rows)
    exchange.do(SetGenerator(False))  # an administrator overrules `up`
    await exchange.play(1)
    assert exchange.levels(NEAR) == (0, 0)


@pytest.mark.parametrize(("level", "was_generated"), [(11, False), (12, False), (12, True)])
async def test_up_starts_no_market_after_a_feed_until_an_administrator_has(level: int, was_generated: bool) -> None:
    exchange = Exchange(level=level)
    for running in (was_generated, False):
        exchange.do(SetGenerator(running))
        await exchange.play(0.5)
    exchange.do(PlaySnapshot(NEAR, next_number(exchange.machine, NEAR), [(6_999, 1)], [(7_001, 1)], []))
    exchange.do(SetLive([NEAR], True))
    exchange.do(SetLive([NEAR], False))
    exchange.run = "first"
    await exchange.play(0.5)
    assert not exchange.machine.generator.running
    for running in (True, False):
        exchange.do(SetGenerator(running))
        await exchange.play(0.5)
    exchange.run = "second"
    await exchange.play(0.5)
    assert exchange.machine.generator.running


async def test_nothing_is_proposed_at_an_earlier_rules_level() -> None:
    exchange = Exchange(level=6)
    exchange.run = "first"
    await exchange.play(1)
    assert not exchange.submitted


@pytest.mark.integration
async def test_a_contract_with_trading_hours_is_played_only_while_it_trades() -> None:
    exchange = Exchange(history_days=2)
    exchange.do(shipped().calendars["SHFE.23"])
    exchange.do(copper("SHFE.ru2701", product="ru", calendar="SHFE.23"))
    exchange.let_pass()
    exchange.run, rubber = "first", exchange.machine.instruments["SHFE.ru2701"]
    await exchange.play(1)
    assert sorted(exchange.machine.imports.contracts["SHFE.ru2701"].periods) == [20261119, 20261120, 20261123]
    exchange.let_pass(16 * 60)  # into the morning break
    assert rubber.played is not None
    played = rubber.played.number
    await exchange.play(2)
    assert rubber.played.number == played
    exchange.let_pass(15 * 60)
    await exchange.play(2)
    assert rubber.played.number == played + 4


async def test_quotes_wait_only_for_the_open_day_and_a_new_leader_adds_the_earlier_days(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(task, "HISTORIES_PER_STEP", 1)
    exchange = Exchange(history_days=1)
    exchange.run, imports = "first", exchange.machine.imports.contracts
    await exchange.play(0.5)
    assert [exchange.levels(name) for name in (NEAR, FAR, INDEX)] == [(5, 5)] * 3
    assert [sorted(imports[name].periods) for name in (NEAR, FAR)] == [[20261120, 20261123], [20261123]]
    exchange.elect()
    await exchange.play(1)
    assert [len(imports[name].periods) for name in (NEAR, FAR, INDEX)] == [2] * 3
    bars = sorted(
        bar
        for one in exchange.submitted
        if isinstance(one, ImportBars) and (one.instrument_id, one.period) == (FAR, 60)
        for _, own in one.days
        for bar in own
    )
    assert all(later[0] - one[0] == 60 * 10**9 and later[1] == one[4] for one, later in pairwise(bars))
    first = next(one for one in exchange.submitted if isinstance(one, PlaySnapshot) and one.instrument_id == FAR)
    assert first.bids[0][0] <= bars[-1][4] // (10 * YUAN) <= first.asks[0][0]


def mids(exchange: Exchange, seed: int, steps: int) -> list[dict[str, float]]:
    """Return the mid prices of a generator's snapshots, without playing them."""
    generated, machine = market.GeneratedMarket(seed), exchange.machine
    moments = (generated.step(machine, machine.time_ns + step * STEP_NS) for step in range(steps))
    return [{one.instrument_id: (one.bids[0][0] + one.asks[0][0]) / 2 for one in moment} for moment in moments]


def test_the_first_minute_has_no_direction() -> None:
    exchange = Exchange()
    exchange.do(SetGenerator(True, 0, 1))
    exchange.do(backfill.due(exchange.machine, exchange.machine.time_ns)[0].commands()[0])
    assert 2 <= sum(mids(exchange, seed, 120)[-1][NEAR] > 7_000 for seed in range(10)) <= 8


def test_months_start_on_a_curve_unless_they_have_their_own_reference_price() -> None:
    exchange = Exchange()
    exchange.do(copper("SHFE.cu2703", expiry_day=20270315, pre_settlement_ticks=7_100))
    firsts = [mids(exchange, seed, 1)[0] for seed in range(10)]
    gaps = [first[FAR] - first[NEAR] for first in firsts]
    assert -60 < min(gaps) < -10 < 10 < max(gaps) < 60
    assert all(abs(first["SHFE.cu2703"] - 7_100) <= 2 for first in firsts)


def test_the_gap_between_months_stays_where_a_shock_has_put_it(monkeypatch: pytest.MonkeyPatch) -> None:
    shocks = iter([0.02])
    monkeypatch.setattr(term_structure, "shifts", lambda rng, deviation: [0.0, next(shocks, 0.0)])
    exchange = Exchange()
    exchange.do(StartPlayback("a", "ticks.csv", [INDEX], MONDAY_NS, MONDAY_NS + 1, False, 1_000))  # only copper is left
    gaps = [mid[FAR] - mid[NEAR] for mid in mids(exchange, 1, 1_200)]
    assert gaps[1] - gaps[0] == pytest.approx(140, abs=3)
    assert gaps[-1] == pytest.approx(gaps[1], abs=3)


@pytest.mark.parametrize("volatile", [False, True])
async def test_chance_neither_locks_a_book_nor_bounces_its_price_off_a_limit(running: Exchange, volatile: bool) -> None:
    running.do(copper("DCE.tight", product="tight", limit_up_rate=500_000, limit_down_rate=500_000))  # 3 ticks
    running.do(SetGeneratorProfile("DCE.tight", [SCALE // 50, SCALE, 10 * SCALE, 1_000 * SCALE, 0]))  # 13 a snapshot
    if volatile:
        running.do(SetScenario("DCE.tight", VOLATILITY, 2 * SCALE, 60))
    for _ in range(2):
        await running.play(25)
        played = [one for one in running.submitted if one.instrument_id == "DCE.tight"]
        assert all(one.bids and one.asks for one in played)
        bids = {one.bids[0][0] for one in played[-20:]}
        assert bids <= {6_997, 6_998} or bids <= {7_001, 7_002}
        running.elect()


async def test_chance_locks_no_book_after_a_trend_that_ended_far_from_the_limits(running: Exchange) -> None:
    running.do(copper("DCE.tight", product="tight", limit_up_rate=5_000_000, limit_down_rate=5_000_000))
    running.do(SetScenario("DCE.tight", TREND, SCALE // 10_000, 1))
    await running.play(3)
    running.do(SetGeneratorProfile("DCE.tight", [SCALE // 50, SCALE, 10 * SCALE, 1_000 * SCALE, 0]))
    await running.play(50)
    assert all(one.bids and one.asks for one in running.submitted if one.instrument_id == "DCE.tight")


async def test_a_price_does_not_bounce_off_its_limit_on_the_day_after_a_limit_scenario(running: Exchange) -> None:
    running.do(SetScenario("SHFE.cu", LIMIT_UP))
    await running.play(75)
    running.settle({NEAR: 7_001, FAR: 7_001})
    running.do(SetGeneratorProfile("SHFE.cu", [SCALE // 50, SCALE, 10 * SCALE, 1_000 * SCALE, 0]))
    assert {prices[NEAR] for prices in await running.play(20)} <= {7_699, 7_700, 7_701}


async def test_a_price_that_a_new_limit_has_passed_does_not_bounce_off_it(running: Exchange) -> None:
    running.do(SetGeneratorProfile("SHFE.cu", [SCALE // 50, SCALE, 10 * SCALE, 1_000 * SCALE, 0]))
    await running.play(10)
    running.machine.instruments[NEAR].upper_limit_ticks = limit = running.machine.instruments[NEAR].last_ticks - 50
    running.submitted.clear()
    for _ in range(40):
        await running.task.step()
    assert {one.asks[0][0] for one in running.submitted if one.instrument_id == NEAR} == {limit}


@pytest.mark.integration
async def test_the_seed_decides_the_market_and_months_move_together() -> None:
    runs = []
    for seed in (7, 7, 8):
        exchange = Exchange()
        exchange.do(SetGenerator(True, seed))
        runs.append(await exchange.play(10 if runs else 600))
    assert runs[0][:20] == runs[1] != runs[2]
    assert correlation(*([prices[name] for prices in runs[0]] for name in (NEAR, FAR))) > 0.8


async def test_a_new_leader_continues_from_the_markets_own_price(running: Exchange) -> None:
    before = (await running.play(5))[-1][NEAR]
    running.loses_response = True
    with pytest.raises(OutcomeUnknown):
        await running.task.step()
    running.loses_response = False
    running.place(running.account(10**9), SELL, 500, 7_600)
    for _ in range(3):  # a user clears the offers and trades far above the market
        running.place(running.account(10**9), BUY, 300, 7_600, time_condition=1)
    assert running.machine.instruments[NEAR].last_ticks == 7_600
    running.elect()
    assert abs((await running.play(2))[-1][NEAR] - before) < 10


@pytest.mark.parametrize("stops", [True, False])
async def test_users_cannot_set_the_price_from_which_the_market_continues(stops: bool) -> None:
    exchange = Exchange(level=8)
    exchange.do(SetGenerator(True, 7))
    before = (await exchange.play(2))[-1][NEAR]
    if stops:  # as when `up` ends between two lessons
        exchange.do(RegisterUser("root", "$2b$hash", 0x80))
        exchange.do(CreateContest("cup", 100_000 * YUAN, by="U00000001"))
        exchange.do(SetContestStatus(1, 1, Status.OPEN))
        exchange.do(SetGenerator(False))
        await exchange.play(0.5)
    for direction in (SELL, SELL, BUY, BUY):  # users take both sides of the book
        exchange.place(exchange.account(10**9), direction, 500, 7_000 + 500 * direction, time_condition=1)
    exchange.place(exchange.account(10**9), SELL, 1, 7_600)
    exchange.place(exchange.account(10**9), BUY, 1, 7_600)
    assert (exchange.levels(NEAR), exchange.machine.instruments[NEAR].last_ticks) == ((0, 0), 7_600)
    exchange.do(SetGenerator(True, 7))
    exchange.elect()
    assert abs((await exchange.play(0.5))[-1][NEAR] - before) < 10


async def test_a_stopped_market_withdraws_the_entrants_quotes_although_users_have_emptied_the_book() -> None:
    exchange = Exchange(level=9)
    exchange.do(SetGenerator(True, 7))
    await exchange.play(2)
    for direction in (SELL, SELL, BUY, BUY):
        exchange.place(exchange.account(10**9), direction, 500, 7_000 + 500 * direction, time_condition=1)
    played = exchange.machine.instruments[NEAR].played
    assert exchange.levels(NEAR) == (0, 0)
    assert played.quotes(BUY)
    exchange.do(SetGenerator(False))
    await exchange.play(0.5)
    assert not played.quotes(BUY)


async def with_only_todays_bars(monkeypatch):
    """Return a new exchange whose last two contracts still wait for their earlier days."""
    monkeypatch.setattr(task, "HISTORIES_PER_STEP", 1)
    exchange = Exchange(level=8)
    exchange.do(SetGenerator(True, 7, 1))
    await exchange.play(0.5)
    assert list(exchange.machine.imports.contracts[FAR].periods) == [exchange.machine.trading_day]
    return exchange


async def test_a_chart_on_a_new_exchange_waits_for_its_earlier_days(monkeypatch, autojump_clock) -> None:
    exchange = await with_only_todays_bars(monkeypatch)
    imported = exchange.machine.imports.contracts

    async def chart():
        assert await exchange.task.prepare_chart(FAR)
        assert len(imported[FAR].periods) == 2

    async with trio.open_nursery() as nursery:
        nursery.start_soon(chart)
        await trio.testing.wait_all_tasks_blocked()
        await exchange.play(0.5)
    await exchange.play(0.5)
    assert [len(imported[name].periods) for name in (NEAR, FAR, INDEX)] == [2, 2, 2]


async def test_a_chart_is_not_refused_if_its_earlier_days_are_late(monkeypatch, autojump_clock) -> None:
    exchange = await with_only_todays_bars(monkeypatch)
    assert await exchange.task.prepare_chart(FAR)


async def test_a_settlement_does_not_hold_up_a_chart_that_gets_no_history(monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = Exchange(level=8)
    exchange.do(SetGenerator(True, 7, 1))
    await exchange.play(0.5)
    monkeypatch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 1)
    machine = exchange.machine
    machine.apply(machine.index + 1, machine.time_ns + 1, [encode_command(SettleDay(machine.trading_day))])
    assert machine.settlements.running is not None
    assert await exchange.task.prepare_chart(REPLAY)


def stopped_demo(history_days: int = 1) -> Exchange:
    """Return an exchange under `up` whose market is stopped, and whose copper gets its history on demand."""
    exchange = Exchange(level=8)
    exchange.run = "up"
    counts = {"SHFE.cu": 0}
    exchange.task = MarketGenerator(
        exchange, exchange.machine, exchange, lambda: True, exchange.demo, lambda: exchange.run, tuple, lambda _: counts
    )
    exchange.do(SetGenerator(True, 7, history_days, "up"))
    exchange.do(SetGenerator(False))
    return exchange


@pytest.mark.parametrize("obstacle", [None, "no up", "no history", "real prices", "a recording", "recorded time"])
async def test_a_stopped_market_gives_a_chart_its_history_only_in_a_plain_demo(obstacle) -> None:
    exchange = stopped_demo(0 if obstacle == "no history" else 1)
    machine = exchange.machine
    exchange.run = "" if obstacle == "no up" else "up"
    machine.market.has_real_prices = obstacle == "real prices"
    machine.playback.recorded_time = obstacle == "recorded time"
    if obstacle == "a recording":
        machine.playback.recording = "0" * 64
        machine.playback.instruments = [INDEX]
    assert await exchange.task.prepare_chart(FAR)
    assert machine.imports.has(FAR) == (obstacle is None)
    assert not any(isinstance(command, PlaySnapshot) for command in exchange.submitted)


async def test_a_chart_of_a_stopped_market_waits_for_a_settlement(monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = stopped_demo()
    monkeypatch.setattr("node.exchange.trading_day.settlement.STEPS_PER_COMMAND", 1)
    machine = exchange.machine
    machine.apply(machine.index + 1, machine.time_ns + 1, [encode_command(SettleDay(machine.trading_day))])
    assert not await exchange.task.prepare_chart(FAR)


@pytest.mark.parametrize(("contest", "start"), [(True, 7_000), (False, 6_300)])
async def test_users_cannot_start_a_contests_new_month_at_its_price_limit(contest: bool, start: int) -> None:
    exchange = Exchange(level=8)
    if contest:
        exchange.do(RegisterUser("root", "$2b$hash", 0x80))
        exchange.do(CreateContest("cup", 100_000 * YUAN, by="U00000001"))
    for direction in (SELL, BUY):
        exchange.place(exchange.account(10**9), direction, 1, 6_300)
    exchange.do(SetGenerator(True, 7))
    assert abs((await exchange.play(0.5))[-1][NEAR] - start) < 10


async def test_a_trend_moves_one_product_by_its_change(running: Exchange) -> None:
    running.do(SetScenario("SHFE.cu", TREND, -SCALE // 50, 30))
    prices = await running.play(60)
    for name, wanted in ((NEAR, 6_860), (FAR, 0.98 * prices[0][FAR]), (INDEX, 19_000)):
        assert [prices[at][name] for at in (60, -1)] == pytest.approx([wanted] * 2, rel=0.003)


async def test_a_volatility_burst_multiplies_the_moves() -> None:
    ranges = []
    for factor in (1, 10):
        exchange = Exchange()
        exchange.do(SetGenerator(True, 7))
        exchange.do(SetScenario("", VOLATILITY, factor * SCALE, 60))
        prices = [one[INDEX] for one in await exchange.play(60)]
        ranges.append(max(prices) - min(prices))
    assert ranges[1] > 4 * ranges[0]


@pytest.mark.parametrize(("kind", "limit", "levels"), [(LIMIT_UP, 7_700, (5, 0)), (LIMIT_DOWN, 6_300, (0, 5))])
async def test_a_price_stays_locked_at_its_limit_until_settlement(
    running: Exchange, kind: int, limit: int, levels: tuple[int, int]
) -> None:
    running.do(SetScenario("SHFE.cu", kind))
    await running.play(75)
    running.elect()
    locked = await running.play(30)
    assert {prices[name] for prices in locked for name in (NEAR, FAR)} == {limit}
    assert running.levels(NEAR) == running.levels(FAR) == levels
    running.settle({NEAR: limit, FAR: limit})
    await running.play(2)
    assert running.levels(NEAR) == (5, 5)


async def test_many_contracts_take_turns(running: Exchange) -> None:
    for number in range(2 * turns.SNAPSHOTS_MAX):
        running.do(copper(f"DCE.x{number}", product=f"x{number // 12}"))
    await running.play(1.5)
    played = [command.instrument_id for command in running.submitted if isinstance(command, PlaySnapshot)]
    assert len(played) == len(set(played)) == 2 * turns.SNAPSHOTS_MAX + 3
    for product in {one.terms.product for one in running.machine.instruments.values()} - {"GOOG"}:
        months = [one for one in running.machine.instruments.values() if one.terms.product == product]
        assert len({one.played.index for one in months}) == 1, "the months of a product are quoted together"


async def test_a_contract_that_plays_a_recording_is_left_alone(running: Exchange) -> None:
    now_ns = running.machine.time_ns
    running.do(StartPlayback("a", "ticks.csv", [INDEX], now_ns, now_ns + 1, False, 1_000))
    await running.play(1)
    assert (running.levels(NEAR), running.levels(INDEX)) == ((5, 5), (0, 0))


@pytest.mark.parametrize("values", [[1, SCALE, SCALE, SCALE // 10, 0], [SCALE // 50, 10**8, 10**10, 10**11, 2 * SCALE]])
async def test_the_most_extreme_profiles_give_valid_snapshots(running: Exchange, values: list[int]) -> None:
    running.do(copper("DCE.penny", product="penny", pre_settlement_ticks=2, limit_up_rate=0, limit_down_rate=0))
    running.do(SetGeneratorProfile("", values))
    running.do(SetScenario("", VOLATILITY, 20 * SCALE, 60))
    await running.play(60)  # fails on any rejection
    assert running.machine.instruments["DCE.penny"].day_volume


def test_impossible_requests_are_rejected(running: Exchange) -> None:
    running.do(copper("DCE.free", product="free", limit_up_rate=0))
    assert code(running.do(SetScenario("", LIMIT_UP))) == rejects.GENERATOR_REFUSED.code
    assert code(running.do(SetScenario("SHFE.au", TREND, 1, 1))) == rejects.BAD_GENERATOR.code
    assert code(running.do(SetGeneratorProfile("SHFE.cu", [1, 2]))) == rejects.BAD_GENERATOR.code
    assert not running.machine.generator.scenarios


@pytest.mark.parametrize(
    ("line", "classroom", "kept"),
    [("", False, None), ("seed = 7", False, 7), ("seed = 7", True, None), ("seed = 8", True, 8)],
)
def test_up_draws_a_seed_unless_the_file_has_one(line: str, classroom: bool, kept: int | None) -> None:
    text = default.path().read_text("utf-8").replace("# seed = 7", line)
    config = config_of(default.path(), text, {})
    seeds = {demo_settings(config.demo, classroom=classroom, has_seed=config.has_demo_seed).seed for _ in range(2)}
    assert len(seeds) == 2 if kept is None else seeds == {kept}


async def test_a_restart_of_up_keeps_the_price_bound(tmp_path: Any) -> None:
    exchange = Exchange(level=12)
    exchange.task._is_kept = lambda: demo_lock.is_kept(tmp_path)
    book = exchange.machine.instruments[NEAR].book
    with demo_lock.keep(tmp_path):
        exchange.run = "first"
        await exchange.play(1)
        exchange.do(SetScenario("", VOLATILITY, SCALE, 60))
        for run in ("", "second"):
            exchange.run = run
            await exchange.play(1)
            assert not book.allows(7_500)
    assert not exchange.machine.generator.scenarios
    exchange.run = ""
    await exchange.play(1)
    assert book.allows(7_500)


def test_the_demo_lock_names_each_run_while_it_is_held(tmp_path: Any) -> None:
    assert demo_lock.current_run(tmp_path) == ""
    runs = set()
    for _ in range(2):
        with demo_lock.hold(tmp_path):
            runs.add(demo_lock.current_run(tmp_path))
        assert demo_lock.current_run(tmp_path) == ""
    assert len(runs - {""}) == 2


async def test_removed_history_is_not_generated_again() -> None:
    exchange = Exchange(history_days=1)
    exchange.run = "first"
    await exchange.play(2)
    exchange.do(RaiseRules(8))
    exchange.do(RemoveImport(NEAR, 0, 20261120))
    exchange.do(RemoveImport(FAR, 0, 0))
    exchange.elect()
    await exchange.play(1)
    imports = exchange.machine.imports.contracts
    assert [list(imports[name].periods) for name in (NEAR, FAR)] == [[20261123], []]
