"""Cluster secrets: the token signing keys and the initial administrator, both created by `qaexchange init`.

The files are created atomically in `<data_dir>/secrets`, mode 0600, and must be the same on every node. There are no
default secrets: a node does not start without them. The TLS certificates are in the same directory
(`node.host.security.certificates`).

    jwt.json    {"active": kid, "keys": {kid: base64url secret}}   the active key signs, all keys verify; with no
                keys, each node signs only with its own (`node.host.security.token_key`)
    admin.json  {"username": name, "password_hash": bcrypt}

See `json_files` before adding fields.
"""

from __future__ import annotations

import base64
import binascii
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import bcrypt
import msgspec

from api.access.identity.tokens import KEY_BYTES_MIN, KEYS_MAX
from node.host.config.loader import ClusterConfig
from node.host.config.schema import ADMIN_USERNAME as ADMIN_USERNAME
from node.host.errors import SecretsError
from node.host.runtime import entropy, json_files
from node.host.security import private_files, sealing

_BCRYPT: Final = re.compile(r"\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}")


class _KeysFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    active: str
    keys: dict[str, str]


NO_KEYS: Final = _KeysFile(active="", keys={})


@dataclass(frozen=True, slots=True)
class SigningKeys:
    """The cluster-wide keys for access tokens, by key id. The `active` key signs new tokens, and any key can verify
    one. There are no keys if each node signs only with its own.
    """

    active: str
    keys: dict[str, bytes] = field(repr=False)


