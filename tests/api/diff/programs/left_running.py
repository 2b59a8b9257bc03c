"""Ends the day with a flat position, a resting order and an index chart, and trades again after a reconnect.

python left_running.py USER PASSWORD
"""

import json
import sys
import time
from pathlib import Path

from tqsdk import TargetPosTask, TqApi, TqAuth, TqKq

FLAT, RESTING = "SHFE.cu2701", "SHFE.cu2702"
END = time.time() + 200


def wait_until(condition):
    while not condition():
        assert api.wait_update(deadline=END), "nothing more came"


def hold(lots):
    task.set_target_volume(lots)
    wait_until(lambda: position.pos == lots)


with TqApi(TqKq(), auth=TqAuth(*sys.argv[1:]), debug=False) as api:
    bars = api.get_kline_serial("KQ.i@SHFE.cu", 3600)
    account = api.get_account()
    position = api.get_position(FLAT)
    task = TargetPosTask(api, FLAT)
    hold(3)
    hold(0)
    Path("flat").touch()
    wait_until(lambda: account.commission == 0 and bars.volume.sum() == 9)
    order = api.insert_order(RESTING, "BUY", "OPEN", 1, limit_price=69_000)
    wait_until(lambda: order.exchange_order_id)
    Path("resting").touch()
    wait_until(lambda: account.deposit)  # which is made while the connection is down
    assert order.status == "FINISHED"
    assert position is api.get_position(FLAT)
    hold(3)
    hold(2)
    wait_until(lambda: bars.volume.sum() == 13)
    traded = bars[bars.volume > 0]
    print(json.dumps({"volumes": [*traded.volume], "starts": traded.datetime.nunique()}))
