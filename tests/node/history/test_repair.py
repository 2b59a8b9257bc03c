"""A node fetches missing history from a peer's API."""

from __future__ import annotations

import errno
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest
import trio

from api.access.identity import node_tokens
from consensus.ports import Member
from node.exchange.machine import Machine
from node.exchange.types import Role
from node.history.repair import HistoryRepairer
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import history
from storage.archive import Archive, Day, digest_of
from storage.engine import manifest
from storage.engine.sstable import table_path
from storage.errors import DamagedHistory, WriteFailed
from storage.keys import after
from tests.api.exchange import KEYS, Node, client, exchange

DAY = 20_261_120
NOBODY = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # trusts no certificate; these servers use plain HTTP
Rows = list[tuple[bytes, bytes]]


def rows_of(of: History) -> Rows:
    of.drain()
    with of.lsm.view() as view:
        return [row for table in history.TABLES for row in view.scan(table.prefix(), after(table.prefix()))]


def opened(directory: Path) -> History:
    made = History(directory, Machine(), Candles(), Quotes())
    made.open()
    return made


def member(node: Node) -> Member:
    return Member(node.name, "127.0.0.1", 1, node.url)


def make_repairer(of: History, *others: Node, name: str = "n1") -> HistoryRepairer:
    for other in others:
        if not other.ended.is_set():
            other.applied.history.drain()  # a peer responds with 503 until it has stored the requested rows

    def token() -> str:
        return node_tokens.issue(KEYS, cluster="test", node=name, now_s=others[0].clock.wall_ns() / 1e9)

    return HistoryRepairer(of, lambda: [member(other) for other in others], token, NOBODY)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "other").mkdir()
    return tmp_path / "other" / "history"


