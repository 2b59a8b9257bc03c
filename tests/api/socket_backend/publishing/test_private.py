"""Private events are the same whether they are built at once for a listener, or later for a client that resumes."""

from __future__ import annotations

import pytest

from api.base.frame_encoding import Update
from api.socket_backend.publishing.private import PrivateStreams
from api.socket_backend.values import OrderChange, PrivateEvent, PrivateEvents
from api.ws.codec import JSON
from api.ws.json_events import to_json_array
from api.ws.private_events import to_broadcast
from node.exchange.events import Event, OrderAccepted, OrderCancelled, OrderModified, TradeExecuted
from node.exchange.machine import Machine
from tests.node.exchange.stream import Stream

pytestmark = pytest.mark.integration


class Heard(list[PrivateEvent]):
    def private(self, update: Update[PrivateEvents]) -> None:
        self.extend(update.fact.events)
        assert update.to_broadcast(to_broadcast).messages == to_broadcast(update.fact).messages
        assert update.to_broadcast(to_json_array).array(JSON) == update.to_broadcast(to_broadcast).array(JSON)


def touched_orders(events: list[Event]) -> list[int]:
    """Return the ids of the orders that the events concern, each once, in order of first touch."""
    numbers: list[int] = []
    for event in events:
        if isinstance(event, OrderAccepted | OrderCancelled | OrderModified):
            numbers.append(event.order_id)
        elif isinstance(event, TradeExecuted):
            numbers += event.buy_order_id, event.sell_order_id
    return list(dict.fromkeys(numbers))


@pytest.mark.parametrize("seed", [1, 2])
def test_saved_orders_give_the_events_that_a_listener_got(seed: int) -> None:
    stream = Stream(seed)
    stream.upgrade()
    stream.run(2_500)
    machine = Machine()
    leader, follower = PrivateStreams(machine), PrivateStreams(machine)
    heard = {user_id: Heard() for user_id in stream.machine.users}
    for user_id, listener in heard.items():
        leader.listen(listener, user_id)
    for index, time_ns, raws in stream.log:
        events = [event for happened in machine.apply(index, time_ns, raws) for event in happened]
        before = {user_id: len(listener) for user_id, listener in heard.items()}
        leader.observe(index, time_ns, events)
        orders = [machine.orders[number] for number in touched_orders(events) if number in machine.orders]
        for user_id, listener in heard.items():
            changed = [one.view.order_id for one in listener[before[user_id] :] if isinstance(one, OrderChange)]
            assert changed == [order.order_id for order in orders if order.account.user.user_id == user_id]
        follower.observe(index, time_ns, events)
    assert sum(map(len, heard.values())) > 1_000
    for user_id, listener in heard.items():
        assert follower.of(user_id).since(0, 10**6) == listener
