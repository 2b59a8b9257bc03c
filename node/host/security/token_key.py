"""A node's own token signing key (`api.access.identity.node_keys`): `<data_dir>/<node>/token.key`, mode 0600.

The node generates the key if it is missing. Bundles and backups exclude it, because losing it only forces the node's
users to log in again.
"""

from __future__ import annotations

from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from api.access.identity.node_keys import NodeKey
from node.host.config.loader import ClusterConfig
from node.host.errors import SecretsError
from node.host.security import private_files

FILE: Final = "token.key"


def load(config: ClusterConfig, name: str) -> NodeKey:
    """Load the key of node `name` from its directory. Raises SecretsError."""
    path = config.node_dir(name) / FILE
    remedy = f"delete it: {name} generates a new key when it starts, and its users must log in again"
    data = private_files.read(path, remedy)
    try:
        key = serialization.load_pem_private_key(data, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise SecretsError(f"{path}: contains no private key ({error}); {remedy}") from None
    if not isinstance(key, Ed25519PrivateKey):
        raise SecretsError(f"{path}: is not an Ed25519 key; {remedy}")
    return NodeKey(name, key)


def load_or_generate(config: ClusterConfig, name: str) -> NodeKey:
    """Load the node's key, or generate one. Raises SecretsError.

    A new key is not saved until the directory is known to belong to this node (`save_if_new`).
    """
    if (config.node_dir(name) / FILE).exists():
        return load(config, name)
    return NodeKey(name, Ed25519PrivateKey.generate())


def save_if_new(config: ClusterConfig, key: NodeKey) -> None:
    """Save a node's token signing key unless its key file already exists. Raises SecretsError."""
    path = config.node_dir(key.node) / FILE
    if path.exists():
        return
    data = key.private.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    try:
        private_files.replace(path.parent, {path.name: data})
    except OSError as error:
        raise SecretsError(f"{path}: cannot be created: {error.strerror or error}") from error
