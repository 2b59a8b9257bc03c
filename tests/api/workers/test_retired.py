"""The released classes that the product no longer uses still work together."""

from pathlib import Path

import msgspec
import trio

from api.backend.requests import SubmitOrder
from api.backend.values import Contract, caller_of
from api.identity.principal import Principal
from api.identity.tokens import claims_of
from api.schemas.trading import read_number
from api.server import services_for
from api.workers.retired.messages import Place
from api.workers.retired.prepare import OrderPreparer
from api.workers.retired.submit import PreparedSubmitter
from tests.api.exchange import exchange, order


async def test_a_prepared_order_is_placed(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")
        caller = caller_of(Principal(node.machine.users[alice], claims_of(alice, "")))
        orders = [msgspec.convert(order(account, id=7), SubmitOrder, dec_hook=read_number)]
        unknown: list[str] = []
        preparer = OrderPreparer(unknown.append)
        assert preparer.prepare(caller, orders) is None
        (name,) = unknown
        listed = node.machine.instruments[name]
        preparer.learn({name: Contract(name, listed.exchange, listed.code, listed.tick_value, listed.terms)})

        send, receive = trio.open_memory_channel(1)
        submitter = PreparedSubmitter(services_for(node.context), send.send_nowait)
        submitter.enter(Place(1, alice, "", preparer.prepare(caller, orders)))
        submitter.propose()
        with trio.fail_after(100):
            (reply,) = preparer.answered(orders, await receive.receive())
        assert (reply.id, reply.data.status, reply.receipt.log_index) == (7, "Accepted", node.machine.index)
