"""The CPU time of backtests on bars: beside vn.py and NautilusTrader, and over ten years.

    python -m benchmarks.bar_backtest [--only peers|portfolio|products|years|totals] [--rounds N] [--bars N] [--json]

It needs the RiceQuant and WonderTrader bars in $QAEXCHANGE_DATA/recordings, and `backtest_peers.txt`. Nothing of ours
is compiled. Each figure is the median ratio of rounds in which the contenders take turns. Our time is a whole call of
`backtest` on a cached market, and the peers have the same bars in memory. Only `totals` measures the elapsed time of
whole processes, with imports and loading on both sides.
"""

from __future__ import annotations

import argparse
import gc
import importlib
import io
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import redirect_stdout
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks import bar_files, bar_peers, bar_totals
from benchmarks.headline import builds
from benchmarks.report import Figure, show
from qaexchange.backtest import backtest
from qaexchange.strategy import Bar, Contract, Strategy

EXAMPLE: Final = Path(__file__).parents[1] / "examples/rolled_trend.py"
PARTS: Final = ("peers", "portfolio", "products", "years", "totals")
PRODUCTS: Final = "rb m TA cu al zn au ag ru i j jm y p c cs a SR CF MA FG RM jd"
PORTFOLIO: Final = ("rb2409", "hc2409", "fu2409", "bu2409")  # with the same hours and tick
STOCK: Final = ("atr_rsi", "boll_channel", "double_ma", "dual_thrust", "king_keltner", "turtle_signal")
PROGRAM: Final = """
import re, sys, time
from node.backtest.markets import Data, open_market
from node.backtest.running import backtest
began = time.process_time()
backtest(sys.argv[2], sys.argv[1], instruments=["rb"]) if sys.argv[2:] else open_market(Data(play=sys.argv[1]))
print(time.process_time() - began, re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1])
"""


class Crossover(Strategy):
    """The rule of vn.py's DoubleMaStrategy."""

    def on_bar(self, bar: Bar) -> None:
        closes = [one.close for one in self.history(bar.instrument_id, 20)]
        if len(closes) == 20 and (lead := 2 * sum(closes[10:]) - sum(closes)):
            self.target(bar.instrument_id, 1 if lead > 0 else -1)


def bars_of(path: Path, period: str) -> tuple[list[Bar], Contract]:
    bars, contracts = [], []

    class Collector(Strategy):
        def on_bar(self, bar: Bar) -> None:
            bars.append(bar)
            contracts.append(self.contract(bar.instrument_id))

    backtest(Collector, path, parameters={"period": period})
    return bars, contracts[0]


def write_daily(source: Path, path: Path) -> Path:
    lines = [
        f"{one.time:%F},{one.open},{one.high},{one.low},{one.close},{one.volume}" for one in bars_of(source, "1d")[0]
    ]
    path.write_text("\n".join(["date,open,high,low,close,volume", *lines]))
    return path


def write_portfolio(source: Path, folder: Path) -> dict[str, Path]:
    """Write a file for each contract of the portfolio: the same real bars, each begun at another point in time."""
    bars = bars_of(source, "1m")[0]
    paths = {}
    for number, symbol in enumerate(PORTFOLIO):
        first = number * len(bars) // len(PORTFOLIO)
        step = bars[-1].close - bars[0].open  # joins the last bar to the first
        lines = ["datetime,open,high,low,close,volume"]
        for place, slot in enumerate(bars, first):
            bar = bars[place % len(bars)]
            shift = step if place >= len(bars) else 0
            prices = ",".join(str(price + shift) for price in (bar.open, bar.high, bar.low, bar.close))
            lines.append(f"{slot.time:%F %T},{prices},{bar.volume}")
        paths[symbol] = folder / f"{symbol}.csv"
        paths[symbol].write_text("\n".join(lines))
    return paths


def ratio(name: str, pairs: Sequence[Sequence[float]], unit: str = "s", more: str = "") -> Figure:
    ratios = [own / other for own, other in pairs]
    own, other = map(median, zip(*pairs, strict=True))
    note = f"{own:.3g} and {other:.3g} {unit}{more}; ratios from {min(ratios):.2f} to {max(ratios):.2f}"
    return Figure(name, median(ratios), "×", note=note)


