"""The reader of live orders misses none, although the pages shift between its requests."""

from __future__ import annotations

import random
from itertools import count
from types import SimpleNamespace

import pytest

from qaexchange.live_orders import read_live_orders


async def read(live: list[int], change) -> tuple[list[int], int]:
    """Read a list that `change` alters before each request. Return its orders, and the number of requests."""
    requests = count()

    async def fetch(alive, page, page_size):
        assert alive and 1 <= page_size <= 200
        number = next(requests)
        assert number < 1_000
        change(number)
        shown = live[::-1][(page - 1) * page_size : page * page_size]
        return SimpleNamespace(items=[SimpleNamespace(order_id=one) for one in shown], total=len(live))

    orders = await read_live_orders(fetch)
    return [order.order_id for order in orders], next(requests)


@pytest.mark.parametrize("seed", range(40))
async def test_every_order_that_stays_is_read_once_and_newest_first(seed):
    rng = random.Random(seed)
    numbers = count()
    live = [next(numbers) for _ in range(rng.choice((0, 200, 201, 900, 2_000)))]
    at_start = set(live)

    def change(_):
        for _ in range(min(len(live), rng.choice((0, 0, 1, 25, 250)))):
            live.pop(rng.randrange(len(live)))
        live.extend(next(numbers) for _ in range(rng.choice((0, 0, 1, 25, 250))))

    found, _ = await read(live, change)
    assert found == sorted(set(found), reverse=True)
    assert at_start & set(live) <= set(found)


@pytest.mark.parametrize(("orders", "requests_max"), [(0, 1), (200, 1), (10_000, 65)])
async def test_an_order_that_keeps_starting_and_ending_wastes_no_request(orders, requests_max):
    live = list(range(orders))

    def change(number):
        live[orders:] = [orders] * (number % 2)

    found, requests = await read(live, change)
    assert set(range(orders)) <= set(found)
    assert requests <= requests_max
