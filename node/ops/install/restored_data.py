"""The data of a restored cluster in a node's bundle. It may be far larger than memory, so it is streamed."""

from __future__ import annotations

import gzip
import shutil
import tarfile
import zlib
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from node.host.config.loader import ClusterConfig
from node.host.errors import IdentityError, SecretsError
from node.host.security import disk_identity, owners
from node.prices.playback import opening
from storage import system
from storage.files import make_directory, replace, sync_directory

PREFIX: Final = "data/"
DAMAGE: Final = (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError, ValueError)
_CHUNK_BYTES: Final = 1 << 20


def files_of(config: ClusterConfig, name: str) -> dict[str, Path]:
    """Return the files that `restore` wrote for a node that has not run here, by their names in a bundle."""
    directory, identity = config.node_dir(name), disk_identity.path_of(config, name)
    if not (identity.exists() and (directory / disk_identity.LOG).exists()) or disk_identity.load(config, name).began:
        return {}
    paths = [*sorted(directory.rglob("*")), config.data_dir / opening.FILE]
    return {f"{PREFIX}{one.relative_to(config.data_dir)}": one for one in paths if one.is_file() and one != identity}


def unpack(bundle: Path, config: ClusterConfig, name: str) -> None:
    """Put a bundle's data into the node's directory, once all of it is verified and durable.

    Raises SecretsError, IdentityError, StorageError or OSError.
    """
    directory = config.node_dir(name)
    make_directory(directory)
    with TemporaryDirectory(prefix=".unpacking-", dir=directory) as scratch:  # the directory may be a mount point
        place = Path(scratch)
        try:
            _extract(bundle, place, name)
        except DAMAGE as error:
            raise SecretsError(f"{bundle}: its restored data is damaged ({error}); copy it again") from None
        parts = list((place / name).iterdir())
        if any((directory / part.name).exists() for part in parts):
            raise IdentityError(f"{directory}: holds other data; move it away, and run this command again")
        if (place / opening.FILE).exists():
            replace(config.data_dir / opening.FILE, (place / opening.FILE).read_bytes())
        for part in parts:
            owners.give_to(directory.stat(), part)
            system.rename(part, directory / part.name)
    sync_directory(directory)


def _extract(bundle: Path, place: Path, name: str) -> None:
    with gzip.open(bundle) as stream, tarfile.open(fileobj=stream, mode="r|") as archive:
        for entry in archive:
            if not entry.name.startswith(PREFIX):
                continue
            parts = entry.name.split("/")[1:]
            expected = parts == [opening.FILE] or (parts[0] == name and not {"", ".", ".."} & {*parts})
            content = archive.extractfile(entry) if expected and entry.isreg() else None
            if content is None:
                raise ValueError(f"unexpected entry {entry.name!r}")
            target = place.joinpath(*parts)
            make_directory(target.parent)
            target.touch(mode=0o600)
            with target.open("wb") as file:
                shutil.copyfileobj(content, file, _CHUNK_BYTES)
                file.flush()
                system.os.fsync(file.fileno())
            sync_directory(target.parent)
        while stream.read(_CHUNK_BYTES):  # gzip verifies its checksum at the end
            pass
