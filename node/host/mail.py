"""Setup of outgoing email from `[mail]` in `cluster.toml`, including the SMTP password."""

from __future__ import annotations

import os
from typing import Final

from api.access.identity.mail import Mailer
from node.host.config.loader import ClusterConfig
from node.host.security import private_files

VARIABLE: Final = "QAEXCHANGE_MAIL_PASSWORD"
NAME: Final = "mail_password"


def create_sender(config: ClusterConfig) -> Mailer | None:
    """Return the mail sender, or None if no SMTP server is configured."""
    return Mailer(config.mail, lambda: password(config)) if config.mail.host else None


def password(config: ClusterConfig) -> str:
    """Return the SMTP password from the environment or the secrets directory. Raises SecretsError."""
    given = os.environ.get(VARIABLE)
    if given:
        return given
    path = config.secrets_dir / NAME
    missing = f"write the password of {config.mail.user} at {config.mail.host} into it (mode 0600), or set ${VARIABLE}"
    return private_files.read(path, missing).decode("utf-8", "replace").strip()
