"""Backup, restore and rewind with real processes. The new cluster has every acknowledged order and keeps trading."""

from __future__ import annotations

import json
import tomllib
from collections.abc import Callable
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import trio

from node.backup.archive import open_archive
from node.cli import main
from node.history.store import DIRECTORY
from node.host.config.loader import ClusterConfig, load_config
from node.host.config.writer import to_toml
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from qaexchange import NewOrder, TrioClient
from storage.engine.lsm import Lsm
from storage.keys import tail_of
from tests.raft_timings import RELAXED_TIMINGS

COPPER = "SHFE.cu2701"
PASSWORD = "correct horse"
REST_S = 0.02


async def run(*words: str) -> int:
    return await trio.to_thread.run_sync(main, list(words))


def urls(config: ClusterConfig) -> list[str]:
    return [node.api_url for node in config.nodes]


class Trader:
    """A user who submits orders one at a time, with pauses, until stopped."""

    def __init__(self, config: ClusterConfig, name: str) -> None:
        self._config = config
        self.name = name
        self.account = ""
        self.acknowledged: list[tuple[int, str]] = []  # log index, client order id
        self.stopping = False

    async def run(self) -> None:
        async with TrioClient(urls(self._config), timeout_s=60, attempt_timeout_s=15) as client:
            await client.register(self.name, PASSWORD)
            await client.login(self.name, PASSWORD)
            self.account = (await client.open_account("main", init_cash=Decimal(900_000_000))).account_id
            while not self.stopping:
                await self.submit(client)
                await trio.sleep(REST_S)

    async def submit(self, client: TrioClient) -> None:
        number = len(self.acknowledged)
        identifier = f"{self.name}-{number}"
        side = "BUY" if number % 2 else "SELL"
        price = Decimal(69_990 + 10 * (number % 5))
        order = NewOrder(self.account, COPPER, side, "OPEN", 1, price, client_order_id=identifier)
        result = await client.submit(order)
        self.acknowledged.append((result.receipt.log_index, identifier))

    async def missing(self, config: ClusterConfig, up_to: int) -> list[str]:
        """Return the orders that were acknowledged up to index `up_to` but are missing from the cluster."""
        lost = []
        async with TrioClient(urls(config), timeout_s=60, attempt_timeout_s=15) as client:
            await client.login(self.name, PASSWORD)
            for index, identifier in self.acknowledged:
                if index <= up_to:
                    found = await client.order_by_client_id(self.account, identifier)
                    if found.client_order_id != identifier:
                        lost.append(identifier)
            await self.submit(client)  # the cluster still accepts orders
        return lost


async def enough(traders: list[Trader], orders: int) -> None:
    """Wait until the traders have `orders` acknowledged orders in total."""
    with trio.fail_after(120):
        while sum(len(trader.acknowledged) for trader in traders) < orders:  # noqa: ASYNC110 (a count has no event)
            await trio.sleep(0.02)


def history_of(directory: Path) -> dict[bytes, bytes]:
    """Return all history rows of a stopped node, by key."""
    with closing(Lsm.open(directory / DIRECTORY)) as tables, tables.view() as view:
        assert view.missing == ()
        return dict(view.scan(b"", None))


def check_history(rows: dict[bytes, bytes], traders: list[Trader], index: int) -> None:
    """Check that the history has every order acknowledged up to `index`, none after it, and no gaps."""
    indexes = {tail_of(key)[0] for key in rows}
    assert {at for trader in traders for at, _ in trader.acknowledged if at <= index} <= indexes
    assert max(indexes) <= index


@pytest.fixture
def administrator(monkeypatch: pytest.MonkeyPatch) -> Callable[[str | None], None]:
    """Return a function that sets the answer to the CLI's password prompt."""

    def answer(password: str | None) -> None:
        credentials = [ADMIN_USERNAME, password] * 10
        monkeypatch.setattr("typer.prompt", lambda *_args, **_options: credentials.pop(0))

    return answer


