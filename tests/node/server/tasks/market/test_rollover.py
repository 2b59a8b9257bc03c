"""Automatic listing of contract months: selection, timing and initial price, for configured products only."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date
from types import SimpleNamespace

import pytest
import trio

from consensus.errors import NotLeader
from consensus.ports import Receipt
from node.exchange import codec
from node.exchange.commands import (
    AdvanceClock,
    Command,
    DelistInstrument,
    ModifyInstrument,
    SetCalendar,
    SetSettlementPrices,
    SettleDay,
    Terms,
)
from node.exchange.events import CommandRejected, Event
from node.exchange.machine import Machine
from node.exchange.rejects import SETTLEMENT_IN_PROGRESS
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import InstrumentStatus
from node.host.config.loader import load_config
from node.host.errors import ConfigError
from node.host.security.secrets import Administrator
from node.server.tasks.market import bootstrap, rollover
from node.server.tasks.market.rollover import Rollover, due, holiday_warning, schedules_due
from node.terms.products import shipped

CLUSTER = '[cluster]\nid = "t"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "127.0.0.1:8101"\n'
COPPER = '[[contracts]]\nexchange = "SHFE"\nproduct = "cu"\nnearest = 2\npre_settlement = 70000\n'
MEAL = '[[contracts]]\nexchange = "DCE"\nproduct = "m"\nnearest = 1\npre_settlement = 3000\nsessions = "product"\n'
NOON = 12 * 3_600


class Exchange:
    """A machine with a clock and a leader's configuration."""

    def __init__(self, directory, text: str, day: int) -> None:
        path = directory / "cluster.toml"
        path.write_text(CLUSTER + text)
        self.config = load_config(path, {})
        self.machine = Machine()
        self.now_ns = moment(day_number(day), NOON)
        self.enter(*self.config.market_commands())

    def enter(self, *commands: Command) -> list[Event]:
        raws = [codec.encode_command(command) for command in commands]
        self.now_ns = max(self.now_ns, self.machine.time_ns + 1)
        results = self.machine.apply(self.machine.index + 1, self.now_ns, raws) if raws else []
        for events in results:
            assert not isinstance(events[0], CommandRejected), events[0]
        return [events[0] for events in results]

    def due(self) -> list:
        return due(self.machine, self.config.contracts, self.config.holidays, self.now_ns)

    def roll(self) -> list[str]:
        """Apply the due commands and return their instrument ids."""
        commands = self.due()
        self.enter(*commands)
        assert self.due() == []
        return [command.instrument_id for command in commands]

    def settle(self, day: int) -> None:
        """Settle the open trading day on the evening of `day`."""
        self.now_ns = moment(day_number(day), 16 * 3_600)
        self.enter(AdvanceClock())
        self.enter(SettleDay(self.machine.trading_day))
        while self.machine.settlements.running is not None:
            self.enter(AdvanceClock())


@pytest.fixture
def made(tmp_path):
    return lambda text, day=20261221: Exchange(tmp_path, text, day)


def test_new_exchange_lists_the_nearest_months_of_all_products(made):
    exchange = made(COPPER + MEAL)
    assert exchange.roll() == ["SHFE.cu2702", "DCE.m2701", "SHFE.cu2701"], (
        "the first of each product is its main contract"
    )
    copper, meal = (exchange.machine.instruments[name] for name in ("SHFE.cu2701", "DCE.m2701"))
    assert (copper.terms.name, copper.terms.expiry_day, copper.pre_settlement_ticks) == ("沪铜2701", 20270115, 7_000)
    assert meal.terms.calendar == "DCE.23"


def test_tradable_months_are_listed_on_any_date(made):
    assert made(COPPER, 20300518).roll() == ["SHFE.cu3007", "SHFE.cu3006"]


