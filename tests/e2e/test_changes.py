"""`qaexchange changes` against a real node, through a kill."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest
import trio

from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient

pytestmark = pytest.mark.integration


async def test_the_command_follows_through_a_kill_and_resumes_at_a_printed_cursor(tmp_path):
    async with LocalCluster.temporary(tmp_path, nodes=1) as cluster:
        await cluster.wait_until_ready()
        async with TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=60) as client:
            token = (await client.login(ADMIN_USERNAME, cluster.administrator_password)).token
            account_id = (await client.open_account("main")).account_id
            command = [sys.executable, "-m", "node", "changes", "--tables", "funds", "--config", cluster.config.path]
            environ = os.environ | {"QAEXCHANGE_TOKEN": token}
            rows = []
            with subprocess.Popen([*command, "--follow"], env=environ, stdout=subprocess.PIPE) as follower:  # noqa: ASYNC220
                try:
                    for amount in (1, 2):
                        await client.deposit(account_id, amount, request_id=f"wire-{amount}")
                        rows.append(json.loads(await trio.to_thread.run_sync(follower.stdout.readline)))
                        cluster.kill("n1")
                        cluster.start("n1")
                        await cluster.wait_until_ready()
                finally:
                    follower.terminate()
        assert [(row["amount"], row["request_id"]) for row in rows] == [(1, "wire-1"), (2, "wire-2")]
        resumed = await trio.run_process([*command, "--after", rows[0]["cursor"]], env=environ, capture_stdout=True)
        assert list(map(json.loads, resumed.stdout.splitlines())) == rows[1:]
