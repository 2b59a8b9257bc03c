"""A failure inside the node affects only the `/ws` request or socket that met it."""

from __future__ import annotations

import pytest

from api.base.errors import INTERNAL_ERROR, OVERLOADED
from api.operations.commands.results import ResultBuilder
from api.socket_backend.local import LocalBackend
from api.socket_backend.queries import ClientQuery
from api.ws import pipeline
from consensus.errors import Overloaded
from tests.api.exchange import Node, order
from tests.api.sockets import Trader


def fail(*_, **__):
    raise ZeroDivisionError


async def test_orders_that_the_log_does_not_take_are_rejected(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_):
        raise Overloaded(100, 64, 50)

    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(node.replica, "propose", full)
        reply = await trader.ask(type="submit_order", **order(account))
    assert (reply["error"]["code"], reply["error"]["outcome"]) == (OVERLOADED.code, "unchecked")


async def test_a_reply_that_cannot_be_built_closes_the_socket(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(ResultBuilder, "receipt_of", fail)
        await trader.send({"type": "submit_order", **order(account)})
        assert await trader.closed() == 1011
    assert node.machine.order_count == 1


async def test_a_query_that_fails_gets_an_error(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    ask = LocalBackend.ask
    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(
            LocalBackend, "ask", lambda self, query: fail() if type(query) is ClientQuery else ask(self, query)
        )
        assert (await trader.ask(type="query_account", account_id=account))["error"]["code"] == INTERNAL_ERROR.code
        assert (await trader.ask(type="submit_order", **order(account)))["success"]


async def test_a_client_with_too_many_unsent_replies_is_closed(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipeline, "REPLIES_WAITING_MAX", 2)
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        await trader.send([{"type": "ping"}] * 3)
        assert (await trader.reply())["error"]["code"] == OVERLOADED.code
        assert await trader.closed() == 1013
