"""A run that is stopped or killed in random breaks keeps the closing stops of a steady run on another exchange.

`tests/api/client/vnpy/restarted_templates.py` does the same for vn.py.
QAEXCHANGE_SEEDS=1..20 chooses the slow run's seeds.
"""

import json
import os
import random
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from qaexchange.testing import Exchange

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

ROOT = Path(__file__).parents[2]
FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..4").split(".."))
SEEDS = range(FIRST_SEED, LAST_SEED + 1)
OLD = "SHFE.rb2701"
NEW = "SHFE.rb2705"


class Run:
    """A strategy's process on an exchange of its own."""

    def __init__(self, exchange, file, options):
        self.exchange = exchange
        self.trader = exchange.trader()
        self.command = [sys.executable, "-m", "tests.e2e.stepped_strategy", file, json.dumps(options)]
        # Both runs have the same account id, and share the folder of saved stops. Each has its own for vn.py.
        home = file.parent / self.trader.password
        home.mkdir()
        self.environ = os.environ | self.trader.env | {"XDG_STATE_HOME": str(file.parent), "HOME": str(home)}
        self.process = None

    def start(self):
        if self.process is None:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            self.process = subprocess.Popen(self.command, cwd=ROOT, env=self.environ, text=True, **pipes)
            self.stops = json.loads(self.process.stdout.readline())

    def step(self):
        if self.process is not None:
            print(file=self.process.stdin, flush=True)
            self.stops = json.loads(self.process.stdout.readline())

    def stop(self, how):
        if self.process is not None:
            self.process.send_signal(how)
            self.process.communicate()
            assert how == signal.SIGKILL or self.process.returncode == 0
            self.process = None

    def fills(self):
        return [(t.instrument_id, t.direction, t.offset, t.volume, t.price) for t in self.trader.trades()]


@contextmanager
def running(file, options):
    with Exchange() as exchange:
        run = Run(exchange, file, options)
        try:
            yield run
        finally:
            run.stop(signal.SIGKILL)


def recording(rng, more_days):
    """Return each day's prices: a breakout, two quiet days, a fall through the stop, and then random days."""
    quiet = (-5, 5)
    moves = [quiet, (8, 15), quiet, quiet, (-45, -40), *[(-40, 65)] * more_days]
    price = 3_000
    days = []
    for low, high in moves:
        prices = []
        opening = price
        for _ in range(3):
            price = min(price + rng.randint(low, high), opening + 130)  # within the day's limit
            prices.append(price)
        days.append(prices)
    return days


def compare_runs(file, seed, **options):
    """Even seeds also restart within days, but only while they hold lots, and never reach a take profit. A restart
    there ends entry stops and resting orders, and the runs would part.
    """
    rng = random.Random(seed)
    within_days = seed % 2 == 0
    days = recording(rng, more_days=0 if within_days else 5)
    roll_day = rng.choice((1, 2))
    gap = rng.randint(20, 90)
    signals = (signal.SIGTERM, signal.SIGKILL)
    with running(file, options) as steady, running(file, options) as restarted:
        runs = (steady, restarted)

        def compare():
            for run in runs:
                run.start()
            assert restarted.stops == steady.stops
            assert restarted.fills() == steady.fills()

        for day, prices in enumerate(days):
            for price in prices:
                for run in runs:
                    run.exchange.advance(minutes=60)
                    run.exchange.quote(OLD, price)
                    run.exchange.quote(NEW, price + gap, volume=10)
                    run.step()
                compare()
                if within_days and steady.stops and rng.random() < 0.25:
                    restarted.stop(rng.choice(signals))
                    compare()
            restarts = day == roll_day or rng.random() < 0.5
            if restarts and rng.random() < 0.5:  # it misses the settlement
                restarted.stop(rng.choice(signals))
            for run in runs:
                run.exchange.settle(roll=[NEW] if day == roll_day else [])
                run.step()
            if restarts:
                restarted.stop(rng.choice(signals))
            compare()
        trades = [fill[:2] for fill in steady.fills()]
        assert trades[:4] == [(OLD, "BUY"), (OLD, "SELL"), (NEW, "BUY"), (NEW, "SELL")]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *SEEDS])
def test_the_breakout_of_the_guide_trades_alike_with_and_without_restarts(tmp_path, seed):
    guide = (ROOT / "docs/backtest.md").read_text("utf-8")
    (program,) = re.findall(r"# breakout.py\n(.*?)```", guide, re.DOTALL)
    file = tmp_path / "breakout.py"
    file.write_text(program)
    compare_runs(file, seed)
