"""A CTP program beside the Python client, and many programs on one front, on a durable cluster of three nodes.

    python -m benchmarks.ctp [--orders N] [--rounds N] [--programs N] [--seconds N] [--json]

Both clients send one order at a time, and take turns every few orders. Every second order trades. An order's latency
ends when the client has its state: the result of `submit`, or the `OnRtnOrder` after "submitted". The CTP program is
Python with ctypes, and the front is `qaexchange ctp serve` in its own process.

Then each of many programs logs in for trading and market data and subscribes to ten contracts, which all keep changing.
"""

from __future__ import annotations

import argparse
import os
import queue
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import trio

from api.ctp.front.frames import QUICK
from api.ctp.library import launch
from benchmarks.ctp_program import Callback, Program
from benchmarks.environment import cpu_seconds, surroundings
from benchmarks.report import Figure, percentile, show
from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from node.ops.replay import instrument
from qaexchange import NewOrder, TradingSocket, TrioClient

VERSION: Final = "6.7.11"
PASSWORD: Final = "a benchmark's password"
CODES: Final = [f"zz{2701 + month}" for month in range(10)]
PRICE: Final = 577
TURN: Final = 10  # orders in a row by one client
ANSWER_S: Final = 120.0
CTP, CLIENT = "CTP", "Python client"


class Connection:
    """A logged-in CTP connection. It queues its orders' states, and counts its ticks."""

    def __init__(self, side: str, user: str, folder: Path, front: str) -> None:
        self.ticks: Counter[str] = Counter()
        self._user, self._references = user, count(2)
        self._answers: queue.SimpleQueue[Callback] = queue.SimpleQueue()
        self._awaited, self._answered_at = "", 0.0
        self.program = Program(launch.libraries() / f"{VERSION}.so", VERSION, side, folder, self._receive)
        self.program.start(front, mode=QUICK if side == "Trader" else None)

    def wait(self) -> Callback:
        answer = self._answers.get(timeout=ANSWER_S)
        if answer.error or answer.row.get("OrderSubmitStatus") == "4":
            raise SystemExit(f"the front refused a request: {answer}")
        return answer

    def order(self, buys: bool) -> float:
        """Return the seconds until the order's state arrives."""
        self._awaited, began = str(next(self._references)), time.perf_counter()
        self.program.call("ReqOrderInsert", {
            "InstrumentID": CODES[0], "ExchangeID": "DCE", "OrderRef": self._awaited, "Direction": "10"[buys],
            "CombOffsetFlag": "0", "OrderPriceType": "2", "TimeCondition": "3", "VolumeCondition": "1",
            "LimitPrice": PRICE, "VolumeTotalOriginal": 1,
        })  # fmt: skip
        self.wait()
        return self._answered_at - began

    def _receive(self, callback: Callback) -> None:
        row = callback.row
        if callback.name == "OnRtnDepthMarketData":
            self.ticks[row["InstrumentID"]] += 1
        elif callback.name == "OnRtnOrder" and row["OrderRef"] == self._awaited and row["OrderStatus"] != "a":
            self._awaited, self._answered_at = "", time.perf_counter()
            self._answers.put(callback)
        elif callback.name == "OnFrontConnected":
            self.program.call("ReqUserLogin", {"UserID": self._user, "Password": PASSWORD})
        elif callback.name == "OnRspUserLogin" or callback.error:
            self._answers.put(callback)


async def enrol(client: TrioClient, name: str) -> str:
    await client.register(name, PASSWORD)
    await client.login(name, PASSWORD)
    return (await client.open_account(name, init_cash=10**10)).account_id


async def python_turn(sockets: list[tuple[TradingSocket, str]]) -> list[float]:
    latencies = []
    for number in range(TURN):
        socket, account_id = sockets[number % 2]
        order = NewOrder(account_id, f"DCE.{CODES[0]}", "SELL" if number % 2 else "BUY", "OPEN", 1, PRICE)
        began = time.perf_counter()
        await socket.submit(order)
        latencies.append(time.perf_counter() - began)
        while len(socket.events):
            await anext(socket.events)
    return latencies


