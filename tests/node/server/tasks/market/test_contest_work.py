"""Entrants with the same orders get the same stops and liquidations, although those take many commands."""

from __future__ import annotations

from collections import defaultdict
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
import trio

from api.base.schemas.live import PlayLive
from node.exchange import commands
from node.exchange.admin.contests import Status
from node.exchange.events import LiquidationEnded, TradeExecuted
from node.exchange.markets.generator_state import SCALE, TREND
from node.exchange.types import Comparison, ConditionType, PriceType
from node.host.config.schema import DemoConfig
from node.prices.playback.packing import Target
from node.server.tasks.market import contest_work
from node.server.tasks.market.advance_clock import ClockAdvancer
from node.server.tasks.market.generator import MarketGenerator
from node.server.tasks.market.live_prices import LivePrices
from qaexchange.bodies.admin.live import LiveSnapshot
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, YUAN, copper
from tests.node.prices.playback import ticks
from tests.node.server.tasks.market import test_player
from tests.node.server.tasks.market.test_advance_clock import STATUS
from tests.node.server.tasks.market.test_player import virtual_time as virtual_time

ENTRANTS = 150  # more than two commands' stops
CU = "SHFE.cu2701"


class Exchange(test_player.Exchange):
    def status(self):
        return STATUS

    async def submit(self, raws, *, timeout_s=None):
        await trio.sleep(0.2)  # a busy cluster, on which the work outlasts the time between two snapshots
        return await super().submit(raws)

    async def until(self, condition) -> None:
        with trio.fail_after(200):
            while not condition():  # noqa: ASYNC110
                await trio.sleep(0.1)

    def list_copper(self) -> None:
        self.do(copper(), commands.AdvanceClock())


def rubber(path: Path, ticks_down) -> Path:
    opening, rows = datetime(2021, 3, 9, 21), []
    for step in range(1, 160):
        time, bid = opening + timedelta(milliseconds=500 * step), 14_000 - 5 * ticks_down(step)
        rows.append(
            f"20210310,ru2105,{bid},14000,14000,14000,{bid},{step},{step * bid * 10},1000,,14880,13125,"
            f"{time:%H:%M:%S},{time.microsecond // 1_000},{bid},2,{bid + 5},500,20210309"
        )
    return ticks.write(path / "rubber.csv", rows)


async def follow_a_falling_feed(exchange: Exchange) -> None:
    live = LivePrices(exchange, exchange.machine, exchange)
    for bid in range(7_000, 6_400, -3):
        snapshot = LiveSnapshot(CU, [(bid, 2)], [(bid + 1, 500)], [(bid, 1, SELL)])
        await live.play(PlayLive(trading_day="2026-11-23", snapshots=[snapshot], any_time=True), "U00000001")
        await trio.sleep(0.3)


def start_market(exchange: Exchange, source: str, folder: Path):
    """Return the instrument's id, and the task that plays it."""
    path = rubber(folder, lambda step: 20 * (step > 10) if source == "gap" else step)
    if source in ("recorded time", "gap"):
        exchange.start(exchange.pack(path), 1_000)
        return ticks.RUBBER, exchange.player.run
    exchange.list_copper()
    if source == "recording":
        targets = {ticks.RUBBER: Target(CU, 7_000 - 2_800)}
        exchange.start(exchange.pack(path, recorded_time=False, targets=targets), 1_000)
        return CU, exchange.player.run
    if source == "live":
        return CU, partial(follow_a_falling_feed, exchange)
    exchange.do(commands.SetGenerator(True, 7, 0), commands.SetScenario("SHFE.cu", TREND, -SCALE // 20, 60))
    return CU, MarketGenerator(exchange, exchange.machine, exchange, lambda: True, DemoConfig(), str).run


@pytest.mark.parametrize("source", ["recorded time", "gap", "recording", "generator", "live"])
async def test_identical_entrants_get_identical_stops_and_liquidations(source, tmp_path, virtual_time) -> None:
    """A gap triggers the stops and uses up the margins at once."""
    exchange = Exchange(tmp_path)
    machine, do = exchange.machine, exchange.do
    admin = do(commands.RegisterUser("root", "hash", 0x80))[0].user_id
    name, play = start_market(exchange, source, tmp_path)
    do(commands.CreateContest("cup", 1_000_000 * YUAN, by=admin))
    users = [do(commands.RegisterUser(f"student{n}", "hash"))[0].user_id for n in range(ENTRANTS)]
    accounts = [do(commands.AddEntrant(1, user_id, user_id))[0].account_id for user_id in users]
    do(commands.SetContestStatus(1, 1, Status.OPEN))
    instrument = machine.instruments[name]

    async with trio.open_nursery() as nursery:
        nursery.start_soon(play)
        nursery.start_soon(ClockAdvancer(exchange, machine, exchange, lambda: True).run)
        await exchange.until(lambda: instrument.private_fills and instrument.played.ask_ticks)
        trigger = instrument.mark_ticks - 10
        stop = PriceType.MARKET, 0, ConditionType.STOP_LOSS, Comparison.AT_OR_BELOW, trigger
        for account_id in accounts:
            do(commands.PlaceOrder(account_id, name, BUY, OPEN, 21, PriceType.MARKET, 0))
            do(commands.PlaceConditional(account_id, name, SELL, CLOSETODAY, 1, *stop))
            account = machine.accounts[account_id]
            do(commands.AdjustCash(account_id, account.margin * 101 // 100 - account.balance(), "little is left"))
        await exchange.until(lambda: len({one.account_id for one in exchange.of_kind(LiquidationEnded)}) == ENTRANTS)
        await exchange.until(lambda: not any(machine.accounts[one].pending_conditionals() for one in accounts))
        nursery.cancel_scope.cancel()

    sold = defaultdict(list)
    for trade in exchange.of_kind(TradeExecuted):
        sold[trade.sell_account_id].append((trade.price_ticks, trade.volume))
    assert len(sold[accounts[0]]) > 1
    assert len({tuple(sold[account_id]) for account_id in accounts}) == 1


async def test_endless_work_does_not_stop_the_market(tmp_path, virtual_time, monkeypatch) -> None:
    exchange = Exchange(tmp_path)
    monkeypatch.setattr(contest_work.contest_market, "has_private_round", lambda _: True)
    monkeypatch.setattr(contest_work.timers, "closing_due_ns", lambda _: 1)
    await contest_work.finish_due_work(exchange, exchange.machine, exchange)
    assert contest_work.WAIT_S <= trio.current_time() < contest_work.WAIT_S + 1
