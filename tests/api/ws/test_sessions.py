"""Named sessions: takeover, limits, and cancel on disconnect."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio
from websockets.trio.client import connect

from node.server.tasks.market.advance_clock import ClockAdvancer
from tests.api.exchange import Node, exchange, order
from tests.api.sockets import Trader


async def gone(node: Node, account: str) -> None:
    """Wait until the account has no live order."""
    with trio.fail_after(100):
        while node.machine.accounts[account].live:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.01)


async def test_a_second_connection_takes_over_a_named_session(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    bob, _ = await node.add_trader("bob")
    async with (
        Trader.connect(node, alice, session="desk") as first,
        Trader.connect(node, bob, session="desk") as his,
        Trader.connect(node, alice, session="desk") as second,
    ):
        assert await first.closed() == 4409
        assert (await second.ask(type="ping"))["type"] == "pong"
        assert (await his.ask(type="ping"))["type"] == "pong"
    async with Trader.connect(node, alice, session="desk") as third:
        assert third.welcome["session"] == "desk"


async def test_a_socket_keeps_its_session(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    for wrong in ({"session": "other"}, {"resume_from": 0}):
        async with Trader.connect(node, alice, session="desk") as trader:
            await trader.send({"type": "auth", "token": node.token(alice), **wrong})
            assert (await trader.next("auth_response"))["error"]["code"] == 9003
            assert await trader.closed() == 4400


async def test_sockets_per_user_are_limited(tmp_path: Path) -> None:
    async with exchange(tmp_path, user_sockets_max=2) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with Trader.connect(node, alice, session="a"), Trader.connect(node, alice, session="b") as second:
            async with Trader.connect(node, alice, session="a"), connect(node.ws_url, proxy=None) as raw:
                third = Trader(raw)  # the second "a" replaced the first
                await third.send({"type": "auth", "token": node.token(alice)})
                assert (await third.next("auth_response"))["error"]["code"] == 9004
                assert await third.closed() == 4429
            assert (await second.ask(type="ping"))["type"] == "pong"
            async with Trader.connect(node, alice, session="c"):
                pass


@pytest.mark.integration
async def test_day_orders_are_cancelled_after_a_disconnect(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ClockAdvancer(node.replica, node.machine, node.clock, lambda: True).run)
        async with Trader.connect(node, alice, session="desk", cancel_on_disconnect_ms=300) as trader:
            assert trader.welcome["cancel_on_disconnect_ms"] == 300
            await trader.ask(type="submit_order", **order(account))
            await trader.ask(type="submit_order", **order(account, time_condition="GTC"))
        # Reconnect in time without the field: the session keeps its setting.
        async with Trader.connect(node, alice, session="desk") as trader:
            assert trader.welcome["cancel_on_disconnect_ms"] == 300
            await trio.sleep(0.5)
            assert len(node.machine.accounts[account].live) == 2
            start = trader.welcome["event_seq"]
        with trio.fail_after(100):
            while len(node.machine.accounts[account].live) > 1:  # noqa: ASYNC110
                await trio.sleep(0.01)
        async with Trader.connect(node, alice, session="desk", resume_from=start) as trader:
            assert trader.welcome["cancel_on_disconnect_ms"] == 0, "it has lapsed"
            told = (await trader.events(2))[0]
            assert (told["status"], told["cancel_reason"]) == ("Cancelled", "disconnected")
        nursery.cancel_scope.cancel()


async def test_cancel_on_disconnect_can_be_turned_off(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice, session="desk", cancel_on_disconnect_ms=1) as trader:
        await trader.ask(type="submit_order", **order(account))
        await trader.send({"type": "auth", "token": node.token(alice), "cancel_on_disconnect_ms": 0})
        assert (await trader.next("auth_response"))["cancel_on_disconnect_ms"] == 0
    assert not node.machine.presence.armed


@pytest.mark.integration
async def test_orders_are_cancelled_when_the_leader_dies_with_the_connection(tmp_path: Path) -> None:
    async with exchange(tmp_path, count=3) as cluster, trio.open_nursery() as nursery:
        for node in cluster.nodes.values():
            nursery.start_soon(ClockAdvancer(node.replica, node.machine, node.clock, lambda: True).run)
        leader = await cluster.leader()
        alice, hers = await leader.add_trader("alice")
        bob, his = await leader.add_trader("bob")
        async with (
            Trader.connect(leader, alice, session="a", cancel_on_disconnect_ms=1_500) as one,
            Trader.connect(leader, bob, session="b", cancel_on_disconnect_ms=1_500) as other,
        ):
            await one.ask(type="submit_order", **order(hers))
            await other.ask(type="submit_order", **order(his))
            await cluster.stop(leader.name)
        successor = await cluster.leader()
        async with Trader.connect(successor, bob, session="b") as back:
            assert back.welcome["cancel_on_disconnect_ms"] == 1_500
            await gone(successor, hers)
            assert len(successor.machine.accounts[his].live) == 1, "the client reconnected in time"
        nursery.cancel_scope.cancel()
