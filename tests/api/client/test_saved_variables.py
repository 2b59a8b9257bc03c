"""When a live run saves a template's variables, without vn.py. `vnpy/cta_restarts.py` has real templates."""

import errno
import json
import os
import runpy
import sys
import threading
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

import qaexchange
from qaexchange.strategy import StrategyError, stop_file
from qaexchange.strategy.stop_owner import StopOwner
from tests.api.client.test_live_strategy import NAME, failing
from tests.api.client.test_saved_stops import Market, placing


class Leg(SimpleNamespace):
    __hash__ = object.__hash__
    key = held_in = NAME
    scale = product = None
    scaled_ns = 0
    adapter = SimpleNamespace(adjust="", last_fill=None)

    def holding_month(self):
        return NAME

    def roll_progress(self):
        return 0, 0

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
        variables = module.Variables(self, [Leg(trader=trader, watch=trader.watches[self.instruments[0]])])
        variables.load(lambda values, _: values["pos"])
        vars(self).update({"pos": self.position(self.instruments[0]), "highest": 0} | variables.saved)
        owner = StopOwner(trader, trader.stops)
        owner.save_variables = lambda: variables.save(only_changes=True)
        trader.host.restore_stops(owner)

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
def test_a_start_says_if_a_nonzero_pos_comes_from_the_account(trailing, is_flat, warnings, capsys):
    market = Market()
    if is_flat:
        market.sell(2)
    market.run(trailing)
    market.run(trailing)
    assert capsys.readouterr().out.count("takes the account's position") == warnings


def highest_at_start(market, kind, **options):
    seen = []
    on_start = kind.on_start
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kind, "on_start", lambda self: (on_start(self), seen.append(self.highest)))
        market.run(kind, **options)
    return seen[0]


@pytest.mark.parametrize("name", ["", "fast"])
def test_exchanges_with_the_same_account_id_keep_their_variables_apart(trailing, name):
    live, tested = Market(), Market()
    live.run(trailing, 120, name=name)
    tested.index = 1_000  # so that the time does not rule out the other's file
    assert highest_at_start(tested, trailing, name=name) == 0
    tested.run(trailing, 500, name=name)
    live.index = 2_000
    assert highest_at_start(live, trailing, name=name) == 120


OLD_NAMES = {
    "": "Trailing-A1-SHFE.ru2105-8994be1c.json",
    "fast": "Trailing-A1-SHFE.ru2105-866d5936.json",
}  # as 0.17.0 wrote them


def write_old(folder, name, pos=2):
    path = folder / OLD_NAMES[name]
    saved = {"legs": [{"contract": NAME}], "variables": {"pos": pos, "highest": 130}, "time_ns": 1}
    path.write_text(json.dumps(saved))
    return path


@pytest.mark.parametrize("name", ["", "fast"])
def test_the_file_of_an_earlier_release_is_read_once_and_never_changed(trailing, tmp_path, name, capsys):
    old = write_old(tmp_path, name)
    content = old.read_bytes()
    market = Market()
    assert highest_at_start(market, trailing, name=name) == 130
    market.run(trailing, 140, name=name)
    assert highest_at_start(market, trailing, name=name) == 140
    assert old.read_bytes() == content
    (new,) = set(tmp_path.glob("*.json")) - {old}
    (line,) = [line for line in capsys.readouterr().out.splitlines() if str(old) in line]
    assert f"{new}; to start afresh, delete both" in line


def test_an_old_file_that_does_not_fit_the_account_is_ignored(trailing, tmp_path, capsys):
    old = write_old(tmp_path, "", pos=-2)
    assert highest_at_start(Market(), trailing) == 0
    assert f"ignoring {old}" in capsys.readouterr().out


def test_a_damaged_file_names_the_old_one_too(trailing, tmp_path):
    market = Market()
    market.run(trailing)
    (new,) = tmp_path.glob("*.json")
    new.write_text("{}")
    old = write_old(tmp_path, "")
    with pytest.raises(StrategyError) as raised:
        market.run(trailing)
    assert str(raised.value).endswith(f"to start afresh, delete {new} and {old}")


