"""A restored cluster reissues no id, at any rules level."""

import re

import pytest

from api.access.identity.names import Names
from api.operations.queries.all_accounts import AccountScanner
from node.backup.id_jump import IdJump, skip_ids
from node.backup.rebuild import rebuild
from node.backup.restore import Options, into_directory
from node.backup.sources import open_source
from node.exchange.commands import RegisterUser
from node.exchange.events import TradeExecuted
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot_layouts
from node.host.runtime.clock import SystemClock
from node.views.tape import Tape
from tests.node.backup.nodes import configure, records_of, write_node
from tests.node.exchange.driver import Driver, copper, index_future, of


def issue_ids(exchange: Driver) -> dict[str, int]:
    """Register two users and let them trade; returns the last ids that this took."""
    seller, buyer = exchange.account(), exchange.account()
    exchange.place(seller, -1, 1, 7_000)
    events = exchange.place(buyer, 1, 1, 7_000)
    return {
        "user": int(exchange.machine.accounts[buyer].user.user_id[1:]),
        "account": int(buyer[4:]),
        "order": exchange.order_id(events),
        "trade": of(TradeExecuted, events)[0].trade_id,
    }


def opened(level: int = len(LEVELS)) -> Driver:
    exchange = Driver(copper(), level=level)
    exchange.begin_day()
    issue_ids(exchange)
    return exchange


@pytest.mark.parametrize("level", range(1, len(LEVELS) + 1))
def test_the_jump_survives_snapshots_and_adds_up_over_restores(level):
    exchange = opened(level)
    for restores in (1, 2):
        skip_ids(exchange.machine, IdJump(1_000, 100))
        exchange.machine = Machine.restore(exchange.machine.snapshot())
        assert issue_ids(exchange) == {
            "user": 2 + 102 * restores,
            "account": 2 + 102 * restores,
            "order": 2 + 1_002 * restores,
            "trade": 1 + 1_001 * restores,
        }
    machine = exchange.machine
    assert (machine.triggers.count, machine.liquidations.count, machine.monitor.alert_count) == (2_000,) * 3
    assert machine.announcement_count == 200


NOT_IDS = [
    "ClosedAccounts.count",
    "ClosedAccounts.let_go_index",
    "Entrant.student_number",
    "Generator.history_days",
    "Generator.seed",
    "ImportedContract.removal_count",
    "InsuranceFund.units",
    "Liquidations.listed_next",
    "MarketSwitch.cursor",
    "MarketSwitch.halted_index",
    "MarketSwitch.last_conditional_id",  # only compared with issued ids
    "Matcher.finished_count",
    "Monitor.next_holder",
    "Monitor.round",
    "Playback.speed",
    "Played.number",  # orders the leader's own snapshots
    "Played.order_count",  # numbers the market account's resting orders, which no client can name
    "State.created_at_level",
    "State.idle_before_s",
    "State.index",
    "Triggers.ended_count",
]


def test_every_counter_in_the_state_jumps_or_is_known_not_to_issue_ids():
    """Check every integer that the state has only once, and elsewhere every attribute that is named like a counter."""
    machine = opened().machine
    parts = [machine, *(getattr(machine, name) for name in snapshot_layouts.STATE.linked), *machine.venues.values()]
    before, named = {}, set()
    for layout in vars(snapshot_layouts).values():
        if isinstance(layout, snapshot_layouts.Layout):
            part = next((one for one in parts if isinstance(one, layout.kind)), None)
            for name in layout.stored:
                label = f"{layout.kind.__name__}.{name}"
                if (
                    part is not None
                    and type(getattr(part, name)) is int
                    and not name.endswith(("_ns", "_units", "_day"))
                ):
                    before[label] = part, name, getattr(part, name)
                elif re.search(r"(^|_)(count|counter|number|serial|seq|sequence)$|^(next|last)_(\w+_)?id$", name):
                    named.add(label)
    skip_ids(machine, IdJump(1_000, 100))
    unchanged = {label for label, (part, name, value) in before.items() if getattr(part, name) == value}
    assert (unchanged | named) - {*NOT_IDS} == set(), (
        "advance a new id counter in skip_ids; add anything else to NOT_IDS"
    )


def test_trade_ids_jump_on_an_exchange_that_gets_its_first_instrument_later(tmp_path):
    exchange = Driver(index_future(), level=len(LEVELS))
    exchange.begin_day()
    exchange.account()
    config = configure(tmp_path)
    source = open_source(write_node(config, records_of([(*entry[:2], [entry[2]]) for entry in exchange.log]), 3))
    made = into_directory(source, source.last, config, tmp_path / "new", Options(id_jump=50))
    node = open_source(made.config.node_dir("n1"))
    exchange.machine = rebuild(node, node.last).machine
    exchange.do(copper())
    assert issue_ids(exchange)["trade"] == 51


@pytest.mark.integration
def test_a_later_restore_from_the_same_source_starts_beyond_the_earlier_one(tmp_path, monkeypatch):
    exchange = opened()
    config = configure(tmp_path)
    records = records_of([(index, time_ns, [raw]) for index, time_ns, raw in exchange.log])
    source = open_source(write_node(config, records, 3))

    def first_ids(name, minutes_later, options=Options()):  # noqa: B008
        monkeypatch.setattr(SystemClock, "wall_ns", lambda _: exchange.log[-1][1] + minutes_later * 60 * 10**9)
        node = open_source(into_directory(source, source.last, config, tmp_path / name, options).config.node_dir("n2"))
        restored = Driver(level=1)
        restored.machine = rebuild(node, node.last).machine
        return issue_ids(restored)

    assert first_ids("off", 0, Options(id_jump=0)) == {"user": 4, "account": 4, "order": 4, "trade": 2}
    assert first_ids("sized", 0, Options(id_jump=50)) == {"user": 54, "account": 54, "order": 54, "trade": 52}
    assert first_ids("first", 0) == {"user": 36_004, "account": 36_004, "order": 36_000_004, "trade": 36_000_002}
    assert first_ids("second", 10) == {"user": 42_004, "account": 42_004, "order": 42_000_004, "trade": 42_000_002}


async def test_lists_and_name_lookups_cross_the_gap():
    exchange = opened()
    machine = exchange.machine
    names, everybody = Names(machine), AccountScanner(machine)
    assert await names.find("ZOE") is None
    skip_ids(machine, IdJump(10**12, 10**12))
    exchange.account(user=exchange.do(RegisterUser("Zoe", "$2b$hash"))[0].user_id)
    assert await names.find("ZOE") is machine.usernames["Zoe"]
    assert [user for batch in everybody.users() for user in batch] == list(machine.users.values())
    assert [one for batch in everybody.accounts() for one in batch] == list(machine.accounts.values())


def test_the_tape_finds_trades_on_both_sides_of_the_gap():
    exchange, tape = opened(), Tape()
    seller, buyer = exchange.machine.accounts
    for jump in (0, 0, 2, 0, 1_000):
        skip_ids(exchange.machine, IdJump(jump, jump))
        exchange.place(seller, -1, 1, 7_000)
        tape.observe(1, 1, [exchange.place(buyer, 1, 1, 7_000)])
    found = {number: fill.trade.trade_id for number in range(1_100) if (fill := tape.trade("SHFE", number))}
    assert found == {number: number for number in (2, 3, 6, 7, 1_008)}
