"""When a live run saves a template's variables, without vn.py. `vnpy/cta_restarts.py` has real templates."""

import json
import runpy
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

import qaexchange
from qaexchange.strategy.stop_owner import StopOwner
from tests.api.client.test_live_strategy import NAME
from tests.api.client.test_saved_stops import Market, placing


class Leg(SimpleNamespace):
    __hash__ = object.__hash__
    key = held_in = NAME
    scale = product = None
    scaled_ns = 0
    adapter = SimpleNamespace(adjust="", last_fill=None)

    def holding_month(self):
        return NAME

    def close_gaps(self):
        pass


@pytest.fixture
def trailing(tmp_path, monkeypatch):
    """Return a strategy that keeps its highest price in `Variables`, as a template does."""
    monkeypatch.setitem(sys.modules, "vnpy.trader.utility", SimpleNamespace(get_folder_path=lambda _: tmp_path))
    monkeypatch.setitem(sys.modules, "qaexchange.vnpy.legs", SimpleNamespace(Leg=Leg, Scale=float))
    path = Path(qaexchange.__file__).with_name("vnpy") / "variables.py"
    module = SimpleNamespace(**runpy.run_path(str(path), run_name="saved_variables"))
    monkeypatch.setitem(sys.modules, "saved_variables", module)

    def on_start(self):
        trader = self._trader
        variables = module.Variables(self, [Leg(trader=trader, watch=trader.watches[NAME])])
        variables.load(lambda values, _: values["pos"])
        vars(self).update({"pos": self.position(NAME), "highest": 0} | variables.saved)
        owner = StopOwner(trader, trader.stops)
        owner.save_variables = lambda: variables.save(only_changes=True)
        trader.host.stops.restore(owner)

    def on_tick(self, tick):
        self.highest = max(self.highest, tick.last_price)

    template = {"strategy_name": "Trailing", "variables": ["pos", "highest"]}
    return placing(on_start=on_start, on_tick=on_tick, get_parameters=lambda self: {"risk": self.risk}, **template)


def saved(folder):
    (path,) = folder.glob("*.json")
    return json.loads(path.read_text())["variables"]


def test_a_kill_keeps_the_variables_of_the_start_and_of_the_last_callback(trailing, tmp_path):
    market = Market()
    market.run(trailing, Market.kill, name="fast")
    assert saved(tmp_path) == {"pos": 2, "highest": 0}
    market.buy(5)
    market.run(trailing, 120, 110, Market.kill, name="fast", parameters={"risk": 2})
    assert saved(tmp_path) == {"pos": 2, "highest": 120}


def test_a_saved_variable_does_not_undo_the_edit_of_a_parameter_with_its_name(trailing, tmp_path):
    trailing.variables.append("risk")
    market = Market()
    market.run(trailing, 120, name="fast")
    market.run(trailing, name="fast", parameters={"risk": 2})
    assert saved(tmp_path) == {"pos": 2, "highest": 120, "risk": 2}


@pytest.mark.parametrize(("is_flat", "warnings"), [(False, 1), (True, 0)])
def test_a_start_warns_if_a_nonzero_pos_comes_from_the_account(trailing, is_flat, warnings, capsys):
    market = Market()
    if is_flat:
        market.sell(2)
    market.run(trailing)
    market.run(trailing)
    assert capsys.readouterr().out.count("takes the account's position") == warnings
