"""Helpers: an exchange at the latest rules level, and traders that generate prices on it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from api.access.identity.node_keys import NodeKey, NodeKeys
from node.exchange.commands import AdvanceClock, PlaceOrder, RaiseRules
from node.exchange.levels.rules import LEVELS
from tests.api.exchange import COPPER, Exchange, Node, exchange

INDEX = "CFFEX.IF2701"
SECOND = 10**9
STEPS_S = (0, 2, 1, 4, 3, 30, 65, 1, 130, 5)  # intervals between trades


@asynccontextmanager
async def newest_exchange(root: Path, count: int = 1, **settings: Any) -> AsyncIterator[Exchange]:
    """Start a cluster with two instruments and an open trading day."""
    async with exchange(root, count, **settings) as cluster:
        leader = await cluster.leader()
        await leader.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]), AdvanceClock())
        yield cluster


def sign_with_own_key(node: Node) -> None:
    """Make a node sign tokens as it does on a new cluster, instead of with a shared key."""
    own = NodeKey(node.context.node, Ed25519PrivateKey.generate())
    members = [SimpleNamespace(name=own.node, token_key=own.public)]
    node.context.security.keys.nodes = NodeKeys(own, lambda: members, lambda: members)


class Trade(NamedTuple):
    time_ns: int
    price: int
    volume: int


class Traders:
    """Two users who trade with each other on a clock that the test controls."""

    def __init__(self, node: Node, accounts: list[str]) -> None:
        self.node = node
        self._accounts = accounts
        self.trades: dict[str, list[Trade]] = {COPPER: [], INDEX: []}

    @classmethod
    async def on(cls, node: Node) -> Traders:
        return cls(node, [(await node.add_trader(name))[1] for name in ("alice", "bob")])

    async def trade(self, after_s: float = 0, *instruments: str, ticks: int = 0, volume: int = 1) -> None:
        """Make one trade in each instrument (copper by default), all in one log entry."""
        self.node.clock.offset_ns += int(after_s * SECOND)
        chosen = instruments or (COPPER,)
        for name in chosen:
            base = self.node.machine.instruments[name].pre_settlement_ticks
            orders = [
                PlaceOrder(account, name, side, 0, volume, 0, base + ticks)
                for account, side in zip(self._accounts, (1, -1), strict=True)
            ]
            await self.node.apply(*orders)
            self.trades[name].append(Trade(self.node.machine.time_ns, base + ticks, volume))

    async def walk(self) -> None:
        for number, step in enumerate(STEPS_S):
            await self.trade(step, ticks=(number * 7) % 5 - 2, volume=number + 1)
