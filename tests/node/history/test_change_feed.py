"""The change feed against an oracle built from the log: every change once, in order, wherever it is read."""

from __future__ import annotations

import random
from contextlib import AsyncExitStack, asynccontextmanager
from decimal import Decimal

import msgspec
import pytest
import trio
import trio.testing

from api.base import change_ports
from api.base.change_ports import ChangeQuery, ChangesMissing, ChangesPruned, CursorDiverged
from api.base.ports import Requester
from api.server.spec.changes import Change
from chaos.checkers.change_oracle import ChangeOracle, difference
from node.exchange import codec, commands
from node.exchange.machine import Machine
from node.exchange.types import TimeCondition
from node.history import change_pages, change_waiters, past_changes, store
from node.history.change_feed import ChangeFeed
from storage import changes
from storage.changes import START, Entry
from tests.node.exchange.driver import OPEN, Driver, copper
from tests.node.exchange.stream import Stream
from tests.node.history.test_archiver import site

ALL = dict.fromkeys(change_ports.TABLES)
decode = msgspec.json.Decoder(float_hook=Decimal).decode


def random_log(seed):
    """Random commands over several days, first at an early rules level and then at the newest."""
    stream = Stream(seed)
    stream.run(400)
    stream.settle_a_day()
    stream.upgrade()
    for _ in range(3):
        stream.run(500)
        stream.settle_a_day()
    stream.run(200)
    return stream.log


def expected_of(log):
    machine, oracle = Machine(), ChangeOracle()
    found = []
    for index, time_ns, raws in log:
        results = machine.apply(index, time_ns, raws)
        found += oracle.changes(index, machine.time_ns, list(map(codec.decode_command, raws)), results)
    return found


@pytest.fixture(scope="module")
def log():
    return random_log(1)


@pytest.fixture(scope="module")
def expected(log):
    return expected_of(log)


class Node:
    def __init__(self, built):
        self.site = built
        self.history = built.history
        self.feed = ChangeFeed(built.machine, built.history, built.queries)
        self.queries = 0
        ask = built.queries.ask_process

        async def counted(*given):
            self.queries += 1
            return await ask(*given)

        built.queries.ask_process = counted

    def apply(self, log):
        for index, time_ns, raws in log:
            results = self.site.machine.apply(index, time_ns, raws)
            self.history.observe(index, self.site.machine.time_ns, raws, results)
            if index % 7 == 0:
                self.history.drain()
        self.history.drain()

    def forget_tail(self):
        self.history.tail.restart(self.history.index)

    async def page(self, after, selection=ALL, limit=1_000, **options):
        return await self.feed.read(after, ChangeQuery(Requester("u", True), limit, **options), lambda: selection)

    async def rest(self, after=START, selection=ALL, limit=1_000, **options):
        """Return the JSON of all changes after a cursor."""
        pieces = []
        while True:
            page = await self.page(after, selection, limit, **options)
            pieces += page.pieces
            after = page.last
            if not page.has_more:
                return b"[%b]" % b",".join(pieces)


@asynccontextmanager
async def node(root, log=()):
    async with site(root) as built:
        made = Node(built)
        made.apply(log)
        yield made


def selected(rows, selection):
    return [
        row
        for row in rows
        if row["table"] in selection
        and (selection[row["table"]] is None or row["account_id"] in selection[row["table"]])
    ]


def entry_of(row):
    return Entry(row["log_index"], row["timestamp"])


def random_selection(rng):
    accounts = rng.choice([None, [f"ACC_{number:08d}" for number in rng.sample(range(1, 12), 3)]])
    tables = rng.sample(changes.TABLES, rng.randint(2, len(changes.TABLES)))
    return {table.name: accounts if "account_id" in table.key else None for table in tables}


def test_the_api_knows_every_table_and_column():
    assert tuple(table.name for table in changes.TABLES) == change_ports.TABLES
    assert set(Change.__struct_fields__) == {"table"}.union(*(table.names for table in changes.TABLES))


