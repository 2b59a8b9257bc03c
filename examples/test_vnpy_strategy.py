"""Test vn.py's stock DoubleMaStrategy on minute bars: `pytest examples/test_vnpy_strategy.py`.

It needs vnpy, vnpy_ctastrategy and vnpy_sqlite.
"""

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest
from vnpy.event import EventEngine
from vnpy.trader import utility
from vnpy.trader.constant import Status
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_LOG, EVENT_TICK
from vnpy.trader.object import SubscribeRequest
from vnpy_ctastrategy import CtaStrategyApp

from qaexchange.testing import Exchange, Trader
from qaexchange.vnpy import QaexchangeGateway


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "the strategy did not catch up"
        time.sleep(0.01)


class RunningStrategy:
    """A CTA strategy in vn.py's own engine."""

    def __init__(self, main: MainEngine, trader: Trader, class_name: str, symbol: str) -> None:
        self.main = main
        self.trader = trader
        self.symbol = symbol
        self.handled_volume = -1  # the day's volume in the last tick that the strategy has handled
        self.cancels = main.cancel_order = Mock(wraps=main.cancel_order)
        self.cta = cast(Any, main.add_app(CtaStrategyApp))
        self.cta.init_engine()
        # Handlers run in order, so this one runs after the strategy's.
        main.event_engine.register(EVENT_TICK, lambda event: setattr(self, "handled_volume", event.data.volume))

        messages: list[str] = []
        main.event_engine.register(EVENT_LOG, lambda event: messages.append(event.data.msg))
        setting = {"用户名": trader.username, "密码": trader.token, "交易服务器": trader.env["QAEXCHANGE_URL"]}
        main.connect(setting, "QAEXCHANGE")
        wait_until(lambda: any(message.startswith("Connected") for message in messages))
        # A subscription repeats the last tick. Let it pass, or only some runs would make a bar of it.
        contract = main.get_contract(symbol)
        assert contract is not None
        main.subscribe(SubscribeRequest(contract.symbol, contract.exchange), "QAEXCHANGE")
        wait_until(lambda: self.handled_volume >= 0)

        self.cta.add_strategy(class_name, "tested", symbol, {})
        self.cta.init_strategy("tested").result()
        self.cta.start_strategy("tested")

    def has_caught_up(self) -> bool:
        """Return True if the strategy has handled the last tick and its fills, and its requests are answered."""
        code = self.symbol.partition(".")[0]
        volume = self.trader.client.tick(code).volume
        if self.handled_volume != volume:
            return False
        cancelled = {call.args[0].orderid for call in self.cancels.call_args_list}
        for order_id in list(self.cta.strategy_orderid_map["tested"]):
            if order_id in self.cta.stop_orders:  # these wait in vn.py
                continue
            order = self.main.get_order(order_id)
            if order is None or order.status == Status.SUBMITTING or order.orderid in cancelled:
                return False
        lots = sum(position.volume_long - position.volume_short for position in self.trader.positions())
        # Its own orders may have traded meanwhile.
        return self.cta.strategies["tested"].pos == lots and self.trader.client.tick(code).volume == volume


@pytest.fixture
def main(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[MainEngine]:
    monkeypatch.setattr(utility, "TEMP_DIR", tmp_path)  # where vn.py saves its strategies and their positions
    monkeypatch.chdir(tmp_path)  # MainEngine changes the directory
    engine = MainEngine(EventEngine())
    engine.add_gateway(QaexchangeGateway)
    yield engine
    engine.close()


def test_it_buys_the_rise_and_reverses_in_the_fall(exchange: Exchange, main: MainEngine) -> None:
    for price in range(3100, 3000, -1):  # its `load_bar` gets these 100 bars
        exchange.quote("rb", price)
        exchange.advance(minutes=1)
    trader = exchange.trader()
    strategy = RunningStrategy(main, trader, "DoubleMaStrategy", "rb2701.SHFE")
    exchange.advance(to="13:30")  # so that it does not matter how long the start took

    for price in [3030] * 12 + [2980] * 12:
        exchange.quote("rb", price)
        wait_until(strategy.has_caught_up)
        exchange.advance(minutes=1)

    trades = [(trade.direction, trade.offset, trade.price) for trade in trader.trades()]
    assert trades == [("BUY", "OPEN", 3030), ("SELL", "CLOSETODAY", 2980), ("SELL", "OPEN", 2980)]