def test_next_month_is_listed_after_expiry_at_the_previous_months_settlement_price(made):
    exchange = made(COPPER)
    exchange.roll()
    exchange.enter(AdvanceClock())
    exchange.enter(SetSettlementPrices(exchange.machine.trading_day, [("SHFE.cu2702", 7_123)]))
    for day in (20261221, 20270114, 20270114):
        exchange.settle(day)
        assert exchange.roll() == []
    assert exchange.machine.trading_day == 20270115
    exchange.settle(20270115)
    assert exchange.machine.instruments["SHFE.cu2701"].status == InstrumentStatus.EXPIRED
    assert exchange.roll() == ["SHFE.cu2703"]
    march = exchange.machine.instruments["SHFE.cu2703"]
    assert (march.pre_settlement_ticks, march.terms.listing_day) == (7_123, 20270118)


def test_without_settlement_the_next_month_is_listed_a_day_later_and_trades_immediately(made):
    exchange = made(COPPER)
    exchange.roll()
    exchange.enter(AdvanceClock())
    exchange.now_ns = moment(day_number(20270116), NOON)
    assert exchange.due() == []
    exchange.now_ns = moment(day_number(20270117), NOON)
    assert exchange.roll() == ["SHFE.cu2703"]
    assert exchange.machine.instruments["SHFE.cu2703"].phase == exchange.machine.instruments["SHFE.cu2701"].phase


def test_delisted_month_is_not_listed_again(made):
    exchange = made(COPPER)
    exchange.roll()
    exchange.enter(DelistInstrument("SHFE.cu2702"))
    assert exchange.due() == []


def test_manually_listed_instrument_keeps_its_terms_and_gets_no_other_months(made):
    hand = '[[instruments]]\ninstrument_id = "SHFE.{}2701"\nproduct = "{}"\npre_settlement = 100\n'
    assert made(hand.format("cu", "cu") + hand.format("al", "al")).due() == []
    exchange = made(hand.format("cu", "cu") + hand.format("al", "al") + COPPER)
    assert exchange.roll() == ["SHFE.cu2702"]
    assert exchange.machine.instruments["SHFE.cu2702"].pre_settlement_ticks == 10


def test_new_holidays_move_the_last_trading_day_once(made):
    exchange = made(MEAL)
    exchange.roll()
    meal = exchange.machine.instruments["DCE.m2701"]
    assert meal.terms.expiry_day == 20270114
    calendar = shipped().calendars["DCE.23"]
    exchange.enter(SetCalendar("DCE.23", "DCE", calendar.day, calendar.night, [20270101]))
    (moved,) = exchange.due()
    assert isinstance(moved, ModifyInstrument)
    exchange.roll()
    assert (meal.terms.expiry_day, meal.version) == (20270115, 2)


@pytest.mark.parametrize("second", [20270105, 20270115])
def test_a_second_holiday_moves_the_last_trading_day_again(made, second):
    exchange = made(MEAL)
    calendar = shipped().calendars["DCE.23"]
    for holidays in ([], [20270101], [20270101, second]):
        exchange.enter(SetCalendar("DCE.23", "DCE", calendar.day, calendar.night, holidays))
        exchange.roll()
    assert exchange.machine.instruments["DCE.m2701"].terms.expiry_day == 20270118


def test_manually_set_last_trading_day_is_not_moved(made):
    exchange = made(MEAL)
    exchange.roll()
    terms = exchange.machine.instruments["DCE.m2701"].terms
    values = {name: getattr(terms, name) for name in Terms.__struct_fields__} | {"expiry_day": 20270120}
    exchange.enter(ModifyInstrument(**values))
    calendar = shipped().calendars["DCE.23"]
    exchange.enter(SetCalendar("DCE.23", "DCE", calendar.day, calendar.night, [20270101]))
    assert exchange.due() == []


def test_many_months_are_listed_in_batches(made, monkeypatch):
    monkeypatch.setattr(rollover, "COMMANDS_MAX", 5)
    exchange = made(COPPER.replace("nearest = 2", "nearest = 12"))
    listed = []
    while commands := exchange.due():
        assert len(commands) <= 5
        exchange.enter(*commands)
        listed += [command.instrument_id for command in commands]
    assert listed == [f"SHFE.cu27{month:02}" for month in (2, 1, *range(3, 13))]


# --- on a cluster ---------------------------------------------------------------------------------------------------