async def test_the_tail_the_engine_and_the_archive_give_the_same_bytes(tmp_path, log, expected):
    async with node(tmp_path, log) as one:
        from_tail = await one.rest()
        assert one.queries == 0
        assert not difference(decode(from_tail), expected)
        assert {row["table"] for row in expected} >= ALL.keys() - {"order_fees"}
        assert any(row.get("request_id") for row in expected)
        assert any(row.get("event") == "EXISTING" for row in expected)
        one.forget_tail()
        assert await one.rest() == from_tail
        assert await one.site.archivist().once()
        assert await one.rest() == from_tail
        assert one.queries


@pytest.mark.parametrize("seed", [2, *(pytest.param(seed, marks=pytest.mark.integration) for seed in (3, 4, 5))])
async def test_consumers_get_each_change_once_through_failovers_restarts_and_archiving(tmp_path, seed, monkeypatch):
    monkeypatch.setattr(past_changes, "FILES_MAX", 3)
    monkeypatch.setattr(change_pages, "GROUP_ROWS", (3, 500)[seed % 2])
    rng = random.Random(seed)
    log = random_log(seed)
    expected = expected_of(log)
    selections = [ALL, *(random_selection(rng) for _ in range(4))]
    cursors = [START] * len(selections)
    copies = [[] for _ in selections]

    async def consume(leader, number):
        limit = rng.choice((1, 2, 7, 50, 300))
        page = await leader.page(cursors[number], selections[number], limit)
        rows = decode(b"[%b]" % b",".join(page.pieces))
        assert len(rows) == page.row_count
        assert sum(row["log_index"] < rows[-1]["log_index"] for row in rows) < limit
        copies[number] += rows
        cursors[number] = page.last
        so_far = [row for row in expected if row["log_index"] <= page.last[0]]
        assert not difference(copies[number], selected(so_far, selections[number]))
        return page.has_more

    async with AsyncExitStack() as stack:
        nodes = [await stack.enter_async_context(node(tmp_path / name)) for name in ("a", "b")]
        nodes[0].history.tail.bytes_max = 30_000
        steps = range(0, len(log), 40)
        for first in steps:
            for one in nodes:
                one.apply(log[first : first + 40])
            if first == steps[len(steps) // 2]:  # a crash, which loses the tail and the memtable
                nodes[1].history.close()
                nodes[1] = await stack.enter_async_context(node(tmp_path / "b", log[: first + 40]))
            if first == steps[len(steps) * 3 // 4]:
                assert await nodes[0].site.archivist().once()
            for number in range(len(selections)):
                for _ in range(rng.choice((0, 1, 1, 4)) if number < 4 else 0):  # the last consumer starts late
                    await consume(rng.choice(nodes), number)
        for number, selection in enumerate(selections):
            while await consume(rng.choice(nodes), number):
                pass
            assert not difference(copies[number], selected(expected, selection))
        assert nodes[0].history.tail.bytes <= 30_000


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.integration) for seed in (2, 3, 4))])
async def test_waiting_consumers_get_each_change_once_and_without_delay(tmp_path, log, expected, seed, monkeypatch):
    """Some waits time out, and some last for ever. The log goes on while pages are built."""
    monkeypatch.setattr(change_pages, "GROUP_ROWS", 5)
    monkeypatch.setattr(change_pages, "SLICE_S", 0)
    rng = random.Random(seed)
    selections = [ALL, *(random_selection(rng) for _ in range(9))]
    copies = [[] for _ in selections]

    async def follow(selection, copy):
        cursor = START
        while True:
            page = await one.page(cursor, selection, rng.choice((1, 7, 300)), wait_s=rng.choice((0.001, 600)))
            copy += decode(b"[%b]" % b",".join(page.pieces))
            assert page.last >= cursor
            cursor = page.last

    async with node(tmp_path) as one, trio.open_nursery() as nursery:
        for pair in zip(selections, copies, strict=True):
            nursery.start_soon(follow, *pair)
        first = 0
        while first < len(log):
            last = first + rng.choice((1, 1, 2, 30))
            one.apply(log[first:last])
            first = last
            for _ in range(rng.choice((0, 1, 3, 10))):
                await trio.lowlevel.checkpoint()
            if rng.random() < 0.1 or first >= len(log):
                await trio.testing.wait_all_tasks_blocked()
                so_far = [row for row in expected if row["log_index"] <= one.history.index]
                for selection, copy in zip(selections, copies, strict=True):
                    assert not difference(copy, selected(so_far, selection))
        nursery.cancel_scope.cancel()


