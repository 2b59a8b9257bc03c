"""Scheduled backups: one node at a time makes them, another takes over on failure, and each is read back."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest
import trio

from api.base.ports import MemberRules
from node.backup import scheduler
from node.backup.archive import BackupError, open_archive
from node.backup.identity import exchange_of
from node.backup.scheduler import BackupScheduler
from node.backup.stores import DirectoryStore, backups_in, marker_of, name_of
from node.backup.stream import BackupFailed
from node.exchange.commands import RegisterUser
from node.host.config.loader import load_config
from qaexchange.bodies.admin.cluster import ScheduledBackups
from tests.api.exchange import Exchange, exchange
from tests.node.backup.exchanges import History
from tests.node.backup.running import until

pytestmark = pytest.mark.integration


NODES = "".join(
    f'[[nodes]]\nname = "n{n}"\nraft = "127.0.0.1:{7100 + n}"\napi = "127.0.0.1:{8100 + n}"\n' for n in (1, 2, 3)
)
HOUR_NS = 3_600 * 10**9


class Shift:
    """The backup schedulers of a cluster, run one after another."""

    def __init__(self, cluster: Exchange, directory: Path) -> None:
        self.cluster = cluster
        self.later_ns = 0
        self.place = directory / "there"
        self.file = directory / "cluster.toml"
        self.schedule('to = "there"\nevery_minutes = 60\nkeep_last = 2')
        self.keepers = {name: self._start(name, self.file) for name in cluster.nodes}

    def _start(self, name: str, file: Path) -> BackupScheduler:
        node = self.cluster.nodes[name]
        return BackupScheduler(
            name,
            load_config(file, {}),
            node.context.backups.streams,
            node.replica,
            self._asked_by(name),
            self._now_ns,
            partial(exchange_of, node.context.machine),
        )

    def restart(self, name: str, to: str) -> None:
        """Replace a scheduler with one that has its own cluster.toml, and stores its backups in `to`."""
        file = self.file.with_name(f"{name}.toml")
        file.write_text(self.file.read_text().replace('"there"', f'"{to}"'))
        file.with_name(to).mkdir(exist_ok=True)
        self.keepers[name] = self._start(name, file)

    def schedule(self, text: str) -> None:
        self.file.write_text(f'[cluster]\nid = "test"\n{NODES}[backup]\n{text}\n')

    def _now_ns(self) -> int:
        return self.cluster.nodes["n1"].clock.wall_ns() + self.later_ns

    def _asked_by(self, name: str):
        async def ask() -> list[MemberRules]:
            return [
                MemberRules(
                    other, leads=self.cluster.nodes[other].replica.status().role == "leader", backups=one.status()
                )
                for other, one in self.keepers.items()
                if other != name
            ]

        return ask

    async def look(self) -> list[str]:
        """Run each scheduler once, and return the nodes that made a backup."""
        await until(lambda: all(node.replica.status().is_current for node in self.cluster.nodes.values()))
        before = set(self.made())
        for one in self.keepers.values():
            await one.look()
        return [name.split("-")[2] for name in self.made() if name not in before]

    def made(self) -> list[str]:
        return [one.name for one in backups_in(DirectoryStore(self.place), "test")] if self.place.exists() else []


@pytest.fixture
async def shift(tmp_path: Path) -> AsyncIterator[Shift]:
    async with exchange(tmp_path / "nodes", 3) as cluster:
        await (await cluster.begin()).apply(RegisterUser("ada", "hash"))
        await cluster.followers()
        with trio.fail_after(60):
            while not all(node.context.machine.users for node in cluster.nodes.values()):  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.01)
        shift = Shift(cluster, tmp_path)
        assert await shift.look() == []  # the first round only discovers the members
        yield shift


async def test_one_follower_makes_a_due_backup_and_old_ones_are_deleted(shift: Shift) -> None:
    shift.place.mkdir()
    ahead = shift.place / name_of("test", "n1", 1, shift.cluster.nodes["n1"].clock.wall_ns() + 99 * HOUR_NS)
    ahead.touch()  # as if made by a node with a wrong clock
    leader = (await shift.cluster.leader()).name
    first = min(set(shift.keepers) - {leader})
    assert await shift.look() == [first]
    ahead.unlink()
    archive = open_archive(shift.place / shift.made()[0])
    assert (archive.manifest.cluster, archive.manifest.node) == ("test", first)
    assert await shift.look() == []  # none is due
    assert all(one.now is not None and one.now.newest_ns for one in shift.keepers.values())
    shift.later_ns += 2 * HOUR_NS
    assert await shift.look() == [first]

    await shift.cluster.nodes[leader].replica.transfer(first)  # the leader leaves backups to followers
    with trio.fail_after(60):
        while (await shift.cluster.leader()).name != first:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.01)
    shift.later_ns += 2 * HOUR_NS
    before = shift.made()
    assert await shift.look() == [min(set(shift.keepers) - {first})]
    assert shift.made()[1:] == before[:1]  # two are kept
    assert sorted(path.name for path in shift.place.glob(".*")) == sorted(map(marker_of, shift.made()))


async def test_only_the_backups_of_this_exchange_are_counted_and_deleted(
    shift: Shift, caplog: pytest.LogCaptureFixture
) -> None:
    shift.place.mkdir()
    (maker,) = await shift.look()
    (own,) = backups_in(DirectoryStore(shift.place), "test")
    older = name_of("test", maker, own.entry, own.made_ns)  # as release 0.10.0 names it
    (shift.place / own.name).rename(shift.place / older)
    (shift.place / marker_of(own.name)).rename(shift.place / marker_of(older))
    foreign: set[str] = set()
    for _ in range(2):
        shift.later_ns += 2 * HOUR_NS
        other = History(shift._now_ns() - 11 * 60 * 10**9, cluster="test")
        foreign |= {other.back_up(DirectoryStore(shift.place), 10, identified=named) for named in (True, False)}
        assert older in shift.made()
        assert await shift.look() == [maker]
    assert foreign < set(shift.made()) and older not in shift.made()
    assert len(shift.made()) == len(foreign) + 2
    assert "backups of other exchanges" in caplog.text


class Broken:
    """A backup source that fails."""

    busy = False

    @asynccontextmanager
    async def open(self, *, record: bool = True) -> AsyncIterator[AsyncIterator[bytes]]:
        async def pieces() -> AsyncIterator[bytes]:
            yield b"the beginning"
            raise BackupFailed("no sound snapshot")

        yield pieces()


async def test_another_node_takes_over_when_one_fails(shift: Shift, caplog: pytest.LogCaptureFixture) -> None:
    shift.place.mkdir()
    first, second = sorted(set(shift.keepers) - {(await shift.cluster.leader()).name})
    shift.keepers[first]._backups = Broken()
    made = await shift.look() + await shift.look()
    assert made == [second]
    assert not list(shift.place.glob("*.part"))  # the failed attempt left no file
    assert "to=there why=no sound snapshot" in " ".join(map(str, _pairs(caplog)))
    await shift.look()
    assert [one.now.problem for one in shift.keepers.values() if one.now is not None] == [None] * 3


async def test_a_missing_directory_is_reported_until_fixed_and_the_schedule_is_reloaded(shift: Shift) -> None:
    assert await shift.look() == []
    assert all("does not exist; create or mount it" in str(one.now) for one in shift.keepers.values())
    shift.place.mkdir()
    assert len(await shift.look()) == 1
    shift.schedule("")
    await shift.look()
    assert [one.now for one in shift.keepers.values()] == [None] * 3


async def test_a_backup_corrupted_in_storage_does_not_count(shift: Shift, monkeypatch: pytest.MonkeyPatch) -> None:
    shift.place.mkdir()
    read = DirectoryStore.read

    def rotten(store: DirectoryStore, name: str) -> Iterator[bytes]:
        first, *rest = read(store, name)
        yield first[:100] + bytes([first[100] ^ 1]) + first[101:]
        yield from rest

    monkeypatch.setattr(DirectoryStore, "read", rotten)
    assert await shift.look() == []
    assert "read back and differs from what was written; the damaged backup was deleted" in str(
        [one.now for one in shift.keepers.values()]
    )


def _raising(error: Exception):
    def fail(*_: object) -> None:
        raise error

    return fail


async def test_a_backup_counts_only_after_its_read_back(shift: Shift, monkeypatch: pytest.MonkeyPatch) -> None:
    shift.place.mkdir()
    monkeypatch.setattr(scheduler, "RETRY_S", 0.0)
    with monkeypatch.context() as patch:
        patch.setattr(DirectoryStore, "read", _raising(BackupError("403 AccessDenied")))
        for _ in range(5):
            await shift.look()
    assert [one.now for one in shift.keepers.values()] == [ScheduledBackups(problem="403 AccessDenied")] * 3
    assert [node.context.backups.streams.newest_ns for node in shift.cluster.nodes.values()] == [None] * 3
    assert len(shift.made()) == 3  # one upload per node, however often it retries

    assert await shift.look() + await shift.look() == []
    (verified,) = [one for one in backups_in(DirectoryStore(shift.place), "test") if one.verified]
    assert [one.now for one in shift.keepers.values()] == [ScheduledBackups(newest_ns=verified.made_ns)] * 3


async def test_an_unexpected_exception_is_a_reported_failure(shift: Shift, monkeypatch: pytest.MonkeyPatch) -> None:
    shift.place.mkdir()
    monkeypatch.setattr(DirectoryStore, "writer", _raising(KeyError("a secret")))
    for _ in range(3):
        assert await shift.look() == []
    for name, one in shift.keepers.items():
        assert one.now == ScheduledBackups(problem=f"unexpected KeyError; see the log of {name}")


async def test_a_refused_cleanup_does_not_fail_the_backup(
    shift: Shift, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    shift.place.mkdir()
    for method in ("clean", "delete"):
        monkeypatch.setattr(DirectoryStore, method, _raising(BackupError("403 AccessDenied")))
    for _ in range(3):
        shift.later_ns += 2 * HOUR_NS
        assert len(await shift.look()) == 1
    assert [one.now.problem for one in shift.keepers.values()] == [None] * 3
    assert "could not remove interrupted uploads" in caplog.text
    assert "could not delete an old backup" in caplog.text


def _pairs(caplog: pytest.LogCaptureFixture) -> Iterator[str]:
    for record in caplog.records:
        yield " ".join(f"{key}={value}" for key, value in getattr(record, "fields", {}).items())


async def test_nodes_with_different_directories_each_make_backups(shift: Shift) -> None:
    for name in shift.keepers:
        shift.restart(name, f"disk-{name}")
    for count in (1, 2):
        for _ in range(4):
            await shift.look()
        assert [len(list(disk.glob("*.tar"))) for disk in shift.file.parent.glob("disk-*")] == [count] * 3
        assert not any(one.status().problem for one in shift.keepers.values())
        shift.later_ns += 2 * HOUR_NS


async def test_a_rolling_restart_fills_the_new_store(shift: Shift) -> None:
    shift.place.mkdir()
    await shift.look()
    shift.place = shift.place.with_name("new")
    for name in shift.keepers:
        shift.restart(name, "new")
        for _ in range(3):
            await shift.look()
        assert len(shift.made()) == 1


async def test_a_restart_causes_no_extra_backup(shift: Shift) -> None:
    for name in shift.keepers:
        shift.restart(name, f"disk-{name}")
    for name in shift.keepers:
        for _ in range(3):
            await shift.look()
        shift.restart(name, f"disk-{name}")
    assert len(list(shift.file.parent.glob("disk-*/*.tar"))) == 3
