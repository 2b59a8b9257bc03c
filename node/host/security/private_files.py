"""Owner-only files for secrets: written atomically, fsynced, and rejected if other users have access.

A secret that root writes belongs to the owner of its directory, so that a service's user can still read it.
"""

from __future__ import annotations

import os
import shutil
import stat
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from node.host.config.loader import SECRETS_DIR
from node.host.errors import SecretsError
from node.host.runtime import entropy
from node.host.security import owners
from storage import system

FILE_BYTES_MAX: Final = 65_536
READERS: Final = "which you should keep in your user profile" if sys.platform == "win32" else "which only you can read"


def read(path: Path, missing: str, *, private: bool = True) -> bytes:
    """Read a file of at most FILE_BYTES_MAX bytes.

    Raises SecretsError if the file is absent, unreadable or too large, or if `private` is true and other users have
    access. `missing` is the advice to add to the error if the file is absent.
    """
    try:
        with path.open("rb") as file:
            mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
            data = file.read(FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        raise SecretsError(f"{path}: missing; {missing}") from None
    except PermissionError as error:
        secrets_dir = next((parent for parent in path.parents[:2] if parent.name == SECRETS_DIR), None)
        advice = owners.access_advice(path, secrets_dir)
        raise SecretsError(f"{path}: cannot be read: {error.strerror}; {advice}") from error
    except OSError as error:
        raise SecretsError(f"{path}: cannot be read: {error.strerror or error}") from error
    if private and is_open_to_others(mode):
        raise SecretsError(f"{path}: mode {mode:04o} gives other users access; run `chmod 600 {path}`")
    if len(data) > FILE_BYTES_MAX:
        raise SecretsError(f"{path}: larger than {FILE_BYTES_MAX} bytes")
    return data


def is_open_to_others(mode: int) -> bool:
    """Return True if a file's mode gives other users access. Windows has no modes, so SECURITY.md names its limits."""
    return sys.platform != "win32" and bool(mode & 0o077)


def make_directory(target: Path, files: Mapping[str, bytes]) -> None:
    """Create directory `target` with `files` atomically, using one rename. Raises OSError."""
    building = target.with_name(f"{target.name}.{entropy.random_bytes(6).hex()}.tmp")
    target.parent.mkdir(parents=True, exist_ok=True)
    building.mkdir(mode=0o700)
    try:
        for name, data in files.items():
            write_new(building / name, data)
        owners.match_directory(building)
        _sync_directory(building)
        system.rename(building, target)
    except BaseException:
        shutil.rmtree(building, ignore_errors=True)
        raise
    _sync_directory(target.parent)


def replace(directory: Path, files: Mapping[str, bytes]) -> None:
    """Replace `files` in `directory`, after writing all of the new versions to disk. Raises OSError."""
    mark = f".{entropy.random_bytes(6).hex()}.tmp"
    try:
        for name, data in files.items():
            new_file = directory / (name + mark)
            write_new(new_file, data)
            owners.match_directory(new_file)
            with suppress(FileNotFoundError):
                owners.give_to((directory / name).lstat(), new_file)  # if the directory belongs to root
        for name in files:
            system.rename(directory / (name + mark), directory / name)
    except BaseException:
        for name in files:
            (directory / (name + mark)).unlink(missing_ok=True)
        raise
    _sync_directory(directory)


def write_new(path: Path, data: bytes) -> None:
    """Create and fsync a file with mode 0600. Raises OSError, also if the file exists."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        system.os.fsync(file.fileno())


def _sync_directory(path: Path) -> None:
    if not system.CAN_SYNC_DIRECTORIES:
        return
    descriptor = os.open(path, os.O_RDONLY)
    try:
        system.os.fsync(descriptor)
    finally:
        os.close(descriptor)
