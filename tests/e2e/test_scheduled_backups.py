"""An operator schedules backups of a running cluster, waits for the first one, and runs a restore drill."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from node.backup.archive import open_archive
from node.backup.s3_keys import Keys
from node.cli import main
from node.ops.local.cluster import LocalCluster
from tests.raft_timings import RELAXED_TIMINGS
from tests.s3_server import BUCKET, s3_server

pytestmark = pytest.mark.integration


async def run(*words: str) -> int:
    return await trio.to_thread.run_sync(main, list(words))


@pytest.fixture
def server() -> Iterator[tuple[str, Keys]]:
    with s3_server() as found:
        yield found


@pytest.mark.timeout(300)
@pytest.mark.slow
async def test_first_scheduled_backup_can_restore_the_cluster(
    server: tuple[str, Keys], tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    endpoint, keys = server
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", keys.access_key_id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", keys.secret_access_key)
    async with LocalCluster.temporary(tmp_path / "nodes", raft=RELAXED_TIMINGS) as cluster:
        file = ["--config", str(cluster.config.path)]
        await cluster.wait_until_ready()
        place = ["--to", f"s3://{BUCKET}/exchange", "--endpoint", endpoint]
        assert await run("backup", "schedule", *place, "--addressing", "virtual", *file) != 0
        assert "needs an S3 endpoint with a host name" in capsys.readouterr().err
        assert await run("backup", "schedule", *place, "--every", "6h", "--keep", "3", *file) == 0
        reported = capsys.readouterr().out
        assert "scheduled to go to s3://backups/exchange every 6 hours; the newest 3 are kept." in reported
        stored: list[dict[str, object]] = []
        with trio.fail_after(240):
            while not any(one["verified"] for one in stored):
                await trio.sleep(1.0)
                assert await run("backup", "schedule", "--json", *file) == 0
                stored = json.loads(capsys.readouterr().out)["backups"]
    assert await run("backup", "drill", "--json", "--in", str(tmp_path), *file) == 0  # all nodes are stopped
    drill = json.loads(capsys.readouterr().out)
    assert (drill["name"], len(stored)) == (stored[0]["name"], 1)
    assert drill["index"] >= drill["entries"] > 0 and drill["restore_s"] > 0
    copy = tmp_path / "copy.tar"
    assert await run("backup", "fetch", "--to", str(copy), *file) == 0
    assert await run("backup", "fetch", "--to", str(copy), *file) == 1  # never overwrites a file
    assert "already exists" in capsys.readouterr().err
    assert open_archive(copy).manifest.index == drill["index"]
    copy.unlink()
    assert os.listdir(tmp_path) == ["nodes"]  # noqa: PTH208
