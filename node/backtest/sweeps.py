"""`sweep`: one backtest for each combination of parameters, in one process per core or on the user's executor."""

from __future__ import annotations

import itertools
import math
import multiprocessing
import os
import pickle
import queue
import sys
import threading
import traceback
import warnings
from collections import deque
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import Executor, Future, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import nullcontext, redirect_stdout, suppress
from numbers import Real
from pathlib import Path
from typing import Any, Final

import msgspec
import polars as pl

from node.backtest import cache, worker
from node.backtest.costs import Costs
from node.backtest.markets import Market, Progress
from node.backtest.running import CASH, Setup, fresh, market_of
from node.backtest.statistics import Statistics
from node.host.errors import OperatorError
from qaexchange.strategy import StrategyError, loading

COMBINATIONS_MAX: Final = 10_000
JOBS_MAX: Final = 60  # Windows waits for at most 61 processes
EXECUTOR_JOBS: Final = 100
SENT_BYTES_MAX: Final = 256 * 2**20  # in the copies of a market that are on their way to workers, unless there is one
WAKE_S: Final = 0.2  # once polars is imported, Ctrl-C does not interrupt a wait

FLAGS: Final = ("rejections", "liquidations", "error")  # the columns after the figures

_SERIES: Final = "_series_warnings"  # a key of a run's row that is no column

Row = dict[str, Any]
Runs = Generator[tuple[int, Row]]  # with the place of each combination


class SeriesWarning(UserWarning):
    """The runs of a sweep traded a continuous series."""


def sweep(
    strategy: loading.Source,
    grid: Mapping[str, Sequence[Any]],
    data: Any = None,
    *,
    parameters: Mapping[str, Any] | None = None,
    instruments: Sequence[str] = (),
    cash: float = CASH,
    latency: float = 0.0,
    jobs: int = 0,
    progress: Progress | None = None,
    slippage: float = 0.0,
    fee_multiple: float = 1.0,
    fee_rate: float | None = None,
    fee_per_lot: float | None = None,
    executor: Executor | None = None,
    adjust: str | None = None,
    days_per_year: float | None = None,
    rules_level: int | None = None,
) -> pl.DataFrame:
    """Backtest every combination of the values in `grid`, and return one row for each, best Sharpe ratio first.

    `jobs` is the number of processes, by default one per core. The other arguments are those of `backtest`. A run that
    raises an exception has it in the column `error`. Ctrl-C returns the finished rows, with a warning.

    An `executor`, such as that of a Dask client, runs the backtests instead, up to `jobs` at a time (default: 100). Its
    workers need this release of qaexchange, and are sent the strategy and the market.
    """
    total = size(grid)
    if not grid or not 1 <= total <= COMBINATIONS_MAX:
        sizes = " × ".join(f"{len(values):,} of {name}" for name, values in grid.items())
        raise StrategyError(f"the sweep has {total:,} combinations ({sizes}); the limit is {COMBINATIONS_MAX:,}")
    columns = {name: f"{name}_set" if name in (*Statistics.__struct_fields__, *FLAGS) else name for name in grid}
    costs = Costs(slippage, fee_multiple, fee_rate, fee_per_lot)
    setup = Setup(instruments, cash, latency, costs, adjust, days_per_year, rules_level)
    kind = loading.load(strategy)
    combinations = [
        loading.parameters(kind, {**(parameters or {}), **dict(zip(grid, values, strict=True))})
        for values in itertools.product(*grid.values())
    ]
    shown = {name: _column([values[name] for values in combinations]) for name in grid}
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    if jobs < 0:
        raise StrategyError(f"jobs is {jobs}; it must be 0 or more")
    market = market_of(data, progress)
    if executor is not None:
        runs = _on_executor(
            executor, _pickled(strategy, setup, remote=True), combinations, market, jobs or EXECUTOR_JOBS
        )
    elif (jobs := min(jobs or cores, total, JOBS_MAX)) > 1:
        runs = _in_processes(_pickled(strategy, setup, remote=False), combinations, market, jobs)
    else:
        runs = ((place, run_one(strategy, values, setup, market)) for place, values in enumerate(combinations))
    rows: dict[int, Row] = {}
    about_series: list[str] = []
    try:
        for place, row in runs:
            about_series += row.pop(_SERIES, ())
            rows[place] = {column: shown[name][place] for name, column in columns.items()} | row
            if progress is not None:
                progress("Sweeping", len(rows), total)
    except KeyboardInterrupt:
        if not rows:
            raise
        warnings.warn(f"the sweep was interrupted after {len(rows):,} of {total:,} combinations", stacklevel=2)
    finally:
        runs.close()
    for text in about_series[:1]:
        warnings.warn(text, SeriesWarning, stacklevel=2)
    frame = pl.DataFrame([rows[place] for place in sorted(rows)], infer_schema_length=None)
    return frame.sort("sharpe", "profit", descending=True, nulls_last=True, maintain_order=True)


