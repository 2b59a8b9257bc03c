"""Below rules level 13, a follower of 0.15.0 installs the snapshot of a leader that keeps its trades packed."""

from __future__ import annotations

import httpx
import pytest
import trio

from chaos import released
from node.replay.instrument import INSTRUMENT_ID
from node.security.secrets import ADMIN_USERNAME
from qaexchange import NewOrder, TrioClient
from tests.raft_timings import RELAXED_TIMINGS
from tests.released.old_node import TIMEOUT_S, cluster_with_an_old_node


@pytest.mark.slow
async def test_an_old_follower_gets_the_trades_from_a_new_leaders_snapshot(tmp_path):
    if missing := released.why_not():
        pytest.skip(missing)
    program = released.unpack("0.15.0", tmp_path)
    raft = {**RELAXED_TIMINGS, "snapshot_entries": 10, "log_entries_kept": 1, "log_entries_max": 10}
    async with (
        cluster_with_an_old_node(tmp_path / "cluster", program, raft) as cluster,
        TrioClient(urls := [node.api_url for node in cluster.config.nodes], timeout_s=TIMEOUT_S) as client,
    ):
        assert (await cluster.wait_until_ready(TIMEOUT_S)).leader.rules.level == 12
        await client.login(ADMIN_USERNAME, cluster.administrator_password)
        await cluster.stop("n1")
        buyer = (await client.open_account("buyer", init_cash=10_000_000)).account_id
        async with TrioClient(urls, timeout_s=TIMEOUT_S) as other:
            await other.register("seller", "a long enough phrase")
            await other.login("seller", "a long enough phrase")
            seller = (await other.open_account("seller", init_cash=10_000_000)).account_id
            async with other.open_socket() as socket:
                await socket.submit(NewOrder(seller, INSTRUMENT_ID, "SELL", "OPEN", 300, 500))
        async with client.open_socket() as socket:
            for _ in range(300):
                await socket.submit(NewOrder(buyer, INSTRUMENT_ID, "BUY", "OPEN", 1, 500))
        await client.bust_trade(INSTRUMENT_ID, 7, "a wrong price")  # this also packs the trade's blocks
        async with client.open_socket() as socket:
            for _ in range(300):  # pushes the bust out of the log
                await socket.submit(NewOrder(buyer, INSTRUMENT_ID, "BUY", "OPEN", 1, 499))

        cluster.start("n1")
        async with httpx.AsyncClient(headers={"Authorization": f"Bearer {client.token}"}, timeout=TIMEOUT_S) as http:

            async def trades(url):
                try:
                    response = await http.get(f"{url}/api/market/trades/{INSTRUMENT_ID}?limit=1000&level=stale")
                except httpx.TransportError:
                    return None
                return response.json().get("data")

            expected = await trades(urls[1])
            assert [trade.get("busted", False) for trade in expected["trades"]] == [n == 7 for n in range(300, 0, -1)]
            with trio.fail_after(TIMEOUT_S):
                while await trades(urls[0]) != expected:  # noqa: ASYNC110
                    await trio.sleep(0.2)
        assert "continue from the snapshot" in cluster.log_path("n1").read_text()
