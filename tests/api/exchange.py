"""An in-process exchange for API tests: real replicas over loopback, each with its state machine and API server.

Nothing is mocked. The `qaexchange` command itself is tested end to end elsewhere.
"""

from __future__ import annotations

import os
import random
import ssl
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import httpx
import trio

from api.access.identity.mail import Mailer
from api.access.identity.seals import Seals
from api.access.identity.tokens import TokenKeys, Tokens
from api.access.tls import Handshakes, Pem
from api.base.ports import Unmonitored
from api.base.settings import ApiSettings, FundingSettings, MailSettings
from api.context.parts import (
    ApiContext,
    BackupSources,
    HistorySources,
    MarketSources,
    Monitoring,
    Policy,
    Process,
    Security,
)
from api.operations.queries.risk_warnings import RiskWarnings
from api.server.app import serve_api
from api.socket_backend.publishing.hub import Hub
from api.transport.sockets.cork import CORK
from consensus.errors import NoQuorum, NotLeader
from consensus.flow_control.overload import AdmissionController
from consensus.ports import Member
from consensus.replica import Replica, ReplicaConfig
from node.backup.stream import Backups, Identity
from node.exchange.codec import encode_command
from node.exchange.commands import Command, Deposit, ListInstrument, OpenAccount, RaiseRules, RegisterUser
from node.exchange.events import Event
from node.exchange.levels.rules import LEVELS
from node.exchange.machine import Machine
from node.exchange.types import Role
from node.history.change_feed import ChangeFeed
from node.history.query_pool import QueryLimits, QueryPool
from node.history.repair_source import RepairSource
from node.history.snapshots import views as snapshots_views
from node.history.store import History
from node.host.config.schema import DiskConfig
from node.host.runtime.clock import SystemClock
from node.ops.local.ports import free_ports
from node.prices.playback.peers import SharedFiles
from node.prices.playback.store import Store
from node.server.observability.meters import EntryMeter, OrderMeter
from node.server.observability.stats import NodeStats
from node.server.tasks.health.disk_space import MEGABYTE, DiskMonitor
from node.server.tasks.health.member_versions import MemberVersions
from node.server.tasks.market.live_prices import LivePrices
from node.server.tasks.market.player import Player
from node.views.candles import Candles
from node.views.quotes import Quotes
from node.views.tape import Tape
from tests.api.openapi_check import as_described
from tests.node.exchange.driver import YUAN, copper
from tests.raft_timings import RELAXED_TIMINGS

COPPER = "SHFE.cu2701"
# a single node can elect itself at once
ALONE = RELAXED_TIMINGS | {"heartbeat_ms": 5, "election_min_ms": 20, "election_max_ms": 40}
PLENTY = 100_000  # free disk space of a node, in megabytes
# The production bcrypt cost of 12 takes 0.4 s of CPU per registration and login, so tests use 4.
PASSWORD_COST = 4
UNBOUNDED = dict.fromkeys(  # only the tests of these limits set them
    (
        "address_connections_max",
        "requests_per_second",
        "address_requests_per_second",
        "socket_requests_per_second",
        "orders_per_second",
    ),
    0,
)
FIX = False  # the tests of FIX turn it on
FAST_PATH = True  # the `server` fixture turns it off
NO_AUTHORITIES = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # loading the system CAs takes longer than most tests
PASSWORD = "correct horse"
PASSWORD_HASH = "$2b$04$abcdefghijklmnopqrstuujydOTSfIH/d5oUHpsygqV5X9xJLQc6e"
KEYS = TokenKeys("k1", {"k1": bytes(range(32)), "k0": bytes(range(32, 64))})


class TestClock:
    """A wall clock that a test can move."""

    __test__ = False
    frozen_ns = 0  # if set, the clock stands still there

    def __init__(self) -> None:
        self.offset_ns = 0

    def wall_ns(self) -> int:
        return self.frozen_ns or time.time_ns() + self.offset_ns


INDEX_FUTURE = copper(
    instrument_id="CFFEX.IF2701",
    name="沪深300",
    product="IF",
    volume_multiple=300,
    tick_units=2_000,
    pre_settlement_ticks=19_000,
    limit_up_rate=100_000_000,
    limit_down_rate=100_000_000,
    volume_max=20,
)