class Replica:
    """A fake replica that commits only as the leader."""

    def __init__(self, exchange: Exchange) -> None:
        self.exchange = exchange
        self.role = "leader"
        self.proposals = 0

    def status(self):
        return SimpleNamespace(role=self.role, can_commit=True)

    async def submit(self, commands: Sequence[bytes], *, timeout_s: float | None = None) -> list[Receipt]:
        await trio.lowlevel.checkpoint()
        self.proposals += 1
        if self.role != "leader":
            raise NotLeader(None, 1)
        machine = self.exchange.machine
        results = machine.apply(machine.index + 1, max(self.exchange.now_ns, machine.time_ns + 1), commands)
        return [Receipt(machine.index, 1, machine.time_ns, machine.digest(), events) for events in results]


def member(exchange: Exchange, replica: Replica, begun: bool = True) -> Rollover:
    clock = SimpleNamespace(wall_ns=lambda: exchange.now_ns)
    return Rollover(
        replica, exchange.machine, clock, lambda: begun, exchange.config.contracts, exchange.config.holidays
    )


async def test_only_the_leader_lists_and_its_successor_does_not_repeat(made, autojump_clock, caplog):
    exchange = made(COPPER)
    follower, leader, later = (Replica(exchange) for _ in range(3))
    follower.role = later.role = "follower"
    async with trio.open_nursery() as nursery:
        for replica in (follower, leader, later):
            nursery.start_soon(member(exchange, replica).run)
        await trio.sleep(3 * rollover.POLL_S)
        assert list(exchange.machine.instruments) == ["SHFE.cu2702", "SHFE.cu2701"]
        leader.role, later.role = "follower", "leader"
        await trio.sleep(3 * rollover.POLL_S)
        nursery.cancel_scope.cancel()
    assert (follower.proposals, leader.proposals, later.proposals) == (0, 1, 0)
    assert exchange.machine.index == 1
    assert "SHFE.cu: no holidays are known, so every weekday of 2027 counts" in caplog.text


async def test_a_month_that_meets_a_settlement_is_listed_right_after_it(made, autojump_clock, monkeypatch):
    exchange = made(COPPER)
    leader = Replica(exchange)

    async def reject_once(commands):
        monkeypatch.undo()
        rejected = CommandRejected(SETTLEMENT_IN_PROGRESS.code, "")
        return [Receipt(0, 1, 0, b"", [rejected]) for _ in commands]

    monkeypatch.setattr(leader, "submit", reject_once)
    with trio.move_on_after(3 * rollover.POLL_S):
        await member(exchange, leader).run()
    assert len(exchange.machine.instruments) == 2


def scheduled(exchange: Exchange) -> dict[str, list[int]]:
    """Apply the due schedules, and return the days of their steps."""
    arguments = exchange.machine, exchange.config.contracts, exchange.config.holidays, exchange.now_ns
    commands = schedules_due(*arguments)
    exchange.enter(*commands)
    assert schedules_due(*arguments) == []
    return {command.instrument_id: [step[0] for step in command.steps] for command in commands}


def test_schedules_follow_the_configuration_and_new_holidays(made):
    exchange = made(MEAL + "schedule = true\n" + COPPER)
    exchange.roll()
    assert scheduled(exchange) == {}
    assert "schedule = true has no effect" in member(exchange, Replica(exchange))._warnings()[-1]
    exchange.enter(*bootstrap.raise_rules_commands(exchange.machine, 8))
    assert scheduled(exchange) == {"DCE.m2701": [20261218, 20261231]}
    calendar = exchange.machine.calendars["DCE.23"]
    exchange.enter(SetCalendar("DCE.23", "DCE", calendar.day, calendar.night, [20261231]))
    assert scheduled(exchange) == {"DCE.m2701": [20261218, 20261230]}
    exchange.config = made(MEAL).config
    assert scheduled(exchange) == {}
    exchange.config = made(MEAL + "schedule = false\n" + COPPER + "schedule = false\n").config
    assert scheduled(exchange) == {"DCE.m2701": []}