def _column(values: list[Any]) -> list[Any]:
    """Return a parameter's values, as text unless they are all numbers, all texts or all bools."""
    kinds = {float if isinstance(one, Real) and not isinstance(one, bool) else type(one) for one in values}
    if any(kinds <= {kind, type(None)} for kind in (float, str, bool)):
        return values
    return [None if one is None else str(one) for one in values]


def size(grid: Mapping[str, Sequence[Any]]) -> int:
    return math.prod(len(values) for values in grid.values())


def _pickled(strategy: loading.Source, setup: Setup, *, remote: bool) -> bytes:
    """Return what another process needs for any run. A file travels as its text, and a notebook's class as its code."""
    import cloudpickle

    if isinstance(strategy, type):
        module = sys.modules.get(strategy.__module__)
        file = getattr(module, "__file__", None) if strategy.__qualname__ == strategy.__name__ else None
        if not (file and strategy.__module__ == loading.MODULE):
            importable = file and not remote and getattr(module, strategy.__name__, None) is strategy
            try:
                return (pickle if importable else cloudpickle).dumps((strategy, None, setup))
            except (pickle.PicklingError, TypeError) as error:
                problem = f"{strategy.__name__} cannot be sent to other processes ({error})"
                raise StrategyError(f"{problem}; create that object in on_start, or pass jobs=1") from None
        strategy = f"{file}:{strategy.__name__}"
    return pickle.dumps((str(strategy), loading.split(strategy)[0].read_bytes(), setup))


def _on_executor(executor: Executor, shared: bytes, combinations: Sequence[Row], market: Market, jobs: int) -> Runs:
    """Run each combination. If its worker lacks the market, submit it again with a copy, which that worker keeps."""
    import cloudpickle

    new, missed, packed = deque(range(len(combinations))), deque[int](), b""
    running: dict[Future[Row | None], tuple[int, int]] = {}  # the combination, and the bytes of its market
    done = queue.SimpleQueue[Future[Row | None]]()

    def submit(place: int, copy: bytes) -> None:
        values = cloudpickle.dumps((combinations[place], market.choice))
        future = executor.submit(_run_sent, shared, values, market.folder.name, copy)
        running[future] = place, len(copy)
        future.add_done_callback(done.put)

    try:
        while new or missed or running:
            while missed and sum(sent for _, sent in running.values()) <= max(0, SENT_BYTES_MAX - len(packed)):
                submit(missed.popleft(), packed := packed or cache.pack(market.folder))
            while new and len(running) + len(missed) < jobs:
                submit(new.popleft(), b"")
            with suppress(queue.Empty):
                future = done.get(timeout=WAKE_S)
                (place, _), row = running.pop(future), future.result()
                if row is None:
                    missed.append(place)
                else:
                    yield place, row
    finally:
        for future in running:
            future.cancel()


def _in_processes(shared: bytes, combinations: Sequence[Row], market: Market, jobs: int) -> Runs:
    if getattr(sys.modules["__main__"], "__file__", None) == "<stdin>":
        raise OperatorError("a sweep's processes cannot load a script from standard input; save it, or pass jobs=1")
    others = set(multiprocessing.active_children())
    pool = ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn"), worker.prepare)
    try:
        yield from _on_executor(pool, shared, combinations, market, jobs)
    except BrokenProcessPool:
        raise OperatorError(
            "a process of the sweep died. If memory is short, give fewer --jobs; "
            'a script must call sweep under `if __name__ == "__main__":`'
        ) from None
    finally:
        for process in set(multiprocessing.active_children()) - others:
            process.terminate()
        pool.shutdown()


def _run_sent(shared: bytes, values: bytes, name: str, packed: bytes) -> Row | None:
    """Run one combination on a worker. Return None if its cache lacks the market, and none was sent."""
    if (folder := cache.received(name, packed)) is None:
        return None
    source, text, setup = pickle.loads(shared)  # noqa: S301 (from the user's own sweep)
    quiet = threading.current_thread() is threading.main_thread()  # all threads share one standard output
    parameters, choice = pickle.loads(values)  # noqa: S301
    return run_one(source, parameters, setup, Market(folder, choice), text, quiet=quiet)


def run_one(
    source: loading.Source,
    values: Mapping[str, Any],
    setup: Setup,
    market: Market,
    text: bytes | None = None,
    *,
    quiet: bool = True,
) -> Row:
    """Run one combination, and return its row."""
    try:
        with (
            Path(os.devnull).open("w", encoding="utf-8") as nowhere,
            redirect_stdout(nowhere) if quiet else nullcontext(),
        ):
            result = setup.run(loading.load(source, text) if text else fresh(source), values, market)
    except OperatorError, StrategyError:
        raise
    except Exception as error:
        message = "".join(traceback.format_exception_only(error)).strip().replace("\n", "; ")
        return dict.fromkeys((*Statistics.__struct_fields__, *FLAGS)) | {"error": message}
    flags: Row = {"rejections": result.rejections, "liquidations": result.liquidations, "error": None}
    flags[_SERIES] = result._series_warnings
    return msgspec.structs.asdict(result.statistics) | flags
