"""A program notices nothing of the bound on one user's work in an entry: its client sends the rest again."""

from __future__ import annotations

import pytest

from api.client import CancelAll
from node.exchange import work
from node.exchange.commands import Deposit, OpenAccount
from tests.api.exchange import YUAN, Node
from tests.api.test_client_socket import buy, socket


async def test_every_cancel_all_of_a_batch_ends_with_its_count(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(work, "EVENTS_PER_ENTRY", 5)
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