def moved(config: ClusterConfig, directory: Path) -> Path:
    """Copy the configuration with new addresses, so that the old cluster can keep running."""
    raw = tomllib.loads(config.path.read_text(), parse_float=Decimal)
    ports = free_ports(2 * len(raw["nodes"]))
    for number, node in enumerate(raw["nodes"]):
        node["raft"] = f"127.0.0.1:{ports[2 * number]}"
        node["api"] = f"127.0.0.1:{ports[2 * number + 1]}"
    directory.mkdir()
    path = directory / "cluster.toml"
    path.write_text(to_toml(raw))
    return path


def shown(capsys: pytest.CaptureFixture[str]) -> dict[str, Any]:
    return json.loads(capsys.readouterr().out)


# Costly, but part of the default run on purpose.
@pytest.mark.timeout(300)
async def test_backup_under_load_restores_to_a_second_cluster_that_trades(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], administrator: Callable[[str | None], None]
) -> None:
    raft = {"snapshot_entries": 40, "log_entries_kept": 0, **RELAXED_TIMINGS}
    async with LocalCluster.temporary(tmp_path / "old", raft=raft) as cluster:
        config = cluster.config
        administrator(cluster.administrator_password)
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        follower = next(node.name for node in config.nodes if node.name != overview.leader.node)
        traders = [Trader(config, name) for name in ("ada", "grace")]
        backups: dict[str, tuple[Path, int]] = {}
        async with trio.open_nursery() as nursery:
            for trader in traders:
                nursery.start_soon(trader.run)
            for name, orders in ((follower, 20), (overview.leader.node, 120)):
                await enough(traders, orders)
                known = max(index for trader in traders for index, _ in trader.acknowledged)
                path = tmp_path / f"{name}.tar"
                assert await run("backup", "--to", str(path), "--node", name, "--config", str(config.path)) == 0
                backups[name] = (path, known)
                assert path.stat().st_mode & 0o777 == 0o600
            for trader in traders:
                trader.stopping = True
        reported = capsys.readouterr()
        assert reported.err == ""

        leaders, before = backups[overview.leader.node]
        archive = open_archive(leaders)
        manifest = archive.manifest
        assert manifest.index >= before, "every order that was acknowledged before the backup began is in it"
        assert manifest.snapshots, "the log alone would prove little"
        assert manifest.log_first > 1, "and a log that begins with entry 1 would give the whole history"
        assert [name for name, _, _ in archive.part("history") if name.endswith(".sst")]
        for path, _ in backups.values():
            assert await run("verify", str(path)) == 0
        assert manifest.state_hash in capsys.readouterr().out

        # The running node's data directory gives the same state at the same index.
        source = str(config.node_dir(follower))
        assert await run("verify", source, "--to", str(manifest.index), "--every", "1000000", "--json") == 0
        last = json.loads(capsys.readouterr().out.splitlines()[-1])
        assert (last["index"], last["state_hash"]) == (manifest.index, manifest.state_hash)

        # Restore with a new name and new addresses, while the old cluster keeps running.
        elsewhere = moved(config, tmp_path / "new")
        target = tmp_path / "restored"
        assert await run("restore", str(leaders), "--config", str(elsewhere), "--to", str(target)) == 0
        reported = capsys.readouterr()
        assert manifest.state_hash in reported.out
        assert f") at entry {manifest.index}, state hash" in reported.out
        new = load_config(target / "cluster.toml", environ={})
        assert new.id != config.id
        histories = [history_of(new.node_dir(node.name)) for node in new.nodes]
        check_history(histories[0], traders, manifest.index)
        assert histories[0] == histories[1] == histories[2]
        async with LocalCluster(new) as restored:
            view = (await restored.wait_until_ready(60)).leader
            assert view is not None
            assert view.term > manifest.term
            for trader in traders:
                assert await trader.missing(new, manifest.index) == []
            async with StatusPoller(new) as observer:
                seen = await observer.look()
                assert not seen.disagreements
            async with TrioClient(urls(new), timeout_s=60, attempt_timeout_s=15) as client:
                await client.login(ADMIN_USERNAME, cluster.administrator_password)  # the old cluster's password
        assert await run("restore", str(leaders), "--config", str(elsewhere), "--to", str(target)) == 1
        assert "already exists" in capsys.readouterr().err
    old = history_of(config.node_dir(follower))
    assert old.keys() - histories[0].keys() == {key for key in old if tail_of(key)[0] > manifest.index}
    assert all(histories[0][key] == value for key, value in old.items() if key in histories[0])


