"""Buys every half second through vn.py's own CTP gateway. The front in its settings is a closed local port."""

import itertools
import json
import os
import time
from pathlib import Path

from vnpy.event import EventEngine
from vnpy.trader.constant import Direction, Offset, OrderType
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_TRADE
from vnpy.trader.object import OrderRequest, SubscribeRequest
from vnpy_ctp import CtpGateway

from tests.install.vnpy_ctp_closing import close_when_idle


def write(event):
    trade = event.data
    fill = {"instrument_id": trade.vt_symbol, "trade_id": trade.tradeid, "volume": trade.volume, "price": trade.price}
    with Path(os.environ["QAEXCHANGE_FILLS"]).open("a") as fills:
        print(json.dumps(fill), file=fills)


engine = MainEngine(EventEngine())
try:
    engine.event_engine.register(EVENT_TRADE, write)
    engine.add_gateway(CtpGateway)
    setting = {"用户名": "any", "密码": "any", "经纪商代码": "9999", "产品名称": "test", "授权编码": "0" * 16}
    engine.connect(setting | dict.fromkeys(("交易服务器", "行情服务器"), "tcp://127.0.0.1:1"), "CTP")
    while not (contracts := [one for one in engine.get_all_contracts() if one.symbol.rstrip("0123456789") == "m"]):
        time.sleep(0.1)
    symbol, exchange = contracts[0].symbol, contracts[0].exchange
    while (tick := engine.get_tick(contracts[0].vt_symbol)) is None:
        engine.subscribe(SubscribeRequest(symbol, exchange), "CTP")
        time.sleep(0.5)
    for number in itertools.count():
        price = tick.limit_up - number % 20
        lots = 1 + number // 20  # no two orders are equal
        request = OrderRequest(symbol, exchange, Direction.LONG, OrderType.FAK, lots, price, Offset.OPEN)
        engine.send_order(request, "CTP")
        time.sleep(0.5)
finally:
    close_when_idle(engine)
