"""The player on a state machine without consensus, in virtual time (RULES.md, playback)."""

from __future__ import annotations

import os
import random
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from api.base.ports import RecordingRefused
from consensus.errors import ConsensusError
from node.exchange import commands, invariants, rejects
from node.exchange.admin.contests import Status
from node.exchange.codec import encode_command
from node.exchange.commands import is_median
from node.exchange.events import (
    CommandRejected,
    Event,
    InstrumentSettled,
    LiquidationStarted,
    SnapshotPlayed,
    TradeExecuted,
)
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.exchange.trading_day import timers
from node.exchange.types import Phase
from node.prices.playback import files, packing, schedule, store
from node.prices.playback.contracts import terms_of
from node.prices.playback.files import BadFile, Manifest
from node.prices.playback.packing import Packer, Target
from node.prices.playback.peers import SharedFiles
from node.prices.playback.store import Store
from node.recordings.bar_paths import EDGE_NS
from node.recordings.model import Contract
from node.recordings.reader import open_recording
from node.server.tasks.market.player import Player
from node.terms.contracts import ContractsConfig
from node.terms.decimals import Exact
from tests.node.exchange.driver import BUY, MONDAY_NS, SELL, YUAN, copper
from tests.node.exchange.object_graph import differences
from tests.node.prices.playback import ticks
from tests.node.prices.playback.ticks import RUBBER

SECOND = 10**9


@pytest.fixture
def virtual_time(monkeypatch: pytest.MonkeyPatch) -> trio.abc.Clock:
    """Virtual time, in which file access needs no thread."""

    async def in_place(function: Callable[..., Any], *arguments: Any) -> Any:
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", in_place)
    return trio.testing.MockClock(autojump_threshold=0)


class Exchange:
    """A state machine and its player. `lost` is the share of proposals whose outcome stays unknown."""

    def __init__(self, directory: Path, *, lost: float = 0.0) -> None:
        self.machine = Machine()
        self.events: list[Event] = []
        self.store = Store(directory / "recordings")
        self._lost, self._rng = lost, random.Random(1)
        self._late: list[Sequence[bytes]] = []
        shared = SharedFiles(self.store, list, str, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        self.player = Player(self, self.machine, shared, directory, self)
        self.do(*(commands.RaiseRules(rules.level) for rules in LEVELS[1:]))

    def leads(self) -> bool:
        return True

    def status(self) -> Any:
        raise NotImplementedError

    def wall_ns(self) -> int:
        return MONDAY_NS + int(trio.current_time() * SECOND)

    async def submit(self, raws: Sequence[bytes], *, timeout_s: float | None = None) -> list[Any]:
        await trio.sleep(0.001)
        if self._late:
            self._apply(self._late.pop())
        if self._rng.random() < self._lost:  # committed only after the player has prepared its next proposal
            self._late.append(raws)
            raise ConsensusError("the outcome is unknown")
        return [SimpleNamespace(result=events) for events in self._apply(raws)]

    def _apply(self, raws: Sequence[bytes]) -> list[list[Event]]:
        machine = self.machine
        results = machine.apply(machine.index + 1, max(machine.real_ns + 1, self.wall_ns()), raws)
        self.events += [event for events in results for event in events]
        self.player.entry_applied()
        return results

    def do(self, *batch: commands.Command) -> list[Event]:
        return self._apply([encode_command(command) for command in batch])[-1]

    def pack(self, path: Path, *, recorded_time: bool = True, targets: dict[str, Target] | None = None) -> str:
        packer = Packer(self.store.write)
        with open_recording([path]) as recording:
            packer.add_days(recording.days, recording.snapshots, targets)
        return packer.finish(path.name, recorded_time=recorded_time)

    def start(self, digest: str, speed: int = 0, *, paused: bool = False) -> list[Event]:
        manifest = files.decode(self.store.read(digest) or b"", Manifest)
        answer = self.do(manifest.start(digest, speed, paused, ""))
        self.do(*schedule.listings(self.machine, manifest), commands.AdvanceClock())
        return answer

    def account(self, yuan: int = 1_000_000) -> str:
        user_id = self.do(commands.RegisterUser(f"user{len(self.machine.users)}", "hash"))[0].user_id
        account_id = self.do(commands.OpenAccount(user_id, "main", 0))[0].account_id
        self.do(commands.Deposit(account_id, yuan * YUAN))
        return account_id

    @asynccontextmanager
    async def playing(self) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.player.run)
            yield
            nursery.cancel_scope.cancel()
        invariants.check(self.machine)

    async def until(self, condition: Callable[[], object]) -> None:
        with trio.fail_after(100_000):
            while not condition():
                await self.player.changed()

    async def finish(self) -> None:
        async with self.playing():
            await self.until(lambda: self.machine.playback.ended)

    async def step(self, seconds: float) -> None:
        self.do(commands.SetPace(step_ns=int(seconds * SECOND)))
        await self.until(lambda: not self.machine.playback.running)

    def of_kind(self, kind: type) -> list[Any]:
        return [event for event in self.events if type(event) is kind]


