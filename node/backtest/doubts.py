"""The reasons to doubt a backtest's figures, in English and Chinese."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from node.backtest import negative_prices
from node.backtest.bar_engine import BarEngine
from node.backtest.host import BacktestHost
from node.backtest.statistics import Statistics, weeks_apart
from node.recordings.contracts import is_series
from node.recordings.model import DAILY
from node.recordings.reader import TWO_MONTHS
from node.recordings.rows import COMPUTED, NO_MONTH
from node.terms.listings import date_of
from qaexchange.strategy.records import is_expiry, time_of

VOLUME_SHARE_MAX: Final = 0.01  # above these shares, the real market would have answered the strategy's orders
MINUTE_SHARE_MAX: Final = 0.1
DAYS_MIN: Final = 20  # for annual figures that mean something
NAMES_SHOWN: Final = 10


def series_warnings(engine: BacktestHost) -> Iterator[tuple[str, str]]:
    """Warn if the strategy traded a continuous series, whose rolls are unknown, or saw the gap at a known roll."""
    traded = () if engine.market.index.generated else {fill.instrument_id for fill in engine.fills}
    if series := _names(sorted(filter(is_series, traded))):
        yield (
            f"A continuous series was traded: {series}. Unless it is adjusted, the gap at each roll counts as profit "
            "or loss, and `adjust` cannot remove it. Its rolls pay no fees. Use the bars of the single months, or a "
            "series with a column that names each day's contract.",
            f"交易的是连续合约：{series}。若数据未复权，每次换月的跳空都会计入盈亏，adjust 也无法消除；"
            "换月也不计手续费。请改用各月份合约的 K 线，或带有每日主力合约代码的连续数据。",
        )
    if series := _names(engine.market.index.report.notes.get(COMPUTED, [])):
        yield (
            f"An adjusted series or an index stands in for its months: {series}. Nobody could trade at its prices, so "
            "the profit, margins and fees differ from the real ones. Export the series with unadjusted prices.",
            f"数据以复权或指数价格代替各月份合约的价格：{series}。这些价格无法成交，盈亏、保证金和手续费与实际不符。"
            "请导出未复权的连续数据。",
        )
    if series := _names([product.key for product in engine.trader.products.values() if product.showed_gap]):
        yield (
            f"The history of {series} spanned a roll, where the gap between the months looks like a price move. "
            'Pass adjust="ratio" or adjust="difference" to `history` to remove the gaps, or adjust="raw" to keep them.'
            " For a vn.py template, give --adjust ratio or --adjust difference.",
            f"{series} 的历史 K 线跨越了换月，月份之间的价差会被当作行情涨跌。"
            '调用 history 时传入 adjust="ratio" 或 adjust="difference" 可消除跳空，传入 adjust="raw" 则保留跳空。'
            "vn.py 策略请使用 --adjust ratio 或 --adjust difference。",
        )


def weekly_contracts(engine: BacktestHost) -> list[str]:
    """Return the traded contracts whose bars were read as daily, but are probably weekly or monthly."""
    if not isinstance(engine, BarEngine):
        return []
    traded = {fill.instrument_id for fill in engine.fills}
    traded.update(name for name in engine.market.series if any(one.rstrip("0123456789") == name for one in traded))
    daily = [name for name in engine.feeds if name in traded and engine.market.period_of([name]) == DAILY]
    return [name for name in daily if weeks_apart([day.trading_day for day in engine.feeds[name].days])]


def doubts(engine: BacktestHost, figures: Statistics) -> Iterator[tuple[str, str]]:
    if figures.volume_share > VOLUME_SHARE_MAX or figures.minute_share > MINUTE_SHARE_MAX:
        whole, meanwhile = f"{figures.volume_share:.1%}", f"{figures.minute_share:.1%}"
        yield (
            f"The strategy made {whole} of the market's volume, and {meanwhile} in the minutes in which it traded. "
            "Real prices would have moved against it, so the result is too good.",
            f"策略占市场成交量的 {whole}，在其成交的时段内占 {meanwhile}。实盘会有冲击成本，结果偏乐观。",
        )
    for name, count in engine.rejections.most_common():
        time_ns, message = engine.first_rejections[name]
        requests = "1 request was" if count == 1 else f"{count:,} requests were"
        yield (
            f"{requests} rejected with {name}, first at {_clock(time_ns)}: {message}",
            f"{count:,} 个请求被拒绝（{name}），首次在 {_clock(time_ns)}：{message}",
        )
    yield from engine.trader.warnings.items()
    if engine.liquidations:
        time = _clock(engine.liquidations[0])
        yield f"The exchange began to liquidate the account at {time}.", f"交易所于 {time} 开始强行平仓。"
    if not engine.fills:
        yield "The strategy made no trade.", "策略没有成交。"
    if expired := _names([fill.instrument_id for fill in engine.fills if is_expiry(fill.trade_id)]):
        yield (
            f"Held until expiry or the end of its bars, and closed at the settlement price without a fee: {expired}."
            + (" Each roll of a series closes its old month that way." if engine.market.series else ""),
            f"以下合约持有至到期或 K 线结束，按结算价了结，未计手续费：{expired}。"
            + ("连续数据每次换月都以这种方式了结旧合约。" if engine.market.series else ""),
        )
    yield from _about_what_was_missed(engine)
    yield from _about_the_market(engine)
    if held := _names(
        [f"{name} {watch.position:+}" for name, watch in engine.trader.watches.items() if watch.position]
    ):
        yield (
            f"Still open at the end: {held}. The profit counts these lots at the settlement price, "
            "and the round trips leave them out.",
            f"结束时仍有持仓：{held}。盈亏按结算价计入，交易回合不含这些持仓。",
        )
    if isinstance(engine, BarEngine):
        ends = {name: feed.days[-1].trading_day for name, feed in engine.feeds.items() if feed.watch.position}
        last_day = engine.statements[-1].trading_day
        if frozen := _names([f"{name} ({date_of(day)})" for name, day in ends.items() if day < last_day]):
            yield (
                f"The bars end early for {frozen}. The position stayed open at its last price, and tied up margin.",
                f"以下合约的 K 线提前结束：{frozen}。此后持仓按最后价格计算，并继续占用保证金。",
            )
    if figures.days < DAYS_MIN:
        yield (
            f"The annual figures and the Sharpe ratio mean little for fewer than {DAYS_MIN} days.",
            f"不足 {DAYS_MIN} 个交易日，年化指标和夏普比率的参考价值有限。",
        )


def _about_what_was_missed(engine: BacktestHost) -> Iterator[tuple[str, str]]:
    market = engine.market
    if count := len(engine.late_orders):
        orders = "1 order" if count == 1 else f"{count:,} orders"
        names = _names(sorted({order.instrument_id for order in engine.late_orders}))
        yield (
            f"{orders} came too late to trade, after the last bar of {names}.",
            f"{count:,} 笔委托发出时 {names} 的 K 线已经结束，未能成交。",
        )
    for product, days in engine.unseen_days.items():
        yield (
            f"The strategy did not see {_days(days)} of {product}, first {date_of(days[0])}: other months traded, "
            "but the files have no trades of the main contract. Add its missing days.",
            f"{product} 有 {len(days):,} 个交易日未推送给策略（首次在 {date_of(days[0])}）：其他月份有成交，"
            "但数据中没有主力合约的成交。请补齐缺失的数据。",
        )
    for rows in market.index.report.left_out:
        if rows.reason == NO_MONTH:
            yield (
                f"The strategy did not see the rows in which a series names no month: {rows.rows:,}, "
                f"first in {rows.file}, line {rows.line}.",
                f"连续数据中有 {rows.rows:,} 行没有主力合约代码，未推送给策略"
                f"（首次在 {rows.file} 第 {rows.line} 行）。",
            )
    if months := _names(market.index.report.notes.get(TWO_MONTHS, [])):
        yield (
            f"A series changes to {months} within a trading day, so the gap at that change counts as profit or loss. "
            "Name the months by trading day, which begins with the night session, and not by calendar date.",
            f"连续数据在交易日中途切换到 {months}，切换时的跳空被计入盈亏。"
            "请按交易日（从夜盘开始）而不是自然日匹配主力合约。",
        )
    for name, days in negative_prices.until_end(market, engine.trader.watches).items():
        yield (
            f"The strategy did not see the bars of {name} whose prices are below zero, on {_days(days)} "
            f"until {date_of(days[-1])}.",
            f"{name} 有 {len(days):,} 个交易日的价格为负（最晚在 {date_of(days[-1])}），这些 K 线未推送给策略。",
        )


def _days(days: Sequence[int]) -> str:
    return "1 day" if len(days) == 1 else f"{len(days):,} days"


def _about_the_market(engine: BacktestHost) -> Iterator[tuple[str, str]]:
    market, names, period = engine.market, engine.trader.watches, engine.trader.strategy.period
    if market.index.generated:
        yield (
            "The market is generated and unpredictable, so a profit says nothing about the strategy's edge.",
            "行情是随机生成的，盈利不能说明策略有效。",
        )
    if not isinstance(engine, BarEngine):
        yield from ((text, text) for text in market.index.warnings)
        if market.period_of(names):
            yield (
                "The files have bars beside ticks, so the order book and the order of trades within a bar are made up.",
                "数据中 K 线与 tick 混合，K 线的盘口和成交顺序是虚构的。",
            )
    elif engine.fills and not engine.costs.slippage:
        yield (
            "Bars have no spread, so the trades paid none. Try --slippage 1.",
            "K 线没有买卖价差，成交未计滑点。可以试试 --slippage 1。",
        )
    if weekly := _names(weekly_contracts(engine)):
        yield (
            f"The bars of {weekly} are a week or more apart, but each plays as one day. If they are weekly or monthly, "
            "an order can fill at an open that is days older than its date. Use daily bars.",
            f"{weekly} 的 K 线间隔一周或更久，但每根都按一个交易日回放。若是周线或月线，"
            "委托可能以数日前的开盘价成交。请改用日线。",
        )
    if count := engine.ambiguous_bars:
        yield (
            f"In {count:,} of the bars, the order of two fills was unknown, and the worse one was assumed.",
            f"有 {count:,} 根 K 线无法确定成交的先后，已按较差的顺序计算。",
        )
    given: dict[str, list[str]] = {}
    for name in names:
        given.setdefault(market.period_for(period, [name]), []).append(name)
    for longer in sorted(given.keys() - {period}):
        which = _names(given[longer]) if len(given) > 1 else ""
        yield (
            f"The files have no {period} bars{which and ' of '}{which}, so the strategy got {longer} bars.",
            f"{which}数据中没有 {period} K 线，策略收到的是 {longer} K 线。",
        )


def _clock(time_ns: int) -> str:
    return f"{time_of(time_ns):%Y-%m-%d %H:%M:%S}"


def _names(names: Sequence[str]) -> str:
    return ", ".join(names[:NAMES_SHOWN]) + (", …" if names[NAMES_SHOWN:] else "")
