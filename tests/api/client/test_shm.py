"""Shared-memory market data matches the socket's, despite failures of the node, the file or the reader."""

from __future__ import annotations

import os
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest
import trio

from api.access.limits import defaults
from api.shm import publisher
from api.shm.publisher import Publisher
from api.shm.writer import MarketFile as Writer
from qaexchange import NewOrder, SocketSettings, TradingSocket, TrioClient
from qaexchange.market_file import FILE_BYTES, RECORD_BYTES_MAX, RING_BYTES, Missed, newest
from qaexchange.market_file import MarketFile as Reader
from tests.api.client.real import CU, order, running, trader, until
from tests.api.exchange import COPPER, Node, exchange

FEEDS = ("tick", "last_price", "trades", "kline")


class Subscriber:
    """A subscriber to every public channel of an instrument."""

    def __init__(self, socket: TradingSocket, instrument_id: str) -> None:
        self.socket = socket
        self.instrument_id = instrument_id

    async def subscribe(self) -> None:
        self.book = await self.socket.subscribe_orderbook(self.instrument_id)
        self.feeds = [await self.socket.subscribe(channel, self.instrument_id) for channel in FEEDS]  # type: ignore[arg-type]

    def told(self) -> list[list[object]]:
        """Drain each feed and return its messages."""
        return [[feed._buffer.popleft() for _ in range(len(feed))] for feed in self.feeds]


@pytest.mark.integration
async def test_shared_memory_matches_the_socket_before_and_after_a_kill(tmp_path):
    memory = tmp_path / "memory"
    near = SocketSettings(shared_memory=str(memory), events=False)
    async with (
        running(tmp_path, 1, api={"shared_memory": str(memory)}) as cluster,
        TrioClient(cluster.urls) as ada,
        TrioClient(cluster.urls) as bob,
    ):
        accounts = await trader(ada, "ada"), await trader(bob, "bob")
        async with ada.open_socket(near) as first, bob.open_socket() as second:
            shared, plain = Subscriber(first, CU), Subscriber(second, CU)
            await shared.subscribe()
            await plain.subscribe()

            async def trade(price: int) -> None:
                await first.submit(order(accounts[0], "BUY", price))
                await second.submit(order(accounts[1], "SELL", price))

            async def all_on_shared_memory() -> None:
                for turn in range(200):
                    if first.shared_memory_subscriptions == 1 + len(FEEDS):
                        return
                    await trade(69_000 + turn % 5 * 10)
                    await trio.sleep(0.05)
                raise AssertionError(first.shared_memory_subscriptions)

            async def same() -> None:
                """Check that both subscribers receive the same messages from now on."""
                bars = [socket._connection.feeds["kline", CU, "1m"] for socket in (first, second)]
                await until(lambda: all(feed._held is None for feed in bars))  # they may still fetch a missed bar
                await trio.sleep(0.6)  # two bar updates
                shared.told(), plain.told()
                for price in range(69_000, 69_200, 10):
                    await trade(price)
                await second.submit(order(accounts[1], "BUY", 68_000))
                await until(lambda: shared.book.seq == plain.book.seq)
                await trio.sleep(0.6)
                told = plain.told()
                assert shared.told() == told and all(told) and len(told[2]) == 20
                assert shared.book.book == plain.book.book and shared.book.deltas

            await all_on_shared_memory()
            await same()
            (left,) = memory.iterdir()
            was = left.stat().st_ino
            cluster.nodes.kill("n1")
            await until(lambda: not first.shared_memory_subscriptions)
            assert left.stat().st_ino == was
            cluster.nodes.start("n1")
            await first.wait_connected()
            await all_on_shared_memory()
            assert [left] == list(memory.iterdir()) and left.stat().st_ino != was
            await same()


def test_the_documented_limit_matches_the_file() -> None:
    assert defaults.SHARED_MEMORY_BYTES == RING_BYTES


@pytest.fixture
def publishers(monkeypatch: pytest.MonkeyPatch) -> list[Publisher]:
    made: list[Publisher] = []

    class Noted(Publisher):
        def __init__(self, *arguments: object) -> None:
            super().__init__(*arguments)  # type: ignore[arg-type]
            made.append(self)

    monkeypatch.setattr(publisher, "Publisher", Noted)
    return made


def buy(account_id: str, price: int) -> NewOrder:
    return NewOrder(account_id, COPPER, "BUY", "OPEN", 1, Decimal(price))


