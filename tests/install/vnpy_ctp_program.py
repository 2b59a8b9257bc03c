"""vn.py with its own CTP gateway and its stock double moving average strategy. Its fronts are on loopback.

For each line of input, it prints its state as JSON. The line `orders` first sends ten orders that cannot trade.
"""

import json
import os
import sys
import time
import traceback
from datetime import datetime, timedelta

from vnpy.event import EventEngine
from vnpy.trader.constant import Direction, Exchange, Interval, Offset, OrderType
from vnpy.trader.database import DB_TZ
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_LOG
from vnpy.trader.logger import logger
from vnpy.trader.object import BarData, OrderRequest
from vnpy_ctastrategy import CtaStrategyApp
from vnpy_ctastrategy.base import EVENT_CTA_LOG
from vnpy_ctastrategy.strategies.double_ma_strategy import DoubleMaStrategy
from vnpy_ctp import CtpGateway

from tests.install.vnpy_ctp_closing import close_when_idle

user, password, front = sys.argv[1:]
assert front.startswith("tcp://127.0.0.1:")
sys.excepthook = lambda *error: (traceback.print_exception(*error), os._exit(1))  # its threads would keep it alive
logger.remove()  # vn.py logs to the standard output
log = []
engine = MainEngine(EventEngine(interval=0.1))  # the gateway queries the account on every second beat
for kind in (EVENT_LOG, EVENT_CTA_LOG):
    engine.event_engine.register(kind, lambda event: log.append(event.data.msg))
engine.add_gateway(CtpGateway)
cta = engine.add_app(CtaStrategyApp)
setting = {"用户名": user, "密码": password, "经纪商代码": "9999", "产品名称": "test", "授权编码": "0" * 16}
engine.connect(setting | {"交易服务器": front, "行情服务器": front}, "CTP")
while engine.get_contract("ru2105.SHFE") is None:
    time.sleep(0.05)
start, prices = datetime.now(DB_TZ) - timedelta(days=1), (14_000,) * 4
bars = [
    BarData("DB", "ru2105", Exchange.SHFE, start + timedelta(minutes=n), Interval.MINUTE, 1, 0, 0, *prices)
    for n in range(100)
]
cta.database.save_bar_data(bars)  # the strategy needs them, and CTP has no history
cta.register_event()
cta.classes["DoubleMaStrategy"] = DoubleMaStrategy
cta.add_strategy("DoubleMaStrategy", "rubber", "ru2105.SHFE", {"fast_window": 2, "slow_window": 3})
cta.init_strategy("rubber").result()
cta.start_strategy("rubber")
strategy = cta.strategies["rubber"]

for line in sys.stdin:
    if line == "orders\n":
        for _ in range(10):
            request = OrderRequest("ru2105", Exchange.SHFE, Direction.LONG, OrderType.FAK, 1, 13_500, Offset.OPEN)
            assert engine.send_order(request, "CTP")
    tick = engine.get_tick("ru2105.SHFE")
    state = {
        "time": tick.datetime.timestamp() if tick else 0,
        "fills": [[one.direction.name, one.price, one.volume] for one in engine.get_all_trades()],
        "held": {one.direction.name: [one.volume, one.yd_volume] for one in engine.get_all_positions() if one.volume},
        "balance": [round(one.balance, 4) for one in engine.get_all_accounts()],
        "position": strategy.pos,
        "orders": [one.status.name for one in engine.get_all_orders()],
        "log": log,
    }
    print(json.dumps(state), flush=True)
cta.stop_all_strategies()  # cancels their orders, which causes callbacks
close_when_idle(engine)
