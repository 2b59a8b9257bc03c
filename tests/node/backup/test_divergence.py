"""A store that holds another history is noticed and never joined. A node that lags or is cut off has not diverged."""

import json
import random
from dataclasses import replace

import pytest
import trio
from msgspec import structs

from api.socket_backend.publishing import hub
from node.backup import divergence, live_comparison
from node.backup.identity import exchange_of, local_exchange, renewal
from node.backup.owners import choose
from node.backup.scheduler import INELIGIBLE
from node.backup.stores import open_store
from node.cli import main
from node.exchange.commands import RaiseRules
from node.exchange.levels.rules import THIRTEEN
from node.server.tasks.health.member_versions import MemberVersions
from qaexchange import Reset, TrioClient
from storage.archive import Day, digest_of
from storage.engine.manifest import Missing
from tests.node.backup.exchanges import MINUTE_NS, START_NS, History, Node
from tests.node.backup.running import INTERVAL_S, running_exchange, until

pytestmark = pytest.mark.integration


@pytest.fixture
def start(tmp_path, monkeypatch):
    return lambda **settings: running_exchange(tmp_path, monkeypatch, random.Random(1), **settings)


def identities(exchange):
    return {backup.exchange for backup in exchange.backups()}


async def drill(exchange, capsys):
    """Return the error of a drill, or why it made no comparison."""
    capsys.readouterr()
    words = ["backup", "drill", "--json", "--config", str(exchange.config.path)]
    if await trio.to_thread.run_sync(main, words):
        return " ".join(capsys.readouterr().err.split())
    return json.loads(capsys.readouterr().out)["not_compared"]


async def abandon_trades(exchange, store_them):
    await exchange.back_up()
    await exchange.copy()
    await exchange.trade(3)
    await store_them()
    await exchange.roll_back()


async def test_the_drill_fails_from_a_rollback_until_the_next_backup(start, capsys):
    async with start(size=1) as exchange:
        await abandon_trades(exchange, exchange.poll)
        await exchange.trade(1)
        assert "n1 has another state hash" in await drill(exchange, capsys)
        await exchange.members["n1"].parts.backups.shipper.look()
        assert "has no backup yet" in exchange.problems()["n1"]
        assert "has no backup here" in await drill(exchange, capsys)
        await exchange.poll_until(lambda: not exchange.problems())
        await exchange.trade(1)
        await exchange.poll()
        await exchange.trade(1)
        assert await drill(exchange, capsys) == ""
    assert await drill(exchange, capsys) == "no member responds"


@pytest.mark.parametrize("evidence", ["hash of a segment", "time of a segment", "hash of a backup"])
async def test_an_abandoned_history_is_noticed_after_the_exchange_has_passed_it(start, monkeypatch, evidence):
    ships = "segment" in evidence
    if "time" in evidence:
        monkeypatch.setattr(hub, "DIGESTS_KEPT_MAX", 1)
    async with start(size=1, log_every_seconds=60 * ships) as exchange:
        await abandon_trades(exchange, exchange.poll if ships else exchange.back_up)
        await exchange.trade(10)
        await exchange.poll_until(lambda: len(identities(exchange)) == 2)
        assert exchange.backups()[0].exchange == local_exchange(exchange.config).id
        hint = "a rollback may have abandoned"
        assert hint in choose(exchange.config, exchange.backups()[-1].exchange).warning
        assert hint not in choose(exchange.config).warning


async def test_a_running_node_notices_what_was_shipped_behind_its_back(start, tmp_path):
    """A VM snapshot with memory resumes a process that has listed the store already."""
    async with start(size=1) as exchange:
        await exchange.back_up()
        await exchange.trade(1)
        await exchange.poll()
        (path,) = (tmp_path / "backups").glob(".*.head")
        head = json.loads(path.read_text())
        path.write_text(json.dumps(head | {"last": head["last"] + 1, "state_hash": "ab" * 32}))
        await exchange.trade(2)
        await exchange.poll_until(lambda: len(identities(exchange)) == 2)


