"""Computes from the history what the intraday K-line bars that hold a trade are without it.

A bar closes before the commands of a log entry are applied. It therefore holds the trades from the entry that closed
the previous bar up to the entry that closed it, which also places the trades of an opening auction.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from api.context.parts import ApiContext
from api.operations.queries.history_pages import select, text
from node.exchange.commands import BarWithout
from node.exchange.contracts.instruments import Instrument
from node.exchange.types import MONEY_SCALE
from node.views.candles import CLOCK_PERIODS, OPENING
from node.views.fill import Fill

NEVER: Final = 2**63 - 1
PRICES: Final = ("FIRST", "MAX", "MIN", "LAST")


class Span(NamedTuple):
    """The trades of one bar: those from log entry `first` on that precede both log entry `stop` and `end_ns`."""

    period: int
    start_ns: int
    first: int
    stop: int = NEVER
    end_ns: int = NEVER


class Rest(NamedTuple):
    """The other trades of a bar."""

    span: Span
    volume: int
    prices: list[int]  # in ticks: the first, the last, and the extremes between them
    newest: int  # the highest trade id that the history had


async def spans(context: ApiContext, instrument: Instrument, log_index: int) -> list[Span]:
    """Find the bars that hold today's trade of the entry `log_index`. Raises ApiError."""
    name, candles = instrument.instrument_id, context.hub.market.candles
    current = {period: candles.current(name, period) for period in CLOCK_PERIODS}  # before the history is read
    waiting = name in candles.waiting()
    rows = await select(
        context,
        f"""SELECT period, MAX(CASE WHEN log_index <= {log_index} THEN log_index END) AS opened,
            MIN(CASE WHEN log_index > {log_index} THEN log_index END) AS closed,
            MIN(CASE WHEN log_index > {log_index} THEN timestamp END) AS begun
        FROM klines WHERE trading_day = {context.machine.trading_day} AND instrument_id = {text(name)}
        GROUP BY period""",  # noqa: S608
        {"klines": None},
        fixed=True,
    )
    stored = {row["period"]: row for row in rows}
    found = []
    for period in CLOCK_PERIODS:
        row, bar = stored.get(period, {}), current[period]
        first = row.get("opened") or 0
        if row.get("closed"):
            found.append(Span(period, row["begun"], first, row["closed"]))
        elif waiting and not found and bar is None:
            return [Span(OPENING, 0, first)]
        elif bar is not None:
            found.append(Span(period, bar.start_ns, first, end_ns=bar.end_ns))
    return found


async def rests(
    context: ApiContext, instrument: Instrument, others: str, number: int, found: list[Span]
) -> tuple[list[Rest], int]:
    """Total the trades of the subquery `others` in each bar. Also return the price in ticks before the trade `number`.
    Raises ApiError.
    """
    columns = [f"LAST(price) FILTER (WHERE trade_id < {number}) AS previous", "MAX(trade_id) AS newest"]
    for span in found:
        inside = f"FILTER (WHERE log_index >= {span.first} AND log_index < {span.stop} AND timestamp < {span.end_ns})"
        columns.append(f"SUM(volume) {inside} AS lots_{span.period}")
        columns += [f"{function}(price) {inside} AS {function.lower()}_{span.period}" for function in PRICES]
    (row,) = await select(
        context,
        f"SELECT {', '.join(columns)} FROM {others} AS others",  # noqa: S608
        {"trades": None, "market_corrections": None},
        fixed=True,
    )

    def ticks(column: str) -> int:
        return int((row[column] or 0) * MONEY_SCALE) // instrument.terms.tick_units

    totals = []
    for span in found:
        volume = row[f"lots_{span.period}"] or 0
        prices = [ticks(f"{function.lower()}_{span.period}") for function in PRICES] if volume else []
        totals.append(Rest(span, volume, prices, row["newest"] or 0))
    return totals, ticks("previous") or instrument.pre_settlement_ticks


def bar_without(rest: Rest, later: list[Fill], previous_ticks: int) -> BarWithout:
    """Complete a bar with those of the `later` trades that the history did not have yet. A bar without other trades
    gets the price before it.
    """
    span = rest.span
    added = [
        fill.trade
        for fill in later
        if fill.trade.trade_id > rest.newest and fill.log_index < span.stop and fill.time_ns < span.end_ns
    ]
    prices = [*rest.prices, *(trade.price_ticks for trade in added)] or [previous_ticks]
    volume = rest.volume + sum(trade.volume for trade in added)
    return span.period, span.start_ns, volume, prices[0], max(prices), min(prices), prices[-1]
