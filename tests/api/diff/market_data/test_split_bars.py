"""A settlement splits a bar once, and the second bar starts at the new day's opening, live and in the history."""

from __future__ import annotations

import random
from itertools import groupby

import pytest

from api.diff.market_data import charts, main_contracts
from node.exchange.commands import SettleDay
from node.history.archiver import Archiver
from tests.api.diff.client import Client
from tests.api.diff.market import SECOND, Traders
from tests.api.diff.market_data.test_charts import chart
from tests.api.diff.market_data.test_continuous import INDEX, column, watching
from tests.api.exchange import COPPER

HOUR_NS = 3_600 * SECOND
DURATIONS = (5, 9, 120, 1_000, 3_600, 7_200)


def check(bars, trades, seconds):
    """Check (datetime, volume) bars against (the day's opening, time, volume) trades."""
    length = seconds * SECOND
    groups = [[*group] for _, group in groupby(trades, lambda one: (one[0], one[1] // length))]
    assert [volume for _, volume in bars] == [sum(one[2] for one in group) for group in groups]
    previous_interval = None
    for (start, _), [(opening, time, _), *_] in zip(bars, groups, strict=True):
        interval = time // length * length
        if interval == previous_interval:
            assert start == max(opening, time // HOUR_NS * HOUR_NS)
        else:
            assert start in (interval, max(interval, opening))
        previous_interval = interval
    assert len({start for start, _ in bars}) == len(bars)


@pytest.mark.integration
@pytest.mark.parametrize("name", [COPPER, pytest.param(INDEX, marks=pytest.mark.slow)])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 6))])
async def test_a_settlement_splits_a_bar_once(node, monkeypatch, name, seed):
    monkeypatch.setattr(main_contracts, "POLL_S", 0.01)
    rng = random.Random(seed)
    market = await Traders.on(node)
    trades = []
    opening = 0

    def bars_of(client):
        return {seconds: column(client, name, seconds, "datetime", "volume") for seconds in DURATIONS}

    def has_all_trades(client):
        volumes = {sum(volume for _, volume in bars) for bars in bars_of(client).values()}
        return volumes == {sum(volume for _, _, volume in trades)}

    async with watching(node, name, DURATIONS) as client:
        for day in range(4):
            if day:
                await node.apply(SettleDay(node.machine.trading_day))
                opening = node.machine.time_ns
            for _ in range(3):
                volume = rng.randint(1, 5)
                await market.trade(rng.choice((0.1, 0.1, 3, 61, 61, 2_000)), volume=volume)
                trades.append((opening, node.machine.time_ns, volume))
                await client.until(lambda: has_all_trades(client))
        live = bars_of(client)
    for seconds, bars in live.items():
        check(bars, trades, seconds)
    async with watching(node, name, DURATIONS) as late:
        assert bars_of(late) == live
    monkeypatch.setattr(charts, "LOADED_MIN", 1)
    async with Client.trader(node, "bob") as back:
        for number, (start, _) in enumerate(live[1_000]):
            shown = await chart(back, ins_list=name, duration=1_000 * SECOND, view_width=1, focus_datetime=start)
            assert shown["left_id"] == number


@pytest.mark.integration
async def test_the_second_bar_keeps_its_start_when_the_first_is_pruned(node):
    market = await Traders.on(node)
    first_day = node.machine.trading_day
    await market.trade(401 - node.machine.time_ns // SECOND % 400)
    await node.apply(SettleDay(first_day))
    opening = node.machine.time_ns
    await market.trade(1, volume=2)
    pool = node.context.history.queries

    async def bars_of(name):
        async with watching(node, name, (400,)) as client:
            return [
                (bar["datetime"], bar["volume"])
                for bar in client.at("klines", name, str(400 * SECOND), "data").values()
            ]

    assert (await bars_of(COPPER))[1:] == [(opening, 2)]
    await pool._history.reached(node.machine.index)
    await Archiver(pool._history, pool, keep_days=1, archive_days=0).once()
    pool._history.archive.prune([("trades", first_day)])
    assert await bars_of(COPPER) == await bars_of(INDEX) == [(opening, 2)]
