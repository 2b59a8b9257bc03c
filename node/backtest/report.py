"""Presents a backtest as text, and as one HTML page that needs no other file."""

from __future__ import annotations

import tomllib
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final, Protocol

import polars as pl

from node.backtest.roll_trades import Pair
from node.backtest.statistics import Statistics

POINTS_MAX: Final = 20_000  # per chart; longer runs merge neighbouring minutes
CHARTS_MAX: Final = 6  # contracts
ROWS_MAX: Final = 500  # per table
# The title and format of each figure.
FIGURES: Final = {
    "profit": ("Profit after fees", "+,.2f"),
    "total_return": ("Return", "+.2%"),
    "sharpe": ("Sharpe ratio", ".2f"),
    "max_drawdown": ("Largest drawdown", ".2%"),
    "annual_return": ("Annual return", "+,.1%"),
    "annual_volatility": ("Annual volatility", ".1%"),
    "sortino": ("Sortino ratio", ".2f"),
    "max_margin": ("Largest margin", ",.0f"),
    "round_trips": ("Round trips", ","),
    "win_rate": ("Winning round trips", ".1%"),
    "profit_factor": ("Profit factor", ".2f"),
    "fees": ("Fees", ",.2f"),
    "days": ("Trading days", ","),
    "volume": ("Lots traded", ","),
    "volume_share": ("Share of the volume", ".3%"),
    "minute_share": ("Share in its minutes", ".2%"),
    "slippage_cost": ("Slippage in the fees", ",.2f"),
    "ambiguous_bars": ("Ambiguous bars", ","),
    "product_round_trips": ("Trips through rolls", ","),
    "product_win_rate": ("Winning among those", ".1%"),
    "rolled_volume": ("Lots rolled", ","),
    "roll_cost": ("Fees for rolls", ",.2f"),
}
# These figures and tables are shown only if a position was rolled.
ABOUT_ROLLS: Final = ("product_round_trips", "product_win_rate", "rolled_volume", "roll_cost", "rolls")
TABLES: Final = {
    "years": "Profit by year",
    "products": "Profit by product",
    "statements": "Trading days",
    "product_round_trips": "Trips through rolls",
    "rolls": "Rolls",
    "round_trips": "Round trips",
    "orders": "Orders",
}


class Reported(Protocol):
    """The parts of a backtest's result that its report shows, beside the frames in `TABLES`."""

    name: str
    market: str
    parameters: dict[str, Any]
    instruments: list[str]
    statistics: Statistics
    warnings: list[str]
    _pairs: Sequence[Pair]
    _chinese: dict[str, str]

    @property
    def statements(self) -> pl.DataFrame: ...

    @property
    def equity(self) -> pl.DataFrame: ...

    @property
    def fills(self) -> pl.DataFrame: ...

    def prices(self, instrument_id: str) -> pl.DataFrame: ...

    def _charted(self) -> dict[str, list[str]]: ...

    def _rolled(self) -> dict[str, str]: ...


def formatted(name: str, value: float | None) -> str:
    return "–" if value is None else format(value, FIGURES[name][1])


def _figures(result: Reported) -> list[tuple[str, str]]:
    names = [name for name in FIGURES if result._pairs or name not in ABOUT_ROLLS]
    return [(FIGURES[name][0], formatted(name, getattr(result.statistics, name))) for name in names]


def _span(result: Reported) -> str:
    days = result.statements["trading_day"]
    return f"{days[0]} to {days[-1]}"


def summary(result: Reported) -> str:
    cells = [f"{title:<20}{text:>14}" for title, text in _figures(result)]
    half = len(cells) // 2
    values = ", ".join(f"{name}={value}" for name, value in result.parameters.items())
    lines = [f"{result.name}({values}) on {result.market}, {_span(result)}", ""]
    lines += [f"{left}    {right}" for left, right in zip(cells[:half], cells[half:], strict=True)]
    return "\n".join([*lines, *([""] if result.warnings else []), *(f"Warning: {text}" for text in result.warnings)])


def page(result: Reported) -> str:
    import jinja2

    environment = jinja2.Environment(autoescape=True, undefined=jinja2.StrictUndefined)
    environment.filters["cell"] = _cell
    template = environment.from_string(Path(__file__).with_name("report.html").read_text("utf-8"))
    products = result._rolled()
    tables = [name for name in TABLES if result._pairs or name not in ABOUT_ROLLS]
    return template.render(
        result=result,
        traded=list(dict.fromkeys(products.get(name, name) for name in result.instruments)),
        span=_span(result),
        cash=result.equity["equity"][0],
        figures=_figures(result),
        tables=[(TABLES[name], getattr(result, name), name) for name in tables],
        chinese=tomllib.loads(Path(__file__).with_name("report.zh.toml").read_text("utf-8")) | result._chinese,
        rows_max=ROWS_MAX,
        charts=_charts(result),
    )


def _cell(value: object, column: str) -> str:
    if isinstance(value, datetime):
        return f"{value:%Y-%m-%d %H:%M:%S}"
    if value is None:
        return "–"
    if column == "total_return":
        return f"{value:+.2%}"
    if column.endswith("price"):
        return f"{value:,.4f}".rstrip("0").rstrip(".")
    return f"{value:,.2f}" if isinstance(value, float) else str(value)


def _charts(result: Reported) -> dict[str, Any]:
    """Return the charts' data. All share the points of the equity, so closed hours take no room."""
    equity = result.equity.with_row_index("point")
    equity = equity.with_columns(pl.col("point") // -(-equity.height // POINTS_MAX))
    points = equity.group_by("point", maintain_order=True).agg(pl.col("time", "equity").last(), pl.max("drawdown"))
    return {
        "time": points["time"].dt.epoch("s").to_list(),
        "equity": points["equity"].to_list(),
        "drawdown": (points["drawdown"] * -100).round(4).to_list(),
        "contracts": [
            _contract(result, title, names, points.select("point", "time"))
            for title, names in result._charted().items()
        ],
    }


def _contract(result: Reported, name: str, contracts: list[str], points: pl.DataFrame) -> dict[str, Any]:
    def placed(frame: pl.DataFrame, time: str) -> pl.DataFrame:
        """Give each row the first point after its time."""
        places = points["time"].search_sorted(frame[time], side="right").clip(upper_bound=points.height - 1)
        return frame.with_columns(point=places)

    lots = pl.when(pl.col("direction") == "BUY").then("volume").otherwise(-pl.col("volume"))
    fills = placed(result.fills.filter(pl.col("instrument_id").is_in(contracts)), "time").with_columns(
        lots=lots, position=lots.cum_sum()
    )
    prices = placed(result.prices(name), "start").group_by("point").agg(pl.max("high"), pl.min("low"), pl.last("close"))
    held = fills.group_by("point").agg(pl.last("position"))
    rows = points.join(prices, "point", "left").join(held, "point", "left").sort("point")
    rows = rows.with_columns(pl.col("close").forward_fill(), pl.col("position").forward_fill().fill_null(0))
    marks = fills.group_by("point", "direction", maintain_order=True).agg(
        price=((pl.col("price") * pl.col("volume")).sum() / pl.sum("volume")).round(4), lots=pl.sum("lots")
    )
    series = {column: rows[column].to_list() for column in ("high", "low", "close", "position")}
    return {"name": name, "marks": marks.select("point", "price", "lots").rows(), **series}