@pytest.mark.integration
async def test_a_slow_reader_blocks_nothing_and_resynchronizes_over_the_socket(tmp_path, publishers):
    """Also checks that a node without readers publishes nothing."""
    memory = str(tmp_path / "memory")
    async with exchange(tmp_path, shared_memory=memory) as cluster:
        node: Node = await cluster.leader()
        alice, account_id = await node.add_trader("alice")
        async with TrioClient([node.url], timeout_s=100) as client:
            client.session.token = node.token(alice)
            (publisher,) = publishers
            assert not publisher._lines
            async with client.open_socket(SocketSettings(shared_memory=memory)) as socket:
                book = await socket.subscribe_orderbook(COPPER)
                with trio.fail_after(100):
                    price = 69_000
                    while not socket.shared_memory_subscriptions:
                        await socket.submit(buy(account_id, price := price + 10))
                        await trio.sleep(0.05)
                    snapshots = book.snapshots
                    for _ in range(2 * RING_BYTES // RECORD_BYTES_MAX):  # without yielding to the reader
                        publisher._file.append(b"tick SHFE.none", bytes(RECORD_BYTES_MAX - 100))
                    publisher._file.publish()
                    while book.snapshots == snapshots:
                        await book.changed()
                    while not socket.shared_memory_subscriptions or len(book.bids) < 10 or book.bids[0].price != price:
                        await socket.submit(buy(account_id, price := price + 10))
                        await trio.sleep(0.05)
                assert book.breaks == 0 and len(book.bids) == 10
                assert (await client.orderbook(COPPER, depth=10)).bids == book.bids
                assert publisher._lines
            await until(lambda: not publisher._lines)


@pytest.mark.integration
async def test_a_followers_data_continues_across_a_leader_change(tmp_path):
    memory = tmp_path / "memory"
    async with exchange(tmp_path, 3, shared_memory=str(memory)) as cluster:
        leader: Node = await cluster.leader()
        follower, *_ = await cluster.followers()
        alice, account_id = await leader.add_trader("alice")
        async with TrioClient([node.url for node in cluster.nodes.values()], timeout_s=100) as client:
            client.session.token = leader.token(alice)
            settings = SocketSettings(shared_memory=str(memory / f"{follower.name}.market"))
            async with client.open_socket(settings) as socket:
                book = await socket.subscribe_orderbook(COPPER)
                with trio.fail_after(100):
                    price = 69_000
                    while not socket.shared_memory_subscriptions:
                        await socket.submit(buy(account_id, price := price + 10))
                        await trio.sleep(0.05)
                    snapshots = book.snapshots
                    await cluster.stop(leader.name)
                    await socket.submit(buy(account_id, price := price + 10))
                    while book.best_bid.price != price:  # type: ignore[union-attr]
                        await book.changed()
                assert socket.reconnects and socket.shared_memory_subscriptions and book.snapshots == snapshots


def contents(reader: Reader) -> list[tuple[bytes, bytes]]:
    return list(reader.read())


def test_records_arrive_intact_once_and_in_order_across_the_wraparound(tmp_path: Path) -> None:
    writer = Writer(tmp_path, "n1")
    writer.append(b"before", b"anybody reads")
    writer.publish()
    writer.beat()
    reader = newest(tmp_path)
    assert reader is not None and contents(reader) == []
    for turn in range(40):  # two and a half rings
        sent = [(b"tick %d" % number, bytes([turn]) * (100_000 + 7 * number)) for number in range(10)]
        for topic, message in sent:
            writer.append(topic, message)
        assert contents(reader) == []  # not published yet
        writer.publish()
        assert contents(reader) == sent
    assert writer.path.stat().st_size == FILE_BYTES
    writer.close()
    assert not reader.alive and newest(tmp_path) is None and list(tmp_path.iterdir()) == []
    reader.close()


def test_missed_records_raise_and_reading_resumes(tmp_path: Path) -> None:
    writer = Writer(tmp_path, "n1")
    reader = Reader(writer.path)
    for _ in range(RING_BYTES // 100_000 + 10):
        writer.append(b"tick", bytes(100_000))
    writer.publish()
    with pytest.raises(Missed):
        contents(reader)
    writer.append(b"tick", b"next")
    writer.append(b"trades", bytes(RECORD_BYTES_MAX))  # exceeds the record size limit
    writer.append(b"tick", b"last")
    writer.publish()
    records = reader.read()
    assert next(records) == (b"tick", b"next")
    with pytest.raises(Missed):
        next(records)
    assert contents(reader) == [(b"tick", b"last")]
    reader.close()
    writer.close()


@pytest.mark.integration
def test_only_a_dead_nodes_file_is_replaced(tmp_path: Path) -> None:
    program = f"from api.shm.writer import *; held = MarketFile(Path({str(tmp_path)!r}), 'n1'); print(); input()"
    command = [sys.executable, "-uc", program]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        assert other.stdout is not None
        other.stdout.readline()
        with pytest.raises(
            BlockingIOError, match=r"a running node of another cluster is writing this file: '.*/n1\.market'"
        ):
            Writer(tmp_path, "n1")
        Writer(tmp_path, "n2").close()
        other.kill()
    left = (tmp_path / "n1.market").stat().st_ino
    writer = Writer(tmp_path, "n1")
    assert writer.path.stat().st_ino != left and [writer.path] == list(tmp_path.iterdir())
    writer.close()


def test_the_directory_controls_access_and_a_deleted_file_is_recreated(tmp_path: Path) -> None:
    umask = os.umask(0o077)
    try:
        writer = Writer(tmp_path / "memory", "n1")
    finally:
        os.umask(umask)
    assert (tmp_path / "memory").stat().st_mode & 0o777 == 0o750 and writer.path.stat().st_mode & 0o777 == 0o644
    writer.beat()
    reader = Reader(writer.path)
    assert reader.alive
    writer.keep()
    assert reader.alive
    writer.path.unlink()
    writer.keep()
    anew = Reader(writer.path)
    writer.append(b"tick", b"anew")
    writer.publish()
    assert not reader.alive and contents(anew) == [(b"tick", b"anew")]
    reader.close()
    anew.close()
    writer.close()


@pytest.mark.integration
async def test_an_unusable_directory_is_logged_and_retried_while_the_node_serves(tmp_path: Path, caplog) -> None:
    memory = tmp_path / "none" / "memory"
    async with exchange(tmp_path, shared_memory=str(memory)) as cluster:
        node = await cluster.leader()
        assert node.context.process.supervisor.failures["shared_memory"] > 0
        assert f"[api] shared_memory = '{memory}': No such file or directory" in caplog.text
        memory.parent.mkdir()
        with trio.fail_after(60):
            while not list(memory.glob("*.market")):  # noqa: ASYNC110
                await trio.sleep(0.05)


def test_a_file_in_another_format_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "n1.market").write_bytes(b"something else")
    with pytest.raises(ValueError, match=r"n1\.market is not a market data file"):
        newest(tmp_path)
    assert newest(tmp_path / "nothing") is None
