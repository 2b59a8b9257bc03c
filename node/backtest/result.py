"""The result of a backtest: its figures, warnings and frames."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any, Final, Literal, get_type_hints

import msgspec
import polars as pl
import pyarrow as pa

from node.backtest import bar_store, report, roll_trades, statistics
from node.backtest.bars import COLUMNS
from node.backtest.doubts import doubts, series_warnings, weekly_contracts
from node.backtest.engine import Engine
from node.backtest.host import BacktestHost
from node.backtest.markets import Market
from node.exchange.types import MONEY_SCALE
from node.host.errors import OperatorError
from qaexchange.strategy.host import NEVER, Roll
from qaexchange.strategy.records import Fill, is_expiry

TABLES: Final = (
    "fills",
    "round_trips",
    "equity",
    "statements",
    "orders",
    "years",
    "products",
    "product_round_trips",
    "rolls",
)
_MONEY: Final = ("close_profit", "position_profit", "commission", "margin", "available", "balance")


class Result:
    """The outcome of a backtest. `statistics` has its figures, and `warnings` the reasons to doubt them. `findings`
    has what the reader left out of the files or concluded. The tables are polars frames with times in Shanghai.
    A result can be pickled.
    """

    _pairs: Sequence[roll_trades.Pair] = ()  # a pickled result of 0.12.0 has none
    _last_close: int | None = None  # on ticks, the final equity at market prices

    def __init__(
        self,
        name: str,
        parameters: Mapping[str, Any],
        engine: BacktestHost,
        market: Market,
        days_per_year: float | None = None,
    ) -> None:
        watches = engine.trader.watches
        self.name, self.parameters = name, dict(parameters)
        self.market, self.instruments = market.index.name, list(watches)
        self.latency = engine.latency_ns / 1e9
        self.rejections, self.liquidations = engine.rejections.total(), len(engine.liquidations)
        self.findings = list(market.index.report.findings())
        self._fills, self._orders, self._samples = engine.fills, engine.orders, engine.equity
        self._statements, self._closes, self._order_fees = engine.statements, engine.closing_equity, engine.order_fees
        self._settled_ns = engine.settled_ns
        if isinstance(engine, Engine):
            self._last_close = engine.closing_equity[engine.statements[-1].trading_day]
        self._contracts = {name: watch.contract for name, watch in watches.items()}
        self._rolls: dict[str, list[Roll]] = {}
        for product in engine.trader.products.values():
            mains = engine.main_contracts(product)
            if product.key in market.series:
                mains = [(start_ns, month) for start_ns, month in mains if month != product.key]
                self._contracts |= {month: engine.contract(month) for _, month in mains}
                self._rolls[product.key] = mains
            self._rolls[product.main.contract.product] = mains
        self._held = {  # the value of the open positions
            name: (one.long.volume - one.short.volume) * one.instrument.last_ticks * one.instrument.tick_value
            for name, one in engine.account.positions.items()
        }
        self._store = market.folder, market.index.bars
        self._prices: dict[str, pl.DataFrame] = {}
        feeds = engine.feeds if isinstance(engine, Engine) else {}
        self._minutes = {name: (feed.bars.rows, feed.instrument.tick_units) for name, feed in feeds.items()}
        multipliers = {name: contract.volume_multiple for name, contract in self._contracts.items()}
        self._trips = list(statistics.round_trips(engine.fills, multipliers))
        self._pairs = roll_trades.pairs(engine.fills, engine.trader.rolling.fills)
        self.statistics = self._figures(engine, days_per_year)
        about_series = dict(series_warnings(engine))
        self._series_warnings = list(about_series)
        self._chinese = about_series | dict(doubts(engine, self.statistics))
        self.warnings = list(self._chinese)

    def _figures(self, engine: BacktestHost, days_per_year: float | None) -> statistics.Statistics:
        profits, cash, balance = [trip.profit for trip in self._trips], self._samples[1], self._statements[-1].balance
        losses = -sum(profit for profit in profits if profit < 0)
        own = Counter[str]()
        for fill in self._fills:
            own[fill.instrument_id] += 0 if is_expiry(fill.trade_id) else fill.volume
        ticks = sum(own[name] * one.price_tick * one.volume_multiple for name, one in self._contracts.items())
        whole = [trip.profit for trip in self._product_trips()] if self._pairs else profits
        total, meanwhile = engine.market_volumes()
        drawdown: Any = _drawdowns(_column(self._samples, 1, 3), self._last_close).max()
        days = [statement.trading_day for statement in self._statements]
        if weekly_contracts(engine) and statistics.weeks_apart(days):
            days_per_year = statistics.bars_per_year(days)
        return statistics.Statistics(
            days=len(self._statements),
            profit=(balance - cash) / MONEY_SCALE,
            total_return=balance / cash - 1,
            max_drawdown=drawdown,
            max_margin=max(self._samples[2::3]) / MONEY_SCALE,
            round_trips=len(profits),
            win_rate=sum(profit > 0 for profit in profits) / len(profits) if profits else None,
            profit_factor=sum(profit for profit in profits if profit > 0) / losses if losses else None,
            fees=sum(one.commission for one in self._statements) / MONEY_SCALE,
            volume=own.total(),
            volume_share=own.total() / max(total, 1),
            minute_share=min(1, own.total() / max(meanwhile, 1)),
            slippage_cost=round(float(ticks * engine.costs.slippage), 4),
            ambiguous_bars=engine.ambiguous_bars,
            product_round_trips=len(whole),
            product_win_rate=sum(profit > 0 for profit in whole) / len(whole) if whole else None,
            rolled_volume=sum(pair.volume for pair in self._pairs),
            roll_cost=round(sum((row.commission for row in roll_trades.rows(self._pairs, self._contracts)), 0.0), 4),
            **statistics.daily_figures([cash, *(self._closes[day] for day in days[:-1]), balance], days, days_per_year),
        )

    @cached_property
    def fills(self) -> pl.DataFrame:
        """Every trade of the strategy."""
        texts, floats = ("instrument_id", "trade_id", "order_id", "direction", "offset"), ("price", "commission")
        kinds = dict.fromkeys(texts, str) | dict.fromkeys(floats, float) | {"is_taker": bool}
        rows = map(msgspec.structs.astuple, self._fills)
        frame = _frame(list(rows), {name: kinds.get(name, int) for name in Fill.__struct_fields__})
        places = pl.Series(self._settled_ns[:-1], dtype=pl.Int64).search_sorted(frame["time"].dt.epoch("ns"), "left")
        trading_days = self._trading_days().gather(places)
        return frame.with_columns(trading_days)

    def _trading_days(self) -> pl.Series:
        """Return the date of each statement."""
        day_numbers = [statement.trading_day for statement in self._statements]
        day_texts = pl.Series("trading_day", day_numbers, pl.Int64).cast(pl.String)
        return day_texts.str.to_date("%Y%m%d")

    @cached_property
    def round_trips(self) -> pl.DataFrame:
        """The trades from one flat position to the next, with their profit after fees."""
        kinds = (str, str, int, int, int, float, float, float, float)
        return _frame(self._trips, dict(zip(statistics.RoundTrip._fields, kinds, strict=True)))

    def _product_trips(self) -> list[roll_trades.ProductTrip]:
        return list(roll_trades.round_trips(self._fills, self._pairs, self._contracts))

    @cached_property
    def product_round_trips(self) -> pl.DataFrame:
        """Like `round_trips`, but each goes on through its rolls."""
        return _frame(self._product_trips(), get_type_hints(roll_trades.ProductTrip))

    @cached_property
    def rolls(self) -> pl.DataFrame:
        """Each move of a position to a new main contract, with the prices and the fees of its two trades."""
        return _frame(list(roll_trades.rows(self._pairs, self._contracts)), get_type_hints(roll_trades.RollRow))

    @cached_property
    def equity(self) -> pl.DataFrame:
        """The account's equity, margin and drawdown at the end of each minute or bar, and of each day."""
        times, equity, margin = (_column(self._samples, place, 3) for place in range(3))
        columns = [times, _money(equity), _money(margin), _drawdowns(equity, self._last_close)]
        return _frame(columns, {"time_ns": int, "equity": float, "margin": float, "drawdown": float}, "col")

    @cached_property
    def orders(self) -> pl.DataFrame:
        """Every order that the strategy sent, with its last status. A stop appears once it has triggered."""
        kinds = {"instrument_id": str, "order_id": str, "direction": str, "offset": str, "price": float, "volume": int}
        kinds |= {"filled_volume": int, "status": str, "reason": str}
        rows = [(time_ns, *(getattr(order, name) for name in kinds)) for time_ns, order in self._orders]
        return _frame(rows, {"time_ns": int} | kinds)

    @cached_property
    def years(self) -> pl.DataFrame:
        """The profit after fees in each year, and its share of the balance with which the year began."""
        profit = pl.sum("profit")
        return self.statements.group_by(year=pl.col("trading_day").dt.year(), maintain_order=True).agg(
            days=pl.len(),
            profit=profit.round(4),
            total_return=profit / (pl.last("balance") - profit),
            fees=pl.sum("commission").round(4),
        )

    @cached_property
    def products(self) -> pl.DataFrame:
        """The profit after fees in each product, best first. `order_fees` is the part of `fees` that no fill shows."""
        contracts = self._contracts
        rows = [(contracts[name].product, units / MONEY_SCALE, 0.0, 0) for name, units in self._held.items()]
        rows += [(contracts[name].product, 0.0, units / MONEY_SCALE, 0) for name, units in self._order_fees.items()]
        for fill in self._fills:
            contract, lots = contracts[fill.instrument_id], -fill.volume if fill.direction == "BUY" else fill.volume
            rows.append((contract.product, lots * fill.price * contract.volume_multiple, fill.commission, fill.volume))
        frame = _frame(rows, {"product": str, "profit": float, "fees": float, "volume": int}).group_by("product").sum()
        frame = frame.with_columns((pl.col("profit") - pl.col("fees")).round(4), pl.col("fees").round(4))
        fees = Counter[str]()
        for name, units in self._order_fees.items():
            fees[contracts[name].product] += units
        frame = frame.with_columns(
            order_fees=_money(pl.Series([fees[one] for one in frame["product"]], dtype=pl.Int64))
        )
        return frame.sort("profit", "product", descending=[True, False])

    @cached_property
    def statements(self) -> pl.DataFrame:
        """The exchange's statement for each trading day. `profit` is after fees, at the settlement prices."""
        rows = []
        for statement in self._statements:
            profit = statement.balance - statement.pre_balance - statement.deposit
            amounts = [getattr(statement, name) for name in _MONEY]
            closing_equity = self._closes[statement.trading_day]
            rows.append([units / MONEY_SCALE for units in (profit, *amounts, closing_equity)])
        columns = ("profit", *_MONEY, "closing_equity")
        frame = _frame(rows, dict.fromkeys(columns, float))
        return frame.insert_column(0, self._trading_days())

    def prices(self, instrument_id: str) -> pl.DataFrame:
        """Return the high, low and close of each minute or bar of a contract, or of a product's main contracts."""
        if instrument_id in self._prices:
            return self._prices[instrument_id]
        if mains := self._rolls.get(instrument_id):
            ends, time = [*(start_ns for start_ns, _ in mains[1:]), NEVER - 1], pl.col("start").dt.epoch("ns")
            spans = zip(mains, ends, strict=True)
            return pl.concat(self.prices(name).filter(time >= start, time < end) for (start, name), end in spans)
        first_day, names = self._statements[0].trading_day, ("day", "start_ns", "high", "low", "close")
        if self._minutes:
            rows, unit = self._minutes[instrument_id]
            columns = [_column(rows, COLUMNS.index(name), len(COLUMNS)) for name in names]
        else:
            stored, rows = self._store[1].contracts[instrument_id], array("q")
            with bar_store.opened(*self._store) as file:
                for day in bar_store.read_days(file, stored):
                    for row in bar_store.read_rows(file, day):
                        rows.extend((day.trading_day, row[bar_store.START], *row[bar_store.HIGH : bar_store.VOLUME]))
            columns, unit = (
                [_column(rows, place, len(names)) for place in range(len(names))],
                stored.contract.tick_units,
            )
        frame = _frame(columns, dict.fromkeys(names, int), "col").filter(pl.col("day") >= first_day)
        return frame.select("start", *(_money(frame[name] * unit) for name in names[2:]))

    def _charted(self) -> dict[str, list[str]]:
        """Return the contracts and rolled products with the most fills, each with its contracts."""
        rolled = self._rolled()
        names = [fill.instrument_id for fill in self._fills] or self.instruments
        titles = Counter(rolled.get(name, name) for name in names).most_common(report.CHARTS_MAX)
        return {title: [name for name in self._contracts if rolled.get(name, name) == title] for title, _ in titles}

    def _rolled(self) -> dict[str, str]:
        """Map the main contracts of each product that has had several to the product's code."""
        return {name: code for code, mains in self._rolls.items() if len(mains) > 1 for _, name in mains}

    def __getstate__(self) -> dict[str, Any]:
        """Include the prices of the charts and of the traded contracts, which otherwise stay in the cache."""
        names = () if self._minutes else {*self._charted(), *(fill.instrument_id for fill in self._fills)}
        return vars(self) | {"_prices": {name: self.prices(name) for name in names}}

    def save(self, folder: Path | str, format: Literal["csv", "parquet"] = "csv") -> Path:
        """Write the tables, `statistics.json` and `report.html` to a folder, and return the report's path."""
        if format not in ("csv", "parquet"):
            raise ValueError(f"format is {format!r}; it must be csv or parquet")
        folder = Path(folder)
        try:
            folder.mkdir(parents=True, exist_ok=True)
            for name in TABLES:
                getattr(getattr(self, name), f"write_{format}")(folder / f"{name}.{format}")
            (folder / "statistics.json").write_bytes(msgspec.json.format(msgspec.json.encode(self.statistics)))
            (folder / "report.html").write_text(report.page(self), "utf-8", "replace")
        except OSError as error:
            raise OperatorError(f"cannot write to {folder}: {error.strerror or error}") from None
        return folder / "report.html"

    def __repr__(self) -> str:
        return report.summary(self)


def _column(rows: array[int], place: int, width: int) -> pl.Series:
    values = rows[place::width]
    return pl.Series(pa.Array.from_buffers(pa.int64(), len(values), [None, pa.py_buffer(values)]))


def _money(units: pl.Series) -> pl.Series:
    return (units / MONEY_SCALE).round(4)


def _drawdowns(equity: pl.Series, last_close: int | None) -> pl.Series:
    """Return how far each value lies below the highest one so far, as a fraction of that one.

    The equity ends with the final balance, which is at settlement prices. `last_close` replaces that value.
    """
    if last_close is not None:
        equity = equity.clone().scatter(len(equity) - 1, last_close)
    return 1 - equity / equity.cum_max()


def _frame(data: list[Any], schema: dict[str, type], orient: Literal["row", "col"] = "row") -> pl.DataFrame:
    """Build a frame in which each column of nanoseconds, such as `time_ns`, becomes one of times, such as `time`."""
    frame = pl.DataFrame(data, schema, orient=orient)
    times = [name for name in schema if name.endswith("_ns")]
    frame = frame.with_columns(pl.col(name).cast(pl.Datetime("ns", "Asia/Shanghai")) for name in times)
    return frame.rename({name: name.removesuffix("_ns") for name in times})
