"""vn.py with its own CTP gateway, driven by lines of input. Its front is on loopback.

`follow SYMBOL` subscribes, and `buy SYMBOL` and `close SYMBOL` trade one lot at a price limit. After each line, it
prints its state as JSON.
"""

import json
import os
import sys
import traceback

from vnpy.event import EventEngine
from vnpy.trader.constant import Direction, Offset, OrderType
from vnpy.trader.engine import MainEngine
from vnpy.trader.event import EVENT_LOG
from vnpy.trader.logger import logger
from vnpy.trader.object import OrderRequest, SubscribeRequest
from vnpy_ctp import CtpGateway

from tests.install.vnpy_ctp_closing import close_when_idle

user, password, front = sys.argv[1:]
assert front.startswith("tcp://127.0.0.1:")
sys.excepthook = lambda *error: (traceback.print_exception(*error), os._exit(1))  # its threads would keep it alive
logger.remove()  # vn.py logs to the standard output
log = []
engine = MainEngine(EventEngine(interval=0.1))
engine.event_engine.register(EVENT_LOG, lambda event: log.append(event.data.msg))
gateway = engine.add_gateway(CtpGateway)
setting = {"用户名": user, "密码": password, "经纪商代码": "9999", "产品名称": "test", "授权编码": "0" * 16}
engine.connect(setting | {"交易服务器": front, "行情服务器": front}, "CTP")

for line in sys.stdin:
    if line.strip():
        action, symbol = line.split()
        contract, tick = engine.get_contract(symbol), engine.get_tick(symbol)
        if action == "follow":
            engine.subscribe(SubscribeRequest(contract.symbol, contract.exchange), "CTP")
        else:
            direction, price = (
                (Direction.LONG, tick.limit_up) if action == "buy" else (Direction.SHORT, tick.limit_down)
            )
            offset = Offset.OPEN if action == "buy" else Offset.CLOSE
            request = OrderRequest(contract.symbol, contract.exchange, direction, OrderType.LIMIT, 1, price, offset)
            assert engine.send_order(request, "CTP")
    state = {
        "time": 0,
        "contracts": len(engine.get_all_contracts()),
        "limits": {one.vt_symbol: one.limit_up for one in engine.get_all_ticks() if one.ask_price_1},
        "fills": [[one.vt_symbol, one.direction.name, one.price] for one in engine.get_all_trades()],
        "log": log,
        "days": [api.getTradingDay() if api.login_status else "" for api in (gateway.td_api, gateway.md_api)],
    }
    print(json.dumps(state), flush=True)
close_when_idle(engine)
