"""The greedy-user checker, on histories with one defect each."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from api.rest.limit_list import LIMITS
from chaos.checkers.greedy import AUDIT, DUE, Greedy, undocumented
from chaos.load import greedy
from chaos.records.history import AnyRecord, Done, Greed, Invoke, Refusal, Seen, Served, Taken

FULL = Refusal(2009, "TOO_MANY_ACCOUNTS", 422)
LATER = Refusal(9004, "TOO_MANY_REQUESTS", 429, waits=True)
CLOSED = Refusal(closed=4429)
BEYOND = {bound.name: bound.beyond for bound in LIMITS}
SUBMIT = {"client_order_id": "o1"}


def sound() -> list[AnyRecord]:
    """Return a valid history with two requests before the greedy load and two during it."""
    return [
        Seen(0.5, "n1", term=3),
        Greed(1.0, "without"),
        *asked(1.1, 0),
        *asked(1.2, 1),
        Greed(2.0, "with"),
        Seen(2.1, "n1", term=3),
        *asked(2.2, 2),
        *asked(2.3, 3),
        *(Served(2.5, what) for what in DUE),
        Greed(4.0, "over"),
        Taken(4.0, greedy.ACCOUNTS, 1_000, [(FULL, 8), (LATER, 3)], beyond(greedy.ACCOUNTS)),
        Taken(4.0, greedy.SOCKETS, 20, [(CLOSED, 5)], beyond(greedy.SOCKETS)),
        Seen(5.0, "n1", term=4),  # after the greedy load
    ]


def beyond(what: str) -> list[str]:
    return [BEYOND[name] for name in greedy.MET[what]]


def asked(at_s: float, op: int, **answer: object) -> Iterator[AnyRecord]:
    yield Invoke(at_s, op, "trader 1", "submit", SUBMIT)
    yield Done(at_s, op, **({"outcome": "ok", "log_index": op + 1} | answer))  # type: ignore[arg-type]


def objections(records: list[AnyRecord]) -> list[str]:
    judge = Greedy()
    for line, record in enumerate(records, 1):
        judge.record(line, record)
    judge.finish()
    return [violation.message for violation in judge.violations]


def test_valid_run_passes() -> None:
    assert objections(sound()) == []


def test_run_without_a_greedy_user_is_ignored() -> None:
    assert objections([Seen(0.5, "n1", term=3), *asked(1.0, 0, outcome="unknown"), Seen(2.0, "n1", term=9)]) == []


def unanswered(records: list[AnyRecord]) -> None:
    at = next(at for at, one in enumerate(records) if isinstance(one, Done) and one.op == 2)
    records[at] = Done(2.2, 2, "fail", code=7004)


def test_a_few_timeouts_are_tolerated() -> None:
    records = sound()
    at = records.index(Greed(4.0, "over"))
    records[at:at] = [one for op in range(4, 22) for one in asked(3.0, op)]
    assert objections([*records[:at], *asked(3.0, 30, outcome="unknown"), *records[at:]]) == []


def an_election(records: list[AnyRecord]) -> None:
    records.insert(records.index(Greed(4.0, "over")), Seen(3.0, "n2", term=4))


def no_answer_for_an_administrator(records: list[AnyRecord]) -> None:
    records[records.index(Served(2.5, AUDIT))] = Served(2.5, AUDIT, "9005 SERVICE_UNAVAILABLE")


def nobody_came(records: list[AnyRecord]) -> None:
    records[:] = [one for one in records if not isinstance(one, Served)]


def another_refusal(records: list[AnyRecord]) -> None:
    records.append(Taken(4.0, greedy.ORDERS, 1, [(Refusal(5000, "INTERNAL_ERROR", 500), 2)], beyond(greedy.ORDERS)))


@pytest.mark.parametrize(
    ("spoil", "expected"),
    [
        (unanswered, ["while one user was exhausting every limit, 1 of the other users' 2 requests were answered"]),
        (an_election, ["1 elections"]),
        (no_answer_for_an_administrator, [f"{AUDIT}: 9005"]),
        (nobody_came, [f"{what}: the scenario never made this request" for what in DUE]),
        (another_refusal, ["orders: refused 2 times with 5000 INTERNAL_ERROR"]),
    ],
)
def test_each_defect_is_reported(spoil: Callable[[list[AnyRecord]], None], expected: list[str]) -> None:
    records = sound()
    spoil(records)
    found = objections(records)
    assert len(found) == len(expected)
    assert all(message.startswith(words) for message, words in zip(found, expected, strict=True)), found


@pytest.mark.parametrize(
    ("what", "refusal", "problem"),
    [
        (greedy.ACCOUNTS, FULL, ""),
        (greedy.ORDERS, FULL, "no limit documents"),
        (greedy.ORDERS, Refusal(1012, "TOO_MANY_ORDERS", 422), ""),
        (greedy.ORDERS, Refusal(1001, "INSUFFICIENT_FUNDS", 422), "no limit documents"),
        (greedy.ORDERS, Refusal(7004, "OVERLOADED", 503, waits=True), ""),
        (greedy.ORDERS, Refusal(7004, "OVERLOADED", 503), "retry delay"),
        (greedy.LISTS, LATER, ""),
        (greedy.LISTS, Refusal(9004, "TOO_MANY_REQUESTS", 429), "retry delay"),
        (greedy.QUESTIONS, Refusal(9005, "SERVICE_UNAVAILABLE", 503, waits=True), ""),
        (greedy.QUESTIONS, Refusal(9005, "SERVICE_UNAVAILABLE", 503), "retry delay"),
        (greedy.QUESTIONS, Refusal(9003, "BAD_REQUEST", 400), "no limit documents"),
        (greedy.SOCKETS, CLOSED, ""),
        (greedy.SOCKETS, Refusal(closed=4410), ""),
        (greedy.SOCKETS, Refusal(closed=1011), "no limit documents"),
        (greedy.SOCKETS, Refusal(name="ConnectionTimeout"), "no limit documents"),
    ],
)
def test_rejections_are_checked_against_the_documented_limits(what: str, refusal: Refusal, problem: str) -> None:
    found = undocumented(refusal, beyond(what))
    assert problem in found if problem else not found