class RiskHealth(Unmonitored):
    """Reports the problems that need no other part of a node."""

    def __init__(self, machine: Machine) -> None:
        self._risks = RiskWarnings(machine)

    def problems(self, status):
        return list(self._risks.problems()) if status.can_commit else []


class Applied:
    """The state machine and its observers, wired as in `node.server.app`."""

    def __init__(self, directory: Path) -> None:
        self.machine = Machine()
        self.tape = Tape(self.machine)
        self.candles, self.quotes = Candles(), Quotes()
        self.hub = Hub(self.machine, self.candles, self.quotes)
        self.history = History(directory, self.machine, self.candles, self.quotes)
        self.meter, self.entries = OrderMeter(SystemClock()), EntryMeter(SystemClock())
        self.queries = QueryPool(self.machine, self.history, QueryLimits())

    def apply(self, index: int, term: int, time_ns: int, commands: Sequence[bytes]) -> list[list[Event]]:
        began = time.perf_counter()
        results = self.machine.apply(index, time_ns, commands)
        applied = time.perf_counter()
        self.tape.observe(index, time_ns, results)
        self.hub.observe(index, time_ns, self.machine.digest(), results, commands)
        self.meter.observe(time_ns, results)
        self.history.observe(index, time_ns, commands, results)
        digest, ended = self.machine.digest(), time.perf_counter()
        self.entries.observe(index, time_ns, digest, applied - began, ended - applied)
        return results

    def digest(self) -> bytes:
        return self.machine.digest()

    async def snapshot(self, fd: int) -> None:
        for chunk in (*snapshots_views.write(self.hub, self.tape, self.candles, self.quotes), *self.machine.snapshot()):
            os.write(fd, chunk)


class Node:
    """One running node."""

    def __init__(
        self,
        member: Member,
        replica: Replica,
        applied: Applied,
        context: ApiContext,
        disk: DiskMonitor,
        free: dict[str, int],
    ) -> None:
        self.name = member.name
        self.url = member.api_url
        self.replica = replica
        self.machine = applied.machine
        self.hub = applied.hub
        self.applied = applied
        self.context = context
        self.disk = disk
        self._free = free
        self.clock: TestClock = context.clock  # type: ignore[assignment]
        self.scope = trio.CancelScope()
        self.ended = trio.Event()
        self.fix_port = free_ports(1)[0] if FIX else 0
        self._tokens = Tokens(
            context.security.keys,
            cluster=context.cluster,
            hours=context.settings.token_hours,
            now_s=lambda: context.clock.wall_ns() / 1e9,
            random_bytes=context.security.random_bytes,
        )

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    @property
    def ws_url(self) -> str:
        return self.url.replace("http", "ws") + "/ws"

    def token(self, user_id: str) -> str:
        """Return an access token like the one that a login issues."""
        return self._tokens.issue(self.machine.users[user_id])[0]

    def headers(self, user_id: str) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token(user_id)}"}

    async def apply(self, *commands: Command) -> list[list[Event]]:
        """Submit commands to the log, bypassing the API."""
        receipts = await self.replica.submit([encode_command(command) for command in commands])
        return [receipt.result for receipt in receipts]

    async def has_free(self, megabytes: int) -> None:
        """Set the free disk space that the node sees."""
        self._free[self.name] = megabytes
        await self.disk.check()

    async def raise_rules(self) -> None:
        """Raise the rules to the newest level. Tests start at level 1."""
        await self.apply(*(RaiseRules(rules.level) for rules in LEVELS[self.machine.rules.level :]))

    async def add_trader(self, name: str, cash: int = 10_000_000, role: Role = Role.TRADER) -> tuple[str, str]:
        """Create a user with one funded account, and return (user_id, account_id)."""
        ((user, *_),) = await self.apply(RegisterUser(name, PASSWORD_HASH, int(role)))
        user_id = user.user_id  # type: ignore[attr-defined]
        ((account, *_),) = await self.apply(OpenAccount(user_id, f"{name}'s account", 0))
        account_id = account.account_id  # type: ignore[attr-defined]
        if cash:
            await self.apply(Deposit(account_id, cash * YUAN))
        return user_id, account_id

    @contextmanager
    def holding(self) -> Iterator[list[Callable[[], None]]]:
        """Delay socket proposals until the block ends. Yields the list of delayed proposals."""
        held: list[Callable[[], None]] = []
        propose = self.replica.propose
        with mock.patch.object(self.replica, "propose", lambda *given: held.append(partial(propose, *given))):
            yield held
        for proposal in held:
            proposal()


