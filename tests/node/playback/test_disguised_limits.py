"""A hidden recording that is locked at a price limit."""

import pytest

from node.playback.disguise import Disguise
from node.recordings.model import SELL, Contract, Day, Snapshot


@pytest.mark.parametrize("period", [0, 60])
@pytest.mark.parametrize("limit", [1_900, 2_100])
def test_nobody_can_jump_the_queue_at_a_locked_limit(period: int, limit: int) -> None:
    rebar = Contract("SHFE.rb2405", "rb", 10_000, 10)
    day = Day(contract=rebar, trading_day=2024_01_09, open=2_000, lower_limit=1_900, upper_limit=2_100, period=period)
    locked = ([(limit, 9)], []) if limit == day.upper_limit else ([], [(limit, 9)])
    book = ([(limit, 9)], [(limit + 1, 9)]) if period else locked
    rows = [Snapshot(n, *book, [(limit, 50, SELL)], last=limit, volume=50 * n) for n in (1, 2)]
    first, second = Disguise([day]).snapshots(day, rows)
    assert (first.trades, second.trades, second.volume) == ([(limit, 1, SELL)], [], 1)
    assert (second.bids, second.asks) == locked
