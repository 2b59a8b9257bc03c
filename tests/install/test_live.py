"""`qaexchange market follow`, on the CTP front of a second exchange that plays a recording."""

from __future__ import annotations

import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
import trio

from api.ctp.front.server import Front
from api.ctp.front.settings import FrontSettings
from api.ctp.library import launch
from node.cli.operations import up_play
from node.cli.operations.up_play import PlayRequest
from node.exchange.commands import AdvanceClock, SettleDay
from node.exchange.types import Role
from node.ops.local.cluster import LocalCluster
from node.prices.live.hours import trading_day
from node.recordings.model import Snapshot
from node.recordings.options import ReadOptions
from node.recordings.reader import open_recording
from qaexchange import TrioClient
from tests.api import exchange as in_process
from tests.api.client.real import until
from tests.install.ctp_clients import install
from tests.install.pythons import ENVIRON, ROOT
from tests.node.prices.playback import ticks

pytestmark = pytest.mark.integration

SECRET = "the broker's password"
COMPARED = (
    "bid_price", "bid_volume", "ask_price", "ask_volume", "last_price", "open", "high", "low", "volume", "turnover",
    "open_interest",
)  # fmt: skip


def snapshots_of(path: Path) -> list[Snapshot]:
    with open_recording([path]) as recording:
        return recording.snapshots(recording.days[0])


async def follow_a_playback(folder: Path, path: Path, instrument_id: str, steps: int) -> None:
    """Step through the first snapshots of a day, with the follower's clock beside the recording's."""
    install(folder / "packages", "--only-binary", ":all:", "openctp-ctp==6.7.11.0")
    rows = snapshots_of(path)[:steps]
    made = LocalCluster.temporary(folder / "source", 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(up_play.DATA_DIR, "")
        patch.setattr(in_process.TestClock, "frozen_ns", rows[0].time_ns - 600 * 10**9)
        patch.setattr("consensus.core._AHEAD_PACE", 0)  # or log time would creep on
        source = LocalCluster(
            up_play.prepare(made.config, PlayRequest(files=[path], options=ReadOptions(), speed=1, paused=True))
        )
        async with source, in_process.exchange(folder / "second") as second, trio.open_nursery() as nursery:
            await source.wait_until_ready()
            node = await second.leader()
            await node.raise_rules()
            await node.apply(AdvanceClock())
            if node.machine.trading_day < trading_day(rows[0].time_ns):  # a node does this itself, but not this one
                await node.apply(SettleDay(node.machine.trading_day))
            token = node.token((await node.add_trader("admin", 0, Role.ADMIN))[0])
            urls = [source.config.nodes[0].api_url]
            async with TrioClient(urls, timeout_s=60) as first, TrioClient([node.url], timeout_s=60) as copy:
                await first.login("admin", made.administrator_password or "")
                copy.use_token(token)

                async def step_to(time_ns: int) -> None:
                    node.clock.frozen_ns = time_ns
                    while (left_ns := time_ns - (await first.playback()).time_ns) > 0:
                        await first.step_playback(max(0.001, left_ns / 1e9))

                await step_to(rows[0].time_ns)
                listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
                nursery.start_soon(Front(first, FrontSettings(strict=True)).serve, listeners)
                front = f"tcp://127.0.0.1:{listeners[0].socket.getsockname()[1]}"
                variables = {"QAEXCHANGE_URL": node.url, "QAEXCHANGE_TOKEN": token, "QAEXCHANGE_FEED_PASSWORD": SECRET}
                variables["PYTHONPATH"] = f"{folder / 'packages'}:{ROOT}"
                command = (
                    sys.executable,
                    "-m",
                    "node",
                    "market",
                    "follow",
                    instrument_id,
                    "--front",
                    front,
                    "--user",
                    "ada",
                )
                command += ("--save", folder / "saved", "--config", ROOT / "cluster.toml")
                with (log := folder / "follow.log").open("wb") as output:
                    environment = launch.environment([front], base=ENVIRON | variables)
                    start = partial(
                        trio.run_process, env=environment, stdout=output, stderr=subprocess.STDOUT, check=False
                    )
                    process = await nursery.start(start, command)
                for row in rows:
                    await step_to(row.time_ns)
                    wanted = await first.tick(instrument_id)
                    with trio.move_on_after(120) as waiting:
                        while instrument_id not in node.machine.instruments or differences(
                            wanted, await copy.tick(instrument_id)
                        ):
                            assert process.returncode is None, log.read_text()
                            await trio.sleep(0.01)
                    assert not waiting.cancelled_caught, (wanted, log.read_text())
                terms = [await client.instrument(instrument_id) for client in (first, copy)]
                assert len({(one.pre_settlement, one.lower_limit, one.upper_limit) for one in terms}) == 1
                for period, seconds in (("3s", 3), ("1m", 60)):
                    count = len({row.time_ns // 10**9 // seconds for row in rows if row.trades}) - 1  # one is open
                    bars = [await bars_of(client, instrument_id, period, count) for client in (first, copy)]
                    assert bars[0] == bars[1]

                process.send_signal(signal.SIGINT)
                assert await process.wait() == 0, log.read_text()
                await until(lambda: not node.machine.instruments[instrument_id].book.bids.volume)
                assert SECRET not in log.read_text()
                nursery.cancel_scope.cancel()
    saved = snapshots_of(folder / "saved")
    assert (saved[-1].last, saved[-1].bids[0], saved[-1].high) == (rows[-1].last, rows[-1].bids[0], rows[-1].high)


def differences(one: object, other: object) -> dict[str, tuple]:
    pairs = {name: (getattr(one, name), getattr(other, name)) for name in COMPARED}
    return {name: pair for name, pair in pairs.items() if pair[0] != pair[1]}


async def bars_of(client: TrioClient, instrument_id: str, period: str, count: int) -> list[list]:
    while len((found := await client.klines(instrument_id, period=period)).rows) < count:  # noqa: ASYNC110
        await trio.sleep(0.05)
    places = [found.columns.index(name) for name in ("timestamp", "open", "high", "low", "close", "volume")]
    return [[row[place] for place in places] for row in found.rows[:count]]


async def test_a_second_exchange_has_the_same_ticks_and_bars(tmp_path: Path) -> None:
    path = ticks.write(tmp_path / "rubber.csv", ticks.day_rows("20210310", "20210309", 14_000, 14_015)[1:41])
    await follow_a_playback(tmp_path, path, ticks.RUBBER, 16)
