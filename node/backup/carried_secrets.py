"""Copies secrets from the old cluster to a restored one, because backups contain no secrets.

Token keys and the nodes' certificates are regenerated. The CA that clients trust, the key that encrypts two-factor
secrets, the S3 keys and the mail password cannot be. They are copied from the old secrets directory, and each one that
is needed but missing is reported.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Final

from node.backup.stores import S3
from node.exchange.machine import Machine
from node.host import mail
from node.host.config.loader import AUTHORITY, TLS_DIR, ClusterConfig
from node.host.errors import SecretsError
from node.host.security import certificates, private_files, sealing, secrets

S3_KEYS: Final = "s3.json"
NAMES: Final = (sealing.NAME, S3_KEYS, mail.NAME)
NO_S3_KEYS: Final = f"{S3_KEYS} is missing: scheduled backups need it, unless the nodes have a role or AWS_* keys"


def read(directory: Path | None) -> dict[str, bytes]:
    """Return the secret files that a restored cluster takes over from the original one, by name. Raises
    SecretsError.
    """
    if directory is None:
        return {}
    try:
        present = [name for name in NAMES if (directory / name).exists()]
    except OSError as error:
        raise SecretsError(f"{directory}: cannot be read: {error.strerror or error}") from error
    return {
        name: private_files.read(directory / name, "the file was just removed, so run the command again")
        for name in present
    }


def certify(config: ClusterConfig, directory: Path | None) -> str:
    """Issue the nodes' certificates, from the old CA if clients depend on it. Raises SecretsError.

    Return a warning if clients must trust a new CA, or an empty string.
    """
    if config.tls.clients == "plain" or config.tls.certificate:
        certificates.initialise(config)
        return ""
    why = f"the old {AUTHORITY}.key was not found"
    if directory is not None and os.access(directory / TLS_DIR / f"{AUTHORITY}.key", os.F_OK):
        try:
            certificates.inherit(config, directory / TLS_DIR)
            return ""
        except SecretsError as error:
            why = f"the old one cannot be used ({error})"
    certificates.initialise(config)
    return (
        f"the cluster has a new certificate authority, because {why}. Every client and Prometheus needs the new "
        f"{AUTHORITY}.pem. To avoid that, restore again with --secrets and a copy that has {TLS_DIR}/{AUTHORITY}.key"
    )


def shares_token_key(config: ClusterConfig, directory: Path | None) -> bool:
    """Return False if the old cluster's nodes are known to have signed tokens only with their own keys."""
    if directory is None:
        return True
    try:
        return bool(secrets.load_signing_keys(replace(config, jwt_keys_path=directory / "jwt.json")).keys)
    except SecretsError:
        return True


def missing(config: ClusterConfig, machine: Machine) -> list[str]:
    """Return one message for each secret that the restored cluster needs but lacks. Raises SecretsError."""
    messages = []
    _, keys = sealing.load(config)
    factors = (user.factor for user in machine.users.values() if user.factor is not None)
    if locked := sum(factor.sealed.partition(".")[0] not in keys for factor in factors):
        messages.append(
            f"{sealing.NAME} of the old cluster is missing: {locked} user(s) with two-factor authentication can log in "
            "only with a recovery code"
        )
    if config.backup.to.startswith(S3) and not (config.secrets_dir / S3_KEYS).exists():
        messages.append(NO_S3_KEYS)
    if config.mail.host and config.mail.user and not (config.secrets_dir / mail.NAME).exists():
        messages.append(f"{mail.NAME} is missing: mail needs it, unless the nodes have ${mail.VARIABLE}")
    return messages