def timed(
    kind: type, path: Path | list[Path], peer: Callable[[], int], rounds: int
) -> tuple[list[tuple[float, float]], str]:
    """Return our CPU seconds and the peer's in each round, and a note on the fills."""

    def ours() -> int:
        with redirect_stdout(io.StringIO()):
            return backtest(kind, path, cash=10**7).fills.height

    def seconds(run: Callable[[], int]) -> float:
        gc.collect()
        began = time.process_time()
        run()
        return time.process_time() - began

    fills = f", for {ours():,} and {peer():,} filled orders"
    return [(seconds(ours), seconds(peer)) for _ in range(rounds)], fills


def race(name: str, kind: type, path: Path, peer: Callable[[], int], rounds: int) -> Figure:
    pairs, fills = timed(kind, path, peer, rounds)
    return ratio(name, pairs, more=fills)


def stock_strategies(minutes: Path, bars: tuple[list[Bar], Contract], rounds: int) -> Iterator[Figure]:
    totals = [(0.0, 0.0)] * rounds
    for name in STOCK:
        module = importlib.import_module(f"vnpy_ctastrategy.strategies.{name}_strategy")
        kind = getattr(module, f"{name.title().replace('_', '')}Strategy")
        pairs, fills = timed(kind, minutes, bar_peers.in_vnpy(kind, *bars), rounds)
        totals = [(total[0] + pair[0], total[1] + pair[1]) for total, pair in zip(totals, pairs, strict=True)]
        yield ratio(f"{kind.__name__} on minute bars, beside vn.py", pairs, more=fills)
    yield ratio("these six strategies together, beside vn.py", totals)


def beside_peers(minutes: Path, daily: Path, rounds: int) -> Iterator[Figure]:
    bars = bars_of(minutes, "1m")
    if find_spec("vnpy_ctastrategy") is None:
        print("vn.py skipped: vnpy_ctastrategy is not installed", file=sys.stderr)
    else:
        from vnpy_ctastrategy.strategies.double_ma_strategy import DoubleMaStrategy

        yield from stock_strategies(minutes, bars, rounds)
        peer = bar_peers.in_vnpy(DoubleMaStrategy, *bars_of(daily, "1d"))
        yield race("DoubleMaStrategy on daily bars, beside vn.py", DoubleMaStrategy, daily, peer, rounds)
        peer = bar_peers.in_vnpy(DoubleMaStrategy, *bars)
        yield race("a native crossover on minute bars, beside vn.py", Crossover, minutes, peer, rounds)
    if find_spec("nautilus_trader") is None:
        print("NautilusTrader skipped: nautilus_trader is not installed", file=sys.stderr)
    else:
        peer = bar_peers.in_nautilus(*bars)
        yield race("a native crossover on minute bars, beside NautilusTrader", Crossover, minutes, peer, rounds)


def portfolios(minutes: Path, scratch: Path, rounds: int) -> Iterator[Figure]:
    if find_spec("vnpy_portfoliostrategy") is None:
        print("vn.py's portfolios skipped: vnpy_portfoliostrategy is not installed", file=sys.stderr)
        return
    from vnpy_portfoliostrategy.strategies.pair_trading_strategy import PairTradingStrategy
    from vnpy_portfoliostrategy.strategies.trend_following_strategy import TrendFollowingStrategy

    paths = write_portfolio(minutes, scratch)
    markets = {symbol: bars_of(path, "1m") for symbol, path in paths.items()}
    light = bar_peers.light_portfolio()
    for name, kind, count in (
        ("a light portfolio of two contracts", light, 2),
        ("a light portfolio of four contracts", light, 4),
        ("PairTradingStrategy", PairTradingStrategy, 2),
        ("TrendFollowingStrategy with four contracts", TrendFollowingStrategy, 4),
    ):
        symbols = PORTFOLIO[:count]
        peer = bar_peers.in_vnpy_portfolio(kind, {symbol: markets[symbol] for symbol in symbols})
        pairs, fills = timed(kind, [paths[symbol] for symbol in symbols], peer, rounds)
        yield ratio(f"{name} on minute bars, beside vn.py", pairs, more=fills)


