"""The speed of a backtest beside vn.py's, and its memory for 200 days beside 20.

    python -m benchmarks.backtest [--only speed|memory] [--rounds N] [--json]

It needs `ctp_ru1901_*` in $QAEXCHANGE_DATA/recordings. Speeds are snapshots per second of CPU time, as the median of
rounds in which the contenders take turns. Ours include unpacking the cached market; vn.py's ticks are in memory.
"""

from __future__ import annotations

from node.host.native import loader

loader.use()
# ruff: noqa: E402

import argparse
import lzma
import os
import subprocess
import sys
import tempfile
import time
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from compression import zstd
from datetime import date, timedelta
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import fmean, median
from typing import Any, Final

from benchmarks.report import Figure, show
from node.backtest.engine import Engine
from node.backtest.exchange import LocalExchange
from node.backtest.markets import Data, Market, open_market
from node.backtest.running import Setup
from node.exchange.commands import AdvanceClock
from node.exchange.trading_day import timers
from node.prices.playback import schedule
from qaexchange.strategy import Strategy, Tick, loading

EXAMPLE: Final = Path(__file__).parents[1] / "examples/moving_average.py"
FIRST_DAY: Final = date(2018, 10, 8)
BARE: Final = "the state machine alone"


class Rester(Strategy):
    """Keeps a bid and an ask in the book all day. Each joins the best price, and stays until it fills."""

    def on_tick(self, tick: Tick) -> None:
        if len(orders := self.orders()) < 2:
            for direction, price in (("BUY", tick.bid_price), ("SELL", tick.ask_price)):
                if price is not None and all(order.direction != direction for order in orders):
                    self.submit(tick.instrument_id, direction, "OPEN", 1, price)


class Quoter(Strategy):
    """Follows the best bid and the best ask with one lot each."""

    def on_tick(self, tick: Tick) -> None:
        name = tick.instrument_id
        wanted: dict[Any, float | None] = {"BUY": tick.bid_price, "SELL": tick.ask_price}
        for order in self.orders():
            if wanted.pop(order.direction) != order.price:
                self.cancel(order)
        for direction, price in wanted.items():
            if price is not None:
                self.submit(name, direction, "OPEN", 1, price)


class OnTicks(loading.load(EXAMPLE)):  # type: ignore[misc]
    """The example, which now takes every tick too."""

    def on_tick(self, tick: Tick) -> None:
        pass


class Recorder(Strategy):
    def on_start(self) -> None:
        self.ticks: list[Tick] = []

    def on_tick(self, tick: Tick) -> None:
        self.ticks.append(tick)


def ours(kind: type, market: Market, cash: int = 1_000_000) -> str:
    result = Setup(cash=cash).run(kind, loading.parameters(kind, {}), market)
    return f"{result.fills.height:,} fills"


def bare(market: Market) -> str:
    """Apply each command of the playback, without users, as `recorded_market` does."""
    exchange, manifest = LocalExchange(), market.manifest
    machine, loaded, part = exchange.machine, -1, []
    for command in (manifest.start("bare", 0, False, ""), *schedule.listings(machine, manifest)):
        exchange.require(command)
    while machine.playback.active:
        place = bisect_right(manifest.parts, machine.playback.position_ns, key=lambda one: one.last_ns)
        if place != loaded:
            loaded, part = place, market.part(place)
        due = 0 < timers.due_ns(machine) <= machine.real_ns
        for command in [AdvanceClock()] if due else list(schedule.next_commands(machine, manifest, part)):
            exchange.require(command)
    return ""


def with_vnpy(market: Market) -> dict[str, Callable[[], str]]:
    """Return the example's rule as a CtaTemplate, in vn.py's backtester and in ours."""
    from vnpy.trader.constant import Exchange, Interval
    from vnpy.trader.object import BarData, TickData
    from vnpy_ctastrategy import BarGenerator, CtaTemplate
    from vnpy_ctastrategy.backtesting import BacktestingEngine, BacktestingMode

    class MovingAverage(CtaTemplate):
        def on_init(self) -> None:
            self.bars, self.closes = BarGenerator(self.on_bar), deque[float](maxlen=60)

        def on_tick(self, tick: TickData) -> None:
            self.bars.update_tick(tick)

        def on_bar(self, bar: BarData) -> None:
            self.closes.append(bar.close_price)
            if len(self.closes) == 60:
                rising = fmean(list(self.closes)[-10:]) > fmean(self.closes)
                if rising and self.pos <= 0:
                    self.pos and self.cover(bar.close_price + 100, 1)
                    self.buy(bar.close_price + 100, 1)
                elif not rising and self.pos >= 0:
                    self.pos and self.sell(bar.close_price - 100, 1)
                    self.short(bar.close_price - 100, 1)

    Engine(recorder := Recorder(), market, 10**10).run()
    ticks = [
        TickData(
            "file", "ru1901", Exchange.SHFE, tick.time, last_price=tick.last_price, volume=tick.volume,
            high_price=tick.high or 0, low_price=tick.low or 0, bid_price_1=tick.bid_price, ask_price_1=tick.ask_price,
        )
        for tick in recorder.ticks
    ]  # fmt: skip

    def theirs() -> str:
        engine = BacktestingEngine()
        engine.output = lambda _: None
        engine.set_parameters("ru1901.SHFE", Interval.TICK, ticks[0].datetime, 0, 0, 10, 5, mode=BacktestingMode.TICK)
        engine.add_strategy(MovingAverage, {})
        engine.history_data = ticks
        engine.run_backtesting()
        return f"{len(engine.trades):,} fills"

    return {"vn.py": theirs, "moving average as a CtaTemplate": partial(ours, MovingAverage, market)}


