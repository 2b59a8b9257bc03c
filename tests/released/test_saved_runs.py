"""A run takes over the files that runs of 0.19.0 have written. `vnpy/cta_restarts.py` checks those of templates.

The recording has the files of each story, and the ids of the orders that it left. Each story began with two lots.
"""

import json
from pathlib import Path
from types import SimpleNamespace as Body

import pytest

from qaexchange.strategy import StrategyError, run_lock, stop_file
from tests.api.client.test_saved_stops import Market, placing

STORIES = json.loads(Path(__file__).with_name("0.19.0").joinpath("saved-runs.json").read_bytes())


def after(story, folder, monkeypatch):
    """Return the market of a story, and write its files. vn.py's go to `folder`/vntrader."""
    monkeypatch.setattr(stop_file, "folder", lambda: folder / "state/qaexchange/stops")
    for name, text in STORIES[story]["files"].items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    market = Market()
    market.user.created_at_ns = 0x19
    if story == "an edited template":
        market.index += 1  # its first run had a tick
    if story in ("an edit after a close", "an edited template", "a flat template"):
        market.sell(2)
    if story in ("an edit after a close", "an edited template"):
        market.buy(2)
    for key in STORIES[story]["orders"]:
        market.submit(Body(volume=1, price=5, client_order_id=key, direction="BUY", offset="OPEN"))
    market.index = 100
    return market


def restored(market, name="", trade="SHFE.ru2105", **members):
    """Start the recorded class with edited members, and return its stops and orders."""
    seen = []
    recorded = {"share": 0.5, "tag": "7", "late": True}
    kind = placing(on_start=lambda self: seen.extend((o.volume, o.price) for o in self.orders()), **recorded | members)
    market.run(kind, name=name, trade=trade)
    return seen


@pytest.mark.parametrize("edit", [{}, {"risk": 3}, {"risk": 1.5}, {"tag": "8", "late": False}, {"added": 1}])
@pytest.mark.parametrize(("story", "name"), [("one run", ""), ("a named run", "fast")])
def test_a_start_takes_over_the_stops_with_or_without_an_edit(story, name, edit, tmp_path, monkeypatch, capsys):
    market = after(story, tmp_path, monkeypatch)
    assert restored(market, name, **edit) == restored(market, name, risk=9) == [(2, 90)]
    assert len(list(tmp_path.rglob("*.json"))) == 1
    assert "warning" not in capsys.readouterr().out


def test_other_instruments_and_names_take_over_nothing(tmp_path, monkeypatch):
    market = after("one run", tmp_path, monkeypatch)
    assert restored(market, trade="SHFE.ru2109") == restored(market, "slow", risk=2) == []
    assert restored(market) == [(2, 90)]
    assert restored(after("a named run", tmp_path / "named", monkeypatch)) == []


@pytest.mark.parametrize("risk", [1, 2, 3])
def test_a_file_that_an_earlier_edit_has_left_behind_does_not_count(risk, tmp_path, monkeypatch):
    market = after("an edit after a close", tmp_path, monkeypatch)
    assert restored(market, risk=risk) == restored(market, risk=1) == [(2, 80)]


def test_a_start_does_not_guess_between_two_runs(tmp_path, monkeypatch):
    market = after("two runs", tmp_path, monkeypatch)
    with pytest.raises(StrategyError, match=r"several earlier runs .* --set risk=2 .* --set risk=1 "):
        restored(market, risk=3)
    assert restored(market, risk=1) == [(1, 90)]
    with pytest.raises(StrategyError, match="Give this one a --name"):
        restored(market, risk=2)
    assert restored(market, "slow", risk=2) == [(1, 80)]
    assert restored(market, risk=2) == [(1, 90)]


def test_an_edit_owns_the_orders_of_a_killed_run(tmp_path, monkeypatch):
    market = after("a killed bidder", tmp_path, monkeypatch)
    assert restored(market, risk=3) == [(1, 5)]
    assert market.orders().items == []


def test_an_edit_does_not_take_the_file_of_a_run_that_still_runs(tmp_path, monkeypatch):
    market = after("one run", tmp_path, monkeypatch)
    (path,) = tmp_path.rglob("*.json")
    assert run_lock.acquire(path.with_name("lock"), path.name)
    with pytest.raises(StrategyError, match="already running"):
        restored(market, risk=3)
    run_lock.release(path.with_name("lock"), path.name)
    assert restored(market, risk=3) == [(2, 90)]
