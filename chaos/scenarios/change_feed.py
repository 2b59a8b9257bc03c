"""Consumers copy the change feed while nodes fail and a day is settled. They crash too, and resume at their cursors."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

import trio

from chaos.context import ScenarioContext
from chaos.faults.process import Kill, KillAll, Pause
from chaos.records.history import Copied, History
from chaos.scenarios.scenario import Scenario
from node.host.security.secrets import ADMIN_USERNAME
from qaexchange import ChangePage, TrioClient
from qaexchange.codec import encode

TIMEOUT_S: Final = 60.0
LIMITS: Final = (1, 20, 1_000)


@dataclass(slots=True)
class _Consumer:
    name: str
    client: TrioClient
    history: History
    tables: tuple[str, ...] = ()
    cursor: str = ""

    def store(self, page: ChangePage, acknowledged: int = 0) -> None:
        """Record a page with its cursor. The copy must now have every change up to the index `acknowledged`."""
        complete_to = max(acknowledged, int(page.cursor.partition("-")[0]))
        self.history.write(
            Copied(self.history.now(), self.name, self.tables, encode(page.changes).decode(), complete_to)
        )
        self.cursor = page.cursor

    async def follow(self, limit: int = 1_000) -> None:
        while True:
            self.store(await self.client.changes(self.cursor, tables=self.tables, limit=limit, wait_ms=1_000))

    async def follow_with_crashes(self, rng: random.Random) -> None:
        """Abandon requests at random moments, and stay away for a while."""
        while True:
            with trio.move_on_after(rng.uniform(0.1, 2)):
                await self.follow(rng.choice(LIMITS))
            await trio.sleep(rng.uniform(0, 1))

    async def catch_up(self, acknowledged: int) -> None:
        while (page := await self.client.changes(self.cursor, tables=self.tables, limit=500)).has_more:
            self.store(page)
        self.store(page, acknowledged)


async def copy_the_feed(stage: ScenarioContext) -> None:
    history = stage.traffic.history
    async with TrioClient(stage.rig.urls(), timeout_s=TIMEOUT_S) as admin:
        await admin.login(ADMIN_USERNAME, stage.rig.cluster.administrator_password or "")
        round_ = history.lines  # `--duration` repeats the script
        steady = _Consumer(f"steady consumer {round_}", admin, history)
        crashing = _Consumer(f"crashing consumer {round_}", admin, history, ("fills", "funds", "statements"))
        late = _Consumer(f"late consumer {round_}", admin, history)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(steady.follow)
            nursery.start_soon(crashing.follow_with_crashes, random.Random(stage.rng.random()))  # noqa: S311 (seeded)
            await _inject_faults(stage, admin)
            nursery.cancel_scope.cancel()
        account = await admin.open_account("last")
        receipt = await admin.freeze_account(account.account_id, "full", "the last change")
        for consumer in (steady, crashing, late):
            await consumer.catch_up(receipt.log_index)


async def _inject_faults(stage: ScenarioContext, admin: TrioClient) -> None:
    for fault in (Kill, Pause):
        async with stage.fault(fault(await stage.rig.leader())):
            await stage.trade()
        await stage.settle()
    day = (await admin.settlement_prices()).trading_day
    assert day is not None
    stage.note(f"{day} is settled while the leader is killed")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(admin.settle, day)
        await trio.sleep(stage.rng.uniform(0, 0.05))
        async with stage.fault(Kill(await stage.rig.leader())):
            await stage.trade()
    await stage.settle()
    async with stage.fault(KillAll(await stage.nodes())):
        pass
    await stage.settle()


SCENARIOS = (
    Scenario(
        "S34",
        "copies of the change feed",
        "Three consumers copy the change feed through kills, a pause and a settlement; each copy must match the log.",
        copy_the_feed,
        overrides={"raft": {"snapshot_entries": 200}},  # so that a restarted node must read its history
    ),
)
