"""The leader dies under thousands of sockets, which all turn to the next leader at once."""

from __future__ import annotations

import resource
import subprocess
import sys
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from itertools import cycle
from typing import Final

import msgspec
import trio

from chaos.context import ScenarioContext
from chaos.faults import NotInjected
from chaos.faults.process import Kill
from chaos.lab.capabilities import CapabilityMissing
from chaos.load import crowd
from chaos.load.traffic import Stuck
from chaos.scenarios.overload import FEW_REQUESTS, FUNDS, SETUP_TIMEOUT_S, leader
from chaos.scenarios.scenario import Scenario
from node.host.runtime import entropy
from qaexchange import TrioClient

USERS: Final = 40
SOCKETS_PER_USER: Final = 125
EVENT_INTERVAL_S: Final = 0.1

Action = Callable[[], Awaitable[object]]


async def _register(client: TrioClient) -> Action:
    """Log a client in as a new user. Return a function that causes a private event for that user."""
    name, password = f"crowd-{entropy.random_bytes(4).hex()}", entropy.random_password()
    await client.register(name, password)
    await client.login(name, password)
    return partial(client.deposit, (await client.open_account(name, init_cash=FUNDS)).account_id, 1)


async def _cause_events(actions: list[Action]) -> None:
    for act in cycle(actions):
        await act()
        await trio.sleep(EVENT_INTERVAL_S)


async def _require_all_events(process: trio.Process) -> None:
    assert process.stdin is not None and process.stdout is not None
    await process.stdin.send_all(b"\n")
    if not (line := await process.stdout.receive_some()):
        raise NotInjected("the process with the sockets has failed")
    if problem := line.decode().strip():
        raise Stuck(problem)


async def _require_term(stage: ScenarioContext, term: int, cause: str) -> None:
    if (now := (await leader(stage)).term) != term:
        raise Stuck(f"the term rose from {term} to {now} while the sockets {cause}")


async def kill_under_sockets(stage: ScenarioContext) -> None:
    users, urls = 2 if stage.smoke else USERS, stage.rig.urls()
    if 0 < resource.getrlimit(resource.RLIMIT_NOFILE)[1] < (files := 2 * users * SOCKETS_PER_USER):
        raise CapabilityMissing(f"this scenario needs an open-file limit of {files}")
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(TrioClient(urls, timeout_s=SETUP_TIMEOUT_S)) for _ in range(users)]
        actions = [await _register(client) for client in clients]
        tokens = [client.session.token or "" for client in clients]
        instrument = next(one for one in await clients[0].instruments() if one.phase == "continuous")
        job = crowd.Job(urls, tokens, SOCKETS_PER_USER, instrument.instrument_id)
        nursery = await stack.enter_async_context(trio.open_nursery())
        run = partial(trio.run_process, stdin=subprocess.PIPE, stdout=subprocess.PIPE, check=False)
        process = await nursery.start(run, [sys.executable, "-P", "-m", crowd.__name__])
        term = (await leader(stage)).term
        await process.stdin.send_all(msgspec.json.encode(job) + b"\n")
        await _require_all_events(process)
        await _require_term(stage, term, "connected")
        stage.note(f"{users * SOCKETS_PER_USER} sockets are connected")
        async with trio.open_nursery() as events:
            events.start_soon(_cause_events, actions)
            await stage.trade()
            async with stage.fault(Kill(await stage.rig.leader())):
                term = (await leader(stage)).term
                await stage.trade(users * EVENT_INTERVAL_S)
            events.cancel_scope.cancel()
        await _require_all_events(process)
        await _require_term(stage, term, "resumed")
        stage.note("all sockets have resumed, and have every event")
        process.kill()
        await stage.trade(3)
        await _require_term(stage, term, "disconnected")


SCENARIOS = (
    Scenario(
        "S29",
        "five thousand sockets resume",
        "The leader dies under 5,000 sockets. All resume without a lost event or a second election.",
        kill_under_sockets,
        size=FEW_REQUESTS,
        overrides={"tls": {"clients": "plain"}},
    ),
)
