"""The markets that the strategies meet, as the snapshots that the generator or the player would propose."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from functools import cache
from itertools import accumulate
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from benchmarks.free_money.desk import START_NS, Desk
from node.exchange.commands import ListInstrument, PlaySnapshot
from node.exchange.trading_day.calendar import SECOND_NS
from node.exchange.types import MONEY_SCALE
from node.host.config import default as config_default
from node.host.config.loader import load_config
from node.prices.generator import fit
from node.prices.generator.market import GeneratedMarket
from node.prices.generator.profile import STEP_NS, STEPS_PER_MINUTE, typical
from node.prices.playback.contracts import Configured, terms_of
from node.prices.playback.packing import Target, commands_of
from node.recordings import bar_paths
from node.recordings.model import Bar, Contract, Snapshot
from node.recordings.reader import open_recording

# Three products of the demo, with their prices in ticks. The tick is large for soybean meal and small for the index.
PRODUCTS: Final = {
    "copper": (Contract("SHFE.cu01", "cu", 10 * MONEY_SCALE, 5), 7_000),
    "index": (Contract("CFFEX.IF01", "IF", MONEY_SCALE // 5, 300), 19_000),
    "soybean meal": (Contract("DCE.m01", "m", MONEY_SCALE, 10), 3_000),
}
TOSSES: Final = 400  # per bar
THIN_SHARE: Final = 0.3  # of the minutes in which a thin month trades


class Run(NamedTuple):
    """One sample of a market: its contracts, and their snapshots at each moment."""

    contracts: list[ListInstrument]
    moments: list[list[PlaySnapshot]]
    graded: bool = False  # the trader is an entrant of a contest


@cache
def _demo() -> Configured:
    return load_config(config_default.path(), {}).contracts


def _terms(contract: Contract, price_ticks: int) -> ListInstrument:
    """Return a contract's terms with the demo's fees, and without limits on prices or positions."""
    terms = terms_of(contract, price_ticks, _demo())
    return replace(terms, limit_up_rate=0, limit_down_rate=0, position_limit=0)


def generated(product: str, minutes: int, seed: int, *, months: int = 1, every: int = 1) -> Run:
    """Run the generator, and keep one moment in `every`."""
    contract, price = PRODUCTS[product]
    names = [f"{contract.instrument_id[:-1]}{month + 1}" for month in range(months)]
    contracts = [_terms(replace(contract, instrument_id=name), price) for name in names]
    machine, market = Desk(contracts).machine, GeneratedMarket(seed)
    moments = (market.step(machine, START_NS + step * STEP_NS) for step in range(minutes * STEPS_PER_MINUTE))
    return Run(contracts, [moment for step, moment in enumerate(moments) if step % every == 0])


def played(contract: Contract, snapshots: Sequence[Snapshot], depth: int = 1) -> Run:
    """Convert recorded snapshots as `market play` does."""
    price = next(price for one in snapshots for price, _, _ in one.trades)
    commands = commands_of(snapshots, depth, Target(contract.instrument_id))
    return Run([_terms(contract, price)], [[command] for command in commands])


def fair_ticks(minutes: int, seed: int) -> Run:
    """Play a random walk of copper, recorded with one level as in a CTP file."""
    contract, price = PRODUCTS["copper"]
    profile = typical(price, contract.tick_units * contract.volume_multiple / MONEY_SCALE)
    rows = fit.simulate(profile, price, minutes, seed)
    return played(contract, [replace(row, bids=row.bids[:1], asks=row.asks[:1]) for row in rows])


def fair_bars(count: int, seed: int) -> Run:
    """Play one-minute bars of copper, whose price follows a fair coin."""
    return played(PRODUCTS["copper"][0], bar_paths.snapshots_of(_coin_bars(count, random.Random(seed)), 60))


def thin_bars(count: int, seed: int) -> Run:
    """Play the same bars in two months, of which the second trades only in some minutes."""
    contract, rng = PRODUCTS["copper"][0], random.Random(seed)
    busy = _coin_bars(count, rng)
    thin = [busy[0], *(bar if rng.random() < THIN_SHARE else replace(bar, volume=0) for bar in busy[1:])]
    contracts: list[ListInstrument] = []
    moments: dict[int, list[PlaySnapshot]] = {}
    for month, bars in ((contract, busy), (replace(contract, instrument_id="SHFE.cu02"), thin)):
        rows = bar_paths.snapshots_of(bars, 60)
        run = played(month, rows)
        contracts += run.contracts
        for row, moment in zip(rows, run.moments, strict=True):
            moments.setdefault(row.time_ns, []).extend(moment)
    return Run(contracts, [moments[time_ns] for time_ns in sorted(moments)])


def _coin_bars(count: int, rng: random.Random) -> list[Bar]:
    price, bars = PRODUCTS["copper"][1], []
    for minute in range(count):
        _, *walk = accumulate(rng.choices((-1, 1), k=TOSSES), initial=price)
        price = walk[-1]
        bars.append(Bar(START_NS + minute * 60 * SECOND_NS, walk[0], max(walk), min(walk), price, 5 * TOSSES))
    return bars


def real(paths: Sequence[Path], snapshots: int) -> Iterator[Run]:
    """Play real files, cut into runs of that many snapshots."""
    with open_recording(paths) as recording:
        for day in recording.days:
            rows = [row for row in recording.snapshots(day) if not row.auction]
            for first in range(0, len(rows) - snapshots + 1, snapshots):
                yield played(day.contract, rows[first : first + snapshots], day.depth)
