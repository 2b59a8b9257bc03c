"""Copies secrets from the old cluster to a restored one, because backups contain no secrets.

Token keys and peer certificates are regenerated. The key that encrypts two-factor secrets, the S3 keys and the mail
password cannot be. They are copied from the old secrets directory, and each one that is needed but missing is reported.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from node import mail
from node.backup.stores import S3
from node.config.loader import ClusterConfig
from node.errors import SecretsError
from node.exchange.machine import Machine
from node.security import private_files, sealing

S3_KEYS: Final = "s3.json"
NAMES: Final = (sealing.NAME, S3_KEYS, mail.NAME)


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
        messages.append(f"{S3_KEYS} is missing: scheduled backups need it, unless the nodes have AWS_* variables")
    if config.mail.host and config.mail.user and not (config.secrets_dir / mail.NAME).exists():
        messages.append(f"{mail.NAME} is missing: mail needs it, unless the nodes have ${mail.VARIABLE}")
    return messages
