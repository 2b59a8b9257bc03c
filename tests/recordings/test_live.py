"""Real CTP ticks as a live feed: raw, and through the CTP front of an exchange that plays them."""

from __future__ import annotations

import csv
import lzma
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from node.prices.live.hours import trading_day
from node.prices.live.tracker import Tracker
from node.recordings.columns import CTP_TITLES
from node.recordings.reader import open_recording
from qaexchange.live import LiveTick
from tests.install.test_live import follow_a_playback
from tests.node.prices.live.test_ticks import followed
from tests.recordings.conftest import recording

pytestmark = pytest.mark.integration


def raw_ticks(pattern: str) -> Iterator[LiveTick]:
    for path in sorted(recording("recordings").glob(pattern)):
        with lzma.open(path, "rt", encoding="utf-8-sig") as file:
            yield from map(LiveTick.from_ctp, csv.DictReader(file, CTP_TITLES if "noheader" in pattern else None))


@pytest.mark.parametrize(
    ("pattern", "terms", "day", "volume", "high_low_last", "settlement"),
    [  # computed from the files' text; rubber counts both sides, and has a night
        ("ctp_ru1901_2018100[89]*", ("SHFE.ru1901", 5, 10), 20181009, 740_820, (12_875, 12_315, 12_750), 12_620),
        ("ctp_AP101_*", ("CZCE.AP101", 1, 10), 20200804, 25_053, (7_387, 7_280, 7_362), 7_334),
        ("ctp_noheader_IF1609_*", ("CFFEX.IF1609", 0.2, 300), 20160818, 11_816, (3_369.8, 3_320, 3_336), 3_332),
        ("ctp_noheader_T1612_*", ("CFFEX.T1612", 0.005, 10_000), 20160812, 19_153, (101.61, 101.175, 101.55), 101.56),
    ],
)
def test_raw_rows_give_the_days_volume_range_and_settlement_price(
    pattern: str, terms: tuple, day: int, volume: int, high_low_last: tuple, settlement: float
) -> None:
    tracker, unit = Tracker(*terms, any_time=False), terms[1]
    feed = (tick for tick in raw_ticks(pattern) if trading_day(tick.time_ns) == day)
    trades = [trade for snapshot in followed(tracker, feed) for trade in snapshot.trades]
    assert sum(lots for _, lots, _ in trades) == volume
    assert (max(trades)[0] * unit, min(trades)[0] * unit, trades[-1][0] * unit) == pytest.approx(high_low_last)
    assert tracker.settlement[1] * unit == pytest.approx(settlement)


@pytest.mark.parametrize(
    ("pattern", "terms", "day", "settlement", "differing"),
    [
        # A holiday of 2018 cancelled the night. The reader sees that from the day's volume, but a feed must take the
        # morning for a late start, so its first tick brings totals instead of trades.
        ("ctp_ru1901_20181008*", ("SHFE.ru1901", 5, 10), 20181008, 12_310, [0]),
        ("ctp_ru1901_2018100[89]*", ("SHFE.ru1901", 5, 10), 20181009, 12_620, []),
        ("ctp_ru1901_201810[01][09]*", ("SHFE.ru1901", 5, 10), 20181010, 12_610, []),
        ("ctp_AP010_*", ("CZCE.AP010", 1, 10), 20200804, 7_159, []),
        ("ctp_AP101_*", ("CZCE.AP101", 1, 10), 20200804, 7_334, []),
        ("ctp_noheader_IF1609_*", ("CFFEX.IF1609", 0.2, 300), 20160818, 3_332, []),
        # The reader drops late quotes after the morning's end, so it guesses another side for the next trade.
        ("ctp_noheader_T1612_*", ("CFFEX.T1612", 0.005, 10_000), 20160812, 101.56, [2_910]),
    ],
)
def test_a_feed_and_the_file_reader_give_the_same_trades(
    pattern: str, terms: tuple, day: int, settlement: float, differing: list[int]
) -> None:
    """The reader counts one side of each trade in files from before 2020, which a feed no longer needs."""
    with open_recording(sorted(recording("recordings").glob(pattern))) as files:
        (read,) = (one for one in files.days if one.trading_day == day)
        expected = [one.trades for one in files.snapshots(read) if one.trades]
    sides, tracker = 2 if terms[0].startswith("SHFE") else 1, Tracker(*terms, any_time=False)
    feed = (tick for tick in raw_ticks(pattern) if trading_day(tick.time_ns) == day)
    feed = (replace(tick, volume=tick.volume // sides, turnover=tick.turnover / sides) for tick in feed)
    found = [one.trades for one in followed(tracker, feed) if one.trades]
    assert [place for place, (one, other) in enumerate(zip(found, expected, strict=True)) if one != other] == differing
    assert tracker.settlement[1] == read.settlement == round(settlement / terms[1])


@pytest.mark.parametrize("code", ["AP010", "AP101"])
def test_czce_trades_do_not_depend_on_whether_its_turnover_has_the_multiplier(code: str) -> None:
    def trades(factor: int) -> list:
        feed = (replace(tick, turnover=tick.turnover * factor) for tick in raw_ticks(f"ctp_{code}_*"))
        return [one.trades for one in followed(Tracker(f"CZCE.{code}", 1, 10, any_time=False), feed)]

    assert trades(10) == trades(1)


async def test_a_second_exchange_follows_a_real_opening(tmp_path: Path) -> None:
    path = tmp_path / "rubber.csv"
    with lzma.open(recording("recordings") / "ctp_ru1901_20181008.csv.xz") as file:
        path.write_bytes(b"".join(file.readlines()[:400]))
    await follow_a_playback(tmp_path, path, "SHFE.ru1901", 130)
