"""When its store changes under it, a node keeps storing backups and the log, or reports a problem."""

import random
import shutil

import pytest
from msgspec import structs

from api.base.ports import MemberRules
from node.backup import store_watch
from node.backup.archive import BackupError
from node.backup.store_watch import OTHER_FILE_SYSTEM, VANISHED, LogGap, SeenBackups
from node.backup.stores import DirectoryStore, open_store
from qaexchange.bodies.admin.cluster import ScheduledBackups
from storage.archive import Day
from storage.engine.manifest import Missing
from tests.node.backup.exchanges import History, Node
from tests.node.backup.running import running_exchange

DAY_S = 86_400


@pytest.fixture
def start(tmp_path, monkeypatch):
    return lambda **settings: running_exchange(tmp_path, monkeypatch, random.Random(1), **settings)


async def poll_often(exchange):
    for _ in range(4):
        await exchange.poll()


def empty(store):
    """Leave an empty directory in place of a store, and return where its files are now."""
    away = store.rename(store.with_name("away"))
    store.mkdir()
    return away


def refuse(*_):
    raise BackupError("No space left on device")


@pytest.mark.parametrize("peer_says_its_store", [True, False], ids=["same release", "older release"])
async def test_a_new_store_gets_a_backup_and_the_log_although_a_peer_keeps_the_old_one(start, peer_says_its_store):
    async with start(size=1) as exchange:
        await exchange.back_up()
        scheduler = exchange.members["n1"].parts.backups.scheduler
        status = scheduler.status()
        if not peer_says_its_store:
            status = structs.replace(status, store="")

        async def ask():
            return [MemberRules("n0", backups=status)]

        scheduler._ask_others = ask
        exchange.change_store()
        await poll_often(exchange)
        await exchange.trade(1)
        await exchange.poll()
        assert len(exchange.backups()) == 1
        assert list(exchange.store.glob("log/*.log"))
        assert exchange.problems() == {}


async def test_a_backup_on_another_machine_counts_only_while_a_node_has_it(start, monkeypatch):
    monkeypatch.setattr("node.backup.scheduler.UNCONFIRMED_S", 0.0)
    async with start(size=1) as exchange:
        node = exchange.members["n1"]
        peer = structs.replace(node.parts.backups.scheduler.status(), newest_ns=node.replica.time_ns(), eligible=False)

        async def ask():
            return [MemberRules("n2", backups=peer)]

        node.parts.backups.scheduler._ask_others = ask
        await poll_often(exchange)
        assert exchange.backups() == []
        peer = structs.replace(peer, second_hand=True)
        await poll_often(exchange)
        assert len(exchange.backups()) == 1


async def test_a_node_that_starts_with_a_new_store_ignores_a_peer_with_the_old_one(start):
    async with start(size=1) as exchange:
        node = exchange.members["n1"]
        peer = ScheduledBackups(newest_ns=node.replica.time_ns(), store="another", running=True)

        async def ask():
            return [MemberRules("n0", backups=peer)]

        node.parts.backups.scheduler._ask_others = ask
        await poll_often(exchange)
        assert len(exchange.backups()) == 1


async def test_the_backups_from_before_a_loss_of_rows_stay_until_it_is_repaired(start):
    async with start(size=1, keep_last=1, keep_days=0) as exchange:
        gaps = []
        exchange.members["n1"].parts.backups.scheduler._gaps = lambda: gaps
        await exchange.back_up()
        kept = [await exchange.back_up()]
        assert exchange.backups() == kept
        for loss in (Missing(b"a", b"b", 1, 5), Missing(b"c", b"d", 6, 9)):
            gaps.append(loss)
            await exchange.back_up()
            kept.insert(0, await exchange.back_up())
            assert exchange.backups() == kept, "each loss keeps one more backup, however long it lasts"
        gaps.clear()
        newest = await exchange.back_up()
        assert exchange.backups() == [newest]


