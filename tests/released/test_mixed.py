"""Rolling upgrade of a mixed-release cluster while clients trade, followed by raising the rules level.

The old nodes run the last release, checked out from this repository's history.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tomllib
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import trio

from chaos.lab import released
from node.exchange.levels.rules import NEWEST
from node.host.config.loader import load_config
from node.host.config.writer import to_toml
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import Overview, StatusPoller
from node.ops.local.cluster import Launch, LocalCluster, free_ports
from qaexchange import ClientError, NewOrder, TrioClient
from qaexchange.admin import SettlementPrice
from tests.api.client.real import until
from tests.raft_timings import RELAXED_TIMINGS
from tests.released import trader

pytestmark = pytest.mark.integration


LAST = released.previous()
SNAPSHOT_ENTRIES = 200
TIMEOUT_S = 90.0  # timeout for every wait; far above the normal duration


@pytest.fixture(scope="session")
def last(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a checkout of the last release."""
    if missing := released.why_not():
        pytest.skip(missing)
    return released.unpack(LAST, tmp_path_factory.mktemp("released"))


def founded_by(program: Path, directory: Path) -> LocalCluster:
    """Create three nodes on free ports with that release's `init`."""
    text = released.config_text(released.versions()[0])  # its instruments do not depend on today's date
    raw = tomllib.loads(text, parse_float=Decimal)
    ports = iter(free_ports(6))
    for node in raw["nodes"]:
        node |= {"raft": f"127.0.0.1:{next(ports)}", "api": f"127.0.0.1:{next(ports)}"}
    raw["raft"] |= {"snapshot_entries": SNAPSHOT_ENTRIES, "log_entries_kept": 0, **RELAXED_TIMINGS}
    path = directory / released.CONFIG
    path.write_text(to_toml(raw), "utf-8")
    command = [sys.executable, "-P", "-m", "node", "init", "--config", str(path)]
    said = subprocess.run(
        command, env={**os.environ, **released.environ(program)}, capture_output=True, text=True, check=True
    ).stdout
    cluster = LocalCluster(load_config(path, environ={}))
    password = re.search(r"password: (\S+)", said)
    assert password is not None, said
    cluster.administrator_password = password[1]
    return cluster


class Mixed:
    """A running cluster whose nodes can switch release, with the state hashes that they have reported."""

    def __init__(self, cluster: LocalCluster, old: Path, qaexchange: Path) -> None:
        self.cluster = cluster
        self._qaexchange = qaexchange
        self.names = [node.name for node in cluster.config.nodes]
        self.urls = [node.api_url for node in cluster.config.nodes]
        self._old = old
        self._shown: dict[int, dict[tuple[str, str], str]] = defaultdict(dict)  # index → (node, release) → state hash

    def becomes(self, name: str, release: str = "") -> None:
        """Set the release that a node runs from its next start."""
        self.cluster.launches[name] = Launch(environ=released.environ(self._old) if release else {})

    async def replace(self, name: str, release: str = "") -> None:
        await self.cluster.stop(name)
        self.becomes(name, release)
        self.cluster.start(name)
        await self.cluster.wait_until_ready(TIMEOUT_S)

    async def leader(self) -> str:
        overview = await self.cluster.wait_until_ready(TIMEOUT_S)
        assert overview.leader is not None
        return overview.leader.node

    async def lead(self, admin: TrioClient, name: str) -> None:
        """Transfer leadership to a node, retrying if an election intervenes on a busy machine."""
        while await self.leader() != name:
            with suppress(ClientError):
                await admin.transfer_leadership(name)

    async def upgrade(self, admin: TrioClient) -> subprocess.CompletedProcess[str]:
        """Run `qaexchange upgrade` as the administrator."""
        command = [self._qaexchange, "upgrade", "--config", str(self.cluster.config.path)]
        environ = {**os.environ, "QAEXCHANGE_TOKEN": str(admin.token)}
        return await trio.to_thread.run_sync(
            lambda: subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
        )

    async def watch(self) -> None:
        """Record every node's state hash until cancelled."""
        async with StatusPoller(self.cluster.config) as observer:
            while True:
                self.note(await observer.look())
                await trio.sleep(0.2)

    def note(self, overview: Overview) -> None:
        for view in overview.views:
            self._shown[view.applied_index][view.node, view.release] = view.state_hash

    async def rest(self) -> int:
        """Wait until all running nodes report the same index, and return it."""
        async with StatusPoller(self.cluster.config) as observer:
            with trio.fail_after(TIMEOUT_S):
                while True:
                    overview = await observer.look()
                    self.note(overview)
                    found = {view.applied_index for view in overview.views}
                    if len(found) == 1 and len(overview.views) == len(self.names):
                        return found.pop()
                    await trio.sleep(0.05)

    def check(self) -> None:
        """Assert that no two nodes ever reported different states at the same index."""
        differing = {index: shown for index, shown in self._shown.items() if len(set(shown.values())) > 1}
        assert not differing
        both = [shown for shown in self._shown.values() if len({release for _, release in shown}) == 2]
        assert both, "no entry was seen on nodes of both releases"