async def test_a_node_with_a_wrong_state_does_not_renew_the_identity(start):
    async with start() as exchange:
        leader = await exchange.cluster.settled()
        before = exchange_of(leader.machine)
        exchange.members["n3"].machine._digest = b"x" * 32
        for store_them in (exchange.back_up, exchange.poll):
            await exchange.trade(1)
            await store_them()
            for _ in range(2):
                await exchange.poll()
        assert exchange_of(leader.machine) == before
        assert exchange.problems() == {}


async def test_retention_spares_an_exchange_that_was_abandoned_during_the_backup(start, monkeypatch):
    async with start(size=1, keep_last=1) as exchange:
        first = await exchange.back_up()
        scheduler = exchange.members["n1"].parts.backups.scheduler
        verify = scheduler._verify

        async def renew_and_verify(*arguments):
            await exchange.apply(renewal())
            await verify(*arguments)

        monkeypatch.setattr(scheduler, "_verify", renew_and_verify)
        await exchange.back_up()
        assert first in exchange.backups()


async def test_an_open_socket_gets_a_reset_when_the_identity_changes(start):
    async with start(size=1) as exchange:
        await abandon_trades(exchange, exchange.poll)
        await exchange.trade(1)
        node = exchange.members["n1"]
        before = exchange_of(node.machine).id
        async with TrioClient([exchange.config.node("n1").api_url], timeout_s=60) as client:
            client.session.token = exchange.cluster.token(node, node.machine.usernames["trader1"].user_id)
            async with client.open_socket() as socket:
                await exchange.poll()
                with trio.fail_after(30):
                    reset = await anext(socket.events)
        assert isinstance(reset, Reset)
        assert f"from {before} to {exchange_of(node.machine).id}" in reset.reason
        assert reset.orders_total == 0
        assert len(reset.positions) == 1


async def test_during_an_upgrade_the_problem_is_reported_and_backups_go_on(start, monkeypatch, capsys):
    async def twelve(_):
        return 12

    monkeypatch.setattr(MemberVersions, "initial_rules_level", twelve)
    async with start(size=1, keep_last=1) as exchange:
        await abandon_trades(exchange, exchange.back_up)
        (abandoned,) = exchange.backups()
        with monkeypatch.context() as patch:  # by chance, the node may show a hash that proves it too
            patch.setattr(live_comparison, "_hashes", lambda _: {})
            assert "the cluster has committed only" in await drill(exchange, capsys)
        await exchange.back_up()
        assert abandoned in exchange.backups(), "retention cannot tell the two histories apart"
        assert "`qaexchange upgrade`" in exchange.problems()["n1"]
        assert len(identities(exchange)) == 1
        await exchange.apply(RaiseRules(THIRTEEN.level, THIRTEEN.release))
        await exchange.poll_until(lambda: not exchange.problems())
        assert len(identities(exchange)) == 2


async def test_the_leader_acts_on_a_store_that_only_a_follower_can_see(start, monkeypatch, tmp_path):
    async with start() as exchange:
        await abandon_trades(exchange, exchange.poll)
        leader = await exchange.cluster.settled()
        name, follower = next((name, node) for name, node in exchange.members.items() if node is not leader)
        before = exchange_of(leader.machine)
        await until(lambda: follower.replica.status().is_current)
        await follower.parts.backups.shipper.look()
        assert exchange.problems() == {}, "for all it knows, it lags"
        monkeypatch.setattr(divergence, "AHEAD_S", 0.0)
        assert "another history" in exchange.problems()[name]
        (tmp_path / "empty").mkdir()
        own_store = replace(exchange.config, backup=structs.replace(exchange.config.backup, to="empty"))
        with trio.fail_after(60):
            while exchange_of(follower.machine) == before:
                await (await exchange.cluster.settled()).parts.backups.divergence.look(own_store)


async def test_a_node_that_missed_the_new_identity_does_not_decide_what_is_restored(start):
    async with start() as exchange:
        await abandon_trades(exchange, exchange.poll)
        await exchange.cluster.kill("n1")
        await exchange.poll_until(lambda: len(identities(exchange)) == 2)
    assert local_exchange(exchange.config).id == exchange.backups()[0].exchange


