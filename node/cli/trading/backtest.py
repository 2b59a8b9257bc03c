"""`qaexchange backtest`: runs a strategy on recorded or generated data, or sweeps its parameters."""

from __future__ import annotations

import re
import warnings
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import polars as pl
import typer

from node.backtest import report, running, sweeps
from node.backtest.markets import Data, open_market
from node.cli.markets.market_files import findings, progress_bar
from node.cli.markets.playback import parse_duration
from node.cli.markets.read_options import parse_day, with_read_options
from node.cli.options import ConfigOption
from node.cli.trading.strategy_options import (
    AdjustOption,
    SetOption,
    StrategyFile,
    TradeOption,
    assignments,
    strategy_errors,
)
from node.host.errors import OperatorError
from node.host.runtime.plain_text import plain
from node.host.terminal.screen import console
from node.host.terminal.tables import Columns
from node.recordings.options import ReadOptions

app = typer.Typer(add_completion=False)

ROWS_SHOWN: Final = 20
SWEEP_FIGURES: Final = ("sharpe", "profit", "total_return", "max_drawdown", "round_trips", "win_rate", "fees")
_NUMBER: Final = r"(-?\d{1,12}(?:\.\d{1,12})?)"
_MARKET: Final = "The market"


def _latency(text: str) -> float:
    if re.fullmatch(r"[\d.]+", text) and text.strip("0."):
        raise typer.BadParameter(f"{text!r} needs a unit, as in {text}ms")
    return 0.0 if re.fullmatch(r"0(ms|s)?", text) else parse_duration(text)


def _market(name: str, metavar: str, text: str, **more: Any) -> Any:
    return typer.Option(name, metavar=metavar, help=text, rich_help_panel=_MARKET, **more)


def _cost(name: str, metavar: str, text: str) -> Any:
    return typer.Option(name, metavar=metavar, help=text, rich_help_panel="Costs")


@app.command()
@with_read_options
def backtest(
    strategy: StrategyFile,
    options: ReadOptions,
    more: Annotated[list[Path] | None, typer.Argument(metavar="[FILE]...", help="More files for --play.")] = None,
    play: Annotated[list[Path] | None, _market("--play", "FILE", "Files or folders of ticks or bars.")] = None,
    history: Annotated[list[Path] | None, _market("--history", "FILE", "Earlier days, for warming up.")] = None,
    start: Annotated[
        int | None,
        _market("--start", "DATE", "First trading day; earlier ones become history.", parser=parse_day),
    ] = None,
    end: Annotated[int | None, _market("--end", "DATE", "Last trading day.", parser=parse_day)] = None,
    generate: Annotated[
        list[str] | None, _market("--generate", "PRODUCT", "Product to generate without --play; default: m.")
    ] = None,
    days: Annotated[int, _market("--days", "N", "Trading days to generate.")] = Data.days,
    seed: Annotated[int, _market("--seed", "N", "Seed of the generated market.")] = Data.seed,
    values: SetOption = None,
    sweep: Annotated[
        list[str] | None,
        typer.Option("--sweep", metavar="NAME=VALUES", help="Try each value, as in 5..20, 5..20:5 or 3,5,8."),
    ] = None,
    trade: TradeOption = None,
    cash: Annotated[float, typer.Option("--cash", metavar="AMOUNT", help="The account's money.")] = running.CASH,
    latency: Annotated[
        float | None,
        typer.Option("--latency", metavar="TIME", parser=_latency, help="Delay of orders and cancels, such as 30ms."),
    ] = None,
    slippage: Annotated[float, _cost("--slippage", "TICKS", "Extra cost of each traded lot.")] = 0,
    fee_multiple: Annotated[float, _cost("--fee-multiple", "X", "Multiply the fees for trades.")] = 1,
    fee_rate: Annotated[
        float | None, _cost("--fee-rate", "RATE", "Replace the fees with a rate of the turnover.")
    ] = None,
    fee_per_lot: Annotated[float | None, _cost("--fee-per-lot", "AMOUNT", "Replace the fees with an amount.")] = None,
    jobs: Annotated[int, typer.Option("--jobs", metavar="N", min=0, help="Processes of a sweep; 0: all cores.")] = 0,
    out: Annotated[Path, typer.Option("--out", metavar="DIR", help="Folder for the results.")] = Path("backtest"),
    form: Annotated[Literal["csv", "parquet"], typer.Option("--format", help="Format of the tables.")] = "csv",
    config: ConfigOption = None,
    adjust: AdjustOption = None,
    days_per_year: Annotated[
        int | None,
        typer.Option(
            "--days-per-year",
            metavar="N",
            help="Trading days of a year, for the annual figures; default: the return counts by dates, the others 252.",
        ),
    ] = None,
    rules_level: Annotated[
        int | None, typer.Option("--rules-level", metavar="N", help="Rules level of the exchange; default: the newest.")
    ] = None,
) -> None:
    """Test a strategy on recorded ticks or bars, or on a generated market, and write a report. Needs no cluster."""
    if more and (history or not play):
        raise typer.BadParameter("write --play or --history before each file", param_hint=str(more[0]))
    if play and (generate or (days, seed) != (Data.days, Data.seed)):
        raise typer.BadParameter("--generate, --days and --seed do not apply to files; use --start and --end")
    data = Data(
        play=[*(play or ()), *(more or ())], history=history or (), start=start or 0, end=end or 0, options=options,
        generate=tuple(generate or Data.generate), days=days, seed=seed, config=config,
    )  # fmt: skip
    grid = {name: _values(text) for name, text in assignments("--sweep", sweep).items()}
    shared: dict[str, Any] = {"parameters": assignments("--set", values), "instruments": trade or ()}
    shared |= {
        "cash": cash,
        "latency": latency or 0,
        "slippage": slippage,
        "adjust": adjust,
        "days_per_year": days_per_year,
        "rules_level": rules_level,
    }
    shared |= {"fee_multiple": fee_multiple, "fee_rate": fee_rate, "fee_per_lot": fee_per_lot}
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise OperatorError(f"cannot write to {out}: {error.strerror}; give another folder with --out") from None
    with strategy_errors(), progress_bar() as progress:
        if grid:
            with warnings.catch_warnings(record=True, action="ignore") as caught:  # `_show_sweep` reports a Ctrl-C
                warnings.simplefilter("always", sweeps.SeriesWarning)
                table = sweeps.sweep(strategy, grid, data, jobs=jobs, progress=progress, **shared)
        else:
            result = running.backtest(strategy, data, progress=progress, **shared)
    index = open_market(data).index
    for line in findings(index.report):
        typer.echo(line)
    if grid:
        for text in (*index.warnings, *(one.message for one in caught if one.category is sweeps.SeriesWarning)):
            typer.echo(f"Warning: {text}")
        getattr(table, f"write_{form}")(out / f"sweep.{form}")
        _show_sweep(table, len(grid), sweeps.size(grid), out / f"sweep.{form}")
    else:
        typer.echo("\n".join(map(plain, repr(result).splitlines())))
        typer.echo(f"\nReport: {result.save(out, form)}")