async def test_the_log_is_kept_while_the_backups_are_away(config, tmp_path):
    history = History()
    node = Node("n1", config, history)
    await node.look(5)
    assert (node.failures, node.kept_after) == (0, 5), "a new exchange has no problem"
    history.back_up(open_store(config, config.backup), 10)
    await node.look(20)
    away = empty(tmp_path / "backups")
    await node.look(30)
    assert (node.failures, node.kept_after) == (1, 20)
    shutil.copytree(away, tmp_path / "backups", dirs_exist_ok=True)
    await node.look(40)
    assert (node.failures, node.kept_after) == (1, 40)
    assert list(tmp_path.glob("backups/log/*-21-40.*"))


@pytest.mark.parametrize(("log_every_seconds", "problems"), [(60, {"n1": VANISHED}), (0, {})])
async def test_backups_that_were_moved_away_are_missed_until_the_next_one(start, log_every_seconds, problems):
    async with start(size=1, log_every_seconds=log_every_seconds) as exchange:
        await exchange.back_up()
        empty(exchange.store)
        await poll_often(exchange)
        assert (exchange.problems(), exchange.backups()) == (problems, [])
        await exchange.back_up()
        assert exchange.problems() == {}


async def test_an_unmounted_share_is_reported_until_it_returns(start, monkeypatch):
    async with start(size=1) as exchange:
        await exchange.back_up()
        share = empty(exchange.store)
        with monkeypatch.context() as patch:
            patch.setattr(DirectoryStore, "device", lambda _: -1)
            await exchange.back_up()
            await exchange.poll()
            assert exchange.problems() == {"n1": OTHER_FILE_SYSTEM}
        shutil.rmtree(exchange.store)
        share.rename(exchange.store)
        await exchange.poll()
        assert exchange.problems() == {}


@pytest.mark.parametrize("seed", range(10))
def test_the_problem_lasts_exactly_while_the_share_is_unmounted(seed):
    rng = random.Random(seed)
    seen = SeenBackups()
    on_share, on_disk, device = frozenset({"first"}), frozenset(), 1  # device 0 is the local disk
    for step in range(200):
        seen.observe(on_share if device else on_disk, device)
        assert bool(seen.problem) == (device == 0)
        if rng.random() < 0.3:
            device = 0 if device else rng.randint(1, 3)
        elif device or rng.random() < 0.5:  # another node still reaches the share
            on_share = frozenset({str(step)})
            seen.note_newer_backup()
        else:
            on_disk = frozenset({str(step)})


async def test_a_gap_gets_one_backup_as_soon_as_the_store_takes_the_log(start, monkeypatch):
    async with start(size=1) as exchange:
        first = await exchange.back_up()
        await exchange.pass_time(5)
        await exchange.trade(2)
        shipper = exchange.members["n1"].parts.backups.shipper
        extent = shipper._extent
        trimmed = extent()[1] - 1
        monkeypatch.setattr(shipper, "_extent", lambda: (trimmed, extent()[1]))
        with monkeypatch.context() as patch:
            patch.setattr(shipper, "_upload", refuse)
            await poll_often(exchange)
            assert exchange.backups() == [first]
        await poll_often(exchange)
        second, _ = exchange.backups()
        assert second.entry > trimmed
        assert exchange.problems() == {}


def test_endless_gaps_cause_ever_fewer_backups():
    gap = LogGap()
    minutes = []
    for minute in range(3 * 1_440):
        gap.observe(1 + len(minutes), minute * 60, DAY_S)
        if gap.is_due(minute * 60):
            minutes.append(minute)
    assert minutes == [0, 10, 30, 70, 150, 310, 630, 1_270, 2_550, 3_990]
    gap.observe(100, 9 * DAY_S, DAY_S)
    gap.observe(200, 9 * DAY_S, DAY_S)
    assert gap.is_due(9 * DAY_S + store_watch.GAP_PAUSE_S), "quiet days end the long pauses"


@pytest.mark.integration
async def test_a_node_gives_way_if_it_has_lost_its_archive_or_fails_while_all_report_a_problem(start):
    async with start() as exchange:
        first = (await exchange.back_up()).node
        exchange.members[first].history.archive.add("fills", 20200102, Day(1, 4, "its file is gone", 1, 1))
        second = (await exchange.back_up()).node
        assert second != first

        await exchange.poll()
        empty(exchange.store)
        await exchange.poll()
        assert len(exchange.problems()) == 3
        exchange.members[second].parts.backups.scheduler._write = refuse
        assert (await exchange.back_up()).node != second
