"""A live run gets the bars of its backtest, each once, through restarts, a failover, settlements and a roll.

`test_vnpy.py` runs this file with vn.py installed. QAEXCHANGE_SEEDS=1..20 chooses the seeds.
"""

import os
import random
import threading
from datetime import datetime

import pytest
import trio
from vnpy_ctastrategy import BarGenerator, CtaTemplate
from vnpy_portfoliostrategy import StrategyTemplate
from vnpy_portfoliostrategy.utility import PortfolioBarGenerator

from node.backtest.markets import Data
from node.backtest.running import backtest
from node.cli.operations import up_play
from node.recordings.options import ReadOptions
from qaexchange import Strategy, SyncClient, strategy
from qaexchange.strategy.records import SECOND_NS, SHANGHAI, time_of
from tests.e2e.test_strategies import exchange, kill_leader
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "0..0").split(".."))
PATIENCE_S = 120  # queries of bars run at low priority
STEP_MIN_NS = 1_000_000
# Trading days with the dates of their nights: over a weekend, and over a holiday.
WEEKS = (
    {"2024-03-07": "2024-03-06", "2024-03-08": "2024-03-07", "2024-03-11": "2024-03-08"},
    {"2024-04-02": "2024-04-01", "2024-04-03": "2024-04-02", "2024-04-08": None},
)


def write_bars(folder, rng, days):
    """Write a few minutes of each session, and return their starts. Rebar rolls; eggs are thin and have no night."""
    folder.mkdir()
    files = {name: ["datetime,open,high,low,close,volume,open_interest"] for name in ("rb2405", "rb2410", "jd2405")}
    roll_day = rng.choice(list(days)[:-1])
    starts_ns = []
    for day, night in days.items():
        # The first bar comes late, so that the playback can pause between a settlement and the next trade.
        times = [f"{night} 21:01", f"{night} 22:59"] if night else []
        times += [f"{day} {time}" for time in ("09:01", "11:29", "13:30", "14:58", "14:59")]
        if day == max(days):
            times = [time for time in times if time <= f"{day} 09:01"]
        for time in map(datetime.fromisoformat, times):
            starts_ns.append(int(time.replace(tzinfo=SHANGHAI).timestamp()) * SECOND_NS)
            for name, lines in files.items():
                if name == "jd2405" and (time.hour > 15 or (time.hour != 9 and rng.random() < 0.4)):
                    continue
                low, *middle, high = sorted(rng.sample(range(3_480, 3_520), 4))
                first, close = rng.sample(middle, 2)
                leads = (name == "rb2410") == (day >= roll_day)
                volume = rng.randint(50, 99) + 500 * leads
                lines.append(f"{time},{first},{high},{low},{close},{volume},{9_000 if leads else 2_000}")
    for name, lines in files.items():
        (folder / f"{name}.csv").write_text("\n".join(lines))
    return starts_ns


def native_values(bar):
    return bar.time, bar.instrument_id, bar.open, bar.high, bar.low, bar.close, bar.volume, bar.open_interest


def vnpy_values(bar):
    return bar.datetime, bar.open_price, bar.high_price, bar.low_price, bar.close_price, bar.volume, bar.open_interest


class Native(Strategy):
    def on_start(self):
        self.run.host = self._trader.host

    def on_bar(self, bar):
        self.run.record(bar.instrument_id[:6], native_values(bar))

    def on_all_bars(self, bars):
        self.run.record("all", {name: native_values(bar) for name, bar in bars.items()})


class OnlyBars(CtaTemplate):
    warmed_up_to = None

    def on_init(self):
        self.load_bar(10)

    def on_start(self):
        self.run.host = self.cta_engine.trader.host
        delivered = self.run.records.get("bars")
        assert self.warmed_up_to == (delivered[-1][1][0] if delivered else None)

    def on_bar(self, bar):
        if self.trading:
            self.run.record("bars", vnpy_values(bar))
        else:
            self.warmed_up_to = bar.datetime


class FromTicks(OnlyBars):
    def on_init(self):
        self.generator = BarGenerator(self.on_bar)
        super().on_init()

    def on_tick(self, tick):
        self.generator.update_tick(tick)


class Portfolio(StrategyTemplate):
    def on_init(self):
        self.generator = PortfolioBarGenerator(self.on_bars)

    def on_start(self):
        self.run.host = self.strategy_engine._adapter._trader.host

    def on_tick(self, tick):
        self.generator.update_tick(tick)

    def on_bars(self, bars):
        self.run.record("all", {name: vnpy_values(bar) for name, bar in bars.items()})


