"""The first leader proposes the bootstrap commands, and later leaders do not repeat them."""

from __future__ import annotations

import pytest

from node.exchange import codec
from node.exchange.commands import DelistInstrument, RaiseRules, RegisterUser, SetCalendar
from node.exchange.events import CalendarSet, InstrumentListed, PriceBandSet, UserRegistered
from node.exchange.machine import Machine
from node.exchange.types import Role
from node.host.config.loader import load_config
from node.host.security.secrets import Administrator
from node.server.tasks.market import bootstrap

ADMINISTRATOR = Administrator("admin", "$2b$12$hash")
TEXT = """
[cluster]
id = "t"
[[nodes]]
name = "n1"
raft = "127.0.0.1:7101"
api = "127.0.0.1:8101"
[[instruments]]
instrument_id = "SHFE.au2706"
product = "au"
pre_settlement = 500
sessions = "product"
[[instruments]]
instrument_id = "SHFE.cu2706"
product = "cu"
pre_settlement = 70000
"""


@pytest.fixture
def market(tmp_path):
    path = tmp_path / "cluster.toml"
    path.write_text(TEXT)
    return load_config(path, {}).market_commands()


def enter(machine: Machine, commands) -> list:
    raws = [codec.encode_command(command) for command in commands]
    return [events[0] for events in machine.apply(machine.index + 1, machine.time_ns + 1, raws)]


def test_calendars_precede_instruments_and_all_are_accepted(market):
    machine = Machine()
    commands = bootstrap.missing(machine, market, ADMINISTRATOR)
    assert [type(event) for event in enter(machine, commands)] == [
        CalendarSet,
        InstrumentListed,
        InstrumentListed,
        UserRegistered,
    ]
    assert commands[-1] == RegisterUser("admin", "$2b$12$hash", int(Role.ADMIN))
    assert machine.instruments["SHFE.au2706"].terms.calendar == "SHFE.0230"
    assert bootstrap.missing(machine, market, ADMINISTRATOR) == []


def test_only_missing_items_are_proposed(market):
    machine = Machine()
    enter(machine, market[:2])
    assert bootstrap.missing(machine, market, ADMINISTRATOR)[0] == market[2]


def test_later_changes_are_not_undone(market):
    machine = Machine()
    enter(machine, bootstrap.missing(machine, market, ADMINISTRATOR))
    calendar = market[0]
    assert isinstance(calendar, SetCalendar)
    enter(machine, [SetCalendar(calendar.calendar_id, "SHFE", calendar.day), DelistInstrument("SHFE.cu2706")])
    assert bootstrap.missing(machine, market, ADMINISTRATOR) == []


def test_instrument_with_a_band_waits_for_rules_that_support_bands(tmp_path):
    path = tmp_path / "cluster.toml"
    path.write_text(TEXT + "price_band_rate = 0.02\n")
    market, machine = load_config(path, {}).market_commands(), Machine()
    enter(machine, bootstrap.missing(machine, market, ADMINISTRATOR))
    assert list(machine.instruments) == ["SHFE.au2706"]
    assert bootstrap.unlistable(machine, market, machine.rules) == ["SHFE.cu2706"]
    assert bootstrap.missing(machine, market, ADMINISTRATOR) == [], "the others do not wait for it"
    enter(machine, [RaiseRules(level) for level in (2, 3, 4)])
    listed = enter(machine, bootstrap.missing(machine, market, ADMINISTRATOR))
    assert [type(event) for event in listed] == [InstrumentListed, PriceBandSet]
    assert machine.instruments["SHFE.cu2706"].band_rate == 20_000_000