def test_a_holiday_moves_the_end_of_the_larger_side_and_order_fees_follow_the_configuration(made):
    exchange = made(COPPER + 'sessions = "product"\nschedule = true\n')
    exchange.roll()
    exchange.enter(*bootstrap.raise_rules_commands(exchange.machine, 8))
    scheduled(exchange)
    copper = exchange.machine.instruments["SHFE.cu2701"]
    assert copper.schedule.plan.both_sides_day == 20270108
    calendar = exchange.machine.calendars[copper.terms.calendar]
    exchange.enter(SetCalendar(calendar.calendar_id, "SHFE", calendar.day, calendar.night, [20270111]))
    scheduled(exchange)
    assert copper.schedule.plan.both_sides_day == 20270107
    exchange.config = made(COPPER + 'sessions = "product"\nschedule = true\norder_fees = [{ amount = 2 }]\n').config
    scheduled(exchange)
    assert copper.schedule.plan.order_fees == [(0, 20_000, 20_000)]


@pytest.mark.parametrize("created_at_level", [0, 8])
def test_the_shipped_setting_leaves_an_upgraded_exchange_as_it_is(made, created_at_level):
    exchange = made(MEAL + 'schedule = "new_exchange"\n')
    exchange.roll()
    assert not any("schedule" in text for text in member(exchange, Replica(exchange))._warnings())
    exchange.enter(*bootstrap.raise_rules_commands(exchange.machine, 8))
    exchange.machine.created_at_level = created_at_level
    assert bool(scheduled(exchange)) == bool(created_at_level)


async def test_the_leader_gives_new_months_their_schedule(made, autojump_clock):
    exchange = made(COPPER + "schedule = true\n")
    exchange.enter(*bootstrap.raise_rules_commands(exchange.machine, 8))
    with trio.move_on_after(3 * rollover.POLL_S):
        await member(exchange, Replica(exchange)).run()
    assert [one.schedule.plan.steps[0][0] for one in exchange.machine.instruments.values()] == [20261231, 20261130]


def test_a_product_without_a_schedule_cannot_ask_for_one(made):
    with pytest.raises(ConfigError, match=r"schedule = true: the product table has no schedule for SIM\.OK;"):
        made(
            '[[contracts]]\nexchange = "SIM"\nproduct = "OK"\npre_settlement = 100\nschedule = true\n'
            'months = [3]\nnearest = 1\nlast_trading_day = "15th"\n'
        )


def test_warning_names_calendars_that_are_running_out_of_holidays(made):
    exchange = made("[market]\npublished_holidays = true\n" + MEAL + COPPER)
    assert member(exchange, Replica(exchange)).calendar_warning() == ""
    last = shipped().holidays[-1]
    exchange.now_ns = moment(day_number(last.year * 10_000 + 1201), NOON)
    text = member(exchange, Replica(exchange)).calendar_warning()
    assert text.startswith(f"DCE.23: the last known holiday is {last}, so every weekday of {last.year + 1} counts")
    calendar = exchange.machine.calendars["DCE.23"]
    exchange.enter(SetCalendar("DCE.23", "DCE", calendar.day, calendar.night, [(last.year + 1) * 10_000 + 103]))
    assert member(exchange, Replica(exchange)).calendar_warning() == ""


async def test_bootstrap_lists_months_before_registering_the_administrator(made):
    exchange = made(COPPER.replace("nearest = 2", "nearest = 1"))
    replica = Replica(exchange)
    administrator = Administrator("admin", "$2b$12$hash")

    async def newest() -> int:
        return 1

    first = member(exchange, replica, begun=False).first
    assert await bootstrap.propose(replica, exchange.machine, [], administrator, newest, first)
    assert (list(exchange.machine.instruments), replica.proposals) == (["SHFE.cu2701"], 2)
    exchange.now_ns = moment(day_number(20270301), NOON)
    assert await bootstrap.propose(replica, exchange.machine, [], administrator, newest, first)
    assert replica.proposals == 2


# --- holidays -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("today", [date(2026, 11, 2), date(2027, 3, 1)])
def test_holiday_warning_starts_two_months_ahead_and_persists(today):
    known = {name: [date(2026, 1, 1), date(2026, 10, 7)] for name in "ABCD"} | {"E": [date(2027, 1, 1)]}
    text = holiday_warning(known, today, "look")
    assert text.startswith("A, B, C and 1 more: the last known holiday is 2026-10-07, so every weekday of 2027")
    assert holiday_warning(known, date(2026, 11, 1), "look") == ""
