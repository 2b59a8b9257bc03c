"""Backups and snapshots over REST: consistent during trading, restricted to administrators, and free of leaks."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
import trio

from node.backup.archive import BackupError, open_archive
from node.backup.rebuild import rebuild
from node.backup.sources import BackupSource
from node.backup.stream import Backups
from node.exchange.types import Role
from tests.api.exchange import COPPER, Exchange, Node, client, exchange

pytestmark = pytest.mark.integration


BACKUP = "/admin/cluster/backup"
SNAPSHOT = "/admin/cluster/snapshot"


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Exchange]:
    async with exchange(tmp_path / "nodes", count=3) as cluster:
        yield cluster


async def until(condition: Callable[[], bool]) -> None:
    with trio.fail_after(100):
        while not condition():  # noqa: ASYNC110 (what is awaited has no event)
            await trio.sleep(0.01)


def more_than(numbers: list[int], count: int) -> bool:
    return len(numbers) > count


async def trade(node: Node, user: str, account: str, acknowledged: list[int]) -> None:
    """Submit orders one by one, recording the log index of each acknowledged order."""
    async with client(node, user) as http:
        for number in range(10**6):
            body = {
                "account_id": account,
                "instrument_id": COPPER,
                "direction": "BUY",
                "offset": "OPEN",
                "volume": 1,
                "price": 65_000 + 10 * (number % 100),
            }
            reply = await http.post("/api/order/submit", json=body)
            if reply.status_code == 503:  # nodes in one process on busy cores sometimes miss heartbeats
                await trio.sleep(0.05)
                continue
            assert reply.status_code == 200, reply.text
            acknowledged.append(reply.json()["receipt"]["log_index"])


async def download(node: Node, user: str, path: Path) -> None:
    async with client(node, user) as http, http.stream("POST", BACKUP) as reply:
        assert reply.status_code == 200
        assert reply.headers["content-type"] == "application/x-tar"
        with path.open("wb") as file:
            async for chunk in reply.aiter_raw():
                file.write(chunk)


def held(node: Node) -> list[int]:
    assert node.replica._core is not None
    return node.replica._core._journal._held


async def made(cluster: Exchange, tmp_path: Path) -> Path:
    """Return a backup that has a snapshot and later log entries."""
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    trader, account = await leader.add_trader("alice", cash=1_000_000_000)
    acknowledged: list[int] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trade, leader, trader, account, acknowledged)
        await until(lambda: len(acknowledged) >= 20)
        async with client(leader, admin) as http:
            assert (await http.post(SNAPSHOT)).status_code == 200
        await until(lambda: len(acknowledged) >= 40)
        nursery.cancel_scope.cancel()
    await download(leader, admin, tmp_path / "backup.tar")
    return tmp_path / "backup.tar"


async def test_every_node_streams_a_consistent_backup_while_the_exchange_trades(
    cluster: Exchange, tmp_path: Path
) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    trader, account = await leader.add_trader("alice", cash=1_000_000_000)
    acknowledged: list[int] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trade, leader, trader, account, acknowledged)
        for round_number in range(2):
            for node in cluster.nodes.values():
                wanted = len(acknowledged) + 10
                await until(partial(more_than, acknowledged, wanted))
                known = acknowledged[-1] if node is leader else 0
                path = tmp_path / f"{node.name}-{round_number}.tar"
                await download(node, admin, path)
                archive = await trio.to_thread.run_sync(open_archive, path)
                manifest = archive.manifest
                assert manifest.index >= known, "what was acknowledged before is in it"
                assert (manifest.cluster, manifest.node) == ("test", node.name)
                assert len(manifest.snapshots) == round_number
                rebuilt = await trio.to_thread.run_sync(rebuild, BackupSource(archive), manifest.index)
                assert rebuilt.state_hash == manifest.state_hash
                assert node.hub.digests()[rebuilt.machine.index].hex() == manifest.state_hash
                assert held(node) == []
                async with client(node, admin) as http:
                    reply = await http.post(SNAPSHOT)
                    assert reply.json()["data"]["index"] >= manifest.index
        nursery.cancel_scope.cancel()


async def test_only_administrators_are_allowed(cluster: Exchange) -> None:
    leader = await cluster.leader()
    user, _ = await leader.add_trader("alice", role=Role.RISK_MANAGER)
    async with client(leader, user) as http:
        for path in (BACKUP, SNAPSHOT):
            reply = await http.post(path)
            assert (reply.status_code, reply.json()["error"]["code"]) == (403, 9006)
            assert (await http.post(path, headers={"Authorization": ""})).status_code == 401


async def test_a_disconnected_client_releases_all_resources(
    cluster: Exchange, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    begun = trio.Event()

    async def stuck(*_: object) -> bytes:
        begun.set()
        await trio.sleep_forever()
        raise AssertionError

    async with client(leader, admin) as other:
        # The streaming code is also imported in a thread, for requests outside the fast path.
        assert (await other.get("/livez", headers={"TE": "trailers"})).status_code == 200
    with monkeypatch.context() as patch:
        patch.setattr("node.backup.stream.trio.to_thread.run_sync", stuck)
        async with client(leader, admin) as other, trio.open_nursery() as nursery:
            nursery.start_soon(download, leader, admin, tmp_path / "backup.tar")
            await begun.wait()
            assert held(leader) == [0, 0]
            reply = await other.post(BACKUP)
            assert (reply.status_code, reply.json()["error"]["name"]) == (503, "OVERLOADED")
            nursery.cancel_scope.cancel()
        await until(lambda: not held(leader) and not leader.context.backups.streams.busy)


async def test_a_failure_in_the_middle_ends_the_connection_without_a_seal(
    cluster: Exchange, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    monkeypatch.setattr("node.backup.stream.SECONDS_MAX", -1)
    path = tmp_path / "backup.tar"
    with pytest.raises(Exception, match=r"incomplete|without|closed|peer"):
        await download(leader, admin, path)
    with pytest.raises(BackupError, match="the backup is incomplete"):
        open_archive(path)
    assert held(leader) == []


async def test_an_unchanged_state_is_not_snapshotted_again(cluster: Exchange) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    async with client(leader, admin) as http:
        first = (await http.post(SNAPSHOT)).json()["data"]
        again = (await http.post(SNAPSHOT)).json()["data"]
    assert first == again == {"node": leader.name, "index": first["index"]}


async def test_every_changed_byte_of_a_backup_is_detected(cluster: Exchange, tmp_path: Path) -> None:
    path = await made(cluster, tmp_path)
    whole = path.read_bytes()
    rng = random.Random(20_261_123)
    drawn = (rng.randrange(len(whole)) for _ in range(300))
    places = {*range(0, 1024, 7), *drawn, *range(len(whole) - 2048, len(whole), 11)}
    for place in sorted(places):
        data = bytearray(whole)
        data[place] ^= 1 << rng.randrange(8)
        path.write_bytes(data)
        with pytest.raises(BackupError):
            open_archive(path)
    for size in [0, 1, 511, 512, 1024, *(rng.randrange(len(whole)) for _ in range(100)), len(whole) - 1]:
        path.write_bytes(whole[:size])
        with pytest.raises(BackupError):
            open_archive(path)
    path.write_bytes(whole + b"\0")
    with pytest.raises(BackupError):
        open_archive(path)
    path.write_bytes(whole)
    open_archive(path)


async def test_a_damage_report_names_the_member_and_offset(cluster: Exchange, tmp_path: Path) -> None:
    path = await made(cluster, tmp_path)
    whole = path.read_bytes()
    archive = open_archive(path)
    for name, (offset, size) in archive._places.items():
        if name in ("manifest.json", "seal"):
            continue
        data = bytearray(whole)
        data[offset + size // 2] ^= 4
        path.write_bytes(data)
        with pytest.raises(
            BackupError, match=f"{name}, offset {offset} to {offset + size}: its content does not match"
        ):
            open_archive(path)


class Directory:
    """A backup part made of the files in a directory."""

    def __init__(self, name: str, path: Path) -> None:
        self.name = name
        self._path = path

    def open(self, stack: ExitStack) -> list[tuple[str, Path]]:
        stack.callback((self._path / "closed").touch)
        return [(f"some/{path.name}", path) for path in sorted(self._path.glob("*.table"))]


async def test_an_extra_part_is_streamed_and_released(cluster: Exchange, tmp_path: Path) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    tables = tmp_path / "tables"
    tables.mkdir()
    contents = {"1.table": b"", "2.table": b"x" * 700_000, "3.table": b"y" * 512}
    for name, data in contents.items():
        (tables / name).write_bytes(data)
    backups = leader.context.backups.streams
    assert isinstance(backups, Backups)
    backups._parts = [Directory("history", tables)]
    path = tmp_path / "backup.tar"
    await download(leader, admin, path)
    archive = open_archive(path)
    whole = path.read_bytes()
    found = {name: whole[offset : offset + size] for name, offset, size in archive.part("history")}
    assert found == {f"some/{name}": data for name, data in contents.items()}
    assert archive.manifest.parts == ["history"]
    assert (tables / "closed").exists()


async def test_the_log_can_be_read_from_any_entry_and_counts_as_no_backup(cluster: Exchange, tmp_path: Path) -> None:
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    async with client(leader, admin) as http:
        assert (await http.post(SNAPSHOT)).status_code == 200
        await leader.add_trader("alice", cash=1_000)

        async def manifest_from(first):
            reply = await http.post("/admin/cluster/log", params={"first": first})
            (tmp_path / "log.tar").write_bytes(reply.content)
            return open_archive(tmp_path / "log.tar").manifest

        whole = await manifest_from(0)
        assert (whole.log_first, whole.parts) == (whole.snapshots[-1].index + 1, [])
        tail = await manifest_from(whole.log_last)
        assert (tail.log_first, tail.snapshots) == (whole.log_last, [])
        beyond = await manifest_from(10**9)
        assert beyond.log_first > beyond.log_last
        assert (await http.post("/admin/cluster/log", params={"first": -1})).status_code == 400
    assert leader.context.backups.streams.newest_ns is None
    assert held(leader) == []


async def test_following_the_log_fills_neither_the_audit_trail_nor_a_nodes_output(cluster, caplog):
    leader = await cluster.leader()
    admin, _ = await leader.add_trader("root", role=Role.ADMIN)
    follower = next(node for node in cluster.nodes.values() if node is not leader)
    await until(lambda: admin in follower.context.machine.users)
    caplog.set_level("INFO", "api")
    for node in (leader, follower):
        async with client(node, admin) as http:
            for first in (0, 1, 2, 2):
                assert (await http.post("/admin/cluster/log", params={"first": first})).status_code == 200
    await leader.add_trader("later")  # the audit records precede this command
    async with client(leader, admin) as http:
        logs = (await http.get(f"/admin/audit/logs?user_id={admin}")).json()["data"]["logs"]
    assert [one["subject"] for one in logs if one["action"] == "log download"] == [leader.name]
    assert caplog.text.count(f"log download {follower.name}") == 1
    assert "streamed completely" not in caplog.text
