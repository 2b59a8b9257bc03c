"""A feed that ends on purpose is given up. After any other end, stops keep waiting and the alarm is raised."""

import asyncio
import signal
import subprocess
import sys

import pytest
import trio

from node.exchange.markets.pauses import is_paused
from tests.api.client.real import until
from tests.node.prices.live.test_follower import in_thread, live_exchange

pytestmark = pytest.mark.integration

ON_PURPOSE = (None, KeyboardInterrupt(), SystemExit(), SystemExit(0), asyncio.CancelledError())
FAILURES = (OSError(), SystemExit(1), SystemExit("no ticks"), BaseExceptionGroup("tasks", [SystemExit(2)]))

# The real command, with one tick in place of a broker's library. It ignores SIGINT at first, as after `&` in a script.
FOLLOW = """
import signal, sys, time
from node.cli import credentials
from node.cli.markets.follow import follow
from node.prices.live import ctp_feed
from qaexchange import SyncClient
from qaexchange.live import LiveTick

def run(feed):
    feed._market.put(LiveTick("cu2701", time.time_ns(), 70_000, 10, [(69_990, 5)], [(70_000, 7)]))
    while True:
        time.sleep(0.05)

signal.signal(signal.SIGINT, signal.SIG_IGN)
client = SyncClient([sys.argv[1]], timeout_s=60)
client.use_token(sys.argv[2])
credentials.connected = lambda *_, **__: client
from node.prices.live import ctp_library
ctp_library.MarketDataApi = lambda: None
ctp_feed.CtpFeed.run = run
follow(["tcp://unused.invalid:1"], ["cu2701"], any_time=True)
"""


async def test_only_a_failure_in_the_block_loses_the_feed(tmp_path):
    async with live_exchange(tmp_path) as live:
        for minute, error in enumerate((*ON_PURPOSE, *FAILURES), 1):
            await live.follow()
            await live.put(live.tick(1_000 * minute))
            await in_thread(live.market.__exit__, error and type(error), error, None)
            live.set_clock(f"10:{minute}:00")
            assert await live.is_alarmed() == (error in FAILURES), repr(error)
            assert is_paused(live.node.machine, live.copper) == (error in FAILURES), repr(error)


@pytest.mark.parametrize(("number", "is_lost"), [(signal.SIGTERM, True), (signal.SIGINT, False)])
async def test_sigterm_loses_the_feed_and_sigint_gives_it_up(tmp_path, number, is_lost):
    async with live_exchange(tmp_path) as live:
        command = [sys.executable, "-c", FOLLOW, live.cluster.members[0].api_url, live.admin.token]
        process = await trio.lowlevel.open_process(command, stdin=subprocess.DEVNULL)
        try:
            await until(lambda: live.copper.book.bids.volume or process.returncode is not None)
            process.send_signal(number)
            assert await process.wait() == 0
        finally:
            process.kill()
        live.set_clock("10:01:00")
        assert await live.is_alarmed() == is_lost
        assert is_paused(live.node.machine, live.copper) == is_lost
