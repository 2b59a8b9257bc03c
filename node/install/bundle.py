"""Bundles: one archive with everything a node or client machine needs.

`qaexchange init --hosts` writes them and `qaexchange join` installs them.

    bundle.json        {"format": 1, "cluster": id, "node": name}; the name is empty for clients, who get no secrets
    cluster.toml
    secrets/…          the shared secrets and ca.pem, plus this node's certificate and key

No bundle contains the CA's private key or a disk identity (`node.security.disk_identity`). The identity is created on
installation, so that a reinstalled bundle cannot impersonate a lost disk.
"""

from __future__ import annotations

import io
import os
import stat
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

import msgspec

from node.config.loader import AUTHORITY, FILE_BYTES_MAX, ClusterConfig
from node.errors import SecretsError
from node.runtime import json_files
from node.security import private_files, sealing

SUFFIX: Final = ".tar.gz"
DIRECTORY: Final = "bundles"
FORMAT: Final = 1
BYTES_MAX: Final = 16 * 1024 * 1024
MANIFEST: Final = "bundle.json"
CONFIG: Final = "cluster.toml"
SECRETS: Final = "secrets/"
CLIENTS: Final = "clients"  # base name of the client bundle


class Manifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The metadata of an installation archive (bundle): the cluster and node that it is for."""

    format: Literal[1] = FORMAT
    cluster: str
    node: str


@dataclass(frozen=True, slots=True, repr=False)
class Bundle:
    """The validated contents of an installation archive (bundle): its manifest, configuration and secrets."""

    manifest: Manifest
    config: bytes
    secrets: Mapping[str, bytes]  # by path within the secrets directory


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
    files = {MANIFEST: msgspec.json.encode(Manifest(cluster=config.id, node=node)) + b"\n"}
    files[CONFIG] = config.path.read_bytes()
    for name in [*shared, *own]:
        path = config.jwt_keys_path if name == "jwt.json" else config.secrets_dir / name
        files[SECRETS + name] = private_files.read(path, remedy, private=not name.endswith(".pem"))
    directory = config.path.parent / DIRECTORY
    name = (node or CLIENTS) + SUFFIX
    try:
        directory.mkdir(mode=0o700, exist_ok=True)
        private_files.replace(directory, {name: _packed(files)})
    except OSError as error:
        raise SecretsError(f"{directory / name}: cannot be written: {error.strerror or error}") from error
    return directory / name


def _packed(files: Mapping[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(data), 0o600
            archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()


def read(path: Path) -> Bundle:
    """Read an installation archive (bundle). Raises SecretsError if it is invalid, or contains keys and is readable by
    other users.
    """
    try:
        with path.open("rb") as file:
            mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
            data = file.read(BYTES_MAX + 1)
    except OSError as error:
        raise SecretsError(f"{path}: cannot be read: {error.strerror or error}") from error
    if len(data) > BYTES_MAX:
        raise SecretsError(f"{path}: larger than {BYTES_MAX} bytes, so it is not a bundle")
    try:
        files = _unpacked(data)
        manifest = json_files.decode(files.pop(MANIFEST), Manifest, newest=FORMAT)
        config = files.pop(CONFIG)
    except json_files.LaterFile as error:
        raise SecretsError(f"{path}: {error}") from None
    except (tarfile.TarError, OSError, EOFError, ValueError, KeyError, msgspec.DecodeError) as error:
        problem = f"lacks {error}" if isinstance(error, KeyError) else str(error)
        raise SecretsError(
            f"{path}: not a complete bundle from `qaexchange init --hosts` ({problem}); copy it again"
        ) from None
    if manifest.node and mode & 0o077:
        raise SecretsError(f"{path}: mode {mode:04o} gives other users access to its keys; run `chmod 600 {path}`")
    return Bundle(manifest, config, {name.removeprefix(SECRETS): content for name, content in files.items()})


def _unpacked(data: bytes) -> dict[str, bytes]:
    """Extract the archive, accepting only regular files with expected names. Raises ValueError or tarfile errors."""
    files: dict[str, bytes] = {}
    left = BYTES_MAX
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:gz") as archive:
        for entry in archive:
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
    if name in (f"{SECRETS}jwt.json", f"{SECRETS}admin.json", f"{SECRETS}{sealing.NAME}"):
        return True
    directory, _, file = name.rpartition("/")
    stem, _, ending = file.partition(".")
    bare = stem.replace("-", "").replace("_", "")
    return directory == f"{SECRETS}tls" and bare.isalnum() and ending in ("pem", "key") and file != f"{AUTHORITY}.key"
