from __future__ import annotations

import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.api.ctp.desk import Desk, open_desk


@pytest.fixture(autouse=True)
def own_versions(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Keep the user's learned versions and front out of the tests."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.delenv("QAEXCHANGE_CTP_FRONT", raising=False)


@pytest.fixture
def compiler() -> None:
    if shutil.which("cc") is None:
        pytest.skip("the CTP library needs a C compiler")


@pytest.fixture
async def desk(tmp_path: Path, compiler: None, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Desk]:
    monkeypatch.setattr("api.ctp.front.market.POLL_S", 0.05)
    monkeypatch.setattr("api.ctp.front.market.CONTRACTS_S", 0.2)
    async with open_desk(tmp_path) as opened:
        yield opened
