"""vn.py's CTP gateway for Windows. It trades through a front on loopback, and prints what it saw as JSON."""

import ctypes
import json
import sys
import time
from pathlib import Path

sys.modules["_wmi"] = None  # it fails under Wine

from vnpy.event import EventEngine  # noqa: E402
from vnpy.trader.constant import Direction, Exchange, Offset, OrderType  # noqa: E402
from vnpy.trader.engine import MainEngine  # noqa: E402
from vnpy.trader.event import EVENT_LOG  # noqa: E402
from vnpy.trader.object import OrderRequest, SubscribeRequest  # noqa: E402
from vnpy.trader.setting import SETTINGS  # noqa: E402
from vnpy_ctp import CtpGateway  # noqa: E402

from api.ctp.errors import SetupError  # noqa: E402
from api.ctp.library import swap  # noqa: E402
from tests.install.vnpy_ctp_closing import close_when_idle  # noqa: E402

user, password, front, libraries = sys.argv[1:]
assert front.startswith("tcp://127.0.0.1:")
version = ctypes.CDLL("thosttraderapi_se.dll")["?GetApiVersion@CThostFtdcTraderApi@@SAPEBDXZ"]
version.restype = ctypes.c_char_p
assert version().endswith(b"_qaexchange")

SETTINGS["log.console"] = False
log = []
engine = MainEngine(EventEngine(interval=0.1))  # the gateway queries the account on every second beat
engine.event_engine.register(EVENT_LOG, lambda event: log.append(event.data.msg))
engine.add_gateway(CtpGateway)


def until(condition):
    deadline = time.monotonic() + 120
    while not (found := condition()):
        assert time.monotonic() < deadline, ascii(log)
        time.sleep(0.02)
    return found


def buy(lots, offset):
    request = OrderRequest("cu2701", Exchange.SHFE, Direction.LONG, OrderType.LIMIT, lots, 70_010, offset)
    return engine.send_order(request, "CTP")


try:
    setting = {"用户名": user, "密码": password, "经纪商代码": "9999", "产品名称": "test", "授权编码": "0" * 16}
    engine.connect(setting | {"交易服务器": front, "行情服务器": front, "柜台环境": "实盘"}, "CTP")
    until(lambda: "合约信息查询成功" in log)
    engine.subscribe(SubscribeRequest("cu2701", Exchange.SHFE), "CTP")
    seen = {"name": engine.get_contract("cu2701.SHFE").name}
    seen["ask"] = until(lambda: engine.get_tick("cu2701.SHFE")).ask_price_1
    order = buy(3, Offset.OPEN)
    until(engine.get_all_trades)

    print("restart the front", flush=True)
    until(lambda: log.count("合约信息查询成功") == 2 and len(engine.get_all_trades()) == 2)
    engine.cancel_order(engine.get_order(order).create_cancel_request(), "CTP")
    rejected = buy(1, Offset.CLOSETODAY)
    until(lambda: not engine.get_all_active_orders() and sum(one.volume for one in engine.get_all_positions()) == 2)
    engine.get_engine("oms").accounts.clear()  # wait for a newer balance
    seen["balance"] = until(engine.get_all_accounts)[0].balance
    seen["orders"] = [engine.get_order(one).status.name for one in (order, rejected)]
    seen["trades"] = [(one.price, one.volume) for one in engine.get_all_trades()]
    try:
        swap.restore([Path(libraries)], print)
    except SetupError as error:
        seen["in use"] = str(error)
finally:
    close_when_idle(engine)
ctypes.CDLL(str(Path(libraries).parents[1] / "release_at_exit.dll")).start(b"thostmduserapi_se.dll")  # must not hang
time.sleep(0.5)
print(json.dumps(seen))
