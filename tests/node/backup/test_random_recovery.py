"""Whatever happened to an exchange, a restore returns the orders that its clients saw acknowledged, and no others."""

import random
import shutil
from contextlib import closing

import pyarrow.parquet as pq
import pytest
import trio

from node.backup.rebuild import rebuild
from node.backup.sources import open_source
from node.cli import main
from node.exchange.commands import SettleDay
from node.host.config.loader import load_config
from node.views.exchange_identity import identity_of
from storage.archive import Archive
from storage.engine.lsm import Lsm
from storage.history import BY_NAME
from storage.keys import after
from tests.node.backup.running import RunningExchange, running_exchange, until

pytestmark = pytest.mark.integration

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 20))]


async def settle(exchange):
    day = (await exchange.cluster.settled()).machine.trading_day
    await exchange.apply(SettleDay(day))
    await until(lambda: all(node.history.trading_day > day for node in exchange.members.values()))
    for node in exchange.members.values():
        node.history.drain()  # the archiver only sees rows that are stored


async def back_up(exchange):
    backup = await exchange.back_up()
    source = open_source(exchange.store / backup.name)
    assert rebuild(source, source.last).machine.order_count == len(exchange.orders), f"{backup.name} is stale"


async def fail_over(exchange):
    name = (await exchange.cluster.settled()).context.node
    await exchange.cluster.kill(name)
    if not exchange.removed:  # or too few are left
        await exchange.trade()
    await exchange.cluster.start(name)


async def take_snapshots(exchange):
    for node in exchange.members.values():
        await node.replica.take_snapshot()


async def lose_archive(exchange):
    """Let two members archive a day. One then loses all or a part of its archive, while it runs or is stopped."""
    for _ in range(2):
        await exchange.trade()
        await settle(exchange)
    name, peer = exchange.rng.sample(sorted(exchange.members), 2)
    for one in (name, peer):
        await exchange.members[one].parts.history.archiver.once()
    await exchange.trade()
    await take_snapshots(exchange)
    archive = exchange.config.node_dir(name) / "archive"
    files = set(archive.rglob("*.parquet"))
    lost = exchange.rng.choice((archive, archive / "orders"))
    if exchange.rng.random() < 0.5:
        await exchange.cluster.kill(name)
        shutil.rmtree(lost)
        await exchange.cluster.start(name)
    else:
        shutil.rmtree(lost)
        await exchange.members[name].parts.history.archiver.once()
    await until(lambda: not exchange.members[name].history.missing())
    assert set(archive.rglob("*.parquet")) == files, "the lost days were neither fetched nor reported"


async def roll_back_and_restore(exchange):
    """Abandon shipped trades, and restore soon: a later backup could hide a rollback that nobody noticed."""
    await ship_everything(exchange)
    await exchange.roll_back()
    await exchange.trade()
    await ship_everything(exchange)
    await check_restore(exchange, exchange.config.path.parent / "after-a-rollback")


async def change_store(exchange):
    """Restore soon, because the next scheduled backup would hide a store that got nothing."""
    exchange.change_store()
    await exchange.trade()
    await ship_everything(exchange)
    await check_restore(exchange, exchange.config.path.parent / "from-the-new-store")


async def empty_store(exchange):
    """The files vanish. Either they return, or the next backup replaces them."""
    await ship_everything(exchange)
    away = exchange.store.rename(exchange.store.with_name("away"))
    exchange.store.mkdir()
    await exchange.trade()
    await exchange.poll()
    assert exchange.problems().keys() == exchange.members.keys()
    if exchange.rng.random() < 0.5:
        shutil.copytree(away, exchange.store, dirs_exist_ok=True)
    else:
        await back_up(exchange)
    await ship_everything(exchange)


async def ship_everything(exchange):
    for _ in range(6):  # enough to notice a rollback, make a backup, and hand the shipping over
        await exchange.poll()
    assert exchange.problems() == {}


def steps_of(rng):
    """Return every kind of step at least once, in a random order. The copy precedes the rollbacks."""
    steps = [settle, back_up, fail_over, lose_archive, take_snapshots, RunningExchange.remove_a_follower]
    steps += [change_store, empty_store]
    steps += rng.choices((settle, back_up, fail_over), k=2)
    steps += [RunningExchange.roll_back] * rng.choice((2, 2, 3))
    rng.shuffle(steps)
    steps[steps.index(RunningExchange.roll_back)] = RunningExchange.copy
    rollbacks = [place for place, step in enumerate(steps) if step is RunningExchange.roll_back]
    steps[rng.choice(rollbacks)] = roll_back_and_restore
    return steps


def orders_in(directory):
    """Return the client order id and the lots of each order in a node's history."""
    table = BY_NAME["orders"]
    rows = []
    for file in filter(None, Archive(directory / "archive").files().get("orders", {}).values()):
        rows += pq.read_table(file.path).to_pylist()
    names = [column.name for column in table.columns]
    with closing(Lsm.open(directory / "history")) as tables, tables.view() as view:
        for _, value in view.scan(table.prefix(), after(table.prefix())):
            rows += [dict(zip(names, row, strict=True)) for row in table.decode(value)]
    return {(row["client_order_id"], row["order_volume"]) for row in rows}


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", SEEDS)
async def test_a_restore_returns_the_acknowledged_orders(seed, tmp_path, monkeypatch):
    rng = random.Random(seed)
    steps = steps_of(rng)
    async with running_exchange(tmp_path, monkeypatch, rng, keep_last=rng.choice((1, 3))) as exchange:
        await back_up(exchange)
        identities = {exchange.backups()[0].exchange}
        rollbacks = 0
        for step in steps:
            print(step.__name__)
            await step(exchange)
            await exchange.trade()
            if rng.random() < 0.7:
                await exchange.poll()
            rollbacks += step in (RunningExchange.roll_back, roll_back_and_restore)
            identities.add(identity_of((await exchange.cluster.settled()).machine))
            assert len(identities) <= 1 + rollbacks, "a healthy exchange got a new identity"
        await ship_everything(exchange)
        assert len({backup.exchange for backup in exchange.backups()}) <= 1 + rollbacks

    await check_restore(exchange, tmp_path / "beside-the-old-data")
    shutil.rmtree(exchange.config.data_dir)
    await check_restore(exchange, tmp_path / "after-losing-every-disk")


async def check_restore(exchange, target):
    words = ["restore", "--to", str(target), "--id-jump", "0", "--config", str(exchange.config.path)]
    newest = exchange.backups()[0]
    if not any(exchange.store.glob(f"log/*.{newest.exchange}.log")):  # nothing shows that no segment was lost
        assert await trio.to_thread.run_sync(main, words) == 1
        words += ["--until", str(newest.entry)]
    assert await trio.to_thread.run_sync(main, words) == 0
    restored = load_config(target / "cluster.toml", environ={})
    directory = restored.node_dir(restored.founders[0].name)
    assert orders_in(directory) == set(exchange.orders)
    source = open_source(directory)
    assert rebuild(source, source.last).machine.order_count == len(exchange.orders)
