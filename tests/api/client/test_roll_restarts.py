"""After a restart at any point of a roll, all lots finish the roll and keep their stop. After a manual trade, closed
lots stay closed, and the run says so. `vnpy/roll_restarts.py` checks the same for real templates.
"""

import json
import os
from collections import Counter
from functools import partial
from itertools import count
from types import SimpleNamespace as Body

import pytest

from qaexchange import errors
from qaexchange.strategy import Strategy
from qaexchange.strategy.records import MINUTE_NS
from qaexchange.strategy.synced_files import SyncedFiles
from tests.api.client.test_live_strategy import NAME
from tests.api.client.test_saved_stops import Market
from tests.api.client.test_saved_variables import saved, trailing  # noqa: F401 (a fixture)

OLD = NAME
NEW = "SHFE.ru2109"
CLOSED = "Closed lots stay closed"


class TwoMonths(Market):
    """Starts flat. An order fills up to `depth` lots at once, in trades of one lot, and the rest is cancelled.

    `kill_at` counts the moments at which a kill can leave a new state: before each save, and around each order.
    """

    kill_at = 0
    is_killed = False
    rejects_openings = False

    def __init__(self):
        super().__init__()
        self.traded.clear()
        self.held = Counter()  # by month, and 1 for long or -1 for short

    def run(self, kind, *steps, kill_at=0, **options):
        write = SyncedFiles.write

        def save(*arguments):
            self.count_call()
            write(*arguments)

        self.kill_at = kill_at
        self.is_killed = False
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "fsync", id)
            patch.setattr(SyncedFiles, "write", save)
            super().run(kind, *steps, trade="ru", **options)

    def count_call(self):
        self.kill_at -= 1
        if self.kill_at == 0:
            self.is_killed = True
            self.kill()

    def settle(self):
        self.main = NEW
        self.price = 100
        self.depth = 2

    def net(self, *months):
        return sum(self.held[month, 1] - self.held[month, -1] for month in months or (OLD, NEW))

    def trade(self, month, direction, offset, lots, order_id=""):
        sign = 1 if direction == "BUY" else -1
        side, change = (sign, 1) if offset == "OPEN" else (-sign, -1)
        for _ in range(lots):
            self.held[month, side] += change
            assert self.held[month, side] >= 0
            self.buy(1)
            vars(self.traded[0]).update(instrument_id=month, direction=direction, offset=offset, order_id=order_id)
            self.traded[0].trade_time_ns *= MINUTE_NS

    def submit(self, new):
        self.count_call()
        if self.rejects_openings and new.offset == "OPEN":
            raise errors.Rejected("not enough margin")
        order = super(Market, self).submit(new)
        order.instrument_id = new.instrument_id
        order.is_roll = (new.price_type, new.time_condition) == ("LIMIT", "IOC")
        order.filled_volume = min(new.volume, self.depth)
        order.status = "Filled" if order.filled_volume == new.volume else "Cancelled"
        order.alive = False
        self.trade(new.instrument_id, new.direction, new.offset, order.filled_volume, order.order_id)
        self.count_call()
        return order

    def tick(self, name):
        quotes = {"bid_price": self.price, "ask_price": self.price, "time_ns": self.index * MINUTE_NS}
        return Body(**vars(super().tick(name)) | quotes)

    def positions(self, _):
        found = []
        for month in sorted({OLD, NEW} | {month for month, _ in self.held}):
            position = Body(instrument_id=month, volume_long_his=0, volume_short_his=0)
            position.volume_long = position.volume_long_today = self.held[month, 1]
            position.volume_short = position.volume_short_today = self.held[month, -1]
            found.append(position)
        return found

    def unrolled(self):
        """Return the position that the strategy's own orders add up to."""
        orders = [order for order in self.resting.values() if not order.is_roll]
        return sum(order.filled_volume * (1 if order.direction == "BUY" else -1) for order in orders)


WHOLE_ROLL = (TwoMonths.settle, *[100] * 5)


def interrupted_rolls(begin):
    """Yield a market for each way to end a run during its roll: by Ctrl-C after any tick, or by a kill at any order
    or save. `begin` returns a market with a position, and a function that runs its strategy.
    """
    for ticks in range(1, len(WHOLE_ROLL)):
        market, run = begin()
        run(*WHOLE_ROLL[:ticks])
        yield market, run
    for kill_at in count(1):
        market, run = begin()
        run(*WHOLE_ROLL, kill_at=kill_at)
        if not market.is_killed:
            return
        market.settle()
        yield market, run


