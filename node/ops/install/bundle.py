"""Bundles: one archive with everything a node or client machine needs.

`qaexchange init --hosts` and `restore` write them, and `qaexchange join` installs them.

    bundle.json        {"format": 1, "cluster": id, "node": name}; the name is empty for clients, who get no secrets
    cluster.toml
    secrets/…          the shared secrets and ca.pem, plus this node's certificate and key
    data/…             format 2 only, and last: this node's data from `qaexchange restore` (`restored_data`)

No bundle contains the CA's private key or a disk identity (`node.host.security.disk_identity`). The identity is created
on installation, so that a reinstalled bundle cannot impersonate a lost disk.
"""

from __future__ import annotations

import io
import os
import stat
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import BinaryIO, Final, Literal

import msgspec

from node.backup import carried_secrets
from node.host.config.loader import AUTHORITY, FILE_BYTES_MAX, ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime import json_files
from node.host.security import private_files, sealing
from node.host.security.private_files import is_open_to_others
from node.ops.install import restored_data
from storage import system

SUFFIX: Final = ".tar.gz"
DIRECTORY: Final = "bundles"
FORMAT: Final = 1
RESTORED_FORMAT: Final = 2
BYTES_MAX: Final = 16 * 1024 * 1024  # of everything except restored data
MANIFEST: Final = "bundle.json"
CONFIG: Final = "cluster.toml"
SECRETS: Final = "secrets/"
CLIENTS: Final = "clients"  # base name of the client bundle


class Manifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The metadata of an installation archive (bundle): the cluster and node that it is for."""

    format: Literal[1, 2] = FORMAT
    cluster: str
    node: str


@dataclass(frozen=True, slots=True, repr=False)
class Bundle:
    """The validated contents of an installation archive (bundle): its manifest, configuration and secrets."""

    manifest: Manifest
    config: bytes
    secrets: Mapping[str, bytes]  # by path within the secrets directory
    restored: Path | None = None  # the archive, if it also holds restored data


def write(config: ClusterConfig, node: str) -> Path:
    """Write the installation archive (bundle) for `node`, or for clients if `node` is empty, replacing any existing
    one.

    Raises SecretsError if a required file is missing or the bundle cannot be written.
    """
    shared = [f"tls/{AUTHORITY}.pem"]
    own = ["jwt.json", "admin.json", f"tls/{node}.pem", f"tls/{node}.key"] if node else []
    if node and sealing.path_of(config).exists():  # clusters from earlier releases have none
        own.append(sealing.NAME)
    remedy = "run `qaexchange init` on the machine where this cluster's secrets were created"
    data = restored_data.files_of(config, node) if node else {}
    # A node that must be added again after a restore has no data, but needs the same secrets.
    if data or (node and any(restored_data.files_of(config, one.name) for one in config.founders)):
        own += [name for name in carried_secrets.NAMES if (config.secrets_dir / name).exists()]
    manifest = Manifest(format=RESTORED_FORMAT if data else FORMAT, cluster=config.id, node=node)
    files = {MANIFEST: msgspec.json.encode(manifest) + b"\n"}
    files[CONFIG] = config.path.read_bytes()
    for name in [*shared, *own]:
        path = config.jwt_keys_path if name == "jwt.json" else config.secrets_dir / name
        files[SECRETS + name] = private_files.read(path, remedy, private=not name.endswith(".pem"))
    directory = config.path.parent / DIRECTORY
    name = (node or CLIENTS) + SUFFIX
    try:
        directory.mkdir(mode=0o700, exist_ok=True)
        with TemporaryDirectory(dir=directory) as scratch:
            _pack(Path(scratch, name), files, data)
            system.rename(Path(scratch, name), directory / name)
    except OSError as error:
        raise SecretsError(f"{directory / name}: cannot be written: {error.strerror or error}") from error
    return directory / name


def _pack(target: Path, files: Mapping[str, bytes], data: Mapping[str, Path]) -> None:
    target.touch(mode=0o600)
    with target.open("wb") as packed:
        with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=1, dereference=True) as archive:
            for name, content in files.items():
                entry = tarfile.TarInfo(name)
                entry.size, entry.mode = len(content), 0o600
                archive.addfile(entry, io.BytesIO(content))
            for name, path in data.items():
                archive.add(path, name)
        packed.flush()
        system.os.fsync(packed.fileno())


def read(path: Path) -> Bundle:
    """Read an installation archive (bundle). Raises SecretsError if it is invalid, or contains keys and is readable by
    other users.
    """
    try:
        with path.open("rb") as file:
            mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
            files = _unpacked(file if file.seekable() else io.BytesIO(file.read(BYTES_MAX)))
        manifest = json_files.decode(files.pop(MANIFEST), Manifest, newest=RESTORED_FORMAT)
        config = files.pop(CONFIG)
    except json_files.LaterFile as error:
        raise SecretsError(f"{path}: {error}") from None
    except (*restored_data.DAMAGE, KeyError, msgspec.DecodeError) as error:
        problem = f"lacks {error}" if isinstance(error, KeyError) else str(error)
        raise SecretsError(
            f"{path}: not a complete bundle from `qaexchange init --hosts` ({problem}); copy it again"
        ) from None
    except OSError as error:
        raise SecretsError(f"{path}: cannot be read: {error.strerror or error}") from error
    if manifest.node and is_open_to_others(mode):
        raise SecretsError(f"{path}: mode {mode:04o} gives other users access to its keys; run `chmod 600 {path}`")
    secrets = {name.removeprefix(SECRETS): content for name, content in files.items()}
    return Bundle(manifest, config, secrets, path if manifest.format == RESTORED_FORMAT else None)


def _unpacked(file: BinaryIO) -> dict[str, bytes]:
    """Read the archive up to its restored data. Raises ValueError for an unexpected entry, or tarfile errors."""
    files: dict[str, bytes] = {}
    left = BYTES_MAX
    with tarfile.open(fileobj=file, mode="r:gz") as archive:
        for entry in archive:
            if entry.name.startswith(restored_data.PREFIX):
                break
            known = entry.name in (MANIFEST, CONFIG) or _is_secret(entry.name)
            if not (known and entry.isreg()) or entry.name in files:
                raise ValueError(f"unexpected entry {entry.name!r}")
            left -= entry.size
            if left < 0 or (entry.name == CONFIG and entry.size > FILE_BYTES_MAX):
                raise ValueError(f"{entry.name} is too large")
            content = archive.extractfile(entry)
            assert content is not None, entry.name
            files[entry.name] = content.read()
    return files


def _is_secret(name: str) -> bool:
    """Return True if `name` is a secret file that an installation archive (bundle) may contain.

    >>> _is_secret("secrets/tls/n1.key"), _is_secret("secrets/../n1.key"), _is_secret("secrets/tls/ca.key")
    (True, False, False)
    """
    if any(name == SECRETS + one for one in ("jwt.json", "admin.json", *carried_secrets.NAMES)):
        return True
    directory, _, file = name.rpartition("/")
    stem, _, ending = file.partition(".")
    bare = stem.replace("-", "").replace("_", "")
    return directory == f"{SECRETS}tls" and bare.isalnum() and ending in ("pem", "key") and file != f"{AUTHORITY}.key"
