"""The longest time for which each kind of work holds the event loop of an old exchange with a large contest."""

from __future__ import annotations

import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import trio
from trio_websocket import open_websocket_url

from api.fix.messages import timestamp
from benchmarks.headline.builds import Build
from benchmarks.report import Figure
from benchmarks.whole_market import exchange, loop_probe
from chaos.lab import clocks
from chaos.workload.fix_initiator import Field, encode
from node.ops.local.cluster import Launch, LocalCluster
from qaexchange import Instrument, NewOrder, TrioClient

YEAR_S: Final = 364 * 86_400  # whole weeks
PASSWORD: Final = "a benchmark's password"
HELD: Final = 3  # contracts of each entrant
NAMES_MAX: Final = 4_000  # in one message, which is limited to 64 kB
WATCH_S: Final = 5.0
STARTUP: Final = "_until_signalled"  # the task that builds a node before it opens a port


class Run:
    def __init__(self, cluster: LocalCluster, offset: Path, holds: Path) -> None:
        self.cluster, self.node = cluster, cluster.config.nodes[0]
        self.figures: list[Figure] = []
        self._offset, self._holds, self.years = offset, holds, 0

    @asynccontextmanager
    async def phase(self, name: str) -> AsyncIterator[None]:
        began = time.monotonic()
        yield
        await trio.sleep(1)
        lines = (line.split(maxsplit=2) for line in (await trio.Path(self._holds).read_text()).splitlines())
        holds = [(float(held), task) for at, held, task in lines if float(at) > began and not task.endswith(STARTUP)]
        held_s, task = max(holds, default=(0, ""))
        timeout_ms = self.cluster.config.raft.election_min_ms
        note = f"mostly in {task.rpartition('.')[2]}"
        self.figures.append(
            Figure(f"hold: {name}", held_s * 1e3, "ms", note=note, peer="the election timeout", peer_value=timeout_ms)
        )

    async def skip_year(self) -> None:
        await self.cluster.stop()
        self.years += 1
        clocks.set_clock(self._offset, self.years * YEAR_S)
        self.cluster.start()
        await self.cluster.wait_until_ready(120)


async def measure(build: Build, folder: Path, years: int, entrants: int) -> list[Figure]:
    cluster, offset, holds = exchange.create(build, folder, 1, settles=True), folder / "clock", folder / "holds"
    environ = build.environ | clocks.wrong_clock(clocks.build(folder), offset) | {loop_probe.PATH: str(holds)}
    cluster.launches = {"n1": Launch(module=loop_probe.__name__, environ=environ)}
    run = Run(cluster, offset, holds)
    async with cluster, exchange.client_of(cluster) as admin:
        await exchange.when_listed(cluster, admin)
        await admin.start_generator(seed=7)
        for _ in range(years - 1):
            await run.skip_year()
            await exchange.when_listed(cluster, admin)
        contest_id = (await admin.create_contest("Class", 10**8)).contest_id
        async with run.phase("entering the entrants"):
            entered = [
                await admin.add_entrant(contest_id, f"s{n}", f"s{n}", password=PASSWORD) for n in range(entrants)
            ]
            await admin.open_contest(contest_id)
        async with run.phase("a restart, and a year's expiries and listings"):
            await run.skip_year()
            listed = await exchange.when_listed(cluster, admin)
        async with run.phase("the entrants' orders and stops"):
            await _trade(cluster, [one.account_id for one in entered], await admin.instruments(main=True))
        await _use(run, admin, listed, contest_id)
    return run.figures


async def _trade(cluster: LocalCluster, accounts: list[str], mains: list[Instrument]) -> None:
    async with exchange.client_of(cluster) as client:
        for number, account_id in enumerate(accounts):
            await client.login(f"s{number}", PASSWORD)
            for one in (mains[(number * HELD + place) % len(mains)] for place in range(HELD)):
                await client.submit_bracket(
                    account_id, one.instrument_id, "BUY", one.volume_min, one.upper_limit, stop_loss=one.lower_limit
                )