@asynccontextmanager
async def traders(mixed: Mixed, directory: Path, **programs: dict[str, str]) -> AsyncIterator[list[trio.Process]]:
    """Run one trading client per keyword, with that environment, until the context exits."""
    running = []
    for name, environ in programs.items():
        with (directory / f"{name}.jsonl").open("wb") as output:
            command = [sys.executable, "-P", trader.__file__, name, *mixed.urls]
            running.append(
                await trio.lowlevel.open_process(
                    command, stdin=subprocess.PIPE, stdout=output, env={**os.environ, **environ}
                )
            )
    try:
        with trio.fail_after(TIMEOUT_S):
            await until(lambda: all((directory / f"{name}.jsonl").stat().st_size for name in programs))
        yield running
        for process in running:
            assert process.stdin is not None
            await process.stdin.aclose()
            with trio.fail_after(TIMEOUT_S):
                assert await process.wait() == 0, "its standard error says why"
    finally:
        for process in running:
            if process.poll() is None:
                process.kill()


async def change(trading: list[trio.Process]) -> None:
    """Toggle the traders between trading and paused."""
    for process in trading:
        assert process.stdin is not None
        await process.stdin.send_all(b"\n")


def acknowledged(path: Path) -> list[tuple[str, NewOrder]]:
    """Return a trader's acknowledged orders with their ids."""
    found = []
    for line in path.read_text().splitlines():
        order_id, (*terms, price), more = json.loads(line)
        found.append((order_id, NewOrder(*terms, Decimal(price), **more)))
    return found


def patient(urls: list[str]) -> TrioClient:
    """Return a client with long timeouts, because a password check takes half a second of a busy core."""
    return TrioClient(urls, timeout_s=TIMEOUT_S, attempt_timeout_s=TIMEOUT_S / 3)


async def settle(admin: TrioClient) -> None:
    """Settle the day, so that today's positions become yesterday's, which the rules treat differently."""
    day = (await admin.session_state()).trading_day
    assert day is not None
    prices: list[SettlementPrice] = [
        {"instrument_id": instrument, "settlement_price": price} for instrument, price, _ in trader.MARKET
    ]
    await admin.set_settlement_prices(prices, trading_day=day)  # there may have been no trade to set a price
    await admin.settle(day)


def newest_snapshot(cluster: LocalCluster, name: str) -> int:
    paths = (cluster.config.node_dir(name) / "snapshots").glob("*.snapshot")
    return max((int(path.name.partition("-")[0]) for path in paths), default=0)


