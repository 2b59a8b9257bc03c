"""A node that fails while its API server starts must still exit."""

from __future__ import annotations

import pytest
import trio

from api.server import app
from tests.api.exchange import Node


async def test_the_server_ends_if_it_is_cancelled_while_it_starts(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    scope, hold = trio.CancelScope(), app._hold_connections

    async def cancelled_first(task_status):
        scope.cancel()
        await hold(task_status)

    monkeypatch.setattr(app, "_hold_connections", cancelled_first)
    with scope:
        await app.serve_api(node.context, host="127.0.0.1", port=0)
    assert scope.cancelled_caught