@pytest.mark.integration
@pytest.mark.parametrize("lost", [0.0, 0.3])
async def test_days_and_contracts_play_once_with_their_limits_and_settlement_prices(
    tmp_path: Path, virtual_time: trio.abc.Clock, lost: float
) -> None:
    """Thursday is missing, and the second contract begins on Friday."""
    days = [
        ticks.day_rows("20210310", "20210309", 14_000, 14_015),
        ticks.day_rows("20210312", "20210311", 14_015, 14_040),
        ticks.day_rows("20210312", "20210311", 14_300, 14_290, code="ru2109"),
        ticks.day_rows("20210315", "20210312", 14_040, 14_005),
    ]
    exchange = Exchange(tmp_path, lost=lost)
    exchange.start(exchange.pack(ticks.write(tmp_path / "ticks.csv", *days)))
    async with exchange.playing():
        for trading_day, previous in ((20210310, 14_000), (20210312, 14_015), (20210315, 14_040)):
            rubber, machine = exchange.machine.instruments[RUBBER], exchange.machine
            await exchange.until(lambda: machine.trading_day == trading_day and rubber.day_volume)  # noqa: B023
            assert (rubber.lower_limit_ticks * 5, rubber.upper_limit_ticks * 5) == (previous - 875, previous + 880)
        await exchange.until(lambda: exchange.machine.playback.ended)
    settled = [
        (str(one.trading_day), one.instrument_id[5:], one.close_ticks * 5, one.open_ticks * 5, one.volume,
         one.settlement_ticks * 5)
        for one in exchange.of_kind(InstrumentSettled)
        if one.volume
    ]  # fmt: skip
    last_rows = [day[-1].split(",") for day in days]
    assert settled == [(row[0], row[1], int(row[2]), int(row[4]), int(row[7]), int(row[10])) for row in last_rows]
    assert list(exchange.machine.settlements.results) == [20210310, 20210312, 20210315]
    assert bool(exchange.of_kind(CommandRejected)) == bool(lost)


