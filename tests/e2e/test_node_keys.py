"""Per-node signing keys: tokens survive a failover, but not the removal of the node that signed them."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import jwt
import pytest
import trio

from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient, Unauthenticated
from tests.e2e.test_members import run_cli
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


async def test_token_survives_a_failover_but_not_the_removal_of_its_signer(tmp_path: Path, qaexchange: Path) -> None:
    async with LocalCluster.temporary(tmp_path, raft=RELAXED_TIMINGS) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls, timeout_s=60, attempt_timeout_s=20) as client:
            with trio.fail_after(100):
                while True:
                    await client.login(ADMIN_USERNAME, str(cluster.administrator_password))
                    header = jwt.get_unverified_header(str(client.token))
                    if header["alg"] == "EdDSA":
                        break
                    await trio.sleep(0.2)
            token, signer = str(client.token), header["kid"].partition("/")[0]
            other = next(node.name for node in cluster.config.nodes if node.name != signer)
            await client.transfer_leadership(other)
            async with TrioClient(urls, timeout_s=60, attempt_timeout_s=20) as thief:
                thief.use_token(token)
                assert (await thief.me()).username == ADMIN_USERNAME
                reported = await run_cli(qaexchange, cluster.config, token, "rotate-keys", "--retire")
                assert "Each node then signs only with its own key" in reported
                await run_cli(qaexchange, cluster.config, token, "node", "remove", signer)
                with pytest.raises(Unauthenticated, match="a key that this cluster no longer has"):
                    await thief.me()
            await client.login(ADMIN_USERNAME, str(cluster.administrator_password))
            assert jwt.get_unverified_header(str(client.token))["kid"].partition("/")[0] != signer
        # With no shared key, a password reset uses the key of a member on this machine.
        done = await trio.run_process(
            [qaexchange, "reset-admin-password", "--config", str(cluster.config.path)],
            stdin=b"many a mile to go\n",
            capture_stdout=True,
            stderr=subprocess.STDOUT,
            check=False,
            env={**os.environ, "XDG_STATE_HOME": str(tmp_path / "state")},
        )
        assert b"admin has a new password" in done.stdout, done.stdout
