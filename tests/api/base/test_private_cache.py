"""The caches of converted markets and of the CTP libraries are private, and other users' files in them are not used."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from api.ctp.library import build
from node.backtest import cache
from node.host.errors import OperatorError

NOBODY = 65_534
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to give a file to another user")
each_cache = pytest.mark.parametrize("folder_of", [lambda: market().parent, build.cache_dir], ids=["markets", "ctp"])


@pytest.fixture(autouse=True)
def empty_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("CACHE_DIRECTORY", raising=False)


def market() -> Path:
    return cache.folder("inputs", lambda folder: (folder / "bars").touch())


@each_cache
def test_a_new_cache_and_one_of_an_older_release_are_closed_to_others(folder_of) -> None:
    assert stat.S_IMODE(folder_of().stat().st_mode) == 0o700
    folder_of().chmod(0o755)
    assert stat.S_IMODE(folder_of().stat().st_mode) == 0o700


@needs_root
def test_another_users_market_is_not_used() -> None:
    os.chown(market(), NOBODY, NOBODY)
    with pytest.raises(OperatorError, match=r"belongs to another user \(uid 65534\); set XDG_CACHE_HOME"):
        market()


@needs_root
@each_cache
def test_a_user_gets_their_own_cache_beside_that_of_another(folder_of) -> None:
    os.chown(theirs := folder_of(), NOBODY, NOBODY)  # as after `sudo -E`, or with a home folder mounted in a container
    assert folder_of() == theirs.with_name(f"{theirs.name}-0")
