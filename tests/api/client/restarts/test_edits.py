"""Which idle run a start takes over when its instruments differ. `test_search.py` covers plain additions."""

import json

import pytest

from qaexchange.strategy import StrategyError, stop_file
from tests.api.client.restarts.market import GAP, Products
from tests.api.client.test_saved_stops import placing

STOP = 900
RU, CU = "SHFE.ru2101", "SHFE.cu2101"


def buying(*names):
    def on_start(self):
        for name in names:
            self.submit(name, "BUY", "OPEN", 2)
            self.submit_stop(name, "SELL", "CLOSE", 2, STOP)

    return placing(on_start=on_start)


def restored(market, *instruments, **options):
    """Run for a few ticks, and return the contract and price of each order at the start."""
    seen = []
    kind = placing(on_start=lambda self: seen.extend((order.instrument_id, order.price) for order in self.orders()))
    market.start(kind, instruments, *[id] * 3, **options)
    return sorted(seen)


def files(market):
    return sorted(stop_file.folder().glob(f"Guarded-A1-{market.user.created_at_ns:x}-*.json"))


def as_in_0_20(market):
    for path in files(market):
        saved = json.loads(path.read_bytes())
        del saved["instruments"], saved["mains"], saved["staying"]
        path.write_text(json.dumps(saved))


@pytest.mark.parametrize("name", ["", "fast"])
@pytest.mark.parametrize("traded", ["ru", RU])
def test_an_added_product_takes_over_a_file_of_release_0_20(name, traded, capsys):
    market = Products()
    market.start(buying(traded), [traded], name=name)
    as_in_0_20(market)
    assert restored(market, "cu", traded, name=name) == [(RU, STOP)]
    assert len(files(market)) == 1
    assert "warning" not in capsys.readouterr().out


def test_an_added_product_owns_the_orders_that_a_killed_run_of_0_20_has_left():
    market = Products()
    market.start(placing(on_start=lambda self: self.submit("ru", "BUY", "OPEN", 1, 5)), ["ru"], Products.kill)
    as_in_0_20(market)
    assert restored(market, "ru", "cu") == [(RU, 5)]
    assert market.orders().items == []


def test_runs_on_different_instruments_stay_separate_and_cannot_be_merged():
    market = Products()
    market.start(buying("ru"), ["ru"])
    market.start(buying("cu"), ["cu"])
    with pytest.raises(StrategyError, match=r"several idle runs .* in SHFE\.(ru|cu) .*; in SHFE\.(ru|cu) "):
        restored(market, "ru", "cu")
    assert restored(market, "SHFE.al2101") == []
    assert restored(market, "ru") == [(RU, STOP)]
    assert restored(market, "cu") == [(CU, STOP)]


def test_a_run_without_lots_does_not_make_a_start_ambiguous():
    market = Products()
    market.start(buying("ru"), ["ru"], name="fast")
    market.start(buying(), ["cu"], name="fast")
    assert restored(market, "ru", "cu", name="fast") == [(RU, STOP)]
    assert restored(market, "cu", "ru", "al", name="other") == []


@pytest.mark.parametrize("instruments", [["ru"], ["ru", "SHFE.cu2102"]])
def test_a_start_that_would_drop_a_stop_is_refused_until_its_lots_are_closed(instruments):
    market = Products()
    market.start(buying("ru", "cu"), ["ru", "cu"])
    saved = [path.read_bytes() for path in files(market)]
    with pytest.raises(StrategyError, match=f"would drop the stop SELL 2 {CU} at {STOP}"):
        restored(market, *instruments)
    assert [path.read_bytes() for path in files(market)] == saved
    market.start(placing(on_start=lambda self: self.submit("cu", "SELL", "CLOSE", 2)), ["cu"], name="other")
    assert restored(market, *instruments) == [(RU, STOP)]


def test_a_month_in_place_of_its_product_keeps_the_stop_and_stops_rolling():
    market = Products()
    market.start(buying("ru"), ["ru"])
    market.rolls["ru"] = 1
    assert restored(market, RU) == [(RU, STOP)]
    assert +market.held == {(RU, "BUY"): 2}


@pytest.mark.parametrize("traded", ["ru", RU])
@pytest.mark.parametrize("rolls", [1, 2])
def test_a_product_rolls_the_lots_and_the_stop_after_any_number_of_missed_rolls(traded, rolls):
    market = Products()
    market.start(buying(traded), [traded])
    market.rolls["ru"] = rolls
    assert restored(market, "ru") == [(market.main_of("ru"), STOP + rolls * GAP)]
    assert +market.held == {(market.main_of("ru"), "BUY"): 2}