async def _use(run: Run, admin: TrioClient, listed: list[Instrument], contest_id: str) -> None:
    async with run.phase("lists of instruments, products, entrants and risks"):
        names = [one.instrument_id for one in await admin.instruments()][-NAMES_MAX:]
        for read in (
            admin.all_instruments, admin.products, admin.active_instruments, admin.market_statistics, admin.generator,
            admin.settlement_prices, admin.preview_settlement, admin.margin_summary, admin.risk_statistics,
            admin.rankings, admin.metrics,
        ):  # fmt: skip
            await read()
        await admin.leaderboard(contest_id)
        await admin.entrants(contest_id)
    token, url = admin.token or "", run.node.api_url.replace("http", "ws")
    subscribe = {"type": "subscribe", "channels": ["tick", "orderbook", "trades"], "instruments": names}
    async with run.phase(f"subscribing to {len(names):,} instruments on /ws"):
        await _watch(f"{url}/ws", token, [subscribe], "subscribe_response")
    async with run.phase(f"subscribing to {len(names):,} instruments over DIFF"):
        await _watch(f"{url}/ws/diff", token, [{"aid": "subscribe_quote", "ins_list": ",".join(names)}], names[-1])
    async with run.phase(f"subscribing to {len(listed):,} instruments over FIX"):
        await _watch_fix(run, token, [one.instrument_id for one in listed])
    async with run.phase("the first charts of ten contracts"):
        for one in listed[-10:]:
            await admin.klines(one.instrument_id)
    async with run.phase("an order in every contract, in one batch"), exchange.client_of(run.cluster) as user:
        await user.register("everywhere", PASSWORD)
        await user.login("everywhere", PASSWORD)
        account_id = (await user.open_account("main", init_cash=10**9)).account_id
        orders = [
            NewOrder(account_id, one.instrument_id, "BUY", "OPEN", one.volume_min, one.lower_limit) for one in listed
        ]
        await user.submit_many(orders)
        await trio.sleep(WATCH_S)
    async with run.phase("a settlement"):
        await admin.settle((await admin.market_session()).trading_day or "")
        await trio.sleep(WATCH_S)
    async with run.phase("pausing, resuming and finishing the round"):
        for change in (admin.pause_contest, admin.open_contest, admin.finish_contest):
            await change(contest_id)
            await trio.sleep(1)
    async with run.phase("starting a new round"):
        await admin.reset_contest(contest_id, 1)
        await trio.sleep(WATCH_S)


async def _watch(url: str, token: str, requests: list[dict[str, object]], expected: str) -> None:
    headers, has_seen = [(b"Authorization", f"Bearer {token}".encode())], False
    async with open_websocket_url(url, extra_headers=headers, max_message_size=1 << 26) as socket:
        for request in requests:
            await socket.send_message(json.dumps(request))
        with trio.move_on_after(WATCH_S):
            while True:
                if url.endswith("diff"):
                    await socket.send_message('{"aid": "peek_message"}')
                text = str(await socket.get_message())
                has_seen |= expected in text and '"success":false' not in text
    if not has_seen:
        raise SystemExit(f"{url} did not accept the subscription")


async def _watch_fix(run: Run, token: str, names: list[str]) -> None:
    sent = timestamp(time.time_ns() + run.years * YEAR_S * 10**9)

    def message(number: int, kind: str, *body: Field) -> bytes:
        return encode(((35, kind), (49, "all"), (56, "QAEXCHANGE"), (34, number), (52, sent), *body))

    host, _, port = (run.node.fix or "").rpartition(":")
    request = (262, "all"), (263, 1), (264, 5), (267, 2), (269, 0), (269, 1), (146, len(names))
    received = bytearray()
    async with await trio.open_tcp_stream(host, int(port)) as stream:
        await stream.send_all(message(1, "A", (98, 0), (108, 300), (141, "Y"), (554, token)))
        await stream.send_all(message(2, "V", *request, *((55, name) for name in names)))
        with trio.move_on_after(WATCH_S):
            async for data in stream:
                received += data
    if received.count(b"\x0135=W\x01") < len(names):
        raise SystemExit(f"FIX did not send every book: {bytes(received[:500])!r}")