class Run:
    """One strategy's backtest, and its live runs in a thread."""

    def __init__(self, base, instruments, data, **attributes):
        self.kind = type(base.__name__, (base,), {"run": self, **attributes})
        self.instruments = instruments
        self.records = {}
        backtest(self.kind, data, instruments=instruments)
        self.expected = self.records
        self.records = {}
        self.thread = None

    def record(self, stream, values):
        self.records.setdefault(stream, []).append((self.host.now_ns(), values))

    async def restart(self, admin):
        def main():
            with SyncClient(admin.route.urls) as client:
                client.use_token(admin.token)
                strategy.run(self.kind, client, instruments=self.instruments)

        await self.stop()
        self.host = None
        self.thread = threading.Thread(target=main, daemon=True)
        self.thread.start()
        await self.wait_until(lambda: self.host is not None)

    async def stop(self):
        if self.thread and self.host:
            self.host._stopping = True  # as Ctrl-C does
            await trio.to_thread.run_sync(self.thread.join, PATIENCE_S)

    async def wait_until(self, is_done):
        with trio.move_on_after(PATIENCE_S):
            while not is_done():
                assert self.thread.is_alive()
                await trio.sleep(0.02)

    async def check(self, now_ns):
        """Compare the bars with those that the backtest had delivered. A playback opens a bar 1 ms later."""
        due = {
            stream: [values for time_ns, values in records if time_ns + STEP_MIN_NS <= now_ns]
            for stream, records in self.expected.items()
        }
        await self.wait_until(lambda: all(len(self.records.get(stream, ())) >= len(due[stream]) for stream in due))
        delivered = {stream: [values for _, values in self.records.get(stream, ())] for stream in due}
        assert delivered == due, f"{self.kind.__name__} at {time_of(now_ns)}"


async def pauses(admin, starts_ns):
    """Pause inside each bar, and at both ends of each break. Yield the time, and whether it is in a break."""
    middles_ns = [start_ns + 30 * SECOND_NS for start_ns in starts_ns]
    now_ns = 0
    while now_ns < middles_ns[-1]:
        stops_ns = []
        for calendar in (await admin.market_session()).calendars:
            for hours in calendar.sessions:
                if hours.start_ns - SECOND_NS <= now_ns < hours.end_ns:
                    stops_ns += [hours.start_ns, hours.end_ns, *middles_ns]
        step_ns = min((stop_ns - now_ns for stop_ns in stops_ns if stop_ns > now_ns), default=STEP_MIN_NS)
        played_ns = (await admin.step_playback(step_ns / SECOND_NS)).time_ns
        now_ns = played_ns + -played_ns % STEP_MIN_NS  # a day ends between two milliseconds
        yield played_ns, now_ns not in middles_ns


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_a_live_run_gets_the_bars_of_its_backtest(tmp_path, monkeypatch, seed):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    rng = random.Random(seed)
    folder = tmp_path / "bars"
    starts_ns = write_bars(folder, rng, WEEKS[seed % 2])
    options = ReadOptions(stamped="begin", period=60)
    request = up_play.PlayRequest(files=[folder], options=options, paused=True)
    async with exchange(tmp_path, request) as (cluster, admin, _):
        data = Data(play=[folder], options=options, config=cluster.config.path)
        runs = [
            Run(Native, ["rb", "jd"], data, period=("1d", "1m", "60m", "1d", "5m")[seed % 5]),
            Run(FromTicks, ["rb"], data),
            Run(OnlyBars, ["jd"], data) if seed % 3 == 0 else Run(Portfolio, ["rb", "jd"], data),
        ]
        failover_ns = rng.choice(starts_ns[1:-1])
        main = (await admin.instrument("rb")).instrument_id
        try:
            for run in runs:
                await run.restart(admin)
            async for now_ns, is_break in pauses(admin, starts_ns):
                if failover_ns and now_ns > failover_ns:
                    failover_ns = None
                    await kill_leader(cluster)
                old_main = main
                main = (await admin.instrument("rb")).instrument_id
                for run in runs:
                    await run.check(now_ns)
                    if is_break and rng.random() < (0.25 if main == old_main else 0.7):
                        await run.restart(admin)
        finally:
            for run in runs:
                await run.stop()
    assert main == "SHFE.rb2410"
    for run in runs:
        assert run.records
        for stream, records in run.expected.items():
            assert [values for _, values in run.records[stream]] == [values for _, values in records[:-1]]
