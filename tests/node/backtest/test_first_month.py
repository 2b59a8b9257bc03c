"""A product starts in the month that was its main contract then, as far as the files show that by their first rows."""

import polars as pl
import pytest

from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest

NEAR, FAR = "SHFE.rb2409", "SHFE.rb2501"


def market(kind, days):
    """Each day lists its minutes, each with the open interest and the volume of the near and of the far month."""
    rows = []
    for number, minutes in enumerate(days):
        for place, month in enumerate((NEAR, FAR)):
            total = 0
            for minute, figures in enumerate(minutes):
                interest, volume = figures[place]
                total += volume
                row = {"symbol": month, "datetime": f"2024-08-{12 + number} 09:0{minute + 1}:00"}
                row["open_interest"] = interest
                if kind == "bars":
                    row |= {"open": 3_000, "high": 3_002, "low": 2_998, "close": 3_000, "volume": volume}
                else:
                    row |= {"last": 3_000, "volume": total, "bid1": 3_000, "ask1": 3_001}
                    row |= {"bid_volume1": 9, "ask_volume1": 9}
                rows.append(row)
    return pl.DataFrame(rows)


def mains(rows, start=0):
    """Return the main contract of each day."""
    seen = {}

    class Reader(Strategy):
        instruments = ("rb",)

        def on_tick(self, tick):
            seen[tick.time.day] = self.main_contract("rb")

    backtest(Reader, Data(play=rows, start=start, options=ReadOptions(stamped="end")))
    return list(seen.values())


NEAR_LEADS = (900, 90), (100, 10)
FAR_LEADS = (100, 10), (900, 90)
FAR_IS_HELD_MORE = (490, 90), (510, 10)


@pytest.mark.parametrize("kind", ["bars", "ticks"])
@pytest.mark.parametrize(
    ("minutes", "expected"),
    [
        ([FAR_LEADS] * 3, [FAR, FAR]),
        ([NEAR_LEADS] * 3, [NEAR, NEAR]),
        ([NEAR_LEADS, FAR_LEADS, FAR_LEADS], [NEAR, FAR]),
    ],
)
def test_the_first_rows_choose_the_month(kind, minutes, expected):
    assert mains(market(kind, [minutes, minutes[-1:] * 3])) == expected


@pytest.mark.parametrize("kind", ["bars", "ticks"])
@pytest.mark.parametrize("start", [13, 14, 15, 16])
def test_a_later_start_has_the_months_of_the_whole_test(kind, start):
    days = [NEAR_LEADS, FAR_IS_HELD_MORE, FAR_LEADS, NEAR_LEADS, FAR_LEADS]
    rows = market(kind, [[figures] * 3 for figures in days])
    whole = [NEAR, NEAR, NEAR, FAR, FAR]
    assert mains(rows) == whole
    assert mains(rows, f"2024-08-{start}") == whole[start - 12 :]
