"""The keys that encrypt users' secrets before they are written to the log.

    sealing.json  {"active": kid, "keys": {kid: base64url secret}}   the active key encrypts, all keys decrypt

The file is in the secrets directory and must be the same on every node. A cluster from an older release may lack it.
Its nodes still start, and explain how to create the file when a user enables two-factor authentication.
"""

from __future__ import annotations

import base64
import binascii
from pathlib import Path
from typing import Final

import msgspec

from api.access.identity.seals import KEY_BYTES
from node.host.config.loader import ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime import entropy, json_files
from node.host.security import owners, private_files

NAME: Final = "sealing.json"
KEYS_MAX: Final = 10


class SealingKeys(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    active: str
    keys: dict[str, str]

    def __repr__(self) -> str:
        return f"SealingKeys(active={self.active!r})"

    def opened(self) -> dict[str, bytes]:
        """Return the encryption keys as bytes. Raises ValueError."""
        return {kid: base64.b64decode(text + "=" * (-len(text) % 4), b"-_", True) for kid, text in self.keys.items()}


def path_of(config: ClusterConfig) -> Path:
    return config.secrets_dir / NAME


def new() -> bytes:
    """Return the content of a new file of encryption keys, with one freshly generated key."""
    kid = entropy.random_bytes(6).hex()
    secret = base64.urlsafe_b64encode(entropy.random_bytes(KEY_BYTES)).rstrip(b"=").decode()
    return msgspec.json.encode(SealingKeys(kid, {kid: secret})) + b"\n"


def make(config: ClusterConfig) -> None:
    """Create the file of encryption keys (`sealing.json`) for a cluster set up by an older release. Raises
    SecretsError.
    """
    path = path_of(config)
    try:
        private_files.write_new(path, new())
        owners.match_directory(path)
    except OSError as error:
        raise SecretsError(f"{path}: cannot be created: {error.strerror or error}") from error


def load(config: ClusterConfig) -> tuple[str, dict[str, bytes]]:
    """Load the keys that encrypt users' secrets. Return the active key id and all keys by id, both empty if the key
    file does not exist. Raises SecretsError.
    """
    path = path_of(config)
    if not path.exists():
        return "", {}
    data = private_files.read(path, "restore it from a copy")
    try:
        file = json_files.decode(data, SealingKeys)
        keys = file.opened()
    except json_files.LaterFile as error:
        raise SecretsError(f"{path}: {error}; nothing was changed") from None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise SecretsError(f"{path}: {error}; restore it from a copy") from None
    except binascii.Error, ValueError:
        raise SecretsError(f"{path}: a key is not base64url; restore it from a copy") from None
    if file.active not in keys or len(keys) > KEYS_MAX or any(len(key) != KEY_BYTES for key in keys.values()):
        raise SecretsError(
            f"{path}: needs 1 to {KEYS_MAX} keys of {KEY_BYTES} bytes, and active = {file.active!r} among them; "
            "restore the file from a copy"
        )
    return file.active, keys
