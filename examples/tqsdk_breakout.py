"""Buy rebar after a minute bar closes above the four before it, and move the position when the main contract changes.

This is plain TqSdk. test_tqsdk_breakout.py runs it against a test exchange.
"""

import os
import sys
from typing import Any

from tqsdk import TargetPosTask, TqApi, TqAuth, TqKq


def block_vendor(event: str, args: tuple[Any, ...]) -> None:
    """Block the hosts that are built into TqSdk, some of which would receive your token for this exchange."""
    if event == "socket.getaddrinfo" and str(args[0]).endswith((".shinnytech.com", ".aliyuncs.com")):
        raise OSError(f"{args[0]} is blocked")


def main() -> None:
    api = TqApi(TqKq(), auth=TqAuth(os.environ["QAEXCHANGE_USER"], os.environ["QAEXCHANGE_TOKEN"]))
    quote = api.get_quote("KQ.m@SHFE.rb")
    bars = api.get_kline_serial("KQ.m@SHFE.rb", 60, 6)
    contract = quote.underlying_symbol
    task = TargetPosTask(api, contract)
    lots = 0
    print("trading", contract)
    while True:
        api.wait_update()
        if quote.underlying_symbol != contract:
            task.set_target_volume(0)
            contract = quote.underlying_symbol
            task = TargetPosTask(api, contract)
            task.set_target_volume(lots)
            print("trading", contract)
        if api.is_changing(bars.iloc[-1], "datetime"):
            if bars.close.iloc[-2] > bars.close.iloc[:-2].max():
                lots = 2
                task.set_target_volume(lots)
            print("new bar at", bars.open.iloc[-1])


if __name__ == "__main__":
    sys.addaudithook(block_vendor)
    main()