async def test_a_waiting_consumer_gets_the_rows_of_an_account_that_it_gains(tmp_path, log, expected, monkeypatch):
    monkeypatch.setattr(change_waiters, "RECHECK_S", 0.01)
    account_id = next(row for row in expected if row["table"] == "fills")["account_id"]
    selection = {"fills": []}
    query = ChangeQuery(Requester("u", True), 20_000, wait_s=60)

    async def trade_and_grant():
        await trio.testing.wait_all_tasks_blocked()
        one.apply(log)
        selection["fills"] = [account_id]

    async with node(tmp_path) as one, trio.open_nursery() as nursery:
        nursery.start_soon(trade_and_grant)
        page = await one.feed.read(START, query, selection.copy)
    assert not difference(decode(b"[%b]" % b",".join(page.pieces)), selected(expected, selection))


async def test_a_waiting_consumer_hears_of_the_entries_that_a_snapshot_skips(tmp_path, log):
    async def install_snapshot():
        await trio.testing.wait_all_tasks_blocked()
        for entry in log[100:200]:
            one.site.machine.apply(*entry)
        one.history.begin()
        one.apply(log[200:])

    async with node(tmp_path, log[:100]) as one, trio.open_nursery() as nursery:
        cursor = (await one.page(START, limit=20_000)).last
        nursery.start_soon(install_snapshot)
        with pytest.raises(ChangesMissing):
            await one.page(cursor, wait_s=60)


@pytest.mark.parametrize("asks_first", [True, False])
async def test_a_quiet_node_gathers_no_batch_while_a_consumer_waits(tmp_path, log, expected, asks_first, monkeypatch):
    monkeypatch.setattr(store, "GATHER_S", 600)
    monkeypatch.setattr(store, "NEARLY_GATHERED_S", 600)
    index = expected[0]["log_index"]

    async def apply():
        if asks_first:
            await trio.testing.wait_all_tasks_blocked()
        _, time_ns, raws = next(entry for entry in log if entry[0] == index)
        results = one.site.machine.apply(index, time_ns, raws)
        one.history.observe(index, one.site.machine.time_ns, raws, results)

    async with node(tmp_path, [entry for entry in log if entry[0] < index]) as one, trio.open_nursery() as nursery:
        nursery.start_soon(one.history.run)
        nursery.start_soon(apply)
        if not asks_first:
            await trio.testing.wait_all_tasks_blocked()
        assert (await one.page(START, wait_s=60)).row_count
        nursery.cancel_scope.cancel()


async def test_a_page_decodes_few_more_rows_than_it_has(tmp_path, monkeypatch):
    driver = Driver(copper())
    order = commands.PlaceOrder(
        driver.account(10**9), "SHFE.cu2701", 1, OPEN, 1, 0, 6_900, time_condition=TimeCondition.IOC
    )
    log = [(index, time_ns, [raw]) for index, time_ns, raw in driver.log]
    index, time_ns, _ = log[-1]
    batches = [(index + number, time_ns + number, [codec.encode_command(order)] * 200) for number in range(1, 15)]
    decoded = []
    from_stored = changes.from_stored

    def counted(stored):
        rows = from_stored(stored)
        decoded.append(len(rows))
        return rows

    monkeypatch.setattr(changes, "from_stored", counted)
    async with node(tmp_path, log + batches) as one:
        page = await one.page(START, {"orders": None}, limit=300)
        assert (page.row_count, page.has_more) == (400, True)
        assert sum(decoded) <= 800
        assert (await one.page(page.last, {"orders": None}, limit=20_000)).row_count == 13 * 400
        assert max(decoded) <= 1_600


async def test_a_waiting_consumer_needs_one_query_after_a_restart_and_then_none(tmp_path, log, expected):
    fill = [row for row in expected if row["table"] == "fills"][-1]
    before = [entry for entry in log if entry[0] < fill["log_index"]]
    cursor = entry_of([row for row in expected if row["log_index"] < fill["log_index"]][-1])
    async with node(tmp_path, before) as one:
        one.forget_tail()
        for _ in range(3):
            assert (await one.page(cursor, wait_s=0.01)).last == cursor
        pages = []

        async def wait():
            pages.append(await one.page(cursor, {"fills": [fill["account_id"]]}, wait_s=600))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await trio.testing.wait_all_tasks_blocked()
            assert one.history.tail.waiters
            one.apply(log[len(before) :])
        assert pages[0].row_count
        assert (one.queries, len(one.history.tail.waiters)) == (1, 0)


