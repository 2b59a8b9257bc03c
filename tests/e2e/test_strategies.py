"""One strategy file in a backtest and on three real nodes, whose leader is killed."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from pathlib import Path

import pytest
import trio

from node.backtest.markets import Data
from node.backtest.running import backtest
from node.cli.operations import up_play
from node.ops.local.cluster import LocalCluster
from node.recordings.options import ReadOptions
from qaexchange import TrioClient
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.backtest.test_rolls import tick_file
from tests.node.prices.playback import ticks

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]  # queries of bars run at low priority

SEEDED = """
from pathlib import Path
from tests.node.backtest.rough import Diarist

class Seeded(Diarist):
    seed, activity, timeless = 5, 0.9, True

    def on_stop(self):
        Path(__file__).with_name("diary").write_text("\\n".join(map(repr, self.diary)))
"""
ROLLED = """
from tests.node.backtest.test_rolls import Protected

class Rolled(Protected):
    def on_fill(self, fill):
        print("fill", fill.instrument_id, fill.direction, fill.volume, fill.price, flush=True)
        if fill.price == 3750:
            print("fill after", [bar.close for bar in self.history("rb", 6, "1d", adjust="raw")])
"""
BUSY = """
from qaexchange import Strategy

class Busy(Strategy):
    fills = 0

    def on_tick(self, tick):
        if not self.orders():
            self.submit("ru", "BUY", "OPEN", 1, 13_200)
        self.target("ru", -1 if self.position("ru") > 0 else 1)

    def on_fill(self, fill):
        print(fill.trade_id, self.position("ru"), flush=True)
"""


def sparse_day(day: str, night: str, previous: int, settlement: int) -> list[str]:
    """Return the auction, and a snapshot every 20 seconds for the first six minutes of the night."""
    auction, *rows = ticks.day_rows(day, night, previous, settlement, count=18)[:19]
    opening = datetime.strptime(f"{night} 21:00", "%Y%m%d %H:%M")
    cells = [row.split(",") for row in rows]
    for place, row in enumerate(cells, 1):
        row[13:15] = f"{opening + timedelta(seconds=20 * place):%H:%M:%S}", "0"
    return [auction, *map(",".join, cells)]


@asynccontextmanager
async def exchange(folder: Path, asked: up_play.PlayRequest) -> AsyncIterator[tuple[LocalCluster, TrioClient, str]]:
    """Yield a cluster with a paused recording, its administrator, and that user's account."""
    made = LocalCluster.temporary(folder / "exchange")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(up_play.DATA_DIR, "")
        cluster = LocalCluster(up_play.prepare(made.config, asked))
    async with cluster, TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=60) as admin:
        await cluster.wait_until_ready()
        await admin.login("admin", made.administrator_password or "")
        yield cluster, admin, (await admin.open_account("main", init_cash=1_000_000)).account_id


@asynccontextmanager
async def running(
    qaexchange: Path, cluster: LocalCluster, admin: TrioClient, file: Path, *more: str
) -> AsyncIterator[trio.Process]:
    """Start `qaexchange run`, which prints to the file `output` beside the strategy."""
    variables = [f"QAEXCHANGE_TOKEN={admin.token}", f"XDG_STATE_HOME={file.parent}"]
    words = ["env", *variables, str(qaexchange), "run", str(file), *more]
    with file.with_name("output").open("w") as output:
        process = await trio.lowlevel.open_process(
            [*words, "--config", str(cluster.config.path)], stdout=output, stderr=subprocess.STDOUT
        )
    try:
        yield process
    finally:
        process.kill()


async def until_fills(admin: TrioClient, account_id: str, process: trio.Process, more: int, folder: Path) -> None:
    wanted = (await admin.trades(account_id)).total + more
    while (await admin.trades(account_id)).total < wanted:
        assert process.poll() is None, (folder / "output").read_text()
        await trio.sleep(0.1)


async def kill_leader(cluster: LocalCluster) -> None:
    leader = (await cluster.wait_until_ready()).leader
    assert leader is not None
    cluster.kill(leader.node)