async def test_verify_names_an_archived_day_that_was_damaged_or_lost_before_the_backup(start, tmp_path, capsys):
    async with start(size=1) as exchange:
        archive = exchange.members["n1"].history.archive
        path = archive.path("fills", 20200102)
        path.write_bytes(b"rows")
        archive.add("fills", 20200102, Day(1, 4, digest_of(path), 1, 1))
        backups = [await exchange.back_up()]
        path.write_bytes(b"row")
        backups.append(await exchange.back_up())
        path.unlink()
        backups.append(await exchange.back_up())
    assert [main(["verify", str(tmp_path / "backups" / one.name)]) for one in backups] == [0, 1, 1]
    assert " ".join(capsys.readouterr().err.split()).count("day 20200102 of fills is damaged or missing") == 2


async def test_a_query_reports_gaps_when_several_archived_days_vanish_under_it(start):
    async with start(size=1) as exchange:
        archive = exchange.members["n1"].history.archive
        for index, day in enumerate((20200102, 20200103), 1):
            archive.add("fills", day, Day(1, 4, "its file is gone", index, index))
        query = {"query_type": {"Sql": {"query": "select price from fills"}}}
        reply = await exchange.cluster.ask("", "/api/data/query", query)
    assert reply.status_code == 200, reply.text
    assert reply.json()["data"]["gaps"]


async def test_only_a_caught_up_member_deletes_segments(config, tmp_path):
    history, store = History(), open_store(config, config.backup)
    node = Node("n1", config, history)
    oldest = history.back_up(store, 10)
    await node.look(20)
    history.back_up(store, 20)
    store.delete(oldest)
    for is_current, segments in ((False, 1), (True, 0)):
        node.shipper._is_current = lambda is_current=is_current: is_current
        await node.look(20)
        assert len(list((tmp_path / "backups/log").iterdir())) == segments


async def test_backups_come_from_a_caught_up_member_without_gaps(start, monkeypatch):
    monkeypatch.setattr(divergence, "AHEAD_S", 0.0)
    async with start() as exchange:
        first = (await exchange.back_up()).node
        node = exchange.members[first]
        node.parts.backups.scheduler._gaps = lambda: [Missing(b"", None, 1, 2)]
        object.__setattr__(node.context.history, "gaps", lambda: [(1, 2)])
        assert (await exchange.back_up()).node != first

        await exchange.cluster.kill(first)
        await exchange.trade(2)
        await exchange.poll()
        others = list(exchange.members)
        await exchange.cluster.kill(*others)
        alone = await exchange.cluster.start(first)
        before = exchange.backups()
        await exchange.pass_time(2 * INTERVAL_S)
        for _ in range(2):
            await alone.parts.backups.shipper.look()
            await alone.parts.backups.scheduler.look()
        assert (exchange.problems(), exchange.backups()) == ({first: INELIGIBLE}, before)

        for name in others:
            await exchange.cluster.start(name)
        await exchange.poll_until(lambda: not exchange.problems() and exchange.backups() != before)
        assert len(identities(exchange)) == 1


async def test_the_log_is_shipped_without_a_majority(start, tmp_path):
    async with start() as exchange:
        await exchange.back_up()
        await exchange.trade(1)
        await exchange.cluster.settled()
        await exchange.cluster.kill("n2", "n3")
        alone = exchange.members["n1"]
        await until(lambda: not alone.replica.status().is_current)
        for _ in range(2):
            await alone.parts.backups.shipper.look()
        assert list((tmp_path / "backups/log").glob(f"*-{alone.replica.status().applied_index}.*.log"))


@pytest.mark.parametrize("offset_ns", [1, -20 * MINUTE_NS], ids=["later", "earlier"])
async def test_restore_refuses_two_histories_that_an_older_release_mixed(config, command, tmp_path, offset_ns):
    abandoned = History()
    other = History(START_NS + offset_ns)
    other.exchange = abandoned.exchange
    abandoned.back_up(open_store(config, config.backup), 10)
    await Node("n1", config, abandoned).look(20)
    await Node("n1", config, other).look(40)
    restore = ["restore", "--to", tmp_path / "new"]
    for words in (restore, [*restore, "--until", 25], ["backup", "drill"]):
        status, reported = await command(*words)
        assert status == 1 and "Two histories cannot be joined: restore with `--until 20`" in reported
    assert (await command(*restore, "--until", 20))[0] == 0
