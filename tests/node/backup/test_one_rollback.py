"""The quick example of a rollback, and of a copy that keeps running. `test_divergence` has the variants."""

import random

import pytest

from node.backup.stores import name_of
from tests.node.backup.running import running_exchange


def ship_as_copy(exchange, identity):
    (head,) = exchange.store.glob(f".*.{identity}.head")
    now_ns = exchange.members["n1"].replica.time_ns()
    head.write_text(f'{{"node": "n1", "first": 1, "last": 99, "time_ns": {now_ns}}}')


@pytest.mark.parametrize("copy_writes", ["a backup", "the log"])
async def test_a_rollback_gives_a_new_identity_and_a_running_copy_is_reported(tmp_path, monkeypatch, copy_writes):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1), size=1) as exchange:
        old = (await exchange.back_up()).exchange
        await exchange.copy()
        await exchange.trade(2)
        await exchange.poll()
        await exchange.roll_back()
        await exchange.trade(5)  # past the abandoned entries, so that only their content tells them apart
        for _ in range(4):
            await exchange.poll()
        new = exchange.backups()[0].exchange
        assert new != old
        assert exchange.problems() == {}

        await exchange.pass_time(60)
        now_ns = exchange.members["n1"].replica.time_ns()
        if copy_writes == "a backup":
            (exchange.store / name_of(exchange.config.id, "n1", 99, now_ns, old)).touch()
        else:
            ship_as_copy(exchange, old)
        assert (await exchange.back_up()).exchange == new
        assert f"has written to the store as {old}" in exchange.problems()["n1"]

        await exchange.stop()
        await exchange.cluster.start("n1")
        for _ in range(2):
            await exchange.poll()
        assert exchange.problems() == {}


async def test_a_copy_that_ships_once_beside_a_running_node_is_reported(tmp_path, monkeypatch):
    async with running_exchange(tmp_path, monkeypatch, random.Random(1), size=1) as exchange:
        old = (await exchange.back_up()).exchange
        await exchange.trade(1)
        await exchange.poll()
        await exchange.pass_time(60)
        ship_as_copy(exchange, old)
        for _ in range(4):
            await exchange.poll()
        assert exchange.backups()[0].exchange != old
        assert f"has written to the store as {old}" in exchange.problems()["n1"]