class LenientAdmission(AdmissionController):
    """Admission control that tolerates the delays of parallel tests on a busy machine."""

    usual_s = 100.0  # type: ignore[assignment]


class Exchange:
    """The nodes of one cluster."""

    def __init__(
        self,
        nursery: trio.Nursery,
        root: Path,
        count: int,
        settings: ApiSettings,
        funding: FundingSettings,
        tls: ssl.SSLContext | None,
        mail: MailSettings | None,
        shown: Pem | None = None,
    ) -> None:
        scheme = "http" if tls is None else "https"
        ports = free_ports(2 * count)
        self._nursery = nursery
        self._root = root
        self._settings, self._funding = settings, funding
        self._tls = tls
        self._shown = shown
        self._mail = mail
        self.members = tuple(
            Member(f"n{n + 1}", "127.0.0.1", ports[n], f"{scheme}://127.0.0.1:{ports[count + n]}") for n in range(count)
        )
        self.nodes: dict[str, Node] = {}

    async def start(self, name: str, *, offset_ns: int = 0) -> Node:
        member = next(member for member in self.members if member.name == name)
        applied = Applied(self._root / name / "history")
        clock = TestClock()
        clock.offset_ns = offset_ns
        timings: dict[str, Any] = ALONE if len(self.members) == 1 else RELAXED_TIMINGS
        config = ReplicaConfig(name, "test", self.members, self._root / name, **timings)
        replica = Replica(config, applied, clock_ns=clock.wall_ns, rng=random.Random(name))
        replica.around_steps = CORK
        ask_members = MemberVersions(partial(self._others, name), NO_AUTHORITIES).ask
        free = {name: PLENTY}
        disk = DiskMonitor(name, config.data_dir, DiskConfig(), replica, ask_members, lambda _: free[name] * MEGABYTE)
        recordings = SharedFiles(Store(config.data_dir / "recordings"), tuple, str, NO_AUTHORITIES)
        player = Player(replica, applied.machine, recordings, config.data_dir)  # a test that needs the task runs it
        applied.hub.on_published(player.entry_applied)
        changes = ChangeFeed(applied.machine, applied.history, applied.queries)
        repair_source = RepairSource(applied.history, applied.queries)
        backups = Backups(replica, Identity("test", name, "0"), config.data_dir, clock.wall_ns)
        context = ApiContext(
            node=name,
            cluster="test",
            machine=applied.machine,
            tape=applied.tape,
            hub=applied.hub,
            replica=replica,
            settings=self._settings,
            clock=clock,
            security=Security(
                keys=TokenKeys(KEYS.active, KEYS.keys),  # a separate copy, as in a real process
                seals=Seals("s1", {"s1": bytes(range(32))}),
                tls=Handshakes(self._tls, self._shown) if self._tls is not None else None,
            ),
            history=HistorySources(queries=applied.queries, changes=changes, repair_source=repair_source),
            backups=BackupSources(streams=backups),
            policy=Policy(funding=self._funding),
            monitoring=Monitoring(
                stats=NodeStats(applied.meter, applied.entries, applied.history, config.data_dir, clock),
                health=RiskHealth(applied.machine),
                disk=lambda: disk.now,
                ask_members=ask_members,
            ),
            market=MarketSources(player=player, live=LivePrices(replica, applied.machine, clock)),
            process=Process(
                mailer=Mailer(self._mail, lambda: PASSWORD) if self._mail is not None else None,
                workers=self._settings.workers,  # type: ignore[arg-type]
                worker_command=[sys.executable, "-m", "node.server.api_worker", name, "INFO", "text"],
            ),
        )
        node = Node(member, replica, applied, context, disk, free)
        await self._nursery.start(self._run, node)
        replica._core.admission = LenientAdmission()  # type: ignore[union-attr]
        self.nodes[name] = node
        return node

    def _others(self, name: str) -> list[Member]:
        return [member for member in self.members if member.name != name]

    async def _run(self, node: Node, task_status: trio.TaskStatus[None]) -> None:
        try:
            node.applied.history.open()
            with node.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(node.applied.history.run)
                    await nursery.start(node.replica.run)
                    fix = ("127.0.0.1", node.fix_port) if node.fix_port else None
                    await nursery.start(partial(serve_api, node.context, host="127.0.0.1", port=node.port, fix=fix))
                    task_status.started()
        finally:
            with trio.CancelScope(shield=True):
                await node.applied.queries.close()
            node.applied.history.close()
            node.ended.set()

    async def stop(self, name: str) -> None:
        node = self.nodes.pop(name)
        node.scope.cancel()
        await node.ended.wait()

    async def leader(self) -> Node:
        """Return the leader once it can commit."""
        while True:
            for node in self.nodes.values():
                if node.replica.status().can_commit:
                    return node
            await trio.sleep(0.005)

    async def followers(self) -> list[Node]:
        """Return the followers once they know the leader."""
        leader = await self.leader()
        others = [node for node in self.nodes.values() if node is not leader]
        for node in others:
            while node.replica.status().leader != leader.name:  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.005)
        return others

    async def begin(self, *instruments: ListInstrument) -> Node:
        """List instruments, and return the leader."""
        while True:
            leader = await self.leader()
            try:
                await leader.apply(*(instruments or (copper(), INDEX_FUTURE)))
                return leader
            except NotLeader, NoQuorum:
                await trio.sleep(0.01)


