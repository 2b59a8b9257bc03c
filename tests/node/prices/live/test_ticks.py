"""Raw CTP ticks become the snapshots that the file readers make of the same rows."""

from __future__ import annotations

import csv
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import datetime
from pathlib import Path

import pytest
from msgspec.structs import replace

from node.exchange.markets.snapshot_orders import TRADES_MAX
from node.prices.live.recorder import Recorder
from node.prices.live.tracker import Tracker, Unusable
from node.recordings.reader import open_recording
from qaexchange.bodies.admin.live import LiveDay, LiveSnapshot
from qaexchange.live import LiveTick
from tests.node.prices.playback import ticks
from tests.node.prices.playback.ticks import RUBBER


def at(text: str) -> int:
    return int(datetime.fromisoformat(f"{text}+08:00").timestamp() * 1_000) * 10**6


def rubber() -> Tracker:
    return Tracker(RUBBER, 5, 10, any_time=False)


def followed(tracker: Tracker, feed: Iterable[LiveTick], now_ns: int = 0) -> Iterator[LiveSnapshot]:
    """Yield the snapshots of ticks that arrive on time, or all at `now_ns`."""
    for tick in feed:
        tracker.accept(tick, now_ns or tick.time_ns)
        while tracker.waiting:
            pending, snapshot = tracker.take()
            yield snapshot
            tracker.played(pending)


def read(path: Path) -> list[tuple]:
    with open_recording([path]) as recording:
        return [(one.bids, one.asks, one.trades) for day in recording.days for one in recording.snapshots(day)]


def test_followed_and_saved_ticks_equal_the_files(tmp_path: Path) -> None:
    days = (
        ticks.day_rows("20210312", "20210311", 14_000, 14_015),
        ticks.day_rows("20210315", "20210312", 14_015, 14_020),
    )
    path = ticks.write(tmp_path / "raw.csv", *days)
    feed, tracker = [LiveTick.from_ctp(row) for row in csv.DictReader(path.read_text().splitlines())], rubber()
    assert [(one.bids, one.asks, one.trades) for one in followed(tracker, feed)] == read(path)
    for part in (feed[:100], feed[100:]):  # the follower is restarted
        recorder = Recorder(tmp_path / "saved")
        for tick in part:
            recorder.write(RUBBER, tick)
        recorder.close()
    assert read(tmp_path / "saved") == read(path)
    with open_recording([tmp_path / "saved"]) as recording:
        prices = [(day.trading_day, day.upper_limit * 5, day.settlement * 5) for day in recording.days]
    assert prices == [(20210312, 14_880, 14_015), (20210315, 14_895, 14_020)]


@pytest.mark.parametrize(
    ("code", "trading_day", "action_day", "time"),
    [
        ("rb2105", "20210315", "20210312", "2021-03-12 21:00:01"),
        ("au2106", "20210315", "20210313", "2021-03-13 01:00:01"),
        ("m2105", "20210315", "20210315", "2021-03-12 21:00:01"),
        ("m2105", "20210315", "20210312", "2021-03-12 21:00:01"),
        ("m2105", "20210315", "20210315", "2021-03-15 09:00:01"),
        ("TA105", "20210312", "20210312", "2021-03-12 21:00:01"),
        ("TA105", "20210312", "", "2021-03-12 21:00:01"),
        ("au2106", "20210315", "", "2021-03-13 01:00:01"),
        ("au2106", "20210316", "20210316", "2021-03-16 01:00:01"),
    ],
)
def test_each_exchange_dates_its_nights_in_its_own_way(code: str, trading_day: str, action_day: str, time: str) -> None:
    fields = {"InstrumentID": code, "TradingDay": trading_day, "ActionDay": action_day, "UpdateTime": time[11:]}
    assert LiveTick.from_ctp(fields | {"UpdateMillisec": 500}).time_ns == at(f"{time}.5")


def tick(time: str, volume: int = 500, **changes: object) -> LiveTick:
    return replace(LiveTick("ru2105", at(f"2021-03-{time}"), 14_000, volume, [(13_995, 3)], [(14_000, 4)]), **changes)


@pytest.mark.parametrize(
    ("stamped", "arrives"),
    [
        ("10 14:59:59", "10 20:50:00"),  # the last tick of the day, sent again at a login
        ("11 14:59:59", "11 09:00:00"),  # yesterday's, with today's date
        ("10 19:22:55", "10 21:00:00"),  # a system that starts its day
        ("10 11:29:59", "10 12:30:00"),
    ],
)
def test_a_stale_first_tick_is_not_played(stamped: str, arrives: str) -> None:
    assert not list(followed(rubber(), [tick(stamped)], at(f"2021-03-{arrives}")))