async def test_a_cursor_survives_a_restore_only_if_its_entry_does(tmp_path, log, expected):
    kept = log[: len(log) // 2]
    end = kept[-1][0]
    lost = sorted({entry_of(row) for row in expected if row["log_index"] > end})
    deposit = [codec.encode_command(commands.Deposit(f"ACC_{number:08d}", 1)) for number in range(1, 9)]
    other = [(index, log[-1][1] + index, deposit) for index in range(end + 2, lost[10].log_index, 2)]
    last = entry_of([row for row in expected if row["log_index"] <= end][-1])
    async with node(tmp_path, kept + other) as one:
        for _ in ("with the tail", "without it"):
            for cursor in lost[:14]:
                with pytest.raises(CursorDiverged):
                    await one.page(cursor, skips_pruned=True, skips_missing=True)
            after = [row for row in expected_of(kept + other) if row["log_index"] > end]
            assert after
            assert not difference(decode(await one.rest(last)), after)
            one.forget_tail()


async def test_pruned_and_missing_rows_are_never_skipped_silently(tmp_path, log, monkeypatch):
    monkeypatch.setattr(past_changes, "FILES_MAX", 1_000)  # so that one page reaches the gap
    async with node(tmp_path, log) as one:
        rows = decode(await one.rest())
        one.forget_tail()
        await one.site.archivist().once()
        archive = one.history.archive
        first, second = sorted(archive.days("orders"))[:2]
        of_first = [row for row in rows if (row["table"], row["trading_day"]) == ("orders", first)]
        later = next(row for row in rows if row["trading_day"] > first)
        archive.drop("orders", first)
        for cursor in (START, entry_of(of_first[0]), entry_of(of_first[len(of_first) // 2])):
            with pytest.raises(ChangesPruned):
                await one.page(cursor)
        assert decode(await one.rest(selection={"funds": None})) == selected(rows, {"funds": None})
        assert decode(await one.rest(skips_pruned=True)) == [row for row in rows if row not in of_first]
        cursor = entry_of(next(row for row in rows if row["trading_day"] == second))
        assert decode(await one.rest(cursor)) == [row for row in rows if row["log_index"] > cursor.log_index]

        day = max(archive.days("fills"))
        archive.path("fills", day).write_bytes(b"damaged")
        await one.site.queries.close()  # the worker has cached the intact file
        gap = archive.days("fills")[day]
        cursor = entry_of(later)
        assert cursor.log_index < gap.first_index
        page = await one.page(cursor, limit=20_000)
        assert page.has_more
        before = [row for row in rows if cursor.log_index < row["log_index"] < gap.first_index]
        assert decode(b"[%b]" % b",".join(page.pieces)) == before
        with pytest.raises(ChangesMissing):
            await one.page(page.last)
        left = [row for row in rows if row["log_index"] >= gap.first_index]
        found = decode(await one.rest(page.last, skips_missing=True))
        assert found == [row for row in left if (row["table"], row["trading_day"]) != ("fills", day)]


async def test_a_node_that_installed_a_snapshot_reports_the_skipped_entries(tmp_path, log, expected):
    async with node(tmp_path, log[:100]) as one:
        cursor = (await one.page(START, limit=20_000)).last
        for entry in log[100:200]:
            one.site.machine.apply(*entry)
        one.history.begin()
        skipped = entry_of([row for row in expected if row["log_index"] < log[199][0]][-1])
        for after in (cursor, skipped):
            with pytest.raises(ChangesMissing):
                await one.page(after)


async def test_a_recorder_that_starts_from_a_snapshot_knows_the_owners_of_accounts(tmp_path, log, expected):
    async with node(tmp_path) as one:
        for entry in log[:100]:
            one.site.machine.apply(*entry)
        one.history.begin()
        one.apply(log[100:])
        found = decode(await one.rest(selection={"accounts": None}, skips_missing=True))
    wanted = [row for row in selected(expected, {"accounts": None}) if row["log_index"] >= log[100][0]]
    assert not difference(found, wanted)
