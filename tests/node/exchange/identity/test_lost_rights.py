"""A user without a trading role opens nothing, and a deleted user's name leaves every contest."""

import pytest

from node.exchange import commands, rejects
from node.exchange.admin.contests import Status
from node.exchange.events import CommandRejected
from node.exchange.types import Offset, Role, UserStatus
from tests.node.exchange.driver import BUY, SELL, YUAN, Driver, copper

COPPER = "SHFE.cu2701"


def code(events):
    """Return the code of a rejection, or 0."""
    return events[0].code if isinstance(events[0], CommandRejected) else 0


def trade(exchange, buyer, seller, ticks):
    for account_id, direction in (buyer, BUY), (seller, SELL):
        assert not code(exchange.do(commands.PlaceOrder(account_id, COPPER, direction, 0, 1, 0, ticks)))


def with_orders(level):
    """Return an exchange, and an account that holds one lot and has an opening and a closing order."""
    exchange = Driver(copper(), level=level)
    exchange.begin_day()
    hers = exchange.account()
    trade(exchange, hers, exchange.account(), 7_000)
    exchange.do(commands.PlaceOrder(hers, COPPER, BUY, Offset.OPEN, 1, 0, 6_900))
    exchange.do(commands.PlaceOrder(hers, COPPER, SELL, Offset.CLOSETODAY, 1, 0, 7_100))
    return exchange, exchange.machine.accounts[hers]


def offsets(account):
    return [order.offset for order in account.live.values()]


@pytest.mark.parametrize("role", Role)
def test_only_traders_and_administrators_keep_opening(role):
    exchange, account = with_orders(13)
    exchange.do(commands.SetRoles(account.user.user_id, int(role)))
    kept = offsets(account)
    late = exchange.do(commands.PlaceOrder(account.account_id, COPPER, BUY, Offset.OPEN, 1, 0, 6_900))
    if role in (Role.TRADER, Role.ADMIN):
        assert (kept, code(late)) == ([Offset.OPEN, Offset.CLOSETODAY], 0)
    else:
        assert (kept, code(late)) == ([Offset.CLOSETODAY], rejects.USER_FROZEN.code)


def test_the_upgrade_cancels_the_opening_orders_of_former_traders():
    exchange, account = with_orders(12)
    exchange.do(commands.SetRoles(account.user.user_id, int(Role.READ_ONLY)))
    exchange.let_pass(1)
    assert offsets(account) == [Offset.OPEN, Offset.CLOSETODAY]
    exchange.do(commands.RaiseRules(13))
    exchange.let_pass(1)
    assert offsets(account) == [Offset.CLOSETODAY]


def open_contest(level):
    """Return an exchange, its running contest, and the command that deletes the entrant Ada."""
    exchange = Driver(copper(), level=level)
    exchange.begin_day()
    ada, bob = (exchange.do(commands.RegisterUser(name, "hash"))[0].user_id for name in ("a", "b"))
    exchange.do(commands.CreateContest(name="cup", capital_units=10**6 * YUAN, by=bob))
    exchange.do(commands.AddEntrant(1, ada, "Ada", "007"))
    exchange.do(commands.AddEntrant(1, bob, "Bob", "008"))
    exchange.do(commands.SetContestStatus(contest_id=1, round=1, status=Status.OPEN))
    return exchange, exchange.machine.contests.by_id[1], commands.SetUserStatus(ada, UserStatus.DELETED)


def names(contest):
    return [(row.name, row.student_number, row.disqualified) for row in contest.result(1)]


def test_an_entrant_is_deleted_after_the_round_and_misses_the_next():
    exchange, contest, delete = open_contest(13)
    hers, his = (entrant.account for entrant in contest.entrants.values())
    trade(exchange, hers.account_id, his.account_id, 7_000)
    assert code(exchange.do(delete)) == rejects.ACCOUNT_NOT_EMPTY.code
    exchange.do(commands.DisqualifyEntrant(1, 1, delete.user_id, "Ada copied"))
    exchange.do(commands.SetContestStatus(contest_id=1, round=1, status=Status.FINISHED))
    scores = [row.score for row in contest.result(1)]

    assert not code(exchange.do(delete))
    assert names(contest) == [("—", "", "—"), ("Bob", "008", "")]
    exchange.do(commands.DisqualifyEntrant(1, 1, delete.user_id, ""))  # rewrites her row
    assert names(contest)[0] == ("—", "", "")

    exchange.do(commands.ResetContest(1, 1))
    assert list(contest.entrants) == [his.user.user_id]
    assert [row.score for row in contest.result(1)] == scores
    for _ in range(2):
        exchange.let_pass(60)
        exchange.settle()
    assert hers.closed


def test_the_upgrade_erases_the_names_of_users_deleted_before():
    exchange, contest, delete = open_contest(12)
    exchange.do(commands.SetContestStatus(contest_id=1, round=1, status=Status.FINISHED))
    assert code(exchange.do(delete)) == rejects.ACCOUNT_NOT_EMPTY.code
    exchange.do(commands.ResetContest(1, 1))
    exchange.do(commands.RemoveEntrant(1, delete.user_id))
    assert not code(exchange.do(delete))
    assert names(contest)[0] == ("Ada", "007", "")
    exchange.do(commands.RaiseRules(13))
    assert names(contest) == [("—", "", ""), ("Bob", "008", "")]
