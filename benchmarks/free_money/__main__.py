"""Naive strategies against generated markets, played ticks and played bars, on the bare state machine.

    python -m benchmarks.free_money [--only generated|spread|waking|expiry|ticks|bars|real ...] [--runs N] [--json]

Each figure is the t statistic of a strategy's profit after fees, over runs with different seeds. The exit status is 1
if one exceeds 3. The part `real` needs $QAEXCHANGE_DATA/recordings.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final

from benchmarks.free_money import expiry, markets, waking
from benchmarks.free_money.scores import RETAKEN_MAX, T_MAX, Score, retaken, score, scores
from benchmarks.free_money.strategies import (
    SINGLE_MONTH,
    calendar_spread,
    lagging_month,
    queueing_early,
    quoting_inside,
)
from benchmarks.report import Figure, show

PARTS: Final = ("generated", "spread", "waking", "expiry", "ticks", "bars", "real")
MINUTES: Final = 20
QUEUE_MINUTES: Final = 60
SPREAD_MINUTES: Final = 360
BARS: Final = 60
REAL: Final = {"real rubber ticks": "ctp_ru1901_*", "real rebar bars": "bars_ricequant_RB2409_*"}
GRADED: Final = {"real index ticks, in a contest": "ctp_noheader_IF1609_*"}  # its spread is several ticks
REAL_SNAPSHOTS: Final = 1_200


def measure(part: str, runs: int) -> Iterator[tuple[str, dict[str, Score]]]:
    """Yield the name of each market of a part, with the strategies' scores."""
    seeds, folder = range(runs), Path(os.environ.get("QAEXCHANGE_DATA", ""), "recordings")
    if part == "generated":
        for product in markets.PRODUCTS:
            yield f"generated {product}", scores(markets.generated(product, MINUTES, seed) for seed in seeds)
        samples = (markets.generated("index", MINUTES, seed) for seed in seeds)  # the others' spread is one tick
        yield "generated index", scores(samples, {"quoting inside the spread": quoting_inside})
        samples = (markets.generated("soybean meal", QUEUE_MINUTES, seed) for seed in seeds)  # its queues are long
        yield "generated soybean meal", scores(samples, {"queueing early": queueing_early})
    elif part == "spread":
        samples = (markets.generated("index", SPREAD_MINUTES, seed, months=2, every=20) for seed in seeds)
        yield "generated index", scores(samples, {"calendar spread": calendar_spread})
    elif part == "waking":
        yield "generated index", {"waking months": score([waking.profit("index", seed) for seed in seeds])}
    elif part == "expiry":
        yield "generated index", {"trading before an expiry": score([expiry.profit("index", seed) for seed in seeds])}
    elif part == "ticks":
        yield "played ticks", scores(markets.fair_ticks(MINUTES, seed) for seed in seeds)
    elif part == "bars":
        yield "played bars", scores(markets.fair_bars(BARS, seed) for seed in seeds)
        samples = (markets.thin_bars(BARS, seed) for seed in seeds)
        yield "played bars of a thin month", scores(samples, {"lagging month": lagging_month})
    elif not folder.is_dir():
        print("real skipped: $QAEXCHANGE_DATA has no folder recordings", file=sys.stderr)
    else:
        for name, pattern in REAL.items():
            yield name, scores(islice(markets.real(sorted(folder.glob(pattern)), REAL_SNAPSHOTS), runs))
        for name, pattern in GRADED.items():
            samples = (one._replace(graded=True) for one in markets.real(sorted(folder.glob(pattern)), REAL_SNAPSHOTS))
            yield name, scores(islice(samples, runs), SINGLE_MONTH | {"quoting inside the spread": quoting_inside})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--runs", type=int, default=20, help="samples of each market; at least 2")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.runs < 2:
        parser.error(f"--runs must be at least 2; got {options.runs}")
    figures = [
        Figure(f"{market}: {strategy}", score.t, "t", note=f"{score.mean:+,.1f} ticks per run, {score.runs} runs")
        for part in options.only
        for market, found in measure(part, options.runs)
        for strategy, score in found.items()
    ]
    wins_money = any(figure.value > T_MAX for figure in figures)
    lots = retaken()
    figures.append(Figure("bought in a minute from an offer of one lot", lots, "lots"))
    show("Naive strategies after fees", figures, options.json, compiled=False)
    sys.exit(wins_money or lots > RETAKEN_MAX)


if __name__ == "__main__":
    main()
