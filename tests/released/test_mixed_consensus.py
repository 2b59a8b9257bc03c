"""Nodes of 0.9.0 and of this release replicate for each other, whichever of them leads."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from chaos import released
from node.observability.cluster_status import StatusPoller
from node.replay.instrument import INSTRUMENT_ID
from node.security.secrets import ADMIN_USERNAME
from qaexchange import NewOrder, TrioClient
from tests.raft_timings import RELAXED_TIMINGS
from tests.released.old_node import TIMEOUT_S, cluster_with_an_old_node

RELEASE = "0.9.0"


@pytest.mark.slow
async def test_orders_and_snapshots_under_an_old_and_a_new_leader(tmp_path: Path) -> None:
    if missing := released.why_not():
        pytest.skip(missing)
    program = released.unpack(RELEASE, tmp_path)
    raft = {**RELAXED_TIMINGS, "snapshot_entries": 20}  # new nodes announce each snapshot
    async with (
        cluster_with_an_old_node(tmp_path / "cluster", program, raft) as cluster,
        StatusPoller(cluster.config, timeout_s=10) as poller,
    ):
        assert (await cluster.wait_until_ready(TIMEOUT_S)).leader.rules.level == 6
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls, timeout_s=TIMEOUT_S) as client:
            assert cluster.administrator_password is not None
            await client.login(ADMIN_USERNAME, cluster.administrator_password)
            account = await client.open_account("main", init_cash=1_000_000_000)
            order = NewOrder(account.account_id, INSTRUMENT_ID, "BUY", "OPEN", 1, 500)
            for leader in ("n2", "n1", "n3"):
                if (await cluster.wait_until_ready(TIMEOUT_S)).leader.node != leader:
                    await client.transfer_leadership(leader)
                async with client.open_socket() as socket:
                    for _ in range(30):
                        await socket.submit(order)
                    assert all(result.status == "Accepted" for result in await socket.submit_many([order] * 300))
            assert (await client.orders(account.account_id, alive=True)).total == 3 * 330
        with trio.fail_after(TIMEOUT_S):
            # The snapshot is written in the background.
            while "wrote a snapshot" not in cluster.log_path("n2").read_text():  # noqa: ASYNC110
                await trio.sleep(0.1)
            while True:
                views = (await poller.look()).views
                if len(views) == 3 and len({view.applied_index for view in views}) == 1:
                    break
                await trio.sleep(0.1)
        assert len({view.state_hash for view in views}) == 1
        assert [view.release == RELEASE for view in views] == [True, False, False]
        assert "dropping the link from" not in cluster.log_path("n1").read_text()