@pytest.mark.integration
@pytest.mark.timeout(300)
async def test_point_in_time_restore_shows_the_earlier_state(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], administrator: Callable[[str | None], None]
) -> None:
    async with LocalCluster.temporary(tmp_path / "old", raft=RELAXED_TIMINGS) as cluster:
        config = cluster.config
        administrator(cluster.administrator_password)
        await cluster.wait_until_ready()
        trader = Trader(config, "ada")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trader.run)
            await enough([trader], 40)
            trader.stopping = True
        directory = tmp_path / "backups"
        directory.mkdir()
        assert await run("backup", "--to", str(directory), "--config", str(config.path)) == 0
    (path,) = directory.iterdir()
    (index, identifier), (later, after) = trader.acknowledged[20], trader.acknowledged[21]
    capsys.readouterr()
    assert await run("rewind", "--to", str(index), "--from", str(path), "--json", "--account", trader.account) == 0
    past = shown(capsys)
    assert past["index"] == index
    orders = {order["client_order_id"] for order in past["orders"]}
    assert identifier in orders
    assert after not in orders
    assert len(past["accounts"]) == 1
    assert {row["instrument_id"] for row in past["instruments"]} >= {COPPER}
    # A stopped node's data directory gives the same result.
    assert await run("rewind", "--to", str(index), "--config", str(config.path), "--json", "--show", "accounts") == 0
    again = shown(capsys)
    assert (again["state_hash"], again["accounts"]) == (past["state_hash"], past["accounts"])
    assert await run("rewind", "--to", str(index), "--from", str(path)) == 0
    assert trader.account in capsys.readouterr().out

    target = tmp_path / "restored"
    words = ["restore", str(path), "--config", str(config.path), "--to", str(target), "--until", str(index)]
    assert await run(*words) == 0
    assert past["state_hash"] in capsys.readouterr().out
    new = load_config(target / "cluster.toml", environ={})
    check_history(history_of(new.node_dir("n2")), [trader], index)
    async with LocalCluster(new) as restored:
        await restored.wait_until_ready(60)
        known = trader.acknowledged
        trader.acknowledged = [item for item in known if item[0] <= index]
        # The old cluster used the next order id at a later index, so the id is free in the restored cluster.
        assert len(trader.acknowledged) == 21
        assert await trader.missing(new, index) == []
        assert trader.acknowledged[-1][1] == after
    assert later > index


@pytest.mark.integration
async def test_old_cluster_rejects_a_restored_node(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], administrator: Callable[[str | None], None]
) -> None:
    async with LocalCluster.temporary(tmp_path / "old", raft=RELAXED_TIMINGS) as cluster:
        config = cluster.config
        administrator(cluster.administrator_password)
        await cluster.wait_until_ready()
        path = tmp_path / "backup.tar"
        assert await run("backup", "--to", str(path), "--config", str(config.path)) == 0
        assert await run("restore", str(path), "--config", str(config.path)) == 1
        assert "choose another id" in capsys.readouterr().err
        target = tmp_path / "restored"
        assert await run("restore", str(path), "--config", str(config.path), "--to", str(target)) == 0
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        follower = next(node.name for node in config.nodes if node.name != overview.leader.node)
        await cluster.stop(follower)
        restored_node = LocalCluster(load_config(target / "cluster.toml", environ={}))
        try:
            restored_node.start(follower)
            async with StatusPoller(config) as observer, StatusPoller(restored_node.config) as other:
                with trio.fail_after(100):
                    while (await other.look()).result_for(follower).view is None:  # noqa: ASYNC110 (another process)
                        await trio.sleep(0.1)
                await trio.sleep(1)  # long enough for several elections
                seen = await observer.look()
            assert "belongs to another cluster" in seen.result_for(follower).problem
            assert seen.leader is not None
            assert (seen.leader.node, seen.leader.term) == (overview.leader.node, overview.leader.term)
            async with StatusPoller(restored_node.config) as observer:
                view = (await observer.look()).result_for(follower).view
            assert view is not None
            assert view.leader is None
        finally:
            await restored_node.stop()