class _Range(Sequence[str]):
    """Evenly spaced numbers as text. They are made on demand, so that a range of millions is refused at once."""

    def __init__(self, first: Decimal, last: Decimal, step: Decimal) -> None:
        self._first, self._step = first, step
        self._places = range(min(int((last - first) / step) + 1, 10**18))

    def __len__(self) -> int:
        return len(self._places)

    def __getitem__(self, index: Any) -> Any:
        return f"{self._first + self._places[index] * self._step:f}"


def _values(text: str) -> Sequence[str]:
    if ".." not in text:
        return list(dict.fromkeys(text.split(",")))
    found = re.fullmatch(rf"{_NUMBER}\.\.{_NUMBER}(?::{_NUMBER})?", text)
    first, last, step = map(Decimal, found.groups("1") if found else "000")
    if step <= 0 or last < first:
        raise typer.BadParameter(f"{text!r} must rise, as in 5..20 or 0.5..2:0.25", param_hint="--sweep")
    return _Range(first, last, step)


def _show_sweep(table: pl.DataFrame, parameters: int, total: int, path: Path) -> None:
    names, failed = table.columns[:parameters], table.drop_nulls("error")
    flags = [name for name in ("rejections", "liquidations") if table[name].max()]
    rows = [
        [
            *(str(row[name]) for name in names),
            *(report.formatted(name, row[name]) for name in SWEEP_FIGURES),
            *(f"{row[name]:,}" if row[name] else "" for name in flags),
        ]
        for row in table.head(ROWS_SHOWN).iter_rows(named=True)
    ]
    titles = [*names, *(report.FIGURES[name][0] for name in SWEEP_FIGURES), *map(str.capitalize, flags)]
    console().print(Columns(titles, rows, right=range(len(titles))))
    typer.echo(f"\n{table.height:,} of {total:,} combinations: {path}")
    typer.echo("The best of many is partly luck, so check it on other days. `--set` gives its report.")
    if table.height < total:
        typer.echo("The sweep was interrupted.", err=True)
        raise typer.Exit(130)
    if failed.height:
        first = failed.row(0, named=True)
        values = " ".join(f"--set {name}={first[name]}" for name in names)
        raise OperatorError(f"{failed.height:,} of the runs failed; `{values}` shows the traceback of {first['error']}")
