"""A user's program during a chaos run: its market, login and addresses, and the waits for its orders."""

from __future__ import annotations

import os
import random
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import httpx
import trio

from api.ctp.front.server import Front
from api.ctp.front.settings import FrontSettings
from api.ctp.library import launch
from chaos.checkers import own_records
from chaos.checkers.program import USUAL_ORDERS_MIN
from chaos.context import ScenarioContext
from chaos.faults.orders import DropCancel
from chaos.lab.harness import Harness
from chaos.lab.network import OUTSIDE
from chaos.lab.tcp_proxy import LOOPBACK, OWN_SOURCE, TcpProxy
from chaos.program import process
from chaos.program.options import ProgramOptions
from chaos.program.orders import CtpReader, FixReader, HttpReader, Reader
from chaos.program.tap import Tap
from chaos.records import directory
from chaos.records.history import History, Program, ProgramPhase
from chaos.workload import Size
from node.cli.trading import fix
from node.host.config.loader import ENVIRONMENT
from node.host.runtime import entropy
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local import tqsdk_settings
from node.ops.local.leader_proxy import LocalLeaderProxy
from qaexchange import TrioClient

USER: Final = "trader"
FUNDS: Final = 100_000_000
SETUP_TIMEOUT_S: Final = 120.0
WATCH_S: Final = 10.0
LATE_REPLY_S: Final = 65.0  # longer than the usual timeouts of clients, which end at a minute
RECORDS_WAIT_S: Final = 10.0  # for the program to write its last fills
# Only planned faults may disturb the program: no settlement is due, and a busy machine causes no election.
TABLES: Final[dict[str, dict[str, int]]] = {
    "market": {},
    "raft": {"heartbeat_ms": 100, "election_min_ms": 1_000, "election_max_ms": 2_000, "submit_timeout_ms": 5_000},
}
# One test client trades beside the program, as evidence for the verdict on the exchange.
BESIDE: Final = Size(traders=1, savers=0, pause_s=0.1, source=OWN_SOURCE, probes=False, busy=True)


class NoMoreOrders(Exception):
    """The program has exited, or has sent no order in time. The remaining faults are left out."""


@dataclass(slots=True)
class Session:
    tap: Tap
    _process: process.Process
    _history: History
    _wait_s: float
    _newest_order: Callable[[], Awaitable[str]]  # the id of the last one that the exchange accepted
    owes_cancel: bool = False  # the scenario is to drop a cancel, but none has come

    async def catch(self) -> None:
        """Hold back the program's next new order until `tap.release`. Raises NoMoreOrders."""
        if not self.tap.is_holding:
            await self._wait(self.tap.catch)

    async def catch_within(self, seconds: float) -> None:
        """Hold back the program's next new order until `tap.release`, if it comes in time."""
        await self._happens(self.tap.catch, seconds)

    async def wait_for_order(self) -> None:
        """Wait until the program sends an order that the exchange accepts. Raises NoMoreOrders."""
        before, newest = self.tap.passed, await self._newest_order()

        async def accepted() -> None:
            await _until(lambda: self.tap.passed > before)
            while await self._newest_order() == newest:  # noqa: ASYNC110
                await trio.sleep(0.25)

        await self._wait(accepted)

    async def catch_cancel(self, seconds: float) -> bool:
        """Hold back the program's next cancel until `tap.release`. Return False if none comes in time. Raises
        NoMoreOrders if the program exits.
        """
        await self._happens(partial(self.tap.catch, cancel=True), min(seconds, self._wait_s))
        if self._process.status is not None:
            raise NoMoreOrders
        return self.tap.is_holding

    async def wait_for_timeout(self) -> None:
        """Wait until the program gives up on a late reply: it closes that connection, or repeats the order's key."""
        tap = self.tap
        gives_up = partial(_until, lambda: tap.caught.is_closed or tap.is_repeated)
        await self._happens(gives_up, min(LATE_REPLY_S, self._wait_s))
        self._history.write(Program(self._history.now(), "waited"))

    async def watch(self) -> None:
        """Let the program send a few more orders, if it does so quickly. They show how it usually trades."""
        enough = self.tap.passed + USUAL_ORDERS_MIN + 1
        with trio.move_on_after(WATCH_S):
            await _until(lambda: self.tap.passed >= enough or self._process.status is not None)

    async def wait_until_it_gives_up(self) -> None:
        """Wait until the program closes its silent connection, or trades on another. Raises NoMoreOrders."""
        before = self.tap.passed
        await self._wait(partial(_until, lambda: self.tap.caught.is_closed or self.tap.passed > before), "hung")

    async def _wait(self, event: Callable[[], Awaitable[None]], otherwise: ProgramPhase = "idle") -> None:
        if await self._happens(event, self._wait_s):
            return
        if self._process.status is None:
            self._history.write(Program(self._history.now(), otherwise))
        raise NoMoreOrders

    async def _happens(self, event: Callable[[], Awaitable[None]], seconds: float) -> bool:
        """Wait for an event, and return False if the time is up or the program exits first."""

        async def end_with_program() -> None:
            await self._process.wait()
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.cancel_scope.deadline = trio.current_time() + seconds
            nursery.start_soon(end_with_program)
            await event()
            nursery.cancel_scope.cancel()
            return True
        return False


