"""Views restored from a snapshot behave exactly like views that saw the whole log."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from api.socket_backend.publishing.hub import Hub
from node.exchange.machine import Machine
from node.history.snapshots import views as snapshots_views
from node.history.snapshots.views import ViewsError
from node.history.store import History
from node.host.runtime.clock import SystemClock
from node.host.runtime.gc import Collector
from node.server.observability.meters import EntryMeter, OrderMeter
from node.server.state_machine import ExchangeStateMachine
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.tape import Tape
from tests.node.exchange.stream import Entries, run

COMMANDS = 3_000


class Exchange:
    """A machine and its views, wired as in `node.server.app`."""

    def __init__(self, directory: Path) -> None:
        self.machine = Machine()
        self.tape = Tape(self.machine)
        self.candles, self.quotes = Candles(), Quotes()
        self.hub = Hub(self.machine, self.candles, self.quotes)
        self.history = History(directory, self.machine, self.candles, self.quotes)
        self.history.open()
        self.applied = ExchangeStateMachine(
            self.machine,
            self.tape,
            self.hub,
            OrderMeter(SystemClock()),
            EntryMeter(SystemClock()),
            Collector(),
            self.candles,
            self.quotes,
            self.history,
        )

    def apply(self, log: Entries) -> None:
        for index, time_ns, commands in log:
            self.applied.apply(index, 1, time_ns, commands)

    def views(self) -> bytes:
        return b"".join(snapshots_views.write(self.hub, self.tape, self.candles, self.quotes))

    def restore_views(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        return snapshots_views.restore(self.hub, self.tape, self.candles, self.quotes, chunks)


Build = Callable[[], Exchange]


@pytest.fixture
def build(tmp_path: Path) -> Iterator[Build]:
    """Exchanges with a directory each."""
    built: list[Exchange] = []

    def one() -> Exchange:
        built.append(Exchange(tmp_path / f"history{len(built)}"))
        return built[-1]

    yield one
    for exchange in built:
        exchange.history.close()


@pytest.fixture(scope="module")
def log() -> Entries:
    return run(11, COMMANDS)[1]


def pieces(path: Path, size: int) -> Iterator[bytes]:
    with path.open("rb") as file:
        while piece := file.read(size):
            yield piece


@pytest.mark.integration
async def test_restored_views_match_views_that_saw_the_whole_log(tmp_path: Path, build: Build, log: Entries) -> None:
    whole, half = build(), len(log) // 2
    whole.apply(log[:half])
    whole.history.drain()
    while not whole.candles.held():  # the snapshot must contain open bars
        whole.apply([log[half]])
        whole.history.drain()
        half += 1
    path = tmp_path / "state"
    with path.open("wb") as file:
        await whole.applied.snapshot(file.fileno())
    assert whole.history.lsm.durable_index >= log[half - 1][0]  # the log before it may now be trimmed
    restored = build()
    restored.applied.restore(log[half - 1][0], pieces(path, 777))
    assert restored.views() == whole.views()
    for exchange in (whole, restored):
        exchange.apply(log[half:])
        exchange.history.drain()
    assert restored.machine.digest() == whole.machine.digest()
    assert restored.views() == whole.views()
    assert len(whole.tape.held()) > 20
    for instrument_id in whole.machine.instruments:
        assert restored.tape.public(instrument_id, 50) == whole.tape.public(instrument_id, 50)
        assert restored.hub.market.version(instrument_id) == whole.hub.market.version(instrument_id)
    for account_id in whole.machine.accounts:
        assert list(restored.tape.fills(account_id)) == list(whole.tape.fills(account_id))
    assert restored.hub.digest_at(log[half - 1][0]) == whole.hub.digest_at(log[half - 1][0]) is not None


@pytest.mark.integration
async def test_resuming_private_events_from_before_the_snapshot_requires_a_reset(
    tmp_path: Path, build: Build, log: Entries
) -> None:
    whole = build()
    whole.apply(log)
    path = tmp_path / "state"
    with path.open("wb") as file:
        await whole.applied.snapshot(file.fileno())
    restored = build()
    restored.applied.restore(log[-1][0], pieces(path, 1 << 16))
    user_id, seq = max(whole.hub.private.numbers().items(), key=lambda item: item[1])
    assert seq > 10
    assert restored.hub.private.of(user_id).seq == seq
    assert whole.hub.private.of(user_id).since(seq - 3, 10) is not None
    assert restored.hub.private.of(user_id).since(seq - 3, 10) is None
    assert restored.hub.private.of(user_id).since(seq, 10) == []


def test_views_that_are_cut_short_or_garbled_are_refused(build: Build, log: Entries) -> None:
    exchange = build()
    exchange.apply(log[:200])
    data = exchange.views()
    for bad in (b"", data[:3], data[:-5], b"\xff" * 20, b"\0\0\0\1\xc1" + data):
        fresh = build()
        with pytest.raises(ViewsError):
            list(fresh.restore_views(iter([bad])))


def test_the_data_after_the_views_is_passed_on_unchanged(build: Build) -> None:
    exchange, fresh = build(), build()
    behind = os.urandom(5_000)
    data = exchange.views() + behind
    chunks = (data[start : start + 64] for start in range(0, len(data), 64))
    assert b"".join(fresh.restore_views(chunks)) == behind