def test_a_late_start_trades_one_lot_and_wrong_ticks_hide_nothing() -> None:
    feed = [
        tick("10 10:00:00", asks=[(sys.float_info.max, 0)], bids=[(13_995, 3), (float("nan"), 1), (13_985, 1)]),
        tick("10 10:00:01", 502, bids=[(14_000, 1)]),  # crossed
        tick("10 10:00:02", 499),
        tick("10 10:00:03", 503, last=sys.float_info.max),
        tick("10 10:00:04", 504),
        *(tick(f"10 10:00:0{n}", 100 + n) for n in range(5, 9)),  # so the volume of 504 was wrong
    ]
    first, *others = followed(rubber(), feed)
    assert (first.bids, first.asks, first.trades) == ([(2_799, 3)], [], [(2_800, 1, 1)])
    assert [sum(lots for _, lots, _ in one.trades) for one in others] == [4, 0, 1]
    with pytest.raises(Unusable, match="14001 is not a multiple of the contract's tick, 5"):
        rubber().accept(tick("10 10:00:00", last=14_001), at("2021-03-10 10:00:00"))


def soda_ash(clock: str, volume: int, **changes: object) -> LiveTick:
    """Return a tick at 1520 to 1521 on a day whose average is 1480."""
    fields = {
        "InstrumentID": "SA105", "TradingDay": "20210310", "ActionDay": "20210310", "UpdateTime": clock,
        "LastPrice": 1520, "Volume": volume, "Turnover": 1480 * volume * 20, "OpenPrice": 1460, "HighestPrice": 1530,
        "LowestPrice": 1450, "BidPrice1": 1520, "BidVolume1": 3, "AskPrice1": 1521, "AskVolume1": 3, "ClosePrice": 0,
    }  # fmt: skip
    return LiveTick.from_ctp(fields | changes)


@pytest.mark.parametrize("name", ["CZCE.SA105", "DCE.m2105"])
def test_a_turnover_that_gives_the_days_average_is_ignored(name: str) -> None:
    feed = [soda_ash(f"10:00:0{n}", 4_000 + 40 * n) for n in range(3)]
    _, *others = followed(Tracker(name, 1, 20, any_time=False), feed)
    assert [one.trades for one in others] == [[(1520, 40, -1)]] * 2


@pytest.mark.parametrize("turnover", [1480 * 4_000 * 20, 1480 * 4_000], ids=["with the multiplier", "without"])
def test_a_late_start_brings_the_days_totals(turnover: int) -> None:
    feed = [soda_ash("10:00:00", 4_000, Turnover=turnover), soda_ash("10:00:01", 4_001)]
    first, second = followed(Tracker("CZCE.SA105", 1, 20, any_time=False), feed)
    assert first.earlier == LiveDay(3_999, 1480 * 4_000 - 1520, 1460, 1530, 1450) and second.earlier is None


def test_only_the_closing_row_gives_the_settlement_price() -> None:
    tracker, prices = Tracker("CZCE.SA105", 1, 20, any_time=False), []
    for clock, close, settlement in (("14:50:00", 0, 1465), ("14:59:59", 0, 1465), ("14:59:59", 1520, 1480)):
        list(followed(tracker, [soda_ash(clock, 4_000, ClosePrice=close, SettlementPrice=settlement)]))
        prices.append(tracker.settlement[1])
    assert prices == [0, 0, 1480]


def lots_by_price(trades: list[tuple[int, int, int]]) -> Counter:
    return sum((Counter({(price, direction): lots}) for price, lots, direction in trades), Counter())


def test_late_ticks_share_snapshots_that_keep_every_trade(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = ticks.write(tmp_path / "raw.csv", ticks.day_rows("20210312", "20210311", 14_000, 14_015))
    feed = [LiveTick.from_ctp(row) for row in csv.DictReader(path.read_text().splitlines())]
    on_time, tracker, merged = list(followed(rubber(), feed)), rubber(), []
    monkeypatch.setattr("node.prices.live.tracker.MERGE_AFTER_S", 0)
    for count, one in enumerate(feed, 1):
        tracker.accept(one, one.time_ns)
        while tracker.waiting and (count % 100 == 0 or count == len(feed)):
            pending, snapshot = tracker.take()
            merged.append(snapshot)
            tracker.played(pending)
    ours, all_trades = ([trade for one in side for trade in one.trades] for side in (merged, on_time))
    assert lots_by_price(ours) == lots_by_price(all_trades) and (ours[0], ours[-1]) == (all_trades[0], all_trades[-1])
    assert len(merged) < len(on_time) / 10 and max(len(one.trades) for one in merged) <= TRADES_MAX
    assert (merged[-1].bids, merged[-1].asks) == (on_time[-1].bids, on_time[-1].asks)


def test_an_auction_that_was_not_played_leads_the_next_snapshot() -> None:
    tracker = rubber()
    auction = tick("09 20:59:00", 800, open=14_000)
    tracker.accept(auction, auction.time_ns)
    tracker.waiting.clear()
    (snapshot,) = followed(tracker, [tick("09 21:00:00", 850, last=13_995, open=14_000)])
    assert [trade[:2] for trade in snapshot.trades] == [(2_800, 800), (2_799, 50)]


def test_a_tick_takes_none_for_a_price_and_a_float_for_its_time() -> None:
    one = LiveTick("ru2105", 1.6e18, 14_000, 5, [], [], settlement=None)
    assert (one.settlement, repr(one.time_ns)) == (0, "1600000000000000000")