async def test_a_stepped_cluster_gives_the_fills_ticks_and_bars_of_the_backtest(
    tmp_path: Path, qaexchange: Path
) -> None:
    days = sparse_day("20210310", "20210309", 14_000, 14_015), sparse_day("20210311", "20210310", 14_015, 14_020)
    played = ticks.write(tmp_path / "played.csv", *days)
    earlier = ticks.write(tmp_path / "earlier.csv", sparse_day("20210309", "20210308", 13_990, 14_000))
    (file := tmp_path / "seeded.py").write_text(SEEDED)
    asked = up_play.PlayRequest(files=[played], history=[earlier], options=ReadOptions(), paused=True)
    async with exchange(tmp_path, asked) as (cluster, admin, account_id):
        result = backtest(file, Data(play=[played], history=[earlier], config=cluster.config.path))
        expected = (tmp_path / "diary").read_text().splitlines()
        (tmp_path / "diary").unlink()
        await admin.step_playback(1)  # the auction's last second; later steps then end on the snapshots
        async with running(qaexchange, cluster, admin, file, "--step", "10s") as process:
            await until_fills(admin, account_id, process, 3, tmp_path)
            await kill_leader(cluster)
            assert await process.wait() == 0, (tmp_path / "output").read_text()
        assert (tmp_path / "diary").read_text().splitlines() == expected
        trades = (await admin.trades(account_id, page_size=200)).items[::-1]
        columns = ("trade_id", "direction", "offset", "price", "volume", "is_taker")
        assert [tuple(getattr(one, name) for name in columns) for one in trades] == result.fills.select(columns).rows()
        assert float((await admin.account(account_id)).balance) == result.statements["balance"][-1]
    assert result.fills.height > 10
    assert set(result.fills["is_taker"]) == {True, False}
    assert sum(line.startswith("Bar(") for line in expected) > 10


async def test_a_strategy_trades_through_a_leader_kill_and_cancels_its_orders_at_the_end(
    tmp_path: Path, qaexchange: Path
) -> None:
    (file := tmp_path / "busy.py").write_text(BUSY)
    asked = up_play.PlayRequest(files=[ticks.one_day(tmp_path, 1_000)], options=ReadOptions(), speed=2, paused=True)
    async with (
        exchange(tmp_path, asked) as (cluster, admin, account_id),
        running(qaexchange, cluster, admin, file) as process,
    ):
        await admin.step_playback(3)
        await admin.resume_playback()
        await until_fills(admin, account_id, process, 3, tmp_path)
        await kill_leader(cluster)
        await until_fills(admin, account_id, process, 6, tmp_path)
        await admin.pause_playback()
        assert (await admin.orders(account_id, alive=True)).total == 1
        process.send_signal(signal.SIGINT)
        assert await process.wait() == 0
        assert (await admin.orders(account_id, alive=True)).total == 0
        trades = (await admin.trades(account_id, page_size=200)).items[::-1]
    told = [line.split() for line in (tmp_path / "output").read_text().splitlines() if line.startswith("T0")]
    assert [trade_id for trade_id, _ in told] == [one.trade_id for one in trades]
    assert int(told[-1][1]) == sum(one.volume if one.direction == "BUY" else -one.volume for one in trades)


@pytest.mark.parametrize("moves", [2, pytest.param(9, marks=pytest.mark.slow)], ids=["by interest", "at expiry"])
async def test_a_position_and_its_stop_roll_on_a_cluster_as_in_the_backtest(tmp_path, qaexchange, capsys, moves):
    (file := tmp_path / "rolled.py").write_text(ROLLED)
    played = tick_file(tmp_path / "played.csv", moves)
    asked = up_play.PlayRequest(files=[played], options=ReadOptions(), paused=True)
    async with exchange(tmp_path, asked) as (cluster, admin, account_id):
        result = backtest(file, Data(play=[played], config=cluster.config.path))
        async with running(qaexchange, cluster, admin, file, "--step", "10s") as process:
            assert await process.wait() == 0, (tmp_path / "output").read_text()
        outputs = capsys.readouterr().out, (tmp_path / "output").read_text()
        expected, found = ([line for line in text.splitlines() if line.startswith("fill")] for text in outputs)
        assert (len(expected), found) == (5, expected)
        assert float((await admin.account(account_id)).balance) == result.statements["balance"][-1]


@pytest.mark.slow
@pytest.mark.timeout(120)
@pytest.mark.parametrize("restarted", [False, True])
async def test_a_run_that_listens_rolls_too_even_if_it_missed_the_settlement(tmp_path, qaexchange, restarted):
    (file := tmp_path / "rolled.py").write_text(ROLLED)
    asked = up_play.PlayRequest(files=[tick_file(tmp_path / "played.csv")], options=ReadOptions(), paused=True)
    async with exchange(tmp_path, asked) as (cluster, admin, account_id):

        async def step_to(name):
            while (main := await admin.instrument("rb")).instrument_id != name or not main.volume:
                await admin.step_playback(10)

        async def until_held(name, process):
            while {
                one.instrument_id: one.volume_long for one in await admin.positions(account_id) if one.volume_long
            } != {name: 2}:
                assert process.poll() is None, (tmp_path / "output").read_text()
                await trio.sleep(0.2)

        await step_to("SHFE.rb2405")
        async with running(qaexchange, cluster, admin, file) as process:
            await until_held("SHFE.rb2405", process)
            if not restarted:
                await step_to("SHFE.rb2410")
                await until_held("SHFE.rb2410", process)
                return
        await step_to("SHFE.rb2410")
        async with running(qaexchange, cluster, admin, file) as process:
            await until_held("SHFE.rb2410", process)
