"""Ten trading days in which the exchange's features meet each other, every client protocol and node failures.

The script steps through a recording (`chaos.scenarios.recording`) while the test clients trade. It acts on the first
trader's user, so that the sockets of that user receive every effect.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from typing import Final

import trio

from chaos.context import ScenarioContext
from chaos.faults import Fault
from chaos.faults.process import Kill, KillAll, Pause
from chaos.lab.harness import READY_TIMEOUT_S
from chaos.load.traffic import Stuck
from chaos.records.history import Required, Restored
from chaos.scenarios import recording
from chaos.scenarios.members import operate
from chaos.scenarios.recording import COPPER, DAYS, MEAL, PTA, SECONDS, TICKS
from chaos.scenarios.scenario import Scenario
from chaos.workload import Size
from node.exchange.trading_day.calendar import SECOND_NS
from node.exchange.types import MONEY_SCALE
from node.host.config.loader import ClusterConfig, load_config, tables_of
from node.host.config.writer import to_toml
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster, loopback_nodes
from node.prices.playback.schedule import LEAD_NS
from node.recordings.model import Contract
from qaexchange import NewOrder, Rejected, TrioClient
from qaexchange.admin import SettlementPrice

STEP_S: Final = 30  # of the recording
TRADE_S: Final = 0.3  # between two steps
TIMEOUT_S: Final = 120.0
CAPITAL: Final = Decimal(1_000_000)
REASON: Final = "chaos test"
REQUIRED: Final = {"day settled on a recording's clock": 10} | dict.fromkeys(
    (
        *(f"order by {kind}" for kind in ("plain http", "our rest", "plain socket", "our socket")),
        *("order by diff socket", "order by fix socket", "order by packed socket", "batch by packed socket"),
        *("sequenced key beyond the window", "trade with the market", "trade between users"),
        *("trade at the locked upper limit", "trade at the locked lower limit", "bracket triggered"),
        *("fill busted", "cash adjusted", "statement corrected", "trade in a contest", "contest finished"),
        *("liquidation order", "liquidation ended", "position expired", "backup restored"),
    ),
    1,
)


@dataclass(slots=True)
class _Desk:
    """Moves the recording on, and acts as the administrator and as the first trader's user."""

    stage: ScenarioContext
    admin: TrioClient
    user: TrioClient

    async def play(self, day: int, second: int) -> None:
        """Play the recording up to a second of a day, and let the clients trade after each step."""
        target_ns = recording.time_ns(day, second)
        status = await self.admin.playback()
        while (now_ns := status.time_ns or 0) < target_ns:
            if status.state != "paused":
                raise Stuck(f"the playback is {status.state} on {status.trading_day}")
            today = next(one for one in range(len(DAYS)) if now_ns < recording.time_ns(one, SECONDS))
            lead_ns = min(LEAD_NS, recording.time_ns(today, 0) - now_ns)  # played before the day's first snapshot
            status = await self.admin.step_playback(lead_ns / SECOND_NS if lead_ns > 0 else STEP_S)
            await self.stage.trade(TRADE_S)

    async def fail(self, fault: Callable[[str], Fault], day: int, second: int) -> None:
        """Inject a fault into the leader while the recording plays up to a second of a day."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.play, day, second)
            await trio.sleep(self.stage.rng.uniform(0, TRADE_S))
            async with self.stage.fault(fault(await self.stage.rig.leader())):
                await self.stage.trade()
        await self.stage.settle()

    async def account(self, name: str) -> str:
        return (await self.user.open_account(name, init_cash=CAPITAL)).account_id

    async def open(self, account_id: str, contract: Contract, lots: int) -> str:
        """Open a position at the market, short if `lots` is negative, and return the id of its last trade."""
        direction = "BUY" if lots > 0 else "SELL"
        order = NewOrder(
            account_id, contract.instrument_id, direction, "OPEN", abs(lots), price_type="MARKET", time_condition="IOC",
            self_trade="cancel_maker",
        )  # fmt: skip
        for _ in range(10):  # the test clients may have emptied the book
            if trades := (await self.user.submit(order)).trades:
                return trades[-1].trade_id
            await self.admin.step_playback(recording.SNAPSHOT_S)
        raise Stuck(f"no market order for {contract.instrument_id} was filled")

    async def bust(self, account_id: str, contract: Contract) -> None:
        """Make a trade and bust it. Repeat if the other side has already closed the lots."""
        for _ in range(10):
            trade_id = await self.open(account_id, contract, 1)
            with suppress(Rejected):
                await self.admin.bust_trade(contract.instrument_id, trade_id, REASON)
                return


def _price(contract: Contract, ticks: int) -> Decimal:
    return Decimal((TICKS + ticks) * contract.tick_units) / MONEY_SCALE


def _date(day: int) -> str:
    return f"{DAYS[day] // 10_000}-{DAYS[day] // 100 % 100:02}-{DAYS[day] % 100:02}"


async def ten_days(stage: ScenarioContext) -> None:
    history = stage.traffic.history
    user, trader = stage.traffic.workload.first_trader()
    async with TrioClient(stage.rig.urls(), timeout_s=TIMEOUT_S) as admin:
        await admin.login(ADMIN_USERNAME, stage.rig.cluster.administrator_password or "")
        desk = _Desk(stage, admin, user)
        if (await admin.playback()).trading_day != _date(0):  # `--duration` repeats the script, but not the recording
            await desk.fail(Kill, 0, 0)
            return
        history.write(Required(history.now(), REQUIRED))
        await _wait_for_backup(stage)
        await _trade_ten_days(desk, trader)
        if running := [one.account_id for one in (await admin.liquidations()).items if one.status == "running"]:
            raise Stuck(f"the liquidation of {', '.join(running)} did not end")
    await _restore(stage)


async def _wait_for_backup(stage: ScenarioContext) -> None:
    """Wait for the first scheduled backup. On a fast machine, no node would run long enough between the faults."""
    async with StatusPoller(stage.rig.config) as poller:
        with trio.move_on_after(TIMEOUT_S):
            while True:
                overview = await poller.look()
                if any(view.backups and view.backups.newest_ns for view in overview.views):
                    stage.note("the first scheduled backup is verified")
                    return
                await trio.sleep(0.5)
    raise Stuck(f"no scheduled backup was made within {TIMEOUT_S:g} s")


async def _trade_ten_days(desk: _Desk, trader: str) -> None:
    """Act on each day, counted from 0. `recording.LOCKED` lists the locked days."""
    admin, user, note = desk.admin, desk.user, desk.stage.note
    await desk.play(0, 60)
    note("a contest opens, and a contract gets an expiry day")
    await admin.modify_instrument(PTA.instrument_id, expiry_day=_date(8))
    contest = (await admin.create_contest("ten days", CAPITAL)).contest_id
    entrant = (await admin.add_entrant(contest, (await user.me()).username, "Chaos")).account_id
    await admin.open_contest(contest)
    for contract in (COPPER, MEAL, PTA):
        await desk.open(entrant, contract, 2)
    await desk.fail(Kill, 1, 60)

    note("a short position and a bracket meet a day that is locked at the upper limit")
    short, protected = await desk.account("short"), await desk.account("protected")
    await desk.open(short, MEAL, -5)
    await _protect(desk, protected)
    await desk.play(2, 60)
    balance = (await user.account(short)).balance
    await admin.adjust_cash(short, 1_000 - balance, REASON)
    await desk.fail(Pause, 3, 60)

    note("a trade of the contest is busted, and cash is adjusted")
    await desk.bust(entrant, MEAL)
    await admin.adjust_cash(trader, Decimal("-12.3456"), REASON)
    await _protect(desk, protected)
    await desk.fail(Pause, 4, 60)

    note("a trade at the lower limit is busted, and that day's settlement price is corrected")
    await desk.bust(protected, COPPER)
    await desk.play(4, SECONDS - 2 * STEP_S)
    await admin.set_instrument_status(COPPER.instrument_id, "suspended")  # a trade would make the price final
    await desk.fail(Kill, 5, 0)
    corrected = SettlementPrice(instrument_id=COPPER.instrument_id, settlement_price=_price(COPPER, -1))
    await admin.correct_settlement([corrected], REASON, trading_day=_date(4))
    await admin.set_instrument_status(COPPER.instrument_id, "active")
    await desk.play(6, 60)

    async with desk.stage.fault(KillAll(await desk.stage.nodes())):
        pass
    await desk.stage.settle()
    await _protect(desk, protected)
    await desk.play(7, 90)
    note("the contest finishes on a locked day, and a contract expires during a failover")
    await admin.finish_contest(contest)
    await desk.play(8, SECONDS - STEP_S)
    await desk.fail(Kill, 9, 60)
    await desk.play(10, 60)


async def _protect(desk: _Desk, account_id: str) -> None:
    """Place orders with brackets that are close enough for the market to reach."""
    for contract, side in ((COPPER, 1), (MEAL, -1), (PTA, 1)):
        price = partial(_price, contract)
        with suppress(Rejected):  # it would trade with the user's own order; the log must show a bracket that triggered
            await desk.user.submit_bracket(
                account_id, contract.instrument_id, "BUY" if side > 0 else "SELL", 2, price(0),
                stop_loss=price(-2 * side), take_profit=price(2 * side), time_condition="GTC",
            )  # fmt: skip


async def _restore(stage: ScenarioContext) -> None:
    """Restore the scheduled backup and the shipped log as a second cluster, record its state, and trade on it."""
    path = stage.rig.config.path.with_name("spare.toml")
    path.write_text(to_toml(tables_of(stage.rig.config.path) | {"nodes": loopback_nodes(3)}), "utf-8")
    place, spare = path.with_name("restored"), LocalCluster(load_config(path, {}))
    await operate(stage, "restore", "--until", "latest", "--to", str(place), config=spare)
    cluster = LocalCluster(load_config(place / "cluster.toml", {}))
    first, second, _ = cluster.config.nodes
    try:
        cluster.start(first.name)  # alone, it cannot add entries
        async with StatusPoller(cluster.config) as poller:
            deadline = trio.current_time() + READY_TIMEOUT_S
            while (view := (await poller.ask(first)).view) is None:
                if trio.current_time() > deadline:
                    raise Stuck(f"the restored node did not start: {cluster.log_tail(first.name)}")
                await trio.sleep(0.1)
        stage.traffic.history.write(Restored(stage.traffic.history.now(), view.applied_index, view.state_hash))
        cluster.start(second.name)
        await cluster.wait_until_ready(READY_TIMEOUT_S)
        async with TrioClient([first.api_url, second.api_url], timeout_s=TIMEOUT_S) as admin:
            await admin.login(ADMIN_USERNAME, stage.rig.cluster.administrator_password or "")
            account = await admin.open_account("restored", init_cash=CAPITAL)
            await admin.submit(NewOrder(account.account_id, MEAL.instrument_id, "BUY", "OPEN", 1, _price(MEAL, 0)))
            stage.note(f"the restored cluster trades on {(await admin.playback()).trading_day}")
    finally:
        with trio.CancelScope(shield=True):
            await cluster.stop()


def _prepare(config: ClusterConfig) -> None:
    config.path.with_name(config.backup.to).mkdir()
    recording.prepare(config)


SCENARIOS = (
    Scenario(
        "S28",
        "ten trading days with every feature",
        "All client protocols trade through locked days, corrections, a contest, liquidations and an expiry, while "
        "nodes fail; then a backup is restored.",
        ten_days,
        size=Size(pause_s=0.05, packed=True),
        overrides={
            "backup": {"to": "backups", "every_minutes": 1, "log_every_seconds": 5},
            "history": {"keep_days": 2, "query_seconds": 100},  # a bust runs a query, which is slow on a busy machine
            "raft": {"snapshot_entries": 1_000},
        },
        prepare=_prepare,
    ),
)
