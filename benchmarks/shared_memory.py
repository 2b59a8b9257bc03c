"""Market data for clients on a node's machine: shared memory compared with `/ws`.

    python -m benchmarks.shared_memory [--seconds S] [--json]

One trader raises the best bid while Python clients in another process follow the book and quotes. Latency runs from
logging the change, including its sync, until a single client's book shows it. The node's publishing time comes from its
metrics.
"""

from __future__ import annotations

import argparse
import re
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import httpx
import trio

from api.access.limits.defaults import METRICS_S
from benchmarks.api_server import INSTRUMENT, started
from benchmarks.environment import surroundings
from benchmarks.quotes import CHANGES_PER_SECOND, FIRST_BID, TICK, clear, raise_bids
from benchmarks.report import Figure, percentile, show
from benchmarks.wire_load import ApiServer, apart, many_files
from qaexchange import BookMirror, SocketSettings, TrioClient

MANY = 40  # enough clients to make the cost per client measurable
PIECE = 25  # book changes per sample
PIECES = 3  # samples; the fastest counts, as it has the least noise
WARM_UP = 5  # changes per step, until the clients have switched to shared memory
READY, DONE = "ready", "done"
SEEN_S = 0.3  # time for all clients to see the last change

Transport = str | None  # the shared memory directory, or None for the socket
Update = tuple[int, int, float]  # changes known before an update, changes known after it, and its time


def trade(server: ApiServer, changes: int) -> list[float]:
    """Make book changes, then restore the book. Return the time at which each was logged."""
    logged = raise_bids(server, changes)
    time.sleep(SEEN_S)
    clear(server)
    return logged


def watch_books(server: ApiServer, way: Transport, clients: int, folder: str) -> list[Update]:
    """Run the clients in their own process. Files in `folder` signal readiness and the end."""
    many_files()
    return trio.run(_watch_books, server, way, clients, trio.Path(folder))


async def _watch_books(server: ApiServer, way: Transport, clients: int, folder: trio.Path) -> list[Update]:
    told: list[Update] = []
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(TrioClient([f"http://127.0.0.1:{server.port}"], timeout_s=60))
        client.use_token(server.token)
        sockets = [
            await stack.enter_async_context(client.open_socket(SocketSettings(events=False, shared_memory=way)))
            for _ in range(clients)
        ]
        books = [await socket.subscribe_orderbook(INSTRUMENT) for socket in sockets]
        for socket in sockets:
            await socket.subscribe("tick", INSTRUMENT)
        while way is not None and any(socket.shared_memory_subscriptions < 2 for socket in sockets):  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.05)
        while any(book.bids for book in books):  # noqa: ASYNC110 (of the changes that warmed it up)
            await trio.sleep(0.05)
        await (folder / READY).touch()
        async with trio.open_nursery() as nursery:
            for book in books:
                nursery.start_soon(_watch, book, told)
            while not await (folder / DONE).exists():  # noqa: ASYNC110 (another process makes it)
                await trio.sleep(0.05)
            nursery.cancel_scope.cancel()
    return told


async def _watch(book: BookMirror, told: list[Update]) -> None:
    known = 0
    while True:
        await book.changed()
        best = book.best_bid
        now = int(best.price - FIRST_BID) // TICK + 1 if best is not None else 0
        if now > known:
            told.append((known, now, time.time()))
            known = now


@asynccontextmanager
async def _clients(server: ApiServer, way: Transport, clients: int) -> AsyncIterator[list[Update]]:
    """Start subscribed clients. The yielded list holds their updates after the block."""
    told: list[Update] = []
    with tempfile.TemporaryDirectory() as folder:

        async def listen() -> None:
            told.extend(await apart(watch_books, server, way, clients, folder))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(listen)
            while not await trio.Path(folder, READY).exists():
                await trio.sleep(0.05)
                if way is not None:
                    await trio.to_thread.run_sync(trade, server, WARM_UP)
            yield told
            await trio.Path(folder, DONE).touch()


async def _latencies(server: ApiServer, way: Transport, changes: int) -> list[float]:
    """Return the delay with which a client saw each change."""
    async with _clients(server, way, 1) as told:
        logged = await trio.to_thread.run_sync(trade, server, changes)
    return sorted(at - entry for before, now, at in told for entry in logged[before:now])


async def _publish_s(server: ApiServer) -> float:
    """Return the node's time to publish one entry."""
    pieces, before = [], await _publish_totals(server)
    for _ in range(PIECES):
        await trio.to_thread.run_sync(trade, server, PIECE)
        now = await _publish_totals(server)
        pieces.append((now[0] - before[0]) / (now[1] - before[1]))
        before = now
    return min(pieces)


async def _publish_totals(server: ApiServer) -> list[float]:
    """Return the node's total publishing seconds and entries."""
    await trio.sleep(METRICS_S)  # wait for the metrics cache to expire
    async with httpx.AsyncClient() as http:
        shown = (await http.get(f"http://127.0.0.1:{server.port}/metrics")).text
    return [
        float(re.search(rf"^qaexchange_fan_out_duration_seconds_{part} (\S+)$", shown, re.MULTILINE)[1])  # type: ignore[index]
        for part in ("sum", "count")
    ]


async def measure(seconds: float) -> list[Figure]:
    changes = int(seconds * CHANGES_PER_SECOND)
    with tempfile.TemporaryDirectory() as folder:
        figures = surroundings(Path(folder))
    with tempfile.TemporaryDirectory(dir="/dev/shm", prefix="qaexchange-bench-") as memory:
        ways: dict[str, Transport] = {"/ws": None, "shared memory": memory}
        async with started(1, shared_memory=memory) as (_, server):
            latencies = {title: await _latencies(server, way, changes) for title, way in ways.items()}
            told_in_s = {"nobody listens": await _publish_s(server)}
            for title, way in ways.items():
                async with _clients(server, way, MANY):
                    told_in_s[f"{MANY} clients, {title}"] = await _publish_s(server)
    for title, ordered in latencies.items():
        figures += [
            Figure(f"a change of a book over {title} p{percent}", percentile(ordered, percent) * 1_000, "ms")
            for percent in (50, 99)
        ]
    return figures + [
        Figure(f"CPU to publish an entry, {title}", least_s * 1e6, "µs") for title, least_s in told_in_s.items()
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=1.5, help="duration of each latency measurement")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    show("Market data for programs on a node's machine", trio.run(measure, options.seconds), options.json)


if __name__ == "__main__":
    main()
