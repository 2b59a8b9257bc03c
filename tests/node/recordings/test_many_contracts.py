"""Short days are cleaned together, and must not affect each other."""

from __future__ import annotations

import random

import polars as pl

from node.recordings import reader
from node.recordings.reader import open_recording

HEADER = "symbol,date,time,last,volume,turnover,oi,bid1,bid_volume1,ask1,ask_volume1\n"


def faulty_rows(name, tick, multiplier, random):
    """Yield rows around the edge of a session, with repeats, stale volumes, crossed books and missing values."""
    second = random.choice([9 * 3_600 - 62, 10 * 3_600 + 895, 15 * 3_600 - 5])
    total, running, interests = 0, random.random() < 0.7, random.choice([(900, 901), (900, -1, ""), (-2, 0, 3)])
    for _ in range(12):
        second += random.choice([0, 1, 1, 30])
        lots, price = random.randint(0, 4), random.randint(3_000, 3_002) * tick
        total += lots
        volume = lots if not running else total if random.random() < 0.9 else 0
        time = f"{second // 3_600:02}:{second // 60 % 60:02}:{second % 60:02}"
        book = f"{price},{random.randint(0, 3)},{price + random.choice([0, tick, tick, tick])},1"
        trade = f"{price},{volume},{volume * price * multiplier},{random.choice(interests)}"
        yield from [f"{name},20240304,{time},{trade},{book}\n"] * random.choice([1, 1, 1, 2])


def everything(path):
    with open_recording([path]) as found:
        return found.report, found.days, [found.snapshots(day) for day in found.days]


def test_days_read_together_equal_days_read_alone(tmp_path, monkeypatch):
    seeded, path = random.Random(1), tmp_path / "ticks.csv"
    products = ("rb", 1, 10), ("cu", 10, 5), ("m", 1, 10), ("IF", 1, 300)
    days = [list(faulty_rows(f"{code}240{n}", *terms, seeded)) for code, *terms in products for n in (5, 7, 9)]
    path.write_text(HEADER + "".join(row for rows in days for row in rows[:: seeded.choice([1, -1])]))
    together = everything(path)
    monkeypatch.setattr(reader, "BATCH_DAYS", 1)
    assert together == everything(path)
    assert len(together[0].left_out) == 4


def test_more_contracts_need_no_more_queries(tmp_path, monkeypatch):
    queries, path = [], tmp_path / "ticks.csv"
    for name in ("select", "with_columns", "filter"):
        method = getattr(pl.DataFrame, name)
        monkeypatch.setattr(pl.DataFrame, name, lambda *a, run=method, **k: queries.append(run) or run(*a, **k))
    counts = []
    for contracts in (2, 40):
        rows = (f"rb{25 + n}05,20240304,09:00:01,3000,1,30000,9,2999,1,3001,1\n" for n in range(contracts))
        path.write_text(HEADER + "".join(rows))
        queries.clear()
        assert len(everything(path)[1]) == contracts
        counts.append(len(queries))
    assert 0 < counts[1] < counts[0] + 10
