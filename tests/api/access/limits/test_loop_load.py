"""Large responses are charged only while the event loop is busy."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from api.access.limits import loop_load
from api.access.limits.loop_load import LoopLoad
from api.base.settings import ApiSettings
from node.exchange.commands import PlaceOrder
from tests.api.exchange import COPPER, client, exchange


async def test_the_loop_is_busy_for_a_while_after_a_window_above_the_threshold() -> None:
    now_s = [0.0]
    load = LoopLoad(50, lambda: now_s[0])

    def run(work_s: float, idle_s: float, times: int) -> bool:
        for _ in range(times):
            now_s[0] += work_s
            load.before_io_wait(1.0)
            now_s[0] += idle_s
            load.after_io_wait(1.0)
        return load.is_busy()

    assert not load.is_busy()
    trio.lowlevel.remove_instrument(load)  # this test drives it instead
    assert not run(0.04, 0.06, 100)
    assert run(0.06, 0.04, 6)
    assert run(0.0, loop_load.HOLD_S / 2, 1)
    assert not run(0.0, loop_load.HOLD_S, 1)


async def test_polling_a_large_document_is_limited_only_on_a_busy_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    busy = [False]
    monkeypatch.setattr(LoopLoad, "is_busy", lambda _: busy[0])
    async with exchange(tmp_path, rows_per_second=1) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice", cash=10**9)
        await node.apply(*(PlaceOrder(account, COPPER, 1, 0, 1, 0, 7_000) for _ in range(300)))
        assert len(node.machine.accounts[account].live) == 300
        async with client(node, alice) as http:

            async def poll() -> list[int]:
                return [(await http.get(f"/api/account/{account}/qifi")).status_code for _ in range(3)]

            assert await poll() == [200, 200, 200]
            busy[0] = True
            assert await poll() == [200, 429, 429]


def test_the_row_rate_follows_the_request_rate_unless_it_is_set() -> None:
    assert ApiSettings(requests_per_second=10).row_rate == 400
    assert ApiSettings(requests_per_second=10, rows_per_second=0).row_rate == 0