def test_a_running_run_is_not_taken_over(monkeypatch):
    def start_others(_):
        with pytest.raises(StrategyError, match="already running"):
            restored(market, "ru", "cu")
        assert restored(market, "ru", "cu", name="new") == []

    monkeypatch.setattr(stop_file, "HANDOVER_S", 0)
    market = Products()
    market.start(buying("ru"), ["ru"], start_others)
    assert restored(market, "ru") == [(RU, STOP)]


def test_a_names_first_start_may_add_a_product():
    market = Products()
    market.start(buying("ru"), ["ru"])
    assert restored(market, "ru", "cu", name="edited", parameters={"risk": 2}) == []
    assert restored(market, "ru", "cu", name="new") == [(RU, STOP)]
    assert restored(market, "ru") == []


@pytest.mark.parametrize("own_side", ["BUY", "SELL"])
@pytest.mark.parametrize("killed_at", ["CLOSE", "OPEN"])
def test_an_interrupted_roll_does_not_count_the_lots_of_a_named_month(own_side, killed_at, capsys):
    def on_start(self):
        self.submit("ru", "BUY", "OPEN", 2)
        self.submit(RU, own_side, "OPEN", 3)

    def submit(new):
        return market.kill() if new.offset.startswith(killed_at) else Products.submit(market, new)

    market = Products()
    market.rolls["ru"] = 1
    market.start(placing(on_start=on_start), ["ru", RU], id)
    market.rolls["ru"] = 2
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(market, "submit", submit)
        market.start(buying(), ["ru", RU], *[id] * 3)
    assert market.held[market.main_of("ru"), "BUY"] == 0
    restored(market, "ru", RU)
    assert +market.held == {(market.main_of("ru"), "BUY"): 2, (RU, own_side): 3}
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize("killed_at", ["CLOSE", "OPEN"])
def test_an_interrupted_roll_out_of_a_named_month_keeps_its_lots(killed_at, capsys):
    def submit(new):
        return market.kill() if new.offset.startswith(killed_at) else Products.submit(market, new)

    market = Products()
    market.start(buying("ru"), ["ru", RU], id)
    market.rolls["ru"] = 1
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(market, "submit", submit)
        market.start(buying(), ["ru", RU], *[id] * 3)
    assert market.held[market.main_of("ru"), "BUY"] == 0
    assert restored(market, "ru", RU) == [(market.main_of("ru"), STOP + GAP)]
    assert +market.held == {(market.main_of("ru"), "BUY"): 2}
    assert "warning" not in capsys.readouterr().out


def test_a_products_position_leaves_out_the_lots_that_stay_in_a_named_month():
    def on_tick(self, tick):
        if market.held["SHFE.ru2102", "BUY"] and tick.instrument_id == RU and not self.position(RU):
            self.submit(RU, "SELL", "OPEN", 3)
        positions.append(self.position("ru"))

    positions = []
    market = Products()
    market.start(buying("ru"), ["ru", RU], id)
    market.start(placing(on_tick=on_tick), ["ru", RU], lambda _: market.rolls.update(ru=1), *[id] * 5)
    market.start(placing(on_tick=on_tick), ["ru", RU], id)
    assert +market.held == {(market.main_of("ru"), "BUY"): 2, (RU, "SELL"): 3}
    assert set(positions) == {2}


def test_an_interrupted_roll_leaves_a_named_months_stop_with_its_lots():
    def on_order(self, order):
        if order.status == "Filled" and order.offset != "OPEN":
            self.submit(RU, "BUY", "OPEN", 1)
            self.submit_stop(RU, "SELL", "CLOSE", 1, 900)

    def submit(new):
        return Products.submit(market, new) if new.instrument_id == RU else market.kill()

    market = Products()
    market.start(buying("ru"), ["ru", RU], id)
    market.rolls["ru"] = 1
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(market, "submit", submit)
        market.start(placing(on_order=on_order), ["ru", RU], *[id] * 3)
    assert +market.held == {(RU, "BUY"): 1}
    assert sorted(restored(market, "ru", RU)) == [(RU, 900), (market.main_of("ru"), STOP + GAP)]
    assert +market.held == {(market.main_of("ru"), "BUY"): 2, (RU, "BUY"): 1}