@pytest.mark.integration
async def test_rows_lost_to_a_snapshot_or_a_bit_flip_are_fetched_from_a_peer(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        for trader in range(5):
            await node.add_trader(f"trader{trader}")
        expected = rows_of(node.applied.history)
        with closing(opened(site)) as ours:
            ours.lsm.skip(node.machine.index)
            assert rows_of(ours) == []
            repairer = make_repairer(ours, node)
            assert repairer.waits()
            await repairer.once()
            assert (rows_of(ours), ours.missing()) == (expected, [])
            assert not repairer.waits()
        state = manifest.load(site / manifest.NAME)
        assert state is not None
        (table,) = state.tables()
        path = table_path(site, table.number)
        damaged = bytearray(path.read_bytes())
        damaged[20] ^= 1
        path.write_bytes(damaged)
        with closing(opened(site)) as ours:
            with pytest.raises(DamagedHistory) as found:
                sum(ours.lsm.verify())
            ours.repair(found.value.path)
            assert rows_of(ours) != expected
            await make_repairer(ours, node).once()
            assert (rows_of(ours), ours.missing()) == (expected, [])


async def test_rows_lost_on_all_nodes_stay_reported_and_do_not_block_archiving(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        node.applied.history.drain()
        node.applied.history.lsm.skip(node.machine.index + 10)
        with closing(opened(site)) as ours:
            ours.lsm.skip(node.machine.index + 5)
            repairer = make_repairer(ours, node)
            while repairer.waits():
                await repairer.once()
            (named,), (theirs,) = ours.missing(), node.applied.history.missing()
            assert (named.first_index, named.last_index) == (theirs.first_index, node.machine.index + 5)


async def test_rows_around_an_unrecoverable_range_are_fetched(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        theirs = node.applied.history
        theirs.drain()
        lost = node.machine.index + 2
        theirs.lsm.skip(lost)  # as on all nodes of a cluster restored from a backup
        theirs._rows.open(lost)
        for trader in range(3):
            await node.add_trader(f"trader{trader}")
        expected = rows_of(theirs)
        assert expected
        with closing(opened(site)) as ours:
            ours.lsm.skip(node.machine.index)
            repairer = make_repairer(ours, node)
            while repairer.waits():
                await repairer.once()
            assert (rows_of(ours), ours.missing()) == (expected, theirs.missing())


@pytest.mark.integration
async def test_repair_survives_a_full_disk(tmp_path: Path, site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.history.repair.RETRY_S", 0.01)
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        expected = rows_of(node.applied.history)
        with closing(opened(site)) as ours:
            ours.lsm.skip(node.machine.index)
            fill, full = ours.lsm.fill, [WriteFailed(site, "write", OSError(errno.ENOSPC, "No space left on device"))]

            def fill_later(*args: Any) -> int:
                if full:
                    raise full.pop()
                return fill(*args)

            monkeypatch.setattr(ours.lsm, "fill", fill_later)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(make_repairer(ours, node).run)
                while ours.missing():  # noqa: ASYNC110 (a thread fills it)
                    await trio.sleep(0.01)
                nursery.cancel_scope.cancel()
            assert rows_of(ours) == expected


async def test_repair_waits_while_no_peer_responds(tmp_path: Path, site: Path) -> None:
    with closing(opened(site)) as ours:
        ours.lsm.skip(7)
        repairer = HistoryRepairer(
            ours, lambda: [Member("n2", "127.0.0.1", 1, "http://127.0.0.1:1")], lambda: "", NOBODY
        )
        await repairer.once()
        assert repairer.waits()
        alone = HistoryRepairer(ours, list, lambda: "", NOBODY)
        await alone.once()
        assert not alone.waits()


def archived(archive: Archive, content: bytes) -> Path:
    path = archive.path("trades", DAY)
    path.write_bytes(content)
    archive.add("trades", DAY, Day(1, len(content), digest_of(path), 1, 1))
    return path


async def test_a_damaged_archived_day_is_replaced_by_another_nodes_file(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        archived(node.applied.history.archive, b"their file")
        with closing(opened(site)) as ours:
            path = archived(ours.archive, b"our file")
            ours.repair(path)
            assert ours.missing() == []  # the file is intact
            path.write_bytes(b"our fi1e")
            ours.repair(path)
            (lost,) = ours.missing()
            assert lost.meets(history.TRADES.prefix(DAY), None)
            assert ours.archive.files() == {"trades": {DAY: None}}
            await make_repairer(ours, node).once()
            assert ours.missing() == []
            assert path.read_bytes() == b"their file"


async def test_an_unrecoverable_day_does_not_block_archiving_other_days(site: Path) -> None:
    with closing(opened(site)) as ours:
        archived(ours.archive, b"our file").write_bytes(b"our fi1e")
        ours.repair(ours.archive.path("trades", DAY))
        alone = HistoryRepairer(ours, list, lambda: "", NOBODY)
        await alone.once()
        assert ours.missing()
        assert not alone.waits()


async def test_days_archived_on_the_peer_are_fetched_as_files(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        expected = rows_of(node.applied.history)
        archived(node.applied.history.archive, b"an old day")
        with closing(opened(site)) as ours:
            ours.lsm.skip(node.machine.index)
            await make_repairer(ours, node).once()
            assert ours.archive.path("trades", DAY).read_bytes() == b"an old day"
            assert (rows_of(ours), ours.missing()) == (expected, [])


async def test_a_pruned_day_is_not_fetched_back(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        archived(node.applied.history.archive, b"an old day")
        with closing(opened(site)) as ours:
            path = archived(ours.archive, b"an old day")
            ours.archive.drop("trades", DAY)
            ours.lsm.skip(node.machine.index)
            await make_repairer(ours, node).once()
            assert (path.exists(), ours.missing(), ours.archive.pruned()) == (False, [], {"trades": [DAY]})


@pytest.mark.integration
@pytest.mark.parametrize("third_node_has_it", [True, False])
async def test_a_new_node_learns_of_days_that_its_source_pruned(
    tmp_path: Path, site: Path, third_node_has_it: bool
) -> None:
    async with exchange(tmp_path, 3) as cluster:
        await cluster.begin()
        source, (third, *_) = await cluster.leader(), await cluster.followers()
        source.applied.history.archive.drop("trades", DAY)
        if third_node_has_it:
            archived(third.applied.history.archive, b"an old day")
        with closing(opened(site)) as ours:
            ours.lsm.skip(source.machine.index)
            await make_repairer(ours, source, third).once()
            assert ours.missing() == []
            assert ours.archive.path("trades", DAY).exists() == third_node_has_it
            assert ours.archive.pruned() == ({} if third_node_has_it else {"trades": [DAY]})


async def test_only_members_can_fetch_rows(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=Role.ADMIN)
        node.applied.history.drain()
        now_s = node.clock.wall_ns() / 1e9
        body = {"start": "", "end": None, "first_index": 1, "last_index": 1}
        good = node_tokens.issue(KEYS, cluster="test", node="n1", now_s=now_s)
        bad = {
            "none": "x",
            "an administrator": node.token(admin),
            "no member": node_tokens.issue(KEYS, cluster="test", node="n9", now_s=now_s),
            "another cluster": node_tokens.issue(KEYS, cluster="other", node="n1", now_s=now_s),
            "expired": node_tokens.issue(KEYS, cluster="test", node="n1", now_s=now_s - 1_000),
        }
        async with client(node) as http:
            for path, asked in (("rows", body), ("day", {"table": "trades", "trading_day": DAY})):
                for name, token in bad.items():
                    headers = {"Authorization": f"Bearer {token}"}
                    answer = await http.post(f"/admin/history/{path}", json=asked, headers=headers)
                    assert answer.status_code == httpx.codes.UNAUTHORIZED, name
            headers = {"Authorization": f"Bearer {good}"}
            assert (await http.post("/admin/history/rows", json=body, headers=headers)).status_code == httpx.codes.OK
            assert (await http.get("/api/auth/me", headers=headers)).status_code == httpx.codes.UNAUTHORIZED
            for wrong in ({"start": "xy"}, {"end": 1}, {"first_index": -1}, {"more": 1}):
                answer = await http.post("/admin/history/rows", json=body | wrong, headers=headers)
                assert answer.status_code == httpx.codes.BAD_REQUEST
                assert next(iter(wrong)) in msgspec.json.decode(answer.content)["error"]["message"]


@pytest.mark.integration
async def test_a_node_reports_which_peers_may_have_its_missing_rows(tmp_path: Path, site: Path) -> None:
    async with exchange(tmp_path, 3) as cluster:
        await cluster.begin()
        without, (down, _) = await cluster.leader(), await cluster.followers()
        theirs = without.applied.history
        theirs.drain()
        first = theirs.index
        await cluster.stop(down.name)
        theirs.lsm.skip(first + 100)
        with closing(opened(site)) as ours:
            ours.lsm.apply(first, [])
            ours.lsm.skip(first + 100)
            cut_off = make_repairer(ours, down)
            await cut_off.once()
            assert (cut_off.fetching(), cut_off.sources()) == (True, [down.name])

            repairer, members = make_repairer(ours, without), [member(without), member(down)]
            repairer._others = members.copy
            assert (repairer.fetching(), repairer.sources()) == (True, sorted([without.name, down.name]))
            await repairer.once()
            assert (repairer.fetching(), repairer.sources()) == (False, [down.name])

            members.pop()  # before it left, it may have given its rows to the other peer
            assert repairer.sources() == [without.name]
            await repairer.once()
            assert (repairer.fetching(), repairer.sources()) == (False, [])


async def test_a_peer_that_keeps_responding_with_errors_is_not_waited_for(
    tmp_path: Path, site: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        with closing(opened(site)) as ours:
            ours.lsm.skip(100)
            repairer = HistoryRepairer(ours, lambda: [member(node)], lambda: "expired", NOBODY)
            await repairer.once()
            assert repairer.fetching()
            monkeypatch.setattr("node.history.repair.FAILING_S", 0.0, raising=False)
            await repairer.once()
            assert (repairer.fetching(), repairer.sources(), repairer.waits()) == (False, ["n1"], True)


@pytest.mark.integration
@pytest.mark.parametrize("pruned", [True, False])
async def test_a_peer_may_have_a_damaged_day_unless_it_pruned_it(tmp_path: Path, site: Path, pruned: bool) -> None:
    async with exchange(tmp_path) as cluster:
        node = cluster.nodes["n1"]
        if pruned:
            node.applied.history.archive.drop("trades", DAY)
        with closing(opened(site)) as ours:
            archived(ours.archive, b"our file").write_bytes(b"our fi1e")
            ours.repair(ours.archive.path("trades", DAY))
            repairer = make_repairer(ours, node)
            await repairer.once()
            assert (repairer.fetching(), repairer.sources()) == (False, [] if pruned else ["n1"])
