"""`doctor` notices a node that trades but cannot load Quart."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio

from node.ops.doctor import diagnose
from node.ops.local.cluster import Launch, LocalCluster
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


async def test_only_the_node_with_a_broken_quart_is_reported(tmp_path: Path) -> None:
    (tmp_path / "broken").mkdir()
    (tmp_path / "broken/quart.py").write_text("raise ImportError('cannot import name RequestContext')")
    search_path = os.pathsep.join(filter(None, (str(tmp_path / "broken"), os.environ.get("PYTHONPATH"))))
    cluster = LocalCluster.temporary(tmp_path / "cluster", raft=RELAXED_TIMINGS)
    cluster.launches["n2"] = Launch(environ={"PYTHONPATH": search_path})
    async with cluster:
        await cluster.wait_until_ready()
        diagnosis = await trio.to_thread.run_sync(lambda: diagnose.examine(cluster.config.path, timeout_s=30))
    (finding,) = [finding for finding in diagnosis.findings if "Quart" in finding.text and finding.wrong]
    assert finding.nodes == ("n2",)
    assert "reinstall" in finding.text
    assert not diagnosis.healthy
