"""Fixtures: a one-node exchange with real sockets and a real log, and the third-party TqSdk clients."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest

from api.base.settings import Bank
from tests.api.conftest import server  # noqa: F401 (a fixture)
from tests.api.diff.market import newest_exchange
from tests.api.diff.packages import NotHere, install_javascript, install_python
from tests.api.exchange import Node
from tests.install.sharing import place_of_the_run, shared


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    """The leader of a one-node cluster with two instruments."""
    async with newest_exchange(tmp_path, banks=(Bank(id="1", name="工商银行"),)) as cluster:
        yield await cluster.leader()


@pytest.fixture(scope="session")
def tqsdk_python(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory in which TqSdk for Python is installed."""
    yield from _installed(install_python, "tqsdk-python", tmp_path_factory)


@pytest.fixture(scope="session")
def tqsdk_javascript(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory in which TqSdk for JavaScript is installed."""
    yield from _installed(install_javascript, "tqsdk-javascript", tmp_path_factory)


def _installed(install: Callable[[Path], None], name: str, factory: pytest.TempPathFactory) -> Iterator[Path]:
    try:
        with shared(place_of_the_run(factory) / name, install) as folder:
            yield folder
    except NotHere as reason:
        pytest.skip(f"cannot test with {name}: {reason}")
