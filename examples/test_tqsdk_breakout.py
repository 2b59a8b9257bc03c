"""Test a TqSdk script on minute bars and through a roll: `pytest examples/test_tqsdk_breakout.py`. It needs tqsdk."""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from qaexchange.testing import Exchange

STRATEGY = Path(__file__).with_name("tqsdk_breakout.py")


def test_it_buys_the_breakout_and_follows_the_roll(exchange: Exchange, tmp_path: Path) -> None:
    trader = exchange.trader()
    output = tmp_path / "output.txt"

    def wait_until(condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 180
        while not condition():
            assert strategy.poll() is None and time.monotonic() < deadline, output.read_text("utf-8")
            time.sleep(0.01)

    def printed(words: str) -> int:
        return output.read_text("utf-8").count(words)

    def positions() -> dict[str, int]:
        return {position.instrument_id: position.volume_long for position in trader.positions()}

    exchange.quote("rb", 3000)
    exchange.quote("rb2705", 3100)
    with output.open("w") as file:
        command = [sys.executable, "-u", str(STRATEGY)]
        strategy = subprocess.Popen(command, env=os.environ | trader.env, stdout=file)  # noqa: S603
    try:
        wait_until(lambda: printed("trading SHFE.rb2701") == 1)
        exchange.advance(to="10:00")  # so that it does not matter how long the start took
        for price in (2999, 2998, 2997, 2996, 3050, 3040):
            exchange.advance(minutes=1)
            exchange.quote("rb", price)
            wait_until(lambda: printed(f"new bar at {price}") == 1)  # noqa: B023
        wait_until(lambda: positions() == {"SHFE.rb2701": 2})

        exchange.settle(roll="rb2705")
        wait_until(lambda: len(trader.orders()) == 3)  # it orders at once, at yesterday's prices
        exchange.quote("rb2701", 3060)
        wait_until(lambda: positions() == {})
        exchange.quote("rb2705", 3110)
        wait_until(lambda: positions() == {"SHFE.rb2705": 2})
    finally:
        strategy.kill()
        strategy.wait()

    assert [(trade.direction, trade.price) for trade in trader.trades()] == [
        ("BUY", 3041),
        ("SELL", 3060),
        ("BUY", 3111),
    ]
