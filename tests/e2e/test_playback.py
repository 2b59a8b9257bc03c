"""A recorded day on three real node processes, through a leader kill, while a user trades."""

from __future__ import annotations

import shutil
from contextlib import suppress
from decimal import Decimal
from pathlib import Path

import pytest
import trio

from node.cli.operations import up_play
from node.cli.operations.up_play import PlayRequest
from node.ops.local.cluster import LocalCluster
from node.prices.playback import opening
from node.prices.playback.packing import Packer
from node.recordings.options import ReadOptions
from node.recordings.reader import open_recording
from qaexchange import NewOrder, Rejected, TrioClient
from tests.e2e.test_failover import FUNDS, agree, trader
from tests.node.prices.playback import ticks

pytestmark = pytest.mark.integration


MULTIPLIER = 10  # of rubber
SIGNS = {"BUY": 1, "SELL": -1}


async def play_through_a_leader_kill(
    directory: Path, asked: PlayRequest, instrument_id: str, *, settlement: int, volume: int
) -> None:
    """Play one day of rubber, and check that it ends at its settlement price with every lot played once."""
    made = LocalCluster.temporary(directory / "exchange")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(up_play.DATA_DIR, "")
        cluster = LocalCluster(up_play.prepare(made.config, asked))
    urls = [node.api_url for node in cluster.config.nodes]
    async with cluster, TrioClient(urls, timeout_s=60) as admin:
        await cluster.wait_until_ready()
        await admin.login("admin", made.administrator_password or "")
        async with trader(urls, "ada") as (patient, account_id, _):
            client = patient.with_options(timeout_s=60)
            day = (await admin.step_playback(5)).trading_day

            async def trade(direction: str) -> None:
                book = await client.orderbook(instrument_id)
                if levels := book.asks if direction == "BUY" else book.bids:
                    order = NewOrder(
                        account_id, instrument_id, direction, "OPEN", 2, levels[-1].price, time_condition="IOC"
                    )
                    with suppress(Rejected):  # the market may have closed
                        await client.submit(order)

            await trade("BUY")
            await admin.resume_playback()
            overview = await cluster.wait_until_ready()
            assert overview.leader is not None
            cluster.kill(overview.leader.node)
            await trade("BUY")
            assert (await client.playback()).state == "playing"
            await admin.set_playback_speed(0)
            with trio.fail_after(600):
                turn = 0
                while (await client.playback()).state != "ended":
                    turn += 1
                    await trade(("BUY", "SELL", "BUY")[turn % 3])
                    await trio.sleep(0.2)

            rows = (await client.sql("SELECT direction, price, volume, fee FROM fills")).rows
            fills = [(side, int(price), size, Decimal(str(fee))) for side, price, size, fee in rows]
            lots, fees = sum(row[2] for row in fills), sum(row[3] for row in fills)
            won = sum(SIGNS[side] * (settlement - price) * size * MULTIPLIER for side, price, size, _ in fills)
            settled = (await client.sql("SELECT settlement_price, volume FROM settlements")).rows
            assert lots >= 4
            assert settled == [[settlement, volume + lots]]
            assert (await admin.settlements()).items[0].settlement_date == day
            assert (await client.account(account_id)).balance == FUNDS + won - fees
            capital = await admin.monitoring("capital")
            assert Decimal(capital["market_balance"]) == capital["market_deposit"] - won
            assert capital["total_balance"] == FUNDS + won - fees
            assert (await admin.all_trades())["total"] == len(fills)
        await cluster.restart(overview.leader.node)
        await agree(cluster)


async def test_a_day_with_its_night_plays_through_a_leader_kill(tmp_path: Path) -> None:
    path = ticks.one_day(tmp_path, count=300)
    asked = PlayRequest(files=[path], options=ReadOptions(), speed=5, paused=True)
    volume = int(path.read_text().split()[-1].split(",")[7])
    await play_through_a_leader_kill(tmp_path, asked, ticks.RUBBER, settlement=14_015, volume=volume)


async def test_a_new_leader_plays_an_uploaded_recording_that_it_has_to_fetch(tmp_path: Path) -> None:
    path = ticks.one_day(tmp_path)
    packed: list[bytes] = []
    packer = Packer(packed.append)
    with open_recording([path]) as recording:
        packer.add_days(recording.days, recording.snapshots)
    digest = packer.finish("rubber", recorded_time=False)
    async with LocalCluster.temporary(tmp_path / "exchange") as cluster:
        leader = (await cluster.wait_until_ready()).leader
        assert leader is not None
        async with TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=60) as admin:
            await admin.login("admin", cluster.administrator_password or "")
            for content in packed:
                await admin.upload_recording(content)
            await admin.start_playback(digest, speed=0, paused=True)
            successor = next(node.name for node in cluster.config.nodes if node.name != leader.node)
            shutil.rmtree(opening.store_of(cluster.config, successor).directory, ignore_errors=True)
            await admin.transfer_leadership(successor)
            assert (await admin.step_playback(3_600)).state == "ended"
            assert (await admin.instrument(ticks.RUBBER)).volume == int(path.read_text().split()[-1].split(",")[7])
