"""`status` names the contracts whose stops have waited long for quotes."""

import trio

from node.server.tasks.market.long_pauses import LongPauses
from tests.node.exchange.driver import BUY, SELL
from tests.node.exchange.markets.test_pauses import CU, Market


async def test_a_pause_is_named_after_five_minutes_in_which_a_stop_waits_for_expected_quotes(autojump_clock, nursery):
    market, closed = Market("live"), set()
    pauses = LongPauses(market.machine, lambda name: name not in closed)
    nursery.start_soon(pauses.run)

    async def warning_after(minutes):
        await trio.sleep(60 * minutes)
        return pauses.warning()

    market.quote(7_000, (7_000, 5, SELL))
    market.place(market.ada, BUY, 1, 7_001)
    market.quote(0)
    assert await warning_after(6) == ""
    market.stop(market.ada, 6_950)
    assert await warning_after(4) == ""
    assert (await warning_after(2)).startswith(f"{CU}: stops or liquidations have waited over 5 minutes")
    closed.add(CU)
    assert await warning_after(6) == ""
    closed.clear()
    market.quote(7_000)
    assert await warning_after(6) == ""