async def test_a_contest_settles_at_the_mark_and_keeps_the_recorded_limits(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    """The recorded settlement price is the day's average, which entrants can foresee."""
    days = [
        ticks.day_rows("20210310", "20210309", 14_000, 14_300, count=4),
        ticks.day_rows("20210311", "20210310", 14_300, 14_300, count=4),
    ]
    exchange = Exchange(tmp_path)
    machine = exchange.machine
    exchange.start(exchange.pack(ticks.write(tmp_path / "ticks.csv", *days)))
    admin = exchange.do(commands.RegisterUser("root", "hash", 0x80))[0].user_id
    exchange.do(commands.CreateContest("cup", 100_000 * YUAN, by=admin), commands.SetContestStatus(1, 1, Status.OPEN))
    assert machine.contests.by_id[1].running, exchange.of_kind(CommandRejected)
    async with exchange.playing():
        rubber = machine.instruments[RUBBER]
        await exchange.until(lambda: machine.trading_day == 20210311 and rubber.day_volume)
    last, bid, ask = (int(days[0][-1].split(",")[column]) for column in (2, 15, 17))
    assert rubber.pre_settlement_ticks * 5 == min(max(last, bid), ask)
    assert (rubber.lower_limit_ticks * 5, rubber.upper_limit_ticks * 5) == (14_300 - 875, 14_300 + 880)


async def test_a_contract_that_begins_later_does_not_show_its_price_in_advance(
    tmp_path: Path, virtual_time: trio.abc.Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = terms_of
    monkeypatch.setattr(packing, "terms_of", lambda *given: replace(table(*given), limit_up_rate=100_000_000))
    (path := tmp_path / "bars.csv").write_text(
        "symbol,date,open,high,low,close,volume\n"
        "cu2405,2024-03-04,70000,70500,69500,70000,900\ncu2405,2024-03-05,70000,76000,70000,76000,900\n"
        "cu2406,2024-03-07,78000,78500,77500,78100,900\n"
    )
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(path))
    later = exchange.machine.instruments["SHFE.cu2406"]
    assert (later.pre_settlement_ticks, later.last_ticks) == (10_000, 10_000)
    async with exchange.playing():
        await exchange.until(lambda: later.day_volume)
        assert (later.pre_settlement_ticks, later.upper_limit_ticks) == (7_800, 8_580)
        assert later.pre_close_ticks == 7_800
    assert not exchange.of_kind(CommandRejected)


async def play_daily_bars(directory: Path, last: str, limits: str = ",") -> tuple[set[str], InstrumentSettled, int]:
    """Play an ordinary day of copper and then the bar `last`. Return everything that users see before that bar ends,
    its settlement, and its upper limit.
    """
    await trio.Path(directory).mkdir()
    await trio.Path(path := directory / "bars.csv").write_text(
        "symbol,date,open,high,low,close,volume,open_interest,upper_limit,lower_limit,settlement\n"
        f"cu2405,2024-03-05,70000,70500,69500,70000,900,5000,,,70000\ncu2405,2024-03-06,{last},{limits},70000\n"
    )
    exchange = Exchange(directory)
    exchange.start(exchange.pack(path))
    playback, cu, seen = exchange.machine.playback, exchange.machine.instruments["SHFE.cu2405"], set()
    async with exchange.playing():
        while playback.position_ns < playback.end_ns - EDGE_NS // 2:  # the last snapshot only empties the book
            day = cu.last_ticks, cu.day_high_ticks, cu.day_low_ticks, cu.day_volume, cu.open_interest
            seen.add(repr((cu.book.depth(BUY, 5), cu.book.depth(SELL, 5), day, cu.terms)))
            await exchange.player.changed()
        upper = cu.upper_limit_ticks
        await exchange.until(lambda: playback.ended)
    assert not exchange.of_kind(CommandRejected)
    return seen, exchange.of_kind(InstrumentSettled)[-1], upper


async def test_nothing_shows_how_a_bar_will_end_even_if_it_passes_a_limit(
    tmp_path: Path, virtual_time: trio.abc.Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = terms_of
    narrow = {"limit_up_rate": 30_000_000, "limit_down_rate": 30_000_000}
    monkeypatch.setattr(packing, "terms_of", lambda *given: replace(table(*given), **narrow))
    quiet, _, usual = await play_daily_bars(tmp_path / "quiet", "70000,70100,69900,70050,900,5100")
    rising, risen, widened = await play_daily_bars(tmp_path / "up", "70000,78120,69000,78000,900,7000")
    falling, fallen, kept = await play_daily_bars(tmp_path / "down", "70000,70000,61230,62000,900,3000")
    assert quiet == rising == falling
    assert (risen.high_ticks, fallen.low_ticks) == (7_812, 6_123)
    assert (usual, widened, kept) == (7_210, 8_050, 7_210)


async def test_a_bar_that_closes_at_its_recorded_limit_keeps_it(tmp_path: Path, virtual_time: trio.abc.Clock) -> None:
    _, settled, upper = await play_daily_bars(tmp_path / "up", "70000,74900,70000,74900,900,5000", "74900,65100")
    assert settled.close_ticks == upper == 7_490


async def test_the_pace_follows_the_speed_and_a_pause_holds_the_clock(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.one_day(tmp_path)), 10_000)
    machine = exchange.machine
    async with exchange.playing():
        await exchange.until(lambda: machine.instruments[RUBBER].phase == Phase.CONTINUOUS)
        began_ns = machine.time_ns
        await trio.sleep(6.01)  # the last 40 s have no snapshots
        assert machine.time_ns - began_ns == 60 * SECOND
        assert exchange.player.reached_speed() == pytest.approx(10, rel=0.05)
        exchange.do(commands.SetPace(paused=1))
        await trio.sleep(100)
        assert machine.playback.position_ns - began_ns == 60 * SECOND
        assert differences(machine, Machine.restore(machine.snapshot())) == []


async def test_a_step_counts_only_open_hours(tmp_path: Path, virtual_time: trio.abc.Clock) -> None:
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.one_day(tmp_path)), paused=True)
    assert exchange.machine.instruments[RUBBER].upper_limit_ticks * 5 == 14_880  # before anything is played
    async with exchange.playing():
        await exchange.step(1 + 2 * 3_600 + 10)  # the auction's last second, the night, and ten seconds of the morning
    assert exchange.machine.time_ns == 1_615_338_010 * SECOND  # 2021-03-10 09:00:10