def test_orders_do_not_wait_for_a_sync_and_the_last_saves_are_synced(trailing, tmp_path, monkeypatch):
    order_sent = threading.Event()
    synced = []

    def fsync(descriptor):
        assert order_sent.wait(60)
        synced.extend(contents_of(descriptor, tmp_path))

    def on_tick(self, tick):
        self.highest = tick.last_price
        self.submit_stop(NAME, "SELL", "CLOSE", 1, tick.last_price - 50)
        self.submit(NAME, "BUY", "OPEN", 1, 5)

    def check(market):
        assert (len(market.resting), synced) == (1, [])
        order_sent.set()

    monkeypatch.setattr(os, "fsync", fsync)
    monkeypatch.setattr(stop_file, "folder", lambda: tmp_path / "stops")
    trailing.on_tick = on_tick
    Market().run(trailing, 120, check, 130)
    variables, stops = sorted(tmp_path.rglob("*.json"), key=lambda path: len(path.parts))
    for path in (variables, stops):
        assert path.read_bytes() in synced


def contents_of(descriptor, folder):
    """Yield the content of an open file, unless it is a folder."""
    for path in folder.rglob("*"):
        with suppress(OSError):
            if os.path.samestat(path.stat(), os.fstat(descriptor)):
                yield path.read_bytes()


@pytest.mark.parametrize(
    "damage",
    [lambda _: b"", lambda data: bytes(len(data)), lambda data: data[:40]],
    ids=["empty", "zeros", "cut"],
)
def test_a_power_cut_loses_only_the_saves_that_were_not_synced(trailing, tmp_path, monkeypatch, damage, capsys):
    synced = []

    def on_tick(self, tick):
        self.highest = tick.last_price
        self.cancel_all()
        self.submit_stop(NAME, "SELL", "CLOSE", 1, tick.last_price - 50)

    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.extend(contents_of(descriptor, tmp_path)))
    monkeypatch.setattr(stop_file, "folder", lambda: tmp_path / "stops")
    trailing.on_tick = on_tick
    market = Market()
    market.run(trailing, 120)
    monkeypatch.setattr(os, "fsync", failing(OSError(errno.EIO, "the power is going")))
    market.run(trailing, 130)
    for path in tmp_path.rglob("*"):
        if path.is_file() and path.read_bytes() not in synced:
            path.write_bytes(damage(path.read_bytes()))
    capsys.readouterr()
    assert highest_at_start(market, trailing) == 120
    printed = capsys.readouterr().out
    assert f"restored the stop SELL 1 {NAME} at 70" in printed
    assert printed.count("is incomplete") == 2


def test_deleting_the_file_starts_afresh_despite_its_synced_copy(trailing, tmp_path):
    market = Market()
    market.run(trailing, 120)
    (path,) = tmp_path.glob("*.json")
    path.unlink()
    assert highest_at_start(market, trailing) == 0


def test_a_run_without_stops_leaves_no_file(tmp_path, monkeypatch):
    monkeypatch.setattr(stop_file, "folder", lambda: tmp_path)
    market = Market()
    market.run(placing((2, 90)))
    market.run(placing(), 90)
    assert list(tmp_path.glob("*Guarded*")) == []


def test_a_failed_sync_warns_once(trailing, monkeypatch, capsys):
    monkeypatch.setattr(os, "fsync", failing(OSError(errno.EIO, "Input/output error")))
    Market().run(trailing, 120, 130)
    assert capsys.readouterr().out.count("warning: cannot sync") == 1


def test_ignored_variables_get_a_warning_with_the_cause(trailing, tmp_path, capsys):
    market = Market()
    market.run(trailing, 120)
    market.sell(1)
    market.run(trailing)
    printed = capsys.readouterr().out
    assert "warning: ignoring" in printed
    assert f"because its saved pos is 2 in {NAME}, but the account holds 1 of those lots" in printed

    for path in tmp_path.glob("*.json"):
        path.write_text(json.dumps(json.loads(path.read_text()) | {"time_ns": 86_400 * 10**9}))
    market.run(trailing)
    assert "because it was saved at 1970-01-02 08:00:00, which is after the market's time" in capsys.readouterr().out