@asynccontextmanager
async def exchange(
    root: Path,
    count: int = 1,
    *,
    tls: ssl.SSLContext | None = None,
    shown: Pem | None = None,
    mail: MailSettings | None = None,
    **settings: Any,
) -> AsyncIterator[Exchange]:
    """Start a cluster with two instruments listed.

    `tls` is the API servers' TLS context, and `shown` the same certificate for API workers. `settings` are keys of
    `[api]` and `[accounts]`.
    """
    chosen: dict[str, Any] = {
        "self_service_funding": True,
        "password_cost": PASSWORD_COST,
        "workers": 0,
        "rows_busy_percent": 0,  # request costs must not depend on the test machine's load
        "fast_path": FAST_PATH,
        **UNBOUNDED,
        **settings,
    }
    funding = FundingSettings(
        **{name: chosen.pop(name) for name in FundingSettings.__struct_fields__ if name in chosen}
    )
    async with trio.open_nursery() as nursery:
        cluster = Exchange(nursery, root, count, ApiSettings(**chosen), funding, tls, mail, shown)
        for member in cluster.members:
            await cluster.start(member.name)
        await cluster.begin()
        yield cluster
        nursery.cancel_scope.cancel()


def client(node: Node, user_id: str | None = None, *, address: str | None = None) -> httpx.AsyncClient:
    """Return an httpx client that validates every response, authenticated if a user is given.

    `address` is the loopback address to connect from.
    """
    headers = node.headers(user_id) if user_id is not None else {}
    hooks = {"response": [as_described]}
    transport = httpx.AsyncHTTPTransport(local_address=address) if address is not None else None
    return httpx.AsyncClient(
        base_url=node.url,
        headers=headers,
        timeout=60.0,
        trust_env=False,
        verify=False,
        event_hooks=hooks,
        transport=transport,
    )


def order(account_id: str, **changes: Any) -> dict[str, Any]:
    """Return a limit order for one lot of copper at 70,000."""
    body: dict[str, Any] = {
        "account_id": account_id,
        "instrument_id": COPPER,
        "direction": "BUY",
        "offset": "OPEN",
        "volume": 1,
        "price": 70_000,
    }
    return body | changes


def conditional(account_id: str, **changes: Any) -> dict[str, Any]:
    """Return a conditional order to buy one lot of copper at 70,200 once the price reaches 70,100."""
    body: dict[str, Any] = {
        "account_id": account_id,
        "instrument_id": COPPER,
        "direction": "BUY",
        "offset": "OPEN",
        "volume": 1,
        "limit_price": 70_200,
        "condition_type": "PRICE_TOUCH",
        "trigger_price": 70_100,
        "trigger_condition": "GE",
    }
    return body | changes
