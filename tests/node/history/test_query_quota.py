"""Fair allocation of query slots under sustained load."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from api.base.ports import QueryRefused, Requester
from node.history.query_quota import PAUSE_S, QuerySlots


class Clock:
    now_s = 100.0

    def __call__(self) -> float:
        return self.now_s


def test_busy_users_cannot_block_lists_or_administrators() -> None:
    turns = QuerySlots(2, Clock())
    with ExitStack() as taken:
        for user in ("U1", "U2"):
            taken.enter_context(turns.take(Requester(user)))
        with (
            pytest.raises(QueryRefused, match="2 queries are running") as refused,
            turns.take(Requester("U3")),
        ):
            pass
        assert (refused.value.kind, refused.value.retry_ms) == ("busy", 500)
        with turns.take(Requester("U3", routine=True)):
            with pytest.raises(QueryRefused), turns.take(Requester("U4", routine=True)):
                pass
            for routine in (True, False):
                with turns.take(Requester("U9", routine, administrator=True)):
                    pass
    with turns.take(Requester("U3")):
        pass


def test_the_last_slot_is_reserved_for_another_user() -> None:
    turns = QuerySlots(3, Clock())
    with turns.take(Requester("U1")), turns.take(Requester("U1")):
        with (
            pytest.raises(QueryRefused, match="the last slot is reserved for other users"),
            turns.take(Requester("U1")),
        ):
            pass
        with turns.take(Requester("U2")):
            pass


@pytest.mark.parametrize("routine", [True, False])
def test_one_users_lists_leave_a_slot_for_another_user(routine: bool) -> None:
    turns = QuerySlots(2, Clock())
    with turns.take(Requester("U1", routine=True)), turns.take(Requester("U1", routine=True)):
        with (
            pytest.raises(QueryRefused, match="the last slot is reserved for other users"),
            turns.take(Requester("U1", routine=True)),
        ):
            pass
        with turns.take(Requester("U2", routine)):
            pass


def test_reserved_slots_do_not_reduce_the_shared_ones() -> None:
    turns = QuerySlots(2, Clock())
    with ExitStack() as taken:
        for requester in (
            Requester("U9", administrator=True),
            Requester("U3", routine=True),
            Requester("U1"),
            Requester("U2"),
        ):
            taken.enter_context(turns.take(requester))
        for requester in (Requester("U4"), Requester("U4", routine=True), Requester("U8", administrator=True)):
            with pytest.raises(QueryRefused, match="4 queries are running"), turns.take(requester):
                pass


def test_a_user_whose_query_was_killed_gets_a_retry_delay() -> None:
    clock = Clock()
    turns = QuerySlots(2, clock)
    turns.pause(Requester("U1"))
    with pytest.raises(QueryRefused, match="was cancelled") as refused, turns.take(Requester("U1")):
        pass
    assert refused.value.retry_ms == PAUSE_S * 1000 + 1
    with turns.take(Requester("U1", routine=True)), turns.take(Requester("U2")):
        pass
    clock.now_s += PAUSE_S
    with turns.take(Requester("U1")):
        pass
