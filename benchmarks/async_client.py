"""The time of a lone order on the socket of `AsyncClient`, beside that of `TrioClient`.

    python -m benchmarks.async_client [--rounds N] [--json]

The two clients take turns on three durable nodes, so that noise affects both.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

import trio

from benchmarks.ctp import enrol
from benchmarks.environment import surroundings
from benchmarks.report import Figure, show
from node.ops.local.cluster import LocalCluster
from qaexchange import AsyncClient, NewOrder, TrioClient

TURN: Final = 50  # orders in a row by one client


async def turn(client: AsyncClient | TrioClient, token: str, order: NewOrder) -> list[float]:
    times_ms = []
    client.use_token(token)
    async with client, client.open_socket() as socket:
        for _ in range(TURN):
            began = time.perf_counter()
            await socket.submit(order)
            times_ms.append((time.perf_counter() - began) * 1000)
    return times_ms


async def measure(folder: Path, rounds: int) -> Figure:
    async with LocalCluster.temporary(folder, api={"orders_per_second": 0}) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls, timeout_s=60) as owner:
            order = NewOrder(await enrol(owner, "ada"), "SHFE.cu2701", "BUY", "OPEN", 1, 69_000, time_condition="IOC")
        assert owner.token is not None
        under_trio: list[float] = []
        under_asyncio: list[float] = []
        for _ in range(rounds):
            under_trio += await turn(TrioClient(urls), owner.token, order)
            under_asyncio += await trio.to_thread.run_sync(asyncio.run, turn(AsyncClient(urls), owner.token, order))
    baseline = median(under_trio)
    return Figure(
        "AsyncClient, one order at a time, p50", median(under_asyncio), "ms", peer="TrioClient", peer_value=baseline
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=40)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="qaexchange-async-") as folder:
        rows = [*surroundings(Path(folder)), trio.run(measure, Path(folder), arguments.rounds)]
    show("The asyncio client", rows, arguments.json)


if __name__ == "__main__":
    main()
