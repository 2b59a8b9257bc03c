"""A contract's old book does not stay while other contracts show where it will go."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.prices.playback.resolution import playable
from node.recordings.reader import open_recording
from tests.node.prices.playback import ticks


@pytest.mark.parametrize(
    ("months", "blind", "emptied"), [(2, True, [[41], [11]]), (2, False, [[], []]), (1, True, [[]])]
)
def test_a_book_is_emptied_when_its_ticks_stop(tmp_path: Path, months: int, blind: bool, emptied: list) -> None:
    with_gap = ticks.day_rows("20210310", "20210309", 14_000, 14_015)
    cut_short = ticks.day_rows("20210310", "20210309", 14_000, 14_015, code="ru2109")[:11]
    with open_recording([ticks.write(tmp_path / "rubber.csv", *[with_gap, cut_short][:months])]) as recording:
        days, snapshots, _ = playable(recording, blind=blind)
        assert [[place for place, one in enumerate(snapshots(day)) if not one.bids] for day in days] == emptied


def test_quotes_that_give_no_bars_are_reported_as_left_out(tmp_path: Path) -> None:
    (tmp_path / "ru2109.csv").write_text("date,open,high,low,close,volume\n2021-03-09,14000,14050,13990,14045,9\n")
    (tmp_path / "ru2105.csv").write_text(
        "date,time,bid1,bid_volume1,ask1,ask_volume1,last\n20210309,09:00:01,14000,1,14005,1,14000\n"
    )
    with open_recording([tmp_path]) as recording:
        days, snapshots, notes = playable(recording)
        assert snapshots(days[0]) == []
    assert notes == ["Warning: SHFE.ru2105 has no trades to make bars of, so only --mixed plays it."]
