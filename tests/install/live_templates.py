"""What a template gets from a scripted exchange. `test_vnpy.py` runs this file with vn.py installed."""

import pytest
from vnpy.trader.constant import Interval
from vnpy_ctastrategy import BarGenerator, CtaTemplate

from qaexchange.strategy import live
from tests.api.client.test_live_bars import NAME, Closed

MINUTES = ["old 08 14:58", "new 08 14:59"]
DAYS = ["old 07 00:00", "new 08 00:00"]


@pytest.mark.parametrize(
    ("takes_ticks", "interval", "period", "expected", "warns"),
    [
        (False, Interval.MINUTE, None, MINUTES, False),
        (False, Interval.DAILY, None, ["old 07 00:00", "old 08 00:00", "new 08 14:59"], True),
        (False, Interval.DAILY, "1d", DAYS, False),
        (True, Interval.MINUTE, "1d", DAYS, True),
        (True, Interval.MINUTE, "1m", MINUTES, False),
        (True, Interval.MINUTE, None, [*MINUTES, "tick", "new 11 13:33", "tick"], False),
    ],
)
def test_a_template_that_starts_in_a_break(
    takes_ticks, interval, period, expected, warns, tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    seen = []

    class OnlyBars(CtaTemplate):
        def on_init(self):
            self.generator = BarGenerator(self.on_bar)
            self.load_bar(10, interval)

        def on_bar(self, bar):
            seen.append(f"{'new' if self.trading else 'old'} {bar.datetime:%d %H:%M}")

    class FromTicks(OnlyBars):
        def on_tick(self, tick):
            self.generator.update_tick(tick)
            seen.append("tick")

    client = Closed({"1m": ["08 14:58", "08 14:59"], "1d": ["07 00:00", "08 00:00"]})
    live.run(FromTicks if takes_ticks else OnlyBars, client, instruments=[NAME], step=1, period=period)
    assert seen == expected
    printed = capsys.readouterr().out
    assert ("warning" in printed) == warns
    assert ("gets ticks" in printed) == ("tick" in expected)