async def test_a_long_step_gives_each_snapshot_its_own_entry(tmp_path: Path, virtual_time: trio.abc.Clock) -> None:
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.one_day(tmp_path)), paused=True)
    async with exchange.playing():
        await exchange.step(1)
        index, played = exchange.machine.index, len(exchange.of_kind(SnapshotPlayed))
        await exchange.step(120)
    assert exchange.machine.index - index >= len(exchange.of_kind(SnapshotPlayed)) - played == 40


async def stepped(directory: Path, seed: int) -> list[tuple[int, Event]]:
    """Step and trade in turn, while the leader's own commands and lost proposals fall differently for each seed."""

    await trio.Path(directory).mkdir()
    exchange, rng = Exchange(directory, lost=seed / 4), random.Random(seed)
    exchange.start(exchange.pack(ticks.one_day(directory)), paused=True)
    rich, poor, machine = exchange.account(), exchange.account(20_000), exchange.machine
    rubber, seen = machine.instruments[RUBBER], []
    async with exchange.playing():
        await exchange.step(2)
        exchange.do(commands.PlaceOrder(poor, RUBBER, BUY, 0, 1, 0, rubber.upper_limit_ticks))
        exchange.do(commands.AdjustCash(poor, -19_000 * YUAN, "to force a liquidation", by="U00000001"))
        for turn in range(12):
            direction = (BUY, SELL)[turn % 2]
            best = rubber.book.best(direction)
            assert best is not None
            for price in (best.price_ticks, best.price_ticks + direction * (turn % 3)):
                exchange.do(
                    *[commands.AdvanceClock()] * rng.randint(0, 2),
                    commands.PlaceOrder(rich, RUBBER, direction, 0, 2, 0, price),
                )
            await trio.sleep(rng.random() * 10)
            await exchange.step(1.5)
            seen += [
                (machine.time_ns, event)
                for event in exchange.events
                if isinstance(event, TradeExecuted | LiquidationStarted)
            ]
            exchange.events.clear()
    return seen


async def test_a_program_that_steps_and_acts_in_turn_gets_identical_fills(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    first, second = [await stepped(tmp_path / str(seed), seed) for seed in (0, 1)]
    assert first == second
    assert any(isinstance(event, LiquidationStarted) for _, event in first)
    assert sum(isinstance(event, TradeExecuted) and bool(event.buy_order_id) for _, event in first) > 5


async def test_logins_and_cancel_on_disconnect_keep_to_real_time_in_a_pause(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.one_day(tmp_path)), paused=True)
    machine, account = exchange.machine, exchange.machine.accounts[exchange.account()]
    user_id = account.user.user_id
    exchange.do(commands.PlaceOrder(account.account_id, RUBBER, BUY, 0, 1, 0, 2_700, client_order_id="a"))
    exchange.do(commands.ArmSession(user_id, "desk", "c1", 5 * SECOND), commands.LoseSession(user_id, "desk", "c1"))
    assert timers.due_ns(machine) == machine.real_ns + 5 * SECOND
    await trio.sleep(6)
    exchange.do(commands.AdvanceClock())
    assert not account.live
    assert machine.time_ns - machine.playback.start_ns < 100
    for deadline_ns, resting in ((MONDAY_NS, 0), (2 * MONDAY_NS, 1)):
        exchange.do(commands.PlaceOrder(account.account_id, RUBBER, BUY, 0, 1, 0, 2_700, deadline_ns=deadline_ns))
        assert len(account.live) == resting
    for _ in range(10):
        (attempt,) = exchange.do(commands.RecordAttempt(user_id, False, "place"))
    assert attempt.blocked_until_ns > machine.real_ns >= account.client_orders.get("a").time_ns >= MONDAY_NS