class Administrator(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The initial administrator's name and password hash. The cluster's first leader registers this user."""

    username: str
    password_hash: str

    def __repr__(self) -> str:
        return f"Administrator(username={self.username!r})"


def initialised(config: ClusterConfig) -> bool:
    """Return True if `qaexchange init` has been run for this cluster."""
    return config.secrets_dir.exists()


def initialise(config: ClusterConfig, *, shared_key: bool = True) -> str:
    """Create the cluster's secret files and return the administrator's password, of which only a hash is stored.

    Raises SecretsError if the secrets already exist or cannot be written.
    """
    password, hashed = new_password(config.api.password_cost)
    make(config, Administrator(username=ADMIN_USERNAME, password_hash=hashed), shared_key=shared_key)
    return password


def new_password(cost: int) -> tuple[str, str]:
    """Return a random password and its bcrypt hash."""
    password = entropy.random_password()
    return password, bcrypt.hashpw(password.encode(), bcrypt.gensalt(cost)).decode()


def make(config: ClusterConfig, administrator: Administrator, *, shared_key: bool = True) -> None:
    """Create the secrets with new signing keys and the given administrator, who may already be registered.

    Without `shared_key`, each node signs only with its own key, so a removed node cannot issue valid tokens.

    Raises:
        SecretsError: the secrets already exist, or cannot be written.
    """
    target = config.secrets_dir
    if target.exists():
        raise SecretsError(
            f"{target}: exists already, and access tokens and the administrator's login depend on these secrets; "
            "nothing was changed"
        )
    kid = entropy.random_bytes(6).hex()
    keys = _KeysFile(active=kid, keys={kid: _to_text(entropy.random_bytes(KEY_BYTES_MIN))}) if shared_key else NO_KEYS
    try:
        files = {"jwt.json": _to_json(keys), "admin.json": _to_json(administrator), sealing.NAME: sealing.new()}
        private_files.make_directory(target, files)
    except OSError as error:
        raise SecretsError(f"{target}: cannot be created: {error.strerror or error}") from error


def load_signing_keys(config: ClusterConfig) -> SigningKeys:
    """Load the keys that sign and verify access tokens from `jwt_keys_path`. Raises SecretsError."""
    path = config.jwt_keys_path
    file = _load(path, _KeysFile)
    if file == NO_KEYS:
        return SigningKeys("", {})
    if not 1 <= len(file.keys) <= KEYS_MAX:
        raise SecretsError(f"{path}: has {len(file.keys)} signing keys; 1 to {KEYS_MAX} are allowed")
    if file.active not in file.keys:
        raise SecretsError(
            f"{path}: active = {file.active!r} is not one of the file's key ids ({', '.join(file.keys)})"
        )
    keys: dict[str, bytes] = {}
    for kid, text in file.keys.items():
        try:
            secret = base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
        except binascii.Error, ValueError:
            raise SecretsError(f"{path}: keys.{kid} is not base64url") from None
        if len(secret) < KEY_BYTES_MIN:
            raise SecretsError(
                f"{path}: keys.{kid} has {len(secret)} bytes; HS256 needs at least {KEY_BYTES_MIN} random ones"
            )
        keys[kid] = secret
    return SigningKeys(active=file.active, keys=keys)


def rotate(config: ClusterConfig) -> str:
    """Perform the next step of rotating the signing key, and return instructions. Raises SecretsError.

    Every node knows a new key before any node signs with it. The old key stays until its last token has expired, so no
    request fails during a rotation.
    """
    path = config.jwt_keys_path
    if not load_signing_keys(config).keys:  # also reports an invalid file first
        raise SecretsError(
            f"{path}: there is no shared key to rotate, because each node signs access tokens with its own key. "
            f"To replace a node's key, delete {config.data_dir}/NAME/token.key and restart the node; its users must "
            "then log in again"
        )
    file = _load(path, _KeysFile)
    keys, active = dict(file.keys), file.active
    spread = f"copy {path} to every node (a running one reads it within seconds)"
    if len(keys) == 1:
        kid = entropy.random_bytes(6).hex()
        keys[kid] = _to_text(entropy.random_bytes(KEY_BYTES_MIN))
        text = f"created key {kid}, which does not sign yet: {spread}, then run this again"
    elif active == next(iter(keys)):
        active = list(keys)[-1]
        text = (
            f"key {active} signs new tokens now: {spread}, and run this again in {config.api.token_hours} h, to "
            "drop the old key"
        )
    else:
        old = next(iter(keys))
        del keys[old]
        text = f"removed key {old}, which invalidates every token that it signed: {spread}"
    _write(path, _KeysFile(active=active, keys=keys))
    return text


def retire(config: ClusterConfig) -> str:
    """Remove all shared signing keys, and return instructions for the operator. Raises SecretsError."""
    path = config.jwt_keys_path
    load_signing_keys(config)
    _write(path, NO_KEYS)
    return (
        f"{path} now has no keys: copy it to every node (a running one reads it within seconds). Each node then "
        "signs only with its own key, and a removed node cannot issue valid tokens"
    )


def _write(path: Path, keys: _KeysFile) -> None:
    try:
        private_files.replace(path.parent, {path.name: _to_json(keys)})
    except OSError as error:
        raise SecretsError(f"{path}: cannot be written: {error.strerror or error}") from error


def load_administrator(config: ClusterConfig) -> Administrator:
    """Load the initial administrator. Raises SecretsError."""
    path = config.secrets_dir / "admin.json"
    administrator = _load(path, Administrator)
    if not administrator.username:
        raise SecretsError(f"{path}: username is empty")
    if not _BCRYPT.fullmatch(administrator.password_hash):
        raise SecretsError(f"{path}: password_hash is not a bcrypt hash; restore it from a copy")
    return administrator


def _load[T: msgspec.Struct](path: Path, kind: type[T]) -> T:
    data = private_files.read(path, "run `qaexchange init` once, and give every node of the cluster the same secrets")
    try:
        return json_files.decode(data, kind)
    except json_files.LaterFile as error:
        raise SecretsError(f"{path}: {error}; nothing was changed") from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        # msgspec's error names a field and a type, never a secret value.
        raise SecretsError(f"{path}: {error}; restore it from a copy") from None


def _to_json(value: msgspec.Struct) -> bytes:
    return msgspec.json.encode(value) + b"\n"


def _to_text(secret: bytes) -> str:
    return base64.urlsafe_b64encode(secret).rstrip(b"=").decode()
