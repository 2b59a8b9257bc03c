"""The recorded market of the scenario with ten trading days.

Each contract stays within a few ticks of one price, where the test clients trade, and its limits are just as close.
"""

from __future__ import annotations

import random
import tempfile
from pathlib import Path
from typing import Final

from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import MONEY_SCALE
from node.host.config.loader import ClusterConfig
from node.prices.playback import opening
from node.prices.playback.packing import Packer
from node.prices.playback.store import Store
from node.recordings.model import Contract, Day, Snapshot

COPPER: Final = Contract("SHFE.cu2403", "cu", 10 * MONEY_SCALE, 5)
MEAL: Final = Contract("DCE.m2405", "m", MONEY_SCALE, 10)
PTA: Final = Contract("CZCE.TA405", "TA", 2 * MONEY_SCALE, 5)
TICKS: Final = 3_000  # the usual price of every contract
DAYS: Final = (*range(20240304, 20240309), *range(20240311, 20240316), 20240318)  # the last one is never settled
LOCKED: Final = {(MEAL, 2): 1, (COPPER, 4): -1, (COPPER, 7): 1}  # (contract, day) → direction
LIMIT_TICKS: Final = 5
LOCKED_TICKS: Final = 2  # the furthest that the test clients bid or offer
OPENS_S: Final = 10 * 3_600
SECONDS: Final = 180  # per day
SNAPSHOT_S: Final = 5


def time_ns(day: int, second: int) -> int:
    """Return the time `second` seconds after the first snapshot of a day, counted from 0."""
    return moment(day_number(DAYS[day]), OPENS_S + second)


def prepare(config: ClusterConfig) -> None:
    """Make a new cluster start on the recording's dates, with the playback paused."""
    with tempfile.TemporaryDirectory() as directory:
        store = Store(Path(directory))
        packer = Packer(store.write, [*config.instruments, *config.contracts])
        packer.add_days([_day(one, day) for day in range(len(DAYS)) for one in (COPPER, MEAL, PTA)], _snapshots)
        opening.request(config, store, packer.finish("ten days", recorded_time=True), speed=0, paused=True)


def _day(contract: Contract, day: int) -> Day:
    locked = LOCKED.get((contract, day), 0)
    return Day(
        contract=contract,
        trading_day=DAYS[day],
        pre_settlement=TICKS if day == 0 else 0,
        upper_limit=TICKS + (LOCKED_TICKS if locked > 0 else LIMIT_TICKS),
        lower_limit=TICKS - (LOCKED_TICKS if locked < 0 else LIMIT_TICKS),
        settlement=TICKS + locked * LOCKED_TICKS,
        depth=5,
    )


def _snapshots(day: Day) -> list[Snapshot]:
    number = DAYS.index(day.trading_day)
    rng = random.Random(f"{day.contract.instrument_id}/{number}")  # noqa: S311 (the same market in every run)
    locked = LOCKED.get((day.contract, number), 0)
    made = []
    for second in range(0, SECONDS + 1, SNAPSHOT_S):
        if locked:
            queue, trades = [(day.settlement, 10_000)], [(day.settlement, 20, -locked)]
            bids, asks = (queue, []) if locked > 0 else ([], queue)
        else:
            price = TICKS + (rng.randint(-2, 2) if second < SECONDS else 0)  # a contest settles at the last price
            bids, asks = [(price - 1, rng.randint(5, 20))], [(price + 1, rng.randint(5, 20))]
            trades = [(price, rng.randint(1, 9), rng.choice((1, -1)))]
        made.append(Snapshot(time_ns(number, second), bids, asks, trades, open_interest=1_000))
    return made
