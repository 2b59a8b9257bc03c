"""`AsyncClient` does what `TrioClient` does, and a cancelled call neither doubles an order nor loses an event."""

import asyncio
import inspect
import random
from contextlib import suppress

import pytest
import trio
from msgspec.structs import replace

from qaexchange import (
    AsyncClient,
    AsyncTradingSocket,
    OrderEvent,
    Rejected,
    SocketClosed,
    TradingSocket,
    TrioClient,
    Unauthenticated,
)
from tests.api.client.real import all_orders, order, running, trader, until


async def under_asyncio(main):
    return await trio.to_thread.run_sync(lambda: asyncio.run(main()), abandon_on_cancel=True)


@pytest.mark.parametrize(("ours", "model"), [(AsyncClient, TrioClient), (AsyncTradingSocket, TradingSocket)])
def test_both_have_the_same_calls(ours, model):
    for name in dir(model):
        if not name.startswith("_") and name != "nearby":  # the old name of `shared_memory_subscriptions`
            members = getattr(ours, name), getattr(model, name)
            if inspect.isfunction(members[1]):
                found, wanted = (inspect.signature(member).parameters.values() for member in members)
                assert [(p.name, p.kind, p.default) for p in found] == [(p.name, p.kind, p.default) for p in wanted]


async def test_trio_client_names_the_right_one():
    async def main():
        async with TrioClient(["127.0.0.1:1"]) as client:
            await client.time()

    with pytest.raises(RuntimeError, match="use AsyncClient"):
        await under_asyncio(main)


async def test_a_socket_outlives_the_task_and_the_loop_that_opened_it(node):
    alice, account = await node.add_trader("alice")
    client = AsyncClient([node.url], timeout_s=60)

    async def connect():
        with pytest.raises(Unauthenticated):
            await client.open_socket()
        client.use_token(node.token(alice))
        for seconds in (0.0001, 0.002, 0.01):
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds), client.open_socket():
                    await asyncio.Event().wait()
        return await client.open_socket()

    async def trade():
        book = await socket.subscribe_orderbook("cu")
        ticks = await socket.subscribe("tick", "cu")
        assert ticks is not await socket.subscribe("tick", "cu")
        assert await socket.subscribe("tick", "cu", shared=True) is await socket.subscribe("tick", "cu", shared=True)
        await socket.subscribe("kline", "cu")
        results = await asyncio.gather(*(socket.submit(order(account)) for _ in range(30)))
        assert [result.order_id for result in results] == [f"O{number:010d}" for number in range(1, 31)]
        while book.best_bid is None or book.best_bid.volume < 30:
            await book.changed()
        ticket = await socket.begin([order(account, price=1)])
        with pytest.raises(Rejected):
            await ticket.one()
        await socket.unsubscribe(ticks)
        assert [tick async for tick in ticks]
        await client.with_options(timeout_s=5).aclose()
        assert len([event async for event in socket.events if isinstance(event, OrderEvent)]) == 30
        with pytest.raises(SocketClosed):
            await socket.submit(order(account))

    socket = await under_asyncio(connect)
    await until(lambda: len(node.hub.sockets) == 1)
    await under_asyncio(trade)
    await until(lambda: not node.hub.sockets)


@pytest.mark.integration
@pytest.mark.parametrize("fault", ["kill", "pause"])
async def test_orders_and_events_come_once_through_cancellations_and_a_failover(tmp_path, fault):
    rng = random.Random(1)
    events = []
    acknowledged = set()

    async def listen(socket):
        while not events or getattr(events[-1], "client_order_id", "") != "last":
            with suppress(TimeoutError):
                async with asyncio.timeout(rng.choice([0, 0.001, 0.02])):
                    events.append(await anext(socket.events))

    async def send(sender, account, prices):
        for price in prices:
            with suppress(TimeoutError):
                async with asyncio.timeout(rng.choice([0, 0.002, None])):
                    await sender.submit(order(account, price=price))
                    acknowledged.add(price)
                    if len(acknowledged) == 20:
                        getattr(cluster.nodes, fault)(cluster.leader)

    async def main():
        async with AsyncClient(cluster.urls, timeout_s=60) as client:
            account = await trader(client)
            async with client.open_socket() as socket:
                listener = asyncio.create_task(listen(socket))
                prices = range(68_000, 70_000, 10)  # each order has its own
                senders = enumerate([socket, socket, socket, client])
                await asyncio.gather(*(send(sender, account, prices[place::4]) for place, sender in senders))
                last = await socket.submit(replace(order(account, price=70_000), client_order_id="last"))
                await listener
                assert socket.reconnects >= 1
            return [placed.price for placed in await all_orders(client, account) if placed.order_id <= last.order_id]

    async with running(tmp_path) as cluster:
        placed = await under_asyncio(main)
    assert len(placed) == len(set(placed))
    assert acknowledged <= set(placed)
    assert sorted(event.price for event in events if isinstance(event, OrderEvent)) == sorted(placed)
    assert [event.prev_seq for event in events[1:]] == [event.event_seq for event in events[:-1]]
