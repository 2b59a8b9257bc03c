"""Every feed and book is updated until it is closed, whatever other tasks do, on the socket and in shared memory."""

import random

import pytest
import trio

from node.exchange.commands import PlaceOrder
from qaexchange import Conflict
from tests.api.client.real import until
from tests.api.client.websocket.test_socket import socket
from tests.api.exchange import COPPER, exchange

NAMES = ("cu", "cu2701", COPPER)


async def unread(feed):
    return [await anext(feed) for _ in range(len(feed))]


async def run_random_tasks(node, opened, seed, rounds):
    rng = random.Random(seed)
    _, account = await node.add_trader("bob")
    feeds, books, bids = [], [], []
    closed_by_name = 0

    async def act(rng):
        nonlocal closed_by_name
        for _ in range(rng.randrange(8)):
            await trio.lowlevel.checkpoint()
        choice = rng.random()
        if choice < 0.25:
            feeds.append(await opened.subscribe("tick", rng.choice(NAMES), shared=rng.random() < 0.5))
        elif choice < 0.55:
            books.append(await opened.subscribe_orderbook(rng.choice(NAMES), depth=rng.choice([1, 5, 10, 10, 20])))
        elif choice < 0.85 and feeds:
            feed = rng.choice(feeds)
            feeds[:] = [other for other in feeds if other is not feed]
            ended.append(feed)
            await opened.unsubscribe(feed)
        elif choice < 0.97:
            closed_by_name += 1
            await opened.unsubscribe_orderbook(COPPER)
        else:
            for session in list(node.hub.sockets):
                session.broken()

    async def bid():
        ticks = 6_900 + len(bids)
        bids.insert(0, 10 * ticks)
        await node.apply(PlaceOrder(account, COPPER, 1, 0, 1, 0, ticks))

    for _ in range(rounds):
        ended = []
        closed_by_name = 0
        async with trio.open_nursery() as tasks:
            tasks.start_soon(bid)
            for _ in range(rng.randrange(6)):
                tasks.start_soon(act, random.Random(rng.random()))
        await bid()
        feeds[:] = [feed for feed in dict.fromkeys(feeds) if feed not in ended]
        if closed_by_name:
            books[:] = [book for book in books if not book.closed]
        with trio.fail_after(30):
            for feed in feeds:
                while (await anext(feed)).bid_price != bids[0]:
                    pass
            for book in books:
                while [level.price for level in book.bids] != bids[: book.depth]:
                    await book.changed()


@pytest.mark.integration
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 60))])
async def test_random_subscriptions_all_stay_current(tmp_path, seed):
    memory = str(tmp_path / "memory")
    async with exchange(tmp_path, shared_memory=memory) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with socket(node, alice, shared_memory=memory if seed % 2 else None) as opened:
            if seed % 2:
                await until(lambda: node.hub.market._listeners)
            await run_random_tasks(node, opened, seed, rounds=12)


async def test_each_feed_of_its_own_has_every_message(node):
    alice, ours = await node.add_trader("alice")
    _, theirs = await node.add_trader("bob")
    async with socket(node, alice) as opened:
        common = await opened.subscribe("trades", "cu", shared=True)
        own = await opened.subscribe("trades", COPPER)
        other = await opened.subscribe("trades", COPPER)
        assert await opened.subscribe("trades", "cu", shared=True) is common
        for lots in (1, 2, 3):
            await node.apply(PlaceOrder(ours, COPPER, 1, 0, lots, 0, 7_000))
            await node.apply(PlaceOrder(theirs, COPPER, -1, 0, lots, 0, 7_000))
            if lots == 2:
                await until(lambda: len(common) == 2)
                await opened.unsubscribe(common)
        await until(lambda: len(own) == 3)
        assert [message.trades[0].volume async for message in common] == [1, 2]
        for feed in (own, other):
            assert [message.trades[0].volume for message in await unread(feed)] == [1, 2, 3]
        state = await anext(await opened.subscribe("tick", COPPER))
        assert await unread(await opened.subscribe("tick", COPPER, shared=False)) == [state]


async def test_a_wait_for_a_book_ends_with_its_socket(node):
    alice, _ = await node.add_trader("alice")

    async def watch(book):
        while not book.closed:
            await book.changed()

    with trio.fail_after(30):
        async with trio.open_nursery() as tasks, socket(node, alice, session="desk") as first:
            failed = await first.subscribe_orderbook("cu")
            tasks.start_soon(watch, failed)  # an error in this task would cancel those that handle the failure
            await until(lambda: failed.ready)
            async with socket(node, alice, session="desk") as second:
                closed = await second.subscribe_orderbook("cu")
                tasks.start_soon(watch, closed)
                await until(lambda: closed.ready and failed.closed)
    assert not closed.ready
    assert closed.error is None
    assert isinstance(failed.error, Conflict)


async def test_a_feed_of_the_order_book_ends_with_advice(node):
    alice, _ = await node.add_trader("alice")
    async with socket(node, alice) as opened:
        with pytest.warns(RuntimeWarning, match="subscribe_orderbook"):
            feed = await opened.subscribe("orderbook", "cu")
        assert [message async for message in feed] == []
