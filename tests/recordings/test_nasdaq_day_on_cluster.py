"""Replay of the recorded day through the public client against three real nodes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import trio

from node.cli import main
from node.ops.lobster import open_day
from node.ops.local.cluster import LocalCluster
from node.ops.replay import instrument
from node.ops.replay.accounts import AccountAllocator
from node.ops.replay.run import Outcome, Replay
from node.ops.replay.sessions import open_sessions
from tests.raft_timings import RELAXED_TIMINGS

EVENTS = 3_000
KILL_AT = (600, 1_500)  # numbers of checked events


async def replay_with_kills(cluster: LocalCluster, day: Path) -> tuple[Outcome, int]:
    """Replay, killing the leader at `KILL_AT` and restarting the previous victim. Return the outcome and kill count."""
    opened = open_day(day, EVENTS)
    allocator = AccountAllocator(20)
    wanted = list(KILL_AT)
    reached = trio.Event()
    kills = 0

    def progress(row: int) -> None:
        if wanted and row - opened.first_row >= wanted[0]:
            wanted.pop(0)
            reached.set()

    async def kill_leaders() -> None:
        nonlocal kills, reached
        victim: str | None = None
        while True:
            await reached.wait()
            reached = trio.Event()
            if victim is not None:
                await cluster.restart(victim)
            overview = await cluster.wait_until_ready()
            assert overview.leader is not None
            victim = overview.leader.node
            cluster.kill(victim)
            kills += 1

    urls = [node.api_url for node in cluster.config.nodes]
    async with open_sessions(urls, allocator) as sessions, trio.open_nursery() as nursery:
        nursery.start_soon(kill_leaders)
        outcome = await Replay(sessions, allocator, 100, progress).run(opened.steps)
        nursery.cancel_scope.cancel()
    return outcome, kills


@pytest.mark.timeout(900)
async def test_replay_survives_two_leader_kills(tmp_path: Path, goog_day: Path) -> None:
    async with LocalCluster.temporary(tmp_path, instruments=[instrument.table()], raft=RELAXED_TIMINGS) as cluster:
        await cluster.wait_until_ready()
        outcome, kills = await replay_with_kills(cluster, goog_day)
    assert kills == len(KILL_AT)
    assert outcome.reconnects >= len(KILL_AT), "every socket had to find the new leader"
    assert outcome.tally.differences == []
    assert outcome.zero
    assert outcome.tally.books == outcome.tally.books_equal > EVENTS * 0.9
    assert outcome.tally.fills == outcome.tally.fills_equal > 50
    assert outcome.tally.published == outcome.tally.published_equal > 100


def test_command_replays_on_a_temporary_cluster_and_prints_json(
    goog_day: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    status = main(
        ["replay", "lobster", str(goog_day), "--limit", "300", "--start-cluster", "--accounts", "10", "--json"]
    )
    reported = json.loads(capsys.readouterr().out)
    assert (status, reported["zero_differences"], reported["accounts"]) == (0, True, 10)
    assert reported["books"] == reported["books_equal"] > 250
    assert reported["acknowledgement_p50_ms"] > 0


async def test_missing_instrument_error_includes_the_toml_to_add(
    tmp_path: Path, goog_day: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    other = {**instrument.table(), "instrument_id": "SIM.OTHER", "product": "OTHER"}
    async with LocalCluster.temporary(tmp_path, instruments=[other], raft=RELAXED_TIMINGS) as cluster:
        await cluster.wait_until_ready()
        arguments = ["replay", "lobster", str(goog_day), "--limit", "10", "--config", str(cluster.config.path)]
        status = await trio.to_thread.run_sync(main, arguments)
    assert status == 1
    reported = capfd.readouterr().err
    assert "SIM.GOOG is not listed on this cluster" in reported
    assert "[[instruments]]" in reported
