"""The Python client hides the per-entry work budget by resending the requests that exceeded it."""

from __future__ import annotations

import pytest
import trio
import trio.lowlevel

from node.exchange.commands import Deposit, OpenAccount
from node.exchange.limits import work_budget
from qaexchange import CancelAll
from tests.api.client.websocket.test_socket import buy, socket
from tests.api.exchange import YUAN, Node


async def test_every_cancel_all_of_a_batch_ends_with_its_count(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(work_budget, "EVENTS_PER_ENTRY", 5)
    await node.raise_rules()
    alice, _ = await node.add_trader("alice")
    for _ in range(2):
        await node.apply(OpenAccount(alice, "more", 0))
    accounts = list(node.machine.users[alice].accounts)
    for account in accounts[1:]:
        await node.apply(Deposit(account, 1_000_000 * YUAN))
    async with socket(node, alice) as hers:
        await hers.submit_many([buy(account) for account in accounts for _ in range(10)])
        before = node.machine.index
        results = await hers.send_many([CancelAll(account) for account in accounts])
        assert [result.count for result in results] == [10, 10, 10]
        assert node.machine.index - before == 3, "one entry each"
    assert not node.machine.matcher.live_count


async def test_resent_requests_keep_their_order_and_precede_later_ones(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(work_budget, "EVENTS_PER_ENTRY", 5)
    await node.raise_rules()
    alice, first = await node.add_trader("alice")
    await node.apply(OpenAccount(alice, "more", 0))
    _, second = node.machine.users[alice].accounts
    await node.apply(Deposit(second, 1_000_000 * YUAN))
    async with socket(node, alice) as hers:
        await hers.submit_many([buy(first)] * 10)
        cancels = await hers.begin([CancelAll(first), CancelAll(second)])
        while len(cancels.open) == 2:
            await trio.lowlevel.checkpoint()
        later = [await hers.begin([buy(second)]) for _ in range(8)]
        numbers = [(await ticket.one()).order_id for ticket in later]
        assert [result.count for result in await cancels.wait()] == [10, 0]
    assert numbers == sorted(numbers) and len(node.machine.accounts[second].live) == 8