@pytest.mark.parametrize("sign", [1, -1])
def test_a_strategy_keeps_all_lots_with_their_stop(sign, capsys):
    opening, closing = ("BUY", "SELL")[::sign]

    class Holder(Strategy):
        def on_tick(self, tick):
            if tick.last_price == 101:
                self.submit("ru", opening, "OPEN", 3)
                self.submit_stop("ru", closing, "CLOSE", 3, 100 - 10 * sign)

    def begin():
        market = TwoMonths()
        market.run(Holder, 101)
        return market, partial(market.run, Holder)

    seen = set()
    for market, run in interrupted_rolls(begin):
        seen.add((market.net(OLD) * sign, market.net(NEW) * sign))
        capsys.readouterr()
        run(*[100] * 8)
        assert (market.net(OLD), market.net(NEW)) == (0, 3 * sign)
        assert CLOSED not in capsys.readouterr().out
        run(*[100 - 10 * sign] * 3)
        assert not +market.held
        assert CLOSED not in capsys.readouterr().out
    assert seen == {(3, 0), (1, 0), (0, 0), (0, 2), (0, 3)}


def test_a_stop_that_triggers_right_after_the_restart_opens_nothing():
    class Holder(Strategy):
        def on_tick(self, tick):
            if tick.last_price == 101:
                self.submit("ru", "BUY", "OPEN", 3)
                self.submit_stop("ru", "SELL", "CLOSE", 3, 90)

    def begin():
        market = TwoMonths()
        market.run(Holder, 101)
        return market, partial(market.run, Holder)

    for market, run in interrupted_rolls(begin):
        run(*[90] * 8)
        assert not +market.held


def test_a_stop_that_fills_in_the_old_month_just_before_a_kill_trades_once():
    class Holder(Strategy):
        def on_tick(self, tick):
            if tick.last_price == 101:
                self.submit("ru", "BUY", "OPEN", 9)
                self.submit_stop("ru", "SELL", "CLOSE", 2, 90)

    def fall(market):
        market.settle()
        market.price = 90

    def kill_after_fill(new):
        TwoMonths.submit(market, new)
        market.kill()

    market = TwoMonths()
    market.run(Holder, 101)
    market.submit = kill_after_fill
    market.run(Holder, fall, 90)
    assert (market.net(OLD), market.unrolled()) == (7, 7)
    del market.submit
    market.run(Holder, *[90] * 9)
    assert (market.net(), market.unrolled()) == (7, 7)


def test_lots_in_a_third_month_are_no_part_of_a_roll():
    class Holder(Strategy):
        def on_tick(self, tick):
            if tick.last_price == 101:
                self.submit("ru", "BUY", "OPEN", 3)
                self.submit_stop("ru", "SELL", "CLOSE", 3, 90)

    market = TwoMonths()
    market.run(Holder, 101)
    market.trade("SHFE.ru2201", "BUY", "OPEN", 4)
    market.run(Holder, TwoMonths.settle, 100)
    market.run(Holder, *[100] * 3)
    assert (market.net(OLD), market.net(NEW), market.net("SHFE.ru2201")) == (0, 3, 4)


def test_a_manual_close_during_a_roll_keeps_the_closed_lots_closed(capsys):
    class Holder(Strategy):
        def on_tick(self, tick):
            if tick.last_price == 101:
                self.submit("ru", "BUY", "OPEN", 5)
                self.submit_stop("ru", "SELL", "CLOSE", 5, 90)

    market = TwoMonths()
    market.run(Holder, 101)
    market.run(Holder, TwoMonths.settle)
    market.trade(OLD, "SELL", "CLOSE", 1)
    left = market.net()
    market.run(Holder, *[100] * 4)
    assert (market.net(OLD), market.net(NEW)) == (0, left) == (0, 2)
    printed = capsys.readouterr().out
    assert f"is {left} instead of 5" in printed
    assert "that roll or a later trade" in printed
    assert "at 90; it closes at most the lots that are held" in printed


@pytest.mark.parametrize(
    ("progress", "left", "arrived"),
    [
        ({"contract": OLD, "closed": 2}, 3, 0),
        ({"contract": OLD, "closed": 2, "arrived": 1}, 2, 1),
        ({"contract": NEW, "closed": 3}, 0, 2),
        ({"contract": OLD}, 3, 0),  # as 0.18.0 saved it
    ],
)
def test_saved_variables_fit_the_lots_that_a_roll_has_left(trailing, tmp_path, progress, left, arrived, capsys):  # noqa: F811
    market = TwoMonths()
    market.run(trailing, 120)
    (path,) = tmp_path.glob("*.json")
    content = json.loads(path.read_text())
    content["legs"] = [progress]
    content["variables"]["pos"] = 5
    path.write_text(json.dumps(content))
    market.trade(OLD, "BUY", "OPEN", left)
    market.trade(NEW, "BUY", "OPEN", arrived)
    market.settle()
    market.run(trailing)
    assert saved(tmp_path)["highest"] == 120
    assert f"is {left + arrived} instead of 5" in capsys.readouterr().out