def start_to_result(source: Path, period: str, scratch: Path, rounds: int, bars_max: int | None) -> Iterator[Figure]:
    if find_spec("vnpy_ctastrategy") is None or find_spec("vnpy_sqlite") is None:
        print(f"totals on {period} bars skipped: they need vnpy_ctastrategy and vnpy_sqlite", file=sys.stderr)
        return
    bars, contract = bars_of(source, period)
    lines = [f"{bar.time:%F %T},{bar.open},{bar.high},{bar.low},{bar.close},{bar.volume}" for bar in bars[:bars_max]]
    path = scratch / f"{contract.instrument_id}.csv"
    path.write_text("\n".join(["datetime,open,high,low,close,volume", *lines]))
    folders = [Path(tempfile.mkdtemp(dir=scratch)) for _ in range(rounds)]
    kinds = {"first run": folders, "later run": folders}
    if period == "1d":  # storing so few bars adds little, so their first run only warms up the imports
        bar_totals.run_both(folders[0], path, period, contract)
        kinds = {"later run": folders[:1] * rounds}
    for kind, used in kinds.items():
        runs = [bar_totals.run_both(folder, path, period, contract) for folder in used]
        fills = f", for {runs[0][0].fills:,} and {runs[0][1].fills:,} fills"
        name = f"start to result on {len(lines):,} {period} bars, {kind}, as a ratio to vn.py"
        yield ratio(name, [(own.seconds, other.seconds) for own, other in runs], more=fills)


def in_process(cache: str, *paths: Path) -> tuple[float, float]:
    """Convert a market, and run a strategy if one is given. Return the CPU seconds and the peak memory in MiB."""
    words = [sys.executable, "-P", "-c", PROGRAM, *paths]
    environ = builds.checkout(compiled=False).environ | {"XDG_CACHE_HOME": cache}
    seconds, kilobytes = subprocess.check_output(words, env=environ, cwd=cache, text=True).split()
    return float(seconds), int(kilobytes) / 1_024


def products(scratch: Path, rounds: int) -> Iterator[Figure]:
    names = PRODUCTS.split()
    folders = [bar_files.write(scratch / f"{len(some)} products", some, 10) for some in (names, names[:1])]
    found = [[in_process(tempfile.mkdtemp(dir=scratch), folder) for folder in folders] for _ in range(rounds)]
    name = f"first conversion of ten years of {len(names)} products, beside one product"
    yield ratio(f"{name}: time", [(many[0], one[0]) for many, one in found])
    yield ratio(f"{name}: memory", [(many[1], one[1]) for many, one in found], unit="MiB")


def years(scratch: Path, rounds: int) -> Iterator[Figure]:
    folders = [bar_files.write(scratch / f"{count} years", ["rb"], count) for count in (10, 1)]
    caches = [tempfile.mkdtemp(dir=scratch) for _ in range(rounds)]
    for run in ("first run", "cached"):
        found = [[in_process(cache, folder, EXAMPLE) for folder in folders] for cache in caches]
        name = f"ten years of all months, beside one year, {run}"
        yield ratio(f"{name}: time", [(ten[0], one[0]) for ten, one in found])
        yield ratio(f"{name}: memory", [(ten[1], one[1]) for ten, one in found], unit="MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--bars", type=int, help="use only this many bars of each file in `totals`")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    folder = Path(os.environ.get("QAEXCHANGE_DATA", ""), "recordings").resolve()
    minutes, index = folder / "bars_ricequant_RB2409_1m.csv.xz", folder / "bars_wondertrader_IF_5m.csv.xz"
    if not (minutes.exists() and index.exists()):
        parser.error(f"$QAEXCHANGE_DATA needs recordings/{minutes.name} and {index.name}")
    if options.rounds < 1:
        parser.error(f"--rounds {options.rounds}: expected 1 or more")
    if options.bars is not None and options.bars < 1_000:
        parser.error(f"--bars {options.bars}: expected 1,000 or more")
    figures: list[Figure] = []
    with tempfile.TemporaryDirectory(prefix="qaexchange-bars-") as name:
        os.environ["XDG_CACHE_HOME"], scratch = name, Path(name)
        (named := scratch / "IF0.csv.xz").symlink_to(index)
        daily = write_daily(named, scratch / "IF0.csv")
        if "products" in options.only:
            figures += products(scratch, options.rounds)
        if "years" in options.only:
            figures += years(scratch, options.rounds)
        if "totals" in options.only:
            figures += start_to_result(daily, "1d", scratch, options.rounds, options.bars)
            figures += start_to_result(minutes, "1m", scratch, options.rounds, options.bars)
        if "portfolio" in options.only:  # these two last, because vn.py changes the working directory
            figures[:0] = portfolios(minutes, scratch, options.rounds)
        if "peers" in options.only:
            figures[:0] = beside_peers(minutes, daily, options.rounds)
    show("Backtests on bars", figures, options.json, compiled=False)


if __name__ == "__main__":
    main()