async def test_on_a_running_exchange_a_recording_plays_from_now_and_skips_its_breaks(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    exchange = Exchange(tmp_path)
    exchange.do(copper(), commands.AdvanceClock())
    target = {RUBBER: Target("SHFE.cu2701", 7_000 - 2_800)}
    path = ticks.one_day(tmp_path)
    exchange.start(exchange.pack(path, recorded_time=False, targets=target), 1_000)
    await exchange.finish()
    last, instrument = path.read_text().split()[-1].split(","), exchange.machine.instruments["SHFE.cu2701"]
    assert (instrument.last_ticks, instrument.day_volume) == (int(last[2]) // 5 + 4_200, int(last[7]))
    assert 40 < trio.current_time() < 110  # twice 20 s, and the minute after the auction
    assert exchange.machine.trading_day == 20261123
    assert instrument.book.best(BUY) is None


async def test_an_exchange_keeps_its_kind_of_clock_and_never_goes_back(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    exchange = Exchange(tmp_path)
    assert exchange.do(commands.SetPace(paused=1))[0].code == rejects.NO_PLAYBACK.code
    digest = exchange.pack(ticks.one_day(tmp_path))
    exchange.start(digest)
    assert exchange.do(commands.SetPace(speed=-2))[0].code == rejects.BAD_PLAYBACK.code
    await exchange.finish()
    assert exchange.start(digest)[0].code == rejects.PLAYBACK_REFUSED.code
    later = ticks.write(tmp_path / "later.csv", ticks.day_rows("20210408", "20210407", 14_500, 14_520))
    exchange.start(exchange.pack(later))
    await exchange.finish()
    assert exchange.of_kind(InstrumentSettled)[-1].settlement_ticks * 5 == 14_520

    running = Exchange(tmp_path)
    running.do(commands.AdvanceClock())
    assert running.do(files.decode(running.store.read(digest), Manifest).start(digest, 0, False, ""))[0].code == (
        rejects.PLAYBACK_REFUSED.code
    )


async def test_a_retried_step_is_played_once(tmp_path: Path, virtual_time: trio.abc.Clock) -> None:
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.one_day(tmp_path)), paused=True)
    playback = exchange.machine.playback
    exchange.do(*[commands.SetPace(step_ns=SECOND, request_id="step-1")] * 2)
    assert playback.until_ns == playback.start_ns + SECOND


async def test_a_damaged_file_holds_the_playback_until_it_is_replaced(
    tmp_path: Path, virtual_time: trio.abc.Clock
) -> None:
    exchange = Exchange(tmp_path)
    digest = exchange.pack(ticks.one_day(tmp_path))
    part = exchange.store.directory / files.decode(exchange.store.read(digest), Manifest).parts[0].digest
    content = part.read_bytes()
    part.write_bytes(content[:-1])
    with pytest.raises(RecordingRefused, match=part.name):
        await exchange.player.start_command(digest, 0, False, "", "")
    exchange.start(digest)
    async with exchange.playing():
        await trio.sleep(1)
        assert part.name in exchange.player.problem
        await exchange.player.upload(content, copy=False)
        await exchange.until(lambda: exchange.machine.playback.ended)
    with pytest.raises(RecordingRefused, match="not part of a recording"):
        await exchange.player.start_command(part.name, 0, False, "", "")


def test_the_store_is_bounded_and_drops_old_unused_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "BYTES_MAX", 25)
    own = Store(tmp_path / "recordings")
    used, unused = own.write(b"a" * 10), own.write(b"b" * 10)
    with pytest.raises(BadFile, match="is full"):
        own.write(b"c" * 10)
    for name in (used, unused):
        os.utime(own.directory / name, (0, 0))
    own.prune({used})
    assert own.read(own.write(b"c" * 10)) and own.read(used) and not own.read(unused)


@pytest.mark.parametrize(("speed", "least_s", "most_s"), [(600, 5, 6), (36_000, 0.1, 0.2), (0, 0, 0.1)])
async def test_a_paced_playback_lets_programs_log_in_again_after_a_settlement(
    tmp_path: Path, virtual_time: trio.abc.Clock, speed: int, least_s: float, most_s: float
) -> None:
    first = ticks.day_rows("20210310", "20210309", 14_000, 14_015, count=2)[-2:]
    second = ticks.day_rows("20210311", "20210310", 14_015, 14_020, count=2)[:3]
    exchange = Exchange(tmp_path)
    exchange.start(exchange.pack(ticks.write(tmp_path / "days.csv", first, second)), speed * 1_000)
    async with exchange.playing():
        await exchange.until(lambda: exchange.machine.trading_day == 20210311)
        settled_at, position_ns = trio.current_time(), exchange.machine.playback.position_ns
        await exchange.until(lambda: exchange.machine.playback.position_ns > position_ns)
        assert least_s <= trio.current_time() - settled_at < most_s


def test_a_product_of_the_table_trades_at_the_median_price_unless_it_is_configured() -> None:
    apples, copper = Contract("CZCE.AP010", "AP", 10_000, 10), Contract("SHFE.cu2405", "cu", 100_000, 5)
    configured = [ContractsConfig(exchange="SHFE", product="cu", nearest=1, pre_settlement=Exact(70_000))]
    assert [is_median(terms_of(contract, 7_000, configured)) for contract in (apples, copper)] == [True, False]
