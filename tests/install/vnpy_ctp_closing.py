"""Closes vn.py without its deadlock (https://github.com/vnpy/vnpy_ctp/pull/108).

The gateway holds the GIL while it waits for its callback thread, so it hangs if a callback arrives just then.
"""

import time

from vnpy.trader.event import EVENT_TIMER


def close_when_idle(engine):
    """Stop the gateway's queries and ticks, and close it while it is still connected."""
    gateway = engine.get_gateway("CTP")
    engine.event_engine.unregister(EVENT_TIMER, gateway.process_timer_event)
    for symbol in gateway.md_api.subscribed:
        gateway.md_api.unSubscribeMarketData(symbol)
    time.sleep(2)  # for the last responses
    engine.close()
