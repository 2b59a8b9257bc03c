"""Every protocol's mirror agrees with REST after each random step, also after an absence or a failover."""

from __future__ import annotations

import random
import shutil
from pprint import pformat

import httpx
import pytest
import trio

from node.exchange.machine import HANDLERS
from tests.api.ctp.desk import open_desk
from tests.api.exchange import PASSWORD, TestClock
from tests.api.mirrors import views
from tests.api.mirrors.ctp import CtpMirror
from tests.api.mirrors.diff import DiffMirror
from tests.api.mirrors.fix import FixMirror
from tests.api.mirrors.steps import GENERATED, LISTED, Steps
from tests.api.mirrors.ws import MarketMirror, SocketMirror
from tests.node.exchange.driver import MONDAY_NS

PATIENCE_S = 60
TOKEN_PATH = "/auth/realms/shinnytech/protocol/openid-connect/token"
# The intervals at which updates are sent or polled, so that a step need not wait for them.
SHORTER = {
    "api.transport.sockets.klines.PUBLISH_INTERVAL_S": 0.03,
    "api.diff.push_scheduler.REVALUE_S": 0.03,
    "api.ctp.front.ticks.SNAPSHOT_NS": 20_000_000,
    "api.ctp.front.market.POLL_S": 0.4,
    "api.ctp.front.market.CONTRACTS_S": 0.4,
}


@pytest.fixture(autouse=True)
def _settings(monkeypatch, tmp_path):
    for name, value in SHORTER.items():
        monkeypatch.setattr(name, value)
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    monkeypatch.setattr(TestClock, "frozen_ns", MONDAY_NS)
    monkeypatch.setattr("api.fix.logon.CLOCK_SKEW_S_MAX", 10**7)  # the clock can jump while a message is on its way
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.delenv("QAEXCHANGE_CTP_FRONT", raising=False)


class Run:
    def __init__(self, desk, http, nursery, seed):
        self.desk, self.http, self.nursery = desk, http, nursery
        self.rng = random.Random(seed)
        self.steps = Steps(desk, http, seed)
        self.away = {}  # the step at which each absent mirror returns
        self.number = 0
        self.charts = {}

    async def begin(self, shared_memory):
        desk = self.desk
        await self.steps.begin()
        form = {"grant_type": "password", "username": "ada", "password": PASSWORD}
        login = await self.http.post(desk.node.url + TOKEN_PATH, data=form)
        self.mirrors = {
            "ws": SocketMirror(desk),
            "shared memory": MarketMirror(desk, shared_memory),
            "DIFF": DiffMirror(desk, login.json()["access_token"]),
            "FIX": FixMirror(desk),
            "CTP": CtpMirror(desk),
        }
        self.http.headers.update(desk.node.headers(self.mirrors["ws"].user_id))
        for mirror in self.mirrors.values():
            mirror.connect(self.nursery)
        await self.compare()

    async def step(self):
        self.number += 1
        await self.come_and_go()
        if len(self.desk.cluster.members) > 1 and self.number % 75 == 0:
            await self.fail_over()
        if self.number % 2:
            await self.steps.trade()
        else:
            await self.steps.do_rare_thing()
        for name in ("ws", "shared memory"):
            self.mirrors[name].busted |= self.steps.busted
        self.steps.busted.clear()
        await self.compare()

    async def come_and_go(self):
        for name, mirror in self.mirrors.items():
            if self.away.get(name) == self.number:
                del self.away[name]
                mirror.connect(self.nursery)
                await self.compare()
            elif name not in self.away and self.rng.random() < 0.02:
                self.away[name] = self.number + self.rng.randint(3, 16)
                await mirror.leave()

    async def fail_over(self):
        cluster, name = self.desk.cluster, self.desk.node.name
        await cluster.stop(name)
        self.desk.node = await cluster.leader()
        await cluster.start(name)

    async def compare(self):
        rest = await views.read(self.http, self.desk.node, self.desk.account, self.charts)
        for name, mirror in self.mirrors.items():
            deadline, pause_s = trio.current_time() + PATIENCE_S, 0.01
            while name not in self.away and (found := await mirror.differences(rest)):
                if trio.current_time() > deadline:
                    pytest.fail(f"step {self.number}, {name} and REST:\n{pformat(found)}\nafter {self.steps.recent}")
                await trio.sleep(pause_s)
                pause_s = min(1.5 * pause_s, 0.2)


async def run_steps(root, seed, count, nodes):
    if shutil.which("cc") is None:
        pytest.skip("the CTP library needs a C compiler")
    shared_memory = str(root / "shm")
    async with (
        open_desk(root, nodes, shared_memory=shared_memory, token_hours=10_000) as desk,
        httpx.AsyncClient(timeout=PATIENCE_S, trust_env=False, verify=False) as http,
        trio.open_nursery() as nursery,
    ):
        run = Run(desk, http, nursery, seed)
        await run.begin(shared_memory)
        for _ in range(count):
            await run.step()
        nursery.cancel_scope.cancel()
    for mirror in run.mirrors.values():
        assert mirror.compared == mirror.kinds
    assert run.mirrors["shared memory"].has_read_file
    return run


def test_every_command_is_generated_or_listed_with_a_reason():
    assert set(HANDLERS) == GENERATED | LISTED
    assert not GENERATED & LISTED


@pytest.mark.integration
async def test_mirrors_agree_with_rest(tmp_path):
    await run_steps(tmp_path, seed=0, count=180, nodes=1)  # enough for the whole deck


@pytest.mark.slow
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("seed", range(1, 5))
async def test_mirrors_agree_with_rest_through_failovers(tmp_path, seed):
    await run_steps(tmp_path, seed, count=500, nodes=3)
