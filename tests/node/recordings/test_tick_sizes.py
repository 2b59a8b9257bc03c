"""Reading the prices of products whose tick size or lot size has changed."""

from __future__ import annotations

from decimal import Decimal

import pytest

from node.recordings.errors import RecordingError
from node.recordings.reader import open_recording


def read(folder, symbol, *rows):
    """Read one file of daily bars for each "date price". Return the tick size, the multiplier and the prices."""
    paths = [folder / f"{number}.csv" for number in range(len(rows))]
    for path, row in zip(paths, rows, strict=True):
        day, price = row.split()
        path.write_text(f"symbol,date,open,high,low,close,volume\n{symbol},{day},{price},{price},{price},{price},11\n")
    with open_recording(paths) as found:
        (contract,) = {day.contract for day in found.days}
        tick = Decimal(contract.tick_units) / 10_000
        return tick, contract.volume_multiple, [day.close * tick for day in found.days]


@pytest.mark.parametrize(
    ("symbol", "rows", "tick", "multiple"),
    [
        ("lc2601", ["2025-10-20 76020"], "20", 1),
        ("lc2501", ["2024-12-17 76000"], "50", 1),  # the price fits both ticks, so the date decides
        ("lc2501", ["2024-12-18 76000"], "20", 1),
        ("lc2501", ["2024-12-17 76050", "2024-12-18 76020"], "10", 1),
        ("lc2501", ["2024-12-18 76020", "2024-12-17 76050"], "10", 1),
        ("lc2601", ["2025-10-20 76050"], "50", 1),  # recorded on an exchange that still lists the former tick
        ("ec2606", ["2026-05-08 1799.7", "2026-05-11 1799.5"], "0.1", 50),
        ("ec2606", ["2026-05-11 1799.5"], "0.5", 50),
        ("au1912", ["2019-06-03 295.35"], "0.05", 1_000),
        ("au1206", ["2012-03-05 350.31"], "0.01", 1_000),
        ("AU0", ["2012-03-05 350.31", "2015-03-05 250.35", "2020-03-05 350.32"], "0.01", 1_000),
        ("au2006", ["2019-12-09 335.35", "2019-12-10 335.42"], "0.01", 1_000),
        ("TF1503", ["2015-01-05 96.762"], "0.002", 10_000),
        ("TS2312", ["2023-09-01 101.005", "2023-12-01 101.002"], "0.001", 20_000),
        ("fb1905", ["2019-01-07 80.5"], "0.05", 500),
        ("fu1112", ["2011-06-01 4800"], "1", 10),
        ("fu1202", ["2011-06-01 4800"], "1", 50),  # both sizes traded on that day
        ("FU0", ["2010-06-01 4800"], "1", 10),
        ("FU0", ["2013-06-03 4800"], "1", 50),
        ("fu1901", ["2018-07-16 3000"], "1", 10),
        ("pb1209", ["2012-06-01 15000"], "5", 25),
        ("pb1409", ["2014-06-03 14000"], "5", 5),
        ("ru1205", ["2012-01-04 25000"], "5", 5),
        ("ru1209", ["2012-01-04 25000"], "5", 10),
        ("fb2105", ["2021-01-07 1200.5"], "0.5", 10),
    ],
)
def test_a_series_gets_the_terms_of_its_days(tmp_path, symbol, rows, tick, multiple):
    prices = [Decimal(row.split()[1]) for row in sorted(rows)]
    assert read(tmp_path, symbol, *rows) == (Decimal(tick), multiple, prices)


@pytest.mark.parametrize(
    ("rows", "problem"),
    [
        (["2024-12-17 76010"], "76010 is not a multiple of GFEX.lc2501's tick size 50"),
        (["2024-12-17 76050", "2024-12-18 76010"], "76010 is not a multiple of GFEX.lc2501's tick size 20"),
        (["2024-12-18 76020", "2024-12-19 76050"], "76050 is not a multiple of GFEX.lc2501's tick size 20"),
    ],
)
def test_a_refusal_names_the_tick_size_of_the_day(tmp_path, rows, problem):
    with pytest.raises(RecordingError, match=problem):
        read(tmp_path, "lc2501", *rows)