async def _until(condition: Callable[[], bool], every_s: float = 0.02) -> None:
    while not condition():  # noqa: ASYNC110
        await trio.sleep(every_s)


def _client(harness: Harness) -> TrioClient:
    urls = [node.api_url for node in harness.config.nodes]
    return TrioClient(urls, timeout_s=SETUP_TIMEOUT_S, attempt_timeout_s=10, local_address=OWN_SOURCE)


async def open_market(harness: Harness, seed: int) -> None:
    """Start the generated market, and wait for its first quotes. Raises ClientError."""
    async with _client(harness) as admin:
        await admin.login(ADMIN_USERNAME, harness.cluster.administrator_password or "")
        await admin.start_generator(seed=seed % 2**31, history_days=1)
        with trio.move_on_after(SETUP_TIMEOUT_S):
            while not any(one.simulated for one in await admin.instruments(live=True)):  # noqa: ASYNC110
                await trio.sleep(0.2)


@asynccontextmanager
async def running(options: ProgramOptions, stage: ScenarioContext, to: Path) -> AsyncIterator[Session]:
    """Run the program until the block ends or raises NoMoreOrders. Raises ClientError, NotInjected, SetupError."""
    harness, history, exited = stage.rig, stage.traffic.history, trio.Event()
    async with _client(harness) as user, _removing_tap(harness), trio.open_nursery() as nursery:
        password = entropy.random_bytes(12).hex()
        await user.register(USER, password)
        await user.login(USER, password)
        account_id = (await user.open_account("main", init_cash=FUNDS)).account_id
        user_id = (await user.me()).user_id
        await _load_http_servers(harness)
        tap, to = Tap(history), to.absolute()  # noqa: ASYNC240 (no I/O)
        environ = {name: value for name, value in os.environ.items() if name not in ENVIRONMENT}
        environ |= await _addresses(harness, tap, nursery, to)
        environ |= {
            "QAEXCHANGE_USER": USER,
            "QAEXCHANGE_PASSWORD": password,
            "QAEXCHANGE_TOKEN": (await user.create_key("chaos")).key,
            "QAEXCHANGE_ACCOUNT": account_id,
            "QAEXCHANGE_FILLS": str(to / own_records.FILE),
            "PYTHONUNBUFFERED": "1",
        }
        if options.ctp:
            environ = await _with_ctp(environ, user, account_id, tap, nursery)

        def record(phase: ProgramPhase, **more: Any) -> None:
            history.write(Program(history.now(), phase, **more))

        async def record_exit() -> None:
            await child.wait()
            record("exited", status=child.status)
            exited.set()

        async def newest_order() -> str:
            page = await user.orders_of_user(user_id, page_size=1)
            return page.items[0].order_id if page.items else ""

        async def drop_last_cancel(task_status: trio.TaskStatus[None]) -> None:
            task_status.started()
            await tap.catch(cancel=True)
            async with stage.fault(DropCancel(tap), "drop-cancel"):
                pass

        with process.started(options.command, environ, to / directory.PROGRAM_OUTPUT) as child:
            record(
                "started",
                wall_ns=time.time_ns(),
                user=USER,
                faults_min=options.faults_min,
                limits=options.limits,
                distinct_orders=options.distinct_orders,
            )
            history.note(f"started the program; its output is in {to / directory.PROGRAM_OUTPUT}")
            history.note(f"each fault waits up to {options.wait_s:g} s for one of its orders")
            nursery.start_soon(record_exit)
            nursery.start_soon(process.limit_output, to / directory.PROGRAM_OUTPUT)
            session = Session(tap, child, history, options.wait_s, newest_order)
            with suppress(NoMoreOrders):
                yield session
            wrong: dict[str, tuple[int, int]] = {}
            if child.status is None:
                record("due")
                await stage.trade(0)  # a fill from before now may not have been committed yet
                await _wait_for_records(user, account_id, to / own_records.FILE, child)
                compare = partial(_wait_for_positions, user, account_id, to / own_records.FILE, child)
                if wrong := await compare():
                    history.note("holding back the program's orders, because its position differs from the exchange's")
                    with tap.paused():  # a busy program may be right, but always one fill behind
                        wrong = {code: lots for code, lots in (await compare()).items() if code in wrong}
            if child.status is None:
                record("interrupted", wrong_positions=wrong)
                if session.owes_cancel:  # it may cancel only as it exits
                    await nursery.start(drop_last_cancel)
                if not await child.interrupt():
                    history.note(f"killed the program, which still ran {process.STOP_GRACE_S:g} s after SIGINT")
        await exited.wait()
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def _removing_tap(harness: Harness) -> AsyncIterator[None]:
    """Take the tap off the harness's proxies when the block ends. They outlive the history to which the tap writes."""
    try:
        yield
    finally:
        for wire in harness.wires.values():
            wire.divert = None


