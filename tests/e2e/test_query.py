"""History queries against a real cluster, from the client and the CLI."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import trio

from node.cli import main
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient

pytestmark = pytest.mark.integration


async def test_history_is_queryable_by_client_and_cli_and_survives_a_kill(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    text = "SELECT action, COUNT(*) AS n FROM audit GROUP BY action ORDER BY action"
    async with LocalCluster.temporary(tmp_path, nodes=1) as cluster:
        await cluster.wait_until_ready()
        async with TrioClient([node.api_url for node in cluster.config.nodes]) as client:
            token = (await client.login(ADMIN_USERNAME, cluster.administrator_password)).token
            found = await client.sql(text)
            assert found.columns == ["action", "n"]
            counts = dict(found.rows)
            assert counts["ListInstrument"] == len(cluster.config.instruments)
            cluster.kill("n1")
            cluster.start("n1")
            await cluster.wait_until_ready()
            again = await client.with_options(timeout_s=20).sql(text)
            assert dict(again.rows)["ListInstrument"] == counts["ListInstrument"]
            assert again.gaps == []
        monkeypatch.setenv("QAEXCHANGE_TOKEN", token)
        words = ["query", text, "--config", str(cluster.config.path)]
        assert await trio.to_thread.run_sync(main, [*words, "--json"]) == 0
        assert dict(json.loads(capsys.readouterr().out)["data"])["ListInstrument"] == counts["ListInstrument"]
        assert await trio.to_thread.run_sync(main, words) == 0
        assert " as of log index" in capsys.readouterr().out
        words[1] = "SELECT * FROM read_csv('x')"
        assert await trio.to_thread.run_sync(main, words) == 1
        assert "only names of tables" in capsys.readouterr().err