@pytest.mark.timeout(1200)
async def test_rolling_upgrade_while_clients_trade(last: Path, tmp_path: Path, qaexchange: Path) -> None:
    cluster = founded_by(last, tmp_path)
    mixed = Mixed(cluster, last, qaexchange)
    for name in mixed.names:
        mixed.becomes(name, LAST)
    async with cluster, patient(mixed.urls) as admin, trio.open_nursery() as nursery:
        await cluster.wait_until_ready(TIMEOUT_S)
        await admin.login(ADMIN_USERNAME, str(cluster.administrator_password))
        nursery.start_soon(mixed.watch)
        async with traders(mixed, tmp_path, ada=released.environ(last), grace={}) as trading:

            async def compare() -> None:
                """Trade yesterday's and today's positions for a while, then check that all nodes agree."""
                await settle(admin)
                await trio.sleep(1)
                await change(trading)
                await mixed.rest()
                await change(trading)

            await mixed.replace("n3")
            await compare()
            await mixed.lead(admin, "n3")
            refused = await mixed.upgrade(admin)
            assert refused.returncode == 1
            old = f"runs (qaexchange )?{re.escape(LAST)}"
            assert re.search(f"n1 {old}.* n2 {old}", refused.stderr), refused.stderr
            await mixed.lead(admin, "n3")
            cluster.kill("n3")  # a leader on the current release
            mixed.becomes("n3", LAST)
            cluster.start("n3")
            await compare()
            struck = await mixed.leader()  # a leader on the old release
            cluster.kill(struck)
            mixed.becomes(struck)
            cluster.start(struck)
            await compare()
            for name in mixed.names:
                if name != struck:
                    await mixed.replace(name)
                    await compare()
            follower = next(name for name in mixed.names if name != struck)
            await mixed.lead(admin, struck)
            await raise_rules(mixed, admin, trading, follower)
            await compare()
        mixed.check()
        for name in ("ada", "grace"):
            await resubmit(mixed, name, acknowledged(tmp_path / f"{name}.jsonl"))
        nursery.cancel_scope.cancel()


async def raise_rules(mixed: Mixed, admin: TrioClient, trading: list[trio.Process], follower: str) -> None:
    """Raise the rules, then kill a follower whose log after its latest snapshot spans both levels.

    The old release must leave that data unchanged, and the current release must continue from it.
    """
    cluster = mixed.cluster
    while True:
        await change(trading)
        stands, snapshot = await mixed.rest(), newest_snapshot(cluster, follower)
        if 0 < stands - snapshot < SNAPSHOT_ENTRIES // 2:
            break
        await change(trading)
        await trio.sleep(0.2)
    raised = await mixed.upgrade(admin)
    assert (raised.returncode, raised.stdout.partition(" now")[0]) == (0, f"The rules are at level {NEWEST.level}")
    await mixed.rest()
    cluster.kill(follower)
    assert newest_snapshot(cluster, follower) == snapshot
    await change(trading)
    mixed.becomes(follower, LAST)
    cluster.start(follower)
    with trio.fail_after(TIMEOUT_S):
        await until(lambda: not cluster.is_running(follower))
    assert cluster.exit_status(follower) == 70
    said = cluster.log_tail(follower)
    assert NEWEST.release in said, said
    mixed.becomes(follower)
    cluster.start(follower)
    await cluster.wait_until_ready(TIMEOUT_S)
    await mixed.rest()
    overview = await cluster.wait_until_ready(TIMEOUT_S)
    assert {view.rules.level for view in overview.views} == {NEWEST.level}


async def resubmit(mixed: Mixed, name: str, orders: list[tuple[str, NewOrder]]) -> None:
    """Resubmit every acknowledged order with its idempotency key, and expect the original response."""
    assert len(orders) > 100
    async with patient(mixed.urls) as client:
        await client.login(name, trader.PASSWORD)
        async with client.open_socket() as socket:
            for begin in range(0, len(orders), 100):
                part = orders[begin : begin + 100]
                results: list[Any] = await socket.submit_many([order for _, order in part], timeout_s=TIMEOUT_S)
                found = [(result.order_id, result.repeated) for result in results]
                assert found == [(order_id, True) for order_id, _ in part]
