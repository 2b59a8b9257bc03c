"""The leader settles each trading day once at `[market] settle_at`, and an overdue settlement is reported."""

from __future__ import annotations

from datetime import datetime, time

import pytest
import trio

from consensus.errors import OutcomeUnknown
from consensus.ports import Receipt
from node.exchange.codec import decode_command
from node.exchange.commands import AdvanceClock, SetCalendar, SetSession, SettleDay
from node.exchange.trading_day.calendar import SECOND_NS, Calendar
from node.exchange.types import Phase
from node.host.config.loader import config_of
from node.host.errors import ConfigError
from node.server.tasks.market.advance_clock import ClockAdvancer
from node.server.tasks.market.daily_settlement import DailySettlement, due_ns
from tests.node.server.tasks.market.test_advance_clock import FakeReplica, VirtualClock

HOUR = 3_600
DAY = [(9 * HOUR, 15 * HOUR, int(Phase.CONTINUOUS))]
NIGHT = [(21 * HOUR, 23 * HOUR, int(Phase.CONTINUOUS))]
TUESDAY, WEDNESDAY, FRIDAY, MONDAY = 20270105, 20270106, 20270108, 20270111


def at(text):
    return int(datetime.fromisoformat(f"2027-01-{text}+08:00").timestamp()) * SECOND_NS


class Exchange(FakeReplica):
    def __init__(self, when, settle_at="15:30", sessions=True):
        super().__init__(VirtualClock(at(when) - round(trio.current_time() * 1e9)))
        if sessions:
            self.enter(SetCalendar("SHFE.2300", "SHFE", DAY, NIGHT))
        self.enter(AdvanceClock())
        self.task = DailySettlement(self, self.machine, self.wall, settle_at)
        self.proposed = []

    async def submit(self, raws, *, timeout_s=None):
        command = decode_command(raws[0])
        await trio.sleep(1)  # slower than the task's polling
        events = self.enter(command)
        if isinstance(command, SettleDay):
            self.proposed.append(command.trading_day)
            if self.fails:
                raise self.fails.pop()
        return [Receipt(self.machine.index, 1, self.machine.time_ns, b"", events)]

    async def run_at(self, when, seconds=10):
        self.wall.leap((at(when) - self.wall.wall_ns()) // SECOND_NS + 1)
        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.task.run)
                nursery.start_soon(ClockAdvancer(self, self.machine, self.wall, lambda: True).run)


@pytest.mark.parametrize(
    ("night", "holidays", "day", "settle_at", "due"),
    [
        (NIGHT, [], TUESDAY, time(15, 30), "05 15:30"),
        (NIGHT, [], TUESDAY, time(12, 0), "05 15:00"),  # not before the close
        (NIGHT, [], TUESDAY, time(22, 0), "05 20:30"),  # in time for the night session
        (NIGHT, [WEDNESDAY], TUESDAY, time(22, 0), "05 22:00"),  # no night session before a holiday
        (NIGHT, [], FRIDAY, None, "08 20:30"),
        ([], [], FRIDAY, None, "11 08:30"),
        (None, [], TUESDAY, time(15, 30), "05 15:30"),
        (None, [], FRIDAY, None, "12 00:00"),
    ],
)
def test_due_time(night, holidays, day, settle_at, due):
    calendars = [] if night is None else [Calendar("c", "SHFE", DAY, night, holidays)]
    assert due_ns(calendars, day, settle_at) == at(due)


@pytest.mark.parametrize("sessions", [True, False])
async def test_leader_settles_once_at_the_configured_time(autojump_clock, sessions):
    exchange = Exchange("05 10:00", sessions=sessions)
    await exchange.run_at("05 15:29")
    exchange.become("follower")
    await exchange.run_at("05 15:30")
    assert exchange.proposed == []
    exchange.become("leader")
    exchange.fails.append(OutcomeUnknown("the leader changed"))
    await exchange.run_at("05 15:31")
    await exchange.run_at("06 15:29")
    assert (exchange.proposed, exchange.machine.trading_day, exchange.task.warning()) == ([TUESDAY], WEDNESDAY, "")