async def _load_http_servers(harness: Harness) -> None:
    """Make each node load Hypercorn. On a busy machine, that would delay one of the program's requests by seconds."""

    async def ask(url: str) -> None:
        with suppress(httpx.HTTPError):
            await http.get(f"{url}/api/%20")  # the fast path does not decode a path

    transport = httpx.AsyncHTTPTransport(local_address=OWN_SOURCE)
    http = httpx.AsyncClient(transport=transport, trust_env=False, timeout=SETUP_TIMEOUT_S)
    async with http, trio.open_nursery() as nursery:
        for node in harness.config.nodes:
            nursery.start_soon(ask, node.api_url)


async def _wait_for_records(user: TrioClient, account_id: str, path: Path, child: process.Process) -> None:
    """Give a program that writes its fills time to write those up to now."""
    if not path.exists():  # noqa: ASYNC240 (a local file)
        return
    newest = (await user.trades(account_id, page_size=200)).items
    due = {own_records.name_of(one.instrument_id, one.trade_id) for one in newest}

    def is_written() -> bool:
        with suppress(own_records.Unreadable):
            own = own_records.read(path)
            return due <= own.fills.keys() or bool(own.positions and not own.fills)
        return True

    with trio.move_on_after(RECORDS_WAIT_S):
        await _until(lambda: child.status is not None or is_written(), 0.25)


async def _wait_for_positions(
    user: TrioClient, account_id: str, path: Path, child: process.Process
) -> dict[str, tuple[int, int]]:
    """Wait until each of the program's positions has equalled the exchange's throughout a comparison. Return the real
    and the written lots of the others. The last position alone would not do: it may lag, and so hide a small error.
    """
    wrong: dict[str, tuple[int, int]] = {}
    with suppress(own_records.Unreadable), trio.move_on_after(RECORDS_WAIT_S):
        while child.status is None and (before := own_records.read(path).positions):
            real = {
                own_records.code_of(one.instrument_id): one.volume_long - one.volume_short
                for one in await user.positions(account_id)
            }
            after = own_records.read(path).positions
            # A position that changed during the request proves nothing, because a fill can cancel out an error.
            wrong = {
                code: (real.get(code, 0), after.get(code, 0))
                for code in wrong or real | after
                if not before.get(code, 0) == real.get(code, 0) == after.get(code, 0)
            }
            if not wrong:
                break
            await trio.sleep(0.1)
    return wrong


async def _tapped(
    tap: Tap, nursery: trio.Nursery, port: int, reader: Callable[[], Reader], leads: Callable[[], bool] = lambda: True
) -> int:
    """Open a port that leads through the tap to `port`, and return it."""
    proxy = TcpProxy(LOOPBACK, port, random.Random())  # noqa: S311 (unused)
    proxy.divert = partial(tap.serve, reader, leads)
    await nursery.start(proxy.run)
    return proxy.port


async def _addresses(harness: Harness, tap: Tap, nursery: trio.Nursery, to: Path) -> dict[str, str]:
    """Put the tap in front of every address of the cluster, and return the variables that name those addresses."""
    relay = LocalLeaderProxy(harness.config, port=0)
    leader = f"{LOOPBACK}:{await _tapped(tap, nursery, await nursery.start(relay.run), HttpReader)}"
    fix_ports: dict[str, int] = {}
    for node in harness.config.nodes:
        leads = partial(relay.forwards_to, node.api_url)
        harness.wires[OUTSIDE, node.name].divert = partial(tap.serve, HttpReader, leads)
        assert node.fix is not None
        fix_ports[str(node.fix.port)] = await _tapped(tap, nursery, node.fix.port, FixReader, leads)
    settings = re.sub(
        r"(ConnectPort\d*=)(\d+)", lambda m: f"{m[1]}{fix_ports[m[2]]}", fix.settings(harness.config, USER)
    )
    await trio.Path(to / "quickfix.cfg").write_text(settings.replace("Path=fix-", f"Path={to}/fix-"), "utf-8")
    return {
        "QAEXCHANGE_URL": f"http://{leader}",
        "QAEXCHANGE_URLS": " ".join(harness.urls()),
        "QAEXCHANGE_FIX": " ".join(f"{LOOPBACK}:{port}" for port in fix_ports.values()),
        "QAEXCHANGE_FIX_SETTINGS": str(to / "quickfix.cfg"),
        "no_proxy": ",".join(filter(None, (LOOPBACK, os.environ.get("no_proxy") or os.environ.get("NO_PROXY")))),
        **tqsdk_settings.variables(leader),
    }


async def _with_ctp(
    environ: dict[str, str], user: TrioClient, account_id: str, tap: Tap, nursery: trio.Nursery
) -> dict[str, str]:
    """Start a CTP front, and add the variables with which `ctp run` redirects a program. Raises SetupError."""
    settings = FrontSettings(secret=entropy.random_bytes(16).hex(), account_id=account_id)
    listeners = await trio.open_tcp_listeners(0, host=LOOPBACK)
    nursery.start_soon(Front(user, settings).serve, listeners)
    port = await _tapped(tap, nursery, listeners[0].socket.getsockname()[1], CtpReader)
    return await trio.to_thread.run_sync(launch.environment, [f"tcp://{LOOPBACK}:{port}"], settings.secret, environ)
