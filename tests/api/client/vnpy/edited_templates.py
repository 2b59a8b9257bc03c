"""A template keeps its `pos`, variables and stops when its products are edited. `test_vnpy.py` runs this file."""

import json

import pytest
from vnpy_ctastrategy import CtaTemplate
from vnpy_portfoliostrategy import StrategyTemplate

from tests.api.client.restarts.market import GAP, Products
from tests.api.client.restarts.test_edits import RU, STOP, as_in_0_20
from tests.api.client.vnpy.cta_restarts import own_variables  # noqa: F401 (a fixture)

TICKS = [id] * 3


def save_as_in_0_20(market, folder):
    as_in_0_20(market)
    for path in folder.rglob(f"*Guarded-A1-{market.user.created_at_ns:x}-SHFE*.json"):
        saved = json.loads(path.read_bytes())
        for leg in saved["legs"]:
            del leg["key"]
        path.write_text(json.dumps(saved))


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("rolls", [0, 1, 2])
@pytest.mark.parametrize("first", ["ru", RU])
@pytest.mark.parametrize("name", ["", "fast"])
def test_a_cta_template_keeps_its_lots_and_stop(name, first, rolls, is_old, tmp_path):
    class Guarded(CtaTemplate):
        variables = ["entry"]  # noqa: RUF012 (vn.py needs a list)
        entry = 0

        def on_init(self):
            pass

        def on_tick(self, tick):
            seen[self.vt_symbol[:2]] = self.pos, self.entry
            if not self.entry and self.vt_symbol.startswith("ru"):
                self.entry = tick.last_price
                self.buy(tick.last_price, 2)
                self.sell(STOP, 2, stop=True)

    seen = {}
    market = Products()
    market.start(Guarded, [first], *TICKS, name=name)
    if is_old:
        save_as_in_0_20(market, tmp_path)
    market.rolls["ru"] = rolls
    market.start(Guarded, ["cu", "ru"], *TICKS, lambda _: market.move("ru", -99), id, name=name)
    assert seen == {"ru": (2, 1_000), "cu": (0, 0)}
    assert +market.held == {(market.main_of("ru"), "BUY"): 2}
    market.start(Guarded, ["al", "ru"], lambda _: market.move("ru", -1), *TICKS, name=name)
    assert market.price_of(market.main_of("ru")) == STOP + rolls * GAP
    assert (+market.held, seen["ru"]) == ({}, (0, 1_000))


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("name", ["", "fast"])
def test_a_portfolio_keeps_its_lots_and_variables(name, is_old, tmp_path):
    class Guarded(StrategyTemplate):
        variables = ["entries"]  # noqa: RUF012 (vn.py needs a list)
        entries = 0

        def on_init(self):
            pass

        def on_bars(self, bars):
            pass

        def on_tick(self, tick):
            seen.update(entries=self.entries, ru=self.get_pos("ru.SHFE"), cu=self.get_pos("cu.SHFE"))
            if tick.vt_symbol != "al.SHFE" and not self.get_pos(tick.vt_symbol):
                self.entries += 1
                self.buy(tick.vt_symbol, tick.last_price, 2)

    seen = {}
    market = Products()
    market.start(Guarded, ["ru", "al"], *TICKS, name=name)
    if is_old:
        save_as_in_0_20(market, tmp_path)
    market.rolls["ru"] = 1
    market.start(Guarded, ["cu", "ru"], *TICKS, name=name)
    assert seen == {"entries": 2, "ru": 2, "cu": 2}
    market.rolls["cu"] = 1
    market.start(Guarded, ["ru", "al", "cu"], *TICKS, name=name)
    assert seen == {"entries": 2, "ru": 2, "cu": 2}
    assert +market.held == {(market.main_of(product), "BUY"): 2 for product in ("ru", "cu")}