@pytest.mark.parametrize(("sessions", "settled"), [(True, [TUESDAY]), (False, [TUESDAY, FRIDAY])])
async def test_settlement_catches_up_after_downtime(autojump_clock, sessions, settled):
    exchange = Exchange("05 10:00", sessions=sessions)
    await exchange.run_at("08 16:00")
    assert (exchange.proposed, exchange.machine.trading_day) == (settled, MONDAY)


async def test_day_settled_by_hand_is_not_settled_again(autojump_clock):
    exchange = Exchange("05 10:00", sessions=False)
    exchange.enter(SettleDay(TUESDAY))
    await exchange.run_at("05 15:30")
    assert (exchange.proposed, exchange.machine.trading_day) == ([], WEDNESDAY)


@pytest.mark.integration
async def test_rejected_settlement_is_reported_and_retried_once_a_minute(autojump_clock):
    exchange = Exchange("05 10:00")
    await exchange.run_at("05 15:10")
    exchange.enter(SetSession("SHFE", int(Phase.CONTINUOUS)))
    await exchange.run_at("05 15:30", seconds=70)
    assert (exchange.proposed, exchange.task.overdue_s()) == ([TUESDAY, TUESDAY], 0)
    await exchange.run_at("05 15:36")
    assert "2027-01-05 is overdue" in exchange.task.warning() and "SHFE.2300" in exchange.task.warning()
    exchange.enter(SetSession("SHFE", int(Phase.CLOSED)))
    await exchange.run_at("05 15:37")
    assert (exchange.machine.trading_day, exchange.task.warning()) == (WEDNESDAY, "")


async def test_a_node_that_starts_late_warns_only_if_no_leader_settles_soon(autojump_clock):
    exchange = Exchange("05 10:00")
    exchange.become("follower")
    await exchange.run_at("05 18:00", seconds=5)
    assert exchange.task.overdue_s() > 0 and exchange.task.warning() == ""
    await exchange.run_at("05 18:01", seconds=35)
    assert "2027-01-05 is overdue" in exchange.task.warning()


async def test_manual_settlement_becomes_overdue_before_the_next_session(autojump_clock):
    exchange = Exchange("05 10:00", settle_at="")
    await exchange.run_at("05 20:29")
    assert (exchange.task.overdue_s(), exchange.task.warning()) == (0, "")
    await exchange.run_at("05 20:31")
    assert exchange.proposed == [] and exchange.task.overdue_s() // 60 == 1
    assert "`qaexchange settle 2027-01-05`, and set [market] settle_at" in exchange.task.warning()


@pytest.mark.parametrize("value", ['"24:00"', '"3:30"', '"15:30:00"', '"15:30\\n"'])
def test_invalid_time_is_rejected(tmp_path, value):
    nodes = '[[nodes]]\nname = "n1"\nraft = "127.0.0.1:1"\napi = "127.0.0.1:2"\n'
    with pytest.raises(ConfigError, match=r'market\.settle_at = .*must be a time like "15:30"'):
        config_of(tmp_path / "cluster.toml", f'[cluster]\nid = "t"\n{nodes}[market]\nsettle_at = {value}\n', {})


async def test_a_settlement_is_automatic_only_from_its_configured_time():
    task = Exchange("05T10:00").task
    assert task.is_automatic(TUESDAY, at("05T15:30"))
    assert not task.is_automatic(TUESDAY, at("05T15:29"))
    assert not task.is_automatic(WEDNESDAY, at("05T15:31"))
    assert not Exchange("05T10:00", settle_at="").task.is_automatic(TUESDAY, at("05T23:00"))


async def test_the_scheduled_time_is_known_only_with_settle_at(autojump_clock):
    assert Exchange("05T10:00").task.scheduled_ns() == at("05T15:30")
    assert Exchange("05T10:00", settle_at="").task.scheduled_ns() == 0
