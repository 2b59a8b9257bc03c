"""The replay checker finds differences, and the account allocator prevents self-trades."""

from __future__ import annotations

import pytest

from node.ops.lobster import BUY, SELL, Cancel, CheckBook, Fill, Level, Place, Reduce
from node.ops.replay.accounts import ACCOUNTS_MAX, AccountAllocator, NoAccountError
from node.ops.replay.checker import DIFFERENCES_MAX, Hit, ReplayChecker

FIRST = Place(1, 1, 11, SELL, 100, 5)
SECOND = Place(2, 2, 12, SELL, 100, 5)
TAKER = Place(3, 3, 0, BUY, 100, 7, True, (Fill(1, 100, 5), Fill(2, 100, 2)))


def checker_with_two_asks() -> ReplayChecker:
    checker = ReplayChecker()
    checker.placed(FIRST, 901, [], 5)
    checker.placed(SECOND, 902, [], 5)
    return checker


def test_equal_fills_and_books_leave_no_difference() -> None:
    checker = checker_with_two_asks()
    checker.placed(TAKER, 903, [Hit(901, 100, 5), Hit(902, 100, 2)], 0)
    checker.check(CheckBook(3, (Level(100, 3),), ()))
    checker.reduced(Reduce(4, 2, volume=4, left=2), 2)
    checker.cancelled(Cancel(5, 2, left=2), 2)
    checker.check(CheckBook(5, (), ()))
    tally = checker.tally
    assert tally.differences == []
    assert (tally.fills, tally.fills_equal, tally.trading_orders_equal, tally.books_equal) == (2, 2, 1, 2)
    assert len(checker.book) == 0


def test_fill_against_the_wrong_order_at_the_same_price_is_a_difference() -> None:
    checker = checker_with_two_asks()
    checker.placed(TAKER, 903, [Hit(902, 100, 5), Hit(901, 100, 2)], 0)
    checker.check(CheckBook(3, (Level(100, 3),), ()))
    assert checker.tally.books_equal == 1, "the levels alone do not show it"
    assert (checker.tally.fills, checker.tally.fills_equal, checker.tally.different) == (2, 0, 1)
    assert "row 3: order 903 traded 5 @ 100 of 902" in checker.tally.differences[0]


def test_missing_fill_extra_remainder_and_wrong_level_are_differences() -> None:
    checker = checker_with_two_asks()
    checker.placed(TAKER, 903, [Hit(901, 100, 5)], 2)
    checker.check(CheckBook(3, (Level(100, 3),), ()))
    assert checker.tally.different == 2
    assert checker.tally.differences[1] == "row 3: the asks are 100 x 5; recorded 100 x 3"


def test_rejected_command_and_impossible_response_are_differences() -> None:
    checker = checker_with_two_asks()
    checker.refused(TAKER, "INSUFFICIENT_FUNDS")
    checker.cancelled(Cancel(5, 1, left=5), 6)
    checker.cancelled(Cancel(6, 9, left=5), 5)
    assert "refused: INSUFFICIENT_FUNDS" in checker.tally.differences[0]
    assert "order 901 has 5 left, not 6" in checker.tally.differences[1]
    assert "order None is not in the book" in checker.tally.differences[3]
    assert (checker.tally.fills, checker.tally.fills_equal) == (2, 0)


def test_all_differences_are_counted_and_the_first_are_kept() -> None:
    checker = ReplayChecker()
    for row in range(DIFFERENCES_MAX + 5):
        checker.check(CheckBook(row, (Level(1, 1),), ()))
    assert checker.tally.different == DIFFERENCES_MAX + 5
    assert len(checker.tally.differences) == DIFFERENCES_MAX


def test_allocator_uses_every_account_and_separates_makers_from_takers() -> None:
    allocator = AccountAllocator(100)
    makers = {allocator.assign(Place(0, n, 0, BUY, 1, 1)) for n in range(200)}
    takers = {allocator.assign(Place(0, n, 0, BUY, 1, 1, True, (Fill(1, 1, 1),))) for n in range(200)}
    posters = {allocator.assign(Place(0, n, 0, BUY, 1, 2, False, (Fill(-1, 1, 1),))) for n in range(200)}
    assert len(makers | takers | posters) == 100
    groups = [{seat.player for seat in seats} for seats in (makers, takers, posters)]
    assert sum(map(len, groups)) == len(set().union(*groups)) == len(allocator.players)


def test_poster_never_hits_its_own_order_and_an_unassignable_order_raises() -> None:
    allocator = AccountAllocator(20)
    owners = [allocator.assign(Place(0, order, 0, BUY, 1, 2, False, (Fill(-1, 1, 1),))).player for order in range(4)]
    assert len(set(owners)) == 4
    hits = tuple(Fill(order, 1, 1) for order in range(3))
    assert allocator.assign(Place(0, 4, 0, SELL, 1, 9, False, hits)).player == owners[3]
    with pytest.raises(
        NoAccountError, match="row 7: no account can place this order without a self-trade: every candidate user"
    ):
        allocator.assign(Place(7, 5, 0, SELL, 1, 9, False, (*hits, Fill(3, 1, 1))))


@pytest.mark.parametrize("accounts", [0, 9, ACCOUNTS_MAX + 1])
def test_invalid_number_of_accounts_is_rejected(accounts: int) -> None:
    with pytest.raises(ValueError, match=f"accounts = {accounts}"):
        AccountAllocator(accounts)


def test_allocator_respects_the_accounts_per_user_limit() -> None:
    allocator = AccountAllocator(10_000)
    assert max(len(player.accounts) for player in allocator.players) <= 1_000
    assert sum(len(player.accounts) for player in allocator.players) == 10_000
