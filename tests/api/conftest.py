"""Fixtures: a one-node exchange per test, with real sockets and a real log in a temporary directory."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from werkzeug.routing import Rule

from tests.api.exchange import Node, exchange


def _no_url_builder(*args, **kwargs):
    raise AssertionError("the API builds no URLs from its routes")


# Werkzeug compiles two functions for `url_for` per route, which takes longer than most tests that start Quart.
Rule._compile_builder = lambda rule, append_unknown=True: _no_url_builder


@pytest.fixture(params=["fast_path", "quart"])
def server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test twice: with `[api] fast_path`, and with only Hypercorn and Quart."""
    monkeypatch.setattr("tests.api.exchange.FAST_PATH", request.param == "fast_path")


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """The leader of a one-node cluster, with two instruments listed."""
    async with exchange(tmp_path) as cluster:
        yield await cluster.leader()
