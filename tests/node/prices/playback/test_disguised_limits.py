"""A hidden recording that is locked at a price limit."""

import pytest
from msgspec.structs import replace

from node.prices.playback.disguise import Disguise
from node.recordings.bar_paths import snapshots_of
from node.recordings.model import Bar, Contract, Day

MONDAY = Day(contract=Contract("SHFE.rb2405", "rb", 10_000, 10), trading_day=2024_01_08, open=1_950, close=2_000)
BOTH, BIDS, OFFERS = (True, True), (True, False), (False, True)


def sides(prices: list[int], **fields: int) -> list[tuple[bool, bool]]:
    """Return whether Tuesday's made-up book has bids and offers at each of these prices."""
    day = replace(MONDAY, trading_day=2024_01_09, open=prices[0], **fields)
    rows = snapshots_of([Bar(n * 10**9, *[price] * 4, 50) for n, price in enumerate(prices)], 1)
    return [(bool(row.bids), bool(row.asks)) for row in Disguise([MONDAY, day]).snapshots(day, rows)[:-1:2]]


@pytest.mark.parametrize("source", [{"period": 60}, {"quoted": False}])
def test_a_made_up_book_is_locked_at_a_limit_that_the_files_name(source: dict) -> None:
    found = sides([2_099, 2_100, 1_900, 1_901], lower_limit=1_900, upper_limit=2_100, **source)
    assert found == [BOTH, BIDS, OFFERS, BOTH]


@pytest.mark.parametrize("source", [{"period": 60}, {"quoted": False}])
def test_without_named_limits_it_is_locked_at_an_extreme_far_from_the_previous_close(source: dict) -> None:
    assert sides([2_100, 2_099, 2_100, 1_961, 1_960], **source) == [BIDS, BOTH, BIDS, BOTH, OFFERS]


def test_a_recorded_book_stays_as_it_is() -> None:
    assert sides([2_100], lower_limit=1_900, upper_limit=2_100) == [BOTH]


def test_a_day_of_imported_history_is_hidden_but_never_locked() -> None:
    friday = replace(MONDAY, trading_day=2024_01_05, quoted=False, lower_limit=1_900, upper_limit=2_100)
    rows = snapshots_of([Bar(0, *[2_100] * 4, 50)], 1)
    hidden = Disguise([MONDAY]).snapshots(friday, rows)
    assert [(bool(row.bids), bool(row.asks)) for row in hidden[:-1]] == [BOTH, BOTH]
