"""An index keeps a bar for each day after its trades are pruned, and the other days keep their bars."""

from __future__ import annotations

import random
from collections import defaultdict
from fractions import Fraction
from typing import NamedTuple

import pytest

from api.diff.market_data import charts, history
from api.operations.queries.products import main_contracts
from node.exchange.trading_day.calendar import day_number, day_of, moment
from node.exchange.types import Role
from node.history.archiver import Archiver
from tests.api.diff.client import Client
from tests.api.diff.market import SECOND
from tests.api.diff.market_data.test_charts import DAY, chart
from tests.api.diff.market_data.test_continuous import FEB, INDEX, MAIN, MAR, WEEK, Copper, watching
from tests.api.diff.market_data.test_imported_history import past
from tests.api.exchange import COPPER, client
from tests.api.rest.admin.test_previews import data

pytestmark = pytest.mark.integration

STORED_PERIODS = {9: 3, 600: 300, DAY: DAY}  # of the bars from which each chart is approximated
DURATIONS = (*STORED_PERIODS, WEEK)
PICKS = {"open": lambda prices: prices[0], "high": max, "low": min, "close": lambda prices: prices[-1]}


class Trade(NamedTuple):
    day: int
    time_ns: int
    name: str
    weights: dict[str, int]  # of the day
    prices: dict[str, int]  # of all months, after the trade


def midnight(day):
    return moment(day_number(day), 0)


def by_interval(trades, seconds):
    groups = defaultdict(list)
    for trade in trades:
        groups[trade.day, 0 if seconds == DAY else trade.time_ns // (seconds * SECOND)].append(trade)
    return groups.values()


def mean_price(trades, pick):
    """A month without a trade keeps its last price."""
    weights = trades[0].weights
    total = 0
    for name, weight in weights.items():
        prices = [trade.prices[name] for trade in trades if trade.name == name]
        total += weight * pick(prices or [trades[0].prices[name]])
    return Fraction(total, sum(weights.values()))


def check_approximation(bars, trades, seconds):
    for bar, own in zip(bars, by_interval(trades, seconds), strict=True):
        parts = by_interval(own, STORED_PERIODS[seconds])
        for field, pick in PICKS.items():
            assert bar[field] % 10 == 0
            assert abs(bar[field] - pick([mean_price(part, pick) for part in parts])) <= 5


def check_exact_fields(bars, exact):
    for bar, old in zip(bars, exact, strict=True):
        assert bar | dict.fromkeys(("open", "high", "low")) == old | dict.fromkeys(("open", "high", "low"))


def bars_by_id(watcher, name, seconds):
    """Leave out `open_oi`, which belongs to the previous bar."""
    bars = watcher.at("klines", name, str(seconds * SECOND), "data")
    return {number: bars[str(number)] | {"open_oi": None} for number in sorted(map(int, bars))}


async def load(node, name):
    async with watching(node, name, DURATIONS) as watcher:
        return {seconds: bars_by_id(watcher, name, seconds) for seconds in DURATIONS}


async def trade_for_days(market, rng, count):
    """Return the trades that the index counts. Each has its own short bars, and a month may be idle all day."""
    machine = market.node.machine
    trades = []
    interest = defaultdict(int)
    for _ in range(count):
        weights = dict(interest)
        prices = {name: machine.instruments[name].pre_settlement_ticks * 10 for name in weights}
        main = main_contracts(machine)["SHFE.cu"]
        names = [main, *rng.choices((COPPER, FEB, MAR), k=rng.randint(1, 6))]
        rng.shuffle(names)
        for name in names:
            lots = rng.randint(1, 9)
            prices[name] = rng.randrange(69_500, 70_500, 10)
            await market.trade((name, lots, prices[name]))
            interest[name] += lots
            if weights or name == main:
                trades.append(Trade(machine.trading_day, machine.time_ns, name, weights or {main: 1}, dict(prices)))
        await market.end_day()
    return trades


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
async def test_pruned_days_are_approximated_from_bars(node, monkeypatch, seed):
    monkeypatch.setattr(history, "BATCH_DAYS_MAX", 3)
    rng = random.Random(seed)
    market = await Copper.on(node)
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    imported = past(COPPER, day_of(day_number(node.machine.trading_day) - 21), 68_000, 10)
    async with client(node, admin) as http:
        await data(http.post("/admin/market/history/bars", json=imported))
    trades = await trade_for_days(market, rng, 8)
    days = sorted({trade.day for trade in trades})
    before = await load(node, INDEX)
    pool = node.context.history.queries
    await pool._history.reached(node.machine.index)
    await Archiver(pool._history, pool, keep_days=rng.randint(1, 5), archive_days=0).once()
    main = await load(node, MAIN)
    for count in (rng.randint(1, 4), rng.randint(5, 7)):
        pool._history.archive.prune([("trades", day) for day in days[:count]])
        after = await load(node, INDEX)
        assert [bar["datetime"] for bar in after[DAY].values()] == [bar["datetime"] for bar in main[DAY].values()]
        for seconds in STORED_PERIODS:
            old = list(before[seconds].values())
            new = list(after[seconds].values())
            first = [bar for bar in old if bar["datetime"] < midnight(days[0])]
            kept = [bar for bar in old if bar["datetime"] >= midnight(days[count])]
            assert new[: len(first)] + new[-len(kept) :] == first + kept
            check_exact_fields(new, old)
            pruned = [trade for trade in trades if trade.day < days[count]]
            check_approximation(new[len(first) : -len(kept)], pruned, seconds)
            if seconds == 9:  # only one month trades in each bar
                assert new == old
            # A node of 0.15.0 numbers only these bars, and may take over.
            assert max(after[seconds]) % history.IDS_PER_DAY == len(first + kept) - 1
        volumes = [bar["volume"] for bar in after[DAY].values()]
        assert [bar["volume"] for bar in after[WEEK].values()] == [volumes[0], sum(volumes[1:6]), sum(volumes[6:])]
        assert max(after[WEEK]) % history.IDS_PER_DAY == 2 - count // 5
        assert all(max(after[seconds]) > max(before[seconds]) for seconds in DURATIONS)
        before = after


async def test_an_open_chart_keeps_its_ids_when_a_day_is_pruned(node, monkeypatch):
    monkeypatch.setattr(charts, "LOADED_MIN", 1)
    market = await Copper.on(node)
    first_day = node.machine.trading_day
    await market.trade((COPPER, 9, 70_000))
    await market.trade((FEB, 1, 70_000))  # the index leaves it out, because the day has no weights
    await market.end_day()
    for lots in range(1, 6):
        await market.trade((COPPER, lots, 70_000))
    async with Client.trader(node, "alice") as watcher:
        await chart(watcher, ins_list=INDEX, view_width=2)
        node.context.history.queries._history.archive.prune([("trades", first_day)])
        await chart(watcher, "older", ins_list=INDEX, view_width=2, left_kline_id=1)
        volumes = {number: bar["volume"] for number, bar in bars_by_id(watcher, INDEX, 60).items()}
        assert volumes == {1: 1, 2: 2, 4: 4, 5: 5}
