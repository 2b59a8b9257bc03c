"""A chart waits for a busy history, because TqSdk never asks for it again."""

from unittest import mock

import pytest
import trio

from api.base.errors import SERVICE_UNAVAILABLE, ApiError
from api.base.ports import QueryLimits, QueryRefused
from api.socket_backend import history


def context_with(gaps, *, is_fetching=False):
    context = mock.Mock()
    context.history.gaps = gaps
    context.monitoring.health.is_fetching_history.return_value = is_fetching
    return context


async def test_a_chart_is_retried_for_five_minutes(autojump_clock, monkeypatch):
    async def run_series(context, request, scope, whose):
        if trio.current_time() < request["busy_until"]:
            raise ApiError(SERVICE_UNAVAILABLE, "busy", retry="after_ms")
        return "rows"

    monkeypatch.setattr(history, "run_series", run_series)
    context = context_with(list)
    assert await history.rows(context, "", "ada", series={"busy_until": 120}) == "rows"
    with pytest.raises(ApiError):
        await history.rows(context, "", "ada", series={"busy_until": 1_000})


@pytest.mark.parametrize(("is_fetching", "is_whole"), [(True, True), (False, False)])
async def test_a_chart_waits_for_rows_that_are_being_fetched(autojump_clock, monkeypatch, is_fetching, is_whole):
    def gaps():
        return [(1, 2)] if trio.current_time() < 120 else []

    async def run_series(context, request, scope, whose):
        return mock.Mock(gaps=gaps())

    monkeypatch.setattr(history, "run_series", run_series)
    context = context_with(gaps, is_fetching=is_fetching)
    answer = await history.rows(context, "", "ada", series={})
    assert (not answer.gaps) == is_whole
    assert trio.current_time() >= history.TIMEOUT_S


async def test_a_chart_does_not_wait_for_lost_rows_of_other_tables(autojump_clock, monkeypatch):
    monkeypatch.setattr(history, "run_series", mock.AsyncMock(return_value=mock.Mock(gaps=[])))
    context = context_with(lambda: [(1, 2)])
    await history.rows(context, "", "ada", series={})
    assert trio.current_time() == 0


async def test_a_chart_is_retried_after_the_time_limit_but_not_after_the_memory_limit(autojump_clock):
    answer = mock.Mock(truncated=False)
    context = context_with(list)
    queries = context.history.queries
    queries.limits = QueryLimits()
    queries.ask = mock.AsyncMock(side_effect=[QueryRefused("too_long", "too long", ended=True), answer])
    assert await history.rows(context, "", "ada", series={}) is answer
    queries.ask = mock.AsyncMock(side_effect=[QueryRefused("too_much", "too large", ended=True), answer])
    with pytest.raises(ApiError, match="too large"):
        await history.rows(context, "", "ada", series={})
