"""Recorded ticks played as orders: exact snapshots, passive fills, and the speed of three nodes.

    python -m benchmarks.recorded_market [--only exact|fills|speed|statistics|up ...] [--seconds N] [--json]

It needs the CTP dumps (`ctp_*`) in $QAEXCHANGE_DATA/recordings, and LOBSTER's GOOG day beside that folder. A snapshot
is exact if its levels, last price, volume, high, low, open interest and usable turnover equal the file's.
`generated_market` has the parts `statistics` and `up`.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from bisect import bisect_right
from collections import Counter
from collections.abc import Sequence
from contextlib import redirect_stdout
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Final, NamedTuple

import trio

from benchmarks import generated_market, passive_fills
from benchmarks.environment import surroundings, tree_cpu_seconds
from benchmarks.report import Figure, show
from node.backtest.exchange import LocalExchange
from node.cli.operations import up_play
from node.exchange import invariants
from node.exchange.commands import AdvanceClock, PlayMoment
from node.exchange.contracts.instruments import Instrument
from node.exchange.trading_day import sessions
from node.exchange.types import Phase
from node.ops.local.cluster import LocalCluster
from node.prices.playback import files, schedule
from node.prices.playback.files import Manifest, Moment
from node.prices.playback.packing import Packer
from node.recordings.model import Snapshot
from node.recordings.options import ReadOptions
from node.recordings.reader import open_recording
from qaexchange import TrioClient

PARTS: Final = ("exact", "fills", "speed", "statistics", "up")
# The files that are played together, and their options.
RECORDINGS: Final = (
    ("ctp_ru1901_*", ReadOptions()),
    ("ctp_AP*", ReadOptions()),
    ("ctp_noheader_IF1609_*", ReadOptions()),
    ("ctp_noheader_T1612_*", ReadOptions()),
    ("trades_MA05_*", ReadOptions(instrument="CZCE.MA805")),
)
SPEED_DAY: Final = 20181010
SPEED_DAY_S: Final = 345 * 60  # trading time per day of the rubber contract


class Reproduced(NamedTuple):
    instrument_id: str
    trading_day: int
    snapshots: int
    exact: int


def reproduce(paths: Sequence[Path], options: ReadOptions | None = None) -> list[Reproduced]:
    """Play files on their own dates as the player does, without users, and compare the exchange with each snapshot."""
    packed: dict[str, bytes] = {}
    packer = Packer(lambda data: packed.setdefault(files.digest_of(data), data))
    with open_recording(paths, options) as recording:
        packer.add_days(recording.days, recording.snapshots)
        expected = {
            (day.contract.instrument_id, row.time_ns): (day, row)
            for day in recording.days
            for row in recording.snapshots(day)
        }
    digest = packer.finish("benchmark", recorded_time=True)
    manifest = files.decode(packed[digest], Manifest)
    parts = [files.decode(packed[part.digest], list[Moment]) for part in manifest.parts]
    exchange = LocalExchange()
    machine, apply, exact = exchange.machine, exchange.require, Counter[tuple[str, int]]()
    for command in (manifest.start(digest, 0, False, ""), *schedule.listings(machine, manifest)):
        apply(command)
    unchecked: list[tuple[str, int]] = []
    while machine.playback.active:
        if machine.settlements.running is not None or 0 < sessions.due_ns(machine) <= machine.time_ns:
            apply(AdvanceClock())
            continue
        place = bisect_right(manifest.parts, machine.playback.position_ns, key=lambda part: part.last_ns)
        for command in list(schedule.next_commands(machine, manifest, parts[place] if place < len(parts) else [])):
            apply(command)
            if isinstance(command, PlayMoment):
                unchecked += [(snapshot.instrument_id, command.time_ns) for snapshot in command.snapshots]
            # An auction's snapshot is compared once the auction has matched.
            for key in [key for key in unchecked if machine.instruments[key[0]].phase not in schedule.AUCTION_PHASES]:
                unchecked.remove(key)
                day, row = expected[key]
                exact[key[0], day.trading_day] += _is_exact(machine.instruments[key[0]], row, day.depth)
    invariants.check(machine)
    counts = Counter((day.contract.instrument_id, day.trading_day) for day, _ in expected.values())
    return [Reproduced(*key, count, exact[key]) for key, count in counts.items()]


def _is_exact(instrument: Instrument, row: Snapshot, depth: int) -> bool:
    bids, asks = ([level[:2] for level in instrument.book.depth(direction, depth)] for direction in (1, -1))
    prices = instrument.last_ticks, instrument.day_high_ticks, instrument.day_low_ticks
    return (
        instrument.phase != Phase.CLOSED
        and (bids, asks, instrument.day_volume) == (row.bids, row.asks, row.volume)
        and instrument.open_interest == row.open_interest
        and (not row.volume or prices == (row.last, row.high, row.low))
        and row.turnover in (0, instrument.day_turnover_ticks)
    )


def exact_figures(folder: Path) -> list[Figure]:
    days = [day for pattern, options in RECORDINGS for day in reproduce(sorted(folder.glob(pattern)), options)]
    total, exact = sum(day.snapshots for day in days), sum(day.exact for day in days)
    wrong = [
        f"{day.instrument_id} {day.trading_day}: {day.snapshots - day.exact}"
        for day in days
        if day.exact < day.snapshots
    ]
    note = "; ".join([f"{total:,} snapshots of {len(days)} contract days", *wrong])
    return [Figure("snapshots reproduced exactly", 100 * exact / total, "%", note=note)]


def fill_figures(folder: Path) -> list[Figure]:
    outcomes = passive_fills.compare(folder)
    model, simple = outcomes[passive_fills.MODEL], outcomes[passive_fills.OPPOSITE]
    others = "; ".join(
        f"if {name}: {one.same_percent:.1f} %, {one.invented} invented"
        for name, one in outcomes.items()
        if one is not model
    )
    return [
        Figure(
            "passive fills with the true outcome",
            model.same_percent,
            "%",
            peer="SimNow's rule",
            peer_value=simple.same_percent,
            note=f"{model.orders:,} orders, {model.missed} fills missed; {others}",
        ),
        Figure("passive fills invented", model.invented, "fills"),
    ]


async def speed_figures(paths: Sequence[Path], seconds: float) -> list[Figure]:
    """Play `seconds` of a day of rubber on three nodes, as fast as they can."""
    with open_recording(paths, ReadOptions(day=SPEED_DAY)) as recording:
        times = [one.time_ns for one in recording.snapshots(recording.days[0])]
    gaps = ((later - earlier) / 1e9 for earlier, later in pairwise(times))
    open_s = [0.0, *accumulate(gap if gap < 60 else 0 for gap in gaps)]
    end_ns = times[bisect_right(open_s, seconds) - 1]
    with tempfile.TemporaryDirectory(prefix="qaexchange-market-") as directory:
        made = LocalCluster.temporary(Path(directory))
        asked = up_play.PlayRequest(files=paths, options=ReadOptions(day=SPEED_DAY), paused=True)
        with redirect_stdout(sys.stderr):
            cluster = LocalCluster(up_play.prepare(made.config, asked))
        names = [node.name for node in cluster.config.nodes]
        async with cluster, TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=60) as admin:
            await cluster.wait_until_ready()
            await admin.login("admin", made.administrator_password or "")
            began, used = time.perf_counter(), sum(tree_cpu_seconds(cluster.pid(name)) for name in names)
            await admin.set_playback_speed(0)
            await admin.resume_playback()
            while ((await admin.playback()).time_ns or 0) < end_ns:  # noqa: ASYNC110 (another process moves it)
                await trio.sleep(0.05)
            took, used = time.perf_counter() - began, sum(tree_cpu_seconds(cluster.pid(name)) for name in names) - used
        note = f"{seconds / 60:.0f} minutes of trading in {took:.1f} s, with {used:.1f} s of CPU in all nodes"
        speed = Figure("one contract at full speed, three nodes", seconds / took, "× real time", note=note)
        return [*surroundings(Path(directory)), speed]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--seconds", type=float, default=SPEED_DAY_S, help="trading time played for the speed")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    data = Path(os.environ.get("QAEXCHANGE_DATA", ""))
    ticks, orders = data / "recordings", data / "lobster_GOOG_2012-06-21"
    figures: list[Figure] = []
    for part in options.only:
        folder = orders if part == "fills" else ticks
        if part == "up":
            figures += generated_market.up_figures()
        elif not folder.is_dir():
            print(f"{part} skipped: $QAEXCHANGE_DATA has no folder {folder.name}", file=sys.stderr)
        elif part == "statistics":
            figures += generated_market.statistics_figures(sorted(folder.glob("ctp_ru1901_*")))
        elif part == "speed":
            figures += trio.run(speed_figures, sorted(folder.glob("ctp_ru1901_*")), min(options.seconds, SPEED_DAY_S))
        else:
            figures += exact_figures(folder) if part == "exact" else fill_figures(folder)
    show("Recorded and generated markets played as orders", figures, options.json)


if __name__ == "__main__":
    main()
