"""While a roll waits, a closing stop protects the lots in the old month, on bars and on ticks."""

import pytest

from qaexchange.backtest import backtest
from tests.node.backtest.test_bar_fills import frame
from tests.node.backtest.test_rolls import START, Protected, locked, tick_file, trades

CALM = (3500, 3510, 3490, 3500)


class Repeating(Protected):
    def on_bar(self, bar):
        if self.position("rb"):
            self.target("rb", 2)


def with_old_bars(data, *bars):
    """Replace the old month's bars from the day of the roll on."""
    return data | {"rb2409": frame(*[CALM] * 3, *bars, *[CALM] * (5 - len(bars)), start=START, oi=10_001)}


def test_a_stop_closes_the_old_month_while_the_new_one_is_locked():
    data = with_old_bars(locked("new", (4050, 4250)), (3500, 3510, 3440, 3500))
    assert trades(backtest(Protected, data))[1:] == [(13, "2409", -2, 3450)]


def test_lots_whose_stop_is_not_reached_roll_later():
    data = with_old_bars(locked("new", (4050, 4250)), (3500, 3510, 3451, 3500))
    assert [one[1:3] for one in trades(backtest(Protected, data))[1:]] == [("2409", -2), ("2410", 2)]


@pytest.mark.parametrize("kind", [Protected, Repeating])
def test_a_stop_acts_before_the_roll_when_the_old_month_unlocks(kind):
    data = with_old_bars(locked(), (3300,) * 4, (3300, 3310, 3290, 3300))
    assert [one[1:] for one in trades(backtest(kind, data))[1:]] == [("2409", -2, 3300)]


@pytest.mark.parametrize("lacks", ["ticks", "asks"])
def test_on_ticks_a_stop_closes_the_old_month_while_the_new_one_cannot_be_bought(tmp_path, lacks):
    path = tick_file(tmp_path / "a.csv")
    lines = []
    for line in path.read_text().splitlines():
        if line.startswith("rb2405,2024-05-13 09:00:30"):
            line = line.replace(",3500,", ",3440,").replace(",3501,", ",3441,")
        if line.startswith("rb2410,2024-05-13"):
            if lacks == "ticks":
                continue
            line = line.replace(",3851,9", ",0,0")
        lines.append(line)
    path.write_text("\n".join(lines))
    assert trades(backtest(Protected, path))[1:] == [(13, "2405", -2, 3440)]


def test_a_stop_cancels_the_exit_that_rests_in_a_named_month_and_closes_its_lots_at_the_same_tick(tmp_path):
    exits = []

    class Beside(Protected):
        instruments = ("rb", "rb2405")

        def on_tick(self, tick):
            if tick.instrument_id.endswith("2405") and f"{tick.time:%d %S}" == "13 20":
                self.submit("rb2405", "BUY", "OPEN", 3)
                exits.append(self.submit("rb", "SELL", "CLOSE", 2, 3_850))

    path = tick_file(tmp_path / "a.csv")
    lines = []
    for line in path.read_text().splitlines():
        if line.startswith("rb2405,2024-05-13 09:00:20"):
            line = line.replace(",3500,9,", ",3500,1,")
        if line.startswith("rb2405,2024-05-13 09:00:30"):
            line = line.replace(",3500,", ",3440,").replace(",3501,", ",3441,")
        if line.startswith("rb2410,2024-05-13"):
            line = line.replace(",3851,9", ",0,0")
        lines.append(line)
    path.write_text("\n".join(lines))
    filled = trades(backtest(Beside, path))
    assert [(order.instrument_id, order.status) for order in exits] == [("SHFE.rb2405", "Cancelled")]
    assert filled[1:] == [(13, "2405", 3, 3501), (13, "2405", -1, 3500), (13, "2405", -1, 3440), (15, "2405", -3, 3500)]


def repeating_in_old_month(lots):
    class Beside(Protected):
        instruments = ("rb", "rb2409")

        def on_bar(self, bar):
            if self.main_contract("rb") == "SHFE.rb2410":
                self.target("rb2409", lots)

    return Beside


@pytest.mark.parametrize("lots", [0, 1, 2])
def test_a_named_months_target_leaves_the_products_lots_until_the_new_month_unlocks(lots):
    filled = trades(backtest(repeating_in_old_month(lots), locked("new", (4050, 4250))))
    bought = [(10, "2409", lots, 3500)] if lots else []
    assert filled[1:] == [*bought, (14, "2409", -2, 3500), (14, "2410", 2, 4250)]


def test_a_named_months_target_keeps_the_lots_that_a_prompt_roll_would_sell():
    filled = trades(backtest(repeating_in_old_month(1), locked()))
    assert filled[1:] == [(10, "2409", -1, 3500), (10, "2410", 2, 3850)]
