"""The gateway calls an order rejected only if it can no longer trade. `test_vnpy.py` runs this file."""

from __future__ import annotations

from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest import mock

import pytest
import trio
from vnpy.trader.constant import Direction, Exchange, Offset, OrderType, Status
from vnpy.trader.object import OrderRequest

from node.exchange.commands import PlaceOrder
from qaexchange import OrderEvent, OutcomeUnknown, SocketSettings, TrioClient, Unauthenticated, Unavailable
from qaexchange.vnpy import blotter
from tests.api.client.websocket.test_outcomes import PATIENT, until
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER


@asynccontextmanager
async def trading(node):  # noqa: F811
    """Yield a function that sends an order through a blotter, the statuses that vn.py gets, and the socket."""
    user_id, account_id = await node.add_trader("ada")
    statuses = []
    gateway = SimpleNamespace(gateway_name="G", write_log=print, on_order=lambda order: statuses.append(order.status))
    async with TrioClient([node.url], timeout_s=100) as client:
        client.use_token(node.token(user_id))
        async with client.open_socket(SocketSettings(**PATIENT)) as socket, trio.open_nursery() as nursery:
            orders = blotter.Blotter(client, socket, account_id, gateway, nursery)

            async def follow():
                async for event in socket.events:
                    if isinstance(event, OrderEvent):
                        orders.order(event)

            async def send(kind):
                request = OrderRequest("cu2701", Exchange.SHFE, Direction.LONG, kind, 1, 70_100, Offset.OPEN)
                await orders.send(request.create_order_data("one", "G"), request)

            nursery.start_soon(follow)
            yield send, statuses, socket
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_delayed", [False, True])
@pytest.mark.parametrize("kind", [OutcomeUnknown, Unauthenticated])
async def test_an_order_without_a_response_is_rejected_only_if_it_cannot_arrive(node, kind, is_delayed):  # noqa: F811
    async with trading(node) as (send, statuses, socket):
        with node.holding() as held:
            await send(OrderType.LIMIT)
            await until(lambda: held)
            arrive = held.pop()
        if not is_delayed:
            arrive()
        (ticket,) = socket._pending._tickets.values()
        error = kind("no response")
        error.after_unknown = True
        socket._pending._resolve_all(ticket, lambda _: error)
        await until(lambda: statuses)
        if is_delayed:
            arrive()
        await node.add_trader("last", 0)  # everything that was proposed is now applied
    is_live = any(order.alive for order in node.machine.orders.values())
    assert (statuses, is_live) == (([Status.REJECTED], False) if is_delayed else ([Status.NOTTRADED], True))


async def test_a_stop_without_a_response_is_not_rejected_by_a_later_outage(node, monkeypatch):  # noqa: F811
    place, failures = TrioClient.place_conditional, [Unavailable("no leader"), OutcomeUnknown("no response")]

    async def place_and_fail(client, *terms, **more):
        placed = await place.__get__(client, TrioClient)(*terms, **more)
        if failures:
            raise failures.pop()
        return placed

    monkeypatch.setattr(TrioClient, "place_conditional", place_and_fail)
    monkeypatch.setattr(blotter, "RETRY_S", 0)
    async with trading(node) as (send, statuses, _):
        await send(OrderType.STOP)
        await until(lambda: statuses)
    assert statuses == [Status.NOTTRADED]


async def test_a_connection_publishes_each_trade_of_the_day_once(node):  # noqa: F811
    await node.raise_rules()
    (user_id, account_id), (_, other) = await node.add_trader("ada", 10**10), await node.add_trader("bob", 10**10)

    async def buy(times):
        for _ in range(times // 100):
            offer = PlaceOrder(other, COPPER, -1, 0, 100, 0, 7_000)
            await node.apply(offer, *[PlaceOrder(account_id, COPPER, 1, 0, 1, 0, 7_000)] * 100)

    gateway = mock.Mock(gateway_name="G")
    await buy(1_100)
    async with TrioClient([node.url], timeout_s=100) as client, trio.open_nursery() as nursery:
        client.use_token(node.token(user_id))
        orders = blotter.Blotter(client, mock.Mock(), account_id, gateway, nursery)
        await orders.begin()
        assert gateway.on_trade.call_count == gateway.on_order.call_count == 1_100
        await buy(1_200)
        await orders.begin()
        published = [call.args[0].tradeid for call in gateway.on_trade.call_args_list]
        assert published == [f"SHFE-T{number:010d}-BUY" for number in range(1, 2_301)]
        with mock.patch.object(client, "trades", wraps=client.trades) as trades:
            await orders.reverse_busted()
        assert trades.call_count == blotter.REVERSIBLE_MAX // blotter.PAGE