async def compare(
    sockets: list[tuple[TradingSocket, str]], traders: list[Connection], front_pid: int, orders: int
) -> dict[str, float]:
    """Measure one round."""
    latencies: dict[str, list[float]] = {CTP: [], CLIENT: []}
    client_cpu_s, front_began_s = 0.0, cpu_seconds(front_pid)
    for _ in range(orders // TURN):
        began_s = time.thread_time()
        latencies[CLIENT] += await python_turn(sockets)
        client_cpu_s += time.thread_time() - began_s
        latencies[CTP] += [traders[number % 2].order(number % 2 == 0) for number in range(TURN)]
    sent = len(latencies[CTP])
    found = {f"CPU {CTP}": (cpu_seconds(front_pid) - front_began_s) / sent, f"CPU {CLIENT}": client_cpu_s / sent}
    return found | {f"p{n} {who}": percentile(sorted(all), n) for who, all in latencies.items() for n in (50, 99)}


async def many_programs(
    connect: Callable[[str, str], Connection], maker: tuple[TradingSocket, str], pid: int, programs: int, seconds: int
) -> list[Figure]:
    began = time.perf_counter()
    pairs = [(connect("Trader", f"program{number}"), connect("Md", "")) for number in range(programs)]
    for trader, quotes in pairs:
        await trio.to_thread.run_sync(trader.wait), await trio.to_thread.run_sync(quotes.wait)
        quotes.program.call("SubscribeMarketData", CODES)
    with trio.fail_after(ANSWER_S):
        while any(len(quotes.ticks) < len(CODES) for _, quotes in pairs):  # noqa: ASYNC110 (set by other threads)
            await trio.sleep(0.05)
    ready_s, (socket, account_id) = time.perf_counter() - began, maker
    for _, quotes in pairs:
        quotes.ticks.clear()
    cpu_s, began, latencies = cpu_seconds(pid), time.perf_counter(), []
    while (elapsed := time.perf_counter() - began) < seconds:
        await socket.submit_many([NewOrder(account_id, f"DCE.{code}", "BUY", "OPEN", 1, PRICE) for code in CODES])
        latencies.append(await trio.to_thread.run_sync(pairs[len(latencies) % programs][0].order, True))
        await trio.sleep(0.05)
    least = min(quotes.ticks[code] for _, quotes in pairs for code in CODES) / elapsed
    megabytes = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6  # noqa: ASYNC240
    name = f"{programs} programs"
    figures = [
        Figure(f"{name}: until all have logged in and subscribed", ready_s, "s"),
        Figure(f"{name}: ticks of the slowest subscription", least, "per s", note="CTP sends 2"),
        Figure(f"{name}: order latency, p50", statistics.median(latencies) * 1e3, "ms"),
        Figure(f"{name}: front CPU", (cpu_seconds(pid) - cpu_s) / elapsed * 100, "% of a core"),
        Figure(f"{name}: front memory", megabytes, "MB"),
    ]
    for pair in pairs:
        for connection in pair:
            connection.program.call("Release")
    return figures


def summary(rounds: list[dict[str, float]]) -> list[Figure]:
    figures = []
    for what, label in (("p50", "latency, p50"), ("p99", "latency, p99"), ("CPU", "CPU per order, of the front")):
        ours, theirs = (statistics.median(one[f"{what} {who}"] for one in rounds) * 1e3 for who in (CTP, CLIENT))
        figures.append(
            Figure(label, ours, "ms", note=f"median of {len(rounds)} rounds", peer=CLIENT, peer_value=theirs)
        )
    return figures


async def measure(folder: Path, options: argparse.Namespace) -> list[Figure]:
    figures, port = surroundings(folder), free_ports(1)[0]
    listed = [instrument.table() | {"instrument_id": f"DCE.{code}"} for code in CODES]
    async with LocalCluster.temporary(folder, instruments=listed) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls, timeout_s=60) as buyer, TrioClient(urls, timeout_s=60) as seller:
            for name in ("ctp0", "ctp1", *(f"program{number}" for number in range(options.programs))):
                await enrol(buyer, name)
            accounts = await enrol(buyer, "buyer"), await enrol(seller, "seller")
            command = (
                sys.executable,
                "-m",
                "node",
                "ctp",
                "serve",
                "--port",
                str(port),
                "--config",
                cluster.config.path,
            )
            environment = os.environ | {"QAEXCHANGE_TOKEN": buyer.token or ""}
            front = await trio.lowlevel.open_process(command, env=environment, stdout=subprocess.DEVNULL)
            connect = partial(Connection, folder=folder, front=f"tcp://127.0.0.1:{port}")
            try:
                traders = [connect("Trader", name) for name in ("ctp0", "ctp1")]
                for trader in traders:
                    await trio.to_thread.run_sync(trader.wait)
                async with buyer.open_socket() as buying, seller.open_socket() as selling:
                    sockets = list(zip((buying, selling), accounts, strict=True))
                    rounds = [await compare(sockets, traders, front.pid, options.orders) for _ in range(options.rounds)]
                    figures += summary(rounds)
                    return figures + await many_programs(
                        connect, sockets[0], front.pid, options.programs, options.seconds
                    )
            finally:
                front.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--orders", type=int, default=500, help="per client and round")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--programs", type=int, default=100)
    parser.add_argument("--seconds", type=int, default=10, help="with all programs connected")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.orders < TURN or min(options.rounds, options.programs, options.seconds) < 1:
        parser.error(f"--orders must be at least {TURN}, and the other numbers at least 1")
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        figures = trio.run(measure, Path(folder), options)
    show("A CTP program beside the Python client, on a cluster of three nodes on this machine", figures, options.json)


if __name__ == "__main__":
    main()
