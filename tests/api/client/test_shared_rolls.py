"""Two live runs in one account roll each lot once."""

import pytest

from qaexchange import Strategy
from qaexchange.strategy import live
from qaexchange.testing import Exchange

pytestmark = pytest.mark.integration


class Holder(Strategy):
    instruments = ("rb",)

    def __init__(self, trader, number, lots, *, rolls_own_lots):
        self.lots = lots
        self.host = live.Live(self, trader.client, trader.account_id, parameters={"number": number})
        if rolls_own_lots:  # as a vn.py template does
            self._trader.rolled_lots = lambda *_: lots
            self._trader.rolling.by_side = True
        self.host._begin()

    def on_start(self):
        self.submit("rb", "BUY" if self.lots > 0 else "SELL", "OPEN", abs(self.lots))

    def turn(self):
        self.host._advance([self.host._tick(name) for name in self.host._followed()], True)


def held(trader):
    sides = {row.instrument_id: (row.volume_long, row.volume_short) for row in trader.positions()}
    return {name: lots for name, lots in sides.items() if any(lots)}


def test_the_roll_of_another_run_is_not_an_exit():
    with Exchange() as exchange:
        old = exchange.quote("rb", 3000)
        traders = []
        runs = []
        templates = [(shares, True) for shares in ((2, 2), (1, 3), (2, -2), (2, 2, -2))]
        for shares, rolls_own_lots in (*templates, ((2, 2), False)):
            trader = exchange.trader()
            traders.append(trader)
            runs += [Holder(trader, *share, rolls_own_lots=rolls_own_lots) for share in enumerate(shares)]
        before = [held(trader)[old] for trader in traders]
        exchange.settle(roll="rb2705")
        for run in runs:
            run.turn()
        for _ in range(3):
            exchange.quote(old, 3000)
            new = exchange.quote("rb2705", 3100)
            for run in runs:
                run.turn()
        assert [held(trader) for trader in traders] == [{new: lots} for lots in before]
