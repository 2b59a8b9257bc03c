"""TLS trust settings for clients of the API.

Separate from `node.host.security.api_tls` because every command that contacts a cluster imports this module at startup.
"""

from __future__ import annotations

import ssl
from pathlib import Path

from consensus.network.tls_socket import clearing_errors
from node.host.config.loader import AUTHORITY, ClusterConfig
from node.host.errors import SecretsError
from node.host.security import private_files


def trust(config: ClusterConfig) -> ssl.SSLContext:
    """Return the TLS context for clients of the cluster's API. Raises SecretsError."""
    if config.tls.clients == "plain":
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # trusts no CA: cheap to create, and safe if used by mistake
    path = authority(config)
    if path is None:
        return clearing_errors(ssl.create_default_context())
    data = private_files.read(path, "copy it from a machine of the cluster; it is not secret", private=False)
    try:
        return clearing_errors(ssl.create_default_context(cadata=data.decode("ascii")))
    except (ssl.SSLError, ValueError) as error:
        raise SecretsError(
            f"{path}: contains no PEM certificate ({error}); it must hold the CA that clients trust"
        ) from None


def authority(config: ClusterConfig) -> Path | None:
    """Return the CA file that clients should trust, or None for the system's CAs."""
    if config.tls.authority:
        return config_relative(config, config.tls.authority)
    return None if config.tls.certificate else config.tls_dir / f"{AUTHORITY}.pem"


def config_relative(config: ClusterConfig, path: str) -> Path:
    """Resolve `path` relative to the directory of `cluster.toml`."""
    return config.path.parent / path
