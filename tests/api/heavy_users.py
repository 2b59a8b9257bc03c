"""Helpers that create users with many objects, and count the work done per event loop iteration."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from api.server import app
from node.exchange.commands import Deposit, OpenAccount, PlaceOrder
from node.exchange.events import CommandRejected
from tests.api.exchange import COPPER, Node
from tests.node.exchange.driver import BUY, YUAN

RICH = 10**9  # yuan


async def more_accounts(node: Node, user_id: str, count: int) -> list[str]:
    opened = await node.apply(*[OpenAccount(user_id, "one of many", 0)] * count)
    names: list[str] = [event.account_id for event, *_ in opened]  # type: ignore[attr-defined]
    await node.apply(*(Deposit(name, RICH * YUAN) for name in names))
    return names


async def rest_orders(node: Node, accounts: list[str], each: int = 1) -> None:
    """Place resting copper bids, which also gives each account a position record."""
    done = await node.apply(*(PlaceOrder(name, COPPER, BUY, 0, 1, 0, 6_900) for name in accounts for _ in range(each)))
    assert not [events for events in done if isinstance(events[0], CommandRejected)]


def stop_rates(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Freeze the rate limit clock of nodes started later. The test moves it through the returned list."""
    now_s = [0.0]
    monkeypatch.setattr(app, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    return now_s


class Work(trio.abc.Instrument):
    """Counts units of work, in total and in the busiest event loop iteration."""

    def __init__(self) -> None:
        self.total = self.most = self._now = 0

    def did(self, count: int = 1) -> None:
        self.total += count
        self._now += count
        self.most = max(self.most, self._now)

    def before_io_wait(self, timeout: float) -> None:
        self._now = 0


@contextmanager
def counted(owner: Any, name: str, size: Callable[..., int] = lambda *_: 1) -> Iterator[Work]:
    """Count the calls of a function, each weighted by `size` of its arguments."""
    work, real = Work(), getattr(owner, name)

    def counting(*terms: Any) -> Any:
        work.did(size(*terms))
        return real(*terms)

    trio.lowlevel.add_instrument(work)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(owner, name, counting)
            yield work
    finally:
        trio.lowlevel.remove_instrument(work)
