"""A halt, a restart or a holiday neither loses nor shifts a recording's prices."""

from types import SimpleNamespace

import pytest
import trio

from node.exchange import commands
from node.exchange.admin.contests import Status
from node.exchange.events import CommandRejected, InstrumentSettled
from node.exchange.types import InstrumentStatus
from node.prices.playback import opening
from node.views.bars import Bars, Market
from node.views.candles import Candles
from tests.node.exchange.driver import YUAN
from tests.node.prices.playback import ticks
from tests.node.prices.playback.ticks import RUBBER
from tests.node.server.tasks.market import test_player
from tests.node.server.tasks.market.test_player import SECOND, Exchange

virtual_time = test_player.virtual_time
WEDNESDAY = ticks.day_rows("20210310", "20210309", 14_000, 14_015, count=4)


def halted_class(directory, *more_days):
    """Return an exchange whose recording is paused, and whose only class halts May rubber."""
    exchange = Exchange(directory)
    exchange.start(exchange.pack(ticks.write(directory / "ticks.csv", WEDNESDAY, *more_days)), paused=True)
    admin = exchange.do(commands.RegisterUser("root", "hash", 0x80))[0].user_id
    exchange.do(
        commands.CreateContest("cup", 100_000 * YUAN, instruments=[RUBBER], by=admin),
        commands.SetContestStatus(1, 1, Status.OPEN),
        commands.SetContestStatus(1, 1, Status.PAUSED, True),
    )
    assert not exchange.of_kind(CommandRejected)
    return exchange


@pytest.mark.parametrize("pace", [commands.SetPace(paused=0), commands.SetPace(step_ns=SECOND)])
async def test_a_recording_waits_while_all_of_its_contracts_are_suspended(tmp_path, virtual_time, pace):
    begins_later = ticks.day_rows("20210311", "20210310", 14_300, 14_290, code="ru2109", count=4)
    exchange = halted_class(tmp_path, begins_later)
    playback = exchange.machine.playback
    async with exchange.playing():
        exchange.do(pace)
        await trio.sleep(5)
        assert playback.position_ns == playback.start_ns
        assert "suspended" in exchange.player.problem
        exchange.do(commands.SetContestStatus(1, 1, Status.OPEN), commands.SetPace(paused=0))
        await exchange.until(lambda: playback.ended)
    volume = sum(day.volume for day in exchange.of_kind(InstrumentSettled) if day.instrument_id == RUBBER)
    assert volume == int(WEDNESDAY[-1].split(",")[7])


@pytest.mark.parametrize("status", [InstrumentStatus.CLOSED, InstrumentStatus.AUCTION])
async def test_a_recording_waits_during_a_close_or_an_auction_by_hand(tmp_path, virtual_time, status):
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.write(tmp_path / "ticks.csv", WEDNESDAY)), speed=1_000)
    exchange.do(commands.SetInstrumentStatus(RUBBER, status))
    playback = exchange.machine.playback
    async with exchange.playing():
        await trio.sleep(70)
        assert not playback.ended
        assert playback.position_ns == playback.start_ns
        exchange.do(commands.SetInstrumentStatus(RUBBER, InstrumentStatus.ACTIVE), commands.SetPace(speed=0))
        await exchange.until(lambda: playback.ended)
    assert [day.volume for day in exchange.of_kind(InstrumentSettled)] == [int(WEDNESDAY[-1].split(",")[7])]


async def test_a_restart_leaves_the_recording_of_a_halted_class_paused(tmp_path, virtual_time):
    other_month = ticks.day_rows("20210310", "20210309", 14_300, 14_290, code="ru2109", count=4)
    exchange = halted_class(tmp_path, other_month)
    playback = exchange.machine.playback
    opening.request_pace(SimpleNamespace(data_dir=tmp_path), speed=5_000, paused=False)
    async with exchange.playing():
        await trio.sleep(5)
        assert (playback.paused, playback.speed, playback.position_ns) == (True, 5_000, playback.start_ns)
        exchange.do(commands.SetPace(paused=0, speed=0))  # an administrator can still play the other month
        await exchange.until(lambda: playback.ended)


@pytest.mark.parametrize(("code", "minute"), [("rb2409", 0), ("rb2409", 7), ("IF2406", 30)])
async def test_the_first_bars_after_a_holiday_start_on_time(tmp_path, virtual_time, monkeypatch, code, minute):
    path = tmp_path / "bars.csv"
    times = ("03 14:59", "03 15:00", f"08 09:{minute + 1:02}", f"08 09:{minute + 2:02}")
    rows = [f"{code},2024-04-{time}:00,3500,3502,3499,3501,10\n" for time in times]
    path.write_text("symbol,datetime,open,high,low,close,volume\n" + "".join(rows))
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(path))
    bars = Bars(Candles())
    bars.begin(Market.of(exchange.machine))
    apply = exchange._apply
    closed = []

    def observed(raws):
        results = apply(raws)
        closed.extend(bars.close_due(exchange.machine.time_ns))
        bars.observe(exchange.machine.time_ns, raws, results)
        return results

    monkeypatch.setattr(exchange, "_apply", observed)
    await exchange.finish()
    opening_ns = 1_712_538_000 * SECOND  # 2024-04-08 09:00
    starts = [bar.start_ns for bar in closed if bar.period == 60]
    assert starts[2:] == [opening_ns + minute * 60 * SECOND, opening_ns + (minute + 1) * 60 * SECOND]
    assert [bar.start_ns for bar in closed if bar.period == 3_600][1:] == [opening_ns]
    assert list(exchange.machine.settlements.results) == [20240403, 20240408]
