"""vn.py's and NautilusTrader's backtesters on a list of bars. Each function prepares the data, and returns the run."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any

from qaexchange.strategy import Bar, Contract


def in_vnpy(kind: type, bars: Sequence[Bar], contract: Contract) -> Callable[[], int]:
    from vnpy.trader.constant import Exchange, Interval
    from vnpy.trader.object import BarData
    from vnpy_ctastrategy.backtesting import BacktestingEngine

    data = [
        BarData(
            "", "x", Exchange.SHFE, bar.time, Interval.MINUTE, bar.volume, 0, 0, bar.open, bar.high, bar.low, bar.close
        )
        for bar in bars
    ]

    def run() -> int:
        engine = BacktestingEngine()
        engine.output = engine.load_bar = lambda *_: []
        engine.set_parameters(
            "x.SHFE", Interval.MINUTE, bars[0].time, 0, 0, contract.volume_multiple, contract.price_tick
        )
        engine.add_strategy(kind, {})
        engine.history_data = data
        engine.run_backtesting()
        engine.calculate_result()
        return len(engine.trades)

    return run


def light_portfolio() -> type:
    """Return a template that does little besides vn.py's own rebalancing: it follows two averages of each contract."""
    from vnpy_portfoliostrategy import StrategyTemplate

    class LightPortfolio(StrategyTemplate):
        def on_init(self) -> None:
            self.averages: dict[str, tuple[float, float]] = {}

        def on_bars(self, bars: dict[str, Any]) -> None:
            for vt_symbol, bar in bars.items():
                close = bar.close_price
                fast, slow = self.averages.get(vt_symbol, (close, close))
                fast += (close - fast) / 20
                slow += (close - slow) / 60
                self.averages[vt_symbol] = fast, slow
                self.set_target(vt_symbol, 1 if fast > slow else -1)
            self.rebalance_portfolio(bars)

    return LightPortfolio


def in_vnpy_portfolio(kind: type, markets: Mapping[str, tuple[Sequence[Bar], Contract]]) -> Callable[[], int]:
    """Prepare the minute bars of several contracts, by their symbols."""
    from vnpy.trader.constant import Exchange, Interval
    from vnpy.trader.object import BarData
    from vnpy.trader.utility import ZoneInfo
    from vnpy_portfoliostrategy import BacktestingEngine

    history, sizes, ticks = {}, {}, {}
    for symbol, (bars, contract) in markets.items():
        vt_symbol = f"{symbol}.SHFE"
        sizes[vt_symbol] = contract.volume_multiple
        ticks[vt_symbol] = contract.price_tick
        for bar in bars:
            time = bar.time.astimezone(ZoneInfo("Asia/Shanghai"))  # as vn.py's databases return it
            prices = bar.open, bar.high, bar.low, bar.close
            history[time, vt_symbol] = BarData(
                "", symbol, Exchange.SHFE, time, Interval.MINUTE, bar.volume, 0, 0, *prices
            )
    times = {time for time, _ in history}
    free = dict.fromkeys(sizes, 0)

    def run() -> int:
        engine = BacktestingEngine()
        engine.output = engine.load_bars = lambda *_: None  # ours has no history to load either
        engine.set_parameters(list(sizes), Interval.MINUTE, min(times), free, free, sizes, ticks)
        engine.add_strategy(kind, {})
        engine.history_data = history
        engine.dts = times
        engine.run_backtesting()
        engine.calculate_result()
        return len(engine.trades)

    return run


def in_nautilus(bars: Sequence[Bar], contract: Contract) -> Callable[[], int]:
    """Prepare a crossover of the averages of 10 and 20 bars, on whole prices, with Nautilus's compiled indicators."""
    from nautilus_trader import config, indicators, model
    from nautilus_trader.backtest.engine import BacktestEngine
    from nautilus_trader.model import enums, instruments
    from nautilus_trader.trading.strategy import Strategy

    name, yuan, lots = model.InstrumentId.from_str("X.SIM"), model.Currency.from_str("CNY"), model.Quantity.from_int
    future = instruments.FuturesContract(
        name, name.symbol, enums.AssetClass.COMMODITY, yuan, 0, model.Price(contract.price_tick, 0),
        lots(contract.volume_multiple), lots(1), "X", 0, 2**62, 0, 0, margin_init=Decimal("0.1"),
    )  # fmt: skip
    kind = model.BarType.from_str("X.SIM-1-MINUTE-LAST-EXTERNAL")
    data = []
    for bar in bars:
        prices = (model.Price(price, 0) for price in (bar.open, bar.high, bar.low, bar.close))
        data.append(model.Bar(kind, *prices, lots(bar.volume), bar.start_ns, bar.start_ns))

    class Crossover(Strategy):
        def on_start(self) -> None:
            self.fast, self.slow, self.held = indicators.SimpleMovingAverage(10), indicators.SimpleMovingAverage(20), 0
            for average in (self.fast, self.slow):
                self.register_indicator_for_bars(kind, average)
            self.subscribe_bars(kind)

        def on_bar(self, bar: Any) -> None:
            lead = self.fast.value - self.slow.value
            if self.slow.initialized and lead and (missing := (1 if lead > 0 else -1) - self.held):
                self.held += missing
                side = enums.OrderSide.BUY if missing > 0 else enums.OrderSide.SELL
                self.submit_order(self.order_factory.market(name, side, lots(abs(missing))))

    def run() -> int:
        engine = BacktestEngine(
            config.BacktestEngineConfig(logging=config.LoggingConfig(bypass_logging=True), run_analysis=False)
        )
        engine.add_venue(name.venue, enums.OmsType.NETTING, enums.AccountType.MARGIN, [model.Money(10**7, yuan)])
        engine.add_instrument(future)
        engine.add_data(data)
        engine.add_strategy(Crossover())
        engine.run()
        filled = sum(order.status == enums.OrderStatus.FILLED for order in engine.cache.orders())
        engine.dispose()
        return filled

    return run
