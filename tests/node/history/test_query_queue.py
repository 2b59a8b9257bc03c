"""Queries of built-in routes wait for a slot, and equal ones share a result."""

from __future__ import annotations

from functools import partial

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from api.base.ports import QueryRefused, Requester
from node.history import query_queue
from node.history.query_queue import WAIT_S, QueryQueue
from node.history.query_quota import QuerySlots

pytestmark = pytest.mark.usefixtures("autojump_clock")


class Pool:
    """A queue with two slots for routine queries. A query's result is its place in the order of starts."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self.queue, self.nursery = QueryQueue(QuerySlots(1, trio.current_time)), nursery
        self.started: list[str] = []
        self.results: dict[str, object] = {}

    async def ask(self, user, *, key=None, seconds=0.1, routine=True, name="", is_bulk=False) -> trio.CancelScope:
        async def query():
            self.started.append(user)
            place = len(self.started)
            await trio.sleep(seconds)
            return place

        async def run(scope):
            with scope:
                try:
                    requester = Requester(user, routine, is_bulk=is_bulk)
                    self.results[name or user] = await self.queue.run(requester, query, key)
                except QueryRefused as refused:
                    self.results[name or user] = refused.kind

        self.nursery.start_soon(partial(run, scope := trio.CancelScope()))
        await wait_all_tasks_blocked()
        return scope

    async def fill(self, seconds=1.0) -> None:
        for user in "ab":
            await self.ask(user, seconds=seconds)


@pytest.fixture
async def pool(nursery, autojump_clock):
    autojump_clock.autojump_threshold = 0.01  # so that `wait_all_tasks_blocked` returns before time passes
    return Pool(nursery)


async def test_many_bulk_queries_keep_no_other_query_out(pool, monkeypatch):
    monkeypatch.setattr(query_queue, "WAITING_MAX", 60)
    for number in range(60):
        await pool.ask(f"U{number}", seconds=1, is_bulk=True)
    await pool.ask("trader")
    await trio.sleep(WAIT_S)
    assert pool.results["trader"] == 4  # after the two that were running, and the one in the queue


async def test_a_class_is_served_in_order_of_arrival(pool):
    users = [f"U{number}" for number in range(20)]
    for user in users:
        await pool.ask(user)
    await trio.sleep(WAIT_S)
    assert pool.started == users
    assert "busy" not in pool.results.values()


async def test_only_one_routine_query_of_each_user_waits(pool, monkeypatch):
    monkeypatch.setattr(query_queue, "WAITING_MAX", 4)
    await pool.fill()
    await pool.ask("c")
    await pool.ask("c", name="second")
    await pool.ask("e")
    await pool.ask("f", name="over the limit")
    assert pool.results == dict.fromkeys(("second", "over the limit"), "busy")


async def test_a_full_queue_does_not_shut_out_a_users_sql(pool):
    await pool.fill()
    await pool.ask("c")
    await pool.ask("analyst", routine=False)
    await pool.ask("d")
    await trio.sleep(WAIT_S)
    assert pool.started == ["a", "b", "c", "analyst", "d"]


async def test_sql_does_not_wait_for_other_sql_which_may_take_long(pool):
    await pool.ask("a", routine=False, seconds=WAIT_S)
    await pool.ask("b", seconds=1)
    await pool.ask("c")
    await pool.ask("analyst", routine=False)
    assert pool.results == {"analyst": "busy"}


async def test_a_user_with_a_running_query_does_not_hold_up_the_queue(pool):
    await pool.ask("a", routine=False, seconds=WAIT_S, name="own SQL")
    await pool.ask("a")
    await pool.ask("b")
    assert (pool.results, pool.started) == ({"a": "busy"}, ["a", "b"])


async def test_the_wait_has_a_limit(pool):
    await pool.fill(seconds=3 * WAIT_S)
    for user in "cde":
        await pool.ask(user, key="bars")
    await trio.sleep(WAIT_S + 1)
    assert pool.results == dict.fromkeys("cde", "busy")


@pytest.mark.integration
async def test_equal_queries_share_a_result_unless_it_began_before_they_came(pool):
    await pool.fill()
    for user in "cd":
        await pool.ask(user, key="bars", seconds=2)
    await trio.sleep(2)
    await pool.ask("late", key="bars")
    await trio.sleep(WAIT_S)
    assert pool.results == {"a": 1, "b": 2, "c": 3, "d": 3, "late": 4}


async def test_a_client_that_leaves_does_not_fail_those_who_share_its_query(pool):
    await pool.fill()
    first = await pool.ask("c", key="bars")
    for user in "de":
        await pool.ask(user, key="bars")
    first.cancel()
    await trio.sleep(WAIT_S)
    assert pool.results == {"a": 1, "b": 2, "d": 3, "e": 3}
