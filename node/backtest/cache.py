"""Keeps converted markets in the user's cache, each in a folder that is named by a hash of all its inputs."""

from __future__ import annotations

import hashlib
import io
import os
import shutil
import tempfile
import time
import zipfile
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from api.base import private_cache
from node.host.errors import OperatorError
from qaexchange.user_folders import user_folder
from storage import system

BYTES_MAX: Final = 4 * 2**30  # above this, the least recently used markets are deleted
SCRATCH_SECONDS_MAX: Final = 86_400  # an older scratch folder is left from a conversion that was killed
_SCRATCH: Final = "tmp"  # the prefix of those folders
# The packages that convert
_SOURCES: Final = (
    "api/operations/tables node/backtest node/exchange node/prices/generator node/prices/playback "
    "node/recordings node/terms"
)


def root() -> Path:
    return private_cache.for_this_user(user_folder("cache") / "markets")


def folder(inputs: object, build: Callable[[Path], None]) -> Path:
    """Return the folder for `inputs`, whose `repr` identifies them. If it is new, `build` fills it first."""
    return _built(root() / _name(inputs), build)


def find(inputs: object) -> Path | None:
    """Return the folder for `inputs`, if there is one."""
    return received(_name(inputs), b"")


def _name(inputs: object) -> str:
    return hashlib.sha256(repr((_code(), inputs)).encode()).hexdigest()[:32]


def pack(market: Path) -> bytes:
    """Return a market's folder as a zip file, for another machine's cache."""
    with zipfile.ZipFile(packed := io.BytesIO(), "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for path in market.iterdir():
            archive.write(path, path.name)
    return packed.getvalue()


def received(name: str, packed: bytes) -> Path | None:
    """Return the market with a folder's name. If it is new, unpack it first, or return None if `packed` is empty."""
    if not packed and not (root() / name).is_dir():
        return None
    return _built(root() / name, lambda new: zipfile.ZipFile(io.BytesIO(packed)).extractall(new))


def _built(found: Path, build: Callable[[Path], None]) -> Path:
    try:
        private_cache.prepare(root())
        if found.is_dir():
            private_cache.check_owner(found)
            with suppress(OSError):
                os.utime(found)
            return found
        _prune()
        with tempfile.TemporaryDirectory(prefix=_SCRATCH, dir=root()) as scratch:
            (made := Path(scratch, "new")).mkdir()
            build(made)
            try:
                system.rename(made, found)
            except OSError:
                if not found.is_dir():  # otherwise another process was faster
                    raise
    except OSError as error:
        raise OperatorError(
            f"cannot write to {root()}: {error.strerror}; set XDG_CACHE_HOME to another folder"
        ) from None
    return found


@cache
def _code() -> str:
    """Return a hash of the converting code, so that a corrected reader reads the files again."""
    top, digest = Path(__file__).parents[2], hashlib.sha256()
    for path in sorted(path for name in _SOURCES.split() for path in (top / name).rglob("*")):
        if path.suffix in (".py", ".toml"):
            digest.update(path.read_bytes())
    return digest.hexdigest()


def _prune() -> None:
    total = 0
    with suppress(OSError):  # another process may prune too
        for path in sorted(root().iterdir(), key=lambda path: -path.stat().st_mtime):
            if path.name.startswith(_SCRATCH) and time.time() - path.stat().st_mtime > SCRATCH_SECONDS_MAX:
                shutil.rmtree(path)
                continue
            total += sum(file.stat().st_size for file in path.rglob("*"))
            if total > BYTES_MAX:
                shutil.rmtree(path)