def speed_figures(paths: list[Path], rounds: int) -> list[Figure]:
    market = open_market(Data(play=paths))
    runs: dict[str, Callable[[], str]] = {"moving average": partial(ours, loading.load(EXAMPLE), market)}
    runs["moving average with on_tick"] = partial(ours, OnTicks, market)
    if find_spec("vnpy_ctastrategy") is None:
        print("vn.py skipped: vnpy_ctastrategy is not installed", file=sys.stderr)
    else:
        runs |= with_vnpy(market)
    runs["orders resting all day"] = partial(ours, Rester, market, 10**9)
    runs["quotes that follow the best prices"] = partial(ours, Quoter, market, 10**9)
    runs[BARE] = partial(bare, market)
    speeds, notes = {name: list[float]() for name in runs}, {}
    for _ in range(rounds):
        for name, run in runs.items():
            began = time.process_time()
            notes[name] = run()
            speeds[name].append(market.index.snapshots / (time.process_time() - began))
    figures = [Figure(name, median(found), "snapshots per s", note=notes[name]) for name, found in speeds.items()]
    for name, peer in (
        ("moving average", "vn.py"),
        ("moving average with on_tick", "vn.py"),
        ("moving average as a CtaTemplate", "vn.py"),
        ("orders resting all day", BARE),
        ("quotes that follow the best prices", BARE),
    ):
        if peer in speeds:
            ratios = [own / other for own, other in zip(speeds[name], speeds[peer], strict=True)]
            spread = f"{min(ratios):.2f} to {max(ratios):.2f} in {rounds} rounds"
            figures.append(Figure(f"{name}, beside {peer}", median(ratios), "×", note=spread))
    return figures


def memory_figures(path: Path, scratch: Path) -> list[Figure]:
    """Repeat a real day session on 20 and on 200 weekdays, and run the command: first to convert, then cached."""
    header, *rows = lzma.decompress(path.read_bytes()).splitlines(keepends=True)
    stamp = f"{FIRST_DAY:%Y%m%d}".encode()
    text = b"".join([header, *(row for row in rows if row.startswith(b'"' + stamp))])
    weekdays = [day for number in range(280) if (day := FIRST_DAY + timedelta(number)).weekday() < 5]
    peaks: dict[tuple[str, int], float] = {}
    for count in (20, 200):
        (folder := scratch / str(count)).mkdir()
        for day in weekdays[:count]:
            moved = text.replace(b'"%b"' % stamp, f'"{day:%Y%m%d}"'.encode())
            (folder / f"{day}.csv.zst").write_bytes(zstd.compress(moved))
        words = [sys.executable, "-m", "node", "backtest", EXAMPLE, "--play", folder, "--out", scratch / "out"]
        for run in ("first run", "cached"):
            _, status, usage = os.wait4(subprocess.Popen(words, stdout=subprocess.DEVNULL).pid, 0)
            assert status == 0
            peaks[run, count] = usage.ru_maxrss / 1_024
    return [
        Figure(
            f"peak memory for 200 days, beside 20, {run}",
            peaks[run, 200] / peaks[run, 20],
            "×",
            note=f"{peaks[run, 200]:.0f} and {peaks[run, 20]:.0f} MiB",
        )
        for run in ("first run", "cached")
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=("memory", "speed"), default=("memory", "speed"))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    paths = sorted(Path(os.environ.get("QAEXCHANGE_DATA", ""), "recordings").glob("ctp_ru1901_*"))
    if not paths:
        parser.error("$QAEXCHANGE_DATA has no recordings/ctp_ru1901_*")
    figures: list[Figure] = []
    with tempfile.TemporaryDirectory(prefix="qaexchange-backtest-") as scratch:
        if not loader.why_not():
            os.environ.setdefault(loader.SWITCH, str(loader.build_of()))  # the build stays in the real cache
        os.environ["XDG_CACHE_HOME"] = scratch
        if "memory" in options.only:  # first, because a child's peak is at least this process's size
            figures += memory_figures(paths[0], Path(scratch))
        if "speed" in options.only:
            figures += speed_figures(paths, options.rounds)
    show(f"Backtests, {'interpreted' if loader.why_not() else 'compiled'}", figures, options.json)


if __name__ == "__main__":
    main()
