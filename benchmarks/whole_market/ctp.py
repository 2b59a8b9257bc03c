"""The CPU time that a CTP program's query of all quotes, and its subscription to all contracts, cost the exchange."""

from __future__ import annotations

import queue
import subprocess
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Final

import trio

from api.ctp.library import launch
from api.ctp.records.common import is_visible
from benchmarks.ctp import ANSWER_S, PASSWORD, VERSION, enrol
from benchmarks.ctp_program import Callback, Program
from benchmarks.environment import tree_cpu_seconds
from benchmarks.headline.builds import Build
from benchmarks.report import Figure
from benchmarks.whole_market import exchange
from node.ops.local.ports import free_ports

QUERY, SUBSCRIBE = "CTP: CPU for the query of all quotes", "CTP: CPU for subscribing to all contracts"
QUIET_S: Final = 2.0  # for the work that precedes the request to end


async def measure(sides: list[Build], folder: Path, rounds: int) -> list[Figure]:
    samples: dict[tuple[str, Build], list[float]] = defaultdict(list)
    for number in range(rounds):
        for build in sides[:: -1 if number % 2 else 1]:
            for name in (QUERY, SUBSCRIBE):
                samples[name, build].append(await _cost(build, folder / str(number), name))
    figures = []
    for name in (QUERY, SUBSCRIBE):
        now, before = (median(samples[name, build]) for build in sides)
        figures.append(Figure(name, now, "s", peer=sides[1].name, peer_value=before))
    return figures


async def _cost(build: Build, folder: Path, name: str) -> float:
    port, side = free_ports(1)[0], "Trader" if name == QUERY else "Md"
    folder = folder / build.name / side
    async with exchange.create(build, folder, 3) as cluster, exchange.client_of(cluster) as client:
        listed = await exchange.when_listed(cluster, client)
        codes = [one.instrument_id.partition(".")[2] for one in listed if is_visible(one.instrument_id)]
        await client.start_generator(seed=7, history_days=0)
        await enrol(client, "program")
        command = build.command("ctp", "serve", "--port", str(port), "--config", str(cluster.config.path))
        environ = build.environ | {"QAEXCHANGE_TOKEN": client.token or ""}
        front = await trio.lowlevel.open_process(command, env=environ, stdout=subprocess.DEVNULL)
        pids = [front.pid, *(cluster.pid(node.name) for node in cluster.config.nodes)]
        callbacks: queue.SimpleQueue[Callback] = queue.SimpleQueue()
        program = Program(launch.libraries() / f"{VERSION}.so", VERSION, side, folder, callbacks.put)
        try:
            program.start(f"tcp://127.0.0.1:{port}")
            await _until(callbacks, lambda one: one.name == "OnFrontConnected")
            program.call("ReqUserLogin", {"UserID": "program", "Password": PASSWORD})
            await _until(callbacks, lambda one: one.name == "OnRspUserLogin")
            await trio.sleep(QUIET_S)
            waiting, before = set(codes), sum(map(tree_cpu_seconds, pids))

            def has_all(callback: Callback) -> bool:
                if callback.row.get("BidVolume1") or callback.row.get("AskVolume1"):
                    waiting.discard(callback.row["InstrumentID"])
                return not waiting

            program.call(*(("ReqQryDepthMarketData", {}) if name == QUERY else ("SubscribeMarketData", codes)))
            await _until(callbacks, has_all)
            return sum(map(tree_cpu_seconds, pids)) - before
        finally:
            program.call("Release")
            front.kill()


async def _until(callbacks: queue.SimpleQueue[Callback], is_last: Callable[[Callback], bool]) -> None:
    def wait() -> None:
        while not is_last(callback := callbacks.get(timeout=ANSWER_S)):
            if callback.error:
                raise SystemExit(f"the front refused a request: {callback}")

    await trio.to_thread.run_sync(wait)
